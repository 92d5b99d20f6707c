//! Ask before start: the owner of a child asks every active member and starts it only when all have answered Free;
//! a runner stops only when asked by the node that it too regards as owner.
//!
//! New children, moves, failover, drain and healing are this one mechanism. What gossip says of who runs what is a
//! hint here; safety rests on the answers alone.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use smallvec::SmallVec;

use super::Scope;
use super::children::{Asker, Local, Phase, Round, Slot};
use super::strain::asking_max;
use crate::proto::base::instance_set::Few;
use crate::proto::base::round_trip::RoundTrip;
use crate::proto::base::start_budget::Attempt;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Owned, OwnedKey, Record};
use crate::proto::membership::RECENT_MAX;
use crate::proto::wire::{Answer, Ask, Fate, INLINE_SPEC_BYTES_MAX, Message, ScopeMessage, Verdict, encode};
use crate::proto::{Identity, InstanceId, Rule, Site, Time, Wakeup};
use crate::status::reasons::StopReason;
use crate::status::{Event, SilentMember};

/// From this attempt on an Ask also goes through two other members: the direct way may be cut.
pub(crate) const RELAY_FROM_ATTEMPT: u32 = 3;
/// Through how many.
const RELAYS: usize = 2;
/// More claimers of one child are left to the next attempt: nearly every answer finds that there is none.
const CLAIMERS_MAX: usize = 8;
/// A round that has asked more often waits for something else than a busy member, and counts no more.
const COUNTED_ATTEMPTS_MAX: u32 = 6;
/// In a large cluster so many rounds per [`ASK_TICK`] ask as soon as they begin. A bulk start would otherwise send every
/// member one datagram per child, as each of them comes by itself.
const ASKED_AT_ONCE_MAX: u32 = 4;
/// What is more than that asks together, at the end of the tick: so many rounds, which is about what two datagrams to
/// each member hold.
const ASKED_PER_TICK_MAX: u32 = 32;
/// Far below what a move or a failover takes, and a bulk start gains more than it loses.
const ASK_TICK: Duration = Duration::from_millis(2);

/// How many rounds have begun to ask in the present tick.
#[derive(Debug, Default)]
pub(crate) struct AskPace {
    since: Time,
    asked: u32,
    /// Whether the end of the tick is waited for.
    is_waiting: bool,
}

/// While the others of a large cluster are still being asked, what begins meanwhile can gather.
fn ask_tick(cx: &Context) -> Duration {
    ASK_TICK.max(cx.asking_time())
}

/// A bulk in which most children waited leaves a queue that is far too large.
pub(super) fn give_back_room<T>(queue: &mut VecDeque<T>) {
    const ROOM_KEPT: usize = 1_024;
    if queue.capacity() > ROOM_KEPT && queue.len() < queue.capacity() / 4 {
        queue.shrink_to(2 * queue.len());
    }
}

impl Scope {
    /// Starts to collect permissions anew.
    pub(crate) fn begin_round(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some((life, ..)) = self.life(key) else { return };
        let is_unclaimed = !self.is_claimed_elsewhere(key);
        self.rounds = self.rounds.wrapping_add(1);
        let number = self.rounds;
        let mut round = Round::new(number, life);
        let mut is_queued = false;
        if let Some(void) = self.children.round_mut(key) {
            cx.stats.rounds_voided += 1;
            is_queued = void.is_queued();
            round.is_repeated = void.is_repeated || void.attempt > 0;
            round.is_counted = void.is_counted;
            round.gap = std::mem::take(&mut void.gap);
            round.slot = match void.slot {
                Slot::Taken { .. } => Slot::Taken { since: 0 },
                slot => slot,
            };
        }
        if is_unclaimed {
            self.gaps.begin(&mut round.gap, cx.now);
        }
        let may_ask = round.is_counted || matches!(round.slot, Slot::Taken { .. } | Slot::Reserved);
        self.children.wait(key, round);
        if cx.rules.lacks(Rule::Ask) {
            self.start_run(cx, key, false);
        } else if may_ask {
            // Whoever has a slot must not wait behind those that wait for one.
            if !self.sets_back(cx, key) {
                self.ask_again(cx, key, number);
            }
        } else if !is_queued {
            self.to_ask.push_back(key.clone());
        }
    }

    /// Lets as many rounds ask as may at once.
    pub(crate) fn ask_more(&mut self, cx: &mut Context) {
        if !self.ask_pace.is_waiting && !self.to_ask.is_empty() {
            self.begin_to_ask(cx, ASKED_AT_ONCE_MAX);
        }
    }

    /// The tick is over: what has gathered asks together.
    pub(crate) fn ask_in_tick(&mut self, cx: &mut Context) {
        self.ask_pace = AskPace { since: cx.now, asked: 0, is_waiting: false };
        self.begin_to_ask(cx, ASKED_PER_TICK_MAX);
    }

    fn begin_to_ask(&mut self, cx: &mut Context, per_tick: u32) {
        if cx.now.since(self.ask_pace.since) >= ask_tick(cx) {
            self.ask_pace = AskPace { since: cx.now, ..AskPace::default() };
        }
        let asking_max = asking_max(cx);
        while self.asking < asking_max.min(cx.budget.rounds_max())
            && let Some(key) = self.to_ask.pop_front()
        {
            give_back_room(&mut self.to_ask);
            let Some(round) = self.children.round_mut(&key) else { continue };
            if !round.is_queued() {
                continue;
            }
            // Where members are few, what is too much for two datagrams takes a stream to each.
            if self.ask_pace.asked >= per_tick && !cx.is_small() {
                self.to_ask.push_front(key);
                self.ask_pace.is_waiting = true;
                cx.set_timer(ask_tick(cx), Wakeup::Ask, Alarm::AskTick(self.id));
                return;
            }
            (round.is_counted, round.is_set_back) = (true, false);
            let number = round.number;
            self.asking += 1;
            self.ask_pace.asked += 1;
            self.ask_again(cx, &key, number);
        }
    }

    /// If more rounds ask than may by now, this one waits until others are over, before those that have not begun. Says whether it does.
    fn sets_back(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let is_crowded = self.asking > asking_max(cx);
        let is_set_back = is_crowded && self.children.round(key).is_some_and(|round| round.is_counted);
        if is_set_back {
            self.set_round_aside(cx, key);
            self.to_ask.push_front(key.clone());
        }
        is_set_back
    }

    /// A round asks no more until it is queued again.
    pub(super) fn set_round_aside(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = self.children.round_mut(key) else { return };
        round.is_set_back = true;
        // It holds no slot meanwhile: the others may be waiting for that one.
        if matches!(round.slot, Slot::Taken { .. }) {
            round.slot = Slot::Unneeded;
            cx.budget.give_back();
        }
        self.stop_counting(key);
    }

    /// A round is over, or waits for something else than an answer that is on its way.
    fn stop_counting(&mut self, key: &ChildKey) {
        let Some(round) = self.children.round_mut(key) else { return };
        if std::mem::take(&mut round.is_counted) {
            self.asking -= 1;
        }
    }

    /// A round gives its slot back: the child starts, is not to start here, or is slow to stop where it runs.
    fn give_slot_back(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(round) = self.children.round_mut(key)
            && matches!(round.slot, Slot::Taken { .. })
        {
            round.slot = Slot::GivenBack;
            cx.budget.give_back();
        }
    }

    /// A round is over.
    pub(crate) fn end_round(&mut self, cx: &mut Context, key: &ChildKey) {
        self.stop_counting(key);
        self.give_slot_back(cx, key);
    }

    /// Whether those that run a child may be asked to stop: only if it can then start here.
    fn may_ask_claimers(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(round) = self.children.round(key) else { return true };
        // Whoever has asked for long waits for a slow stop, during which the child runs.
        if round.slot.was_granted() {
            return true;
        }
        if !cx.budget.may_take() {
            self.hold(cx, key);
            return false;
        }
        self.take_slot(cx, key);
        true
    }

    fn take_slot(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(round) = self.children.round_mut(key)
            && !matches!(round.slot, Slot::Taken { .. })
        {
            round.slot = Slot::Taken { since: round.attempt };
            cx.budget.take();
        }
    }

    /// A child waits for a slot in the budget.
    pub(crate) fn hold(&mut self, cx: &mut Context, key: &ChildKey) {
        let (was_held, attempt) = if let Some(round) = self.children.round_mut(key) {
            (std::mem::replace(&mut round.slot, Slot::Awaited) == Slot::Awaited, Attempt::First)
        } else if let Some(run) = self.children.run_mut(key) {
            (std::mem::replace(&mut run.is_held, true), run.attempt)
        } else {
            return;
        };
        if !was_held {
            self.held.push(cx.now, key.clone(), attempt);
            cx.budget.queue(attempt);
            cx.stats.starts_held += 1;
            if self.demand.follows(key) {
                self.mark(key);
            }
        }
    }

    /// Whether a round waits for a slot. It goes on when it has one.
    fn is_held(&self, key: &ChildKey) -> bool {
        self.children.round(key).is_some_and(|round| round.slot == Slot::Awaited)
    }

    /// A slot is free: goes on with the child that has waited longest.
    pub(crate) fn release_held(&mut self, cx: &mut Context, attempt: Attempt) {
        let Some(key) = self.held.pop(attempt) else { return };
        cx.budget.grant(attempt);
        // It may have gone and come back since, and wait elsewhere in the queue or not at all.
        if let Some(round) = self.children.round_mut(&key).filter(|round| round.slot == Slot::Awaited) {
            round.slot = Slot::Unneeded;
            let (number, has_asked) = (round.number, round.attempt > 0);
            if !self.try_to_start(cx, &key, has_asked) {
                self.take_slot(cx, &key);
                self.ask_again(cx, &key, number);
            }
        } else if let Some(run) = self.children.run_mut(&key).filter(|run| run.is_held) {
            run.is_held = false;
            self.launch_held(cx, &key);
        }
        cx.budget.granted();
    }

    /// It is time for the next attempt of a round.
    pub(crate) fn next_attempt(&mut self, cx: &mut Context, key: &ChildKey, number: u32) {
        let Some(round) = self.children.any_round_mut(key).filter(|round| round.number == number) else { return };
        round.is_alarmed = false;
        if round.slot != Slot::Awaited && !self.sets_back(cx, key) {
            self.ask_again(cx, key, number);
        }
    }

    /// Starts if nobody is left to ask, otherwise asks those that have not permitted it.
    pub(crate) fn ask_again(&mut self, cx: &mut Context, key: &ChildKey, number: u32) {
        if self.children.any_round_mut(key).is_none_or(|round| round.number != number) {
            return;
        }
        let is_waiting = self.children.round(key).is_some();
        if is_waiting {
            // Whoever was silent before is asked for this child all the same, and may answer by now.
            let has_asked = self.children.any_round_mut(key).is_some_and(|round| round.attempt > 0);
            if self.try_to_start(cx, key, has_asked) || self.is_held(key) || self.parks_round(cx, key) {
                return;
            }
        } else if !self.is_claimed_elsewhere(key) {
            self.children.set_challenge(key, None);
            return;
        }
        let targets = if is_waiting { self.whom_to_ask(cx, key) } else { self.claimers(cx, key) };
        if self.is_held(key) {
            return;
        }
        self.send_asks(cx, key, &targets);
        let Some(round) = self.children.any_round_mut(key) else { return };
        round.are_claimers_asked = false;
        let attempt = round.attempt;
        let is_slow_to_stop = matches!(round.slot, Slot::Taken { since } if attempt > since + COUNTED_ATTEMPTS_MAX);
        if attempt > COUNTED_ATTEMPTS_MAX {
            self.stop_counting(key);
        }
        if is_slow_to_stop {
            self.give_slot_back(cx, key);
        }
        let retry = cx.ask_retry(attempt).max(self.pause_under_strain(cx));
        let Some(round) = self.children.any_round_mut(key) else { return };
        if !cx.rules.lacks(Rule::RetryAsks) && !std::mem::replace(&mut round.is_alarmed, true) {
            cx.set_ask_timer(retry, self.id, (key.clone(), number));
        }
    }

    /// Members without a Free that is valid and stays so for a while; those that claim the child only when all others have
    /// one.
    fn whom_to_ask(&mut self, cx: &mut Context, key: &ChildKey) -> Vec<Identity> {
        let now = cx.now;
        let Some(round) = self.children.any_round_mut(key) else { return Vec::new() };
        let lacking = |identity: &&Identity| round.free_until(identity.instance).is_none_or(|until| until <= now);
        let mut all: Vec<Identity> = cx.membership.active().values().filter(lacking).copied().collect();
        let is_first = round.frees_len() == 0 && !round.is_repeated;
        if cx.rules.lacks(Rule::AskAll) {
            all.retain(|identity| self.may_own(key, identity.instance));
        }
        if is_first && !self.is_claimed_elsewhere(key) {
            return all;
        }
        let claimers: Few = self.foreign_claims(key).map(|(instance, _)| instance).collect();
        let last: Vec<_> = all.extract_if(.., |identity| claimers.contains(identity.instance)).collect();
        let first = all;
        if self.children.any_round_mut(key).is_some_and(|round| round.is_repeated) {
            let silent = self.silent_among(cx, key, &first);
            if !silent.is_empty() {
                return silent;
            }
        }
        // Members that are excused anyway must not keep the claimers from being asked.
        let are_excused = || self.are_excused(cx, key, &first.iter().map(|id| id.instance).collect::<Vec<_>>());
        let are_next = !last.is_empty() && (first.is_empty() || are_excused());
        let mut asked = first;
        if are_next && self.may_ask_claimers(cx, key) {
            asked.extend(last);
        }
        // Where datagrams are lost or members are slow, the first permission would have expired when the last one comes.
        let soon = now + cx.config.profile.ask_ttl() / 2;
        if let Some(round) = self.children.any_round_mut(key) {
            let ends_soon = |identity: &&Identity| {
                round.free_until(identity.instance).is_some_and(|until| until > now && until <= soon)
            };
            asked.extend(cx.membership.active().values().filter(ends_soon));
        }
        asked
    }

    /// Members that answer nothing and are not excused yet. Where many go at once, each that is found to be gone voids the
    /// rounds that it was asked in: until that is over, asking the others again would be in vain, and there are many.
    fn silent_among(&self, cx: &Context, key: &ChildKey, members: &[Identity]) -> Vec<Identity> {
        let is_silent = |identity: &&Identity| {
            let since = cx.peers.get(&identity.instance).and_then(|peer| peer.unanswered_since);
            since.is_some_and(|since| cx.now.since(since) >= cx.ask_retry(1))
        };
        let silent: Vec<Identity> = members.iter().filter(is_silent).copied().collect();
        let are_excused = self.are_excused(cx, key, &silent.iter().map(|id| id.instance).collect::<Vec<_>>());
        if are_excused { Vec::new() } else { silent }
    }

    fn claimers(&self, cx: &Context, key: &ChildKey) -> Vec<Identity> {
        self.foreign_claims(key).filter_map(|(instance, _)| cx.membership.identity_of(instance)).collect()
    }

    fn send_asks(&mut self, cx: &mut Context, key: &ChildKey, targets: &[Identity]) {
        let now = cx.now;
        let Some(record) = self.children.record(key) else { return };
        let (life, birth, over, run) = (record.dot, record.birth, record.over, record.value.run);
        let spec = Some(record.value.spec.clone()).filter(|spec| spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX);
        let Some(round) = self.children.any_round_mut(key) else { return };
        round.begin_attempt(now);
        let permitted = if round.attempt >= RELAY_FROM_ATTEMPT { round.permitted(now) } else { SmallVec::new() };
        let (round, attempt) = (round.number, round.attempt);
        let ask = |target: Identity| {
            // Whoever wrote a life can learn nothing from its spec.
            let spec = spec.as_ref().filter(|_| target.instance != life.writer).cloned();
            ScopeMessage::Ask(Ask { key: key.clone(), life, birth, over, spec, round, attempt, run })
        };
        for &target in targets {
            cx.stats.asks_sent += 1;
            let unanswered_since = *cx.peer(target.instance).unanswered_since.get_or_insert(now);
            cx.ask(target, self.id, ask(target));
            // Whoever answers anything is reached, and has much to do.
            let is_busy = || now.since(unanswered_since) < cx.ask_retry(1) && !cx.rules.lacks(Rule::BusyAreAskedOnce);
            let is_silent = || !is_busy() && permitted.binary_search(&target.instance).is_err();
            if (attempt >= RELAY_FROM_ATTEMPT && is_silent()) || (attempt == 1 && cx.sites.fires(Site::RelayAtOnce)) {
                cx.stats.asks_relayed += self.relay(cx, target, &[ask(target)]);
            }
        }
    }

    /// Sends messages through two other members too; through how many there are.
    pub(crate) fn relay(&self, cx: &mut Context, target: Identity, messages: &[ScopeMessage]) -> u64 {
        let relays = cx.membership.sample(RELAYS + 1);
        let bytes = self.relayed_bytes(cx, target.instance, messages);
        let mut sent = 0;
        for relay in relays.into_iter().filter(|relay| relay.instance != target.instance).take(RELAYS) {
            sent += 1;
            cx.ask_through(relay, &Message::Relay(target, bytes.clone()));
        }
        sent
    }

    /// Messages with whatever makes sense of them on their own.
    fn relayed_bytes(&self, cx: &Context, to: InstanceId, messages: &[ScopeMessage]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&mut bytes, &Message::Members(cx.membership.told(RECENT_MAX)));
        encode(&mut bytes, &Message::Scope(self.id));
        encode(&mut bytes, &Message::Scoped(self.lead(to)));
        messages.iter().for_each(|message| encode(&mut bytes, &Message::Scoped(message.clone())));
        bytes
    }

    /// A newcomer has to be asked too.
    pub(crate) fn ask_newcomer(&mut self, cx: &mut Context, key: &ChildKey, newcomer: Identity) {
        if self.children.any_round_mut(key).is_some_and(|round| round.attempt > 0) {
            self.send_asks(cx, key, &[newcomer]);
        }
    }

    /// A member is gone. A Free that it gave may stay; if it gave none, what it knew may have changed everything.
    pub(crate) fn void_round_unless_free(&mut self, cx: &mut Context, key: &ChildKey, gone: &BTreeSet<InstanceId>) {
        let Some(round) = self.children.any_round_mut(key) else { return };
        let is_void = gone.iter().any(|instance| round.free_until(*instance).is_none());
        if is_void && !cx.rules.lacks(Rule::DownVoidsRound) {
            self.begin_round(cx, key);
        } else {
            self.try_to_start(cx, key, false);
        }
    }

    /// Starts the child if every other active member permits it, or (looked at when asking again) is excused.
    fn try_to_start(&mut self, cx: &mut Context, key: &ChildKey, may_excuse: bool) -> bool {
        let now = cx.now;
        let active = cx.membership.active();
        let Some(round) = self.children.round_mut(key) else { return false };
        if round.frees_len() < active.len() && !may_excuse {
            return false;
        }
        cx.stats.frees_expired += round.expire_frees(now) as u64;
        let mut silent: Vec<_> =
            active.keys().copied().filter(|instance| round.free_until(*instance).is_none()).collect();
        if cx.rules.lacks(Rule::AskAll) {
            silent.retain(|instance| self.may_own(key, *instance));
        }
        if cx.rules.lacks(Rule::ClaimsAreHints) && self.is_claimed_elsewhere(key) {
            return false;
        }
        if cx.rules.lacks(Rule::OnlyAnswersCount) && may_excuse {
            silent.clear();
        }
        if !silent.is_empty() && (!may_excuse || !self.are_excused(cx, key, &silent)) {
            return false;
        }
        // Its node may come back: then this one keeps the child for it.
        if self.awaited_by(now, key).is_some() {
            self.mark(key);
            return false;
        }
        // Whoever was asked to stop for it has: now the child runs nowhere.
        let may_start = self.children.round(key).is_some_and(|round| round.slot.was_granted());
        if !may_start && !cx.budget.may_take() {
            self.hold(cx, key);
            return false;
        }
        self.start_run(cx, key, !silent.is_empty());
        self.tell_unconfirmed(cx, key, &silent);
        true
    }

    /// Whoever fears a second run has to know of this one.
    fn tell_unconfirmed(&self, cx: &mut Context, key: &ChildKey, silent: &[InstanceId]) {
        let Some(run) = self.children.run(key) else { return };
        if silent.is_empty() {
            return;
        }
        let (id, epoch) = (key.id().clone(), run.epoch);
        let silent = silent.iter().filter_map(|instance| cx.membership.identity_of(*instance)).map(|member| {
            let name = self.name_of(member.instance).unwrap_or_else(|| member.addr.to_string().into());
            SilentMember { name, addr: member.addr, instance: member.instance }
        });
        let event = Event::StartedUnconfirmed { id, epoch, silent: silent.collect() };
        cx.stats.starts_without_answer += 1;
        cx.event(self.id, event);
    }

    /// Members that answer nothing at all for `confirm_timeout` do not hold up a child that they neither claim nor have a state of.
    fn are_excused(&self, cx: &Context, key: &ChildKey, silent: &[InstanceId]) -> bool {
        let Some(timeout) = cx.config.confirm_timeout else { return false };
        // Where everything is late, answers may lie unread for longer than that, here or there.
        let timeout =
            if cx.rules.lacks(Rule::LatenessDelaysExcuses) { timeout } else { cx.membership.stretched(timeout) };
        silent.iter().all(|instance| {
            let since = cx.peers.get(instance).and_then(|peer| peer.unanswered_since);
            since.is_some_and(|since| cx.now.since(since) >= timeout)
                && !self.foreign_claims(key).any(|(claimer, _)| claimer == *instance)
                && !self.awaits_state_from(cx, key, *instance)
        })
    }

    /// This node runs a child that another one claims too, and owns it: ask that one until it has stopped.
    pub(crate) fn challenge(&mut self, cx: &mut Context, key: &ChildKey) {
        self.rounds = self.rounds.wrapping_add(1);
        let number = self.rounds;
        let Some((life, ..)) = self.life(key) else { return };
        if self.children.run(key).is_some_and(|run| !run.is_challenging()) {
            cx.stats.challenges += 1;
            self.children.set_challenge(key, Some(Round::new(number, life)));
            self.ask_again(cx, key, number);
        }
    }

    /// Somebody wants to start a child.
    pub(crate) fn handle_ask(&mut self, cx: &mut Context, from: Identity, ask: Ask) {
        let key = ask.key.clone();
        self.merge_asked_life(cx, &ask);
        self.handle_ack(cx, from.instance, &key, ask.life);
        self.reconcile_dirty(cx);
        let Ask { round, attempt, life: asked, birth, .. } = ask;
        let asker = Asker { instance: from.instance, round, attempt, asked, birth, via: cx.via };
        let is_owner = self.owner(&key) == Some(from.instance);
        let verdict = match self.children.local(&key) {
            Local::Idle(_) => Verdict::Free,
            Local::Waiting(_) if self.owner(&key) == Some(self.me) => Verdict::Busy,
            Local::Waiting(_) => {
                self.stop_waiting(cx, &key);
                Verdict::Free
            }
            Local::Active(_) => self.yield_run(cx, &key, &asker, is_owner),
        };
        self.answer(cx, &key, &asker, verdict);
    }

    /// What becomes of a run here when somebody asks for the child: it stops only for the owner, and one that stays here for nobody.
    pub(super) fn yield_run(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker, is_owner: bool) -> Verdict {
        let Some(run) = self.children.run(key) else { return Verdict::Free };
        let may_move = self.ends_for_owner(cx, key, run);
        let stays = is_owner && self.stays_until_stage(cx, key);
        let returns = self.awaited(cx.now, key, Some(self.me)).is_some();
        let Some(run) = self.children.run_mut(key) else { return Verdict::Free };
        match run.phase() {
            phase if phase == Phase::Stopping || stays => {
                run.asker = Some(Box::new(asker.clone()));
                Verdict::Busy
            }
            Phase::Backoff if is_owner => {
                self.end_run(cx, key);
                Verdict::Free
            }
            Phase::Starting | Phase::Running if is_owner && may_move => {
                run.asker = Some(Box::new(asker.clone()));
                let runs_there = self.foreign_claims(key).any(|(claimer, _)| claimer == asker.instance);
                if !runs_there && self.defers_stop(cx, key, asker.instance) {
                    return Verdict::Busy;
                }
                cx.stats.stops_for_move += 1;
                let to = self.shown_name(asker.instance);
                let reason = match (runs_there, cx.draining) {
                    (true, _) => StopReason::Superseded { by: Some(to) },
                    (false, true) => StopReason::Leaving { to: (!returns).then_some(to) },
                    (false, false) => StopReason::Moved { to },
                };
                self.stop_run(cx, key, reason);
                if cx.rules.lacks(Rule::FreeOnlyWhenStopped) { Verdict::Free } else { Verdict::Busy }
            }
            Phase::Starting | Phase::Running | Phase::Backoff | Phase::Stopping => Verdict::Busy,
        }
    }

    /// The life that the asker means, learnt from its Ask.
    fn merge_asked_life(&mut self, cx: &mut Context, ask: &Ask) {
        if let Some(spec) = &ask.spec {
            let value = crate::proto::crdt::Desired { spec: spec.clone(), run: ask.run };
            let record = Record { dot: ask.life, birth: ask.birth, over: ask.over, value };
            self.take_desired(cx, ask.key.clone(), record);
        }
        if let Some(record) = self.children.record(&ask.key)
            && record.dot == ask.life
            && let Some(value) = self.children.value_mut(&ask.key)
        {
            value.run = value.run.max(ask.run);
        }
    }

    /// Answers an Ask, now or when the child that it waited for has stopped.
    pub(crate) fn answer(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker, verdict: Verdict) {
        let Some(to) = cx.membership.identity_of(asker.instance) else { return };
        let must_wait = verdict == Verdict::Free && self.withholds_for_state(cx, key, asker);
        let verdict = if must_wait { Verdict::Busy } else { verdict };
        let held = self.children.record(key);
        let is_same = held.is_some_and(|record| record.dot == asker.asked);
        let is_over = !is_same && self.desired.seen().contains(asker.asked);
        let run = held.filter(|_| is_same).map_or(0, |record| record.value.run);
        let other = held.filter(|_| is_over);
        let has_won = other.is_some_and(|other| {
            other.over == Some(asker.asked) || (other.birth, other.dot) > (asker.birth, asker.asked)
        });
        let fate = match is_over {
            false => Fate::Fine,
            true if has_won && !cx.rules.lacks(Rule::ReplacedIsNotGone) => Fate::Replaced,
            true => Fate::Gone(self.desired.top()),
        };
        let other = other.filter(|other| other.value.spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX).cloned();
        match verdict {
            Verdict::Free => cx.stats.answers_free += 1,
            Verdict::Busy => cx.stats.answers_busy += 1,
        }
        let (round, attempt, asked) = (asker.round, asker.attempt, asker.asked);
        let answer = Answer { key: key.clone(), to: to.instance, round, attempt, verdict, asked, fate, run };
        if let Some(other) = other {
            self.send_back(cx, to, asker.via, &[ScopeMessage::Put(key.clone(), other)]);
        }
        match asker.via {
            None => cx.send_scoped(to, self.id, ScopeMessage::Answer(answer)),
            via => self.send_back(cx, to, via, &[ScopeMessage::Answer(answer)]),
        }
    }

    /// Replies directly, and through the member through which the message came.
    pub(crate) fn send_back(&self, cx: &mut Context, to: Identity, via: Option<Identity>, messages: &[ScopeMessage]) {
        if let Some(relay) = via.filter(|relay| relay.instance != to.instance) {
            let bytes = self.relayed_bytes(cx, to.instance, messages);
            cx.send(relay, &Message::Relay(to, bytes));
        }
        match messages {
            [message] => cx.send_scoped(to, self.id, message.clone()),
            messages => cx.outbox.push_together(std::iter::once(to), self.id, messages.iter().cloned()),
        }
    }

    /// A member answered, and everybody that it knows is known here too.
    pub(crate) fn handle_answer(&mut self, cx: &mut Context, from: Identity, answer: Answer) {
        if answer.to != self.me {
            return;
        }
        let key = &answer.key;
        match answer.fate {
            _ if cx.rules.lacks(Rule::AnswersCarryLife) => {}
            // Not removed: until what replaced it is here too, this may be the last copy of either.
            Fate::Replaced => {
                if let Some(round) = self.children.any_round_mut(key).filter(|round| round.number == answer.round) {
                    round.void_free(from.instance);
                }
                self.reconcile_dirty(cx);
                return;
            }
            Fate::Gone(birth) => {
                if self.children.record(key).is_some_and(|record| record.dot == answer.asked) {
                    self.note_indirect_removal(cx, key, answer.asked);
                }
                self.take_delete(cx, key, answer.asked, birth);
            }
            Fate::Fine => {
                let held = self.children.record(key).filter(|record| record.dot == answer.asked);
                if held.is_some_and(|record| record.value.run < answer.run)
                    && let Some(value) = self.children.value_mut(key)
                {
                    value.run = answer.run;
                }
            }
        }
        self.reconcile_dirty(cx);
        match answer.verdict {
            Verdict::Free => self.handle_free(cx, from, &answer),
            Verdict::Busy => {
                if let Some(round) = self.children.round_mut(key) {
                    let _ = self.gaps.end(&mut round.gap, cx.now);
                    self.gaps.begin(&mut round.gap, cx.now);
                }
            }
        }
    }

    fn handle_free(&mut self, cx: &mut Context, from: Identity, answer: &Answer) {
        let key = &answer.key;
        let is_bound = !cx.rules.lacks(Rule::AnswersBoundToRound);
        let Some(round) = self.children.any_round_mut(key).filter(|round| !is_bound || round.number == answer.round)
        else {
            return;
        };
        let Some(sent) = round.sent_at(answer.attempt).or((!is_bound).then_some(cx.now)) else { return };
        let expires = !cx.rules.lacks(Rule::FreeExpires);
        let until = if expires { sent + cx.config.profile.ask_ttl() } else { Time::from_nanos(u64::MAX) };
        let is_late = until <= cx.now;
        if !is_late || !cx.rules.lacks(Rule::LateAnswersTeach) {
            cx.round_trip.note(cx.now, sent);
            if cx.sites.fires(Site::ForgetRtt) {
                cx.round_trip = RoundTrip::default();
            }
        }
        if is_late {
            cx.stats.frees_expired += 1;
            return;
        }
        round.take_free(from.instance, until);
        self.void_claims(cx, key, from.instance);
        if !self.is_claimed_elsewhere(key)
            && let Some(round) = self.children.round_mut(key)
        {
            self.gaps.begin(&mut round.gap, cx.now);
        }
        if self.children.round(key).is_some() {
            if !self.try_to_start(cx, key, false) {
                self.ask_claimers_last(cx, key);
            }
        } else if !self.is_claimed_elsewhere(key) {
            self.children.set_challenge(key, None);
        }
    }

    /// All others permit it: now those that claim the child are asked, without waiting for the next attempt. By then some
    /// permission may have expired, and in a larger cluster at every attempt some has.
    fn ask_claimers_last(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = self.children.any_round_mut(key) else { return };
        let lacking = cx.membership.active().len().saturating_sub(round.frees_len());
        if lacking == 0 || lacking > CLAIMERS_MAX || round.are_claimers_asked || round.is_set_back {
            return;
        }
        let claimers = self.claimers(cx, key);
        if lacking == claimers.len() && self.may_ask_claimers(cx, key) {
            cx.stats.claimers_asked_last += 1;
            self.send_asks(cx, key, &claimers);
            if let Some(round) = self.children.any_round_mut(key) {
                round.are_claimers_asked = true;
            }
        }
    }

    /// Whoever answers Free runs nothing, whatever it claimed before.
    fn void_claims(&mut self, cx: &mut Context, key: &ChildKey, instance: InstanceId) {
        if cx.rules.lacks(Rule::ClaimsAreHints) {
            return;
        }
        let is_live = |record: &&Record<Owned>| matches!(&record.value, Owned::Claim(claim) if claim.is_live());
        let Some(dot) = self.children.claim(key, instance).filter(is_live).map(|record| record.dot) else { return };
        let owned = OwnedKey::claim(key, instance);
        if let Some(round) = self.children.any_round_mut(key) {
            round.predecessor = Some(instance);
        }
        if let Some(removed) = self.owned.delete(&mut self.children, &owned, dot, 0) {
            self.note_owned_gone(cx, &owned, &removed);
        }
    }

    /// This node is not the owner any more.
    pub(crate) fn stop_waiting(&mut self, cx: &mut Context, key: &ChildKey) {
        self.drop_early(cx, key);
        self.end_round(cx, key);
        if let Some(mut round) = self.children.stop_waiting(key) {
            self.end_gap(cx, key, &mut round.gap);
        }
        self.follow_runner(cx, key);
    }
}

#[cfg(test)]
mod tests;
