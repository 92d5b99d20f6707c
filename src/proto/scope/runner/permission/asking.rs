//! Ask before start: the owner of a child asks every active member, and starts the child only when all have answered Free.
//!
//! New children, moves, failover, drains and the end of a partition all use this one mechanism. Claims are only hints here; safety rests
//! on the answers. This file collects them, and [`may_start`] decides whether they are enough.

use crate::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, OwnedKey};
use crate::proto::scope::runner::safety::start::{Absence, Leniency, StartPermit, Tally, may_start};
use crate::proto::scope::runner::{Decisions, Permissions, Runner};
use crate::proto::scope::table::{Round, Run, Skip, Slot, StartWait};
use crate::proto::wire::{Answer, Fate, Verdict};
use crate::proto::{Identity, InstanceId, Rule, Time};

/// Returns a round as it stands now.
pub(in super::super) fn tally<'a>(cx: &'a Context, round: &'a Round) -> Tally<'a, impl Iterator<Item = InstanceId>> {
    let others = cx.membership().active().keys().copied();
    Tally { round, others, size: cx.size(), now: cx.now(), ask_ttl: cx.config().profile.ask_ttl() }
}

impl Runner<'_> {
    /// Begins a new round for a child. The permissions of an earlier round are void. A `waiting_run` continues after the round.
    pub(in super::super) fn begin_round(&mut self, cx: &mut Context, key: &ChildKey, waiting_run: Option<Box<Run>>) {
        let is_queued = self.table.round(key).is_some_and(Round::is_queued);
        let Some(round) = self.permissions().new_round(cx, key, waiting_run) else { return };
        let number = round.number;
        // A round that has a slot must not queue behind rounds that wait for one.
        let may_ask = round.is_counted || matches!(round.slot, Slot::Taken { .. } | Slot::Extra);
        let unasked = StartPermit::for_mutant(tally(cx, &round), cx.rules());
        self.table.set_round(key, round);
        if let Some(permit) = unasked {
            self.start_run(cx, key, permit);
        } else if may_ask {
            if !self.permissions().requeue_if_crowded(cx, key) {
                self.ask(cx, key, number);
            }
        } else if !is_queued {
            self.state.ask_queue.push(key);
        }
    }

    /// Voids all permissions, after a pause of the process or a change of this node's identity.
    pub(crate) fn void_rounds(&mut self, cx: &mut Context) {
        self.state.suspend_skips(cx.now());
        self.permissions().expire_permissions();
        for key in self.table.waiting() {
            self.begin_round(cx, &key, None);
        }
    }

    /// Voids the rounds that lack the Free of a member that is down. That member may have known something that changes the result.
    pub(crate) fn members_down(&mut self, cx: &mut Context, down: &OrdSet<InstanceId>) {
        for member in down {
            self.state.skipping.forget(*member);
        }
        for key in self.table.waiting() {
            let Some(round) = self.table.any_round_mut(&key) else { continue };
            let is_void = down.iter().any(|instance| round.lacks_free(*instance, cx.now()));
            if is_void && cx.obeys(Rule::DownVoidsRound) {
                self.begin_round(cx, &key, None);
            } else {
                self.try_to_start(cx, &key, false);
            }
        }
    }

    /// Gives up starting a child here.
    pub(in super::super) fn stop_waiting(&mut self, cx: &mut Context, key: &ChildKey) {
        self.permissions().drop_prepared(cx, key);
        self.permissions().end_round(cx, key);
        if let Some(mut round) = self.table.take_round(key) {
            if round.attempt > 0 {
                self.state.ended_rounds.insert(&round);
            }
            self.state.end_downtime(cx, self.table, key, &mut round.downtime);
            if let Some(run) = &round.waiting_run {
                self.release_run(cx, key, run);
            }
        }
        self.permissions().update_parking(cx, key);
    }

    /// Handles the timer for the next attempt of a round.
    pub(crate) fn next_attempt(&mut self, cx: &mut Context, key: &ChildKey, number: u32) {
        let Some(round) = self.table.any_round_mut(key).filter(|round| round.number == number) else { return };
        round.has_timer = false;
        if round.slot != Slot::Awaited && !self.permissions().requeue_if_crowded(cx, key) {
            self.ask(cx, key, number);
        }
    }

    /// Starts the child if no permission is missing, and otherwise asks for the missing ones.
    pub(in super::super) fn ask(&mut self, cx: &mut Context, key: &ChildKey, number: u32) {
        let Some(round) = self.table.any_round_mut(key).filter(|round| round.number == number) else { return };
        // A member that has been silent is still asked once for this child, because it may answer by now.
        let may_excuse = round.attempt > 0;
        let targets = if self.table.round(key).is_some() {
            if self.try_to_start(cx, key, may_excuse) {
                return;
            }
            if self.permissions().waits_for_slot(key) {
                return;
            }
            // The round pauses while the child's old node is busy sending other states to this node.
            if self.permissions().park_round(cx, key) {
                return;
            }
            self.permissions().choose_targets(cx, key)
        } else if self.table.is_claimed_elsewhere(key) {
            self.permissions().claimers(cx, key)
        } else {
            self.table.set_challenge(key, None);
            return;
        };
        if self.permissions().waits_for_slot(key) {
            return;
        }

        self.permissions().send_asks(cx, key, &targets);
        self.permissions().plan_next_attempt(cx, key);
    }

    /// Starts the child if the members have permitted that, and the start has nothing else to wait for. Returns whether the round is
    /// over.
    pub(in super::super) fn try_to_start(&mut self, cx: &mut Context, key: &ChildKey, may_excuse: bool) -> bool {
        // An earlier timer or message of the same input has removed the child. Reconciliation ends the round.
        if self.table.round(key).is_some() && self.table.live(key).is_none() {
            return true;
        }
        let Some(permit) = self.permissions().check_answers(cx, key, may_excuse) else { return false };
        let wait = self.pass_waits(cx, key, StartWait::BEFORE_STARTING, None);
        if wait.is_some() {
            return false;
        }
        self.permissions().note_exceptions(cx, key, &permit);
        self.start_run(cx, key, permit);
        true
    }

    /// Handles the verdict of a member whose own members are all known here.
    pub(crate) fn handle_verdict(&mut self, cx: &mut Context, from: InstanceId, answer: &Answer) {
        let key = &answer.key;
        self.permissions().note_answer(cx, from, answer);
        if answer.verdict == Verdict::Busy {
            // A member that answers Busy may still run the child, so the downtime counts only from its last such answer.
            if let Some(round) = self.table.round_mut(key) {
                self.state.downtimes.end(&mut round.downtime, cx.now());
                self.state.downtimes.begin(&mut round.downtime, cx.now());
            }
            return;
        }
        if self.is_overtaken(from, answer) && cx.obeys(Rule::OvertakenFreesAreIgnored) {
            return;
        }
        let is_counted = self.permissions().add_free(cx, from, answer);
        if !is_counted {
            return;
        }

        self.void_claim(cx, key, from);
        let is_claimed = self.table.is_claimed_elsewhere(key);
        if let Some(round) = self.table.round_mut(key) {
            if !is_claimed {
                self.state.downtimes.begin(&mut round.downtime, cx.now());
            }
            if !self.try_to_start(cx, key, false) {
                self.permissions().ask_claimers_last(cx, key);
                self.permissions().plan_skip(cx, answer);
            }
        } else if !is_claimed {
            self.table.set_challenge(key, None);
        }
    }

    /// Whether a member has begun a run since it answered Free, as it may if it has declared this node down. An answer has the highest run
    /// number that its sender knew.
    fn is_overtaken(&self, member: InstanceId, answer: &Answer) -> bool {
        let Some(claim) = self.table.claim(&answer.key, member).and_then(|record| record.value.claim()) else {
            return false;
        };
        let is_comparable = answer.fate == Fate::Fine && claim.version == answer.asked;
        is_comparable && claim.is_live() && !claim.is_waiting_to_start() && claim.epoch.run > answer.run
    }

    /// Removes the claim of a member that has answered Free.
    fn void_claim(&mut self, cx: &mut Context, key: &ChildKey, member: InstanceId) {
        let Some(record) = self.table.claim(key, member) else { return };
        let is_live = record.value.claim().is_some_and(|claim| claim.is_live());
        // The release of the claim may have been lost, and a stale claim must not hold up the child.
        if !is_live || cx.lacks(Rule::ClaimsAreHints) {
            return;
        }

        let dot = record.dot;
        if let Some(round) = self.table.any_round_mut(key) {
            round.predecessor = Some(member);
        }
        let owned = OwnedKey::claim(key, member);
        let Some(removed) = self.table.void_claim(&owned, dot) else { return };
        if let Some(claim) = removed.value.claim() {
            self.writer().claim_removed(cx, &owned, key, claim);
        }
    }
}

impl Permissions<'_> {
    /// Returns the permit to start a child, if its round has the answers for that. With `may_excuse`, each member has been asked for it.
    fn check_answers(&mut self, cx: &mut Context, key: &ChildKey, may_excuse: bool) -> Option<StartPermit> {
        let round = self.table.round_mut(key)?;
        // This runs after every answer, so the usual case must not cost a pass over all members.
        if round.frees_len() < cx.membership().active().len() && !may_excuse {
            return None;
        }
        // Expired answers are removed so that their members are counted as missing, and are asked again.
        let expired = round.expire_frees(cx.now());
        cx.count().frees_expired += expired as u64;
        // The release of a claim may have been lost, so a start that waited for it might never happen.
        if cx.lacks(Rule::ClaimsAreHints) && self.table.is_claimed_elsewhere(key) {
            return None;
        }

        let leniency = if !may_excuse {
            Leniency::Strict
        } else if self.may_skip_any(cx, key) {
            Leniency::ExcusesAndSkips
        } else {
            Leniency::Excuses
        };
        let absence_of = |member| {
            let is_skippable = leniency == Leniency::ExcusesAndSkips && self.may_skip(cx, key, member);
            Absence { is_skippable, ..self.absence_of(cx, key, member) }
        };
        may_start(tally(cx, self.table.round(key)?), leniency, absence_of, cx.rules())
    }

    /// Returns what is known about a member whose Free is missing, in a round that skips no member.
    fn absence_of(&self, cx: &Context, key: &ChildKey, member: InstanceId) -> Absence {
        Absence {
            is_silent: cx.is_silent(cx.unanswered(), member),
            claims_child: self.table.foreign_claims(key).any(|(claimer, _)| claimer == member),
            sends_state: self.states.awaits_state_from(cx, key, member),
            is_skippable: false,
            may_own: self.roster.may_own(self.table, key, member),
        }
    }

    /// Whether a child may start without the answers of these members, because they are silent.
    pub(super) fn are_excused(
        &self,
        cx: &Context,
        key: &ChildKey,
        mut members: impl Iterator<Item = InstanceId>,
    ) -> bool {
        members.all(|member| self.absence_of(cx, key, member).is_excused())
    }

    /// Adds a Free to its round. Returns `false` if the round is over or the answer has expired.
    fn add_free(&mut self, cx: &mut Context, from: InstanceId, answer: &Answer) -> bool {
        // A Free from an earlier round says nothing about a run that has started since.
        let is_bound = cx.obeys(Rule::AnswersBoundToRound);
        let Some(round) = self.table.any_round_mut(&answer.key) else { return false };
        if is_bound && round.number != answer.round {
            return false;
        }
        let sent = match round.attempts().sent_at(answer.attempt) {
            Some(sent) => sent,
            None if is_bound => return false,
            None => cx.now(),
        };

        // A Free expires before this node can be declared down, so that it can't permit a child that others have taken over.
        let expires = cx.obeys(Rule::FreeExpires);
        let until = if expires { sent + cx.config().profile.ask_ttl() } else { Time::from_nanos(u64::MAX) };
        let is_late = until <= cx.now();
        // A late answer is measured too, or Asks would be repeated faster than the members can answer them. But if others have
        // answered in time, the load is not the cause, and their permissions must be renewed before they expire.
        if !is_late || round.frees_len() == 0 && cx.obeys(Rule::LateAnswersUpdateRoundTrip) {
            cx.note_round_trip(sent);
        }
        if is_late {
            cx.count().frees_expired += 1;
        } else {
            round.add_free(from, until);
        }
        !is_late
    }

    /// Records that a round ends although answers are missing. They may still arrive.
    fn note_exceptions(&mut self, cx: &mut Context, key: &ChildKey, permit: &StartPermit) {
        let grounds = permit.grounds();
        if grounds.skipped > 0 {
            cx.count().starts_with_skips += 1;
        }
        let lacks_answers = grounds.skipped > 0 || !grounds.silent.is_empty();
        if lacks_answers && let Some(round) = self.table.round(key) {
            self.state.ended_rounds.insert(round);
        }
    }

    /// Returns the next round for a child. It takes over all that an earlier round holds, apart from the answers: its place in the queue,
    /// its slot and its waiting run.
    fn new_round(&mut self, cx: &mut Context, key: &ChildKey, waiting_run: Option<Box<Run>>) -> Option<Round> {
        let version = self.table.record(key)?.dot;
        self.state.rounds = self.state.rounds.wrapping_add(1);
        let mut round = Round::new(self.state.rounds, version);
        round.waiting_run = waiting_run;
        if let Some(run) = &mut round.waiting_run {
            round.predecessor = run.predecessor();
            round.downtime = std::mem::take(run.downtime_mut());
        }

        if let Some(void) = self.table.round_mut(key) {
            cx.count().rounds_voided += 1;
            if void.attempt > 0 {
                self.state.ended_rounds.insert(void);
            }
            round.is_repeated = void.is_repeated || void.attempt > 0;
            round.is_counted = void.is_counted;
            if void.version == version && void.skip == Skip::Never {
                round.skip = Skip::Never;
            }
            round.waiting_run = void.waiting_run.take();
            round.downtime = std::mem::take(&mut void.downtime);
            round.slot = match void.slot {
                Slot::Taken { .. } => Slot::Taken { since: 0 },
                slot => slot,
            };
        }
        // While another member runs the child, the round is no downtime.
        if !self.table.is_claimed_elsewhere(key) {
            self.state.downtimes.begin(&mut round.downtime, cx.now());
        }
        Some(round)
    }

    /// Asks a new member in all rounds that have begun to ask. Permissions that lack its answer expire.
    pub(crate) fn member_up(&mut self, cx: &mut Context, member: Identity) {
        self.state.skipping.member_up(member.instance);
        self.expire_permissions();
        for key in self.table.waiting() {
            if self.table.round(&key).is_some_and(|round| round.attempt > 0) {
                self.send_asks(cx, &key, &[member]);
            }
        }
    }

    /// Releases what a round holds.
    pub(in super::super) fn end_round(&mut self, cx: &mut Context, key: &ChildKey) {
        self.stop_counting(key);
        self.return_slot(cx, key);
    }

    /// Discards a member's Free, because it holds a version that has replaced the one asked for.
    pub(crate) fn void_free(&mut self, from: InstanceId, answer: &Answer) {
        if let Some(round) = self.table.any_round_mut(&answer.key).filter(|round| round.number == answer.round) {
            round.void_free(from);
        }
    }
}

impl Decisions<'_> {
    /// Returns the active members whose Free is missing in the round of a child, or has expired.
    pub(in super::super) fn unpermitting(self, cx: &Context, key: &ChildKey) -> impl Iterator<Item = InstanceId> {
        let round = self.table.round(key);
        let is_missing = move |member: &InstanceId| round.is_some_and(|round| round.lacks_free(*member, cx.now()));
        cx.membership().active().keys().copied().filter(is_missing)
    }

    /// Whether there are other members, and the round of a child has the Free of none of them.
    pub(in super::super) fn is_unanswered(self, cx: &Context, key: &ChildKey) -> bool {
        let members = cx.membership().active().len();
        members > 0 && self.unpermitting(cx, key).count() == members
    }
}
