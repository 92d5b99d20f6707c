//! What the handlers of a node's children do: their totals, their last errors, and those that are running.
//!
//! Children write all of it, and the protocol loop and operators read it. No lock here is held while user code runs.

pub(crate) mod counters;
pub(crate) mod running;
pub(crate) mod unknown_fields;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use twox_hash::XxHash3_64;

use self::counters::{Failure, KindCounters, Totals};
use self::running::Running;
use self::unknown_fields::UnknownFields;
use crate::admin::{HandlerError, HandlerStats};
use crate::base::ordered::OrdMap;
use crate::proto::{ScopeId, Time};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// A node remembers the last error of at least this many children, and of at most twice as many.
const FAILED_CHILDREN_MAX: usize = 1_000;
/// How many of the refusals that monitors have worded a node remembers. A child usually passes such a refusal on at once.
const WORDED_MAX: usize = 4_096;

/// The labels of a handler's metrics.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Labels {
    pub(super) scope: Arc<str>,
    pub(super) kind: &'static str,
    pub(super) request: &'static str,
}

#[derive(Default)]
pub(crate) struct HandlerLog {
    kinds: Mutex<Vec<Arc<KindCounters>>>,
    /// The last failure of each child, in a newer and an older generation. It outlives the run, because actors stop when they are idle.
    failures: Mutex<[OrdMap<(ScopeId, ChildId), Failure>; 2]>,
    /// Hashes of the last refusals that monitors have returned to their children, which pass them on as text.
    worded: Mutex<VecDeque<u64>>,
    pub(crate) running: Running,
    pub(crate) unknown_fields: Mutex<UnknownFields>,
}

/// A node's name, and one moment on both of its clocks.
pub(crate) struct Reading {
    pub(crate) node: Arc<str>,
    pub(crate) now: Time,
    pub(crate) wall: SystemTime,
}

impl Reading {
    fn wall_time(&self, at: Time) -> SystemTime {
        self.wall.checked_sub(self.now.since(at)).unwrap_or(self.wall)
    }

    fn error(&self, Failure { child, request, at, text }: Failure) -> HandlerError {
        let at = self.wall_time(at);
        HandlerError { child, node: self.node.clone(), request: request.into(), at, text }
    }
}

fn hash_of(child: &ChildId, refusal: &str) -> u64 {
    XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(child.as_bytes()), refusal.as_bytes())
}

impl HandlerLog {
    /// Returns the counters that all runs of a kind share.
    pub(crate) fn kind(&self, scope: &str, kind: &'static str) -> Arc<KindCounters> {
        let mut kinds = lock(&self.kinds);
        if let Some(known) = kinds.iter().find(|known| known.kind == kind && *known.scope_name == *scope) {
            return known.clone();
        }
        let counters = Arc::new(KindCounters::new(scope, kind));
        kinds.push(counters.clone());
        counters
    }

    pub(crate) fn note_failure(&self, scope: ScopeId, failure: Failure) {
        let [newer, older] = &mut *lock(&self.failures);
        newer.insert((scope, failure.child.clone()), failure);
        if newer.len() >= FAILED_CHILDREN_MAX {
            *older = std::mem::take(newer);
        }
    }

    /// Remembers that a monitor has returned the text of one of haulout's own refusals to a child.
    pub(crate) fn note_worded(&self, child: &ChildId, refusal: &str) {
        let mut worded = lock(&self.worded);
        if worded.len() == WORDED_MAX {
            worded.pop_front();
        }
        worded.push_back(hash_of(child, refusal));
    }

    pub(crate) fn has_worded(&self, child: &ChildId, refusal: &str) -> bool {
        lock(&self.worded).contains(&hash_of(child, refusal))
    }

    pub(crate) fn last_error(&self, reading: &Reading, scope: ScopeId, child: ChildId) -> Option<HandlerError> {
        let key = (scope, child);
        let generations = lock(&self.failures);
        let failure = generations.iter().find_map(|generation| generation.get(&key))?;
        Some(reading.error(failure.clone()))
    }

    /// Returns the totals of all scopes, for metrics.
    pub(crate) fn totals(&self) -> Vec<(Labels, Totals)> {
        let mut all = Vec::new();
        for kind in lock(&self.kinds).clone() {
            for counters in kind.requests() {
                let labels = Labels { scope: kind.scope_name.clone(), kind: kind.kind, request: counters.request };
                all.push((labels, counters.totals()));
            }
        }
        all
    }

    /// Returns the totals of one scope, for operators.
    pub(crate) fn stats(&self, reading: &Reading, scope: ScopeId) -> Vec<HandlerStats> {
        let kinds = lock(&self.kinds).clone();
        let mut all = Vec::new();
        for kind in kinds.iter().filter(|kind| kind.scope == scope) {
            for counters in kind.requests() {
                let Totals { durations, errors, panics, aborts } = counters.totals();
                all.push(HandlerStats {
                    kind: kind.kind.into(),
                    request: counters.request.into(),
                    calls: durations.count(),
                    errors,
                    panics,
                    aborts,
                    time: std::time::Duration::from_nanos(durations.sum_nanos()),
                    time_max: counters.time_max(),
                    last_error: counters.last_failure().map(|failure| reading.error(failure)),
                });
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_children_keep_their_errors() {
        let log = HandlerLog::default();
        let scope = ScopeId::of("s");
        let id = |n: usize| ChildId::new(n.to_string()).unwrap();
        for number in 0..5_500 {
            log.note_failure(scope, Failure { child: id(number), request: "r", at: Time::ZERO, text: "no".into() });
        }
        let reading = Reading { node: "n".into(), now: Time::ZERO, wall: SystemTime::UNIX_EPOCH };
        let known = (0..5_500).filter(|number| log.last_error(&reading, scope, id(*number)).is_some());
        assert_eq!(Vec::from_iter(known), Vec::from_iter(4_000..5_500));
    }

    #[test]
    fn a_kind_has_a_bounded_number_of_requests() {
        let log = HandlerLog::default();
        for number in (0..100).chain(0..100) {
            log.kind("s", "k").of(number.to_string().leak()).note_end(std::time::Duration::ZERO);
        }
        let totals =
            Vec::from_iter(log.totals().into_iter().map(|(labels, totals)| (labels.request, totals.durations.count())));
        assert_eq!((totals.len(), totals[0], totals[64]), (65, ("0", 2), ("(other)", 72)));
    }
}
