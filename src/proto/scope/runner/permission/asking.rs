//! Ask before start: the owner of a child asks every active member, and starts the child only when all have answered Free.
//!
//! New children, moves, failover, drains and the end of a partition all use this one mechanism. Claims are only hints here; safety rests
//! on the answers.

use std::time::Duration;

use smallvec::SmallVec;

use crate::proto::base::instance_set::InstanceSet;
use crate::proto::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, OwnedKey};
use crate::proto::scope::delivery::RELAY_FROM_ATTEMPT;
use crate::proto::scope::runner::{Permissions, Runner};
use crate::proto::scope::table::{Round, Run, Skip, Slot};
use crate::proto::wire::{Answer, Ask, INLINE_SPEC_BYTES_MAX, ScopeMessage, Verdict};
use crate::proto::{Identity, InstanceId, Rule, Site, Time};
use crate::status::{Event, SilentMember};

/// With more missing answers than this, the claimers are not looked up after each answer. There is nearly always none.
const CLAIMERS_MAX: usize = 8;
/// A round that has asked more often is not waiting for a busy member, and no longer counts towards the limit.
const COUNTED_ATTEMPTS_MAX: u32 = 6;
/// A short `confirm_timeout` does not hasten the second attempt beyond this, which is a round trip on any link.
const FIRST_RETRY_MIN: Duration = Duration::from_millis(600);

impl Runner<'_> {
    /// Begins a new round for a child. The permissions of an earlier round are void.
    pub(in super::super) fn begin_round(&mut self, cx: &mut Context, key: &ChildKey) {
        self.begin_round_for(cx, key, None);
    }

    /// Like [`begin_round`](Self::begin_round), for a run that has waited and continues after the round.
    pub(in super::super) fn begin_round_for(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        waiting_run: Option<Box<Run>>,
    ) {
        let Some(version) = self.table.record(key).map(|record| record.dot) else { return };
        self.state.rounds = self.state.rounds.wrapping_add(1);
        let number = self.state.rounds;
        let mut round = Round::new(number, version);
        round.waiting_run = waiting_run;
        if let Some(run) = &mut round.waiting_run {
            round.predecessor = run.predecessor();
            round.downtime = std::mem::take(run.downtime_mut());
        }

        let mut is_queued = false;
        // The new round takes over what the void one holds: its place in the queue, its slot and its waiting run. Only answers are lost.
        if let Some(void) = self.table.round_mut(key) {
            cx.count().rounds_voided += 1;
            if void.attempt > 0 {
                self.state.ended_rounds.insert(void);
            }
            is_queued = void.is_queued();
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

        // A round that has a slot must not queue behind rounds that wait for one.
        let may_ask = round.is_counted || matches!(round.slot, Slot::Taken { .. } | Slot::Extra);
        self.table.set_round(key, round);
        if cx.lacks(Rule::Ask) {
            self.start_run(cx, key, Vec::new());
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
            self.begin_round(cx, &key);
        }
    }

    /// Voids the rounds that lack the Free of a member that is down. That member may have known something that changes the result.
    pub(crate) fn members_down(&mut self, cx: &mut Context, down: &OrdSet<InstanceId>) {
        for member in down {
            self.state.skipping.forget(*member);
        }
        for key in self.table.waiting() {
            let Some(round) = self.table.any_round_mut(&key) else { continue };
            let is_void = down.iter().any(|instance| round.free_until(*instance).is_none());
            if is_void && cx.obeys(Rule::DownVoidsRound) {
                self.begin_round(cx, &key);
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

    /// Asks the members that claim a child that runs here, and that this node owns, until they have stopped it.
    pub(in super::super) fn challenge(&mut self, cx: &mut Context, key: &ChildKey) {
        self.state.rounds = self.state.rounds.wrapping_add(1);
        let number = self.state.rounds;
        let Some(version) = self.table.record(key).map(|record| record.dot) else { return };
        if self.table.run(key).is_some_and(|run| !run.is_challenging()) {
            cx.count().challenges += 1;
            self.table.set_challenge(key, Some(Round::new(number, version)));
            self.ask(cx, key, number);
        }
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
        let Some(round) = self.table.any_round_mut(key) else { return };
        round.are_claimers_asked = false;
        let attempt = round.attempt;
        // An Ask or its answer may be lost, and without a retry the child would never start.
        let needs_timer = cx.obeys(Rule::RetryAsks) && !round.has_timer;
        if needs_timer {
            round.has_timer = true;
        }
        // A child that is slow to stop elsewhere must not keep other starts from their slot and their turn to ask.
        if matches!(round.slot, Slot::Taken { since } if attempt > since + COUNTED_ATTEMPTS_MAX) {
            self.permissions().return_slot(cx, key);
        }
        if attempt > COUNTED_ATTEMPTS_MAX {
            self.permissions().stop_counting(key);
        }
        let mut retry = cx.ask_retry(attempt);
        // Silent members are skipped from the second attempt on, however long the round trips to slow ones have been.
        if let Some(confirm_timeout) = cx.config().confirm_timeout
            && attempt == 1
        {
            retry = retry.min(cx.patience(confirm_timeout).max(FIRST_RETRY_MIN));
        }
        let retry = retry.max(self.permissions().overload_pause(cx));
        if needs_timer {
            cx.set_ask_timer(retry, self.table.scope(), (key.clone(), number));
        }
    }

    /// Starts the child if every other active member has permitted it or, with `may_excuse`, is skipped or excused. Returns whether it has.
    pub(in super::super) fn try_to_start(&mut self, cx: &mut Context, key: &ChildKey, may_excuse: bool) -> bool {
        let Some(round) = self.table.round_mut(key) else { return false };
        // This runs after every answer, so the usual case must not cost a pass over all members.
        if round.frees_len() < cx.membership().active().len() && !may_excuse {
            return false;
        }

        let expired = round.expire_frees(cx.now());
        cx.count().frees_expired += expired as u64;
        let has_slot = round.slot.was_granted();
        let active = cx.membership().active();
        // Every active member counts, because even one that drains or runs other kinds may still run the child.
        let mut silent: Vec<_> = active.keys().copied().filter(|member| round.free_until(*member).is_none()).collect();
        if cx.lacks(Rule::AskAll) {
            silent.retain(|instance| self.roster.may_own(self.table, key, *instance));
        }
        if cx.lacks(Rule::ClaimsAreHints) && self.table.is_claimed_elsewhere(key) {
            return false;
        }
        if cx.lacks(Rule::OnlyAnswersCount) && may_excuse {
            silent.clear();
        }
        // If no member answers, this may be the last process. A suspect waits until that is known.
        if !silent.is_empty() && silent.len() == active.len() && self.placement.trial(key).is_some() {
            return false;
        }
        let missing = silent.len();
        if may_excuse {
            self.permissions().skip_slow(cx, key, &mut silent);
        }
        if !silent.is_empty() && (!may_excuse || !self.permissions().are_excused(cx, key, silent.iter().copied())) {
            return false;
        }

        // Reconciliation holds the child back: for its node, or because it may end this process.
        if self.owners().awaited(cx.now(), key).is_some() || self.placement.is_held_as_suspect(key) {
            self.table.mark(key);
            return false;
        }
        if !has_slot && !cx.budget().may_take() {
            self.permissions().wait_for_slot(cx, key);
            return false;
        }
        if silent.len() < missing {
            cx.count().starts_with_skips += 1;
        }
        if missing > 0
            && let Some(round) = self.table.round(key)
        {
            self.state.ended_rounds.insert(round);
        }
        self.start_run(cx, key, silent);
        true
    }

    /// Handles the verdict of a member whose own members are all known here.
    pub(crate) fn handle_verdict(&mut self, cx: &mut Context, from: InstanceId, answer: &Answer) {
        let key = &answer.key;
        self.state.skipping.forget(from);
        self.permissions().update_backlog(cx, from, answer);
        if answer.verdict == Verdict::Busy {
            self.permissions().note_objection(cx, answer);
            // A member that answers Busy may still run the child, so the downtime counts only from its last such answer.
            if let Some(round) = self.table.round_mut(key) {
                self.state.downtimes.end(&mut round.downtime, cx.now());
                self.state.downtimes.begin(&mut round.downtime, cx.now());
            }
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

    /// Returns the members whose Free is missing or expires soon. Those that claim the child are asked only when all others have
    /// answered, so that it is not stopped in vain.
    fn choose_targets(&mut self, cx: &mut Context, key: &ChildKey) -> Vec<Identity> {
        let now = cx.now();
        let Some(round) = self.table.round(key) else { return Vec::new() };
        let is_missing = |member: &&Identity| round.free_until(member.instance).is_none_or(|until| until <= now);
        let mut targets: Vec<Identity> = cx.membership().active().values().filter(is_missing).copied().collect();
        if cx.lacks(Rule::AskAll) {
            targets.retain(|member| self.roster.may_own(self.table, key, member.instance));
        }
        // The first attempt for a child that runs nowhere, which is the usual case, needs none of the following.
        if round.frees_len() == 0 && !round.is_repeated && !self.table.is_claimed_elsewhere(key) {
            return targets;
        }

        let claimers: InstanceSet = self.table.foreign_claims(key).map(|(instance, _)| instance).collect();
        let last: Vec<_> = targets.extract_if(.., |member| claimers.contains(member.instance)).collect();
        // When many members fail at once, each death voids the rounds. Until that is over, asking the other members again is wasted,
        // unless their answers let the round skip the silent ones.
        if round.is_repeated && !self.expects_to_skip(cx, key) {
            let is_silent = |member: &&Identity| {
                cx.unanswered().of(now, member.instance).is_some_and(|silent_for| silent_for >= cx.ask_retry(1))
            };
            let silent: Vec<Identity> = targets.iter().filter(is_silent).copied().collect();
            if !silent.is_empty() && !self.are_excused(cx, key, silent.iter().map(|member| member.instance)) {
                return silent;
            }
        }

        // Excused members must not keep the claimers from being asked.
        let are_next = !last.is_empty()
            && (targets.is_empty() || self.are_excused(cx, key, targets.iter().map(|member| member.instance)));
        if are_next && self.may_ask_claimers(cx, key) {
            targets.extend(last);
        }

        // With packet loss or slow members, the first permission would otherwise expire before the last one arrives.
        let soon = now + cx.config().profile.ask_ttl() / 2;
        if let Some(round) = self.table.round(key) {
            let expires_soon =
                |member: &&Identity| round.free_until(member.instance).is_some_and(|at| at > now && at <= soon);
            targets.extend(cx.membership().active().values().filter(expires_soon));
        }
        targets
    }

    fn claimers(&self, cx: &Context, key: &ChildKey) -> Vec<Identity> {
        self.table.foreign_claims(key).filter_map(|(instance, _)| cx.membership().identity_of(instance)).collect()
    }

    fn send_asks(&mut self, cx: &mut Context, key: &ChildKey, targets: &[Identity]) {
        let now = cx.now();
        let Some(record) = self.table.record(key) else { return };
        let version = record.dot;
        let birth = record.birth;
        let over = record.over;
        let run = record.value.run;
        let is_inline = record.value.spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX;
        let spec = is_inline.then(|| record.value.spec.clone());
        // A member that lacks the record would start the child again for its next call. Gossip does not carry one of this size.
        let is_unspread = !is_inline && !cx.is_small() && record.value.spec.is_on_demand();
        let put = is_unspread.then(|| ScopeMessage::Put(key.clone(), record.clone()));

        let expects_to_skip = self.expects_to_skip(cx, key) && cx.obeys(Rule::SkipsBeginNoSilence);
        let scope = self.table.scope();
        let Some(round) = self.table.any_round_mut(key) else { return };
        if let Some(put) = put
            && round.attempt == 0
        {
            cx.outbox().push_to_all(targets.iter().copied(), scope, put);
        }
        round.begin_attempt(now);
        let permitted = if round.attempt >= RELAY_FROM_ATTEMPT { round.permitted(now) } else { SmallVec::new() };
        let attempt = round.attempt;
        let round = round.number;

        let ask = |target: Identity| {
            // The writer of a version has its spec already.
            let spec = if target.instance == version.writer { None } else { spec.clone() };
            ScopeMessage::Ask(Ask { key: key.clone(), version, birth, over, spec, round, attempt, run })
        };
        for &target in targets {
            if self.state.backlogs.is_queued(now, target.instance, round) {
                continue;
            }
            self.state.backlogs.note_ask(now, target.instance, round);
            cx.count().asks_sent += 1;
            // An ask is not repeated after a skip. If it was lost, its member would seem silent, and other children would start without it.
            let silent_for = if expects_to_skip && self.may_skip(cx, key, target.instance) {
                cx.unanswered().of(now, target.instance).unwrap_or_default()
            } else {
                cx.note_asked(target.instance)
            };
            cx.ask(target, self.table.scope(), ask(target));
            // A member that answers other asks is reachable, and only busy.
            let is_busy = || silent_for < cx.ask_retry(1) && cx.obeys(Rule::BusyAreAskedOnce);
            let is_silent = || !is_busy() && permitted.binary_search(&target.instance).is_err();
            if (attempt >= RELAY_FROM_ATTEMPT && is_silent()) || (attempt == 1 && cx.fires(Site::RelayAtOnce)) {
                let relays = self.delivery().relay(cx, target, &[ask(target)]);
                cx.count().asks_relayed += relays;
            }
        }
    }

    /// Reports a start without the permission of silent members, which may run a duplicate.
    pub(in super::super) fn report_unconfirmed(&self, cx: &mut Context, key: &ChildKey, silent: &[InstanceId]) {
        if silent.is_empty() {
            return;
        }
        let Some(run) = self.table.run(key) else { return };
        let silent = silent.iter().filter_map(|instance| cx.membership().identity_of(*instance)).map(|member| {
            let name = self.roster.name_of(member.instance).unwrap_or_else(|| member.addr.to_string().into());
            SilentMember { name, addr: member.addr, instance: member.instance }
        });

        let event = Event::StartedUnconfirmed { id: key.id().clone(), epoch: run.epoch(), silent: silent.collect() };
        cx.count().starts_without_answer += 1;
        cx.event(self.table.scope(), event);
    }

    /// Whether these members have answered nothing for `confirm_timeout`, and neither claim the child nor are sending its state.
    fn are_excused(&self, cx: &Context, key: &ChildKey, mut members: impl Iterator<Item = InstanceId>) -> bool {
        members.all(|member| {
            cx.is_silent(cx.unanswered(), member)
                && !self.table.foreign_claims(key).any(|(claimer, _)| claimer == member)
                && !self.states.awaits_state_from(cx, key, member)
        })
    }

    /// Discards a member's Free, because it holds a version that has replaced the one asked for.
    pub(crate) fn void_free(&mut self, from: InstanceId, answer: &Answer) {
        if let Some(round) = self.table.any_round_mut(&answer.key).filter(|round| round.number == answer.round) {
            round.void_free(from);
        }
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

    /// Asks the members that claim the child as soon as all others have answered Free. By the next attempt some permission may have
    /// expired, and in a larger cluster that would happen at every attempt.
    fn ask_claimers_last(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = self.table.any_round_mut(key) else { return };
        let missing = cx.membership().active().len().saturating_sub(round.frees_len());
        if missing == 0 || missing > CLAIMERS_MAX || round.are_claimers_asked || round.is_requeued {
            return;
        }
        let claimers = self.claimers(cx, key);
        if missing == claimers.len() && self.may_ask_claimers(cx, key) {
            cx.count().claimers_asked_last += 1;
            self.send_asks(cx, key, &claimers);
            if let Some(round) = self.table.any_round_mut(key) {
                round.are_claimers_asked = true;
            }
        }
    }
}
