//! The new owner's side of [pacing](super::pacing): it asks a member that sends states for only a few running children at a time.
//!
//! That member stops them at the rate of the link, and a round asks again several times a second. Thousands of waiting rounds would
//! overload both nodes. So the others are parked: they ask nobody, and hold no start slot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::Scope;
use crate::proto::{InstanceId, Rule, Time};

/// How many children that still run on one member are asked for at once. Those that are stopping do not count.
const ASKING_MAX: usize = 128;
/// A member counts as sending states for this long after its last chunk.
const SENDING_FOR: Duration = Duration::from_secs(2);

/// A member that has sent states.
#[derive(Debug, Default)]
struct Sender {
    sends_until: Time,
    asking: BTreeSet<ChildKey>,
    parked: BTreeSet<ChildKey>,
}

impl Sender {
    fn has_room(&self, now: Time) -> bool {
        self.asking.len() < ASKING_MAX || now >= self.sends_until
    }
}

/// See the module. Empty unless states arrive.
#[derive(Debug, Default)]
pub(super) struct Senders(BTreeMap<InstanceId, Sender>);

impl Senders {
    pub(super) fn note_chunk(&mut self, now: Time, from: InstanceId) {
        self.0.entry(from).or_default().sends_until = now + SENDING_FOR;
    }

    pub(super) fn drop_idle(&mut self, now: Time) {
        self.0.retain(|_, sender| now < sender.sends_until || !sender.asking.is_empty() || !sender.parked.is_empty());
    }

    /// The member for which a child's round is admitted or parked.
    fn of(&self, key: &ChildKey) -> Option<InstanceId> {
        let has = |sender: &Sender| sender.asking.contains(key) || sender.parked.contains(key);
        self.0.iter().find(|(_, sender)| has(sender)).map(|(member, _)| *member)
    }
}

impl Scope {
    /// Whether a round that is about to ask is parked instead.
    pub(in crate::proto::scope) fn parks_round(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        if self.states.senders.0.is_empty() || cx.rules.lacks(Rule::AsksArePaced) {
            return false;
        }
        self.follow_runner(cx, key);
        let Some(runner) = self.up_elsewhere(key) else { return false };
        let Some(sender) = self.states.senders.0.get_mut(&runner) else { return false };
        let is_parked = !sender.asking.contains(key) && !sender.has_room(cx.now);
        if is_parked {
            sender.parked.insert(key.clone());
            self.set_round_aside(cx, key);
        } else {
            sender.parked.remove(key);
            sender.asking.insert(key.clone());
        }
        self.admit_rounds(cx, runner);
        is_parked
    }

    /// A child may not run on its member any more, or its round may be over. Then the next one has its turn.
    pub(in crate::proto::scope) fn follow_runner(&mut self, cx: &Context, key: &ChildKey) {
        let Some(runner) = self.states.senders.of(key) else { return };
        if self.children.round(key).is_some() && self.up_elsewhere(key) == Some(runner) {
            return;
        }
        let Some(sender) = self.states.senders.0.get_mut(&runner) else { return };
        sender.asking.remove(key);
        if sender.parked.remove(key) {
            self.to_ask.push_front(key.clone());
        }
        self.admit_rounds(cx, runner);
    }

    fn admit_rounds(&mut self, cx: &Context, runner: InstanceId) {
        let Some(sender) = self.states.senders.0.get_mut(&runner) else { return };
        while sender.has_room(cx.now)
            && let Some(key) = sender.parked.pop_first()
        {
            self.to_ask.push_front(key.clone());
            sender.asking.insert(key);
        }
    }
}
