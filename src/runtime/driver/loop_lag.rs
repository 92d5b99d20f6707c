//! Measures the lag of the protocol loop from other threads, without a lock and without waiting for the loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::proto::Time;
use crate::runtime::system::clock::Clock;

/// Shared by the loop, which writes it twice in each turn, and the handles.
#[derive(Clone, Debug)]
pub(crate) struct LoopLag {
    clock: Clock,
    /// While the loop waits: its deadline. While it works: when it woke.
    due_at: Arc<AtomicU64>,
}

impl LoopLag {
    /// Creates the gauge for a loop that starts now.
    pub(crate) fn start(clock: &Clock) -> Self {
        LoopLag { clock: clock.clone(), due_at: Arc::new(AtomicU64::new(clock.now().as_nanos())) }
    }

    /// Records that the loop waits for input, at most until the given time.
    pub(crate) fn note_waiting(&self, until: Option<Time>) {
        self.due_at.store(until.map_or(u64::MAX, Time::as_nanos), Ordering::Relaxed);
    }

    /// Records that the loop has woken.
    pub(crate) fn note_working(&self, since: Time) {
        self.due_at.store(since.as_nanos(), Ordering::Relaxed);
    }

    /// Returns the time on the loop's clock.
    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// Returns how long the loop has been overdue; zero while it waits.
    pub(crate) fn lateness(&self) -> Duration {
        self.clock.now().since(Time::from_nanos(self.due_at.load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a waiting loop is not late before its deadline, and a working one is late from when it woke. Method: times in the past by a
    /// known amount, and one in the far future.
    #[test]
    fn lag_counts_from_the_deadline_or_the_wake_up() {
        let clock = Clock::start();
        let lag = LoopLag::start(&clock);
        let started = clock.now();
        while clock.now().since(started) < Duration::from_millis(2) {}
        assert!(lag.lateness() >= Duration::from_millis(2), "it has not turned once");
        lag.note_waiting(None);
        assert_eq!(lag.lateness(), Duration::ZERO);
        lag.note_waiting(Some(clock.now() + Duration::from_hours(1)));
        assert_eq!(lag.lateness(), Duration::ZERO);
        lag.note_waiting(Some(Time::ZERO));
        assert!(lag.lateness() >= Duration::from_millis(2), "it sleeps past its time");
        lag.note_working(Time::from_nanos(1_000_000));
        assert!(lag.lateness() >= Duration::from_millis(1), "it is stuck in its work");
    }
}
