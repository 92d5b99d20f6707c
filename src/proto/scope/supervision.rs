//! What this node does with a child: waits for permission, starts, runs, stops, restarts, backs off.
//!
//! Spawns nothing: starts and stops are outputs, and what became of them comes back as [`ChildEvent`]s.

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;

use super::children::{EarlierRun, Local, Phase, Run, RunEnd};
use super::declines::Course;
use super::gaps::Gap;
use super::removals::Due;
use super::{Child, Scope};
use crate::logging::line;
use crate::proto::base::start_budget::Attempt;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Owned, OwnedKey, Record};
use crate::proto::stats::nanos;
use crate::proto::transport::state_transfer::Missing;
use crate::proto::wire::{ScopeMessage, Verdict};
use crate::proto::{ChildEvent, Dot, Epoch, Output, Rule, RunId, StartChild, Time, Wakeup};
use crate::spec::{Restart, Spec};
use crate::status::reasons::{StartReason, StopReason};
use crate::status::{Event, Outcome};

/// Children that the audit looks at in one sync: see [`Scope::sync`]. At the default interval 100,000 children are looked at
/// in less than two hours, for little beside what an idle node costs without any.
const AUDIT_PER_SYNC: usize = 80;

/// Placement costs one score per child and member; beyond 10 members the audit looks at fewer children instead.
const AUDIT_SCORES_PER_SYNC: usize = 800;

/// What matters of another node's claim on a child that runs here.
struct Rival {
    is_running: bool,
    epoch: Epoch,
    since_ms: u64,
}

impl Rival {
    fn of(claim: &Claim) -> Self {
        Rival { is_running: claim.state == ClaimState::Running, epoch: claim.epoch, since_ms: claim.since_ms }
    }
}

impl Scope {
    /// Brings what this node does with a child in line with what is desired and who should run it.
    pub(crate) fn reconcile(&mut self, cx: &mut Context, key: &ChildKey) {
        self.drop_outdated_state(cx, key);
        self.follow_runner(cx, key);
        let life = self.life(key);
        let is_kept = self.keeps_back(cx, key);
        let Some(child) = self.children.get(key) else { return };
        if !self.is_settled() && life.is_some() {
            return;
        }
        let (is_owner, is_unplaced) = (child.owner() == Some(self.me), child.owner().is_none());
        match (child.local(), life) {
            (Local::Idle(_), None) => {
                self.drop_early(cx, key);
                self.children.remove(key);
                self.left_alone.remove(key);
                self.withdraw_decline(cx, key, None);
            }
            (Local::Idle(_), Some((dot, _, spec, _))) => {
                self.withdraw_decline(cx, key, Some(dot));
                self.drop_early_unless_for(cx, key, dot);
                if self.readings.contains(key) {
                    // It is looked at again when they are read.
                } else if is_owner && !is_kept && !self.leaves_to_runner(cx, key, &spec, dot) {
                    match self.course(cx, key, &spec, dot) {
                        Course::Take => self.take_over(cx, key, dot, &spec),
                        Course::Leave => {}
                        Course::Decline => self.decline_untried(cx, key),
                    }
                } else {
                    self.drop_early(cx, key);
                    if is_unplaced {
                        self.take_back_the_last(cx, key);
                    }
                }
            }
            (Local::Waiting(_), None) => {
                self.stop_waiting(cx, key);
                self.children.remove(key);
            }
            (Local::Waiting(round), Some((dot, _, spec, _))) => {
                let is_for_this = round.life == dot;
                if !is_owner || is_kept || self.leaves_to_runner(cx, key, &spec, dot) {
                    self.stop_waiting(cx, key);
                } else if !is_for_this {
                    self.begin_round(cx, key);
                }
            }
            (Local::Active(_), life) => {
                self.reconcile_run(cx, key, life.map(|(dot, _, spec, _)| (dot, spec)), is_owner)
            }
        }
    }

    fn reconcile_run(&mut self, cx: &mut Context, key: &ChildKey, life: Option<(Dot, Arc<Spec>)>, is_owner: bool) {
        let foreign: SmallVec<[_; 2]> =
            self.foreign_claims(key).map(|(instance, claim)| (instance, Rival::of(claim))).collect();
        let now = cx.now;
        let wall_ms = cx.wall_ms();
        let Some(run) = self.children.run_mut(key) else { return };
        let is_replaced = |spec: &Arc<Spec>| !spec.is_same(&run.spec) && !cx.rules.lacks(Rule::UpdateEndsRun);
        let Some((dot, _)) = life.filter(|(_, spec)| !is_replaced(spec)) else {
            let is_live = self.children.live(key).is_some();
            self.stop_run(cx, key, if is_live { StopReason::Updated } else { StopReason::Terminated });
            return;
        };
        if run.phase() == Phase::Stopping {
            return;
        }
        if !is_owner && cx.rules.lacks(Rule::StopOnlyWhenAsked) {
            self.stop_run(cx, key, StopReason::Superseded { by: None });
            return;
        }
        if run.life != dot {
            (run.life, run.discards_state) = (dot, false);
            let state = run.phase().claim_state();
            self.write_claim(cx, key, state);
            self.mark(key);
            return;
        }
        if foreign.is_empty() {
            if let Some(troubles) = &mut run.troubles {
                troubles.duplicate_since = None;
            }
            return;
        }
        if run.duplicate_since().is_none() {
            let running = foreign.iter().map(|(_, rival)| rival.since_ms).min().unwrap_or(wall_ms);
            cx.stats.claim_conflicts += u64::from(is_owner);
            let ago = Duration::from_millis(wall_ms.saturating_sub(running));
            let since = (now - ago).max(run.started);
            run.troubles().duplicate_since = Some(since);
        }
        let mine = (run.epoch, self.me);
        let may_challenge = run.spec.restart != Restart::Temporary && !cx.rules.lacks(Rule::Challenge);
        let is_up_elsewhere = foreign.iter().any(|(_, rival)| rival.is_running);
        let is_later = |(instance, rival): &&(_, Rival)| rival.is_running && (rival.epoch, *instance) > mine;
        let later = foreign.iter().find(is_later).filter(|_| !cx.rules.lacks(Rule::YieldToLaterRun));
        if let Some((instance, _)) = later.filter(|_| run.phase() != Phase::Backoff) {
            // A Temporary child yields to nobody who only wants to run it, but to a run that there is: two would stay.
            // Whoever holds the epoch of this run may have been fenced off already: the later run is the one to keep
            // until the owner, if that is this node, starts a still later one.
            cx.stats.yields += 1;
            self.stop_run(cx, key, StopReason::Superseded { by: Some(self.shown_name(*instance)) });
        } else if is_up_elsewhere && self.yields_to_runner(key) {
            self.end_run(cx, key);
        } else if is_owner && may_challenge {
            self.challenge(cx, key);
        }
    }

    /// Every permission is there, or with `is_unconfirmed` all but those of silent members: runs the child.
    pub(crate) fn start_run(&mut self, cx: &mut Context, key: &ChildKey, is_unconfirmed: bool) {
        let Some((life, birth, spec, run)) = self.life(key) else { return };
        if spec.restart == Restart::Temporary && run > 0 {
            cx.stats.temporaries_ended += 1;
            self.stop_waiting(cx, key);
            self.remove_desired(cx, key, None);
            return;
        }
        self.end_round(cx, key);
        let reason = self.start_reason(key);
        let (predecessor, mut gap) = match self.children.round_mut(key) {
            Some(round) => (round.predecessor, std::mem::take(&mut round.gap)),
            None => Default::default(),
        };
        self.gaps.begin(&mut gap, cx.now);
        // A node that leaves waits to hear of the run that has its state.
        let predecessor = predecessor.or_else(|| self.states.source(key));
        let epoch = Epoch { birth, run };
        let mut run = Run::new(spec, life, epoch, cx.now);
        (run.predecessor, run.gap, run.may_lack_state) = (predecessor, gap, is_unconfirmed);
        self.children.hold_run(key, run);
        self.launch(cx, key, reason);
    }

    /// Starts the next run of a child that this node holds.
    fn launch(&mut self, cx: &mut Context, key: &ChildKey, reason: StartReason) {
        let Some((life, birth, _, heard)) = self.life(key) else { return };
        let rises = !cx.rules.lacks(Rule::RestartRaisesEpoch);
        let early = self.take_early(cx, key, life);
        let Some(run) = self.children.run_mut(key) else { return };
        run.run = early.unwrap_or_else(|| cx.next_run());
        run.life = life;
        run.started = cx.now;
        run.troubles.iter_mut().for_each(|troubles| troubles.outlived_run = None);
        // Two starts of one birth may have crossed: nothing was heard of the runs of the life that has won.
        let heard = if run.epoch.birth == birth { heard.max(run.epoch.run) } else { heard };
        run.epoch = Epoch { birth, run: heard.saturating_add(u32::from(rises || run.restarts == 0)) };
        let (id, spec, epoch, run) = (key.id().clone(), run.spec.clone(), run.epoch, run.run);
        let (inherited, state_status) = self.state_for_run(cx, key, epoch, &reason);
        let start = StartChild { scope: self.id, run, id, spec, epoch, reason, inherited, state_status };
        if let Some(value) = self.children.value_mut(key) {
            value.run = start.epoch.run;
        }
        self.runs.insert(start.run, key.clone());
        self.children.enter(key, Phase::Starting, &mut cx.budget);
        if self.demand.is_admitted(key) {
            // It holds a slot of the reserve instead.
            cx.budget.started(cx.now, start.run);
        }
        cx.stats.starts += 1;
        cx.outputs.push_back(if early.is_some() { Output::PermitChild(start) } else { Output::StartChild(start) });
        self.write_claim(cx, key, ClaimState::Starting);
    }

    /// Tells a run to stop, unless it was told so before; one that only waits for its next start is over at once.
    pub(crate) fn stop_run(&mut self, cx: &mut Context, key: &ChildKey, reason: StopReason) {
        self.note_survivor(cx, key);
        let Some(run) = self.children.run_mut(key) else { return };
        match run.phase() {
            Phase::Stopping => {}
            Phase::Backoff => self.end_run(cx, key),
            Phase::Starting | Phase::Running => {
                cx.outputs.push_back(Output::StopChild { run: run.run, shutdown: run.spec.shutdown, reason });
                self.children.enter(key, Phase::Stopping, &mut cx.budget);
                self.write_claim(cx, key, ClaimState::Stopping);
            }
        }
    }

    /// This node holds nothing of the child any more: releases the claim and permits whoever asked last.
    pub(crate) fn end_run(&mut self, cx: &mut Context, key: &ChildKey) {
        let was_stopped = self.children.run(key).is_some_and(|run| run.phase() == Phase::Stopping);
        let Some(mut run) = self.children.end_run(key, &mut cx.budget) else { return };
        self.release_claim(cx, key);
        if was_stopped {
            self.children.note_ended(key, run.life, EarlierRun { node: self.me, end: RunEnd::Stopped });
        }
        if let Some(since) = run.duplicate_since() {
            cx.stats.duplicates_resolved += 1;
            cx.stats.duplicate_nanos += nanos(cx.now.since(since));
            let lasted = cx.now.since(since);
            cx.event(self.id, Event::DuplicateResolved { id: key.id().clone(), lasted });
        }
        self.end_gap(cx, key, &mut run.gap);
        self.reconcile(cx, key);
        let is_waiting = !matches!(self.children.local(key), Local::Idle(_));
        if let Some(asker) = run.asker.filter(|_| !is_waiting) {
            self.answer(cx, key, &asker, Verdict::Free);
            self.stop_next(cx, key, &run.spec.kind, asker.instance);
        }
    }

    /// The child starts elsewhere, or not at all: how long it did not run counts as long as it is desired.
    pub(crate) fn end_gap(&mut self, cx: &mut Context, key: &ChildKey, gap: &mut Gap) {
        let lasted = self.gaps.end(gap, cx.now);
        if self.children.live(key).is_some() {
            cx.stats.orphan_nanos += nanos(lasted);
        }
    }

    /// Something happened to a run.
    pub(crate) fn handle_child(&mut self, cx: &mut Context, run: RunId, event: ChildEvent) {
        let Some(key) = self.runs.get(run).cloned() else { return };
        match event {
            event if self.note_read(cx, &key, run, &event) || self.note_early(cx, &key, run, &event) => {}
            ChildEvent::Readable | ChildEvent::Prepared => {}
            ChildEvent::Leaves(state) => self.hold_state(cx, &key, state),
            ChildEvent::StateRefused => self.hold_missing_state(&key, Missing::Lost),
            ChildEvent::StateUnsaved => self.hold_missing_state(&key, Missing::Unsaved),
            ChildEvent::UsesState => self.note_stateful(&key),
            ChildEvent::StateUnreadable(error) => self.drop_unreadable_state(cx, &key, error),
            ChildEvent::Started => self.run_started(cx, &key),
            ChildEvent::Declined(error) => {
                self.runs.remove(run);
                self.run_declined(cx, &key, error);
            }
            ChildEvent::Exited(outcome) => {
                self.runs.remove(run);
                self.run_exited(cx, &key, outcome);
            }
        }
        self.reconcile_dirty(cx);
    }

    fn run_started(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.children.run_mut(key) else { return };
        // Also if it was told to stop meanwhile: it has run, so the state that it was given is outdated.
        run.may_lack_state = false;
        self.states.forget(key);
        if run.phase() != Phase::Starting {
            return;
        }
        cx.stats.orphan_nanos += nanos(self.gaps.end(&mut run.gap, cx.now));
        let (epoch, spec) = (run.epoch, run.spec.clone());
        if let Some(troubles) = &mut run.troubles {
            troubles.failed_starts = 0;
        }
        self.children.enter(key, Phase::Running, &mut cx.budget);
        cx.event(self.id, Event::ChildStarted { id: key.id().clone(), epoch });
        self.write_claim(cx, key, ClaimState::Running);
        self.note_up(cx, &spec.kind);
        self.mark(key);
    }

    fn run_declined(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        let Some(run) = self.children.run_mut(key) else { return };
        if run.phase() == Phase::Stopping {
            self.end_run(cx, key);
            return;
        }
        self.tell_declined(cx, key, &error);
        self.give_up(cx, key, error);
    }

    /// The arguments of a child can't be read here.
    pub(super) fn tell_declined(&self, cx: &mut Context, key: &ChildKey, error: &Arc<str>) {
        cx.stats.declines += 1;
        line!(
            SCOPE,
            [id = key.id().clone(), error = error.clone()],
            warn!(child = %id, %error, "child can't run here, so another node is tried; see its error")
        );
    }

    /// Declines a child that this node has tried to run.
    pub(super) fn give_up(&mut self, cx: &mut Context, key: &ChildKey, error: Arc<str>) {
        let Some(run) = self.children.run_mut(key) else { return };
        run.troubles().last_error = Some(error.clone());
        self.write_claim(cx, key, ClaimState::Declined);
        if let Some(mut run) = self.children.end_run(key, &mut cx.budget) {
            let _ = self.gaps.end(&mut run.gap, cx.now);
        }
        cx.event(self.id, Event::ChildDeclined { id: key.id().clone(), error });
        self.leave_to_next(cx, key);
    }

    fn run_exited(&mut self, cx: &mut Context, key: &ChildKey, outcome: Outcome) {
        let Some(run) = self.children.run_mut(key) else { return };
        let (phase, epoch, restart) = (run.phase(), run.epoch, run.spec.restart);
        if let Some(error) = outcome.error() {
            run.troubles().last_error = Some(error.clone());
        }
        let has_dropped_state = run.troubles.as_mut().is_some_and(|it| std::mem::take(&mut it.has_dropped_state));
        let is_done = match restart {
            _ if cx.rules.lacks(Rule::CompletedIsDone) => false,
            Restart::Permanent => false,
            Restart::Transient => outcome == Outcome::Success,
            Restart::Temporary => true,
        };
        if phase != Phase::Stopping {
            self.gaps.begin(&mut run.gap, cx.now);
            if !is_done {
                run.troubles().last_exit = Some(outcome.clone());
            }
        }
        if phase == Phase::Starting {
            let error = run.last_error().cloned().unwrap_or_else(|| Arc::from("ended before it had started"));
            cx.event(self.id, Event::ChildStartFailed { id: key.id().clone(), epoch, error });
        } else {
            cx.event(self.id, Event::ChildExited { id: key.id().clone(), epoch, outcome: outcome.clone() });
        }
        if phase == Phase::Running && restart == Restart::Permanent {
            self.note_return(cx, key, &outcome);
        }
        match phase {
            Phase::Stopping if !(is_done && outcome == Outcome::Success) => self.end_run(cx, key),
            Phase::Starting if restart != Restart::Temporary => {
                cx.stats.start_failures += 1;
                // That says nothing about this node or the next start.
                if has_dropped_state && !self.is_resyncing() {
                    self.children.enter(key, Phase::Backoff, &mut cx.budget);
                    self.launch_again(cx, key);
                } else if !self.declines_failed(cx, key) {
                    self.back_off(cx, key);
                }
            }
            Phase::Starting | Phase::Running | Phase::Stopping if is_done => self.complete(cx, key, outcome),
            Phase::Starting | Phase::Running | Phase::Stopping => self.restart(cx, key),
            Phase::Backoff => debug_assert!(false, "a child that backs off has no run"),
        }
    }

    /// The child is done: nothing may ever start it again.
    fn complete(&mut self, cx: &mut Context, key: &ChildKey, outcome: Outcome) {
        let Some(run) = self.children.run(key) else { return };
        let (spec, epoch) = (run.spec.clone(), run.epoch);
        let is_same = self.children.record(key).is_some_and(|record| record.value.spec.is_same(&spec));
        if is_same {
            self.outcomes.note(key, epoch, outcome.clone());
            let event = Event::ChildCompleted { id: key.id().clone(), outcome };
            self.remove_desired(cx, key, Some(Due::Event(Box::new(event))));
        }
        self.end_run(cx, key);
    }

    /// Restarts a child that crashed, at once while that is rare, otherwise after a pause.
    fn restart(&mut self, cx: &mut Context, key: &ChildKey) {
        let now = cx.now;
        let is_resyncing = self.is_resyncing();
        let is_limited = !cx.rules.lacks(Rule::IntensityIsLimited);
        let Some(run) = self.children.run_mut(key) else { return };
        let (window, max_restarts, started) = (run.spec.max_restart_window, run.spec.max_restarts, run.started);
        let troubles = run.troubles();
        while troubles.recent.front().is_some_and(|restart| now.since(*restart) > window) {
            troubles.recent.pop_front();
        }
        if now.since(started) > window {
            troubles.backoffs = 0;
        }
        // A child that has had to wait gets one try per pause until a run has outlasted the window.
        let is_too_often = troubles.backoffs > 0 || troubles.recent.len() >= max_restarts as usize;
        if is_resyncing || (is_too_often && is_limited) {
            self.back_off(cx, key);
            return;
        }
        run.troubles().recent.push_back(now);
        run.attempt = Attempt::First;
        self.launch_again(cx, key);
    }

    /// Restarts a child in place, or has it wait for its turn.
    fn launch_again(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.children.run_mut(key) else { return };
        let has_slot = match run.attempt {
            Attempt::First => cx.budget.may_take(),
            Attempt::Retry => cx.budget.may_retry(!self.to_ask.is_empty()),
        };
        if has_slot || self.demand.is_admitted(key) {
            run.restarts += 1;
            cx.stats.restarts += 1;
            let last_exit = run.troubles.as_ref().and_then(|troubles| troubles.last_exit.clone());
            let reason = last_exit.map_or(StartReason::Unknown, |after| StartReason::Restarted { after });
            self.launch(cx, key, reason);
            return;
        }
        if run.phase() != Phase::Backoff {
            self.children.enter(key, Phase::Backoff, &mut cx.budget);
            self.write_claim(cx, key, ClaimState::Backoff);
        }
        self.hold(cx, key);
    }

    /// A slot in the budget is free for a child that waits to be restarted.
    pub(crate) fn launch_held(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.children.run(key) else { return };
        if run.phase() == Phase::Backoff {
            let of = run.run;
            self.end_backoff(cx, key, of);
        }
    }

    fn back_off(&mut self, cx: &mut Context, key: &ChildKey) {
        let fraction = cx.fraction();
        let (min, max) = (cx.config.backoff_min, cx.config.backoff_max);
        let Some(run) = self.children.run_mut(key) else { return };
        let backoffs = &mut run.troubles().backoffs;
        let doubled = min.saturating_mul(1u32.checked_shl((*backoffs).min(20)).unwrap_or(u32::MAX)).min(max);
        // Between three quarters and five quarters, so that children that failed together do not return together.
        let delay = doubled.mul_f64(0.75 + fraction / 2.0);
        *backoffs = backoffs.saturating_add(1);
        run.attempt = if cx.rules.lacks(Rule::RetriesYield) { Attempt::First } else { Attempt::Retry };
        let id = run.run;
        cx.stats.backoffs += 1;
        self.children.enter(key, Phase::Backoff, &mut cx.budget);
        cx.event(self.id, Event::ChildBackoff { id: key.id().clone(), delay });
        cx.set_timer(delay, Wakeup::Backoff, Alarm::Backoff(self.id, key.clone(), id));
        self.write_claim(cx, key, ClaimState::Backoff);
    }

    /// A pause is over.
    pub(crate) fn end_backoff(&mut self, cx: &mut Context, key: &ChildKey, of: RunId) {
        let is_resyncing = self.is_resyncing();
        let Some(run) = self.children.run_mut(key) else { return };
        if run.phase() != Phase::Backoff || run.run != of {
            return;
        }
        if is_resyncing {
            cx.set_timer(Duration::from_millis(100), Wakeup::Backoff, Alarm::Backoff(self.id, key.clone(), of));
            return;
        }
        self.launch_again(cx, key);
    }

    /// Says what this node does with a child.
    pub(crate) fn write_claim(&mut self, cx: &mut Context, key: &ChildKey, state: ClaimState) {
        let Some(run) = self.children.run(key) else { return };
        let claim = Claim {
            state,
            life: run.life,
            epoch: run.epoch,
            since_ms: cx.wall_ms(),
            restarts: run.restarts,
            last_error: run.last_error().map(|error| Arc::new(error.to_string())),
        };
        let predecessor = run.predecessor.and_then(|instance| cx.membership.identity_of(instance));
        let may_wait = self.may_tell_later(cx, key, state);
        let owned = OwnedKey::claim(key, self.me);
        let record = self.owned.write(&mut self.children, owned.clone(), Owned::Claim(claim)).clone();
        if let Some(predecessor) = predecessor.filter(|_| !cx.is_small()) {
            // Where not everybody is told directly, whoever waits to be succeeded is.
            cx.send_scoped(predecessor, self.id, ScopeMessage::PutOwned(owned.clone(), record.clone()));
        }
        if may_wait {
            self.tell_later(cx, key, state, record.dot);
        } else {
            self.publish_owned(cx, owned, record);
        }
        self.mark_awaited(key);
    }

    pub(super) fn release_claim(&mut self, cx: &mut Context, key: &ChildKey) {
        let owned = OwnedKey::claim(key, self.me);
        let Some(removed) = self.owned.remove(&mut self.children, &owned) else { return };
        self.tell_release(cx, key, removed.dot);
        self.mark(key);
    }

    /// A claim that this node declined a life goes when that life does.
    fn withdraw_decline(&mut self, cx: &mut Context, key: &ChildKey, life: Option<Dot>) {
        if self.declined.is_empty() {
            return;
        }
        let owned = OwnedKey::claim(key, self.me);
        let is_stale = match self.children.owned(&owned).map(|record| &record.value) {
            Some(Owned::Claim(claim)) => claim.state == ClaimState::Declined && Some(claim.life) != life,
            _ => false,
        };
        if is_stale {
            self.declined.remove(&owned);
            self.declines.forget(key);
            self.release_claim(cx, key);
            self.place(key);
        }
    }

    /// A claim of this node that somebody else's state lost: say it again.
    pub(crate) fn reassert_claim(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(run) = self.children.run(key) {
            let state = run.phase().claim_state();
            self.write_claim(cx, key, state);
        }
    }

    /// The safety net for this scope: children that are in no stable state, and a slice of the others.
    pub(crate) fn sync(&mut self, cx: &mut Context) {
        for key in self.children.unstable() {
            self.mark(&key);
        }
        self.shorten_some(cx);
        self.demand.forget_old(cx.now);
        self.drop_outdated_states(cx);
        self.try_more();
        self.reconcile_dirty(cx);
        self.audit(cx);
    }

    /// Looks at the next children; each that is not as it should be is a bug, counted and put right. Costs the same at any
    /// number of children and members, and nothing but one walk for those that are fine. They are taken as they lie in
    /// memory, in which an idle node finds nothing cached: in the order of their hashes each costs ten times as much. One
    /// that takes the place of another, which went, may wait for the next round, which begins when no new ones come faster
    /// than it gets on.
    fn audit(&mut self, cx: &mut Context) {
        let count = (AUDIT_SCORES_PER_SYNC / self.members.len().max(1)).clamp(1, AUDIT_PER_SYNC);
        let (wrong, looked_at) = self.look_at(cx, self.audited, count);
        self.audited = if looked_at < count { 0 } else { self.audited + count };
        cx.stats.audited += looked_at as u64;
        let misplaced = self.audit_group();
        for key in wrong.iter().chain(&misplaced) {
            cx.stats.audit_repairs += 1;
            line!(
                SCOPE,
                [id = key.id().clone()],
                error!(child = %id, "bug: the audit found a child in a wrong state and repaired it; report it")
            );
            self.place(key);
            self.mark(key);
        }
        self.reconcile_dirty(cx);
    }

    /// The children of one audit: those that are wrong, and how many there were at all.
    fn look_at(&self, cx: &Context, first: usize, count: usize) -> (Vec<ChildKey>, usize) {
        let (mut wrong, mut looked_at) = (Vec::new(), 0);
        for (key, entry) in self.children.iter_from(first).take(count) {
            looked_at += 1;
            let Some(child) = &entry.child else { continue };
            if !self.is_as_it_should_be(cx, key, child, entry.record.as_ref()) {
                wrong.push(key.clone());
            }
        }
        (wrong, looked_at)
    }

    fn is_as_it_should_be(
        &self,
        cx: &Context,
        key: &ChildKey,
        child: &Child,
        record: Option<&Record<Desired>>,
    ) -> bool {
        let Some(record) = record else {
            return matches!(child.local(), Local::Active(run) if run.phase() == Phase::Stopping);
        };
        let spec = &record.value.spec;
        let is_owner = child.owner() == Some(self.me);
        let stays_elsewhere = || self.stays_elsewhere(cx, key, spec, record.dot);
        let is_placed = self.is_spread(key, spec) || child.owner() == self.find_owner(key, spec, record.dot);
        is_placed
            && match child.local() {
                Local::Idle(_) if self.readings.contains(key) || self.early.contains(key) => true,
                Local::Idle(_) => {
                    let is_left = || self.is_claimed_elsewhere(key) && self.may_leave(spec);
                    !is_owner || self.absences.keeps(key) || stays_elsewhere() || is_left()
                }
                Local::Waiting(_) => is_owner && !stays_elsewhere(),
                Local::Active(run) => {
                    run.phase() == Phase::Stopping || (run.life == record.dot && run.spec.is_same(spec))
                }
            }
    }

    /// Children of which something runs here, or will.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = (&ChildKey, &Run)> {
        self.children.iter().filter_map(|(key, entry)| match &entry.child.as_ref()?.local() {
            Local::Active(run) => Some((key, run.as_ref())),
            Local::Idle(_) | Local::Waiting(_) => None,
        })
    }

    /// Whether another member could take over anything.
    pub(crate) fn has_heir(&self) -> bool {
        let can_own = |record: &crate::proto::crdt::MemberRecord| record.settled && !record.draining && !record.left;
        self.members.iter().any(|(instance, member)| *instance != self.me && can_own(&member.record))
    }

    /// This node was given up at some time since then: stops what another member may run by now. Not a Temporary child, which nobody
    /// starts a second time and which would be gone, nor one for which no other member is eligible. Whoever had declined a child may
    /// have taken that back meanwhile.
    pub(crate) fn stop_what_was_taken_over(&mut self, cx: &mut Context, since: Time) {
        let is_stale = |run: &Run| run.phase() != Phase::Stopping && run.spec.restart != Restart::Temporary;
        let stale =
            self.unfinished().filter(|(_, run)| is_stale(run) && self.others_eligible(&run.spec).next().is_some());
        for key in stale.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            if let Some(run) = self.children.run_mut(&key) {
                let since = since.max(run.started);
                run.troubles().duplicate_since.get_or_insert(since);
            }
            cx.stats.stops_after_pause += 1;
            self.stop_run(cx, &key, StopReason::Superseded { by: None });
        }
    }

    /// Stops whatever runs here, the lowest stage first; how long the slowest child may take.
    pub(crate) fn stop_everything(&mut self, cx: &mut Context) -> Duration {
        let mut keys: Vec<(i8, ChildKey)> =
            self.unfinished().map(|(key, run)| (run.spec.leave_stage(), key.clone())).collect();
        keys.sort_by_key(|(stage, _)| *stage);
        let mut longest = Duration::ZERO;
        for (_, key) in keys {
            if let Some(run) = self.children.run(&key) {
                longest = longest.max(match run.spec.shutdown {
                    crate::spec::Shutdown::Timeout(timeout) => timeout,
                    crate::spec::Shutdown::Brutal => Duration::ZERO,
                    // Whoever wants to wait for ever has said so; the node can't leave before.
                    crate::spec::Shutdown::Infinity => Duration::from_secs(365 * 24 * 3600),
                });
            }
            self.stop_run(cx, &key, StopReason::Leaving { to: None });
        }
        self.reconcile_dirty(cx);
        longest
    }
}

#[cfg(test)]
mod tests;
