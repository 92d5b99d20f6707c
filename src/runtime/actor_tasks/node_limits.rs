//! Shares the limits of one type of task on a node among its actors: `running_max` and `rate_max`.
//!
//! If attempts were served in the order of their arrival, one actor's backlog would keep all others waiting. So it is the actors that
//! queue. One with due tasks holds a [`Ticket`], which says how many attempts it could begin. Whenever there is room, one actor is
//! *granted* a [`Permit`], and goes to the end of the queue.
//!
//! If slots are scarce, the permit goes to the actor that holds the fewest, because slow attempts would otherwise collect them all. If only
//! the rate is, the actors take turns. A ticket stays in the queue between its permits, so an actor whose attempts end together gets all
//! their slots back (K11).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;

use super::rate::{Rate, RateUsage};
use super::timetable::{Timer, Timetable};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// A shared rate, as far as it decides when attempts get their permits of the node.
pub(crate) trait Pacing: Send + Sync {
    /// Whether one more attempt may line up beside those that have a permit and have not begun. If the rate later gets room for another
    /// reason than the begin of those attempts, the implementation calls [`NodeLimits::grant_again`].
    fn has_room(self: Arc<Self>, lined_up: usize, limits: &Arc<NodeLimits>) -> bool;
}

/// The limits of one type of task on this node, and who uses them.
pub(crate) struct NodeLimits {
    running_max: usize,
    rate: Option<Rate>,
    pacing: Option<Arc<dyn Pacing>>,
    timetable: Arc<Timetable>,
    state: Mutex<State>,
    /// Attempts wait for the rate while they hold this, so that none is overtaken again and again.
    gate: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    shares: OrdMap<ChildId, Share>,
    /// The actors that want another permit, by their [turn](Share::turn).
    by_turn: OrdMap<u64, ChildId>,
    /// The same actors, as the number of permits that each holds and its turn.
    by_held: OrdSet<(usize, u64)>,
    /// The last number that a ticket or a turn has got.
    numbers: u64,
    /// The permits that are granted or in use.
    taken: usize,
    usage: RateUsage,
    /// The store's time as an actor has last reported it. A permit or a ticket that is dropped has no clock, and uses this.
    now: u64,
    /// Fires when the rate has room for the next turn.
    timer: Option<Timer>,
}

/// What one actor holds and wants.
#[derive(Default)]
struct Share {
    /// How many permits it has, whether it has taken them or not.
    held: usize,
    /// How many of those it has not taken yet.
    granted: usize,
    demand: Demand,
    /// The number of its ticket, or 0.
    ticket: u64,
    /// Its position in the queue. It gets a new, highest number with each permit.
    turn: u64,
    waker: Option<Waker>,
}

/// How many attempts an actor could begin, and how many it may run at once.
#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) count: usize,
    pub(crate) running_max: usize,
}

/// An actor's place in the queue. Dropping it returns the permits that were granted and not taken.
pub(crate) struct Ticket {
    limits: Arc<NodeLimits>,
    actor: ChildId,
    number: u64,
}

/// The place of one attempt within the limits, until it is dropped.
pub(crate) struct Permit {
    limits: Arc<NodeLimits>,
    actor: ChildId,
    has_begun: AtomicBool,
    /// Whether it was granted before the rate has room for it.
    pub(crate) is_early: bool,
}

/// The limit that keeps a ticket waiting.
pub(crate) enum Shortage {
    Slots,
    Rate,
}

impl Share {
    fn wants_more(&self) -> bool {
        self.granted < self.demand.count && self.held < self.demand.running_max
    }
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Changes the share of an actor, and keeps the queues in step with it.
    fn update<T>(&mut self, actor: &ChildId, change: impl FnOnce(&mut Share) -> T) -> T {
        let share = self.shares.entry(actor.clone()).or_default();
        if share.wants_more() {
            self.by_turn.remove(&share.turn);
            self.by_held.remove(&(share.held, share.turn));
        }
        let result = change(share);
        if share.wants_more() {
            self.by_turn.insert(share.turn, actor.clone());
            self.by_held.insert((share.held, share.turn));
        } else if share.held == 0 && share.ticket == 0 {
            self.shares.remove(actor);
        }
        result
    }

    /// Sets what an actor wants, and takes back what it was granted beyond that.
    fn set_demand(&mut self, actor: &ChildId, demand: Demand) {
        let surplus = self.update(actor, |share| {
            let surplus = share.granted.saturating_sub(demand.count);
            share.demand = demand;
            share.granted -= surplus;
            share.held -= surplus;
            surplus
        });
        self.taken -= surplus;
        for _ in 0..surplus {
            self.usage.release();
        }
    }

    /// Returns the actor that gets the next permit. Slots are scarce if there is not one for each actor that waits.
    fn next_actor(&self, free_slots: usize) -> Option<ChildId> {
        let are_slots_scarce = free_slots < self.by_turn.len();
        let turn = if are_slots_scarce {
            let (_, turn) = self.by_held.first()?;
            turn
        } else {
            self.by_turn.keys().next()?
        };
        self.by_turn.get(turn).cloned()
    }
}

impl NodeLimits {
    /// Returns `None` if there is no limit.
    pub(crate) fn new(
        running_max: Option<usize>,
        rate: Option<Rate>,
        pacing: Option<Arc<dyn Pacing>>,
        timetable: &Arc<Timetable>,
    ) -> Option<Arc<Self>> {
        if running_max.is_none() && rate.is_none() && pacing.is_none() {
            return None;
        }
        Some(Arc::new(NodeLimits {
            running_max: running_max.unwrap_or(usize::MAX),
            rate,
            pacing,
            timetable: timetable.clone(),
            state: Mutex::default(),
            gate: tokio::sync::Mutex::new(()),
        }))
    }

    /// Changes the state at this time, if that is known, and then grants what there is room for.
    fn change<T>(self: &Arc<Self>, now: Option<u64>, change: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *lock(&self.state);
        state.now = now.unwrap_or(state.now);
        if let Some(rate) = self.rate {
            state.usage.expire(rate, state.now);
        }
        let result = change(state);
        self.grant(state);
        result
    }

    /// Grants permits for as long as there is room and demand, and wakes their actors.
    fn grant(self: &Arc<Self>, state: &mut State) {
        while state.taken < self.running_max
            && let Some(actor) = state.next_actor(self.running_max - state.taken)
        {
            if let Some(rate) = self.rate
                && state.usage.turns(rate, state.now) == 0
            {
                self.set_timer(state, state.usage.next_turn_at(rate));
                return;
            }
            if self.pacing.clone().is_some_and(|pacing| !pacing.has_room(state.usage.reserved(), self)) {
                break;
            }
            state.taken += 1;
            state.usage.reserve();
            let turn = state.next_number();
            let waker = state.update(&actor, |share| {
                share.held += 1;
                share.granted += 1;
                share.turn = turn;
                share.waker.take()
            });
            if let Some(waker) = waker {
                waker.wake();
            }
        }
        state.timer = None;
    }

    pub(crate) fn grant_again(self: &Arc<Self>) {
        self.change(None, |_| ());
    }

    fn set_timer(self: &Arc<Self>, state: &mut State, time: Option<u64>) {
        if state.timer.as_ref().map(Timer::time) == time {
            return;
        }
        state.timer = time.map(|time| {
            // The limits own the timer, so a strong reference would keep both alive.
            let limits = Arc::downgrade(self);
            let notify = move || {
                if let Some(limits) = limits.upgrade() {
                    limits.note_timer(time);
                }
            };
            self.timetable.set_timer(time, Box::new(notify))
        });
    }

    fn note_timer(self: &Arc<Self>, time: u64) {
        let now = lock(&self.state).now.max(time);
        self.change(Some(now), |state| state.timer = None);
    }

    /// Estimates how many attempts could begin at once.
    pub(crate) fn room(self: &Arc<Self>, now: u64) -> usize {
        // Only the keeper of a shared rate knows.
        if self.pacing.is_some() {
            return 0;
        }
        self.change(Some(now), |state| {
            let of_rate = self.rate.map_or(usize::MAX, |rate| state.usage.room(rate, now));
            of_rate.min(self.running_max - state.taken)
        })
    }

    /// Returns a ticket at the end of the queue, which wants nothing yet.
    pub(crate) fn ticket(self: &Arc<Self>, actor: &ChildId) -> Ticket {
        let state = &mut *lock(&self.state);
        let number = state.next_number();
        state.update(actor, |share| {
            share.ticket = number;
            share.turn = number;
        });
        Ticket { limits: self.clone(), actor: actor.clone(), number }
    }
}

impl Ticket {
    /// Sets what the actor wants. Returns whether it has been granted a permit. If not, `waker` is woken when it is.
    pub(crate) fn want(&self, demand: Demand, now: Option<u64>, waker: &Waker) -> bool {
        self.limits.change(now, |state| {
            // The waker is set only afterwards. The caller sees what is granted now in the result, and need not be woken for it.
            state.update(&self.actor, |share| {
                share.waker = None;
                share.ticket = self.number;
                share.turn = share.turn.max(self.number);
            });
            state.set_demand(&self.actor, demand);
        });
        let mut state = lock(&self.limits.state);
        let Some(share) = state.shares.get_mut(&self.actor) else { return false };
        share.waker = Some(waker.clone());
        share.granted > 0
    }

    /// Takes a permit that has been granted, or returns why there is none.
    pub(crate) fn take(&self) -> Result<Permit, Shortage> {
        let limits = &self.limits;
        let state = &mut *lock(&limits.state);
        let Some(share) = state.shares.get_mut(&self.actor).filter(|share| share.granted > 0) else {
            return Err(if state.taken < limits.running_max { Shortage::Rate } else { Shortage::Slots });
        };
        // `wants_more` compares these two, and they fall together. So the queues need no update.
        share.granted -= 1;
        share.demand.count -= 1;
        let is_ahead = limits.rate.is_some_and(|rate| state.usage.is_ahead(rate, state.now));
        let is_early = is_ahead || limits.pacing.is_some();
        Ok(Permit { limits: limits.clone(), actor: self.actor.clone(), has_begun: AtomicBool::new(false), is_early })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.limits.change(None, |state| {
            // A later run of the actor may have taken the place over.
            if state.shares.get(&self.actor).is_some_and(|share| share.ticket == self.number) {
                state.set_demand(&self.actor, Demand::default());
                state.update(&self.actor, |share| {
                    share.ticket = 0;
                    share.waker = None;
                });
            }
        });
    }
}

impl Permit {
    /// Returns the lock that an attempt holds while it waits for the node's rate, or `None` if there is no rate.
    pub(crate) fn gate(&self) -> Option<&tokio::sync::Mutex<()>> {
        self.limits.rate.map(|_| &self.limits.gate)
    }

    /// Returns when the node's rate has room for the next attempt, or `None` if it has now.
    pub(crate) fn next_begin_at(&self, now: u64) -> Option<u64> {
        let rate = self.limits.rate?;
        self.limits.change(Some(now), |state| state.usage.next_begin_at(rate))
    }

    /// Awaits something else before the attempt begins, and leaves its reservation in the rate to others meanwhile. It keeps its slot.
    pub(crate) async fn step_aside<T>(&self, wait: impl Future<Output = T>) -> T {
        self.limits.change(None, |state| state.usage.release());
        let _aside = Aside(&self.limits);
        wait.await
    }

    pub(crate) fn note_commit_delay(&self, time: u64) {
        lock(&self.limits.state).usage.note_commit_delay(time);
    }

    /// Counts the attempt towards the rate. Call it once, while holding the gate.
    pub(crate) fn count_begin(&self, now: u64) {
        self.limits.change(Some(now), |state| {
            state.usage.release();
            if self.limits.rate.is_some() {
                state.usage.note_begin(now);
            }
        });
        self.has_begun.store(true, Ordering::Relaxed);
    }
}

/// Restores the reservation when it is dropped, also if the wait is cancelled, because the permit releases one in any case. The rate may
/// have no room for it by then, and the attempt then waits at the gate.
struct Aside<'a>(&'a NodeLimits);

impl Drop for Aside<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).usage.reserve();
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let has_begun = *self.has_begun.get_mut();
        self.limits.change(None, |state| {
            state.taken -= 1;
            if !has_begun {
                state.usage.release();
            }
            state.update(&self.actor, |share| share.held -= 1);
        });
    }
}
