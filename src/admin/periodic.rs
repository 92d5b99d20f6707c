//! How far a periodic job has come.

use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

/// The ticks of a [periodic job](crate::manual::schedules), as its run knows them. `describe` returns this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeriodicStatus {
    /// The tick that is running, waits for a retry, or is due next. `None` if the schedule has no further tick.
    pub next_tick: Option<SystemTime>,
    /// Whether the closure is running for `next_tick`.
    pub is_running: bool,
    /// The last tick that has succeeded.
    pub finished_tick: Option<SystemTime>,
    /// The last tick of which an attempt has failed. It stays when a retry or a later tick succeeds.
    pub failed_tick: Option<SystemTime>,
    /// How many attempts at `failed_tick` have failed.
    pub failed_attempts: u32,
    /// The error of the last of those attempts, cut to 256 bytes.
    pub last_error: Option<Arc<str>>,
}

impl PeriodicStatus {
    /// Whether the last attempt that has ended was a failure.
    pub fn is_failing(&self) -> bool {
        self.failed_tick > self.finished_tick
    }
}
