//! Ends one of two runs of a child, as after a partition.
//!
//! [`resolve`] decides which run stays. This file collects the facts for that, measures how long the child has run twice, and acts.

use std::time::Duration;

use super::safety::duplicate::{OwnRun, Rank, Resolution, resolve};
use super::{Decisions, Runner, expected};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::scope::table::{Round, Run};
use crate::proto::{InstanceId, Rule};
use crate::spec::Restart;
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Stops or defends the run of a child if another member claims the child too.
    pub(super) fn resolve_duplicate(&mut self, cx: &mut Context, key: &ChildKey) {
        if !self.table.is_claimed_elsewhere(key) {
            if let Some(history) = self.table.run_mut(key).and_then(|run| run.past_mut()) {
                history.duplicate_since = None;
            }
            return;
        }

        self.note_duplicate(cx, key);
        let Some(run) = expected(self.table.run(key)) else { return };
        match self.decisions().resolution(cx, key, run) {
            Resolution::YieldTo(later) => {
                cx.count().yields += 1;
                self.stop_run(cx, key, StopReason::Superseded { by: Some(self.roster.display_name(later)) });
            }
            Resolution::GiveUp => self.end_run(cx, key),
            Resolution::Challenge => self.challenge(cx, key),
            Resolution::Keep => {}
        }
    }

    /// Records since when a child has run twice, for the event and the metrics that follow the end of this run.
    fn note_duplicate(&mut self, cx: &mut Context, key: &ChildKey) {
        let is_owner = self.table.is_owner(key);
        let since_ms = self.decisions().duplicate_claims(cx, key).map(|(_, claim)| claim.since_ms).min();
        if let Some(since_ms) = since_ms
            && let Some(run) = self.table.run_mut(key).filter(|run| run.duplicate_since().is_none())
        {
            if is_owner {
                cx.count().claim_conflicts += 1;
            }
            // The other member's clock may be wrong, so the duplicate counts as no older than this run.
            let ago = Duration::from_millis(cx.wall_ms().saturating_sub(since_ms));
            run.history().duplicate_since = Some((cx.now() - ago).max(run.started()));
        }
    }

    /// Asks the members that claim a child that runs here, and that this node owns, until they have stopped it.
    fn challenge(&mut self, cx: &mut Context, key: &ChildKey) {
        self.state.rounds = self.state.rounds.wrapping_add(1);
        let number = self.state.rounds;
        let Some(version) = expected(self.table.record(key)).map(|record| record.dot) else { return };
        if self.table.run(key).is_some_and(|run| !run.is_challenging()) {
            cx.count().claimer_stop_rounds += 1;
            self.table.set_challenge(key, Some(Round::new(number, version)));
            self.ask(cx, key, number);
        }
    }
}

impl Decisions<'_> {
    fn resolution(&self, cx: &Context, key: &ChildKey, run: &Run) -> Resolution {
        let own = OwnRun {
            rank: Rank { epoch: run.epoch(), instance: self.table.me() },
            phase: run.phase(),
            is_owner: self.table.is_owner(key),
            is_temporary: run.spec().restart == Restart::Temporary,
            is_start_waiting: run.waiting_start().is_some(),
            is_kind_unproven: !self.state.fitness.has_started(&run.spec().kind),
        };
        let up = self.duplicate_claims(cx, key).filter(|(_, claim)| claim.state == ClaimState::Running);
        let up = Vec::from_iter(up.map(|(instance, claim)| Rank { epoch: claim.epoch, instance }));
        resolve(own, &up, cx.rules())
    }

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
