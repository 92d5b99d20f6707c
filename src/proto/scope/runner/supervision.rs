//! Follows a run from its launch to its end.
//!
//! The state machine runs no user code. It tells the runtime to start or stop a run, and learns from `ChildEvent`s what has become of it.
//! Each step here keeps three things in line: the run's phase in the table, this node's claim, and what the run holds, such as its lock and
//! its room. The next owner is permitted to start the child only when all of those are released.

use std::sync::Arc;

use super::start_reason::start_error;
use super::store_requests::restarts_after_superseded;
use super::{Runner, expected};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::delivery::Notice;
use crate::proto::scope::stops::{Due, Purpose};
use crate::proto::scope::store_client::Action;
use crate::proto::scope::table::{Phase, PreviousRun, Run, RunEnd};
use crate::proto::stats::nanos;
use crate::proto::transport::state_transfer::Missing;
use crate::proto::wire::Verdict;
use crate::proto::{ChildEvent, Epoch, Output, Progress, Rule, RunId, Time};
use crate::spec::{Restart, Shutdown, Spec};
use crate::status::reasons::StopReason;
use crate::status::{Event, Outcome};

/// After how many consecutive `Ok` returns a permanent child is reported. Once may be a deliberate restart.
const RETURNS_REPORTED: u32 = 2;

impl Runner<'_> {
    /// Tells a run to stop now. If it is stopping already, its stop no longer waits for its save. A run whose code is not running, such as
    /// one in a backoff, ends at once.
    pub(super) fn stop_run(&mut self, cx: &mut Context, key: &ChildKey, reason: StopReason) {
        self.stop_run_within(cx, key, reason, None);
    }

    /// Like [`stop_run`](Self::stop_run), with another policy than that of the child's spec.
    pub(super) fn stop_run_within(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        reason: StopReason,
        shutdown: Option<Shutdown>,
    ) {
        self.transfers().note_survivor(cx, key);
        self.fitness().note_end_of_run(cx.now(), key);
        let Some(run) = self.table.run(key) else { return };
        let id = run.id();
        match run.phase() {
            Phase::Stopping => self.stops().demand(cx, id),
            Phase::Waiting(_) => self.end_run(cx, key),
            Phase::Starting | Phase::Running => {
                let shutdown = shutdown.unwrap_or(run.spec().shutdown);
                let had_work = self.stops.has_work(id);
                // An actor that was replaced while it had no work need not be offered to its owner when it has ended.
                let is_replaced = run.phase() == Phase::Running && matches!(reason, StopReason::Superseded { .. });
                if is_replaced
                    && !had_work
                    && let Some(run) = self.table.run_mut(key)
                {
                    run.note_replaced_without_work();
                }
                cx.output(Output::StopChild { run: id, shutdown, reason });
                self.stops.forget_work(id);
                self.stops.unpark_unless_closed(id);
                // The run's saves were repeated through an outage for the sake of its work, which ends here.
                if had_work {
                    self.fitness().update_patience(cx, id);
                }
                if cx.lacks(Rule::ReleaseAwaitsExit) {
                    self.store_requests().release(cx, key);
                }
                self.table.set_phase(key, Phase::Stopping, cx.budget_mut());
                self.claims().write_claim(cx, key, ClaimState::Stopping);
            }
        }
    }

    /// Makes a child idle: releases its claim, and permits the start to the member that asked last.
    pub(super) fn end_run(&mut self, cx: &mut Context, key: &ChildKey) {
        let was_stopped = self.table.run(key).is_some_and(|run| run.phase() == Phase::Stopping);
        let Some(mut run) = self.table.take_run(key, cx.budget_mut()) else { return };
        self.claims().release_claim(cx, key);
        self.store_requests().release(cx, key);

        // If the child starts here again, its start reason says that this node has stopped it.
        if was_stopped {
            let previous = PreviousRun { node: self.table.me(), run: run.epoch().run, end: RunEnd::Stopped };
            self.table.set_previous_run(key, run.version(), previous);
        }
        if let Some(lasted) = run.duplicate_since().map(|since| cx.now().since(since)) {
            cx.count().duplicates_resolved += 1;
            cx.count().duplicate_nanos += nanos(lasted);
            cx.event(self.table.scope(), Event::DuplicateResolved { id: key.id().clone(), lasted });
        }

        self.state.end_downtime(cx, self.table, key, run.downtime_mut());
        self.release_room(cx, key, &run);
        self.offers().offer_after(cx, key, &run);
        // This node may be the owner by now and begin a round of its own, in which case the asker must not be answered Free.
        self.reconcile(cx, key);
        if let Some(asker) = run.take_asker()
            && self.table.is_idle(key)
        {
            self.permissions().answer(cx, key, &asker, Verdict::Free);
            let is_paced = self.transfers().note_stopped(key, &run.spec().kind, asker.instance);
            if is_paced {
                self.yield_queued_runs(cx, asker.instance);
            }
        }
    }

    /// Handles what the runtime reports about a run.
    pub(crate) fn handle_event(&mut self, cx: &mut Context, run: RunId, event: ChildEvent) {
        let Some(key) = &self.table.child_of(run).cloned() else { return };
        // This comes first, because the end of the run takes its stop out of the queues.
        let is_leaving = self.stops.is_due_to_leave(run);
        if matches!(event, ChildEvent::Declined(_) | ChildEvent::Exited(_)) {
            let is_aborted = matches!(event, ChildEvent::Exited(Outcome::Aborted));
            self.stops().note_end(cx, run, key, is_aborted);
            if let Some(store) = &mut self.store {
                store.saves.end_run(self.table, run, key);
            }
        }

        match event {
            ChildEvent::Load => {
                let is_queued = self.store_requests().load(cx, key, run);
                // A run that can't load here has no state to lose, and may go to a member whose store works.
                if is_queued && self.state.fitness.is_unfit_for_store() {
                    self.review_store(cx);
                }
            }
            ChildEvent::Save(state) => self.stops().request_save(cx, key, run, Action::Save(state, None)),
            ChildEvent::Commit(state, exchange) => {
                self.stops().request_save(cx, key, run, Action::Save(state, Some(exchange)))
            }
            ChildEvent::Read(number, queries) => match &mut self.store {
                Some(store) => store.reads.push(cx.now(), run, key, number, queries),
                None => cx.output(Output::Found { run, number, result: Err(crate::error::LoadError::NoStore) }),
            },
            ChildEvent::CheckToken => {
                let may_fail = self.fitness().is_better_off_elsewhere(run);
                self.store_requests().check_token(cx, key, run, may_fail);
            }
            ChildEvent::HasGrace(period) => self.stops().add_grace(cx, run, period),
            ChildEvent::Work(workload) => {
                self.stops.set_workload(run, workload);
                self.fitness().update_patience(cx, run);
            }
            ChildEvent::WorkEnded => {
                if let Some(due) = self.stops().end_grace(cx, run) {
                    self.continue_stop(cx, due);
                }
            }
            ChildEvent::AwaitsPermit(true) => self.permissions().begin_permit_wait(cx, key, run),
            ChildEvent::AwaitsPermit(false) => self.state.permit_waits.end(run),
            // A preparation has no run in the table, so the arms below would take its events for those of another run.
            _ if self.handle_preparing(cx, key, run, &event) => {}
            ChildEvent::Readable | ChildEvent::Prepared => {}
            ChildEvent::Leaves(state) => self.transfers().hold_state(cx, key, state),
            ChildEvent::StateRefused => self.transfers().hold_missing_state(cx, key, Missing::Lost),
            ChildEvent::StateUnsaved => self.transfers().hold_missing_state(cx, key, Missing::Unsaved),
            ChildEvent::UsesState => self.transfers().note_stateful(key),
            ChildEvent::StateUnreadable(error) => self.transfers().drop_unreadable_state(cx, key, error),
            ChildEvent::LoadFailed(failure) => {
                if let Some(run) = self.table.run_mut(key) {
                    run.history().failed_load = Some(failure);
                }
            }
            ChildEvent::MayIdle => {
                if let Some(run) = self.table.run_mut(key) {
                    run.note_idle_timeout();
                }
            }
            ChildEvent::Idle(timeout) => self.stops().handle_idle(cx, key, timeout),
            ChildEvent::Progress(progress) => self.handle_progress(cx, key, progress),
            ChildEvent::Started => self.run_started(cx, key),
            ChildEvent::Declined(error) => {
                self.table.remove_run_id(run);
                self.run_declined(cx, key, error);
            }
            ChildEvent::Exited(outcome) => {
                self.table.remove_run_id(run);
                self.run_exited(cx, key, outcome, is_leaving);
                // The run has left the window of stops that save, so the next one may have its turn.
                self.continue_stops(cx);
            }
        }
    }

    fn run_started(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        // Even if it was told to stop meanwhile, it has run, so the state that it was given is outdated.
        run.note_up();
        self.states.forget(key);
        if run.phase() != Phase::Starting {
            return;
        }

        let downtime = self.state.downtimes.end(run.downtime_mut(), cx.now());
        cx.count().orphan_nanos += nanos(downtime);
        let epoch = run.epoch();
        let spec = run.spec().clone();
        self.table.set_phase(key, Phase::Running, cx.budget_mut());
        if let Some(run) = self.table.run_mut(key) {
            run.discount_permit_wait(cx.now());
        }
        cx.event(self.table.scope(), Event::ChildStarted { id: key.id().clone(), epoch });
        self.fitness().stall_if_retried(key, &spec.kind);
        self.claims().write_claim(cx, key, ClaimState::Running);
        self.fitness().note_started(cx, key, &spec.kind);
        self.table.mark(key);
    }

    /// Handles what a run reports about an attempt at its work.
    fn handle_progress(&mut self, cx: &mut Context, key: &ChildKey, progress: Progress) {
        let Some(run) = self.table.run(key).filter(|run| run.phase() == Phase::Running) else { return };
        let has_attempt_ended = self.stops.note_progress(run.id(), &progress);
        if let Some(reason) = self.fitness().judge_progress(cx, key, progress) {
            self.stop_to_save(cx, key, reason);
        }
        // The next attempt may begin at once, so a move that has waited can't wait for the next ask.
        if has_attempt_ended {
            self.continue_stop(cx, Due { key: key.clone(), purpose: Purpose::Move(cx.now()) });
        }
    }

    /// Handles a run that could not decode its arguments, or whose saved state is of a version that it can't read.
    fn run_declined(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        match self.table.run(key).map(Run::phase) {
            None => {}
            Some(Phase::Stopping) => self.end_run(cx, key),
            Some(Phase::Running) => {
                self.fitness().note_unreadable_state(cx.now(), key);
                self.decline_unreadable(cx, key, error);
            }
            Some(_) => self.decline_unreadable(cx, key, error),
        }
    }

    /// Handles the end of a run. With `is_leaving`, it was about to be stopped for the leave of this node, and does not restart.
    fn run_exited(&mut self, cx: &mut Context, key: &ChildKey, outcome: Outcome, is_leaving: bool) {
        self.fitness().note_end_of_run(cx.now(), key);
        let scope = self.table.scope();
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        let id = key.id();
        let phase = run.phase();
        let epoch = run.epoch();
        let spec = run.spec().clone();
        let restart = spec.restart;
        let is_given_up = run.past().is_some_and(|history| history.is_given_up);
        if let Some(error) = outcome.error() {
            run.history().last_error = Some(error.clone());
            self.state.failures += 1;
        }
        let has_dropped_state = match run.past_mut() {
            Some(history) => std::mem::take(&mut history.has_dropped_state),
            None => false,
        };

        let is_done = match restart {
            _ if cx.lacks(Rule::CompletedIsDone) => false,
            Restart::Permanent => false,
            Restart::Transient => outcome == Outcome::Success,
            Restart::Temporary => true,
        };
        // Nobody has asked this run to end, so its child is down from now on.
        if phase != Phase::Stopping {
            self.state.downtimes.begin(run.downtime_mut(), cx.now());
            if !is_done {
                run.history().last_exit = Some(outcome.clone());
            }
        }

        if phase == Phase::Starting {
            cx.event(scope, Event::ChildStartFailed { id: id.clone(), epoch, error: start_error(run.last_error()) });
        } else {
            cx.event(scope, Event::ChildExited { id: id.clone(), epoch, outcome: outcome.clone() });
        }
        if phase == Phase::Running && restart == Restart::Permanent {
            // A permanent child that keeps returning `Ok` is probably meant to be transient.
            let history = run.history();
            history.successes = if outcome == Outcome::Success { history.successes.saturating_add(1) } else { 0 };
            if history.successes >= RETURNS_REPORTED && !history.is_return_reported {
                history.is_return_reported = true;
                cx.event(scope, Event::PermanentReturned { id: id.clone() });
            }
        }

        let has_failed = outcome.error().is_some();
        // A run that returns after its stop signal reports `Stopped`.
        let has_finished = is_done && outcome == Outcome::Success;
        // A superseded job that has already succeeded must not restart, or its work would be done twice.
        let may_restart = !has_finished || cx.lacks(Rule::SupersededJobsComplete);
        match phase {
            // The first arm that fits decides: a run that was told to stop does not restart in place, unless it was superseded.
            Phase::Stopping if run.is_stopped_as_idle() => self.end_idle(cx, key),
            Phase::Stopping if is_given_up && !has_finished => self.pass_on_given_up(cx, key, &spec.kind),
            Phase::Stopping if may_restart && restarts_after_superseded(cx, self.table, key) => self.back_off(cx, key),
            Phase::Stopping if !has_finished => self.end_run(cx, key),
            Phase::Starting if is_leaving && restart != Restart::Temporary => self.end_run(cx, key),
            Phase::Running if is_leaving && !is_done => self.end_run(cx, key),
            Phase::Starting | Phase::Running if has_failed && !is_done && self.decline_for_other_version(cx, key) => {}
            Phase::Starting if restart != Restart::Temporary => self.retry_start(cx, key, has_dropped_state),
            Phase::Starting | Phase::Running | Phase::Stopping if is_done => {
                self.complete(cx, key, &spec, epoch, outcome)
            }
            Phase::Starting | Phase::Running | Phase::Stopping => self.restart(cx, key, &spec, &outcome),
            Phase::Waiting(_) => debug_assert!(false, "a child that waits has no run"),
        }
    }

    /// Removes a child that is done, so that no node starts it again.
    fn complete(&mut self, cx: &mut Context, key: &ChildKey, spec: &Spec, epoch: Epoch, outcome: Outcome) {
        // After an update, the new spec has not had its run, so the child stays.
        if self.table.record(key).is_some_and(|record| record.value.spec.is_same(spec)) {
            self.waiters.outcomes().note(key, epoch, outcome.clone());
            let event = Event::ChildCompleted { id: key.id().clone(), outcome };
            self.writer().remove(cx, key, Some(Notice::Event(Box::new(event))));
        }
        self.end_run(cx, key);
    }

    /// Stops a run that another member may have taken over, because this node was declared down at some time after `since`.
    ///
    /// Temporary children stay, because no member starts them a second time. So do children for which no other member is eligible. A
    /// member that had declined a child may have withdrawn that meanwhile, and one that was settling may have settled.
    pub(crate) fn stop_taken_over(&mut self, cx: &mut Context, key: &ChildKey, id: RunId, since: Time) {
        let Some(run) = self.table.run_mut(key).filter(|run| run.id() == id) else { return };
        let is_stale = run.phase() != Phase::Stopping && run.spec().restart != Restart::Temporary;
        let may_run_elsewhere =
            self.roster.eligible_others(run.spec()).next().is_some() || self.roster.is_any_settling();
        if !is_stale || !may_run_elsewhere {
            return;
        }
        // The run can't have had a duplicate before it began.
        let since = since.max(run.started());
        run.history().duplicate_since.get_or_insert(since);
        cx.count().stops_after_pause += 1;
        self.stop_run(cx, key, StopReason::Superseded { by: None });
    }

    /// Replaces the local run of a child, because a caller has had a reply from a later one. The next run gets a higher epoch.
    pub(crate) fn outrun(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch) {
        /// No child is started this often. A caller that says so is wrong, and the numbers must not run out.
        const RUN_MAX: u32 = u32::MAX / 2;
        let here = self.table.own_run(key).map(|claim| claim.epoch);
        let is_behind = here.is_some_and(|here| here.birth == epoch.birth && here.run < epoch.run);
        let record = self.table.live(key).filter(|record| record.birth == epoch.birth);
        // A temporary child has only one run, and would end with it.
        if is_behind && record.is_some_and(|record| record.value.spec.restart != Restart::Temporary) {
            self.table.raise_run(key, epoch.run.min(RUN_MAX));
            self.stop_run(cx, key, StopReason::Superseded { by: None });
        }
    }
}
