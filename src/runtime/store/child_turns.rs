//! Lets the concurrent changes of one child's saved state take turns within a process.
//!
//! A change takes a token and then saves with it. Each new token makes the earlier ones useless, so changes that ran side by side could use
//! up each other's attempts.

use std::sync::Mutex;

use tokio::sync::Notify;

use crate::base::ordered::OrdSet;
use crate::proto::crdt::ChildKey;
use crate::runtime::sync::lock;

/// The children whose states are being changed.
#[derive(Default)]
pub(super) struct ChildTurns {
    busy: Mutex<OrdSet<ChildKey>>,
    freed: Notify,
}

/// The turn of one change, until it is dropped.
pub(super) struct ChildTurn<'a> {
    turns: &'a ChildTurns,
    key: &'a ChildKey,
}

impl ChildTurns {
    pub(super) async fn take<'a>(&'a self, key: &'a ChildKey) -> ChildTurn<'a> {
        loop {
            // The future is created first, so that it does not miss a turn which ends after the check.
            let freed = self.freed.notified();
            let is_free = lock(&self.busy).insert(key.clone());
            if is_free {
                return ChildTurn { turns: self, key };
            }
            freed.await;
        }
    }
}

impl Drop for ChildTurn<'_> {
    fn drop(&mut self) {
        lock(&self.turns.busy).remove(self.key);
        self.turns.freed.notify_waiters();
    }
}
