//! The idempotency keys of calls and of messages from outside, as the store sees them (O3 to O5, O8).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::message_id::MessageId;
use crate::proto::crdt::ChildKey;

/// How long a key is kept by default.
pub const RETENTION_DEFAULT: Duration = Duration::from_hours(7 * 24);
/// The largest reply to a call with a key.
pub const REPLY_BYTES_MAX: usize = 64 << 10;
/// An expired key is kept this much longer, for a copy of its message that was sent in time and is not committed yet (O3).
pub const EXPIRY_MARGIN: Duration = Duration::from_mins(10);

/// How long the database may work on a delete with keys. Millions of them take longer than other requests may.
pub const ERASE_WITH_KEYS_MAX: Duration = Duration::from_mins(2);

/// How long the [mark of an erasure](RequestKey::erasure_mark) is kept.
pub const ERASURE_RETENTION: Duration = Duration::from_hours(1);

/// How a generated key begins, and its length. A key that is text never begins like that.
pub const GENERATED_PREFIX: u8 = 0xff;
/// See [`GENERATED_PREFIX`].
pub const GENERATED_BYTES: usize = 17;

/// A key with a first byte that keeps those of calls and of messages apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestKey(pub Bytes);

impl RequestKey {
    /// Returns the key of a call.
    pub fn of_call(key: &[u8]) -> Self {
        RequestKey([b"c", key].concat().into())
    }

    /// Returns the key of a message.
    pub fn of_message(key: &[u8]) -> Self {
        RequestKey([b"m", key].concat().into())
    }

    /// Returns the key that says when an actor's keys were last deleted (O10). Its digest is that time, and it has no reply.
    ///
    /// It has the form of a generated key, so that the deletes of every release spare it.
    pub fn erasure_mark() -> Self {
        RequestKey(Bytes::from_static(b"m\xffkeys were erased"))
    }

    /// Returns the key as its sender has given it.
    pub fn as_sent(&self) -> &[u8] {
        self.0.get(1..).unwrap_or_default()
    }

    /// Whether it is the key of a message.
    pub fn is_of_message(&self) -> bool {
        self.0.starts_with(b"m")
    }

    /// Whether haulout has generated it, for the retries of one send.
    pub fn is_generated(&self) -> bool {
        let key = self.as_sent();
        self.is_of_message() && key.len() == GENERATED_BYTES && key[0] == GENERATED_PREFIX
    }
}

/// A hash of a request, to notice a key that comes again with another one. Its two lowest bits say how it was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub u64);

impl Digest {
    const METHOD: u64 = 0b11;
    const TYPED: u64 = 0;
    const MESSAGE: u64 = 3;
    // The three parts of the digest of a typed message.
    const UNORDERED: u64 = 0xffff_f000_0000_0000;
    const NAMES: u64 = 0x0000_0fff_ff00_0000;
    const VALUE: u64 = 0x0000_0000_00ff_fffc;

    /// Marks the hash of a typed request in which no order counts. The SQL function marks its own with 1.
    pub fn of_typed(unordered: u64) -> Self {
        Digest(unordered << 2)
    }

    /// Hashes the bytes of a body.
    pub fn of_bytes(body: &[u8]) -> Self {
        Digest(twox_hash::XxHash3_64::oneshot(body) << 2 | 2)
    }

    /// Combines the hashes of a typed message: the one that 0.1.4 stores, that of the names of its fields, and that of its value.
    pub fn of_message(unordered: u64, names: u64, value: u64) -> Self {
        let unordered = Digest::of_typed(unordered).0;
        Digest(unordered & Self::UNORDERED | names & Self::NAMES | value & Self::VALUE | Self::MESSAGE)
    }

    /// Whether two requests are known to differ. Messages with different fields are not, because their type may have changed.
    pub fn contradicts(self, other: Digest) -> bool {
        let difference = self.0 ^ other.0;
        match (self.0 & Self::METHOD, other.0 & Self::METHOD) {
            (Self::MESSAGE, Self::MESSAGE) => difference & Self::NAMES == 0 && difference & Self::VALUE != 0,
            (Self::MESSAGE, Self::TYPED) | (Self::TYPED, Self::MESSAGE) => difference & Self::UNORDERED != 0,
            (own, others) => own == others && difference != 0,
        }
    }
}

/// What the store keeps for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedCall {
    /// The digest of the request.
    pub digest: Digest,
    /// The encoded reply, which the outline of the request may follow. For a message, it is the name of the request.
    pub reply: Bytes,
}

impl RecordedCall {
    /// Returns what the [mark](RequestKey::erasure_mark) holds of an erasure at this time of the store's clock.
    pub fn of_erasure(time: u64) -> Self {
        RecordedCall { digest: Digest(time), reply: Bytes::new() }
    }
}

/// A key in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRow {
    /// The receiver, to which the key belongs.
    pub to: ChildKey,
    /// The key.
    pub key: RequestKey,
    /// What it stands for.
    pub call: RecordedCall,
    /// The last time of the store's clock at which a request with this key is a repeat.
    pub expires: u64,
}

/// How the key of a moved message is found (O8). The table of messages has no column for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyLink {
    /// The [tag](Self::tag) of the key, which is the position in the message's id.
    Tag(u32),
    /// The message has the id that a move of 0.1.4 has stored, so any key with this request may be its own.
    Request(Arc<str>),
}

impl KeyLink {
    /// No commit has that many messages, so a position with this bit is that of a moved one.
    const MOVED: u32 = 1 << 31;
    /// The position in the id of every moved message that 0.1.4 has stored.
    const UNTAGGED: u32 = u32::MAX;

    /// Returns the tag of the key with this digest and expiry. Those are in every export, and SQL can compute it cheaply.
    pub fn tag(digest: Digest, expires: u64) -> u32 {
        let hash = (digest.0 >> 2) ^ expires;
        Self::MOVED | hash as u32 & 0x3fff_ffff
    }

    /// Returns the link of the message with this id and request, or `None` if it has not come from outside.
    pub fn of(id: MessageId, request: &str) -> Option<KeyLink> {
        match id.position() {
            Self::UNTAGGED => Some(KeyLink::Request(request.into())),
            tag @ Self::MOVED.. => Some(KeyLink::Tag(tag)),
            _ => None,
        }
    }

    /// Returns the links that may lead to the key of a message.
    pub fn leading_to(row: &KeyRow) -> [KeyLink; 2] {
        let request = String::from_utf8_lossy(&row.call.reply);
        [KeyLink::Tag(KeyLink::tag(row.call.digest, row.expires)), KeyLink::Request(request.into())]
    }
}

/// A commit deletes the keys of its actor, except for those that still guard a retry (O8).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyDeletion {
    /// The link to the key of the message whose handler deletes the keys. The same commit acknowledges that message, so it is no longer
    /// pending.
    pub own: Option<KeyLink>,
}
