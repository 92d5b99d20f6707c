//! The outcomes of children that completed on this node.
//!
//! A completed child is removed, so a watcher that asks a moment later could not learn how it ended. The node that ran it therefore keeps
//! the latest outcomes. They are not replicated.

use crate::base::ordered::OrdMap;
use crate::proto::crdt::ChildKey;
use crate::proto::{Epoch, Rule, Rules};
use crate::status::Outcome;

/// How many outcomes are kept, the latest ones. That is a few megabytes, and what a node can complete in half a second.
const OUTCOMES_MAX: usize = 16_384;

#[derive(Debug)]
struct Kept {
    /// Its key in [`Outcomes::order`].
    number: u64,
    epoch: Epoch,
    outcome: Outcome,
}

/// The latest outcomes by child, and the order in which they make room for new ones.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    kept: OrdMap<ChildKey, Kept>,
    order: OrdMap<u64, ChildKey>,
}

impl Outcomes {
    pub(crate) fn note(&mut self, key: &ChildKey, epoch: Epoch, outcome: Outcome) {
        let number = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        self.order.insert(number, key.clone());
        if let Some(earlier) = self.kept.insert(key.clone(), Kept { number, epoch, outcome }) {
            self.order.remove(&earlier.number);
        }
        if self.order.len() > OUTCOMES_MAX
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.kept.remove(&oldest);
        }
    }

    /// Drops the outcome of a child that has a newer version.
    pub(crate) fn forget(&mut self, rules: Rules, key: &ChildKey) {
        // If the newer version is terminated, a watcher would otherwise get the outcome of the earlier one.
        if rules.lacks(Rule::NewVersionClearsOutcome) {
            return;
        }
        if let Some(kept) = self.kept.remove(key) {
            self.order.remove(&kept.number);
        }
    }

    pub(crate) fn of(&self, key: &ChildKey) -> Option<(Epoch, Outcome)> {
        self.kept.get(key).map(|kept| (kept.epoch, kept.outcome.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::key;

    /// Goal: a node that completes children for ever keeps only the latest outcomes. Method: one too many, and the first child twice.
    #[test]
    fn the_oldest_outcome_makes_room() {
        let mut outcomes = Outcomes::default();
        for number in (0..OUTCOMES_MAX).chain([0, OUTCOMES_MAX]) {
            outcomes.note(&key(number), Epoch::default(), Outcome::Success);
        }
        assert_eq!([0, 1, 2].map(|number| outcomes.of(&key(number)).is_some()), [true, false, true]);
        assert_eq!([outcomes.kept.len(), outcomes.order.len()], [OUTCOMES_MAX; 2]);
    }
}
