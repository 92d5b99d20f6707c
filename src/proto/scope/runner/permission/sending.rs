//! Sends the Asks of a round: to which members, by which route, and when the next attempt follows.
//!
//! These choices decide how fast a round ends and how many messages it takes. None of them decides whether a child may start.

use std::time::Duration;

use smallvec::SmallVec;

use crate::base::instance_set::InstanceSet;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::delivery::RELAY_FROM_ATTEMPT;
use crate::proto::scope::runner::{Permissions, expected};
use crate::proto::scope::table::Slot;
use crate::proto::wire::{Answer, Ask, INLINE_SPEC_BYTES_MAX, ScopeMessage, Verdict};
use crate::proto::{Identity, InstanceId, Rule, Site};

/// With more missing answers than this, the claimers are not looked up after each answer. There is nearly always none.
const CLAIMERS_MAX: usize = 8;
/// A round that has asked more often is not waiting for a busy member, and no longer counts towards the limit.
const COUNTED_ATTEMPTS_MAX: u32 = 6;
/// A short `confirm_timeout` does not hasten the second attempt beyond this, which is a round trip on any link.
const FIRST_RETRY_MIN: Duration = Duration::from_millis(600);

impl Permissions<'_> {
    /// Returns the members whose Free is missing or expires soon. Those that claim the child are asked only when all others have
    /// answered, so that it is not stopped in vain.
    pub(super) fn choose_targets(&mut self, cx: &mut Context, key: &ChildKey) -> Vec<Identity> {
        let now = cx.now();
        let Some(round) = self.table.round(key) else { return Vec::new() };
        let is_missing = |member: &&Identity| round.lacks_free(member.instance, now);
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

    pub(super) fn claimers(&self, cx: &Context, key: &ChildKey) -> Vec<Identity> {
        self.table.foreign_claims(key).filter_map(|(instance, _)| cx.membership().identity_of(instance)).collect()
    }

    pub(super) fn send_asks(&mut self, cx: &mut Context, key: &ChildKey, targets: &[Identity]) {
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
        let Some(round) = expected(self.table.any_round_mut(key)) else { return };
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
            let is_busy = || silent_for < cx.ask_retry(1);
            let is_silent = || !is_busy() && permitted.binary_search(&target.instance).is_err();
            if (attempt >= RELAY_FROM_ATTEMPT && is_silent()) || (attempt == 1 && cx.fires(Site::RelayAtOnce)) {
                let relays = self.delivery().relay(cx, target, &[ask(target)]);
                cx.count().asks_relayed += relays;
            }
        }
    }

    /// Sets the timer for the next attempt of a round that has just sent its Asks.
    pub(super) fn plan_next_attempt(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = expected(self.table.any_round_mut(key)) else { return };
        round.are_claimers_asked = false;
        let attempt = round.attempt;
        let number = round.number;
        // An Ask or its answer may be lost, and without a retry the child would never start.
        let needs_timer = cx.obeys(Rule::RetryAsks) && !round.has_timer;
        if needs_timer {
            round.has_timer = true;
        }
        // A child that is slow to stop elsewhere must not keep other starts from their slot and their turn to ask.
        if matches!(round.slot, Slot::Taken { since } if attempt > since + COUNTED_ATTEMPTS_MAX) {
            self.return_slot(cx, key);
        }
        if attempt > COUNTED_ATTEMPTS_MAX {
            self.stop_counting(key);
        }
        let mut retry = cx.ask_retry(attempt);
        // Silent members are skipped from the second attempt on, however long the round trips to slow ones have been.
        if let Some(confirm_timeout) = cx.config().confirm_timeout
            && attempt == 1
        {
            retry = retry.min(cx.patience(confirm_timeout).max(FIRST_RETRY_MIN));
        }
        let retry = retry.max(self.overload_pause(cx));
        if needs_timer {
            cx.set_ask_timer(retry, self.table.scope(), (key.clone(), number));
        }
    }

    /// Records what an answer says about its sender, which affects whom later attempts ask and wait for.
    pub(super) fn note_answer(&mut self, cx: &mut Context, from: InstanceId, answer: &Answer) {
        self.state.skipping.forget(from);
        self.update_backlog(cx, from, answer);
        if answer.verdict == Verdict::Busy {
            self.note_objection(cx, answer);
        }
    }

    /// Asks the members that claim the child as soon as all others have answered Free. By the next attempt some permission may have
    /// expired, and in a larger cluster that would happen at every attempt.
    pub(super) fn ask_claimers_last(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = expected(self.table.any_round_mut(key)) else { return };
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
