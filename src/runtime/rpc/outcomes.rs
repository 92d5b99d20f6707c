//! Counts how the calls of a node end, and how long they take.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::error::CallError;
use crate::proto::Stats;
use crate::runtime::observe::histogram::Histogram;

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    pub(super) durations: Histogram,
    succeeded: AtomicU64,
    undelivered: AtomicU64,
    refused: AtomicU64,
    in_doubt: AtomicU64,
    pub(super) retried: AtomicU64,
}

impl Outcomes {
    pub(super) fn record(&self, lasted: Duration, error: Option<&CallError>) {
        self.durations.record(lasted);
        let counter = match error {
            None => &self.succeeded,
            Some(CallError::Undelivered(_)) => &self.undelivered,
            Some(CallError::InDoubt(_)) => &self.in_doubt,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        if error.is_some_and(|error| error.handler_error().is_some()) {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn measure(&self, stats: &mut Stats) {
        stats.calls_succeeded += self.succeeded.load(Ordering::Relaxed);
        stats.calls_refused += self.refused.load(Ordering::Relaxed);
        stats.calls_undelivered += self.undelivered.load(Ordering::Relaxed);
        stats.calls_in_doubt += self.in_doubt.load(Ordering::Relaxed);
        stats.calls_retried += self.retried.load(Ordering::Relaxed);
    }
}
