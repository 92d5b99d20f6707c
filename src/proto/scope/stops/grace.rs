//! Lets a move or a leave wait for the work of a run, such as the tasks of an actor, which the next run would otherwise repeat (K5).
//!
//! The run keeps its claim and its inbox, so it goes on answering. It begins no new work, and is stopped when it reports that its work
//! has ended, or when its grace period is over. If the move is called off, it is told so.
//!
//! A leave first holds back the ordinary work of all runs, and their grace periods count from then. A run may stay for long after that, in
//! a later stage or on a node that lingers, so it may begin work that running work waits for until its own stop is due.
//!
//! - **K5** A run whose tasks are running or about to is neither idle nor evicted. A move or a leave waits for its running tasks, up to the
//!   grace period. The run keeps its claim and serves meanwhile. Until the move is called off, it begins only the tasks that an attempt in
//!   a grace period is waiting for. A leaving node lingers while attempts run, and a run with tasks outlasts an outage of the store (T5).

use std::time::Duration;

use super::state::{Input, Stop};
use super::{Due, Purpose, Stops, StopsState, Wait};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::{Output, Progress, Rule, RunId, Time, Wakeup, Workload};

/// The interval at which the grace periods are checked. One timer serves all of them.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A move is called off if nobody has asked for the child for this many times the lifetime of an ask.
const ASKS_MISSED_MAX: u32 = 3;

/// What the runs have reported about their work. A run that has had its stop signal is forgotten.
#[derive(Debug, Default)]
pub(super) struct Work {
    /// The grace period of each run that can have work.
    periods: OrdMap<RunId, Duration>,
    /// The runs that have work, and the ones among them whose work is [active](Workload::Active).
    with_work: OrdSet<RunId>,
    active: OrdSet<RunId>,
    /// The runs that are in an [attempt](Progress::Began).
    pub(super) attempting: OrdSet<RunId>,
    has_timer: bool,
}

impl Work {
    pub(super) fn period_of(&self, run: RunId) -> Option<Duration> {
        self.periods.get(&run).copied()
    }

    /// Returns the runs that can have work.
    pub(super) fn runs(&self) -> impl DoubleEndedIterator<Item = RunId> {
        self.periods.keys().copied()
    }
}

impl StopsState {
    /// Records a report of a run, unless that is stopping.
    pub(crate) fn set_workload(&mut self, run: RunId, workload: Workload) {
        let work = &mut self.work;
        work.with_work.remove(&run);
        work.active.remove(&run);
        if workload == Workload::None || !work.periods.contains_key(&run) {
            return;
        }
        work.with_work.insert(run);
        if workload == Workload::Active {
            work.active.insert(run);
        }
    }

    /// Records whether a run is in an attempt. Returns whether one has ended.
    pub(crate) fn note_progress(&mut self, run: RunId, progress: &Progress) -> bool {
        match progress {
            Progress::Began => {
                self.work.attempting.insert(run);
                false
            }
            Progress::Made | Progress::Failed(_) | Progress::Withdrawn => self.work.attempting.remove(&run),
            Progress::Scheduled { .. } | Progress::Unproven => false,
        }
    }

    /// Forgets the work and the grace period of a run that gets its stop signal, or has ended.
    pub(crate) fn forget_work(&mut self, run: RunId) {
        self.work.periods.remove(&run);
        self.work.attempting.remove(&run);
        self.set_workload(run, Workload::None);
        self.apply(run, Input::GraceCancelled);
    }

    /// Whether a run has work, and is not stopping.
    pub(crate) fn has_work(&self, run: RunId) -> bool {
        self.work.with_work.contains(&run)
    }

    /// Returns the runs that have work, and are not stopping.
    pub(crate) fn runs_with_work(&self) -> Vec<RunId> {
        self.work.with_work.iter().copied().collect()
    }

    /// Whether any run has active work. It takes constant time.
    pub(crate) fn has_active_work(&self) -> bool {
        !self.work.active.is_empty()
    }

    /// Whether a run has active work, and a grace period that is longer than the leave has lasted. The node lingers for such a run.
    pub(crate) fn has_work_in_grace(&self, now: Time) -> bool {
        let lasted = self.leave.began.map_or(Duration::ZERO, |began| now.since(began));
        self.work.active.iter().any(|run| self.work.period_of(*run).is_some_and(|period| period > lasted))
    }

    /// Handles the timer. Returns the runs to pass to [`Stops::check_grace`], after which [`Stops::watch_graces`] has to follow.
    pub(crate) fn begin_grace_check(&mut self) -> Vec<RunId> {
        self.work.has_timer = false;
        self.stops.iter().filter(|(_, stop)| stop.signal().is_none()).map(|(run, _)| *run).collect()
    }
}

impl Stops<'_> {
    /// Records the grace period of a run.
    pub(crate) fn add_grace(&mut self, cx: &mut Context, run: RunId, period: Duration) {
        // The report may have crossed the stop signal.
        if self.table.child_of(run).is_some_and(|key| self.table.is_stopping(key, run)) {
            return;
        }
        self.state.work.periods.insert(run, period);
        // A run that starts during a leave must not begin work that the leave would cut off.
        if self.state.leave.began.is_some() && cx.obeys(Rule::LeavesHoldWork) {
            cx.output(Output::HoldWork { run });
        }
    }

    /// Tells a run with a grace period to finish its work. If it has been told before, only the purpose of its stop is renewed.
    pub(super) fn begin_grace(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) {
        let Some(run) = self.table.run(key) else { return };
        let Some(period) = self.waits().grace_period(cx, run) else { return };
        let run = run.id();
        // If each period began with its own stage, those of the stages would add up, and outlast the leave.
        let began = match self.state.leave.began {
            Some(began) if cx.obeys(Rule::LeavesShareDeadline) => began,
            _ => cx.now(),
        };
        let before = self.state.apply(run, Input::GraceBegan { purpose, began, period });
        if before.is_none() {
            cx.output(Output::BeginGrace { run });
        }
        self.set_grace_timer(cx);
    }

    /// Ends the wait for the work of a run, and returns its stop if that has waited.
    pub(in super::super) fn end_grace(&mut self, cx: &mut Context, run: RunId) -> Option<Due> {
        let Some(&Stop::Finishing { purpose, .. }) = self.state.stops.get(&run) else { return None };
        self.advance(cx, run, Input::GraceEnded);
        Some(Due { key: self.table.child_of(run)?.clone(), purpose })
    }

    /// Calls off the move of a run that nobody wants any more, or returns its stop if its grace period is over.
    pub(in super::super) fn check_grace(&mut self, cx: &mut Context, run: RunId) -> Option<Due> {
        let purpose = self.state.stops.get(&run)?.purpose()?;
        // A run begins no attempts during its grace period, so its tasks would be stuck if the move never came.
        if self.is_called_off(cx, run, purpose) && cx.obeys(Rule::UnwantedGracesEnd) {
            self.state.apply(run, Input::GraceCancelled);
            cx.output(Output::CancelGrace { run });
            return None;
        }
        let is_over = self.waits().deadline(run, Wait::Work).is_some_and(|deadline| deadline <= cx.now());
        if is_over && cx.obeys(Rule::GracesAreLimited) { self.end_grace(cx, run) } else { None }
    }

    /// Whether the owner has stopped asking for the child of a run, or this leaving node has no other owner for it any more.
    fn is_called_off(&self, cx: &Context, run: RunId, purpose: Purpose) -> bool {
        let Purpose::Move(asked) = purpose else { return false };
        if cx.is_draining() && cx.lacks(Rule::AwaitedWorkBegins) {
            return false;
        }
        let is_forgotten = cx.now().since(asked) >= cx.config().profile.ask_ttl() * ASKS_MISSED_MAX;
        let is_stranded = || self.table.child_of(run).is_some_and(|key| !self.table.is_owned_elsewhere(key));
        is_forgotten || cx.is_draining() && is_stranded()
    }

    /// Sets the timer again if any run has been told to finish its work.
    pub(crate) fn watch_graces(&mut self, cx: &mut Context) {
        if self.state.stops.values().any(|stop| stop.signal().is_none()) {
            self.set_grace_timer(cx);
        }
    }

    fn set_grace_timer(&mut self, cx: &mut Context) {
        if !self.state.work.has_timer {
            self.state.work.has_timer = true;
            cx.set_scope_timer(self.table.scope(), CHECK_INTERVAL, Wakeup::Ask, ScopeTimer::Grace);
        }
    }
}
