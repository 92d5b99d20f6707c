//! The messages that are queued for one member, encoded. Where they are many, most are sequels of the one before.

use super::MESSAGES_BYTES_MAX;
use crate::proto::stats::traffic::Topic;
use crate::proto::wire::{Message, ScopeMessage, Sequel, encode, encode_sequel};
use crate::proto::{Identity, ScopeId};

/// Bytes of a batch above which it takes the stream: two datagrams per pair of members and flush, so that a burst
/// never overflows the receiver's socket buffer.
const DATAGRAM_BATCH_BYTES_MAX: usize = 2 * MESSAGES_BYTES_MAX;

/// A batch of fewer items has no sequels: nearly all are so, and keep no copy of anything.
const SEQUELS_FROM: usize = 3;
/// A message takes no more sequels beyond so many bytes, since one packet has to hold them all.
const SEQUELS_BYTES_MAX: usize = 4_096;

/// Messages for one member.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) to: Identity,
    bytes: Vec<u8>,
    items: Vec<Item>,
    /// Whether the member reads sequels.
    pub(super) reads_sequels: bool,
    last: Option<Box<Last>>,
    /// About how many bytes more the messages would have without sequels.
    saved: usize,
}

/// The last message of a batch, if it may have a sequel.
#[derive(Debug)]
struct Last {
    message: ScopeMessage,
    /// Where its item begins, and how long the first message of that is.
    start: usize,
    whole_bytes: usize,
}

/// One message of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item {
    pub(crate) scope: Option<ScopeId>,
    /// Whether the sender's and the receiver's member records should lead it.
    pub(crate) wants_lead: bool,
    /// Whether the sender's members should lead it.
    pub(crate) wants_members: bool,
    pub(crate) topic: Topic,
    /// How many messages it is: they arrive together or not at all.
    pub(crate) messages: usize,
    end: usize,
}

impl Item {
    /// So many messages that nothing has to lead but their scope.
    pub(super) fn new(scope: Option<ScopeId>, topic: Topic, messages: usize) -> Self {
        Item { scope, wants_lead: false, wants_members: false, topic, messages, end: 0 }
    }
}

impl Batch {
    pub(super) fn new(to: Identity) -> Self {
        Batch { to, bytes: Vec::new(), items: Vec::new(), reads_sequels: false, last: None, saved: 0 }
    }

    /// Adds an item, whose bytes `write` appends.
    pub(super) fn add(&mut self, item: Item, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.items.push(Item { end: self.bytes.len(), ..item });
        self.last = None;
    }

    /// Adds a [`Message::Scoped`]: as a sequel, or else as `write` appends it.
    pub(super) fn add_scoped(&mut self, scope: ScopeId, message: &Message, write: impl FnOnce(&mut Vec<u8>)) {
        let Message::Scoped(message) = message else { return debug_assert!(false, "it is about no scope") };
        if self.add_sequel(scope, message) {
            return;
        }
        let wants_members = matches!(message, ScopeMessage::Answer(_));
        let wants_lead = wants_members || matches!(message, ScopeMessage::Ask(_));
        let start = self.bytes.len();
        self.add(Item { wants_lead, wants_members, ..Item::new(Some(scope), message.topic(), 1) }, write);
        if self.reads_sequels && self.items.len() >= SEQUELS_FROM && Sequel::may_follow(message) {
            self.last = Some(Box::new(Last { message: message.clone(), start, whole_bytes: self.bytes.len() - start }));
        }
    }

    fn add_sequel(&mut self, scope: ScopeId, message: &ScopeMessage) -> bool {
        let (Some(last), Some(item)) = (&mut self.last, self.items.last_mut()) else { return false };
        if item.scope != Some(scope) || item.end - last.start > SEQUELS_BYTES_MAX {
            return false;
        }
        let Some(sequel) = Sequel::between(&mut last.message, message) else { return false };
        encode_sequel(&mut self.bytes, &sequel);
        self.saved += last.whole_bytes.saturating_sub(self.bytes.len() - item.end);
        (item.messages, item.end) = (item.messages + 1, self.bytes.len());
        true
    }

    /// Adds records as one item.
    pub(super) fn add_parcel(&mut self, scope: ScopeId, records: impl Iterator<Item = ScopeMessage>) {
        let first = self.items.len();
        self.last = None;
        for message in records.map(Message::Scoped) {
            self.add_scoped(scope, &message, |bytes| encode(bytes, &message));
        }
        let messages = self.items.drain(first..).map(|item| item.messages).sum();
        self.add(Item::new(Some(scope), Topic::Record, messages), |_| {});
    }

    /// Empties it; how many bytes it has room for.
    pub(super) fn clear(&mut self) -> usize {
        self.bytes.clear();
        self.items.clear();
        (self.last, self.saved) = (None, 0);
        self.bytes.capacity()
    }

    /// Whether the batch should take a stream. Sequels count as whole messages, so that no more is lost with a datagram.
    pub(crate) fn is_bulk(&self) -> bool {
        let mut start = 0;
        let mut fits = true;
        for item in &self.items {
            fits &= item.end - start <= MESSAGES_BYTES_MAX;
            start = item.end;
        }
        !fits || self.bytes.len() + self.saved > DATAGRAM_BATCH_BYTES_MAX
    }

    /// How many bytes all messages have.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The messages with their bytes.
    pub(crate) fn items(&self) -> impl Iterator<Item = (Item, &[u8])> {
        let mut start = 0;
        self.items.iter().map(move |item| {
            let bytes = &self.bytes[start..item.end];
            start = item.end;
            (*item, bytes)
        })
    }
}
