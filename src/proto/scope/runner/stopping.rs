//! Carries out the stops that haulout itself plans: for idleness, for a move and for a leave.
//!
//! [`Stops`](crate::proto::scope::stops::Stops) decides when each may begin, but can't stop a run: that writes a claim, and may end the run
//! and start another child. So it returns the stops that are due, and this file sends their signals.

use std::sync::Arc;

use super::{Decisions, Runner};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::stops::{Due, Passage, Purpose, UnusedTurn};
use crate::proto::scope::table::{Phase, Run};
use crate::proto::wire::Verdict;
use crate::proto::{Epoch, RunId};
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Sends the signal of a planned stop. In a scope with a store, the stop then waits for the run's save.
    pub(super) fn stop_to_save(&mut self, cx: &mut Context, key: &ChildKey, reason: StopReason) {
        // A second signal would count as a demand, and end the wait for the save.
        let Some(run) = self.table.run(key).filter(|run| run.phase() != Phase::Stopping) else { return };
        let is_up = !run.phase().is_waiting();
        self.stop_run(cx, key, reason);
        if is_up {
            self.stops().note_signal(cx, key);
        }
    }

    /// Stops a child of this leaving node for which no member will ask, as soon as that costs nothing.
    pub(crate) fn stop_for_leave(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.stops().may_stop(cx, key, Purpose::Leave) {
            self.stop_to_save(cx, key, StopReason::Leaving { to: None });
        }
    }

    /// Takes up a stop that has had to wait.
    pub(super) fn continue_stop(&mut self, cx: &mut Context, due: Due) {
        let key = &due.key;
        match due.purpose {
            Purpose::Idle(timeout) => self.stops().handle_idle(cx, key, timeout),
            Purpose::Unused => self.stop_unused(cx),
            Purpose::Move(asked) => {
                // After an ask has expired, the owner may not be ready any more. It asks again if it still wants the child.
                if cx.now().since(asked) < cx.config().profile.ask_ttl()
                    && let Some(asker) = self.table.run(key).and_then(|run| run.asker().cloned())
                {
                    self.yield_run(cx, key, &asker);
                }
            }
            Purpose::Leave => self.stop_for_leave(cx, key),
        }
    }

    /// Begins the stops whose turn has come, the most urgent first: callers wait for evictions, and nothing waits for unused actors.
    pub(super) fn continue_stops(&mut self, cx: &mut Context) {
        self.stops().continue_evictions(cx);
        while let Some(due) = self.stops().next_turn(cx) {
            self.continue_stop(cx, due);
        }
        if !self.stops().has_queued_turns() {
            self.stop_unused(cx);
        }
    }

    /// Handles the timer of the grace periods.
    pub(crate) fn check_graces(&mut self, cx: &mut Context) {
        for run in self.stops.begin_grace_check() {
            if let Some(due) = self.stops().check_grace(cx, run) {
                self.continue_stop(cx, due);
            }
        }
        self.stops().watch_graces(cx);
    }

    /// Handles the timer of the stops that are saving or about to.
    pub(crate) fn check_stops(&mut self, cx: &mut Context) {
        for key in self.stops().check_window(cx) {
            self.claims().reassert_claim(cx, &key);
        }
        self.continue_stops(cx);
    }

    /// Stops the children of the leave's stage that has begun, as far as they have been asked for.
    pub(crate) fn begin_stage(&mut self, cx: &mut Context) {
        for key in self.stops().begin_stage(cx) {
            let Some(asker) = self.table.run_mut(&key).and_then(Run::take_asker) else { continue };
            if self.yield_run(cx, &key, &asker) == Verdict::Free {
                self.permissions().answer(cx, &key, &asker, Verdict::Free);
            }
        }
    }

    /// Begins to pass a child on, if it is an actor that belongs elsewhere.
    pub(super) fn pass_on_if_misplaced(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.state.is_offering(key) {
            return;
        }
        match self.stops().pass_on(cx, key) {
            Passage::None => {}
            Passage::Queued => self.stop_unused(cx),
            Passage::Offer => self.offers().offer(cx, key),
        }
    }

    /// Tries to stop the next actors that belong elsewhere and may be unused.
    pub(crate) fn stop_unused(&mut self, cx: &mut Context) {
        while let Some((run, key)) = self.stops().first_unused() {
            let is_offered = self.state.is_offering(&key);
            match self.stops().take_unused_turn(cx, &key, run, is_offered) {
                UnusedTurn::Waits => return,
                UnusedTurn::Done => {}
                UnusedTurn::StopForLeave => self.stop_for_leave(cx, &key),
            }
        }
    }

    /// Handles an actor that belongs elsewhere, and has turned out to be unused.
    pub(crate) fn note_unused(&mut self, cx: &mut Context, run: RunId, is_parked: bool) {
        let is_queued = self.stops().note_unused(cx, run, is_parked);
        if is_queued {
            self.stop_unused(cx);
        }
    }

    /// Begins to stop the parked actors, if this node may no longer keep them.
    pub(crate) fn review_parked(&mut self, cx: &mut Context) {
        let are_queued = self.stops().queue_parked_unless_kept(cx);
        if are_queued {
            self.stop_unused(cx);
        }
    }

    /// Handles a run that has turned out to be in use. It is moved if it is an actor that belongs elsewhere.
    pub(crate) fn move_in_use(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch) {
        let Some(run) = self.table.run(key).filter(|run| run.epoch() == epoch).map(Run::id) else { return };
        let may_move = self.stops().note_in_use(cx, key, run);
        if self.stops.is_stopping_all() {
            // The leave no longer waits for the owner's ask.
            self.stop_for_leave(cx, key);
        } else if may_move && !self.state.is_offering(key) {
            self.offers().offer(cx, key);
        }
        self.stop_unused(cx);
    }
}

impl Decisions<'_> {
    /// Returns the reason that a child is given when it stops for the member named `to`.
    pub(super) fn reason_for_move(self, cx: &Context, key: &ChildKey, to: Arc<str>) -> StopReason {
        if !cx.is_draining() {
            return StopReason::Moved { to };
        }
        // A child that waits for this node to come back does not go to that member.
        let returns = self.owners().awaited_after(cx.now(), key, Some(self.table.me())).is_some();
        StopReason::Leaving { to: (!returns).then_some(to) }
    }
}
