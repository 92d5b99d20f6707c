//! Children that are not moved: which ones this node leaves where they run, although they belong here.
//!
//! Neither side needs a word for it. The owner does not ask for such a child while an able member has it, and the runner stops it for
//! nobody who only wants to run it.

use super::Scope;
use super::children::{Phase, Run};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::{Dot, InstanceId, Rule};
use crate::spec::{Restart, Spec};

impl Scope {
    /// Whether a child that belongs here stays on the member that has it.
    pub(super) fn stays_elsewhere(&self, cx: &Context, key: &ChildKey, spec: &Spec, life: Dot) -> bool {
        if self.awaits_stage(key, spec) {
            return true;
        }
        if spec.restart == Restart::Temporary {
            return self.is_claimed_elsewhere(key);
        }
        if !spec.stays() || cx.rules.lacks(Rule::StayingStays) {
            return false;
        }
        // Whoever waits for its next start interrupts nothing by giving it up.
        let has_it =
            |claim: &Claim| claim.life == life && matches!(claim.state, ClaimState::Starting | ClaimState::Running);
        let mut runners = self.foreign_claims(key).filter(|(_, claim)| has_it(claim));
        // Of two that have it one may never yield by itself.
        runners.next().is_some_and(|(instance, _)| self.may_own(key, instance)) && runners.next().is_none()
    }

    /// The same for a child that this node could ask for now. If its runner changes, it is looked at again.
    pub(super) fn leaves_to_runner(&mut self, cx: &Context, key: &ChildKey, spec: &Spec, life: Dot) -> bool {
        let stays = self.stays_elsewhere(cx, key, spec, life);
        if stays && spec.stays() {
            self.left_alone.insert(key.clone());
        }
        stays
    }

    /// Members have changed, and children may have to leave them that this node has left there.
    pub(super) fn mark_left_alone(&mut self) {
        self.dirty.extend(std::mem::take(&mut self.left_alone));
    }

    /// Whether a run here ends for the owner, who asks for the child.
    pub(super) fn ends_for_owner(&self, cx: &Context, key: &ChildKey, run: &Run) -> bool {
        if run.spec.restart == Restart::Temporary {
            return cx.rules.lacks(Rule::TemporaryStays);
        }
        let yields = |(claimer, claim): (InstanceId, &Claim)| {
            run.phase() == Phase::Running && (claim.epoch, claimer) < (run.epoch, self.me)
        };
        !run.spec.stays()
            || cx.rules.lacks(Rule::StayingStays)
            || cx.draining
            || !self.may_own(key, self.me)
            || !self.foreign_claims(key).all(yields)
    }
}
