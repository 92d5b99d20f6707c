//! Gives up the rounds and runs of children that this node can't run.
//!
//! [`Fitness`](super::Fitness) decides which children those are, but can't end a run: that frees its room, and may start another child.
//! So it returns what has to be done, and this file does it.

use std::sync::Arc;

use super::fitness::{Blamed, Decline, Judgement, Unfit};
use super::{Runner, expected};
use crate::base::sort::sort_by;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::spec::Kind;
use crate::status::Event;

impl Runner<'_> {
    /// Declines a child whose run has ended with an error, if another member should try it. Returns whether it has.
    pub(super) fn decline_if_failing(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        match self.fitness().judge_failure(cx, key) {
            Judgement::Stays => return false,
            Judgement::Passes => {}
            Judgement::Blames(blamed) => {
                self.give_up_rounds(cx, &blamed);
                self.pass_on_failing(cx, &blamed.kind);
            }
        }
        self.pass_on(cx, key)
    }

    /// Declines a child that would have to start again, if only other members can load it. Returns whether it has.
    pub(super) fn decline_if_unfit(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        self.fitness().is_unfit_for(key) && self.pass_on(cx, key)
    }

    /// Declines a child whose stalled run has ended. If anything else has happened to the child meanwhile, that takes precedence.
    pub(super) fn pass_on_given_up(&mut self, cx: &mut Context, key: &ChildKey, kind: &Kind) {
        let Some(run) = expected(self.table.run(key)) else { return };
        let is_unchanged = self.table.holds(key, run.version()) && run.asker().is_none() && !cx.is_draining();
        let is_declined = is_unchanged && self.pass_on(cx, key);
        if !is_declined {
            self.end_run(cx, key);
        }
        // This follows the decline, which would otherwise begin the pauses between the tests anew.
        self.fitness().fail_test(cx.now(), kind, key);
    }

    /// Declines a child whose saved state only another version of the service may be able to read. Returns whether it has.
    pub(super) fn decline_for_other_version(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(Decline(error)) = self.fitness().fall_back_to_other_version(cx, key) else { return false };
        self.decline_unreadable(cx, key, error);
        true
    }

    /// Declines a version whose arguments or saved state can't be read here.
    pub(super) fn decline_unreadable(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        cx.count().declines += 1;
        line!(
            SCOPE,
            [id = key.id().clone(), error = error.clone()],
            warn!(child = %id, %error, "child can't run here, so another node is tried; see its error")
        );
        if self.table.run(key).is_some() {
            self.decline_run(cx, key, error);
            return;
        }
        self.fitness().decline_idle(cx, key, &error);
        cx.event(self.table.scope(), Event::ChildDeclined { id: key.id().clone(), error });
    }

    /// Handles the timer that runs while this node leaves children to others.
    pub(crate) fn review_fitness(&mut self, cx: &mut Context) {
        for kind in self.fitness().begin_review() {
            // The failed children that wait for their next run have had nowhere to go so far, but another member may have joined.
            if self.fitness().is_blamed(cx, &kind) {
                self.pass_on_failing(cx, &kind);
            }
            if !self.fitness().needs_tests(&kind) {
                continue;
            }
            if let Some(blamed) = self.fitness().review_blame(cx, &kind) {
                self.give_up_rounds(cx, &blamed);
                self.pass_on_failing(cx, &kind);
            }
            self.fitness().review_test(cx, &kind);
        }
        self.fitness().set_review_timer(cx);
    }

    /// Acts on a change of this node's requests to the store, or of what the members say about theirs.
    pub(crate) fn review_store(&mut self, cx: &mut Context) {
        let Some(Unfit { blamed, failure }) = self.fitness().review_store(cx) else { return };
        for blamed in &blamed {
            self.give_up_rounds(cx, blamed);
        }
        if !blamed.is_empty() {
            for key in self.table.unstable() {
                if self.table.run(&key).is_some_and(|run| run.phase().is_waiting()) {
                    self.decline_if_unfit(cx, &key);
                }
            }
        }
        if let Some(error) = &failure {
            self.give_up_loads(cx, error);
        }
    }

    /// Stops the runs that wait for their first load, and fails those loads. Their children are declined when the runs have ended.
    fn give_up_loads(&mut self, cx: &mut Context, error: &StoreError) {
        let mut given_up = Vec::new();
        for (run, key, reason) in self.fitness().loads_to_give_up() {
            self.stop_run(cx, &key, reason);
            given_up.push(run);
        }

        sort_by(&mut given_up, Ord::cmp);
        if let Some(store) = &mut self.store
            && !given_up.is_empty()
        {
            store.saves.fail_loads(cx, |run| given_up.binary_search(&run).is_ok(), error);
        }
    }

    /// Gives up starting the children of a kind. Those that have not been stopped for this node yet stay where they run.
    fn give_up_rounds(&mut self, cx: &mut Context, blamed: &Blamed) {
        for key in self.table.waiting() {
            if self.table.record(&key).is_some_and(|record| record.value.spec.kind == blamed.kind) {
                self.stop_waiting(cx, &key);
                self.table.mark(&key);
            }
        }
    }

    /// Passes on the children of a kind that wait for a restart after a failure.
    fn pass_on_failing(&mut self, cx: &mut Context, kind: &Kind) {
        for key in self.table.unstable() {
            if self.table.run(&key).is_some_and(|run| run.spec().kind == *kind && run.is_failing()) {
                self.pass_on(cx, &key);
            }
        }
    }

    /// Declines a child whose code is not running, if it has somewhere to go. Returns whether it has.
    fn pass_on(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(Decline(error)) = self.fitness().pass_on(cx, key) else { return false };
        self.decline_run(cx, key, error);
        true
    }

    /// Declines a child that is active here.
    fn decline_run(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        run.history().last_error = Some(error.clone());
        if run.waiting_start().is_some() {
            // A decline that replaces a claim says that a run has ended, and this one has not begun.
            self.claims().release_claim(cx, key);
        }
        self.claims().write_claim(cx, key, ClaimState::Declined);
        if let Some(mut run) = self.table.take_run(key, cx.budget_mut()) {
            self.state.downtimes.end(run.downtime_mut(), cx.now());
            self.store_requests().release(cx, key);
            self.release_room(cx, key, &run);
            self.offers().offer_after(cx, key, &run);
        }
        cx.event(self.table.scope(), Event::ChildDeclined { id: key.id().clone(), error });
        self.fitness().pass_to_next_owner(cx, key);
    }
}
