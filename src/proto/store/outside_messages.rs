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
/// The most messages in one move, and in a page of a listing.
pub const MOVED_MAX: usize = 1_000;
/// The most messages in one move while only one kind gets any. Each receiver then has more for one fetch, which halves the cost of a
/// backlog. But the next message of another kind has to wait for the end of such a move.
pub const MOVED_ALONE_MAX: usize = 10_000;
/// A move ends at this size of the bodies. The kinds that have messages share it equally.
pub const MOVED_BYTES_TARGET: usize = 4 << 20;
/// The most receivers in the answer to a move. A node has no room for more wake calls, and PostgreSQL would keep its locks until the node
/// had read a larger answer.
pub const MOVED_RECEIVERS_MAX: usize = 1_000;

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

/// How a node takes part in the messages from outside of a scope.
#[derive(Clone, Debug)]
pub struct OutsideSetup {
    /// The kinds that it opts in with.
    pub kinds: Vec<AcceptedKind>,
    /// How long the keys of the messages that it moves are kept.
    pub retention: Duration,
    /// The time between two checks for messages, if it is the node that makes them (O12). With `None`, the checks slow down while no
    /// message comes.
    pub check_interval: Option<Duration>,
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

/// What a check has found in one scope. The default is the answer of a back end that had no connection to spare for the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Whether messages wait to be moved.
    pub is_waiting: bool,
    /// The number of the latest message, even if that has been moved. A database counts the messages of all its scopes together.
    pub last_number: Option<u64>,
}

/// The messages that wait to be moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unmoved {
    /// Their number, up to `OVERDUE_MAX`.
    pub count: u64,
    /// When the oldest of those was sent.
    pub oldest: Option<u64>,
}

/// The answer to a move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// The time.
    pub now: u64,
    /// The number of new messages.
    pub count: usize,
    /// Their receivers in the order of their last messages, each with its spec and its earliest due time. It has only the last
    /// [`MOVED_RECEIVERS_MAX`].
    pub receivers: Vec<(ChildKey, Option<Arc<Spec>>, u64)>,
    /// The earliest due time of the receivers that are left out, if there are any.
    pub others_due: Option<u64>,
    /// How many were dropped, because their key was known.
    pub repeats: usize,
    /// The receivers and the keys of those among them whose request was another than the first (O5).
    pub conflicts: Vec<(ChildKey, Bytes)>,
    /// How many more conflicts there were. A back end may list only the first, to keep its answer small.
    pub conflicts_left_out: usize,
    /// Whether nothing was done, because another node is moving.
    pub is_busy: bool,
}

impl Moved {
    /// Whether the receivers are of more than one kind.
    pub fn has_several_kinds(&self) -> bool {
        let mut kinds = self.receivers.iter().map(|(to, ..)| kind_prefix(to));
        let first = kinds.next();
        kinds.any(|kind| Some(kind) != first)
    }
}
