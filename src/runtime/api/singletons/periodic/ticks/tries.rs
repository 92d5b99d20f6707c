//! How often the attempts for one tick have failed or crashed, and when the next attempt may begin.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

/// The wait before the first retry of a tick, the factor by which it grows, and its limit.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_FACTOR: u32 = 4;
const RETRY_MAX: Duration = Duration::from_mins(5);
/// A tick that was running in this many crashes is given up, because it probably causes them.
pub(super) const CRASHES_MAX: u32 = 3;

/// The count for a tick of the schedule, or for a requested run. The names of the fields are a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tries {
    failed_attempts: u32,
    crashes: u32,
    retry_at: Option<SystemTime>,
}

impl Tries {
    /// Counts an attempt that has failed at this time, and returns its number.
    pub(super) fn count_failure(&mut self, at: SystemTime) -> u32 {
        self.set_failures(self.failed_attempts.saturating_add(1), at);
        self.failed_attempts
    }

    /// Sets how many attempts have failed, and when the last of them has.
    pub(super) fn set_failures(&mut self, count: u32, at: SystemTime) {
        let factor = RETRY_FACTOR.saturating_pow(count.saturating_sub(1));
        let delay = RETRY_MIN.saturating_mul(factor).min(RETRY_MAX);
        self.failed_attempts = count;
        self.retry_at = Some(at.checked_add(delay).unwrap_or(at));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed_attempts > 0
    }

    /// Counts a crash, and returns whether the tick has to be given up.
    pub(super) fn count_crash(&mut self) -> bool {
        self.crashes = self.crashes.saturating_add(1);
        self.crashes >= CRASHES_MAX
    }

    /// Returns when the next attempt may begin, or `None` if it may begin now.
    pub(super) fn waits_until(&self, now: SystemTime) -> Option<SystemTime> {
        self.retry_at.filter(|at| *at > now)
    }
}
