//! The children of a scope that wait for a start slot.

use std::collections::VecDeque;

use super::handover::give_back_room;
use crate::proto::Time;
use crate::proto::base::start_budget::Attempt;
use crate::proto::crdt::ChildKey;

/// One queue for each kind of [`Attempt`], with the time since which each child waits.
#[derive(Debug, Default)]
pub(crate) struct Held([VecDeque<(Time, ChildKey)>; 2]);

impl Held {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(VecDeque::len).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether a child waits in this queue.
    pub(crate) fn has(&self, attempt: Attempt) -> bool {
        !self.0[attempt as usize].is_empty()
    }

    /// Since when the oldest child waits.
    pub(super) fn since(&self) -> Option<Time> {
        self.0.iter().filter_map(VecDeque::front).map(|(since, _)| *since).min()
    }

    pub(super) fn push(&mut self, now: Time, key: ChildKey, attempt: Attempt) {
        self.0[attempt as usize].push_back((now, key));
    }

    /// Takes the oldest child out of a queue.
    pub(super) fn pop(&mut self, attempt: Attempt) -> Option<ChildKey> {
        let queue = &mut self.0[attempt as usize];
        let (_, key) = queue.pop_front()?;
        give_back_room(queue);
        Some(key)
    }
}
