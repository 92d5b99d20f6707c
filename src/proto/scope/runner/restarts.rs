//! Decides when a child that has ended is started again on this node.
//!
//! A single failure is usually over at the next start, so the child restarts at once. One that keeps failing would burn the node's time and
//! flood its log, so it backs off for growing delays. Either way the restart takes a slot of the start budget, like a first start.

use std::time::Duration;

use super::safety::start::may_restart;
use super::start_reason::reason_after_wait;
use super::{Runner, expected};
use crate::base::backoff::Backoff;
use crate::base::start_budget::Attempt;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Phase, StartWait};
use crate::proto::{Rule, RunId, Wakeup};
use crate::spec::Spec;
use crate::status::reasons::StartReason;
use crate::status::{Event, Outcome};

/// How often a backoff is extended while this node catches up after it was declared down.
const RESYNC_RETRY: Duration = Duration::from_millis(100);

impl Runner<'_> {
    /// Restarts a child that has exited: at once while that is rare, otherwise after a backoff.
    pub(super) fn restart(&mut self, cx: &mut Context, key: &ChildKey, spec: &Spec, outcome: &Outcome) {
        // When the run of an actor fails, that says more about the request that it was handling than about this node.
        let is_actor = self.roster.kinds().is_actor(&spec.kind);
        let has_failed = outcome.error().is_some() && !is_actor && cx.obeys(Rule::FailingRunsMove);
        let is_declined = if has_failed { self.decline_if_failing(cx, key) } else { self.decline_if_unfit(cx, key) };
        if is_declined {
            return;
        }
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        if !has_failed {
            run.end_failures();
        }
        let window = spec.max_restart_window;
        let started = run.started();
        let history = run.history();
        while history.recent.pop_front_if(|restart| cx.now().since(*restart) > window).is_some() {}
        // A run that has outlasted the window has recovered, so the next backoff is the shortest again.
        if cx.now().since(started) > window {
            history.backoffs = 0;
        }

        // After a backoff, a child gets one try per backoff until a run has outlasted the window.
        let is_too_often = history.backoffs > 0 || history.recent.len() >= spec.max_restarts as usize;
        // After a rejoin, another member may have taken the child over, so it must not restart before the states are compared.
        if self.sync.is_resyncing() || (is_too_often && cx.obeys(Rule::IntensityIsLimited)) {
            self.back_off(cx, key);
            return;
        }
        history.recent.push_back(cx.now());
        run.set_attempt(Attempt::First);
        self.launch_again(cx, key);
    }

    /// Handles a failed start: the child backs off, or goes to another member.
    pub(super) fn retry_start(&mut self, cx: &mut Context, key: &ChildKey, has_dropped_state: bool) {
        cx.count().start_failures += 1;
        // A failure because of unreadable state says nothing about this node or the next start.
        if has_dropped_state && !self.sync.is_resyncing() {
            self.table.set_phase(key, Phase::Waiting(None), cx.budget_mut());
            self.launch_again(cx, key);
        } else if !self.decline_if_failing(cx, key) {
            self.back_off(cx, key);
        }
    }

    /// Restarts a child in place, or queues it for a slot.
    fn launch_again(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.renews_permission(cx, key) {
            return;
        }
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        let has_slot = match run.attempt() {
            Attempt::First => cx.budget().may_take(),
            Attempt::Retry => cx.budget().may_retry(!self.state.ask_queue.is_empty()),
        };
        if has_slot || self.waiters.demand().is_admitted(key) {
            // A start that has only waited for room or for the store is not a restart, and is not counted as one.
            if let Some(wait) = run.waiting_start() {
                let clearance = wait.clearance.clone();
                if let Some(reason) = reason_after_wait(self.table, self.roster, key) {
                    self.launch(cx, key, reason, clearance);
                }
                return;
            }

            let Some(clearance) = expected(may_restart(run)) else {
                self.ask_again(cx, key);
                return;
            };
            run.count_restart();
            cx.count().restarts += 1;
            let last_exit = run.past().and_then(|history| history.last_exit.clone());
            let reason = last_exit.map_or(StartReason::Unknown, |after| StartReason::Restarted { after });
            self.launch(cx, key, reason, clearance);
            return;
        }

        // The run has just exited and gets no slot, so its claim must stop saying that it is up.
        if !run.phase().is_waiting() {
            self.table.set_phase(key, Phase::Waiting(None), cx.budget_mut());
            self.claims().write_claim(cx, key, ClaimState::Backoff);
        }
        self.permissions().wait_for_slot(cx, key);
    }

    /// Lets a child wait before its next run, twice as long as the last time. It gives up its room meanwhile.
    pub(super) fn back_off(&mut self, cx: &mut Context, key: &ChildKey) {
        let fraction = cx.fraction();
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        let backoffs = &mut run.history().backoffs;
        let doubled = Backoff { min: cx.config().backoff_min, max: cx.config().backoff_max }.nth(*backoffs);
        // A jitter of 25 % keeps children that failed together from restarting together.
        let delay = doubled.mul_f64(0.75 + fraction / 2.0);
        *backoffs = backoffs.saturating_add(1);
        // Retries get only a share of the start slots, so that new children do not wait behind ones that keep failing.
        run.set_attempt(Attempt::Retry);

        let timer = ScopeTimer::Backoff(key.clone(), run.id());
        cx.count().backoffs += 1;
        self.table.set_phase(key, Phase::Waiting(Some(StartWait::Backoff)), cx.budget_mut());
        cx.event(self.table.scope(), Event::ChildBackoff { id: key.id().clone(), delay });
        cx.set_scope_timer(self.table.scope(), delay, Wakeup::Backoff, timer);
        self.claims().write_claim(cx, key, ClaimState::Backoff);
        if let Some(kind) = self.stops().vacate_room(cx, key) {
            self.admit_waiting(cx, &kind);
        }
    }

    /// Continues with the start that follows the run `of`, unless it has happened or is queued for room or for a slot.
    pub(crate) fn end_backoff(&mut self, cx: &mut Context, key: &ChildKey, of: RunId) {
        let run = self.table.run(key).filter(|run| run.id() == of && run.phase().is_waiting());
        if run.is_none_or(|run| run.lacks_room() || run.phase() == Phase::Waiting(Some(StartWait::RestartSlot))) {
            return;
        }
        // This node was declared down, and another member may have taken the child over. It waits until the states are compared.
        if self.sync.is_resyncing() {
            self.table.set_phase(key, Phase::Waiting(Some(StartWait::Resync)), cx.budget_mut());
            cx.set_scope_timer(self.table.scope(), RESYNC_RETRY, Wakeup::Backoff, ScopeTimer::Backoff(key.clone(), of));
            return;
        }
        if self.decline_if_unfit(cx, key) {
            return;
        }
        if self.remove_if_failing(cx, key) {
            return;
        }
        self.launch_again(cx, key);
    }
}
