//! The permission for one attempt, and the last checks before it begins (K11, K13).
//!
//! Between a turn and its begin lie a commit, and sometimes a read and a turn between handlers. Meanwhile the actor may pause its tasks
//! or lower their limits, and a turn may have been given ahead of its rate. So those and the order are settled only at the end.

use std::time::Duration;

use tokio::sync::oneshot;

use super::limits::Slot;
use super::live_task::RunShared;
use crate::for_actors::{LEAD_MAX, Permit, Urgency};

/// An attempt gives its turn back if its actor's rate has no room for this long. That happens only when the rate has just been lowered.
const RATE_WAIT_MAX: u64 = 2 * LEAD_MAX;

/// The permission for one attempt. It holds the attempt's places within the limits.
pub(super) struct Turn {
    pub(super) urgency: Urgency,
    pub(super) slot: Slot,
    pub(super) permit: Option<Permit>,
    pub(super) order: BeginOrder,
    pub(super) given_at: u64,
    pub(super) is_in_order: bool,
    /// Whether the turn rests on a state or on a `finish` that may not be committed yet.
    pub(super) awaits_commits: bool,
}

/// Makes attempts begin in the order of their turns, although each has a tokio task of its own. Dropping it lets the next one begin.
#[derive(Default)]
pub(super) struct BeginOrder {
    previous: Option<oneshot::Receiver<()>>,
    _own: Option<oneshot::Sender<()>>,
}

impl BeginOrder {
    /// Returns the place after `last`, and leaves its own end there.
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

    /// Notes that the attempt is committed, so that the rates know how far ahead to give turns.
    pub(super) fn note_committed(&self, now: u64) {
        let time = now.saturating_sub(self.given_at);
        self.slot.note_commit_delay(time);
        if let Some(permit) = &self.permit {
            permit.note_commit_delay(time);
        }
    }

    /// Waits for the earlier attempts and for the rates, and counts the begin. Returns `false` if the attempt may no longer begin.
    pub(super) async fn begin(&mut self, shared: &RunShared) -> bool {
        // The next attempt goes on when this is dropped, at the end of this function.
        let mut order = std::mem::take(&mut self.order);
        if let Some(previous) = order.previous.take() {
            _ = previous.await;
        }

        // Nothing else can take the room of a rate while its gate is held, so both rates have room at the end.
        let _actor_gate = enter(self.slot.gate()).await;
        if !wait_for_room(shared, &|now| self.slot.next_begin_at(now), RATE_WAIT_MAX).await || self.slot.is_revoked() {
            return false;
        }
        let permit = self.permit.as_ref();
        let _node_gate = enter(permit.and_then(Permit::gate)).await;
        wait_for_room(shared, &|now| permit?.next_begin_at(now), u64::MAX).await;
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

async fn enter(gate: Option<&tokio::sync::Mutex<()>>) -> Option<tokio::sync::MutexGuard<'_, ()>> {
    Some(gate?.lock().await)
}

/// Returns `false` if the wait would be longer than `wait_max` microseconds.
async fn wait_for_room(shared: &RunShared, next_begin_at: &(dyn Fn(u64) -> Option<u64> + Sync), wait_max: u64) -> bool {
    loop {
        let now = shared.now();
        let Some(time) = next_begin_at(now) else { return true };
        let left = time.saturating_sub(now);
        if left > wait_max {
            return false;
        }
        // A period counts from the real start, so the lateness of each timer would add up.
        shared.child.sleep_towards(Duration::from_micros(left)).await;
    }
}
