//! The recent failures of the children on this node.

use std::time::{Duration, SystemTime};

use crate::admin::Failures;
use crate::base::ordered::OrdMap;
use crate::proto::StartChild;
use crate::spec::ChildId;
use crate::status::reasons::StartReason;

const CHILDREN_MAX: usize = 10_000;
/// How long a child must run to end its series of failures: at least, and at most.
const RECOVERY_MIN: Duration = Duration::from_secs(30);
pub(crate) const RECOVERY_MAX: Duration = Duration::from_mins(10);

struct Series {
    failures: Failures,
    longest_run: Duration,
    /// When the run after the last failure has begun, or will.
    restarted: SystemTime,
}

impl Series {
    fn is_over(&self, now: SystemTime) -> bool {
        let recovery = if self.failures.is_crash_loop() { self.longest_run.saturating_mul(3) } else { RECOVERY_MAX };
        now.duration_since(self.restarted).is_ok_and(|ran| ran >= recovery.clamp(RECOVERY_MIN, RECOVERY_MAX))
    }
}

#[derive(Default)]
pub(crate) struct FailureLog(OrdMap<ChildId, Series>);

impl FailureLog {
    pub(super) fn note_failure(&mut self, now: SystemTime, id: &ChildId) {
        let mut failures = Failures { count: 1, first: now, last: now, next_retry: None };
        let mut longest_run = Duration::ZERO;
        if let Some(earlier) = self.0.remove(id)
            && !earlier.is_over(now)
        {
            failures.count = earlier.failures.count.saturating_add(1);
            failures.first = earlier.failures.first;
            let last_run = now.duration_since(earlier.restarted).unwrap_or_default();
            longest_run = earlier.longest_run.max(last_run);
        }

        if self.0.len() < CHILDREN_MAX {
            self.0.insert(id.clone(), Series { failures, longest_run, restarted: now });
        }
    }

    pub(super) fn note_backoff(&mut self, until: SystemTime, id: &ChildId) {
        if let Some(series) = self.0.get_mut(id) {
            series.failures.next_retry = Some(until);
            series.restarted = until;
        }
    }

    /// A restart continues the series. A new spec, or a run on another node, has ended it.
    pub(crate) fn note_start(&mut self, now: SystemTime, start: &StartChild) {
        let Some(series) = self.0.get_mut(&start.id) else { return };
        match start.reason {
            StartReason::Restarted { .. } | StartReason::Unknown => {
                if series.failures.next_retry.is_some() {
                    series.failures.next_retry = None;
                    series.restarted = now;
                }
            }
            _ => self.forget(&start.id),
        }
    }

    pub(super) fn forget(&mut self, id: &ChildId) {
        self.0.remove(id);
    }

    /// Also forgets the series that are over, and those of children that are gone.
    pub(super) fn count_crash_loops(&mut self, now: SystemTime, is_here: impl Fn(&ChildId) -> bool) -> u64 {
        self.0.retain(|id, series| !series.is_over(now) && is_here(id));
        self.0.values().filter(|series| series.failures.is_crash_loop()).count() as u64
    }

    /// Returns the failures of one child, or of all.
    pub(crate) fn current(&self, now: SystemTime, of: Option<&ChildId>) -> Vec<(ChildId, Failures)> {
        let selected = match of {
            Some(id) => self.0.range(id.clone()..=id.clone()),
            None => self.0.iter(),
        };
        selected.filter(|(_, series)| !series.is_over(now)).map(|(id, series)| (id.clone(), series.failures)).collect()
    }
}
