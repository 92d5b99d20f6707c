//! The progress of an import, on standard error. A short import prints none.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;

use crate::output::Output;

const INTERVAL: Duration = Duration::from_secs(1);
/// A step with this many entries is announced when it begins.
const LARGE: usize = 500;

pub(super) struct Progress<'a> {
    out: &'a Output,
    reported: Instant,
}

impl<'a> Progress<'a> {
    pub(super) fn new(out: &'a Output) -> Self {
        Progress { out, reported: Instant::now() }
    }

    pub(super) fn begin(&self, count: usize, what: impl Display) {
        if count >= LARGE {
            self.out.note(format_args!("Importing {count} {what}."));
        }
    }

    /// Prints the text, unless the last report was a moment ago.
    pub(super) fn report(&mut self, text: impl Display) {
        if self.reported.elapsed() >= INTERVAL {
            self.out.note(text);
            self.reported = Instant::now();
        }
    }
}
