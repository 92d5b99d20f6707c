//! A durable message that a child has received, and has to acknowledge.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use super::trailer;
use crate::proto::rpc::Metadata;
use crate::proto::store::mailbox::{Generation, Mailbox};
use crate::proto::store::messages::{MessageId, MessageRow, to_system_time};
use crate::proto::store::request_keys::KeyLink;
use crate::runtime::child::error_text::shortened;
use crate::runtime::child::state::store_use::StoreUse;
use crate::runtime::codec::bodies;

/// One attempt at a durable message or an alarm, from [`Received::read_durable`](crate::Received::read_durable).
///
/// Pass it to [`Commit::done`](super::Commit::done), in the commit that saves the effect of the message. If it is dropped instead, the
/// attempt has failed and the message comes again, so its effect must not be saved. A [`load`](crate::ChildContext::load) voids it.
///
/// A run that holds a delivery is not idle, and one that holds 1,024 fetches no more.
#[must_use = "the message comes again unless a commit acknowledges it with `done`"]
pub struct Delivery {
    /// `None` once it is acknowledged or has failed.
    store: Option<Arc<StoreUse>>,
    generation: Generation,
    row: Box<MessageRow>,
}

impl Delivery {
    pub(in super::super) fn new(store: &Arc<StoreUse>, generation: Generation, row: MessageRow) -> Self {
        Delivery { store: Some(store.clone()), generation, row: Box::new(row) }
    }

    /// Returns the id of the message, which is the same in every attempt.
    pub fn id(&self) -> MessageId {
        self.row.id
    }

    /// Returns the name of the alarm, or `None` for another message.
    pub fn alarm(&self) -> Option<&str> {
        self.row.content.alarm.as_deref()
    }

    /// Returns when the message was due. Count the next period from this time to catch up on missed ones.
    pub fn due(&self) -> SystemTime {
        to_system_time(self.row.due)
    }

    /// Returns the number of this attempt, from 1. It also counts a run that had fetched the message and crashed before it took it.
    ///
    /// It can miss one attempt that a crash has cut off, so 1 does not prove that no handler has begun. Make effects outside the store
    /// idempotent with [`id`](Self::id).
    pub fn attempt(&self) -> u32 {
        self.row.attempts
    }

    /// Reports that the message could not be handled. It comes again after 1 s, and then after twice as long each time, up to an hour.
    /// Operators see the first 256 bytes of the error, unless the run ends before it next reads its inbox or saves.
    pub fn fail(mut self, error: impl fmt::Display) {
        let error = shortened(&error.to_string());
        self.end(|mailbox, generation, id| mailbox.fail(generation, id, error));
    }

    /// Leaves the message to the next run, with no attempt counted.
    pub(in super::super) fn give_back(mut self) {
        self.end(Mailbox::give_back);
    }

    fn end(&mut self, report: impl FnOnce(&mut Mailbox, Generation, MessageId)) {
        if let Some(store) = self.store.take() {
            store.with_mailbox(|mailbox| report(mailbox, self.generation, self.row.id));
            store.wake_reader();
        }
    }

    pub(in super::super) fn name(&self) -> &str {
        &self.row.content.name
    }

    /// Returns how its key is found, if it has come from outside.
    pub(crate) fn key_link(&self) -> Option<KeyLink> {
        KeyLink::of(self.id(), self.name())
    }

    pub(in super::super) fn metadata(&self) -> Metadata {
        trailer::read(bodies::without_prefix(self.body()))
    }

    pub(in super::super) fn body(&self) -> &[u8] {
        &self.row.content.body
    }

    /// Returns the id to acknowledge, unless the delivery is void or belongs to another run.
    pub(super) fn into_id(mut self, store: &Arc<StoreUse>, generation: Generation) -> Option<MessageId> {
        let own = self.store.as_ref()?;
        if !Arc::ptr_eq(own, store) || self.generation != generation {
            return None;
        }
        self.store = None;
        Some(self.row.id)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.end(Mailbox::abandon);
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery").field("id", &self.id()).field("attempt", &self.attempt()).finish_non_exhaustive()
    }
}
