//! What the listers on this node report about themselves.

use std::sync::Arc;
use std::time::SystemTime;

use crate::admin::{ListFailure, SingletonProblem};
use crate::base::ordered::OrdMap;
use crate::spec::ChildId;

/// Each run removes its entries when it ends.
#[derive(Default)]
pub(crate) struct Singletons {
    list_failures: OrdMap<ChildId, ListFailure>,
    /// The listers whose listings keep stopping the same children.
    churning: OrdMap<ChildId, SingletonProblem>,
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
        self.churning.insert(
            lister.clone(),
            SingletonProblem { id: lister, text: text.into(), since: Some(now), is_of_ticks: false },
        );
    }

    pub(crate) fn list_failures(&self) -> Vec<ListFailure> {
        self.list_failures.values().cloned().collect()
    }

    /// Returns the problems other than failed listings.
    pub(crate) fn problems(&self) -> Vec<SingletonProblem> {
        self.churning.values().cloned().collect()
    }

    pub(super) fn count_failing_lists(&self) -> usize {
        let only_churning = self.churning.keys().filter(|lister| !self.list_failures.contains_key(*lister));
        self.list_failures.len() + only_churning.count()
    }
}
