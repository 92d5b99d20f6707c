//! The latest asks of other members.
//!
//! An `init` can end its process before the claim on its child has been sent. The ask that came before it is then the only sign that the
//! child was there.

use std::collections::VecDeque;

use crate::base::ordered::OrdSet;
use crate::proto::crdt::ChildKey;
use crate::proto::{InstanceId, Time};

/// How many asks are remembered. Only those of starts without a claim matter, and the start budget keeps those far below this.
const ASKS_MAX: usize = 4_096;

#[derive(Debug)]
struct NotedAsk {
    at: Time,
    from: InstanceId,
    /// The hash of the child, which is cheaper to keep than its id.
    child: u64,
}

/// A ring of asks, the oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentAsks(VecDeque<NotedAsk>);

impl RecentAsks {
    pub(super) fn push(&mut self, now: Time, from: InstanceId, key: &ChildKey) {
        if self.0.len() == ASKS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(NotedAsk { at: now, from, child: key.hash() });
    }

    /// Forgets a member's asks for the children with these hashes.
    pub(super) fn forget(&mut self, member: InstanceId, children: &OrdSet<u64>) {
        self.0.retain(|ask| ask.from != member || !children.contains(&ask.child));
    }

    /// Returns the hashes of the children for which a member has asked since this time.
    pub(super) fn of(&self, member: InstanceId, since: Time) -> impl Iterator<Item = u64> {
        let recent = self.0.iter().rev().take_while(move |ask| ask.at >= since);
        recent.filter(move |ask| ask.from == member).map(|ask| ask.child)
    }
}
