//! Delivers the starts of one `apply` to their owners in batches. A batch arrives whole or not at all, so one acknowledgement covers
//! it. If that does not come, each start is sent again by itself.

use super::{Delivery, backlog_delay};
use crate::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::wire::{FRAME_BYTES_TARGET, ScopeMessage};
use crate::proto::{Dot, Identity, InstanceId, Wakeup};

/// The largest size of a record without its id, kind and payload.
const RECORD_BYTES: usize = 112;

#[derive(Debug)]
struct Batch {
    to: InstanceId,
    versions: Vec<(ChildKey, Dot)>,
}

/// The batches that are not acknowledged.
#[derive(Debug, Default)]
pub(super) struct Batches {
    /// By the last version in each.
    sent: OrdMap<Dot, Batch>,
    starts: usize,
}

impl Batches {
    /// The number of starts in all batches.
    pub(super) fn len(&self) -> usize {
        self.starts
    }

    fn take(&mut self, last: Dot) -> Option<Batch> {
        let batch = self.sent.remove(&last)?;
        self.starts -= batch.versions.len();
        Some(batch)
    }
}

impl Delivery<'_> {
    /// Sends children that were just written. Consecutive ones with the same owner share a batch.
    pub(crate) fn send_batches(&mut self, cx: &mut Context, keys: impl Iterator<Item = ChildKey>) {
        let mut to = None;
        let mut puts = Vec::new();
        let mut filled = 0;
        for key in keys {
            self.publish(cx, &key);
            if self.table.is_claimed_elsewhere(&key) {
                self.send_to_affected(cx, &key);
                continue;
            }
            let Some(owner) = self.table.owner(&key).filter(|owner| *owner != self.table.me()) else { continue };
            let same = to.filter(|to: &Identity| to.instance == owner);
            let Some(owner) = same.or_else(|| cx.membership().identity_of(owner)) else { continue };
            let Some(record) = self.table.record(&key).cloned() else { continue };

            let spec = &record.value.spec;
            let bytes = RECORD_BYTES + key.id().as_bytes().len() + spec.kind.as_str().len() + spec.payload_bytes();
            let is_full = filled + bytes > FRAME_BYTES_TARGET / 2;
            if let Some(previous) = to
                && (previous != owner || is_full)
            {
                self.send_batch(cx, previous, &mut puts);
                filled = 0;
            }
            to = Some(owner);
            filled += bytes;
            puts.push((key, record));
        }
        if let Some(to) = to {
            self.send_batch(cx, to, &mut puts);
        }
    }

    fn send_batch(&mut self, cx: &mut Context, to: Identity, puts: &mut Vec<(ChildKey, Record<Desired>)>) {
        let versions: Vec<_> = puts.iter().map(|(key, record)| (key.clone(), record.dot)).collect();
        let Some(&(_, last)) = versions.last() else { return };
        let messages = puts.drain(..).map(|(key, record)| {
            if record.dot == last { ScopeMessage::PutDirect(key, record) } else { ScopeMessage::Put(key, record) }
        });
        cx.outbox().push_atomic(to, self.table.scope(), messages);
        self.state.silence.note_sent(cx.now(), to.instance);

        let batches = &mut self.state.batches;
        batches.starts += versions.len();
        batches.sent.insert(last, Batch { to: to.instance, versions });
        let backlog = backlog_delay(batches.starts);
        cx.set_scope_timer(self.table.scope(), cx.ask_retry(1) + backlog, Wakeup::Ask, ScopeTimer::Batch(last));
    }

    /// Records that a member has a version. Returns whether that completes a batch.
    pub(crate) fn acknowledge_batch(&mut self, from: InstanceId, last: Dot) -> bool {
        let batches = &mut self.state.batches;
        let is_complete = batches.sent.get(&last).is_some_and(|batch| batch.to == from);
        if is_complete {
            batches.take(last);
        }
        is_complete
    }

    /// Sends the starts of an unacknowledged batch one by one.
    pub(crate) fn retry_batch(&mut self, cx: &mut Context, last: Dot) {
        let Some(batch) = self.state.batches.take(last) else { return };
        // The children of a lost batch would otherwise start only after the next exchange.
        for (key, dot) in batch.versions {
            if self.table.holds(&key, dot) && !self.state.is_sending(&key) {
                cx.count().directs_retried += 1;
                self.send_to_affected(cx, &key);
            }
        }
    }
}
