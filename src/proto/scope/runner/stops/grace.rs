//! Lets a move or a leave wait for the work of a run, such as the tasks of an actor (K5).
//!
//! The run keeps its claim and its inbox, so it goes on answering. It begins no new work, and is stopped when it reports that its work
//! has ended, or when its grace period is over. If the move is called off, it is told so.
//!
//! A leave first holds back the ordinary work of all runs, and their grace periods count from then. A run may stay for long after that, in
//! a later stage or on a node that lingers, so it may begin work that running work waits for until its own stop is due.

use std::time::Duration;

use super::paced_stops::Purpose;
use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Runner, RunnerState, Stops};
use crate::proto::scope::table::Phase;
use crate::proto::{Output, Rule, RunId, Time, Wakeup, Workload};

/// The interval at which the waits are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A move is called off if nobody has asked for the child for this many times the lifetime of an ask.
const ASKS_MISSED_MAX: u32 = 3;

/// See the module.
#[derive(Debug, Default)]
pub(in super::super) struct Graces {
    /// The grace period of each run that has one.
    periods: OrdMap<RunId, Duration>,
    /// Those that have work, and the ones among them whose work is [active](Workload::Active).
    with_work: OrdSet<RunId>,
    active: OrdSet<RunId>,
    /// Those that are about to be stopped.
    waits: OrdMap<RunId, Wait>,
    /// When this node began to leave.
    leave_began: Option<Time>,
    has_timer: bool,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    purpose: Purpose,
    /// The end of the grace period, or `None` once the run may be stopped.
    until: Option<Time>,
}

impl Graces {
    /// Forgets a run that is stopping or has ended.
    pub(in super::super) fn remove(&mut self, run: RunId) {
        self.periods.remove(&run);
        self.set_workload(run, Workload::None);
        self.waits.remove(&run);
    }

    /// Records a report of a run, unless that is stopping.
    pub(in super::super) fn set_workload(&mut self, run: RunId, workload: Workload) {
        self.with_work.remove(&run);
        self.active.remove(&run);
        if workload == Workload::None || !self.periods.contains_key(&run) {
            return;
        }
        self.with_work.insert(run);
        if workload == Workload::Active {
            self.active.insert(run);
        }
    }

    /// Whether a run has work, and is not stopping.
    pub(in super::super) fn has_work(&self, run: RunId) -> bool {
        self.with_work.contains(&run)
    }

    /// Returns the runs for which that holds.
    pub(in super::super) fn runs_with_work(&self) -> Vec<RunId> {
        self.with_work.iter().copied().collect()
    }

    /// Whether a run finishes its work before it is stopped for the leave of this node. No member will ask for it.
    pub(in super::super) fn waits_to_leave(&self, run: RunId) -> bool {
        self.waits.get(&run).is_some_and(|wait| wait.purpose == Purpose::Leave)
    }

    /// Whether that holds for any run.
    pub(in super::super) fn holds_leave(&self) -> bool {
        self.waits.values().any(|wait| wait.purpose == Purpose::Leave && wait.until.is_some())
    }
}

impl RunnerState {
    /// Whether any run has active work. It takes constant time.
    pub(crate) fn has_active_work(&self) -> bool {
        !self.graces.active.is_empty()
    }

    /// Whether a run has active work, and a grace period that is longer than the leave has lasted.
    pub(crate) fn has_work_in_grace(&self, now: Time) -> bool {
        let Graces { periods, active, leave_began, .. } = &self.graces;
        let lasted = leave_began.map_or(Duration::ZERO, |began| now.since(began));
        active.iter().any(|run| periods.get(run).is_some_and(|period| *period > lasted))
    }
}

impl Runner<'_> {
    /// Continues the stop of a run whose work has ended, or whose grace period has.
    pub(in super::super) fn end_grace(&mut self, cx: &mut Context, run: RunId) {
        let Some(wait) = self.state.graces.waits.get_mut(&run) else { return };
        if wait.until.is_none() {
            return;
        }
        wait.until = None;

        let purpose = wait.purpose;
        if let Some(key) = self.state.runs.get(run).cloned() {
            self.continue_stop(cx, &key, purpose);
        }
    }

    /// Handles the timer: ends the periods that are over, and those whose move is called off.
    pub(crate) fn check_graces(&mut self, cx: &mut Context) {
        self.state.graces.has_timer = false;
        let patience = cx.config().profile.ask_ttl() * ASKS_MISSED_MAX;
        let waits = Vec::from_iter(self.state.graces.waits.iter().map(|(run, wait)| (*run, *wait)));
        for (run, wait) in waits {
            // A run begins no attempts during its grace period, so its tasks would be stuck if the owner has stopped asking.
            let is_unwanted = match wait.purpose {
                Purpose::Move(_) if cx.is_draining() && cx.lacks(Rule::AwaitedWorkBegins) => false,
                Purpose::Move(asked) => cx.now().since(asked) >= patience || cx.is_draining() && self.is_stranded(run),
                Purpose::Idle(_) | Purpose::Leave => false,
            };
            if is_unwanted && !cx.lacks(Rule::UnwantedGracesEnd) {
                self.state.graces.waits.remove(&run);
                cx.output(Output::CancelGrace { run });
            } else if wait.until.is_some_and(|until| until <= cx.now()) && !cx.lacks(Rule::GracesAreLimited) {
                self.end_grace(cx, run);
            }
        }
        if !self.state.graces.waits.is_empty() {
            self.stops().set_grace_timer(cx);
        }
    }

    /// Whether no other member will ask for the child of a run, for example because its owner has begun to leave too.
    fn is_stranded(&self, run: RunId) -> bool {
        self.state.runs.get(run).is_some_and(|key| !self.table.is_owned_elsewhere(key))
    }
}

impl Stops<'_> {
    /// Records the grace period of a run.
    pub(in super::super) fn add_grace(&mut self, cx: &mut Context, run: RunId, period: Duration) {
        let is_stopping = self.state.runs.get(run).is_some_and(|key| self.table.is_stopping(key, run));
        if is_stopping {
            return;
        }
        self.state.graces.periods.insert(run, period);
        if self.state.graces.leave_began.is_some() && !cx.lacks(Rule::LeavesHoldWork) {
            cx.output(Output::HoldWork { run });
        }
    }

    /// Holds back the ordinary work of all runs, and of those that start later, because this node has begun to leave at this time.
    pub(crate) fn hold_work(&mut self, cx: &mut Context, began: Time) {
        let graces = &mut self.state.graces;
        if graces.leave_began.is_some() {
            return;
        }
        graces.leave_began = Some(began);
        if !cx.lacks(Rule::LeavesHoldWork) {
            for &run in graces.periods.keys() {
                cx.output(Output::HoldWork { run });
            }
        }
    }

    /// Whether a run has to keep running for its work. If so, its stop continues when that has ended.
    pub(in super::super) fn waits_for_work(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) -> bool {
        let Some(run) = self.table.run(key) else { return false };
        let is_up = matches!(run.phase(), Phase::Starting | Phase::Running);
        if !is_up || self.state.paced_stops.is_forced() || cx.lacks(Rule::StopsAwaitWork) {
            return false;
        }
        let run = run.id();
        let graces = &mut self.state.graces;
        let Some(&period) = graces.periods.get(&run) else { return false };

        // Otherwise the grace periods of the stages would add up, and outlast the leave.
        let began = match graces.leave_began {
            Some(began) if !cx.lacks(Rule::LeavesShareDeadline) => began,
            _ => cx.now(),
        };
        if !graces.waits.contains_key(&run) {
            cx.output(Output::BeginGrace { run });
        }
        let wait = graces.waits.entry(run).or_insert_with(|| Wait { purpose, until: Some(began + period) });
        if wait.purpose != Purpose::Leave {
            wait.purpose = purpose;
        }
        let must_wait = wait.until.is_some();
        self.set_grace_timer(cx);
        must_wait
    }

    /// Prepares the stops in the stages of the leave that have begun, so that the asks of the new owners need not wait for the runs.
    pub(in super::super) fn begin_graces(&mut self, cx: &mut Context) {
        // Running work may still ask any of them for more.
        if cx.is_lingering() && !cx.lacks(Rule::AwaitedWorkBegins) {
            return;
        }
        let keys = self.state.graces.periods.keys().filter_map(|run| self.state.runs.get(*run));
        let has_begun =
            |key: &&ChildKey| self.table.run(key).is_some_and(|run| run.spec().leave_stage() <= cx.leave_stage());
        for key in Vec::from_iter(keys.filter(has_begun).cloned()) {
            self.waits_for_work(cx, &key, Purpose::Move(cx.now()));
        }
    }

    fn set_grace_timer(&mut self, cx: &mut Context) {
        if !self.state.graces.has_timer {
            self.state.graces.has_timer = true;
            cx.set_scope_timer(self.table.scope(), CHECK_INTERVAL, Wakeup::Ask, ScopeTimer::Grace);
        }
    }
}
