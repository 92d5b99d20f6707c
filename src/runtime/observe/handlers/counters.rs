//! The totals of each handler of a kind. A handler that succeeds adds to them without a lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use crate::proto::{ScopeId, Time, nanos};
use crate::runtime::observe::histogram::{Durations, Histogram};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The most requests of one kind that have metrics of their own. An actor has at most 24.
const REQUESTS_MAX: usize = 64;
/// The name under which further requests are counted.
const OTHER: &str = "(other)";

/// In each period, this many different errors of a handler are logged. So one that callers provoke all the time hides no other.
const LOGGED_MAX: usize = 5;
const LOG_PERIOD: Duration = Duration::from_secs(30);

pub(crate) struct KindCounters {
    pub(crate) scope: ScopeId,
    pub(super) scope_name: Arc<str>,
    pub(super) kind: &'static str,
    /// In the order of their first use.
    requests: [OnceLock<Box<Counters>>; REQUESTS_MAX],
    other: OnceLock<Box<Counters>>,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(super) request: &'static str,
    durations: Histogram,
    nanos_max: AtomicU64,
    failures: Mutex<Failures>,
}

#[derive(Default)]
struct Failures {
    errors: u64,
    panics: u64,
    aborts: u64,
    last: Option<Failure>,
    /// The texts that were logged within the last period, and when.
    logged: Vec<(Arc<str>, Time)>,
}

/// How a handler has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Error,
    Panic,
    Abort,
}

#[derive(Clone)]
pub(crate) struct Failure {
    pub(crate) child: ChildId,
    pub(crate) request: &'static str,
    pub(crate) at: Time,
    pub(crate) text: Arc<str>,
}

/// [`Counters`] at one moment.
#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    pub(crate) durations: Durations,
    pub(super) errors: u64,
    pub(super) panics: u64,
    pub(super) aborts: u64,
}

impl KindCounters {
    pub(super) fn new(scope: &str, kind: &'static str) -> Self {
        let requests = [const { OnceLock::new() }; REQUESTS_MAX];
        let other = OnceLock::new();
        KindCounters { scope: ScopeId::of(scope), scope_name: scope.into(), kind, requests, other }
    }

    pub(crate) fn of(&self, request: &'static str) -> &Counters {
        let new = |request| Box::new(Counters { request, ..Counters::default() });
        for place in &self.requests {
            let counters = place.get_or_init(|| new(request));
            if counters.request == request {
                return counters;
            }
        }
        self.other.get_or_init(|| new(OTHER))
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &Counters> {
        self.requests.iter().chain([&self.other]).map_while(|place| place.get().map(Box::as_ref))
    }
}

impl Counters {
    pub(crate) fn note_end(&self, lasted: Duration) {
        self.durations.record(lasted);
        if nanos(lasted) > self.nanos_max.load(Ordering::Relaxed) {
            self.nanos_max.fetch_max(nanos(lasted), Ordering::Relaxed);
        }
    }

    /// Counts a failure. If it is to be logged, returns the number of all failures so far.
    pub(crate) fn note_failure(&self, cause: Cause, failure: Failure) -> Option<u64> {
        let Failures { errors, panics, aborts, last, logged } = &mut *lock(&self.failures);
        match cause {
            Cause::Error => *errors += 1,
            Cause::Panic => *panics += 1,
            Cause::Abort => *aborts += 1,
        }

        logged.retain(|(_, at)| failure.at.since(*at) < LOG_PERIOD);
        // Errors with a changing text must leave room for a panic.
        let room = if cause == Cause::Error { LOGGED_MAX } else { 2 * LOGGED_MAX };
        let is_logged = logged.len() < room && logged.iter().all(|(text, _)| *text != failure.text);
        if is_logged {
            logged.push((failure.text.clone(), failure.at));
        }
        *last = Some(failure);
        is_logged.then_some(*errors + *panics + *aborts)
    }

    pub(super) fn totals(&self) -> Totals {
        let Failures { errors, panics, aborts, .. } = *lock(&self.failures);
        // Read last, and counted first, so that failures never outnumber calls.
        Totals { durations: self.durations.read(), errors, panics, aborts }
    }

    pub(super) fn time_max(&self) -> Duration {
        Duration::from_nanos(self.nanos_max.load(Ordering::Relaxed))
    }

    pub(super) fn last_failure(&self) -> Option<Failure> {
        lock(&self.failures).last.clone()
    }
}

impl Totals {
    /// Returns the values in the order of [`HANDLER_COUNTERS`](crate::runtime::observe::snapshot::HANDLER_COUNTERS).
    pub(crate) fn counters(&self) -> [u64; 4] {
        [self.durations.count(), self.errors, self.panics, self.aborts]
    }

    #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
    pub(crate) fn add(&mut self, other: &Totals) {
        self.durations.add(&other.durations);
        self.errors += other.errors;
        self.panics += other.panics;
        self.aborts += other.aborts;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::at;

    #[test]
    fn a_frequent_error_is_logged_once_a_period_and_hides_no_other() {
        let counters = Counters::default();
        let fail = |cause, millis, text: &str| {
            let failure =
                Failure { child: ChildId::new("a").unwrap(), request: "r", at: at(millis), text: text.into() };
            counters.note_failure(cause, failure)
        };
        assert_eq!((0..100).filter_map(|millis| fail(Cause::Error, millis, "no money")).count(), 1);
        assert_eq!(fail(Cause::Error, 100, "no database"), Some(101));
        assert_eq!((0..100).filter_map(|cents| fail(Cause::Error, 200, &format!("{cents} cents"))).count(), 3);
        assert_eq!((fail(Cause::Panic, 300, "a bug"), fail(Cause::Error, 31_000, "no money")), (Some(202), Some(203)));
    }
}
