//! The portable clock and timer, from the standard library and tokio.

use std::io;
use std::time::{Duration, Instant};

use crate::proto::Time;

/// Measures the time since it was started. Whether that includes suspended time depends on the system.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    origin: Instant,
}

#[allow(clippy::disallowed_methods, reason = "the runtime is where the clock is read")]
impl Clock {
    pub(crate) fn start() -> Self {
        Clock { origin: Instant::now() }
    }

    pub(crate) fn now(&self) -> Time {
        Time::from_nanos(u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }
}

/// A tokio sleep.
#[derive(Debug)]
pub(crate) struct DueTimer {
    pause: Option<Duration>,
}

impl DueTimer {
    /// Creates a disarmed timer.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(DueTimer { pause: None })
    }

    /// Arms the timer for this time or slightly later. `None` disarms it.
    pub(crate) fn set(&mut self, clock: &Clock, due: Option<Time>) {
        self.pause = due.map(|due| due.since(clock.now()));
    }

    /// Waits until the timer fires.
    pub(crate) async fn rung(&mut self) {
        match self.pause {
            Some(pause) => tokio::time::sleep(pause).await,
            None => std::future::pending().await,
        }
    }
}
