//! What the listers and the periodic jobs on this node report about themselves.

use std::sync::Arc;
use std::time::SystemTime;

use crate::admin::{ListFailure, PeriodicStatus, SingletonProblem};
use crate::proto::base::ordered::OrdMap;
use crate::spec::ChildId;

/// Each run removes its entries when it ends.
#[derive(Default)]
pub(crate) struct Singletons {
    list_failures: OrdMap<ChildId, ListFailure>,
    /// The listers whose listings keep stopping the same children.
    churning: OrdMap<ChildId, SingletonProblem>,
    jobs: OrdMap<ChildId, PeriodicStatus>,
}

impl Singletons {
    /// Sets or clears what was wrong with the last listing of a lister.
    pub(crate) fn note_listing(&mut self, now: SystemTime, lister: ChildId, error: Option<Arc<str>>) {
        let earlier = self.list_failures.remove(&lister);
        if let Some(error) = error {
            let since = earlier.map_or(now, |earlier| earlier.since);
            self.list_failures.insert(lister.clone(), ListFailure { lister, since, error });
        }
    }

    /// Sets or clears a child that the listings of a lister keep stopping.
    pub(crate) fn note_churn(&mut self, now: SystemTime, lister: ChildId, example: Option<ChildId>) {
        let Some(example) = example else {
            self.churning.remove(&lister);
            return;
        };
        let text = format!(
            "keeps restarting the same children, such as {example}: leave values that change by themselves out of the arguments, and \
             check that each listing returns all rows"
        );
        self.churning.insert(lister.clone(), SingletonProblem { id: lister, text: text.into(), since: Some(now) });
    }

    pub(crate) fn note_periodic(&mut self, job: ChildId, status: Option<PeriodicStatus>) {
        match status {
            Some(status) => self.jobs.insert(job, status),
            None => self.jobs.remove(&job),
        };
    }

    pub(crate) fn periodic(&self, job: &ChildId) -> Option<&PeriodicStatus> {
        self.jobs.get(job)
    }

    pub(crate) fn list_failures(&self) -> Vec<ListFailure> {
        self.list_failures.values().cloned().collect()
    }

    /// Returns the problems other than failed listings.
    pub(crate) fn problems(&self) -> Vec<SingletonProblem> {
        let mut problems: Vec<_> = self.churning.values().cloned().collect();
        for (id, status) in self.jobs.iter().filter(|(_, status)| status.is_failing()) {
            let error = status.last_error.as_deref().unwrap_or_default();
            let outlook = if status.failed_tick == status.next_tick { "is retried" } else { "was given up" };
            let text = format!("has a tick that failed and {outlook}: {error}");
            problems.push(SingletonProblem { id: id.clone(), text: text.into(), since: status.failed_tick });
        }
        problems
    }

    pub(super) fn count_failing_lists(&self) -> usize {
        let only_churning = self.churning.keys().filter(|lister| !self.list_failures.contains_key(*lister));
        self.list_failures.len() + only_churning.count()
    }

    pub(super) fn count_failing_jobs(&self) -> usize {
        self.jobs.values().filter(|status| status.is_failing()).count()
    }
}
