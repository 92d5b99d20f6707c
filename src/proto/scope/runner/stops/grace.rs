//! Lets a move or a leave wait for the work of a run, such as the tasks of an actor (K5).
//!
//! The run keeps its claim and its inbox, so it goes on answering. It begins no new work, and is stopped when it reports that its work
//! has ended, or when its grace period is over. If the move is called off, it is told so.

use std::time::Duration;

use super::paced_stops::Purpose;
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Runner, Stops};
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
    /// The workload of those that have any.
    workloads: OrdMap<RunId, Workload>,
    /// Those that begin no new work.
    waits: OrdMap<RunId, Wait>,
    has_timer: bool,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    purpose: Purpose,
    /// The end of the grace period, or `None` once the run may be stopped.
    until: Option<Time>,
}

impl Graces {
    pub(in super::super) fn insert(&mut self, run: RunId, period: Duration) {
        self.periods.insert(run, period);
    }

    /// Forgets a run that is stopping or has ended.
    pub(in super::super) fn remove(&mut self, run: RunId) {
        self.periods.remove(&run);
        self.workloads.remove(&run);
        self.waits.remove(&run);
    }

    /// Records a report of a run, unless that is stopping.
    pub(in super::super) fn set_workload(&mut self, run: RunId, workload: Workload) {
        if workload == Workload::None {
            self.workloads.remove(&run);
        } else if self.periods.contains_key(&run) {
            self.workloads.insert(run, workload);
        }
    }

    /// Whether a run has work, and is not stopping.
    pub(in super::super) fn has_work(&self, run: RunId) -> bool {
        self.workloads.contains_key(&run)
    }

    /// Returns the runs for which that holds.
    pub(in super::super) fn runs_with_work(&self) -> Vec<RunId> {
        self.workloads.keys().copied().collect()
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

impl Runner<'_> {
    /// Continues the stop of a run whose work has ended, or whose grace period has.
    pub(in super::super) fn end_grace(&mut self, cx: &mut Context, run: RunId) {
        let wait = self.state.graces.waits.get_mut(&run).and_then(|wait| wait.until.take().map(|_| wait.purpose));
        if let Some((purpose, key)) = wait.zip(self.state.runs.get(run).cloned()) {
            self.continue_stop(cx, &key, purpose);
        }
    }

    /// Handles the timer: ends the periods that are over, and those whose move is called off.
    pub(crate) fn check_graces(&mut self, cx: &mut Context) {
        self.state.graces.has_timer = false;
        let patience = cx.config().profile.ask_ttl() * ASKS_MISSED_MAX;
        for (run, wait) in Vec::from_iter(self.state.graces.waits.iter().map(|(run, wait)| (*run, *wait))) {
            // A run begins no attempts during its grace period, so its tasks would be stuck if the owner has stopped asking.
            let is_unwanted = matches!(wait.purpose, Purpose::Move(asked) if cx.now().since(asked) >= patience);
            if is_unwanted && !cx.is_draining() && !cx.lacks(Rule::UnwantedGracesEnd) {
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
}

impl Stops<'_> {
    /// Whether a run has to keep running for its work. If so, its stop continues when that has ended.
    pub(in super::super) fn waits_for_work(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) -> bool {
        let run = self.table.run(key).filter(|run| matches!(run.phase(), Phase::Starting | Phase::Running));
        let run = run.filter(|_| !self.state.paced_stops.is_forced() && !cx.lacks(Rule::StopsAwaitWork));
        let graces = &mut self.state.graces;
        let Some((&period, run)) = run.and_then(|run| Some((graces.periods.get(&run.id())?, run.id()))) else {
            return false;
        };
        let wait = graces.waits.entry(run).or_insert_with(|| {
            cx.output(Output::BeginGrace { run });
            Wait { purpose, until: Some(cx.now() + period) }
        });
        if wait.purpose != Purpose::Leave {
            wait.purpose = purpose;
        }
        let must_wait = wait.until.is_some();
        self.set_grace_timer(cx);
        must_wait
    }

    /// Begins the grace periods in the stages of the leave that have begun, so that they do not wait for the asks of the new owners.
    pub(in super::super) fn begin_graces(&mut self, cx: &mut Context) {
        let keys = self.state.graces.periods.keys().filter_map(|run| self.state.runs.get(*run));
        let has_begun =
            |key: &&ChildKey| self.table.run(key).is_some_and(|it| it.spec().leave_stage() <= cx.leave_stage());
        for key in Vec::from_iter(keys.filter(has_begun).cloned()) {
            self.waits_for_work(cx, &key, Purpose::Move(cx.now()));
        }
    }

    fn set_grace_timer(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.state.graces.has_timer, true) {
            cx.set_scope_timer(self.table.scope(), CHECK_INTERVAL, Wakeup::Ask, ScopeTimer::Grace);
        }
    }
}
