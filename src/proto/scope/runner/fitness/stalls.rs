//! Moves a child whose run stays up while its attempts at its work fail, such as a lister whose query fails on this node.
//!
//! Such a run must not end with each failure, because it would answer no calls during its backoffs. So it reports its [`Progress`], and
//! its claim says while it is *stalled*. A stalled run is no evidence that its kind works, neither for other nodes nor for a rollout.
//!
//! The child goes to one member after another, and stays on the last one that has not declined it. Unlike failed runs, that never leads
//! to blame on a host: an outage of a few seconds would be blamed on every member that the child has passed meanwhile.

use std::sync::Arc;

use super::Fitness;
use super::record::{Attribution, FAILURES_MAX};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimWait};
use crate::proto::scope::table::Stall;
use crate::proto::{Progress, Rule};
use crate::spec::Kind;
use crate::status::reasons::StopReason;

impl Fitness<'_> {
    /// Records what a running child reports about an attempt. Returns a reason if the run has to be stopped, to go to another member.
    #[must_use]
    pub(in super::super) fn judge_progress(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        progress: Progress,
    ) -> Option<StopReason> {
        let run = self.table.run_mut(key)?;
        self.state.of(&run.spec().kind).reports_progress = true;
        match progress {
            Progress::Began | Progress::Withdrawn => {}
            Progress::Scheduled { has_retries } => self.state.of(&run.spec().kind).lacks_retries = !has_retries,
            Progress::Made => {
                run.end_failures();
                self.claims().set_stall(cx, key, None);
                self.note_worked(cx.now(), key);
            }
            Progress::Unproven => self.claims().set_stall(cx, key, Some(Stall::Unproven)),
            Progress::Failed(error) => {
                run.count_failure(cx.now(), false);
                self.claims().set_stall(cx, key, Some(Stall::Failed(error.clone())));
                return self.give_up_if_failing(cx, key, error);
            }
        }
        None
    }

    /// Gives a run up whose attempts keep failing, if some member has not tried the child. Returns the reason for its stop.
    fn give_up_if_failing(&mut self, cx: &Context, key: &ChildKey, error: Arc<str>) -> Option<StopReason> {
        let run = self.table.run(key)?;
        let next = self.owners().next_other(key, run.spec(), run.version());
        let tests = &mut self.state.of(&run.spec().kind).tests;
        // The attempts before the test have failed here already, so one more is enough.
        let is_test = tests.subject.as_ref() == Some(key);
        if !is_test && run.failures() < FAILURES_MAX || cx.lacks(Rule::StalledChildrenMove) {
            return None;
        }
        let Some(next) = next else {
            if is_test {
                tests.end_in_vain(cx.now());
            }
            return None;
        };

        let history = self.table.run_mut(key)?.history();
        history.is_given_up = true;
        history.last_error = Some(error);
        Some(StopReason::Moved { to: self.roster.display_name(next) })
    }

    /// Takes the place of a test if a child that this node has declined is stalled on another member, and returns whether one is.
    ///
    /// This node may have declined the child in an outage of all nodes, and may be the only one that has recovered. So it withdraws its
    /// decline after a while, and the other member passes the child on at its next failure. If the decline `halts_rollout`, a run that
    /// has merely not proved itself yet is no reason for that.
    pub(super) fn review_stalled(&mut self, cx: &mut Context, kind: &Kind, halts_rollout: bool) -> bool {
        let record = self.state.of(kind);
        let counts =
            |claim: &Claim| claim.is_stalled() && (!halts_rollout || claim.wait() != Some(&ClaimWait::FirstAttempt));
        let is_stalled = |key: &&ChildKey| self.table.foreign_claims(key).any(|(_, claim)| counts(claim));
        let stalled: Vec<ChildKey> = record.declined.iter().filter(is_stalled).cloned().collect();
        if stalled.is_empty() {
            return false;
        }

        // Calls wait while a lister moves, so it rests for long. A periodic job loses a tick for each period that it stays.
        let is_due = kind.lister_name().is_none() || record.tests.is_pause_longest();
        record.tests.end_in_vain(cx.now());
        if !is_due {
            return true;
        }
        for key in &stalled {
            // The verdict keeps this node from interrupting an attempt that is under way there.
            if let Some(desired) = self.table.live(key) {
                self.state.of(kind).set_verdict(key, desired.dot, Attribution::Node);
            }
            self.withdraw_decline(cx, key);
        }
        true
    }
}
