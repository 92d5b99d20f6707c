//! Brings what this node does with a child in line with what the cluster wants.
//!
//! A record, an owner or a claim can change in any order, and a handler for each change would have to know about all the others. So a
//! change only marks its child, and `decide` derives the next step from the child's record, its owner, the claims on it and its local state.
//! The periodic audit asks that same function, and so finds a child whose mark was missed.
//!
//! Events that are not such a change act directly: an Ask or an answer (`permission`), the end of a run (`supervision`), and the timers of
//! restarts and stops (`restarts`, `stopping`).

use super::safety::start::Recorded;
use super::waits::Start;
use super::{Decisions, Runner};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::table::{Child, Local, Phase, Run, StartWait};
use crate::proto::{Dot, Rule};
use crate::status::reasons::StopReason;

/// What should happen to a child on this node.
#[derive(Debug)]
pub(super) enum Action {
    /// Nothing, until something changes.
    Wait,
    /// It has no record and no run, so its entry goes.
    Forget,
    /// It should not start here, for this reason.
    Yield(StartWait),
    /// It is idle and should start here.
    TakeOver,
    /// Its round is for an outdated version.
    RestartRound,
    /// It is temporary, and the store lets no other node run it any more. Its new owner would never permit the start.
    StartRecorded(Recorded),
    Stop(StopReason),
    /// Its run has the right spec, and continues under this new version.
    Adopt(Dot),
    /// Its run continues, unless a duplicate on another member wins.
    Run,
}

impl Runner<'_> {
    /// Brings the local state of a child in line with its record and its owner.
    pub(crate) fn reconcile(&mut self, cx: &mut Context, key: &ChildKey) {
        self.update_before_deciding(cx, key);
        let Some(entry) = self.table.entry(key) else { return };
        let Some(child) = entry.child() else { return };
        let was_idle = matches!(child.local(), Local::Idle(_));
        let action = self.decisions().decide(cx, key, child, entry.record());

        self.update_before_acting(cx, key, &action);
        match &action {
            Action::Wait => {}
            Action::Forget | Action::Yield(_) => {
                if was_idle {
                    self.permissions().drop_prepared(cx, key);
                } else {
                    self.stop_waiting(cx, key);
                }
                if let Action::Forget = action {
                    self.table.remove_child(key);
                }
            }
            Action::TakeOver => {
                let wait = self.pass_waits(cx, key, StartWait::BEFORE_ASKING, None);
                if wait.is_none() {
                    self.begin_round(cx, key, None);
                }
            }
            Action::RestartRound => {
                // A start that has waited holds its room and its lock for the old version.
                let waiting_run = self.table.round_mut(key).and_then(|round| round.waiting_run.take());
                if let Some(run) = &waiting_run {
                    self.release_run(cx, key, run);
                }
                self.begin_round(cx, key, None);
            }
            Action::StartRecorded(recorded) => {
                if let Some(permit) = self.permissions().permit_recorded(cx, key, *recorded) {
                    self.start_run(cx, key, permit);
                }
            }
            Action::Stop(reason) => self.stop_run(cx, key, reason.clone()),
            Action::Adopt(version) => {
                if let Some(run) = self.table.run_mut(key) {
                    run.adopt(*version);
                }
                self.claims().reassert_claim(cx, key);
                self.table.mark(key);
            }
            Action::Run => self.resolve_duplicate(cx, key),
        }
        self.update_after_acting(cx, key, &action, was_idle);
    }
}

impl Decisions<'_> {
    /// Decides what follows for a child from its record, its owner, its claims and its local state. It changes nothing.
    fn decide(&self, cx: &Context, key: &ChildKey, child: &Child, record: Option<&Record<Desired>>) -> Action {
        match (record, child.local()) {
            // The removal may be the idle end of a duplicate. A run that is told it was terminated may delete its state.
            (None, Local::Active(run)) if run.may_have_ended_elsewhere() => {
                // A node without a run may also have removed it as dormant, so a stop keeps waiting for its save. If a duplicate has
                // loaded the state, the store refuses that save.
                if run.phase() == Phase::Stopping && cx.obeys(Rule::IdleEndsKeepLastSaves) {
                    return Action::Wait;
                }
                Action::Stop(StopReason::Superseded { by: None })
            }
            (None, Local::Active(_)) => Action::Stop(StopReason::Terminated),
            (None, Local::Idle(_) | Local::Waiting(_)) => Action::Forget,
            // Before it has settled, this node may lack records and members, and would compute wrong owners.
            _ if !self.sync.is_settled() => Action::Wait,
            (Some(record), Local::Active(run)) => self.decide_on_run(cx, Start { key, child, record }, run),
            (Some(record), Local::Idle(_) | Local::Waiting(_)) => {
                self.decide_on_start(cx, Start { key, child, record })
            }
        }
    }

    /// Decides whether the run of a child continues.
    fn decide_on_run(&self, cx: &Context, start: Start<'_>, run: &Run) -> Action {
        let Start { key, record, .. } = start;
        let spec = &record.value.spec;
        let is_stopping = run.phase() == Phase::Stopping;
        // A racing call with other arguments is not an update, so a stop keeps waiting for its save.
        let may_save = is_stopping && spec.is_on_demand();
        if spec.is_suspended() && cx.obeys(Rule::SuspendedChildrenDoNotRun) {
            Action::Stop(StopReason::Suspended)
        } else if !spec.is_same(run.spec()) && !may_save && cx.obeys(Rule::UpdateEndsRun) {
            Action::Stop(if record.is_ended() { StopReason::Terminated } else { StopReason::Updated })
        } else if is_stopping && self.stops.is_save_outdated(self.table, key, run) {
            Action::Stop(StopReason::Superseded { by: None })
        } else if is_stopping {
            Action::Wait
        } else if run.version() != record.dot {
            Action::Adopt(record.dot)
        } else {
            // A run continues after the owner has changed until that owner asks, or the child would run nowhere for a while.
            Action::Run
        }
    }

    /// Decides whether a child without a run should start here.
    fn decide_on_start(&self, cx: &Context, start: Start<'_>) -> Action {
        let Start { key, child, record } = start;
        let wait = self.find_wait(cx, start, StartWait::BEFORE_TAKING);
        let Local::Waiting(round) = child.local() else { return wait.map_or(Action::TakeOver, Action::Yield) };

        let is_current = round.version == record.dot;
        let is_owner = child.owner() == Some(self.table.me());
        match wait {
            Some(wait) if wait != StartWait::Suspension && !is_owner => {
                let recorded =
                    Recorded::check(self.may_be_runner(key), is_current, self.table.is_claimed_elsewhere(key));
                recorded.map_or(Action::Yield(wait), Action::StartRecorded)
            }
            Some(wait) => Action::Yield(wait),
            None if is_current => Action::Wait,
            None => Action::RestartRound,
        }
    }

    /// Checks up to `count` entries of the table from a position on. Returns how many there were, and the children in a wrong state.
    pub(crate) fn find_wrong(&self, cx: &Context, position: usize, count: usize) -> (usize, Vec<ChildKey>) {
        let mut checked = 0;
        let mut wrong = Vec::new();
        for (key, entry) in self.table.iter_from(position).take(count) {
            checked += 1;
            if entry.child().is_some_and(|child| !self.is_right(cx, key, child, entry.record())) {
                wrong.push(key.clone());
            }
        }
        (checked, wrong)
    }

    /// Whether a child has the right owner, and reconciling it would change nothing.
    fn is_right(&self, cx: &Context, key: &ChildKey, child: &Child, record: Option<&Record<Desired>>) -> bool {
        let is_placed = record.is_none_or(|record| {
            let spec = &record.value.spec;
            let owners = self.owners();
            owners.is_spread(key, spec) || child.owner() == owners.find(key, spec, record.dot)
        });
        if !is_placed {
            return false;
        }

        match self.decide(cx, key, child, record) {
            Action::Wait | Action::Run => true,
            Action::Yield(_) => matches!(child.local(), Local::Idle(_)),
            Action::Stop(_) => matches!(child.local(), Local::Active(run) if run.phase() == Phase::Stopping),
            Action::TakeOver => {
                let start = record.map(|record| Start { key, child, record });
                start.is_some_and(|start| self.find_wait(cx, start, StartWait::BEFORE_ASKING).is_some())
            }
            Action::Forget | Action::RestartRound | Action::StartRecorded(_) | Action::Adopt(_) => false,
        }
    }
}
