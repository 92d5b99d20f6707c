//! What a run leaves to the next one of its child, and how that gets to where it starts.
//!
//! Whoever holds it is asked before every start, like everybody. The permission waits until the asker has what was left, or for
//! the `state_timeout` of this node. A start that fails leaves it as it was.
//!
//! May not: look into it. It is the child's own.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::Scope;
use super::children::{Asker, Local};
use crate::lines::line;
use crate::proto::context::Context;
use crate::proto::group::{Ability, ChildKey};
use crate::proto::values::for_released;
use crate::proto::wire::{ScopeMessage, Verdict};
use crate::proto::{Epoch, Identity, InstanceId, Rule, STATE_BYTES_MAX, Time};

/// What was left is sent again after this time, and after a second more for each MiB: a message may be lost, or a stream break.
const AGAIN: Duration = Duration::from_millis(200);
/// So much of it one node holds in one scope. More is lost, as if its node were.
const HELD_BYTES_MAX: usize = 256 << 20;

/// What one run has left.
#[derive(Debug)]
struct Inheritance {
    /// The last run that had it. Any later one that is heard of has made something newer, or had nothing.
    epoch: Epoch,
    state: Bytes,
    /// Who was given it. Mostly one; more while members do not agree on the owner.
    offers: Vec<Offer>,
}

/// A node that wants to start the child was given what was left.
#[derive(Debug)]
struct Offer {
    asker: Asker,
    /// When that one last asked, and for how long it has waited while it did.
    asked: Time,
    waited: Duration,
    sent: Time,
    has_arrived: bool,
}

/// What runs have left to children that this node holds it for. Mostly nothing.
#[derive(Debug, Default)]
pub(super) struct Inheritances {
    held: BTreeMap<ChildKey, Inheritance>,
    bytes: usize,
}

impl Inheritances {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Keeps what a run has left, unless what a later one has left is there. Says whether there was room.
    fn keep(&mut self, key: &ChildKey, epoch: Epoch, state: Bytes) -> bool {
        if self.held.get(key).is_some_and(|held| held.epoch >= epoch) {
            return true;
        }
        self.forget(key);
        if state.len() > STATE_BYTES_MAX || self.bytes + state.len() > HELD_BYTES_MAX {
            return false;
        }
        self.bytes += state.len();
        self.held.insert(key.clone(), Inheritance { epoch, state, offers: Vec::new() });
        true
    }

    /// Whether what was left to a child has arrived at another node, if there is anything.
    pub(super) fn is_given(&self, key: &ChildKey) -> bool {
        self.held.get(key).is_none_or(|held| held.offers.iter().any(|offer| offer.has_arrived))
    }

    /// Nobody needs it any more: a run that had it is up, or it has gone elsewhere.
    pub(super) fn forget(&mut self, key: &ChildKey) {
        if !self.is_empty()
            && let Some(forgotten) = self.held.remove(key)
        {
            self.bytes -= forgotten.state.len();
        }
    }
}

impl Scope {
    /// The last run of a child of which this node has heard.
    fn last_run(&self, key: &ChildKey) -> Option<Epoch> {
        self.children.live(key).map(|record| Epoch { birth: record.birth, run: record.value.run })
    }

    /// A run here leaves something. Its end follows.
    pub(super) fn note_left(&mut self, cx: &mut Context, key: &ChildKey, state: Bytes) {
        if let Some(epoch) = self.children.run(key).map(|run| run.epoch) {
            self.inherit(cx, key, epoch, state);
        }
    }

    fn inherit(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch, state: Bytes) {
        let bytes = state.len();
        if !self.inheritances.keep(key, epoch, state) {
            cx.stats.states_lost += 1;
            line!(
                [id = key.id().clone(), bytes],
                warn!(child = %id, bytes, "no room for the state that a child hands over, so its next run begins without")
            );
        }
    }

    /// What the run that begins now is given: what the one right before it has left.
    pub(super) fn take_inheritance(
        &mut self,
        cx: &Context,
        key: &ChildKey,
        before: Epoch,
        run: Epoch,
    ) -> Option<Bytes> {
        let held = self.inheritances.held.get_mut(key)?;
        if held.epoch != before && !cx.rules.lacks(Rule::LastRunLeaves) {
            self.inheritances.forget(key);
            return None;
        }
        held.epoch = run;
        // Copies on other nodes have the earlier epoch, and will be dropped as outdated.
        if !cx.rules.lacks(Rule::StateIsOfferedAgain) {
            held.offers.clear();
        }
        Some(held.state.clone())
    }

    /// Gives whoever may start a child what was left to it. Says whether the permission has to wait for that.
    pub(super) fn must_give_first(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker) -> bool {
        if self.inheritances.is_empty() {
            return false;
        }
        let last = self.last_run(key);
        let can_take = |member: &super::ScopeMember| member.abilities.can_inherit();
        let Some(held) = self.inheritances.held.get_mut(key) else { return false };
        let is_of_last = last == Some(held.epoch) || cx.rules.lacks(Rule::LastRunLeaves);
        if !is_of_last {
            self.inheritances.forget(key);
            return false;
        }
        let to = cx.membership.identity_of(asker.instance);
        let Some(to) = to.filter(|to| self.members.get(&to.instance).is_some_and(can_take)) else { return false };
        let again = AGAIN + Duration::from_micros(held.state.len() as u64);
        let known = held.offers.iter().position(|offer| offer.asker.instance == to.instance);
        let place = known.unwrap_or_else(|| {
            held.offers.push(Offer {
                asker: asker.clone(),
                asked: cx.now,
                waited: Duration::ZERO,
                sent: cx.now,
                has_arrived: false,
            });
            held.offers.len() - 1
        });
        let offer = &mut held.offers[place];
        offer.asker = asker.clone();
        if offer.has_arrived {
            return false;
        }
        // It is sent again only when asked for, and an owner that waits for a slot or for another node does not ask.
        let gap = cx.now.since(std::mem::replace(&mut offer.asked, cx.now));
        offer.waited += if cx.rules.lacks(Rule::StateTimeoutNeedsAsks) { gap } else { gap.min(2 * again) };
        if offer.waited >= cx.state_timeout {
            cx.stats.states_lost += 1;
            offer.has_arrived = true;
            return false;
        }
        if known.is_none() || cx.now.since(offer.sent) >= again {
            offer.sent = cx.now;
            let (epoch, state) = (held.epoch, held.state.clone());
            let is_exact = self.members.get(&to.instance).is_some_and(|to| to.abilities.has(Ability::ExactValues));
            let state = if is_exact { state } else { for_released(state) };
            cx.send_scoped(to, self.id, ScopeMessage::State(key.clone(), epoch, state));
        }
        !cx.rules.lacks(Rule::StateGoesFirst)
    }

    /// Another member gives this node what was left to a child that it wants to start. If it does not want to any more, whoever does
    /// may have its permission already, and would begin without.
    pub(super) fn take_left(&mut self, cx: &mut Context, from: Identity, key: ChildKey, epoch: Epoch, state: Bytes) {
        match self.children.local(&key) {
            Local::Idle(_) => return,
            Local::Waiting(_) if self.last_run(&key).is_some_and(|last| last.birth == epoch.birth) => {
                if let Some(value) = self.children.value_mut(&key) {
                    value.run = value.run.max(epoch.run);
                }
                self.inherit(cx, &key, epoch, state);
            }
            // It runs here already, with something newer, or it was replaced.
            Local::Waiting(_) | Local::Active(_) => {}
        }
        // Whoever gives it waits for this, whatever became of it.
        cx.send_scoped(from, self.id, ScopeMessage::StateHeld(key, epoch));
    }

    /// It has arrived: now the one who got it may start the child. It stays here until that has happened, because another one may do so
    /// first, with a permission that the one who got it had given before.
    pub(super) fn note_inherited(&mut self, cx: &mut Context, from: InstanceId, key: &ChildKey, epoch: Epoch) {
        let Some(held) = self.inheritances.held.get_mut(key).filter(|held| held.epoch == epoch) else { return };
        let waiting = |offer: &&mut Offer| offer.asker.instance == from && !offer.has_arrived;
        let Some(offer) = held.offers.iter_mut().find(waiting) else { return };
        offer.has_arrived = true;
        let asker = offer.asker.clone();
        cx.stats.states_handed_over += 1;
        if matches!(self.children.local(key), Local::Idle(_)) {
            self.answer(cx, key, &asker, Verdict::Free);
        }
    }

    /// Forgets what was left to children that have run elsewhere since, or are gone.
    pub(super) fn forget_old_inheritances(&mut self) {
        if self.inheritances.is_empty() {
            return;
        }
        let is_old = |(key, held): &(&ChildKey, &Inheritance)| self.last_run(key) != Some(held.epoch);
        let old: Vec<ChildKey> = self.inheritances.held.iter().filter(is_old).map(|(key, _)| key.clone()).collect();
        old.iter().for_each(|key| self.inheritances.forget(key));
    }
}
