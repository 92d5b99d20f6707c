//! Writes and publishes this node's claims, from which the other members learn where each child runs and in which state.
//!
//! A claim is sent to all members directly, or in a large cluster by gossip. Gossip costs each member about ten copies, so the claims of
//! children that come and go all the time are sent directly there too: beside their asks and their removals, which go to all anyway.
//!
//! Some direct claims are published only if they last. Most children are up, or gone, before another node would have read that they are
//! starting or stopping, and the next record names the one that was skipped. Gossip has the same effect.

use std::collections::VecDeque;
use std::time::Duration;

use super::Claims;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Claim, ClaimState, ClaimWait, Owned, OwnedKey, Remark};
use crate::proto::scope::table::{PublishedWait, Stall};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Identity, Wakeup};

/// How long a `Starting` claim is delayed: far longer than an empty `init`, and far shorter than anything that depends on claims.
const START_DELAY: Duration = Duration::from_millis(2);
/// How long the `Stopping` claim of a terminated child is delayed. No successor is waiting for that child.
const STOP_DELAY: Duration = Duration::from_millis(10);
/// If this many children stop within `STOP_DELAY`, their releases are delayed too, and share packets.
const STOPS_OF_BATCH: usize = 8;
/// A claim of this age has arrived or is lost. If it arrives later anyway, the next pull removes it.
const ARRIVED_MS: u64 = 500;
/// Like `ARRIVED_MS`, for a claim that is gossiped.
const SPREAD_MS: u64 = 10_000;

/// The claims that have been written and not published.
#[derive(Debug, Default)]
pub(super) struct DelayedClaims {
    /// `Starting` claims written since packets last went out. The runtime has not started their children yet.
    fresh: Vec<(ChildKey, Dot)>,
    /// Earlier ones, with one timer for each list.
    starts: VecDeque<Vec<(ChildKey, Dot)>>,
    /// `Stopping` claims and releases, with one timer for all.
    stops: Vec<(ChildKey, Dot)>,
    releases: Vec<(ChildKey, Dot)>,
}

impl Claims<'_> {
    /// Writes this node's claim on an active child.
    pub(super) fn write_claim(&mut self, cx: &mut Context, key: &ChildKey, state: ClaimState) {
        let Some(run) = self.table.run(key) else { return };
        // A start that waits for room or for the store has not failed.
        let state =
            if run.waiting_start().is_some() && state == ClaimState::Backoff { ClaimState::Starting } else { state };
        let wait = match run.waiting_start().and_then(|wait| wait.published.as_ref()) {
            Some(PublishedWait::Lock(holder)) => Some(ClaimWait::Lock(holder.clone())),
            Some(PublishedWait::Room) => Some(ClaimWait::Room),
            None if self.stops.is_waiting_for_save(run.id()) => Some(ClaimWait::Save),
            None if state == ClaimState::Running => match run.stall() {
                Some(Stall::Unproven) => Some(ClaimWait::FirstAttempt),
                Some(Stall::Failed(error)) => Some(ClaimWait::Progress(error.clone())),
                Some(Stall::Retried(error)) => Some(ClaimWait::Retry(error.clone())),
                None => None,
            },
            None => None,
        };
        // A start that waits writes no first claim until it has a reason to give. Other members would take its removal for the end of a
        // run.
        if run.waiting_start().is_some() && wait.is_none() && self.table.claim(key, self.table.me()).is_none() {
            return;
        }

        let error = || run.last_error().cloned().map(Remark::Error);
        let remark = match state {
            ClaimState::Declined => run.failed_load().cloned().map(Remark::Load).or_else(error),
            _ => wait.map(Remark::Wait).or_else(error),
        };
        let claim = Claim {
            state,
            version: run.version(),
            epoch: run.epoch(),
            since_ms: cx.wall_ms(),
            restarts: run.restarts(),
            details: remark.map(Remark::into_details),
        };
        let caller = (state == ClaimState::Running && run.spec().is_on_demand()).then_some(run.version().writer);
        let waiting = run.predecessor().or(caller).and_then(|instance| cx.membership().identity_of(instance));
        let scope = self.table.scope();
        let is_direct = self.is_direct(cx, key);
        let is_delayed = is_direct && self.may_delay(cx, key, state);
        let owned = OwnedKey::claim(key, self.table.me());
        let record = self.table.write_owned(&owned, Owned::Claim(claim));
        if let Some(waiting) = waiting
            && !cx.is_small()
            && waiting.instance != self.table.me()
        {
            // The previous runner, or the caller that has started the child, waits for this claim. Gossip would take too long.
            cx.send_scoped(waiting, scope, ScopeMessage::PutOwned(owned.clone(), record.clone()));
        }

        if !is_direct {
            self.gossip(cx, key, ScopeMessage::PutOwned(owned, record));
        } else if !is_delayed {
            cx.broadcast(scope, ScopeMessage::PutOwned(owned, record));
        } else if state == ClaimState::Starting {
            self.delayed.fresh.push((key.clone(), record.dot));
        } else {
            // One timer serves all the stops that follow within the delay.
            if self.delayed.stops.is_empty() {
                cx.set_scope_timer(scope, STOP_DELAY, Wakeup::Ask, ScopeTimer::StopClaims);
            }
            self.delayed.stops.push((key.clone(), record.dot));
        }
        self.waiters.mark_if_awaited(self.table, key);
    }

    /// Records whether a run is stalled, and publishes a change.
    pub(super) fn set_stall(&mut self, cx: &mut Context, key: &ChildKey, stall: Option<Stall>) {
        let Some(run) = self.table.run_mut(key) else { return };
        // The text of an error may differ at each attempt, and is not worth a message to all members.
        if run.stall().map(Stall::has_failed) != stall.as_ref().map(Stall::has_failed) {
            run.history().stall = stall;
            self.write_claim(cx, key, ClaimState::Running);
        }
    }

    /// Sends the record and the claim of an on-demand child that runs here to a member whose call still waits for them.
    pub(crate) fn tell_caller(&self, cx: &mut Context, to: Identity, key: &ChildKey) {
        let scope = self.table.scope();
        let me = self.table.me();
        if let Some(record) = self.table.live(key)
            && record.value.spec.is_on_demand()
            && let Some(claim) = self.table.claim(key, me)
        {
            cx.send_scoped(to, scope, ScopeMessage::Put(key.clone(), record.clone()));
            cx.send_scoped(to, scope, ScopeMessage::PutOwned(OwnedKey::claim(key, me), claim.clone()));
        }
    }

    /// Whether a claim on this child, or its release, is sent to all members directly.
    fn is_direct(&self, cx: &Context, key: &ChildKey) -> bool {
        cx.is_small() || self.is_ending(cx, key) || self.is_first_on_demand(key) && self.table.is_owner(key)
    }

    fn is_first_on_demand(&self, key: &ChildKey) -> bool {
        self.table.run(key).is_some_and(|run| run.spec().is_on_demand() && run.epoch().run <= 1)
    }

    /// Whether a child is removed, or will be when its run has stopped. No successor is waiting for it.
    fn is_ending(&self, cx: &Context, key: &ChildKey) -> bool {
        let is_idle = self.table.run(key).is_some_and(|run| run.is_stopped_as_idle());
        is_idle && self.table.is_owner(key) && !cx.is_draining() || self.table.live(key).is_none()
    }

    /// Gossips a claim or its release, and sends it directly to the members that follow the child.
    fn gossip(&self, cx: &mut Context, key: &ChildKey, message: ScopeMessage) {
        let scope = self.table.scope();
        for follower in self.waiters.followers(key) {
            if let Some(to) = cx.membership().identity_of(follower) {
                cx.send_scoped(to, scope, message.clone());
            }
        }
        cx.spread(scope, message);
    }

    /// Whether the next direct claim may be skipped. Not while the previous one may be in flight: a member that receives that one last
    /// would not learn that it is outdated.
    fn may_delay(&self, cx: &Context, key: &ChildKey, state: ClaimState) -> bool {
        let previous = || self.table.claim(key, self.table.me()).and_then(|record| record.value.claim());
        match state {
            ClaimState::Starting => previous().is_none(),
            ClaimState::Stopping => {
                let arrived_ms = if cx.is_small() || self.is_first_on_demand(key) { ARRIVED_MS } else { SPREAD_MS };
                let has_arrived = |claim: &Claim| cx.wall_ms().saturating_sub(claim.since_ms) >= arrived_ms;
                self.is_ending(cx, key) && previous().is_some_and(has_arrived)
            }
            ClaimState::Running | ClaimState::Backoff | ClaimState::Declined => false,
        }
    }

    /// Writes the claim on an active child again, for a new version or because a pull has removed it.
    pub(crate) fn reassert_claim(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(run) = self.table.run(key) {
            self.write_claim(cx, key, run.phase().claim_state());
        }
    }

    /// Removes this node's claim on a child.
    pub(super) fn release_claim(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(removed) = self.table.remove_owned(&OwnedKey::claim(key, self.table.me())) else { return };
        self.publish_release(cx, key, removed.dot);
        self.table.mark(key);
    }

    /// Publishes that a claim is removed. In a batch of terminates that waits for the timer, so that the releases share packets.
    fn publish_release(&mut self, cx: &mut Context, key: &ChildKey, claim: Dot) {
        if self.delayed.stops.len() >= STOPS_OF_BATCH && self.table.live(key).is_none() {
            self.delayed.releases.push((key.clone(), claim));
            return;
        }
        let release = ScopeMessage::DelOwned(OwnedKey::claim(key, self.table.me()), claim);
        if self.is_direct(cx, key) {
            cx.broadcast(self.table.scope(), release);
        } else {
            self.gossip(cx, key, release);
        }
    }

    /// Starts the delay of new `Starting` claims. Call when the runtime starts their children, which in a batch is milliseconds after
    /// the claims were written.
    pub(crate) fn begin_claim_delay(&mut self, cx: &mut Context) {
        let delayed = &mut *self.delayed;
        if !delayed.fresh.is_empty() {
            delayed.starts.push_back(std::mem::take(&mut delayed.fresh));
            cx.set_scope_timer(self.table.scope(), START_DELAY, Wakeup::Ask, ScopeTimer::StartClaims);
        }
    }

    /// Publishes the oldest delayed `Starting` claims that are still current.
    pub(crate) fn publish_start_claims(&mut self, cx: &mut Context) {
        let claims = self.delayed.starts.pop_front().unwrap_or_default();
        self.publish_current(cx, claims);
    }

    /// Publishes which terminated children have stopped, and which are still stopping.
    pub(crate) fn publish_stop_claims(&mut self, cx: &mut Context) {
        let claims = std::mem::take(&mut self.delayed.stops);
        self.publish_current(cx, claims);
        for (key, claim) in std::mem::take(&mut self.delayed.releases) {
            self.publish_release(cx, &key, claim);
        }
    }

    /// Publishes those of some delayed claims that no later one has replaced.
    fn publish_current(&self, cx: &mut Context, claims: Vec<(ChildKey, Dot)>) {
        let me = self.table.me();
        for (key, dot) in claims {
            if let Some(record) = self.table.claim(&key, me).filter(|record| record.dot == dot) {
                cx.broadcast(self.table.scope(), ScopeMessage::PutOwned(OwnedKey::claim(&key, me), record.clone()));
            }
        }
    }
}
