//! Delays that double up to a limit.

use std::time::Duration;

/// An exponential backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Backoff {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

impl Backoff {
    /// Returns the delay after this many earlier ones.
    pub(crate) fn nth(self, earlier: u32) -> Duration {
        self.min.saturating_mul(1 << earlier.min(31)).min(self.max)
    }

    /// Returns the delay that follows `last`, or the first one if that is zero.
    pub(crate) fn after(self, last: Duration) -> Duration {
        last.saturating_mul(2).clamp(self.min, self.max)
    }
}
