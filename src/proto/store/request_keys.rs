//! The idempotency keys of calls and of messages from outside, as the store sees them (O3 to O5).

use std::time::Duration;

use bytes::Bytes;

use crate::proto::crdt::ChildKey;

/// How long a key is kept by default.
pub const RETENTION_DEFAULT: Duration = Duration::from_secs(7 * 86_400);
/// The largest reply to a call with a key.
pub const REPLY_BYTES_MAX: usize = 64 << 10;
/// O3: an expired key is kept this much longer, for a copy of its message that was sent in time and is not committed yet.
pub const EXPIRY_MARGIN: Duration = Duration::from_secs(600);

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
}

/// A hash of a request, to notice a key that comes again with another one. Its two lowest bits say how it was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub u64);

impl Digest {
    /// Marks the hash of a typed request. The SQL function marks its own with 1.
    pub fn of_typed(hash: u64) -> Self {
        Digest(hash << 2)
    }

    /// Hashes the bytes of a body.
    pub fn of_bytes(body: &[u8]) -> Self {
        Digest(twox_hash::XxHash3_64::oneshot(body) << 2 | 2)
    }

    /// Whether two requests are known to differ.
    pub fn contradicts(self, other: Digest) -> bool {
        self != other && self.0 & 3 == other.0 & 3
    }
}

/// What the store keeps for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedCall {
    /// That of the request.
    pub digest: Digest,
    /// The encoded reply. For a message, it is the name of the request.
    pub reply: Bytes,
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
