//! Linux and Android: a clock that counts suspension, and a timer by that clock.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::proto::Time;

/// Tells the time since it was started.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    origin_nanos: u64,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Clock { origin_nanos: reading_nanos() }
    }

    pub(crate) fn now(&self) -> Time {
        Time::from_nanos(reading_nanos().saturating_sub(self.origin_nanos))
    }
}

/// `CLOCK_BOOTTIME`: a machine that slept must know how long it was away, which `Instant` does not tell.
fn reading_nanos() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

/// What is due within the same millisecond wakes the loop once.
const STEP_NANOS: u64 = 1_000_000;

/// A timer of the system.
#[derive(Debug)]
pub(crate) struct DueTimer {
    timer: AsyncFd<OwnedFd>,
    /// The step at which it rings; 0 if it does not.
    step: u64,
}

impl DueTimer {
    /// One that is not set. By the clock that counts suspension, so that it rings at once after it.
    #[allow(
        deprecated,
        reason = "what replaces it came with tokio 1.54, and is unsafe, for descriptors that may be closed meanwhile; this one is owned"
    )]
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Boottime, flags)?;
        Ok(DueTimer { timer: AsyncFd::with_interest(timer, Interest::READABLE)?, step: 0 })
    }

    /// Rings at this time or up to a millisecond later; `None`: not at all.
    pub(crate) fn set(&mut self, clock: &Clock, due: Option<Time>) {
        let step = due.map_or(0, |due| clock.origin_nanos.saturating_add(due.as_nanos()).div_ceil(STEP_NANOS).max(1));
        if step == self.step {
            return;
        }
        self.step = step;
        let at = Duration::from_nanos(step.saturating_mul(STEP_NANOS));
        let once = Itimerspec {
            it_interval: Timespec::default(),
            // All zeros switch it off.
            it_value: Timespec::try_from(at).expect("five centuries of seconds fit"),
        };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::ABSTIME, &once)
            .expect("a timer can be set to any time");
    }

    /// Waits until it rings. It may ring early after a ring that nobody heard.
    pub(crate) async fn rung(&mut self) {
        match self.timer.readable().await {
            // Setting it takes back what there is to be read, so nobody has to read it.
            Ok(mut ready) => ready.clear_ready(),
            // The runtime is being shut down, and this task with it.
            Err(_) => std::future::pending().await,
        }
        // It rang early or in time: whatever is due next, the same again or not, it has to be set for.
        self.step = 0;
    }
}
