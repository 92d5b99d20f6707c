//! Handles a start that has the permission of all members, and still waits for room or for the store.
//!
//! The permission expires with the answers that gave it, because another member may have started the child since. After a longer wait the
//! start therefore asks again. It keeps its room and its lock meanwhile, or it would have to wait for them once more, and might never have
//! all at the same time.

use super::permission::asking::tally;
use super::safety::start::{Recorded, StartPermit};
use super::{Claims, Decisions, Permissions, Runner, expected};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Phase, PublishedWait, Run, StartWait, WaitingStart, has_run};
use crate::proto::{Rule, Time};
use crate::status::reasons::StartReason;

impl Runner<'_> {
    /// Begins a new round for a start whose permission has expired. Returns whether it has.
    pub(super) fn renews_permission(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let has_expired = |wait: &WaitingStart| match &wait.permission {
            Some(permission) => permission.until <= cx.now(),
            // A restart in place needs no permission, unless another node has run the child meanwhile: a third may be running it now.
            None => wait.previous.is_some() && cx.obeys(Rule::OvertakenRestartsAsk),
        };
        let is_expired = self.table.run(key).and_then(Run::waiting_start).is_some_and(has_expired)
            && self.table.record(key).is_some();
        if is_expired {
            let run = self.table.take_run(key, cx.budget_mut());
            self.begin_round(cx, key, run);
            self.table.mark(key);
        }
        is_expired
    }

    /// Gives up the claim, the lock and the room of a run that will not start.
    pub(super) fn release_run(&mut self, cx: &mut Context, key: &ChildKey, run: &Run) {
        self.claims().release_claim(cx, key);
        self.store_requests().release(cx, key);
        self.release_room(cx, key, run);
        self.offers().offer_after(cx, key, run);
    }

    /// Continues a start that has waited.
    pub(crate) fn continue_start(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.table.run(key) else { return };
        if run.waiting_start().is_none() || run.phase() == Phase::Waiting(Some(StartWait::RestartSlot)) {
            return;
        }

        if self.decisions().may_continue_start(cx, key, run) {
            self.end_backoff(cx, key, run.id());
        } else {
            self.end_run(cx, key);
        }
    }
}

impl Decisions<'_> {
    /// Whether the store may have recorded this node as the only one that can run a temporary child.
    pub(super) fn may_be_runner(&self, key: &ChildKey) -> bool {
        self.store.as_ref().is_some_and(|store| store.journal.may_be_runner(key))
    }

    /// Whether a start that has waited should still happen here.
    fn may_continue_start(&self, cx: &Context, key: &ChildKey, run: &Run) -> bool {
        let is_wanted = self.table.live(key).is_some_and(|record| record.value.spec.is_same(run.spec()));
        let is_wanted = is_wanted && !self.table.is_suspended(key);
        is_wanted && !self.has_inherited_room(cx, key, run) && (self.table.is_owner(key) || self.may_be_runner(key))
    }

    /// Whether a waiting start has its room from the takeover of a child that has since been removed and started anew. A takeover may
    /// exceed the limit of its kind, and a new child may not.
    fn has_inherited_room(&self, cx: &Context, key: &ChildKey, run: &Run) -> bool {
        let is_taken_over = run.room().is_some() && run.epoch().run > 0;
        is_taken_over
            && self.table.record(key).is_some_and(|record| !has_run(record))
            && cx.obeys(Rule::RoomIsNotInherited)
    }
}

impl Claims<'_> {
    /// Makes a start wait. One that has waited before keeps its start reason.
    pub(super) fn begin_wait(&mut self, cx: &mut Context, key: &ChildKey, reason: &StartReason, wait: StartWait) {
        self.table.set_phase(key, Phase::Waiting(Some(wait)), cx.budget_mut());
        let Some(run) = self.table.run_mut(key).filter(|run| run.waiting_start().is_none()) else { return };
        let wait = WaitingStart { reason: reason.clone(), previous: None, published: None, permission: None };
        run.history().waiting_start = Some(Box::new(wait));
        if self.table.claim(key, self.table.me()).is_some() {
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }

    /// Publishes what a start waits for.
    pub(crate) fn note_wait(&mut self, cx: &mut Context, key: &ChildKey, what: PublishedWait) {
        let wait = self.table.run_mut(key).and_then(Run::waiting_start_mut);
        if let Some(wait) = wait.filter(|wait| wait.published.as_ref() != Some(&what)) {
            wait.published = Some(what);
            self.write_claim(cx, key, ClaimState::Backoff);
        }
    }
}

impl Permissions<'_> {
    /// Returns the permit of a temporary child that starts without asking again. The members that were silent when the child got its
    /// expired permission may still run an earlier version, so the start is as unconfirmed as it was then.
    pub(super) fn permit_recorded(&mut self, cx: &Context, key: &ChildKey, recorded: Recorded) -> Option<StartPermit> {
        let round = expected(self.table.round_mut(key))?;
        let expired = round.waiting_run.as_mut().and_then(|run| run.waiting_start_mut()?.permission.take());
        let silent = match expired {
            Some(permission) if cx.obeys(Rule::RecordedStartsStayUnconfirmed) => permission.silent,
            _ => Vec::new(),
        };
        Some(recorded.permit(tally(cx, round), silent))
    }

    /// Lets the permissions of all waiting starts expire now.
    pub(super) fn expire_permissions(&mut self) {
        for key in self.table.unstable() {
            let permission = self.table.run_mut(&key).and_then(|run| run.waiting_start_mut()?.permission.as_mut());
            if let Some(permission) = permission {
                permission.until = Time::ZERO;
            }
        }
    }
}
