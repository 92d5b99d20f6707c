//! Handles a start that has the permission of all members, and still waits for room or for the store.
//!
//! The permission expires with the answers that gave it, because another member may have started the child since. After a longer wait the
//! start therefore asks again. It keeps its room and its lock meanwhile, or it would have to wait for them once more, and might never have
//! all at the same time.

use super::permission::asking::tally;
use super::safety::start::{Recorded, StartPermit};
use super::{Claims, Clearance, Decisions, Permissions, Runner, expected};
use crate::proto::Rule;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Phase, PublishedWait, Run, StartWait, WaitingStart, has_run};
use crate::status::reasons::StartReason;

impl Runner<'_> {
    /// Begins a new round for a start whose permission has expired. Returns whether it has.
    pub(super) fn renews_permission(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let has_expired =
            |wait: &WaitingStart| wait.clearance.has_expired(cx.now(), wait.previous.is_some(), cx.rules());
        let is_expired = self.table.run(key).and_then(Run::waiting_start).is_some_and(has_expired)
            && self.table.record(key).is_some();
        if is_expired {
            self.ask_again(cx, key);
        }
        is_expired
    }

    /// Begins a new round for a child that is active here, and whose code is not running.
    pub(super) fn ask_again(&mut self, cx: &mut Context, key: &ChildKey) {
        let run = self.table.take_run(key, cx.budget_mut());
        self.begin_round(cx, key, run);
        self.table.mark(key);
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
    /// Makes a start wait, during which its clearance may expire. A start that has waited before keeps its start reason.
    pub(super) fn begin_wait(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        reason: StartReason,
        wait: StartWait,
        clearance: Clearance,
    ) {
        self.table.set_phase(key, Phase::Waiting(Some(wait)), cx.budget_mut());
        let Some(run) = self.table.run_mut(key) else { return };
        if let Some(start) = run.waiting_start_mut() {
            start.clearance = clearance;
            return;
        }
        let start = WaitingStart { reason, previous: None, published: None, clearance };
        run.history().waiting_start = Some(Box::new(start));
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
    pub(super) fn permit_recorded(&self, cx: &Context, key: &ChildKey, recorded: Recorded) -> Option<StartPermit> {
        let round = expected(self.table.round(key))?;
        let silent = match round.waiting_run.as_deref().and_then(Run::waiting_start) {
            Some(start) if cx.obeys(Rule::RecordedStartsStayUnconfirmed) => start.clearance.silent().to_vec(),
            _ => Vec::new(),
        };
        Some(recorded.permit(tally(cx, round), silent))
    }

    /// Lets the permissions of all waiting starts expire now.
    pub(super) fn expire_permissions(&mut self) {
        for key in self.table.unstable() {
            if let Some(start) = self.table.run_mut(&key).and_then(Run::waiting_start_mut) {
                start.clearance.void_answers();
            }
        }
    }
}
