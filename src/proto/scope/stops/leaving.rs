//! What the leave of this node means for the stops of one scope.
//!
//! The node decides the [`LeavePhase`], when a stage begins and whether it lingers, because those concern all of its scopes. This file
//! says which runs are then to be stopped, and tells the node whether stops are still waiting.
//!
//! The node publishes in its member record up to which stage it is draining, so that no member asks for the other children yet. There may
//! be a hundred thousand of them, and their rounds would take all start slots of the new owners. An ask that arrives anyway, from a member
//! that has not seen the record, is remembered.
//!
//! - **P4** From the beginning of a leave until its timeout, a save or commit is repeated for as long as the store is away, also before the
//!   stop signal. That ends with F2, for an actor also after its signal, so that it can run on a member that works. An actor's fetch of
//!   messages fails after one lease, even after the signal. A run that ends during a leave with a save that is not confirmed counts as
//!   unsaved, whatever has ended it, unless it was terminated. Without this rule, the child gives up its save while its stop waits for the
//!   store, and the leave returns `Ok`. See `loses_commit_in_leave` in `src/proto/scope/stops/saving.rs`.

use std::time::Duration;

use super::state::Stop;
use super::turns::Window;
use super::waits::ACTORS_AWAIT_STORE_FOR;
use super::{Purpose, Stops, StopsState};
use crate::base::ordered::OrdSet;
use crate::base::sort::sort_by;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Chore, Phase};
use crate::proto::{Output, Rule, RunId, Time, Wakeup};
use crate::spec::{Kind, Shutdown};

/// How many runs one step tells of the leave. Every idle actor of a kind with tasks has to be told, and there may be a million.
const TOLD_MAX: usize = 4_096;

/// How a leave treats the runs that are still on its node. It goes through these phases in order, and may skip or finish in any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LeavePhase {
    /// Children move stage by stage, as their new owners ask for them.
    #[default]
    Draining,
    /// No more can move, so all were told to stop. Their stops still wait for work and for the store.
    Stopping,
    /// The timeout has expired, and stops wait for nothing.
    Overdue,
}

/// How far the leave of this node has come.
#[derive(Debug, Default)]
pub(super) struct Leave {
    /// When it began. All grace periods count from then.
    pub(super) began: Option<Time>,
    /// The latest phase that the node has passed down, or `None` before the leave.
    phase: Option<LeavePhase>,
    /// The kinds that this node runs as actors, or none before the leave. An actor commits each change at once, and a plain child may keep
    /// one until its stop. So only for an actor does this node know whether anything is unsaved.
    pub(super) actors: Vec<Kind>,
    /// The children for which a member has asked before their stage.
    asked_early: OrdSet<ChildKey>,
    /// The runs that have yet to be told to hold their work back, and those that have yet to be told to finish it. The last is next.
    to_hold: Vec<RunId>,
    to_finish: Vec<RunId>,
}

impl StopsState {
    /// Whether the leave of this node has run out of time.
    pub(crate) fn is_overdue(&self) -> bool {
        self.leave.phase == Some(LeavePhase::Overdue)
    }

    /// Whether the leave of this node no longer waits for new owners, and stops the remaining children itself.
    pub(crate) fn is_stopping_all(&self) -> bool {
        self.leave.phase >= Some(LeavePhase::Stopping)
    }

    /// Whether some runs have yet to be told to hold their work back.
    pub(crate) fn has_runs_to_hold(&self) -> bool {
        !self.leave.to_hold.is_empty()
    }

    /// Whether some runs have yet to be told to finish their work.
    pub(crate) fn has_graces_to_begin(&self) -> bool {
        !self.leave.to_finish.is_empty()
    }

    /// Remembers that the owner has asked for a child whose stage has not begun.
    pub(crate) fn note_early_ask(&mut self, key: &ChildKey) {
        self.leave.asked_early.insert(key.clone());
    }

    /// Whether a run was about to be stopped for the leave. If it ends by itself it must not restart, since nothing would stop it again.
    pub(crate) fn is_due_to_leave(&self, run: RunId) -> bool {
        self.turns.queued.get(&run) == Some(&Purpose::Leave)
            || self.stops.get(&run).and_then(Stop::purpose) == Some(Purpose::Leave)
            || self.is_overdue() && self.is_queued_actor(run)
            || self.is_stopping_all() && self.is_parked(run)
    }

    /// Whether a stop waits for work, for its turn or for its save, so that its shutdown timeout says nothing about when it will end.
    pub(crate) fn has_waiting_stops(&self) -> bool {
        let is_waiting =
            |stop: &Stop| matches!(stop, Stop::Finishing { purpose: Purpose::Leave, .. } | Stop::Saving(_));
        !self.turns.queued.is_empty() || self.stops.values().any(is_waiting)
    }
}

impl Stops<'_> {
    /// Follows the leave of this node, which began at this time, into a phase.
    ///
    /// A leave that has failed because of a stuck child may be requested again. The stops of the first can't be taken back, so the phase
    /// never goes back here.
    pub(crate) fn enter_leave_phase(&mut self, cx: &mut Context, began: Time, phase: LeavePhase) {
        let earlier = self.state.leave.phase;
        self.state.leave.phase = earlier.max(Some(phase));
        if earlier.is_none() {
            self.begin_leave(cx, began);
        }
        if phase == LeavePhase::Overdue {
            self.end_waits(cx);
        }
    }

    /// Holds back the ordinary work of all runs, and lets their saves wait for the store.
    fn begin_leave(&mut self, cx: &mut Context, began: Time) {
        self.state.leave.began = Some(began);
        if let Some(me) = self.roster.get(self.table.me()) {
            self.state.leave.actors = me.record.kinds_in(&me.record.actors).cloned().collect();
        }
        // A child usually ends when a save fails, so it would lose that change while its stop is still waiting for the store (P4).
        if let Some(store) = &mut self.store
            && cx.obeys(Rule::LeavesAwaitCommits)
        {
            store.saves.begin_leave(self.state.leave.actors.clone());
        }
        // The queues are otherwise looked at only when a request to the store has ended, which may take seconds.
        if self.store.is_some() && !self.state.leave.actors.is_empty() {
            let delay = (began + ACTORS_AWAIT_STORE_FOR).since(cx.now());
            cx.set_scope_timer(self.table.scope(), delay, Wakeup::Store, ScopeTimer::Stops);
        }
        if cx.obeys(Rule::LeavesHoldWork) {
            self.state.leave.to_hold = self.state.work.runs().rev().collect();
            self.hold_more_work(cx);
        }
    }

    /// Tells the next runs to hold their ordinary work back.
    pub(in super::super) fn hold_more_work(&mut self, cx: &mut Context) {
        for _ in 0..TOLD_MAX {
            let Some(run) = self.state.leave.to_hold.pop() else { return };
            cx.output(Output::HoldWork { run });
        }
    }

    /// Prepares the stops of the stage that has begun. Returns the children of that stage for which a member has asked too early.
    pub(in super::super) fn begin_stage(&mut self, cx: &mut Context) -> Vec<ChildKey> {
        // On a lingering node, running work may still ask any run for more.
        if !cx.is_lingering() || cx.lacks(Rule::AwaitedWorkBegins) {
            self.state.leave.to_finish = self.state.work.runs().rev().collect();
            self.begin_more_graces(cx);
        }
        self.mark_misplaced();

        let mut asked = Vec::new();
        for key in std::mem::take(&mut self.state.leave.asked_early) {
            let Some(run) = self.table.run(&key).filter(|run| run.phase() != Phase::Stopping) else { continue };
            if run.spec().leave_stage() <= cx.leave_stage() {
                asked.push(key);
            } else {
                self.state.leave.asked_early.insert(key);
            }
        }
        asked
    }

    /// Tells the next runs of the stages that have begun to finish their work, so that the asks of the new owners need not wait for that.
    pub(in super::super) fn begin_more_graces(&mut self, cx: &mut Context) {
        for _ in 0..TOLD_MAX {
            let Some(id) = self.state.leave.to_finish.pop() else { return };
            if self.state.is_parked(id) {
                continue;
            }
            let Some(key) = self.table.child_of(id).cloned() else { continue };
            if self.table.run(&key).is_some_and(|run| run.spec().leave_stage() <= cx.leave_stage()) {
                self.begin_grace(cx, &key, Purpose::Move(cx.now()));
            }
        }
    }

    /// Lists the stops of all children but the parked actors, the lowest stage first, and how long the slowest may take once it neither
    /// waits for its turn nor saves.
    pub(in super::super) fn last_stops(&self, cx: &Context) -> (Vec<(ChildKey, Chore)>, Duration) {
        let keeps_queue = self.keeps_pace_when_overdue(cx);
        let mut keys = Vec::new();
        let mut longest = Duration::ZERO;
        for (key, run) in self.table.runs() {
            let timeout = match run.spec().shutdown {
                Shutdown::Timeout(timeout) => timeout,
                Shutdown::Brutal => Duration::ZERO,
                Shutdown::Infinity => Duration::from_hours(365 * 24),
            };
            longest = longest.max(timeout);
            // The queue may still have the id of a run that has failed since.
            let is_queued = run.phase() == Phase::Running && self.state.is_queued_actor(run.id());
            let is_left_alone = keeps_queue && is_queued || self.state.is_parked(run.id());
            if !is_left_alone {
                keys.push((run.spec().leave_stage(), key.clone()));
            }
        }

        sort_by(&mut keys, |(one, _), (other, _)| one.cmp(other));
        let stops = keys.into_iter().map(|(_, key)| (key, Chore::StopForLeave)).collect();
        (stops, longest)
    }

    /// Ends all waiting, because the leave of this node has run out of time. The node then has the remaining runs stopped once more.
    fn end_waits(&mut self, cx: &mut Context) {
        self.state.turns.queued.clear();
        self.state.turns.window = Window::default();
        if let Some(store) = &mut self.store {
            store.saves.end_leave();
        }
        for run in Vec::from_iter(self.state.stops.keys().copied()) {
            self.demand(cx, run);
        }
    }
}
