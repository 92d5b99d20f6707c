//! Where this process looks for the messages from outside of each scope.
//!
//! A move shares its work between kinds, and should not pass the dead rows of earlier moves again. The table has no index for that. So the
//! process keeps a cursor, which says where unmoved messages can still be, and passes it with each move and poll.
//! `sql/actors/moves-by-kind.sql` explains how a move advances it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::runtime::store::ScopeName;
use crate::runtime::sync::lock;

/// A check for messages begins at most this many numbers behind the head. While a sender is open, the rows that were moved after its start
/// stay in the index, and each check would pass all of them. A poll finds what a check leaves out.
const CHECKED_BEHIND_MAX: i64 = 1_000;

/// Every message with a number up to `head` is in a backlog, or belongs to an open sender. The default knows nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct MoveCursor {
    pub(super) head: i64,
    /// The transactions that were open, each with a number that all its messages are above.
    pub(super) senders: Vec<String>,
    pub(super) sender_floors: Vec<i64>,
    /// The kinds that have a backlog, each with the number that it is above, and its last number.
    pub(super) kinds: Vec<Vec<u8>>,
    pub(super) floors: Vec<i64>,
    pub(super) lasts: Vec<i64>,
}

impl MoveCursor {
    /// Whether messages may wait behind the head, where a poll does not look.
    pub(super) fn has_any_behind(&self) -> bool {
        !self.senders.is_empty() || !self.kinds.is_empty()
    }

    /// Returns the number above which a check looks for messages.
    pub(super) fn checked_after(&self) -> i64 {
        let lowest = self.sender_floors.iter().fold(self.head, |lowest, floor| lowest.min(*floor));
        lowest.max(self.head - CHECKED_BEHIND_MAX)
    }

    /// Whether a move would never find the message with this number. A restore or a failover can bring such a one back.
    pub(super) fn has_passed(&self, number: i64) -> bool {
        let mut floors = self.sender_floors.iter().chain(&self.floors);
        number <= self.head && floors.all(|floor| number <= *floor)
    }
}

/// The cursors by cluster and scope. An outdated cursor only makes a move search more, so it does not matter which of two writes last.
#[derive(Default)]
pub(super) struct MoveCursors(Mutex<BTreeMap<[Box<str>; 2], MoveCursor>>);

impl MoveCursors {
    pub(super) fn get(&self, name: &ScopeName) -> MoveCursor {
        lock(&self.0).get(&[name.cluster.clone(), name.scope.clone()]).cloned().unwrap_or_default()
    }

    /// Forgets all cursors, after a failover or a restore may have set the messages and their numbers back.
    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    pub(super) fn set(&self, name: &ScopeName, cursor: MoveCursor) {
        lock(&self.0).insert([name.cluster.clone(), name.scope.clone()], cursor);
    }
}
