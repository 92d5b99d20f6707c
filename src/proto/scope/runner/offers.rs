//! Has the owner of an actor start it although no call waits for it.
//!
//! An owner does not know whether an actor has work, and leaves it dormant. So the node with the run *offers* the actor: while it is in use
//! and belongs elsewhere, and after a run that may have had work. It repeats the offer until there is another run. If that node is lost,
//! the scan for tasks takes its place.

use std::time::Duration;

use super::{Decisions, Offers, RunnerState};
use crate::base::backoff::Backoff;
use crate::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::delivery::RELAY_FROM_ATTEMPT;
use crate::proto::scope::table::Run;
use crate::proto::wire::ScopeMessage;
use crate::proto::{Epoch, InstanceId, Rule, Time, Wakeup};
use crate::status::reasons::StartReason;

/// The pause before an offer is repeated.
const RETRY: Backoff = Backoff { min: Duration::from_millis(100), max: Duration::from_secs(1) };
/// How long an offer counts: the next two may be lost.
const VALID_FOR: Duration = Duration::from_millis(3_500);
/// The most offers that are relayed at a time. Thousands may be open only because their owner starts others first.
const RELAYED_MAX: usize = 16;

/// The offers that this node has made, and those that it has received.
#[derive(Debug, Default)]
pub(super) struct OffersState {
    sent: OrdMap<ChildKey, Offer>,
    /// The offered actors, each with the time until which its offer counts.
    received: OrdMap<ChildKey, Time>,
    has_timer: bool,
}

#[derive(Clone, Copy, Debug)]
struct Offer {
    /// The last epoch of the child when it was offered.
    after: Epoch,
    /// The member to which it was last sent, how often, and when it is repeated.
    owner: Option<InstanceId>,
    attempts: u32,
    due: Time,
}

fn last_epoch(record: &Record<Desired>) -> Epoch {
    Epoch { birth: record.birth, run: record.value.run }
}

impl OffersState {
    fn has_open(&self) -> bool {
        self.sent.values().any(|offer| offer.owner.is_some())
    }
}

impl RunnerState {
    /// Whether this node waits for the owner of an actor to start it.
    pub(crate) fn is_offering(&self, key: &ChildKey) -> bool {
        self.offers.sent.contains_key(key)
    }

    /// Whether this node waits for the owner of any actor to start it. Actors without an owner don't count.
    pub(crate) fn has_open_offers(&self) -> bool {
        self.offers.has_open()
    }

    /// Whether a member, which may be this one, has offered an actor lately.
    pub(super) fn is_offered(&self, now: Time, key: &ChildKey) -> bool {
        self.offers.received.get(key).is_some_and(|until| *until > now)
    }
}

impl Offers<'_> {
    /// Offers a child to its owner, if it would otherwise be dormant.
    pub(super) fn offer(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.table.live(key) else { return };
        if self.owners().may_be_dormant(&record.value.spec) {
            let offer = Offer { after: last_epoch(record), owner: None, attempts: 0, due: cx.now() };
            self.state.sent.insert(key.clone(), offer);
            self.update_offer(cx, key);
        }
    }

    /// Offers the child of a run that has been given up, unless that is known to have left no work.
    pub(super) fn offer_after(&mut self, cx: &mut Context, key: &ChildKey, run: &Run) {
        // With no member left to take the offer, it would only hold up the leave. A node that becomes ready later scans for tasks.
        let is_last_node = cx.is_draining() && self.table.owner(key).is_none();
        if run.may_leave_work() && !is_last_node && cx.obeys(Rule::EndedActorsAreOffered) {
            self.offer(cx, key);
        }
    }

    /// Ends the offer of a child that has changed, or sends it to its new owner.
    pub(super) fn update_offer(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(offer) = self.state.sent.get(key).copied() else { return };
        let owner = self.table.owner(key);
        if !self.is_needed(key, offer) {
            self.state.sent.remove(key);
        } else if owner != offer.owner {
            self.send_offer(cx, key, Offer { owner, attempts: 0, ..offer });
        }
    }

    /// Whether the run that an offer asks for has not begun, and would not begin without it.
    fn is_needed(&self, key: &ChildKey, offer: Offer) -> bool {
        let Some(record) = self.table.live(key) else { return false };
        if last_epoch(record) != offer.after || !self.owners().may_be_dormant(&record.value.spec) {
            return false;
        }
        match self.table.run(key) {
            Some(_) => self.table.is_owned_elsewhere(key),
            // A member with a claim makes its own offer if it gives the child up.
            None => !self.table.is_claimed_elsewhere(key),
        }
    }

    /// Sends an offer to the owner. One for a child without an owner is only kept, until [`update_offer`](Self::update_offer) finds one.
    fn send_offer(&mut self, cx: &mut Context, key: &ChildKey, mut offer: Offer) {
        offer.due = cx.now() + RETRY.nth(offer.attempts);
        offer.attempts = offer.attempts.saturating_add(1);
        self.state.sent.insert(key.clone(), offer);
        let Some(owner) = offer.owner else { return };
        if owner == self.table.me() {
            self.handle_offer(cx, key);
        } else if let Some(to) = cx.membership().identity_of(owner) {
            cx.send_scoped(to, self.table.scope(), ScopeMessage::Offer(key.clone()));
        }
        self.set_offers_timer(cx);
    }

    fn set_offers_timer(&mut self, cx: &mut Context) {
        if !self.state.has_timer {
            self.state.has_timer = true;
            cx.set_scope_timer(self.table.scope(), RETRY.min, Wakeup::Ask, ScopeTimer::Offers);
        }
    }

    /// Handles the timer: repeats the offers that are due.
    pub(crate) fn repeat_offers(&mut self, cx: &mut Context) {
        self.state.has_timer = false;
        let now = cx.now();
        let due = self.state.sent.iter().filter(|(_, offer)| offer.owner.is_some() && offer.due <= now);
        let due = Vec::from_iter(due.map(|(key, offer)| (key.clone(), *offer)));
        let mut relayed = 0;
        for (key, offer) in due {
            if !self.is_needed(&key, offer) {
                self.state.sent.remove(&key);
                // The child's run may still be here, under another version.
                self.table.mark(&key);
                continue;
            }
            self.send_offer(cx, &key, offer);
            if relayed < RELAYED_MAX && self.relay_offer(cx, &key, offer) {
                relayed += 1;
            }
        }
        if self.state.has_open() {
            self.set_offers_timer(cx);
        }
    }

    /// Sends an offer through other members, if the direct path may be cut. Returns whether it has.
    fn relay_offer(&mut self, cx: &mut Context, key: &ChildKey, offer: Offer) -> bool {
        // An owner that has asked for the child has evidently received the offer.
        let has_asked = self.table.run(key).is_some_and(|run| run.asker().is_some());
        if offer.attempts < RELAY_FROM_ATTEMPT || has_asked || !self.table.is_owned_elsewhere(key) {
            return false;
        }
        let Some(owner) = offer.owner.and_then(|owner| cx.membership().identity_of(owner)) else { return false };
        self.delivery().relay(cx, owner, &[ScopeMessage::Offer(key.clone())]);
        true
    }

    /// Records an offer. This node may not know yet that it is the owner.
    pub(crate) fn handle_offer(&mut self, cx: &Context, key: &ChildKey) {
        if self.table.live(key).is_some() {
            self.state.received.insert(key.clone(), cx.now() + VALID_FOR);
            self.table.mark(key);
        }
    }

    /// Forgets the offers that no longer count. Their children may be dormant now.
    pub(crate) fn expire_offers(&mut self, now: Time) {
        let table = &mut *self.table;
        self.state.received.retain(|key, until| {
            if *until <= now {
                table.mark(key);
            }
            *until > now
        });
    }
}

impl Decisions<'_> {
    /// Whether a child is an actor that has run before, and that no call waits for and no member has offered.
    pub(super) fn lacks_demand(&self, cx: &Context, key: &ChildKey, record: &Record<Desired>) -> bool {
        self.owners().awaits_demand(record)
            && (self.waiters.demand().wanted_level(cx.now(), key).is_none() || cx.lacks(Rule::CallsWakeDormantActors))
            && !self.state.is_offered(cx.now(), key)
            && cx.obeys(Rule::IdleActorsStayDormant)
    }

    /// Whether a start is that of an actor which no run passes on to this node.
    pub(super) fn wakes_from_dormancy(&self, cx: &Context, key: &ChildKey, reason: &StartReason) -> bool {
        let Some(run) = self.table.run(key) else { return false };
        // Neither sign is enough alone: an unused actor has been stopped too, and one that only waits for room is offered too.
        let was_stopped =
            matches!(reason, StartReason::Moved { .. } | StartReason::Updated | StartReason::Restarted { .. });
        let was_in_use = run.predecessor().is_some() || self.state.is_offered(cx.now(), key);
        let is_passed_on = was_stopped && was_in_use;
        self.owners().may_be_dormant(run.spec()) && !is_passed_on && cx.obeys(Rule::DormantActorsWaitForRoom)
    }
}
