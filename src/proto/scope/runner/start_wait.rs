//! A start that has the permission of all members, and still waits for room or for the store.
//!
//! The permission expires with the answers that gave it. After a longer wait the start asks again, and keeps what it has waited for.

use super::{Claims, Permissions, Runner};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Phase, Run, StartWait, Wait, WaitingFor};
use crate::proto::{Rule, Time};
use crate::status::reasons::StartReason;

impl Runner<'_> {
    /// Returns the start reason of a run that has waited. Another node may have run the child meanwhile.
    pub(super) fn reason_after_wait(&self, key: &ChildKey) -> Option<StartReason> {
        let wait = self.table.run(key)?.start_wait()?;
        let is_outdated = wait.previous.is_some() || wait.reason == StartReason::FirstKnown;
        Some(if is_outdated { self.start_reason(key) } else { wait.reason.clone() })
    }

    /// Begins a new round for a start whose permission has expired. Returns whether it has.
    pub(super) fn renews_permission(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let has_expired = |wait: &StartWait| match &wait.permission {
            Some(permission) => permission.until <= cx.now(),
            // A restart in place needs none, unless another node has run the child meanwhile: a third may be running it now.
            None => wait.previous.is_some() && !cx.lacks(Rule::OvertakenRestartsAsk),
        };
        let is_expired =
            self.table.run(key).and_then(Run::start_wait).is_some_and(has_expired) && self.table.record(key).is_some();
        if is_expired {
            let run = self.table.take_run(key, cx.budget_mut());
            self.begin_round_for(cx, key, run);
            self.table.mark(key);
        }
        is_expired
    }

    /// Whether the store may have recorded this node as the only one that can run a temporary child.
    pub(super) fn may_be_runner(&self, key: &ChildKey) -> bool {
        self.store.as_ref().is_some_and(|store| store.journal.may_be_runner(key))
    }

    /// Gives up the claim, the lock and the room of a run that will not start.
    pub(super) fn release_run(&mut self, cx: &mut Context, key: &ChildKey, run: &Run) {
        self.claims().release_claim(cx, key);
        self.release_in_store(cx, key);
        self.release_room(cx, key, run);
        self.offer_after(cx, key, run);
    }

    /// Continues a start that has waited.
    pub(crate) fn resume(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.table.run(key) else { return };
        if run.start_wait().is_none() || run.phase() == Phase::Waiting(Wait::Slot) {
            return;
        }

        let is_wanted = self.table.live(key).is_some_and(|record| record.value.spec.is_same(run.spec()));
        if is_wanted && !self.has_inherited_room(cx, key, run) && (self.table.is_owner(key) || self.may_be_runner(key))
        {
            self.end_backoff(cx, key, run.id());
        } else {
            self.end_run(cx, key);
        }
    }
}

impl Claims<'_> {
    /// Makes a start wait. One that has waited before keeps its start reason.
    pub(super) fn begin_wait(&mut self, cx: &mut Context, key: &ChildKey, reason: &StartReason, wait: Wait) {
        self.table.set_phase(key, Phase::Waiting(wait), cx.budget_mut());
        let Some(run) = self.table.run_mut(key).filter(|run| run.start_wait().is_none()) else { return };
        let wait = StartWait { reason: reason.clone(), previous: None, published: None, permission: None };
        run.history().start_wait = Some(Box::new(wait));
        if self.table.claim(key, self.table.me()).is_some() {
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }

    /// Publishes what a start waits for.
    pub(crate) fn note_wait(&mut self, cx: &mut Context, key: &ChildKey, what: WaitingFor) {
        let wait = self.table.run_mut(key).and_then(Run::start_wait_mut);
        if let Some(wait) = wait.filter(|wait| wait.published.as_ref() != Some(&what)) {
            wait.published = Some(what);
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }
}

impl Permissions<'_> {
    /// Lets the permissions of all waiting starts expire now.
    pub(super) fn expire_permissions(&mut self) {
        for key in self.table.unstable() {
            let permission = self.table.run_mut(&key).and_then(|run| run.start_wait_mut()?.permission.as_mut());
            if let Some(permission) = permission {
                permission.until = Time::ZERO;
            }
        }
    }
}
