//! Messages from outside as the store sees them: they wait in a table of their own, until a node moves them to the others (O1 to O3).
//!
//! All times are those of the store's clock, in microseconds since 1970.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::request_keys::Digest;
use crate::proto::crdt::ChildKey;
use crate::spec::Spec;

/// How a body in JSON begins (O6). MessagePack never uses the first byte, so no other body begins like this.
pub const JSON_PREFIX: &[u8] = b"\xc1\x00j";
/// The most messages in one move. The kinds that have any share this equally, and the size below.
pub const MOVED_MAX: usize = 1_000;
/// A move ends at this size of their bodies.
pub const MOVED_BYTES_TARGET: usize = 4 << 20;
/// A message that has waited this long to be moved is reported.
pub const UNMOVED_TOO_LONG: Duration = Duration::from_secs(10);

/// Returns what moves take for the kind of a receiver: its id up to and with the first slash, or nothing if it has none (O9).
pub fn kind_prefix(to: &ChildKey) -> &[u8] {
    let id = to.id().as_bytes();
    let len = id.iter().position(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    &id[..len]
}

/// A message that is not moved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutsideRow {
    /// The receiver.
    pub to: ChildKey,
    /// The spec with which to start it.
    pub spec: Option<Arc<Spec>>,
    /// The name of the request.
    pub name: Arc<str>,
    /// The encoded request.
    pub body: Bytes,
    /// When it is due, or `None` for the time of the move.
    pub due: Option<u64>,
    /// Its idempotency key.
    pub key: Option<Bytes>,
    /// The digest of the body.
    pub digest: Digest,
    /// The last time at which it may be sent, if its key is generated (O3). The key is needed no longer than that.
    pub deadline: Option<u64>,
    /// When it was sent. The store fills that in, except in an import.
    pub sent: Option<u64>,
}

/// A kind of actor that a node has opted in with.
#[derive(Clone, Debug)]
pub struct AcceptedKind {
    /// The spec with which messages start its actors.
    pub spec: Arc<Spec>,
    /// The names of its requests.
    pub requests: Vec<Arc<str>>,
}

/// What a send needs of its scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Nothing: the sender has opted in itself, or imports.
    Any,
    /// Some node has opted in.
    OptedIn,
    /// A node has opted in with this kind and the message's request. The message gets that node's spec.
    Known(Arc<str>),
}

/// The result of sending one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// It is committed.
    Done,
    /// Its deadline has passed.
    Late,
    /// No node has opted in.
    NotOptedIn,
    /// No node has opted in with the message's kind and request.
    Unknown,
}

/// What a poll reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutsideStatus {
    /// The store knows of no node that has opted in, as after the restore of an older backup.
    Closed,
    /// No message waits.
    Empty,
    /// Some do, or only a move can find out.
    Waiting,
}

/// The messages that wait to be moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unmoved {
    /// Their number, up to [`OVERDUE_MAX`](super::messages::OVERDUE_MAX).
    pub count: u64,
    /// When the oldest of those was sent.
    pub oldest: Option<u64>,
}

/// The answer to a move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// The time.
    pub now: u64,
    /// The receiver, its spec and the due time of each new message, in the order in which they were sent.
    pub messages: Vec<(ChildKey, Option<Arc<Spec>>, u64)>,
    /// How many were dropped, because their key was known.
    pub repeats: usize,
    /// The receivers and the keys of those among them whose request was another than the first (O5).
    pub conflicts: Vec<(ChildKey, Bytes)>,
    /// Whether nothing was done, because another node is moving.
    pub is_busy: bool,
}
