//! The new owner's side of [pacing](super::pacing): it asks a member that sends states for only a few running children at a time.
//!
//! That member stops them at the rate of the link, and a round asks again several times a second. Thousands of waiting rounds would
//! overload both nodes. So the others are parked: they ask nobody, and hold no start slot.

use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::crdt::ChildKey;
use crate::proto::{InstanceId, Time};

/// How many children that still run on one member are asked for at once. Those that are stopping do not count.
const ASKING_MAX: usize = 128;
/// A member counts as sending states for this long after its last chunk.
const SENDING_FOR: Duration = Duration::from_secs(2);

/// A member that has sent states.
#[derive(Debug, Default)]
struct Sender {
    sends_until: Time,
    asking: OrdSet<ChildKey>,
    parked: OrdSet<ChildKey>,
}

impl Sender {
    fn has_room(&self, now: Time) -> bool {
        self.asking.len() < ASKING_MAX || now >= self.sends_until
    }
}

/// For each member that sends states, the rounds that may ask it and those that are parked. Empty unless states arrive.
#[derive(Debug, Default)]
pub(crate) struct Senders(OrdMap<InstanceId, Sender>);

impl Senders {
    pub(super) fn note_chunk(&mut self, now: Time, from: InstanceId) {
        self.0.entry(from).or_default().sends_until = now + SENDING_FOR;
    }

    pub(super) fn drop_idle(&mut self, now: Time) {
        self.0.retain(|_, sender| now < sender.sends_until || !sender.asking.is_empty() || !sender.parked.is_empty());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the member for which a child's round is admitted or parked.
    pub(crate) fn of(&self, key: &ChildKey) -> Option<InstanceId> {
        let has = |sender: &Sender| sender.asking.contains(key) || sender.parked.contains(key);
        self.0.iter().find(|(_, sender)| has(sender)).map(|(member, _)| *member)
    }

    /// Admits or parks the round of a child that runs on a member. Returns whether it is parked.
    pub(crate) fn add(&mut self, now: Time, key: &ChildKey, member: InstanceId) -> bool {
        let Some(sender) = self.0.get_mut(&member) else { return false };
        let is_parked = !sender.asking.contains(key) && !sender.has_room(now);
        if is_parked {
            sender.parked.insert(key.clone());
        } else {
            sender.parked.remove(key);
            sender.asking.insert(key.clone());
        }
        is_parked
    }

    /// Removes the round of a child. Returns whether it was parked.
    pub(crate) fn remove(&mut self, key: &ChildKey, member: InstanceId) -> bool {
        let Some(sender) = self.0.get_mut(&member) else { return false };
        sender.asking.remove(key);
        sender.parked.remove(key)
    }

    /// Admits the next parked round for a member, if there is room.
    pub(crate) fn admit_next(&mut self, now: Time, member: InstanceId) -> Option<ChildKey> {
        let sender = self.0.get_mut(&member).filter(|sender| sender.has_room(now))?;
        let key = sender.parked.pop_first()?;
        sender.asking.insert(key.clone());
        Some(key)
    }
}
