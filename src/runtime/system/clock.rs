//! The monotonic clock of a node, which includes suspended time where the system supports that, and the timer of the protocol loop.
//!
//! An idle node does little but wait for that timer. tokio's timers are designed for thousands of deadlines: one that is more than 64 ms
//! away wakes its thread once on the way, and setting one makes the thread wake itself through a write. With a system timer, a new deadline
//! costs one system call.
//!
//! `--cfg haulout_not_linux` builds the portable implementation on Linux, so that `.ci/run` can lint and test it.

cfg_select! {
    all(any(target_os = "linux", target_os = "android"), not(haulout_not_linux)) => {
        mod linux;
        use linux as real;
    }
    _ => {
        mod other;
        use other as real;
    }
}

use std::future::poll_fn;
use std::io;

use super::simulation::{self, Simulated, System, Timer};
use crate::proto::Time;

/// The wall-clock time at which every simulation begins: 2030-01-01.
pub(crate) const SIMULATED_WALL_MS: u64 = 1_893_456_000_000;

/// Measures the time since it was started.
#[derive(Clone, Debug)]
pub(crate) enum Clock {
    Real(real::Clock),
    Simulated(Simulated<dyn System>, Time),
}

impl Clock {
    pub(crate) fn start() -> Self {
        match simulation::current() {
            Some(system) => Clock::Simulated(system.clone(), system.now()),
            None => Clock::Real(real::Clock::start()),
        }
    }

    pub(crate) fn now(&self) -> Time {
        match self {
            Clock::Real(clock) => clock.now(),
            Clock::Simulated(system, origin) => Time::from_nanos(system.now().as_nanos() - origin.as_nanos()),
        }
    }

    /// Creates a disarmed timer on this clock.
    pub(crate) fn timer(&self) -> io::Result<DueTimer> {
        Ok(match self {
            Clock::Real(clock) => DueTimer::Real(real::DueTimer::new()?, clock.clone()),
            Clock::Simulated(system, origin) => DueTimer::Simulated(system.timer(), *origin),
        })
    }
}

/// The timer of the protocol loop.
#[derive(Debug)]
pub(crate) enum DueTimer {
    Real(real::DueTimer, real::Clock),
    Simulated(Simulated<dyn Timer>, Time),
}

impl DueTimer {
    /// Arms the timer for this time or slightly later. `None` disarms it.
    pub(crate) fn set(&mut self, due: Option<Time>) {
        match self {
            DueTimer::Real(timer, clock) => timer.set(clock, due),
            DueTimer::Simulated(timer, origin) => timer.set(due.map(|due| due + origin.since(Time::ZERO))),
        }
    }

    /// Waits until the timer fires. It may return early after an expiry that nobody waited for.
    pub(crate) async fn rung(&mut self) {
        match self {
            DueTimer::Real(timer, _) => timer.rung().await,
            DueTimer::Simulated(timer, _) => poll_fn(|cx| timer.poll_due(cx)).await,
        }
    }
}

/// Returns the wall-clock time in milliseconds since the Unix epoch.
#[allow(clippy::disallowed_methods, reason = "for display and as the clock of SQLite; no lease rests on it")]
pub(crate) fn wall_ms() -> u64 {
    if let Some(system) = simulation::current() {
        return SIMULATED_WALL_MS + system.now().as_nanos() / 1_000_000;
    }
    let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_clock_advances_and_never_runs_backwards() {
        let clock = Clock::start();
        let first = clock.now();
        let mut last = first;
        while last == first {
            let now = clock.now();
            assert!(now >= last);
            last = now;
        }
        assert!(last > Time::ZERO);
    }

    /// Lets the timer fire while nobody waits for it.
    async fn ring_unheard(timer: &mut DueTimer, clock: &Clock) {
        timer.set(Some(clock.now() + Duration::from_millis(1)));
        let mut other = clock.timer().expect("a timer");
        other.set(Some(clock.now() + Duration::from_millis(3)));
        other.rung().await;
    }

    fn has_rung(timer: &mut DueTimer) -> bool {
        let rung = std::pin::pin!(timer.rung());
        rung.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    /// Goal: the timer fires once for each setting and never early, at once for a past deadline, and not when it is disarmed. A missed
    /// expiry causes one early wake-up, but no lost one. Method: a sequence of deadlines, one of them beyond the end of the test.
    #[tokio::test]
    async fn the_timer_fires_at_its_deadline_and_not_before() {
        let clock = Clock::start();
        let mut timer = clock.timer().expect("a timer");
        for pause in [3, 1, 70, 0].map(Duration::from_millis) {
            let due = clock.now() + pause;
            timer.set(Some(due));
            timer.rung().await;
            assert!(clock.now() >= due, "{pause:?}");
        }
        timer.set(Some(Time::ZERO));
        timer.rung().await;
        ring_unheard(&mut timer, &clock).await;
        let due = clock.now() + Duration::from_millis(20);
        while clock.now() < due {
            timer.set(Some(due));
            tokio::time::timeout(Duration::from_secs(10), timer.rung()).await.expect("it is set again");
        }
        timer.set(Some(Time::from_nanos(u64::MAX)));
        assert!(!has_rung(&mut timer));
        timer.set(Some(clock.now() + Duration::from_millis(1)));
        timer.set(None);
        let mut later = clock.timer().expect("a timer");
        later.set(Some(clock.now() + Duration::from_millis(5)));
        tokio::select! {
            () = timer.rung() => panic!("it was switched off"),
            () = later.rung() => {}
        }
    }
}
