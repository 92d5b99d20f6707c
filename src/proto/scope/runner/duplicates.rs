//! Ends one of two runs of a child, as after a partition.
//!
//! The run with the lower epoch stops by itself. If the owner runs the child too, it also asks the other member until that has stopped.

use std::time::Duration;

use super::{Decisions, Runner};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::scope::table::{Phase, Round, Run, StartWait};
use crate::proto::{InstanceId, Rule};
use crate::spec::Restart;
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Decides which run stays if another member claims a child that runs here.
    pub(super) fn resolve_duplicate(&mut self, cx: &mut Context, key: &ChildKey) {
        if !self.table.is_claimed_elsewhere(key) {
            if let Some(history) = self.table.run_mut(key).and_then(|run| run.past_mut()) {
                history.duplicate_since = None;
            }
            return;
        }

        let is_owner = self.table.is_owner(key);
        let since_ms = self.decisions().duplicate_claims(cx, key).map(|(_, claim)| claim.since_ms).min();
        let Some(run) = self.table.run_mut(key) else { return };
        if let Some(since_ms) = since_ms
            && run.duplicate_since().is_none()
        {
            if is_owner {
                cx.count().claim_conflicts += 1;
            }
            // The other member's clock may be wrong, so the duplicate counts as no older than this run.
            let ago = Duration::from_millis(cx.wall_ms().saturating_sub(since_ms));
            run.history().duplicate_since = Some((cx.now() - ago).max(run.started()));
        }

        // A temporary child is not challenged, so its lock stays with the node that runs it.
        let is_waiting_temporary = run.spec().restart == Restart::Temporary && run.waiting_start().is_some();
        let phase = run.phase();
        // Only the owner can have the other run stopped, and it may never ask: for example, if its own starts fail.
        let awaits_foreign_lock =
            phase == Phase::Waiting(Some(StartWait::Store)) && !is_owner && cx.obeys(Rule::OnlyOwnersAwaitHeldLocks);
        let waits_in_vain = is_waiting_temporary || awaits_foreign_lock;
        let restart = run.spec().restart;
        let mine = (run.epoch(), self.table.me());
        let decisions = self.decisions();
        let running = || decisions.duplicate_claims(cx, key).filter(|(_, claim)| claim.state == ClaimState::Running);
        let is_later = |(instance, claim): &(InstanceId, &Claim)| (claim.epoch, *instance) > mine;
        let later = running().find(is_later).map(|(instance, _)| instance);
        if let Some(later) = later
            && !phase.is_waiting()
            && cx.obeys(Rule::YieldToLaterRun)
        {
            // The epoch of this run may be fenced off already, so the later run stays until the owner starts a still later one. Even a
            // temporary child yields to a run that exists, or both would stay.
            cx.count().yields += 1;
            self.stop_run(cx, key, StopReason::Superseded { by: Some(self.roster.display_name(later)) });
        } else if running().next().is_some() && (decisions.would_fail_again(key) || waits_in_vain) {
            // The child is up elsewhere and not here, so giving it up interrupts nothing.
            self.end_run(cx, key);
        } else if is_owner && restart != Restart::Temporary && cx.obeys(Rule::Challenge) {
            self.challenge(cx, key);
        }
    }

    /// Asks the members that claim a child that runs here, and that this node owns, until they have stopped it.
    fn challenge(&mut self, cx: &mut Context, key: &ChildKey) {
        self.state.rounds = self.state.rounds.wrapping_add(1);
        let number = self.state.rounds;
        let Some(version) = self.table.record(key).map(|record| record.dot) else { return };
        if self.table.run(key).is_some_and(|run| !run.is_challenging()) {
            cx.count().claimer_stop_rounds += 1;
            self.table.set_challenge(key, Some(Round::new(number, version)));
            self.ask(cx, key, number);
        }
    }
}

impl Decisions<'_> {
    /// Returns the claims of other members whose runs may exist beside the one here.
    ///
    /// A member that has permitted this run had ended its own by then. Gossip may bring any claim of that earlier run only afterwards, and
    /// before its release.
    pub(super) fn duplicate_claims(&self, cx: &Context, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> {
        let run = self.table.run(key).filter(|_| cx.obeys(Rule::EndedRunsAreNoDuplicates));
        let confirmation = run.and_then(Run::confirmation);
        self.table.foreign_claims(key).filter(move |(instance, claim)| {
            let Some(confirmation) = confirmation else { return true };
            // A member that has come up since, for example after a partition, was not asked.
            let was_asked = cx.has_been_active_since(*instance, confirmation.at);
            let has_permitted = was_asked && !confirmation.missing.contains(instance);
            !has_permitted || claim.epoch > confirmation.last_epoch
        })
    }
}
