//! The permission for one attempt, and the last checks before it begins.
//!
//! The queue gives a task its turn, but the attempt begins only later: it has to be committed, and perhaps its input has to be read and
//! prepared. Meanwhile the actor may pause its tasks or lower their limits, and a later turn may get ready sooner. A turn may also have
//! been given before its rate has room. So [`Turn::begin`] settles the order, the rates and the limits at the last moment (K11, K13).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::limits::Slot;
use super::live_task::RunShared;
use crate::for_actors::{LEAD_MAX, Pace, Permit, Urgency};

/// An attempt gives its turn back if its actor's rate has no room for this long. A turn is given at most `LEAD_MAX` ahead of its time, so
/// that happens only when the rate has just been lowered.
const RATE_WAIT_MAX: u64 = 2 * LEAD_MAX;

/// The permission for one attempt. Dropping it frees the attempt's share of the limits.
pub(super) struct Turn {
    /// Whether the attempt may begin even while a move or a leave is waiting.
    pub(super) urgency: Urgency,
    /// Its share of the actor's limits.
    pub(super) slot: Slot,
    /// Its share of the node's limits, if the type has any.
    pub(super) permit: Option<Permit>,
    /// The shared rate of the type, if it has one.
    pub(super) pace: Option<Arc<Pace>>,
    pub(super) order: BeginOrder,
    pub(super) given_at: u64,
    pub(super) is_in_order: bool,
    /// Whether the turn is due to a handler that may not be committed yet: one that has changed the limits, or the `finish` of the task
    /// before it in order. The attempt then waits for the actor's commits.
    pub(super) awaits_commits: bool,
}

/// Makes attempts begin in the order of their turns, although each has a tokio task of its own. Dropping it lets the next one begin.
#[derive(Default)]
pub(super) struct BeginOrder {
    /// Is closed when the attempt with the previous turn has begun or given up.
    previous: Option<oneshot::Receiver<()>>,
    /// Closes the `previous` of the next turn when it is dropped.
    _own: Option<oneshot::Sender<()>>,
}

impl BeginOrder {
    /// Returns a position behind the turn that `last` stands for, and makes `last` stand for the new one.
    pub(super) fn after(last: &mut Option<oneshot::Receiver<()>>) -> Self {
        let (own, begun) = oneshot::channel();
        BeginOrder { previous: last.replace(begun), _own: Some(own) }
    }
}

impl Turn {
    /// Whether the turn was given before a rate has room for it.
    pub(super) fn is_early(&self) -> bool {
        self.slot.is_early || self.permit.as_ref().is_some_and(|permit| permit.is_early)
    }

    /// Reports how long the attempt has taken from its turn to its commit, so that the rates know how far ahead to give turns.
    pub(super) fn note_committed(&self, now: u64) {
        let time = now.saturating_sub(self.given_at);
        self.slot.note_commit_delay(time);
        if let Some(permit) = &self.permit {
            permit.note_commit_delay(time);
        }
        if let Some(pace) = &self.pace {
            pace.note_commit_delay(Duration::from_micros(time));
        }
    }

    /// Waits for the earlier attempts and for the rates, and counts the attempt as begun. Returns `false` if it may no longer begin.
    pub(super) async fn begin(&mut self, shared: &RunShared) -> bool {
        // Wait until the attempt with the previous turn has begun or given up. Workers get here in any order, and users are promised that
        // attempts begin in the order in which they became due. `order` is moved out of the turn so that it is dropped when this function
        // returns. The next attempt would otherwise wait for the end of this one.
        let mut order = std::mem::take(&mut self.order);
        let paced = self.pace.as_ref().and_then(|pace| pace.line_up());
        if let Some(previous) = order.previous.take() {
            _ = previous.await;
        }

        // Only the holder of a rate's gate can use its room. The actor's gate is kept during the wait for the node's rate, so both rates
        // still have room at the end.
        let _actor_gate = enter(self.slot.gate()).await;
        if !wait_for_room(shared, &|now| self.slot.next_begin_at(now), RATE_WAIT_MAX).await || self.slot.is_revoked() {
            return false;
        }
        let permit = self.permit.as_ref();
        let _node_gate = enter(permit.and_then(Permit::gate)).await;
        wait_for_room(shared, &|now| permit?.next_begin_at(now), u64::MAX).await;
        // A shared permit expires, so it comes last. That wait may be long, and must not hold up a move or a leave.
        let may_begin = || !self.slot.is_revoked() && shared.child.may_begin_work(self.urgency);
        if let Some(paced) = paced
            && !paced.permit(&may_begin).await
        {
            return false;
        }
        // The actor may have changed its limits during the wait for the node.
        if self.slot.is_revoked() {
            return false;
        }

        let now = shared.now();
        self.slot.count_begin(now);
        if let Some(permit) = permit {
            permit.count_begin(now);
        }
        true
    }
}

/// Locks the gate of a rate, if there is a rate.
async fn enter(gate: Option<&tokio::sync::Mutex<()>>) -> Option<tokio::sync::MutexGuard<'_, ()>> {
    Some(gate?.lock().await)
}

/// Waits until a rate has room. Returns `false` at once if that would take longer than `wait_max` microseconds.
async fn wait_for_room(shared: &RunShared, next_begin_at: &(dyn Fn(u64) -> Option<u64> + Sync), wait_max: u64) -> bool {
    loop {
        let now = shared.now();
        let Some(time) = next_begin_at(now) else { return true };
        let left = time.saturating_sub(now);
        if left > wait_max {
            return false;
        }
        // An ordinary timer fires a little late. A period counts from when an attempt really begins, so that would lower the rate.
        shared.child.sleep_towards(Duration::from_micros(left)).await;
    }
}
