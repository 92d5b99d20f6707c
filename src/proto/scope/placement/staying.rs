//! Children that stay where they run although another member owns them: temporary ones, those with `stay`, and those on a leaving
//! node that has not reached their stage.
//!
//! No message is needed. The owner does not ask for such a child while an eligible member runs it, and that member would refuse. Only
//! an operator can move one with `stay`.

use super::{Owners, Placement};
use crate::proto::crdt::{ChildKey, Claim};
use crate::proto::scope::table::{Phase, Run, Table, is_up};
use crate::proto::{Dot, InstanceId, Rule};
use crate::spec::{Restart, Spec};

impl Owners<'_> {
    /// Whether a child that this node owns stays on the member that runs it.
    pub(crate) fn stays_elsewhere(self, key: &ChildKey, spec: &Spec, version: Dot) -> bool {
        if self.awaits_stage(key, spec) {
            return true;
        }
        if spec.restart == Restart::Temporary {
            return self.table.is_claimed_elsewhere(key);
        }
        if !spec.stays() || self.placed_owner(key).is_some() || self.placement.rules.lacks(Rule::StayingStays) {
            return false;
        }
        // Moving a child that waits for a restart interrupts nothing.
        let mut runs = self.table.foreign_claims(key).filter(|(_, claim)| claim.version == version && is_up(claim));
        // Of two runs, neither may ever yield unless the owner asks.
        let (Some((instance, _)), None) = (runs.next(), runs.next()) else { return false };
        self.roster.is_eligible(instance, spec)
    }

    /// Whether a child runs only on a leaving member that has not reached its stage.
    pub(crate) fn awaits_stage(self, key: &ChildKey, spec: &Spec) -> bool {
        if !self.roster.has_staged_leave() {
            return false;
        }
        let mut claims = self.table.foreign_claims(key);
        let (Some((instance, claim)), None) = (claims.next(), claims.next()) else { return false };
        let stage = self.roster.get(instance).and_then(|member| member.record.leave_stage);
        is_up(claim) && stage.is_some_and(|stage| spec.leave_stage() > stage)
    }

    /// Whether a run on this node is stopped when the owner asks for the child.
    pub(crate) fn may_move(self, key: &ChildKey, run: &Run, is_draining: bool) -> bool {
        let me = self.table.me();
        let rules = self.placement.rules;
        // A temporary child must not start again, so a move would end it for good.
        if run.spec().restart == Restart::Temporary {
            return rules.lacks(Rule::TemporaryStays);
        }
        let yields = |claimer: InstanceId, claim: &Claim| {
            run.phase() == Phase::Running && (claim.epoch, claimer) < (run.epoch(), me)
        };
        !run.spec().stays()
            || self.placed_owner(key).is_some()
            || rules.lacks(Rule::StayingStays)
            || is_draining
            || !self.roster.may_own(self.table, key, me)
            || !self.table.foreign_claims(key).all(|(claimer, claim)| yields(claimer, claim))
    }
}

impl Placement {
    /// Remembers that a child stays elsewhere, so that it is reconciled again when members or its claims change.
    pub(crate) fn note_staying(&mut self, table: &Table, key: &ChildKey) {
        if table.record(key).is_some_and(|record| record.value.spec.stays()) {
            self.staying.insert(key.clone());
        }
    }

    /// Forgets a child that has been terminated.
    pub(crate) fn forget_staying(&mut self, key: &ChildKey) {
        self.staying.remove(key);
    }
}
