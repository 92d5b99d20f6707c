//! Judges each failed run, and passes its child on to another member if this node may be at fault.
//!
//! Evidence is weighed only at a failure. After an outage of all nodes, the children that still back off therefore stay where they are,
//! although the kind works elsewhere by then.

use std::sync::Arc;
use std::time::Duration;

use super::record::{Attribution, Blame, Cause, FAILURES_MAX, WORKS_AFTER};
use super::{Blamed, Decline, Fitness};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, HostBlame};
use crate::proto::scope::roster::Roster;
use crate::proto::scope::runner::start_reason::start_error;
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Dot, InstanceId, Rule, Time};
use crate::spec::{Kind, Restart, Spec};

/// How many children are passed on while no other member runs any of the kind, to see whether others can start them. Passing all on
/// would only move them around, since what they need is probably down for every node.
const PROBES_MAX: usize = 3;
/// For how long it is remembered that a run works here. Finding that out walks the table.
const WORKS_CACHED_FOR: Duration = Duration::from_secs(5);

/// What follows from a failed run.
#[derive(Debug)]
#[must_use]
pub(in super::super) enum Judgement {
    /// The child restarts here.
    Stays,
    /// Another member should try the child.
    Passes,
    /// This node is at fault, so all children of the kind that fail here should go to other members.
    Blames(Blamed),
}

impl Judgement {
    fn passes_if(should_pass: bool) -> Self {
        if should_pass { Judgement::Passes } else { Judgement::Stays }
    }
}

/// A run that has just failed.
struct Failure {
    spec: Arc<Spec>,
    version: Dot,
    /// When the run began.
    began: Time,
    /// How many runs of the child have failed here in a row, and when the first of them did.
    count: u32,
    since: Time,
    /// Whether `init` has ever returned for the child here.
    was_up: bool,
}

/// Whether a run is up, and has recovered from any earlier failure.
fn works(now: Time, run: &Run) -> bool {
    run.phase() == Phase::Running && (run.failures() == 0 || now.since(run.started()) >= WORKS_AFTER)
}

/// Whether two members have the version that is being deployed. That a child fails on both may then be the fault of the release.
pub(super) fn share_new_version(roster: &Roster, members: [InstanceId; 2], spec: &Spec) -> bool {
    members.iter().all(|member| roster.may_fall_back(*member, spec))
}

impl Fitness<'_> {
    /// Records that a run has ended with an error, and decides whether another member should try its child.
    pub(in super::super) fn judge_failure(&mut self, cx: &mut Context, key: &ChildKey) -> Judgement {
        let Some(failure) = self.count_failure(cx.now(), key) else { return Judgement::Stays };
        let kind = &failure.spec.kind;
        // The members say whether their store fails, so no child has to move to find that out.
        if self.is_store_failing_for(kind) {
            return Judgement::passes_if(self.is_unfit_for(key));
        }
        // A temporary child gets only one run, so no other member could try it.
        if cx.lacks(Rule::FailingIsDeclined) || failure.spec.restart == Restart::Temporary {
            return Judgement::Stays;
        }

        let record = self.state.of(kind);
        let was_test = record.tests.subject.as_ref() == Some(key);
        if was_test {
            record.tests.end_in_vain(cx.now());
        }
        // This node is already known to be at fault, so there is nothing to weigh.
        if was_test || record.blame.is_some() {
            return Judgement::Passes;
        }
        if self.is_childs_fault(cx, key, &failure) {
            return Judgement::Stays;
        }

        let works_elsewhere = self.works_elsewhere(cx.now(), &failure);
        if works_elsewhere && self.fails_as_a_kind(cx.now(), kind) {
            let error = start_error(self.table.run(key).and_then(Run::last_error));
            return Judgement::Blames(self.blame_for_runs(cx, kind, error, false));
        }
        if failure.count < FAILURES_MAX {
            return Judgement::Stays;
        }
        // An on-demand child that keeps failing is removed instead.
        let is_alone = !failure.spec.is_on_demand() && self.lacks_evidence(cx, kind);
        let record = self.state.of(kind);
        // Without evidence that the kind works elsewhere, only a few children are passed on to find out. For one that has been up here,
        // that is worth it only if a member with an older version may take it, or if no sibling can ever give that evidence.
        let has_room_for_probe = record.cases.len() < PROBES_MAX;
        let is_worth_a_try = if failure.was_up {
            has_room_for_probe && (is_alone || self.roster.may_fall_back(self.table.me(), &failure.spec))
        } else {
            has_room_for_probe || record.witnesses.were_up_at(failure.began)
        };
        Judgement::passes_if(works_elsewhere || is_worth_a_try)
    }

    /// Blames this node for the failed runs of a kind.
    pub(super) fn blame_for_runs(
        &mut self,
        cx: &mut Context,
        kind: &Kind,
        error: Arc<str>,
        is_confirmed: bool,
    ) -> Blamed {
        line!(
            SCOPE,
            [scope = self.table.scope_name(), kind, error],
            warn!(
                scope = &*scope, %kind, %error,
                "this node can start no child of a kind that others run, so they stay on other nodes; see the error"
            )
        );
        self.state.of(kind).tests.last = cx.now();
        self.blame_host(cx, kind, Blame { error, cause: Cause::Runs { is_confirmed } })
    }

    /// Records that a child whose code is not running goes to another member. Returns `None` if it has nowhere to go.
    pub(in super::super) fn pass_on(&mut self, cx: &mut Context, key: &ChildKey) -> Option<Decline> {
        let run = self.table.run(key)?;
        let spec = run.spec().clone();
        let version = run.version();
        let own_error = start_error(run.last_error());
        if spec.restart == Restart::Temporary || !self.has_fitter_owner(key, &spec, version) {
            return None;
        }

        cx.count().failing_declined += 1;
        self.note_decline(cx, key);
        let record = self.state.of(&spec.kind);
        if let Some(Blame { error, cause: Cause::Store }) = record.blame.clone() {
            return Some(Decline(error));
        }
        record.set_verdict(key, version, Attribution::Open(None));
        // The next member tells by the restarts in the decline that the child was tried here.
        if let Some(run) = self.table.run_mut(key).filter(|run| run.restarts() == 0) {
            run.count_restart();
        }
        Some(Decline(own_error))
    }

    /// Ends the test of a kind without success, if this child was its subject.
    pub(in super::super) fn fail_test(&mut self, now: Time, kind: &Kind, key: &ChildKey) {
        let tests = &mut self.state.of(kind).tests;
        if tests.subject.as_ref() == Some(key) {
            tests.end_in_vain(now);
        }
    }

    /// Declines a child whose `init` has failed here while it runs on another member.
    pub(in super::super) fn decline_unprepared(&mut self, cx: &mut Context, key: &ChildKey, error: &str) {
        let Some(desired) = self.table.record(key) else { return };
        let version = desired.dot;
        let kind = desired.value.spec.kind.clone();
        self.fail_test(cx.now(), &kind, key);
        self.decline_idle_for_now(cx, key, error);
        self.state.of(&kind).set_verdict(key, version, Attribution::Node);
    }

    fn count_failure(&mut self, now: Time, key: &ChildKey) -> Option<Failure> {
        let run = self.table.run_mut(key)?;
        let has_worked = run.phase() == Phase::Running && now.since(run.started()) >= WORKS_AFTER;
        let (count, since) = run.count_failure(now, has_worked);
        let spec = run.spec().clone();
        if has_worked {
            // Whatever was wrong with the child is over, so this failure begins a new case.
            self.state.of(&spec.kind).cases.remove(key);
        }
        Some(Failure { spec, version: run.version(), began: run.started(), count, since, was_up: run.was_up() })
    }

    /// Whether a child has also failed on another member that is not known to be at fault itself. It would keep moving otherwise.
    fn is_childs_fault(&mut self, cx: &Context, key: &ChildKey, failure: &Failure) -> bool {
        let kind = &failure.spec.kind;
        let is_blameless = |member: InstanceId| {
            let is_blamed =
                self.roster.get(member).is_some_and(|member| member.record.host_blame(kind) == HostBlame::Confirmed);
            !is_blamed && !share_new_version(self.roster, [self.table.me(), member], &failure.spec)
        };
        let record = self.state.of(kind);
        if let Some(Attribution::Child { other, .. }) = record.verdict(cx.now(), key, failure.version)
            && is_blameless(*other)
        {
            return true;
        }

        // A decline without a try says more about that member than about the child.
        let mut tried = self.table.declines(key, failure.version).filter(|(_, claim)| claim.restarts > 0);
        let Some((other, _)) = tried.find(|(member, _)| is_blameless(*member)) else { return false };
        record.set_verdict(key, failure.version, Attribution::Child { other, since: cx.now() });
        true
    }

    /// Whether another member has shown that the kind works, since a child began to fail here.
    fn works_elsewhere(&mut self, now: Time, failure: &Failure) -> bool {
        let kind = &failure.spec.kind;
        let record = self.state.of(kind);
        // Most failures are single ones, and must not cost a walk over the table.
        if record.has_started && failure.count < 2 {
            return false;
        }
        record.witnesses.update(now, self.table, self.roster.len(), kind, WORKS_AFTER);
        if record.has_started {
            record.witnesses.has_stayed_up(now, failure.since, WORKS_AFTER)
        } else {
            // A new host has taken running children over. They should not be down for 30 s to find out what it lacks.
            record.witnesses.were_up_at(failure.began)
        }
    }

    /// Whether no child of a kind is on another member, and none works here. Only a move can then show whether this node is at fault.
    fn lacks_evidence(&mut self, cx: &Context, kind: &Kind) -> bool {
        self.state.of(kind).witnesses.are_lacking()
            && !self.works_here(cx.now(), kind)
            && cx.obeys(Rule::LoneChildrenAreTried)
    }

    /// Whether several children of a kind keep failing here, and none works. One alone may be faulty itself.
    fn fails_as_a_kind(&mut self, now: Time, kind: &Kind) -> bool {
        if self.works_here(now, kind) {
            return false;
        }
        let record = self.state.of(kind);
        let mut children = record.passed_on().count();
        let mut failures = if children > 0 { FAILURES_MAX } else { 0 };
        for (key, run) in self.table.runs().filter(|(_, run)| run.spec().kind == *kind && run.failures() > 0) {
            if !matches!(record.verdict(now, key, run.version()), Some(Attribution::Child { .. })) {
                children += 1;
                failures = failures.saturating_add(run.failures());
            }
        }
        children >= 2 && failures >= FAILURES_MAX
    }

    /// Whether any run of a kind works on this node.
    pub(super) fn works_here(&mut self, now: Time, kind: &Kind) -> bool {
        let record = self.state.of(kind);
        if record.worked_at.is_some_and(|at| now.since(at) < WORKS_CACHED_FOR) {
            return true;
        }
        let has_working = self.table.runs().any(|(_, run)| run.spec().kind == *kind && works(now, run));
        if has_working {
            record.worked_at = Some(now);
        }
        has_working
    }

    /// Whether another member may own a child, and is not known to have the same fault as this node.
    pub(super) fn has_fitter_owner(&self, key: &ChildKey, spec: &Spec, version: Dot) -> bool {
        match self.state.cause(&spec.kind) {
            Some(Cause::Store) => self.owners().next_with_store(key, spec, version).is_some(),
            Some(Cause::Runs { .. }) | None => self.owners().has_other_owner(key, spec, version),
        }
    }
}
