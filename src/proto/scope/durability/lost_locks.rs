//! Reads the locks of removed or suspended exclusive children whose member is down.
//!
//! That member may be cut off from the others and still reach the store. Its run then goes on until it learns of the change from the store.
//! So the child is reported as stopping until its lock is released, or the session that holds the lock has expired.

use std::time::Duration;

use super::Durability;
use crate::error::StoreError;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::proto::scope::table::Table;
use crate::proto::store::{Answer, Operation};

/// The most children in one request.
const BATCH_MAX: usize = 1_024;
/// The pause before the locks that were held are read again.
const READ_PAUSE: Duration = Duration::from_millis(250);

/// The request in flight, and where the next one begins.
#[derive(Debug, Default)]
pub(super) struct LostLocks {
    pub(super) channel: Channel,
    sent: Vec<ChildKey>,
    /// How many children at the beginning of the list were found locked in this pass.
    held: usize,
    next_read: Time,
}

impl LostLocks {
    fn next_read(&self, table: &Table) -> Option<Time> {
        if table.lost_runs().unread_locks().is_empty() { None } else { Some(self.next_read) }
    }

    pub(super) fn deadline(&self, table: &Table) -> Option<Time> {
        self.channel.deadline(self.next_read(table))
    }

    pub(super) fn send(&mut self, cx: &mut Context, table: &Table) {
        if self.next_read(table).is_none_or(|due| due > cx.now()) || !self.channel.is_ready(cx.now()) {
            return;
        }
        let unread = table.lost_runs().unread_locks();
        if self.held >= unread.len() {
            self.held = 0;
        }
        self.sent = unread.iter().skip(self.held).take(self.channel.scale().of(BATCH_MAX)).cloned().collect();
        let timeout = self.channel.stretched(REQUEST_TIMEOUT);
        self.channel.send(cx, table.scope(), timeout, Operation::ReadLocks(self.sent.clone()));
    }
}

impl Durability<'_> {
    pub(super) fn handle_lost_locks(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let locks = &mut self.state.lost_locks;
        let sent = std::mem::take(&mut locks.sent);
        let result = result.and_then(|answer| match answer {
            Answer::Locks(holders) if holders.len() == sent.len() => Ok(holders),
            _ => Err(unexpected()),
        });
        let Some((_, holders)) = locks.channel.finish(cx, result) else { return };

        for (key, holder) in sent.iter().zip(holders) {
            self.table.lost_runs_mut().note_holder(key, holder);
            if self.table.lost_lock_holder(key).is_some() {
                locks.held += 1;
            } else {
                // The watchers of the child are answered when it is reconciled.
                self.table.mark(key);
            }
        }
        if locks.held >= self.table.lost_runs().unread_locks().len() {
            locks.next_read = cx.now() + READ_PAUSE;
        }
    }
}
