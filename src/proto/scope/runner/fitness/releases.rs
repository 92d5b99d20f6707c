//! What a node of a new service version does so that the check of a rollout judges that version rightly.
//!
//! The check reads claims, which show only the present. So this node publishes which kinds have worked here, because a later outage must
//! not take that back. And it tries again what it has declined, because that failure may have been an outage too.

use super::record::{WORKS_AFTER, never_moves_back};
use super::{Decline, Fitness};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, LoadFailure};
use crate::proto::scope::table::{Phase, Stall};
use crate::proto::{Rule, Time};
use crate::spec::Kind;

impl Fitness<'_> {
    /// Returns the decline of a child whose run has failed after it could not read its saved state, if another version may be able to.
    pub(in super::super) fn fall_back_to_other_version(&mut self, cx: &Context, key: &ChildKey) -> Option<Decline> {
        let run = self.table.run(key)?;
        let spec = run.spec();
        let failure = run.failed_load()?;
        let has_other_version = match failure {
            // Restarts would keep the callers of an on-demand child waiting, and end with its removal.
            LoadFailure::Unreadable(_) => spec.is_on_demand() && self.roster.may_fall_back(self.table.me(), spec),
            LoadFailure::Newer(_) => self.roster.has_other_version_for(spec),
        };
        if !has_other_version || cx.lacks(Rule::UnreadableActorsFallBack) {
            return None;
        }
        let error = failure.error().clone();
        self.note_unreadable_state(cx.now(), key);
        Some(Decline(error))
    }

    /// Marks a run that has just started as stalled, if it retries work that has failed here. A periodic job would otherwise pass its test
    /// merely by waiting for its next tick.
    pub(in super::super) fn stall_if_retried(&mut self, key: &ChildKey, kind: &Kind) {
        let Some(record) = self.state.kinds.get(kind).filter(|record| record.reports_progress) else { return };
        if record.tests.subject.as_ref() == Some(key)
            && let Some(error) = &record.tests.retried_error
            && let Some(run) = self.table.run_mut(key)
        {
            run.history().stall = Some(Stall::Retried(error.clone()));
        }
    }

    /// Notes that a run ends or is told to stop, which may prove its kind. A run that reports its progress proves its kind only by that.
    pub(in super::super) fn note_end_of_run(&mut self, now: Time, key: &ChildKey) {
        let Some(run) = self.table.run(key).filter(|run| run.phase() == Phase::Running) else {
            return;
        };
        let reports_progress = self.state.kinds.get(&run.spec().kind).is_some_and(|record| record.reports_progress);
        if !reports_progress {
            self.note_worked(now, key);
        }
    }

    /// Notes that a child works here, which proves its kind if the run has been up for long enough. One early success does not, because
    /// the next tick may fail. A child that is on demand proves little, because it may have had no saved state to read.
    pub(super) fn note_worked(&mut self, now: Time, key: &ChildKey) {
        let Some(run) = self.table.run(key).filter(|run| now.since(run.started()) >= WORKS_AFTER) else { return };
        let spec = run.spec();
        let fitness = &mut *self.state;
        if !spec.is_on_demand()
            && !fitness.proven.contains(&spec.kind)
            && self.roster.may_fall_back(self.table.me(), spec)
        {
            fitness.proven.insert(spec.kind.clone());
            fitness.has_blame_changed = true;
        }
    }

    /// Whether this node has the version that is being deployed, and has declined only children that no ordinary test may stop, one of
    /// which runs on an older version. Those declines are what halts the update, so they must not end merely because time has passed.
    pub(super) fn halts_rollout(&self, kind: &Kind) -> bool {
        let Some(record) = self.state.kinds.get(kind) else { return false };
        let mut runs_on_older = false;
        for key in &record.declined {
            let Some(desired) = self.table.live(key) else { continue };
            let spec = &desired.value.spec;
            if record.may_test(spec) || !self.roster.may_fall_back(self.table.me(), spec) {
                return false;
            }
            runs_on_older |= self.table.up_elsewhere(key).is_some_and(|other| !self.roster.may_fall_back(other, spec));
        }
        runs_on_older && !self.state.proven.contains(kind)
    }

    /// Takes one of the children back whose declines [halt a rollout](Self::halts_rollout), although that interrupts the child.
    /// Returns `false` if none may move.
    pub(super) fn retry_for_rollout(&mut self, cx: &mut Context, kind: &Kind) -> bool {
        let now = cx.now();
        let record = self.state.of(kind);
        let may_move = |key: &&ChildKey| {
            let is_movable = self.table.live(key).is_some_and(|desired| !never_moves_back(&desired.value.spec));
            let is_up = self.table.up_elsewhere(key).is_some();
            is_movable && is_up && !record.lacks_retries && cx.obeys(Rule::NewVersionsTryAgain)
        };
        let movable = Vec::from_iter(record.declined.iter().filter(may_move).cloned());
        // Each test takes another child, in case one of them fails here for a reason of its own.
        let Some(key) = movable.get(record.tests.failed as usize % movable.len().max(1)) else { return false };

        let decline = self.table.claim(key, self.table.me()).and_then(|claim| claim.value.claim());
        record.tests.begin(now, key);
        record.tests.retried_error = decline.and_then(Claim::shown_text);
        record.cases.remove(key);
        self.withdraw_decline(cx, key);
        self.table.mark(key);
        true
    }
}
