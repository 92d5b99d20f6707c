//! The stages in which a leaving node gives its children away: what that node does with its own, and what those do to whom they go.
//!
//! The leaving node says in its member record up to which stage it gives children away, so nobody asks for the others meanwhile: they may
//! be a hundred thousand, and would take all slots of their new owners. Whoever asks for one all the same, because it has not heard of
//! that yet or is of the first release, is remembered. When a stage begins is decided in `node/leaving/stages.rs`.

use std::ops::RangeInclusive;

use super::Scope;
use super::children::{Phase, Run};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::wire::Verdict;
use crate::spec::Spec;
use crate::status::reasons::StopReason;

impl Scope {
    /// Whether there may be children that belong here and are left where they run for now.
    pub(super) fn may_leave_any(&self) -> bool {
        self.is_left_in_stages || self.declines.leaves_any()
    }

    /// Whether a child runs on a leaving node alone, which has not come to its stage.
    pub(super) fn awaits_stage(&self, key: &ChildKey, spec: &Spec) -> bool {
        if !self.is_left_in_stages {
            return false;
        }
        let mut claims = self.foreign_claims(key);
        let (Some((runner, claim)), None) = (claims.next(), claims.next()) else { return false };
        let runs = matches!(claim.state, ClaimState::Starting | ClaimState::Running);
        let stage = self.members.get(&runner).and_then(|member| member.leave_stage);
        runs && stage.is_some_and(|stage| spec.leave_stage() > stage)
    }

    /// Whether this node leaves and keeps a child that it runs until the stage of that begins. Not if somebody else runs it too.
    pub(super) fn stays_until_stage(&self, cx: &Context, key: &ChildKey) -> bool {
        let is_later = |run: &Run| run.phase() != Phase::Backoff && run.spec.leave_stage() > cx.leave_stage;
        cx.draining && self.children.run(key).is_some_and(is_later) && !self.is_claimed_elsewhere(key)
    }

    /// A stage of this node's leave begins: says so, and stops what was asked for already.
    pub(crate) fn begin_stage(&mut self, cx: &mut Context) {
        let stage = Some(cx.leave_stage).filter(|stage| *stage < i8::MAX);
        self.change_member(cx, |record| {
            record.draining = true;
            record.set_leave_stage(stage);
        });
        let is_asked = |run: &Run| run.asker.is_some() && run.phase() != Phase::Stopping;
        let asked = self.unfinished().filter(|(_, run)| is_asked(run) && run.spec.leave_stage() <= cx.leave_stage);
        for key in asked.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            let Some(asker) = self.children.run_mut(&key).and_then(|run| run.asker.take()) else { continue };
            let is_owner = self.owner(&key) == Some(asker.instance);
            if self.yield_run(cx, &key, &asker, is_owner) == Verdict::Free {
                self.answer(cx, &key, &asker, Verdict::Free);
            }
        }
        self.reconcile_dirty(cx);
    }

    /// Stops those children of these stages that no other node can run, unless one is awaited that may: the next stage waits for them too.
    /// Says how many of these stages are still here.
    pub(crate) fn finish_stages(&mut self, cx: &mut Context, stages: &RangeInclusive<i8>, awaits_heir: bool) -> usize {
        let left = self.unfinished().filter(|(_, run)| stages.contains(&run.spec.leave_stage()));
        let left: Vec<ChildKey> = left.map(|(key, _)| key.clone()).collect();
        for key in &left {
            if !awaits_heir && self.owner(key).is_none() {
                self.stop_run(cx, key, StopReason::Leaving { to: None });
            }
        }
        self.reconcile_dirty(cx);
        left.len()
    }
}
