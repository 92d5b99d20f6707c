//! Any system that Rust's standard library and tokio know.

use std::io;
use std::time::{Duration, Instant};

use crate::proto::Time;

/// Tells the time since it was started. Whether that counts suspension is the system's business.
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

/// A sleep of tokio.
#[derive(Debug)]
pub(crate) struct DueTimer {
    pause: Option<Duration>,
}

impl DueTimer {
    /// One that is not set.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(DueTimer { pause: None })
    }

    /// Rings at this time or a little later; `None`: not at all.
    pub(crate) fn set(&mut self, clock: &Clock, due: Option<Time>) {
        self.pause = due.map(|due| due.since(clock.now()));
    }

    /// Waits until it rings.
    pub(crate) async fn rung(&mut self) {
        match self.pause {
            Some(pause) => tokio::time::sleep(pause).await,
            None => std::future::pending().await,
        }
    }
}
