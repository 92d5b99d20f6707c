//! The public errors: one enum per operation. Each variant's documentation gives the cause, the state it left, and
//! the remedy.

mod calls;
mod client;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::config::ConfigError;
use crate::config::key::{HOW_TO_MAKE, KEYS_MAX, KeyError};
use crate::config::redact::hide;
use crate::spec::{ChildId, GROUP_CHILDREN_MAX, Kind, Spec};
pub use calls::{CallError, InDoubt, Undelivered};
pub use client::{ClientError, ConnectError, WatchError};

/// A node that could not be started. Nothing is left behind: no socket, no thread.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartNodeError {
    /// The configuration can't be used; every reason is listed.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// There is no tokio runtime to run children on. Call `start` from within one.
    #[error("there is no tokio runtime to run children on: call start from within one")]
    NoRuntime,
    /// Another process has the port, for TCP or UDP. Stop it, or choose another port.
    #[error(
        "{addr} is in use: stop the process that has this port for TCP or UDP, or set another port in bind (0 takes \
         a free one)"
    )]
    AddressInUse {
        /// The address.
        addr: SocketAddr,
    },
    /// The sockets could not be opened at this address. Set `bind` to an address of this machine.
    #[error("can't listen on {addr}: {source}; set bind to an address of this machine")]
    Bind {
        /// The address.
        addr: SocketAddr,
        /// What the operating system said.
        source: io::Error,
    },
    /// The file that `security.file` names can't be read. Correct it, or let the node's user read the file.
    #[error("can't read keys from {path}: {source}; correct security.file, or let this user read it", path = hide(&path.to_string_lossy()))]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// What the operating system said.
        source: io::Error,
    },
    /// The environment variable that `security.env` names is not set. Set it, or correct the name.
    #[error("the environment variable {name} has no keys: set it, or correct security.env")]
    KeyVariable {
        /// Its name.
        name: String,
    },
    /// What a file or an environment variable holds is no key.
    #[error("can't use the key in {place}: {source}")]
    Key {
        /// The file with the line, or the variable.
        place: String,
        /// What is wrong with it.
        source: KeyError,
    },
    /// A file of keys is empty or no text, or a key is written as something else than base64. Do what the reason says.
    #[error("can't use the keys in {place}: {reason}")]
    KeyText {
        /// The file, with the line if it is one key, or the variable.
        place: String,
        /// What is there, and what to do.
        reason: String,
    },
    /// There are no keys in all places that `security` names, or more than 16.
    #[error(
        "the keyring has {count} keys, it must have 1 to {KEYS_MAX}: remove old ones, or make one with `{HOW_TO_MAKE}`"
    )]
    KeyCount {
        /// How many there are.
        count: usize,
    },
    /// The operating system gave no thread, no timer or no random numbers.
    #[error("the operating system refused {what}: {source}; check the limits of this process")]
    System {
        /// What was asked for.
        what: &'static str,
        /// What it said.
        source: io::Error,
    },
    /// The protocol loop ended while it started: a bug, which is in the log.
    #[error("the protocol loop ended while it started, which is a bug: report it with the log")]
    Crashed,
}

/// A keyring that was not taken over. The one before stays in use.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SetKeyringError {
    /// The node was started in plaintext. Start it again with a keyring: a running one can't change over, because neither
    /// kind of node hears the other.
    #[error("this node was started in plaintext and stays so: restart it with a keyring")]
    Plaintext,
    /// The ring is empty or has more than 16 keys.
    #[error("the new keyring has {count} keys, it must have 1 to {KEYS_MAX}: the old one stays in use")]
    KeyCount {
        /// How many it has.
        count: usize,
    },
    /// The node is gone.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A child spec that can't be accepted. Nothing was changed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SpecError {
    /// The id is empty or too long. Choose one of 1 to 255 bytes.
    #[error("child id has {len} bytes, it must have 1 to 255")]
    IdLength {
        /// Its length.
        len: usize,
    },
    /// The kind is empty or too long. Choose one of 1 to 255 bytes.
    #[error("kind has {len} bytes, it must have 1 to 255")]
    KindLength {
        /// Its length.
        len: usize,
    },
    /// The serialized arguments are too large. Pass a reference to the data instead of the data.
    #[error("arguments have {len} bytes, at most 65536 are allowed: pass a reference to the data instead")]
    ArgsLength {
        /// Their length.
        len: usize,
    },
    /// The labels that a node must have are too many or too long.
    #[error(
        "the node selector has {labels} labels of {bytes} bytes in all, at most 8 labels of 1024 bytes are allowed (a group \
         and a stage of leaving count as one each)"
    )]
    NodeSelector {
        /// How many there are.
        labels: usize,
        /// How long they are together.
        bytes: usize,
    },
    /// The name of the group is empty or too long. Choose one of 1 to 255 bytes.
    #[error("the name of the group has {len} bytes, it must have 1 to 255")]
    GroupLength {
        /// Its length.
        len: usize,
    },
    /// The group has as many children as can be spread evenly. Use several groups, or none: many children spread well by
    /// themselves.
    #[error("group {group} has {GROUP_CHILDREN_MAX} children, as many as a group may have: use another one, or none")]
    GroupFull {
        /// The name of the group.
        group: Box<str>,
    },
    /// The children of the group have another kind or another node selector. Give the child the same ones, or another group.
    #[error(
        "the children of group {group} are of kind {kind} and have one node selector, which this child has not: give it the \
         same ones, or another group"
    )]
    GroupDiffers {
        /// The name of the group.
        group: Box<str>,
        /// The kind of its children.
        kind: Kind,
    },
    /// The stage at which a leaving node gives the child away is none. Only specs that were not made by haulout have such a one. Set it
    /// by [`leave_stage`](crate::ChildSpec::leave_stage).
    #[error(
        "{text:?} is no stage of a leave: it must be a number from -128 to 127 other than 0, without + and leading zeros"
    )]
    LeaveStage {
        /// What stands in its place.
        text: Box<str>,
    },
    /// A child can't wait for its node for so long. Choose from 1 ms to an hour, or let it move at once.
    #[error("a child can't wait {text} ms for its node: it must be a whole number from 1 to 3600000, which is an hour")]
    NodeWait {
        /// How many milliseconds it should have been.
        text: Box<str>,
    },
    /// A child of a group can't wait for its node: where it belongs depends on the others, which move when the node is gone. Take it out of
    /// the group, or let it move.
    #[error(
        "children of group {group} can't wait for a node, because the group is spread anew when one goes: choose one of the two"
    )]
    NodeWaitInGroup {
        /// The group.
        group: Box<str>,
    },
    /// The arguments could not be serialized.
    #[error("arguments can't be serialized: {0}")]
    Serialize(String),
    /// The arguments can't be read as a child of the type that was asked for.
    #[error("arguments can't be read: {0}")]
    Deserialize(String),
    /// The arguments were serialized, but can't be read again, or only as another value: a field is not written and has no default, or
    /// a `Deserialize` of one's own expects something else than its `Serialize` writes.
    #[error(
        "arguments of type {type_name} can't be read back ({reason}), so no node could run the child: give fields that are \
         not written #[serde(default)], and let Deserialize read what Serialize writes"
    )]
    NotReadBack {
        /// The name of the type that implements `Child`.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
}

/// State that a child can't hand over, or can't read. It changes nothing: the child goes on, and what was handed over before stays.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateError {
    /// It can't be serialized, or the type that the run gave to `inherited` could not read it back. The reason names the field.
    #[error("state of type {type_name} can't be serialized: {reason}")]
    Serialize {
        /// The name of its type.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// It is too large. Write the data where the next run finds it, and hand over a reference.
    #[error(
        "state of type {type_name} has {len} bytes, at most {max} are allowed: hand over a reference to the data instead"
    )]
    TooLarge {
        /// The name of its type.
        type_name: &'static str,
        /// How many bytes it takes.
        len: usize,
        /// The most: 1 MiB, or what `NodeBuilder::state_bytes_max` says.
        max: usize,
    },
    /// The run before has left something else, maybe in another version of the service. Begin without, or give new fields
    /// `#[serde(default)]`.
    #[error(
        "what the run before has left is no {type_name}: {reason}; give new fields #[serde(default)], or begin without"
    )]
    Deserialize {
        /// The name of the type that was asked for.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
}

impl From<std::convert::Infallible> for SpecError {
    fn from(never: std::convert::Infallible) -> Self {
        match never {}
    }
}

/// Why a call did not reach a supervisor. Nothing was changed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unavailable {
    /// The node has left the cluster or was dropped. Start a new one.
    #[error("this node has left the cluster: start a new one")]
    NodeGone,
    /// The node is leaving and takes no more starts. Ask another node.
    #[error("this node is leaving the cluster: ask another one")]
    Leaving,
    /// The node has not settled yet and too many calls wait already. Try again later.
    #[error("too many calls wait for this node to settle (limits.waiting_calls_max): try again later")]
    Busy,
    /// The cluster has refused this node for half a minute: it runs nothing, and knows nothing. [`Event::Standing`] and the log say
    /// why.
    ///
    /// [`Event::Standing`]: crate::Event::Standing
    #[error("the cluster refuses this node, so it runs nothing: its log says why")]
    Refused,
    /// For half a minute no datagram has come through, though seeds answer by TCP. Open the port for UDP, both ways.
    #[error("no datagram reaches this node or leaves it, so it runs nothing: open its port for UDP, both ways")]
    Unheard,
    /// For half a minute the seeds have named other nodes only by addresses of the other IP version. Change `bind` or `seeds`.
    #[error("this node is bound to another IP version than its seeds, so it runs nothing: change bind or seeds")]
    OtherIpVersion,
}

/// A `start_child` that was not accepted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// A child with this id is live with another spec. Nothing changed. To replace it, chain `or_update` or call
    /// `update_child`; or terminate it first.
    #[error(
        "child is already started with another spec (kind {}, {} bytes of arguments, {:?}): replace it with \
         or_update or update_child, or terminate it first",
        existing.kind, existing.args.len(), existing.restart
    )]
    AlreadyStarted {
        /// The spec of the live child.
        existing: Box<Spec>,
    },
    /// The request was accepted and stays so, but the child did not run as asked for with `running`. If its time was over,
    /// `Supervisor::why_not_running` says why.
    #[error("the start was accepted and stays so, but the child is not known to run: {0}")]
    NotRunning(#[source] WaitError),
    /// The scope is full. Terminate children, or raise `limits.children_max` on every node.
    #[error(
        "the scope has {max} children, as many as limits.children_max allows: terminate some, or raise it on every node"
    )]
    TooManyChildren {
        /// How many it may have.
        max: usize,
    },
    /// The spec can't be accepted.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// An `update_child` that was not accepted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpdateError {
    /// No child with this id is known, neither here nor at the members that were asked. Start it instead.
    #[error("no child with this id is known: start it instead")]
    NotFound,
    /// The request was accepted and stays so, but the child did not run as asked for with `running`. If its time was over,
    /// `Supervisor::why_not_running` says why.
    #[error("the update was accepted and stays so, but the child is not known to run: {0}")]
    NotRunning(#[source] WaitError),
    /// The spec can't be accepted.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A `terminate_child` that was not accepted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum TerminateError {
    /// No child with this id is known, neither here nor at the members that were asked.
    #[error("no child with this id is known, here or at the members that were asked")]
    NotFound,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// An `apply` that was not carried out, or not to the end.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplyError {
    /// A higher revision of the set was applied, before or meanwhile. That one stands, whatever this one had begun to change.
    /// Nothing is to be done, unless the revision should have been higher.
    #[error("revision {revision} of this set, which is higher, was applied: it stands")]
    Outdated {
        /// The higher one.
        revision: u64,
    },
    /// This revision of the set was applied with other children, which stay. Raise the revision whenever the list changes.
    #[error(
        "revision {revision} of this set was applied with other children, which stay: raise it whenever the list changes"
    )]
    SameRevision {
        /// The revision.
        revision: u64,
    },
    /// The name of the set is empty, has a slash, or is longer than 253 bytes. Nothing was changed.
    #[error("{name:?} can't be the name of a set: give it 1 to 253 bytes without a slash")]
    SetName {
        /// The name.
        name: Box<str>,
    },
    /// A child has an id outside of the set. Nothing was changed. Begin its id with the name of the set and a slash.
    #[error("child {id} is not in the set: give it the id {set}/{id}")]
    OutsideOfSet {
        /// The child.
        id: ChildId,
        /// The name of the set.
        set: Box<str>,
    },
    /// Two children of the list have one id. Nothing was changed.
    #[error("child {id} is listed twice")]
    DuplicateChild {
        /// The id.
        id: ChildId,
    },
    /// A child of the list can't be in its group beside those before it. Nothing was changed.
    #[error("child {id} can't be in its group: {reason}")]
    Group {
        /// The child.
        id: ChildId,
        /// Why.
        reason: SpecError,
    },
    /// The scope is full. What did not fit was not started. Terminate children, or raise `limits.children_max` on every node;
    /// then apply the same revision again.
    #[error(
        "the scope may have {max} children (limits.children_max), so not all were started: terminate some or raise it on \
         every node, then apply this revision again"
    )]
    TooManyChildren {
        /// How many it may have.
        max: usize,
    },
    /// The call did not reach the supervisor, or the node left while it was carried out: then a part is done. Apply the same
    /// revision again through another node.
    #[error("{0}; a part may be done, so apply this revision again")]
    Unavailable(#[from] Unavailable),
}

/// A wait for a child that did not end well. The child itself is not affected.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitError {
    /// It did not run within the time. `Supervisor::why_not_running` says why, and so does the log of the node that was asked.
    #[error("the child did not run within the given time: why_not_running and the log of this node say why")]
    Timeout,
    /// It is not known, or was terminated meanwhile.
    #[error("no child with this id is known, or it was terminated meanwhile")]
    NotFound,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A `whereis` that could not be answered.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhereisError {
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The call did not reach the supervisor.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A scope that can't be joined. Nothing was changed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinScopeError {
    /// This node is in the scope already. Clone the first supervisor instead.
    #[error("this node has joined scope {0:?} already: clone its supervisor")]
    AlreadyJoined(Arc<str>),
    /// The node is in as many scopes as it may be.
    #[error("this node has joined {0} scopes, as many as limits.scopes_max allows")]
    TooManyScopes(usize),
    /// The scope's name is empty or longer than 255 bytes.
    #[error("scope name has {len} bytes, it must have 1 to 255")]
    NameLength {
        /// Its length.
        len: usize,
    },
    /// Kinds, labels and version of this node are too much to tell every member.
    #[error(
        "kinds, labels and version have {bytes} bytes in {labels} labels, at most 8192 bytes and 16 labels are allowed"
    )]
    RecordTooLarge {
        /// How many bytes they have together.
        bytes: usize,
        /// How many labels there are.
        labels: usize,
    },
    /// Two registrations of one kind.
    #[error("kind {0:?} is registered twice")]
    DuplicateKind(Arc<str>),
    /// Two start-up children have one id.
    #[error("start-up child {0:?} is listed twice")]
    DuplicateChild(Arc<str>),
    /// A start-up child or a kind can't be accepted.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node is gone or leaving.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A `leave` that did not end cleanly.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaveError {
    /// These children had not ended a second after they were aborted (a thread that never yields). The node stays
    /// in the cluster, draining, and keeps others from starting them. Call `leave` again, or end the process.
    #[error("{} children did not end although they were aborted, so the node stays: {children:?}", children.len())]
    StillRunning {
        /// Which.
        children: Vec<ChildId>,
    },
    /// The node is gone already.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// `leave_timeout` was over while the states of these children were still being transferred. The node has left, and the children run
    /// elsewhere without them. Raise `leave_timeout` to the time that all states of a node take on your network.
    #[error(
        "leave_timeout was over in the middle of a state transfer, so the node has left and {} states are lost: raise leave_timeout",
        children.len()
    )]
    StatesLost {
        /// Which children, of all scopes.
        children: Vec<ChildId>,
    },
}
