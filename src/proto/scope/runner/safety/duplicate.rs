//! Which of two runs of one child survives?
//!
//! Each of the two nodes decides alone, from its own run and the claim of the other. Both order the runs in the same way, so exactly one
//! of them yields and no message is needed.

use crate::proto::scope::table::{Phase, StartWait};
use crate::proto::{Epoch, InstanceId, Rule, Rules};

/// The place of a run in the order of all runs of its child. The greater one is later. The instance decides between equal epochs, as when
/// both sides of a partition have taken the child over from a third node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(crate) epoch: Epoch,
    pub(crate) instance: InstanceId,
}

/// This node's run of a child that another member claims too.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnRun {
    pub(crate) rank: Rank,
    pub(crate) phase: Phase,
    /// This node regards itself as the owner of the child.
    pub(crate) is_owner: bool,
    pub(crate) is_temporary: bool,
    /// Its start waits for room or for the store.
    pub(crate) is_start_waiting: bool,
    /// No child of its kind has been up on this node, so a run that waits for a restart will probably fail again.
    pub(crate) is_kind_unproven: bool,
}

/// What this node does with its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// It stops the run, because this member has a later one.
    YieldTo(InstanceId),
    /// It ends a run that only waits. The child is up elsewhere, so that interrupts nothing.
    GiveUp,
    /// It keeps the run, and as the owner asks the other members until they have stopped theirs.
    Challenge,
    /// It keeps the run. The other member yields, or the owner asks for the child.
    Keep,
}

/// Decides what becomes of this node's run, given the runs that are `up` on other members. Runs that are still starting there, or back off,
/// are not among them: nothing yields to a run that may never come up.
pub(crate) fn resolve(own: OwnRun, up: &[Rank], rules: Rules) -> Resolution {
    // Callers that have had a reply from the later run refuse those of this one. So even the owner yields, and then starts a still later
    // run. A temporary child yields too, or both runs would stay.
    if let Some(later) = up.iter().find(|other| **other > own.rank)
        && !own.phase.is_waiting()
        && rules.obeys(Rule::YieldToLaterRun)
    {
        return Resolution::YieldTo(later.instance);
    }
    if !up.is_empty() && own.waits_in_vain(rules) {
        return Resolution::GiveUp;
    }
    // A temporary child is not challenged, because a stop would end it for good.
    if own.is_owner && !own.is_temporary && rules.obeys(Rule::Challenge) {
        Resolution::Challenge
    } else {
        Resolution::Keep
    }
}

impl OwnRun {
    /// Whether this run waits for something that will not come while the child is up elsewhere.
    fn waits_in_vain(self, rules: Rules) -> bool {
        let would_fail_again = self.phase.is_waiting() && self.is_kind_unproven;
        // A temporary child is not challenged, so its lock stays with the node that runs it.
        let is_waiting_temporary = self.is_temporary && self.is_start_waiting;
        // Only the owner can have the other run stopped, and it may never ask: for example, if its own starts fail.
        let awaits_foreign_lock = self.phase == Phase::Waiting(Some(StartWait::Store))
            && !self.is_owner
            && rules.obeys(Rule::OnlyOwnersAwaitHeldLocks);
        would_fail_again || is_waiting_temporary || awaits_foreign_lock
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const BACKOFF: Phase = Phase::Waiting(Some(StartWait::Backoff));
    const FOR_LOCK: Phase = Phase::Waiting(Some(StartWait::Store));

    fn rank(birth: u64, run: u32, instance: u64) -> Rank {
        Rank { epoch: Epoch { birth, run }, instance: InstanceId::new(instance) }
    }

    /// Returns a run that is up on a node that does not own the child.
    fn running(rank: Rank) -> OwnRun {
        OwnRun {
            rank,
            phase: Phase::Running,
            is_owner: false,
            is_temporary: false,
            is_start_waiting: false,
            is_kind_unproven: false,
        }
    }

    /// Goal: of two running copies exactly one yields, and it is the earlier one. Method: both nodes decide, for each way in which two
    /// runs can be ordered, and for every combination of the other facts. The nodes need not agree on the owner.
    #[test]
    fn exactly_one_of_two_running_copies_yields() {
        let earlier_and_later = [
            (rank(1, 1, 1), rank(1, 2, 2)),
            (rank(1, 1, 2), rank(1, 2, 1)),
            (rank(1, 9, 2), rank(2, 1, 1)),
            (rank(1, 1, 1), rank(1, 1, 2)),
        ];
        let with_facts = |rank, bits: u32| {
            let [is_owner, is_temporary, is_kind_unproven] = [1, 2, 4].map(|bit| bits & bit != 0);
            OwnRun { is_owner, is_temporary, is_kind_unproven, ..running(rank) }
        };
        for (earlier, later) in earlier_and_later {
            for bits in 0..8 {
                let of_earlier = resolve(with_facts(earlier, bits), &[later], Rules::default());
                assert_eq!(of_earlier, Resolution::YieldTo(later.instance), "{earlier:?}, {bits:03b}");
                let of_later = resolve(with_facts(later, bits), &[earlier], Rules::default());
                assert_matches!(of_later, Resolution::Keep | Resolution::Challenge, "{later:?}, {bits:03b}");
            }
        }
    }

    /// Goal: a run that is not up, or whose duplicate is not up, has the right resolution. Method: a table.
    #[test]
    fn a_waiting_run_ends_only_if_it_waits_in_vain() {
        let run = running(rank(1, 2, 1));
        let earlier = [rank(1, 1, 2)];
        let later = [rank(1, 3, 2)];
        let owned = OwnRun { is_owner: true, ..run };
        let table: [(OwnRun, &[Rank], Resolution); 14] = [
            (run, &[], Resolution::Keep),
            (run, &earlier, Resolution::Keep),
            (run, &[earlier[0], rank(1, 3, 3)], Resolution::YieldTo(InstanceId::new(3))),
            (owned, &[], Resolution::Challenge),
            (owned, &earlier, Resolution::Challenge),
            (OwnRun { is_temporary: true, ..owned }, &earlier, Resolution::Keep),
            (OwnRun { phase: Phase::Starting, ..owned }, &later, Resolution::YieldTo(later[0].instance)),
            (OwnRun { phase: BACKOFF, ..owned }, &later, Resolution::Challenge),
            (OwnRun { phase: BACKOFF, is_kind_unproven: true, ..owned }, &earlier, Resolution::GiveUp),
            (OwnRun { phase: BACKOFF, is_kind_unproven: true, ..owned }, &[], Resolution::Challenge),
            (OwnRun { phase: FOR_LOCK, is_start_waiting: true, ..owned }, &later, Resolution::Challenge),
            (OwnRun { phase: FOR_LOCK, is_start_waiting: true, ..run }, &earlier, Resolution::GiveUp),
            (OwnRun { phase: FOR_LOCK, is_start_waiting: true, ..run }, &[], Resolution::Keep),
            (
                OwnRun { phase: FOR_LOCK, is_start_waiting: true, is_temporary: true, ..owned },
                &earlier,
                Resolution::GiveUp,
            ),
        ];
        for (own, up, expected) in table {
            assert_eq!(resolve(own, up, Rules::default()), expected, "{own:?}, {up:?}");
        }
    }

    /// Goal: each mutant makes the mistake that it stands for. Method: a run that is kept only without one rule.
    #[test]
    #[cfg(feature = "simulation")]
    fn each_mutant_keeps_a_duplicate() {
        let run = running(rank(1, 2, 1));
        let table = [
            (Rule::YieldToLaterRun, run, rank(1, 3, 2)),
            (Rule::Challenge, OwnRun { is_owner: true, ..run }, rank(1, 1, 2)),
            (Rule::OnlyOwnersAwaitHeldLocks, OwnRun { phase: FOR_LOCK, ..run }, rank(1, 1, 2)),
        ];
        for (rule, own, other) in table {
            let is_kept = |rules| resolve(own, &[other], rules) == Resolution::Keep;
            assert_eq!((is_kept(Rules::default()), is_kept(Rules::without(rule))), (false, true), "{rule:?}");
        }
    }
}
