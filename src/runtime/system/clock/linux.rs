//! Linux and Android: a clock that includes suspended time, and a timer on that clock.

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

/// Measures the time since it was started.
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

/// Reads `CLOCK_BOOTTIME`. A machine that was suspended must know for how long, and `Instant` omits that time.
fn reading_nanos() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

/// Deadlines within the same millisecond wake the loop once.
const STEP_NANOS: u64 = 1_000_000;

/// A `timerfd`.
#[derive(Debug)]
pub(crate) struct DueTimer {
    timer: AsyncFd<OwnedFd>,
    /// The step at which it fires; 0 if it is disarmed.
    step: u64,
}

impl DueTimer {
    /// Creates a disarmed timer. It uses the boot clock, so it fires immediately after a suspension.
    #[allow(
        deprecated,
        reason = "what replaces it came with tokio 1.54, and is unsafe, for descriptors that may be closed meanwhile; this one is owned"
    )]
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Boottime, flags)?;
        Ok(DueTimer { timer: AsyncFd::with_interest(timer, Interest::READABLE)?, step: 0 })
    }

    /// Arms the timer for this time or up to a millisecond later. `None` disarms it.
    pub(crate) fn set(&mut self, clock: &Clock, due: Option<Time>) {
        let step = due.map_or(0, |due| clock.origin_nanos.saturating_add(due.as_nanos()).div_ceil(STEP_NANOS).max(1));
        if step == self.step {
            return;
        }
        self.step = step;
        let at = Duration::from_nanos(step.saturating_mul(STEP_NANOS));
        let once = Itimerspec {
            it_interval: Timespec::default(),
            // All zeros disarm it.
            it_value: Timespec::try_from(at).expect("five centuries of seconds fit"),
        };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::ABSTIME, &once)
            .expect("a timer can be set to any time");
    }

    /// Waits until the timer fires. It may return early after an expiry that nobody waited for.
    pub(crate) async fn rung(&mut self) {
        match self.timer.readable().await {
            // Setting the timer resets its expiry count, so there is no need to read it.
            Ok(mut ready) => ready.clear_ready(),
            // The runtime is shutting down and will drop this task.
            Err(_) => std::future::pending().await,
        }
        // Early or not, the timer has to be set again, even for the same deadline.
        self.step = 0;
    }
}
