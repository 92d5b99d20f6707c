//! Limits how many rounds ask at once, and how fast they begin.
//!
//! If too many ask while nodes are overloaded, the asks queue up until no permission arrives before it expires, and nothing starts. So
//! under load fewer rounds ask, and less often.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Decisions, Permissions, Runner, RunnerState};
use crate::proto::scope::table::Slot;
use crate::proto::{InstanceId, Time, Wakeup};

/// How many rounds ask at once. More would queue up at the other members, until answers arrive after the next attempt and everything
/// is asked twice.
const ASKING_MAX: usize = 2_048;
/// How many rounds may ask under any load. Their asks to one member fit into a datagram.
const ASKING_MIN: usize = 16;
/// The time allowed for each ask, per level of overload. With a handful of rounds that makes no difference.
const OVERLOAD_PACE: Duration = Duration::from_micros(200);
/// The longest average pause of a round, so that all have asked again within seconds after the overload ends.
const OVERLOAD_PAUSE_MAX: Duration = Duration::from_secs(4);
/// In a large cluster, this many rounds per [`TICK`] ask as soon as they begin. Otherwise a batch start, whose children arrive one by one,
/// would send every member one datagram per child.
const IMMEDIATE_PER_TICK: u32 = 4;
/// Further rounds ask together at the end of the tick, up to this many. That fills about two datagrams to each member.
const BATCHED_PER_TICK: u32 = 32;
/// The period in which new rounds are batched. It is far shorter than a move or a failover, and a batch start gains more than it loses.
const TICK: Duration = Duration::from_millis(2);

/// The rounds that wait for their turn to ask, and the counts that decide when they get it.
#[derive(Debug, Default)]
pub(in super::super) struct AskQueue {
    /// The rounds that wait for their turn.
    queue: VecDeque<ChildKey>,
    /// The number of rounds that count towards the limit.
    asking: usize,
    tick_began: Time,
    /// How many rounds have begun to ask in this tick.
    began_in_tick: u32,
    has_timer: bool,
}

impl RunnerState {
    /// The number of rounds that wait for their turn to ask, and of those that are asking.
    pub(crate) fn rounds_len(&self) -> (usize, usize) {
        (self.ask_queue.queue.len(), self.ask_queue.asking)
    }
}

impl AskQueue {
    pub(in super::super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(in super::super) fn push(&mut self, key: &ChildKey) {
        self.queue.push_back(key.clone());
    }

    fn begin_tick(&mut self, now: Time) {
        self.tick_began = now;
        self.began_in_tick = 0;
        self.has_timer = false;
    }
}

/// Frees the memory that a queue has needed for a large batch.
pub(in super::super) fn shrink<T>(queue: &mut VecDeque<T>) {
    const CAPACITY_KEPT: usize = 1_024;
    if queue.capacity() > CAPACITY_KEPT && queue.len() < queue.capacity() / 4 {
        queue.shrink_to(2 * queue.len());
    }
}

fn asking_max(cx: &Context) -> usize {
    // An overloaded node would otherwise send Asks faster than it reads the answers, and start few children.
    let stretch = cx.membership().stretch() as usize;
    (ASKING_MAX / (stretch * stretch)).max(ASKING_MIN)
}

/// In a large cluster a tick lasts until all members have been asked, so that the rounds that begin meanwhile are batched.
fn tick(cx: &Context) -> Duration {
    TICK.max(cx.asking_time())
}

impl Runner<'_> {
    /// Lets queued rounds ask, as far as the limits allow.
    pub(crate) fn ask_more(&mut self, cx: &mut Context) {
        let queue = &mut self.state.ask_queue;
        if queue.has_timer || queue.is_empty() {
            return;
        }
        if cx.now().since(queue.tick_began) >= tick(cx) {
            queue.begin_tick(cx.now());
        }
        while let Some((key, number)) = self.permissions().dequeue_round(cx, IMMEDIATE_PER_TICK) {
            self.ask(cx, &key, number);
        }
    }

    /// Lets the rounds ask that have queued up during a tick.
    pub(crate) fn end_ask_tick(&mut self, cx: &mut Context) {
        self.state.ask_queue.begin_tick(cx.now());
        while let Some((key, number)) = self.permissions().dequeue_round(cx, BATCHED_PER_TICK) {
            self.ask(cx, &key, number);
        }
    }
}

impl Decisions<'_> {
    /// Whether a round is queued, is parked, or waits for a start slot.
    pub(in super::super) fn awaits_turn(self, key: &ChildKey) -> bool {
        self.table.round(key).is_some_and(|round| round.is_queued() || round.slot == Slot::Awaited)
    }
}

impl Permissions<'_> {
    /// Takes the next round from the queue, if the limits let it ask. Returns its child and its number.
    fn dequeue_round(&mut self, cx: &mut Context, per_tick: u32) -> Option<(ChildKey, u32)> {
        let asks = &mut self.state.ask_queue;
        if asks.asking >= asking_max(cx).min(cx.budget().rounds_max()) {
            return None;
        }
        loop {
            let key = asks.queue.pop_front()?;
            shrink(&mut asks.queue);
            let Some(round) = self.table.round_mut(&key).filter(|round| round.is_queued()) else { continue };
            // A small cluster needs no pacing: what does not fit into two datagrams goes over TCP.
            if asks.began_in_tick >= per_tick && !cx.is_small() {
                asks.queue.push_front(key);
                asks.has_timer = true;
                cx.set_scope_timer(self.table.scope(), tick(cx), Wakeup::Ask, ScopeTimer::AskTick);
                return None;
            }

            round.is_counted = true;
            round.is_requeued = false;
            asks.asking += 1;
            asks.began_in_tick += 1;
            let number = round.number;
            return Some((key, number));
        }
    }

    /// Puts a round back at the head of the queue if the limit has fallen below the number that are asking. Returns whether it has.
    pub(in super::super) fn requeue_if_crowded(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let is_crowded = self.state.ask_queue.asking > asking_max(cx);
        let is_requeued = is_crowded && self.table.round(key).is_some_and(|round| round.is_counted);
        if is_requeued {
            self.suspend_round(cx, key);
            self.state.ask_queue.queue.push_front(key.clone());
        }
        is_requeued
    }

    /// Stops a round from asking until it is queued again.
    fn suspend_round(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(round) = self.table.round_mut(key) else { return };
        round.is_requeued = true;
        // Other rounds may be waiting for its slot.
        if matches!(round.slot, Slot::Taken { .. }) {
            round.slot = Slot::Unneeded;
            cx.budget_mut().give_back();
        }
        self.stop_counting(key);
    }

    /// Stops counting a round that has ended, or that waits for something other than an answer in flight.
    pub(in super::super) fn stop_counting(&mut self, key: &ChildKey) {
        if let Some(round) = self.table.round_mut(key)
            && round.is_counted
        {
            round.is_counted = false;
            self.state.ask_queue.asking -= 1;
        }
    }

    /// Returns the least time that a round waits before it asks again. It is random, so that the rounds spread out.
    pub(in super::super) fn overload_pause(&self, cx: &mut Context) -> Duration {
        let overload = cx.membership().stretch() - 1;
        if overload == 0 {
            return Duration::ZERO;
        }
        let rounds = self.table.unstable_len().saturating_sub(self.state.ask_queue.queue.len());
        let asks = rounds.min(ASKING_MAX) * cx.membership().active().len();
        let pause = (OVERLOAD_PACE * overload).saturating_mul(u32::try_from(asks).unwrap_or(u32::MAX));
        pause.min(OVERLOAD_PAUSE_MAX).mul_f64(0.5 + cx.fraction())
    }

    /// Parks a round if its child runs on a member that is busy sending states. Returns whether it has.
    pub(in super::super) fn park_round(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        if self.states.senders().is_empty() {
            return false;
        }
        self.update_parking(cx, key);
        let Some(sender) = self.table.up_elsewhere(key) else { return false };
        // Each child that waits for the link would otherwise cost about ten Asks a second.
        let is_parked = self.states.senders().add(cx.now(), key, sender);
        if is_parked {
            self.suspend_round(cx, key);
        }
        self.unpark_rounds(cx, sender);
        is_parked
    }

    /// Gives the next parked round its turn, if this child's round has ended or the child no longer runs on the sending member.
    pub(in super::super) fn update_parking(&mut self, cx: &Context, key: &ChildKey) {
        let Some(sender) = self.states.senders().of(key) else { return };
        if self.table.round(key).is_some() && self.table.up_elsewhere(key) == Some(sender) {
            return;
        }
        let was_parked = self.states.senders().remove(key, sender);
        if was_parked {
            self.state.ask_queue.queue.push_front(key.clone());
        }
        self.unpark_rounds(cx, sender);
    }

    fn unpark_rounds(&mut self, cx: &Context, sender: InstanceId) {
        while let Some(key) = self.states.senders().admit_next(cx.now(), sender) {
            self.state.ask_queue.queue.push_front(key);
        }
    }
}
