//! Claims that are told only if they last. Most children are up, or gone, before anybody would have read that they start or stop, and
//! what follows names the claim that was left out. In large clusters the gossip does the same with first claims.
//!
//! May not: write claims.

use std::collections::VecDeque;
use std::time::Duration;

use super::Scope;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, ClaimState, OwnedKey};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Wakeup};

/// Far longer than an `init` that does nothing takes, and far shorter than anything that depends on claims, which are hints.
const START_PATIENCE: Duration = Duration::from_millis(2);
/// The same for the stop of a child that is terminated, which nobody waits to succeed.
const STOP_PATIENCE: Duration = Duration::from_millis(10);
/// Where so many of them stop within that time, their releases wait for its end too, and share packets.
const STOPS_OF_BULK: usize = 8;
/// A claim of this age has arrived, or is lost. One that comes later all the same is dropped by the next comparison of states.
const ARRIVED_MS: u64 = 500;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Untold {
    /// First claims that were written since packets left last. Their children have not had their orders yet.
    fresh: Vec<(ChildKey, Dot)>,
    /// The others, with one timer for each list.
    waiting: VecDeque<Vec<(ChildKey, Dot)>>,
    /// Claims that a terminated child stops, and releases, with one timer for all.
    stops: Vec<(ChildKey, Dot)>,
    releases: Vec<(ChildKey, Dot)>,
}

impl Scope {
    /// Whether the claim that is written next may be left out. Not if the one before it may still be on its way: whoever hears of that
    /// one last would not learn that it is over.
    pub(super) fn may_tell_later(&self, cx: &Context, key: &ChildKey, state: ClaimState) -> bool {
        let before = || self.children.claim(key, self.me).and_then(|record| record.value.claim());
        match state {
            _ if !cx.is_small() => false,
            ClaimState::Starting => before().is_none(),
            ClaimState::Stopping => {
                self.children.live(key).is_none()
                    && before().is_some_and(|claim| cx.wall_ms().saturating_sub(claim.since_ms) >= ARRIVED_MS)
            }
            ClaimState::Running | ClaimState::Backoff | ClaimState::Declined => false,
        }
    }

    /// Keeps back a claim that [may be left out](Self::may_tell_later).
    pub(super) fn tell_later(&mut self, cx: &mut Context, key: &ChildKey, state: ClaimState, claim: Dot) {
        if state == ClaimState::Starting {
            return self.untold.fresh.push((key.clone(), claim));
        }
        if self.untold.stops.is_empty() {
            cx.set_timer(STOP_PATIENCE, Wakeup::Ask, Alarm::Stops(self.id));
        }
        self.untold.stops.push((key.clone(), claim));
    }

    /// Tells that a claim is released, and with it any before it.
    pub(super) fn tell_release(&mut self, cx: &mut Context, key: &ChildKey, claim: Dot) {
        if self.untold.stops.len() >= STOPS_OF_BULK && self.children.live(key).is_none() {
            self.untold.releases.push((key.clone(), claim));
        } else {
            cx.publish(self.id, ScopeMessage::DelOwned(OwnedKey::claim(key, self.me), claim));
        }
    }

    /// Children get their orders now. In a bulk that is milliseconds after their claims were written.
    pub(crate) fn begin_patience(&mut self, cx: &mut Context) {
        if !self.untold.fresh.is_empty() {
            self.untold.waiting.push_back(std::mem::take(&mut self.untold.fresh));
            cx.set_timer(START_PATIENCE, Wakeup::Ask, Alarm::Starts(self.id));
        }
    }

    /// Tells the first claims that have waited longest.
    pub(crate) fn tell_starts(&mut self, cx: &mut Context) {
        let claims = self.untold.waiting.pop_front().unwrap_or_default();
        self.tell_lasting(cx, claims);
    }

    /// Tells which terminated children have stopped, and which still do.
    pub(crate) fn tell_stops(&mut self, cx: &mut Context) {
        let claims = std::mem::take(&mut self.untold.stops);
        self.tell_lasting(cx, claims);
        for (key, claim) in std::mem::take(&mut self.untold.releases) {
            self.tell_release(cx, &key, claim);
        }
    }

    fn tell_lasting(&self, cx: &mut Context, claims: Vec<(ChildKey, Dot)>) {
        for (key, dot) in claims {
            if let Some(record) = self.children.claim(&key, self.me).filter(|record| record.dot == dot) {
                self.publish_owned(cx, OwnedKey::claim(&key, self.me), record.clone());
            }
        }
    }
}
