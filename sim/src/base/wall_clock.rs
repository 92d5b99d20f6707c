//! The wall clock. It never affects a run. It only times runs, ends searches that have a time budget, and supplies a seed if none was
//! given.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Measures elapsed wall time.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    began: Instant,
}

#[allow(clippy::disallowed_methods, reason = "only displayed or used as a budget; no node sees it")]
impl Stopwatch {
    /// Starts measuring.
    pub fn start() -> Self {
        Stopwatch { began: Instant::now() }
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

/// Returns an arbitrary seed that is short enough to type.
#[allow(clippy::disallowed_methods, reason = "it is printed, and the run depends on nothing but what is printed")]
pub fn any_seed() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_micros() as u64 & 0xffff_ffff
}
