//! The public errors: one enum per operation. The documentation of each variant gives the cause, the resulting state and the remedy.
//!
//! When a node refuses a client's request, it sends the message of the `SpecError` or `StartError` to the client.

mod admin;
mod calls;
pub(crate) mod causes;
mod client;
#[cfg(feature = "runtime")]
mod rates;
mod rollout;
#[cfg(feature = "cron")]
mod schedule;
mod serve;
mod stop;
mod store;
mod streams;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::base::releases::{OUTDATED, PREVIOUS};
use crate::config::ConfigError;
use crate::config::key::{HOW_TO_MAKE, KEYS_MAX, KeyError};
use crate::config::redact::hide;
use crate::debug_with_message::debug_with_message;
pub use crate::spec::SpecError;
use crate::spec::{ChildId, Spec};
pub use admin::AdminError;
#[cfg(feature = "runtime")]
pub(crate) use admin::listed;
pub use calls::{CallError, InDoubt, Undelivered};
pub use client::{ClientError, ConnectError, WatchError};
#[cfg(feature = "runtime")]
pub use rates::RateError;
pub use rollout::RolloutError;
#[cfg(feature = "cron")]
pub use schedule::ScheduleError;
pub use serve::ServeError;
pub use stop::StopError;
pub use store::{DurabilityError, LoadError, MessageError, SaveError, SendError, StoreError};
pub use streams::{SendItemError, StreamError};

/// The error type of children. Listings and events show its message, truncated to 256 bytes.
#[cfg(feature = "runtime")]
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The error returned when a node cannot be started. No socket or thread is left behind.
#[derive(Error)]
#[non_exhaustive]
pub enum StartNodeError {
    /// The configuration is invalid. The error lists every problem.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// There is no tokio runtime to run children on. Call `start` from within a runtime.
    #[error("there is no tokio runtime to run children on: call start from within a runtime")]
    NoRuntime,
    /// Another process is using the port for TCP or UDP. Stop that process, or choose another port.
    #[error(
        "{addr} is in use: stop the process that uses this TCP or UDP port, or set another port in bind (0 picks a \
         free one)"
    )]
    AddressInUse {
        /// The address.
        addr: SocketAddr,
    },
    /// The sockets could not be opened at this address. Set `bind` to an address of this machine, or raise the limit of open files.
    #[error(
        "cannot listen on {addr}: {source}; set bind to an address of this machine, and check the limit of open files"
    )]
    Bind {
        /// The address.
        addr: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file named by `security.file` cannot be read. Correct the path, or give the node's user read permission.
    #[error(
        "cannot read keys from {path}: {source}; correct security.file, or give this user read permission",
        path = hide(&path.to_string_lossy())
    )]
    KeyFile {
        /// The path of the file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The environment variable named by `security.env` is not set. Set it, or correct the name.
    #[error("the environment variable {name} contains no keys: set it, or correct security.env")]
    KeyVariable {
        /// The name of the variable.
        name: String,
    },
    /// A key file or environment variable contains an invalid key. Replace it with a valid one.
    #[error("cannot use the key in {place}: {source}")]
    Key {
        /// The file and line, or the variable.
        place: String,
        /// What is wrong with the key.
        source: KeyError,
    },
    /// A key file is empty, too large or not text, or a key is not encoded as standard base64. `reason` gives the remedy.
    #[error("cannot use the keys in {place}: {reason}")]
    KeyText {
        /// The file (with the line, if a single key is affected), or the variable.
        place: String,
        /// What is wrong, and how to fix it.
        reason: String,
    },
    /// The sources named in `security` contain no keys, or more than 16 in total. Add a key, or remove old ones.
    #[error(
        "the keyring has {count} keys but must have 1 to {KEYS_MAX}: remove old keys, or generate one with \
         `{HOW_TO_MAKE}`"
    )]
    KeyCount {
        /// The number of keys.
        count: usize,
    },
    /// The operating system could not provide a thread, a timer or random numbers. Check the resource limits of the process.
    #[error("the operating system could not provide {what}: {source}; check the resource limits of this process")]
    System {
        /// The resource that was requested.
        what: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The protocol loop exited during startup. This is a bug; the log has the details.
    #[error("the protocol loop exited during startup: this is a bug, please report it with the log")]
    Crashed,
}

debug_with_message!(
    StartNodeError: NoRuntime, AddressInUse, Bind, KeyFile, KeyVariable, Key, KeyText, KeyCount, System, Crashed; wraps
    Config
);

/// The error returned when a keyring cannot be replaced. The previous keyring stays in use.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SetKeyringError {
    /// The node was started in plaintext mode. Restart it with a keyring. A running node cannot switch modes, because plaintext and
    /// encrypted nodes reject each other's packets.
    #[error("this node was started in plaintext mode and cannot switch: restart it with a keyring")]
    Plaintext,
    /// The new keyring is empty or has more than 16 keys.
    #[error("the new keyring has {count} keys but must have 1 to {KEYS_MAX}: the old keyring stays in use")]
    KeyCount {
        /// The number of keys.
        count: usize,
    },
    /// The node has left the cluster.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The error returned when a child cannot hand over or read its state. The child keeps running, and any state that it handed over earlier
/// is kept.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateError {
    /// The state cannot be serialized, or the type that this run passed to `inherited` could not deserialize it. `reason` names the field.
    #[error("cannot serialize state of type {type_name}: {reason}")]
    Serialize {
        /// The name of the state's type.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// The state is too large. Store the data where the next run can find it, and hand over a reference.
    #[error(
        "state of type {type_name} is {len} bytes, but at most {max} are allowed: hand over a reference to the data \
         instead"
    )]
    TooLarge {
        /// The name of the state's type.
        type_name: &'static str,
        /// The serialized size in bytes.
        len: usize,
        /// The limit in bytes: `NodeBuilder::state_bytes_max`, 1 MiB by default.
        max: usize,
    },
    /// The previous run handed over a different type, possibly from another version of the service. Add `#[serde(default)]` to new fields,
    /// or start without the state.
    #[error(
        "cannot deserialize the previous run's state as {type_name}: {reason}; add #[serde(default)] to new fields, \
         or start without the state"
    )]
    Deserialize {
        /// The name of the requested type.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// The child is a periodic job, whose state haulout keeps. Nothing was changed. Keep your own state in your database.
    #[error("the state of a periodic job belongs to haulout: keep your own state in your database")]
    Reserved,
}

impl From<!> for SpecError {
    fn from(never: !) -> Self {
        never
    }
}

/// The reason why a node cannot serve a request. Nothing was changed.
#[derive(Clone, Copy, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unavailable {
    /// The node has left the cluster or was dropped. Start a new node. A command that was under way at that moment may still take effect.
    #[error("this node has left the cluster: start a new one")]
    NodeGone,
    /// The node is leaving and accepts no more starts. Use another node.
    #[error("this node is leaving the cluster: ask another one")]
    Leaving,
    /// The node has not settled yet, and `limits.waiting_calls_max` requests are already waiting. Try again later.
    #[error("too many requests are waiting for this node to settle (limits.waiting_calls_max): try again later")]
    Busy,
    /// The cluster has refused this node for 30 s, so it runs no children and has no state. [`Event::Standing`] and the log give the
    /// reason.
    ///
    /// [`Event::Standing`]: crate::Event::Standing
    #[error(
        "the cluster refuses this node, so it runs no children: usually its key or its cluster name differs, so give all nodes the \
         same HAULOUT_SECURITY_KEYS and HAULOUT_CLUSTER; the log has the reason"
    )]
    Refused,
    /// The seeds answer over TCP, but no UDP datagram has got through for 30 s. Open the port for UDP in both directions.
    #[error("UDP to or from this node is blocked, so it runs no children: open its port for UDP in both directions")]
    Unheard,
    /// For 30 s, the seeds have resolved only to addresses of the other IP version. Change `bind` or `seeds`.
    #[error("this node and its seeds use different IP versions, so it runs no children: change bind or seeds")]
    OtherIpVersion,
    /// For 30 s, the store has kept this node from settling in the scope. `Supervisor::store_status` and the log give the reason.
    #[error(
        "the store keeps this node from settling, so it runs no children: usually the store shows another node that this one can't \
         reach, so open the port of each node for TCP and UDP and check its advertised address, or else check the database; \
         store_status and the log have the reason"
    )]
    Store,
    /// The store shows a live node on another host or in another container, and that node or this one listens only on loopback. Set
    /// [`bind`](crate::Config::bind) and [`security`](crate::Config::security) on all nodes.
    ///
    /// A node that is alone on loopback reports this after about 6 s, and any other after 33 s. It keeps trying, and settles when the
    /// other node has ended.
    #[error(
        "replicas on different hosts can't meet on loopback, so this one runs no children: give each \
         HAULOUT_BIND=0.0.0.0:7946 and the same HAULOUT_SECURITY_KEYS, made once with `{HOW_TO_MAKE}`"
    )]
    Loopback,
    /// A seed or a member of the scope runs a release of haulout before the previous one. The log and the node's health name that member.
    /// [Upgrade](crate::manual::upgrading) through each release in turn, or stop all nodes.
    ///
    /// The node reports this as soon as it has met that member. It keeps trying, and settles when the member has gone.
    #[error(
        "a member runs haulout {OUTDATED}, so this node runs no children: upgrade through {PREVIOUS}, or stop all nodes and \
         upgrade them together. The log names the member"
    )]
    OutdatedMember,
    /// The store has this scope for another cluster, but not for this node's cluster. See [`StoreError::OtherCluster`].
    ///
    /// The node reports this with the store's first answer. It keeps trying, and settles when the store has data of its cluster.
    #[error("this node runs no children, because {}", store::other_cluster(own, other))]
    OtherCluster {
        /// The name of this node's cluster.
        #[serde(skip)]
        own: &'static str,
        /// The name of the other cluster.
        #[serde(skip)]
        other: &'static str,
    },
    /// For 10 s, this node's database server has not shown that the members renew their leases. See [`StoreError::OtherServer`].
    #[error("this node runs no children, because {}", StoreError::OtherServer)]
    OtherServer,
    /// For 30 s, the cluster has refused this node because another live node has the same name or advertises the same address. The log
    /// names that node.
    #[error(
        "another live node has the name or the address of this one, so this node runs no children: give each node its own HAULOUT_NAME \
         and HAULOUT_ADVERTISE; the log names the other node"
    )]
    Duplicate,
    /// For 30 s, the node has been [`Standing::Unresolved`](crate::Standing::Unresolved): it has no store, and none of its seeds resolves.
    #[error(
        "no seed resolves, such as {seed:?}, so this node runs no children: correct HAULOUT_SEEDS, or in Kubernetes set \
         publishNotReadyAddresses: true in the headless Service"
    )]
    Unresolved {
        /// The first of the configured seeds.
        #[serde(skip)]
        seed: &'static str,
    },
    /// For 30 s, the node has been [`Standing::Unanswered`](crate::Standing::Unanswered): it has no store, no seed answers, and it is not a
    /// seed itself.
    #[error(
        "no seed answers, and this node is not among its seeds, so it runs no children: start a seed or check the network; if this node \
         may begin the cluster, add its own address to HAULOUT_SEEDS or set HAULOUT_BEGIN_ALONE=true"
    )]
    Unanswered,
}

debug_with_message!(
    Unavailable: NodeGone, Leaving, Busy, Refused, Unheard, OtherIpVersion, Store, Loopback, OutdatedMember, OtherCluster,
    OtherServer, Duplicate, Unresolved, Unanswered
);

/// The error returned by `Supervisor::start_child`.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// A child with this id already exists with a different spec. Nothing was changed. Replace it with `or_update` or `update_child`, or
    /// terminate it first.
    #[error(
        "child is already started with a different spec (kind {}, {} bytes of arguments, {:?}): replace it with \
         or_update or update_child, or terminate it first",
        existing.kind, existing.args.len(), existing.restart
    )]
    AlreadyStarted {
        /// The spec of the existing child.
        existing: Box<Spec>,
    },
    /// The start was accepted and remains in effect, but the wait requested with `running` failed. After a timeout,
    /// `Supervisor::why_not_running` gives the reason.
    #[error("the start was accepted and remains in effect, but the child is not known to be running: {0}")]
    NotRunning(#[source] WaitError),
    /// The scope is full. Terminate children, or raise `limits.children_max` on every node.
    #[error(
        "the scope already has the maximum of {max} children: terminate some, or raise limits.children_max on every node"
    )]
    TooManyChildren {
        /// The maximum number of children.
        max: usize,
    },
    /// The spec is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node cannot serve the request.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The store has failed. The variant tells whether the start took effect.
    #[error(transparent)]
    Store(#[from] DurabilityError),
}

debug_with_message!(StartError: AlreadyStarted, NotRunning, TooManyChildren; wraps Spec, Unavailable, Store);

/// The error returned by `Supervisor::update_child`.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpdateError {
    /// Neither this node nor the members that it asked know a child with this id. Start the child instead.
    #[error("no child with this id is known: start it instead")]
    NotFound,
    /// The update was accepted and remains in effect, but the wait requested with `running` failed. After a timeout,
    /// `Supervisor::why_not_running` gives the reason.
    #[error("the update was accepted and remains in effect, but the child is not known to be running: {0}")]
    NotRunning(#[source] WaitError),
    /// The spec is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node cannot serve the request.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The store has failed. The variant tells whether the update took effect.
    #[error(transparent)]
    Store(#[from] DurabilityError),
}

/// The error returned by `Supervisor::terminate_child`. Nothing was changed, unless the variant says so.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum TerminateError {
    /// Neither this node nor the members that it asked know a child with this id.
    #[error("no child with this id is known to this node or to the members that it asked")]
    NotFound,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node cannot serve the request.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The store has failed. The variant tells whether the terminate took effect.
    #[error(transparent)]
    Store(#[from] DurabilityError),
}

/// The error returned when `Supervisor::apply` was refused or did not complete.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplyError {
    /// A higher revision of the set was applied before or during this call. It takes precedence over any changes that this call had begun.
    /// No action is needed, unless this revision was meant to be the higher one.
    #[error("a higher revision of this set ({revision}) was applied and remains in effect")]
    Outdated {
        /// The higher revision.
        revision: u64,
    },
    /// This revision of the set was already applied with different children, which are kept. Increase the revision whenever the list
    /// changes. A field that the type of the arguments has gained or lost is not a change.
    #[error(
        "revision {revision} of this set was already applied with different children, which are kept: increase the \
         revision whenever the list changes"
    )]
    SameRevision {
        /// The revision.
        revision: u64,
    },
    /// The set name is empty, contains a slash, or is longer than 253 bytes. Nothing was changed.
    #[error("{name:?} is not a valid set name: use 1 to 253 bytes without a slash")]
    SetName {
        /// The name.
        name: Box<str>,
    },
    /// A child's id is outside the set. Nothing was changed. Prefix the id with the set name and a slash.
    #[error("child {id} is not in the set: give it the id {set}/{id}")]
    OutsideOfSet {
        /// The id of the child.
        id: ChildId,
        /// The name of the set.
        set: Box<str>,
    },
    /// Two children in the list have the same id. Nothing was changed. Remove one of them.
    #[error("child {id} is listed twice: remove one entry")]
    DuplicateChild {
        /// The id.
        id: ChildId,
    },
    /// A child conflicts with the children of its group that come earlier in the list. Nothing was changed.
    #[error("child {id} cannot be added to its group: {reason}")]
    Group {
        /// The id of the child.
        id: ChildId,
        /// The conflict.
        reason: SpecError,
    },
    /// The scope is full, and the children that did not fit were not started. Terminate children, or raise `limits.children_max` on every
    /// node. Then apply the same revision again.
    #[error(
        "the scope is limited to {max} children (limits.children_max), so not all were started: terminate some or \
         raise the limit on every node, then apply this revision again"
    )]
    TooManyChildren {
        /// The maximum number of children.
        max: usize,
    },
    /// The node cannot serve the request, or left while applying it. In that case the set is partly applied. Apply the same revision again
    /// through another node.
    #[error("{0}; the set may be partly applied, so apply this revision again")]
    Unavailable(#[from] Unavailable),
    /// The store has failed. The variant tells whether the apply took effect.
    #[error(transparent)]
    Store(#[from] DurabilityError),
    /// This node cannot start a child of the list. Nothing was changed.
    #[error("child {id} cannot be started: {reason}")]
    Spec {
        /// The id of the child.
        id: ChildId,
        /// What is wrong with its spec.
        reason: SpecError,
    },
}

debug_with_message!(
    ApplyError: Outdated, SameRevision, SetName, OutsideOfSet, DuplicateChild, Group, TooManyChildren, Unavailable,
    Spec; wraps Store
);

/// The error returned when waiting for a child fails. The child is not affected.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitError {
    /// The child was not running before the timeout. `Supervisor::why_not_running` and the log of this node give the reason.
    #[error("timed out waiting for the child to run: see why_not_running or this node's log for the reason")]
    Timeout,
    /// The child is unknown, or was terminated during the wait.
    #[error("no child with this id is known, or it was terminated during the wait")]
    NotFound,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node cannot serve the request.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

debug_with_message!(WaitError: Timeout, NotFound; wraps Spec, Unavailable);

/// The error returned by `Supervisor::whereis`.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhereisError {
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node cannot serve the request.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The error returned when a scope cannot be joined. Nothing was changed.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinScopeError {
    /// This node has already joined the scope. Clone the existing supervisor instead.
    #[error("this node has already joined scope {0:?}: clone its supervisor instead")]
    AlreadyJoined(Arc<str>),
    /// The node has joined the maximum number of scopes. Raise `limits.scopes_max`.
    #[error("this node has already joined the maximum of {0} scopes: raise limits.scopes_max")]
    TooManyScopes(usize),
    /// The scope name is empty or longer than 255 bytes.
    #[error("scope name is {len} bytes long: it must be 1 to 255 bytes")]
    NameLength {
        /// The length in bytes.
        len: usize,
    },
    /// This node's kinds, labels and version are too large to send to every member, together with the labels that haulout adds. Nothing
    /// was joined. Up to 14 labels and 8,000 bytes in total always fit.
    #[error(
        "kinds, labels and version total {bytes} bytes with {labels} labels, which leaves no room for the labels of haulout: use at \
         most 14 labels and 8000 bytes"
    )]
    RecordTooLarge {
        /// Their total size in bytes.
        bytes: usize,
        /// The number of labels.
        labels: usize,
    },
    /// The same kind was registered twice. Former kinds count as registrations too.
    #[error("kind {0:?} is registered twice")]
    DuplicateKind(Arc<str>),
    /// Two start-up children have the same id.
    #[error("start-up child {0:?} is listed twice")]
    DuplicateChild(Arc<str>),
    /// A start-up child or a kind is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node has left or is leaving.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The store cannot be used with these settings.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// `on_demand_max` names a kind that this node has not registered.
    #[error("on_demand_max names the kind {0:?}, which this node has not registered: register it, or correct the name")]
    UnknownKind(Arc<str>),
    /// The node has no seeds, and has joined a scope without a store before its first scope with a store. Nothing was joined.
    #[error(
        "this node has no seeds, so it finds the other nodes only through its store, and the children of the scope {earlier:?} would run \
         twice: join the scope {scope:?}, which has the store, before {earlier:?}"
    )]
    #[non_exhaustive]
    StoreComesFirst {
        /// The scope with the store.
        scope: Arc<str>,
        /// The scope without a store.
        earlier: Arc<str>,
    },
    /// A shared rate has an invalid name or two limits, or a type of task names one that this node has not declared.
    #[error("the shared rate {name:?} can't be used, because {reason}")]
    #[non_exhaustive]
    InvalidRate {
        /// The name of the rate.
        name: Arc<str>,
        /// What is wrong. Its wording may change.
        reason: &'static str,
    },
    /// `ActorOptions::task` names a type that is not among the tasks of its actor.
    #[error(
        "the options of the actor {kind:?} name {task_type}, which is not one of its tasks: list it as Background<_> in its Requests"
    )]
    UnknownTask {
        /// The kind of the actor.
        kind: Arc<str>,
        /// The name of the Rust type.
        task_type: Arc<str>,
    },
    /// An actor is registered without a resource that its `RESOURCES` lists. The scope was not joined.
    #[error(
        "the actor {kind:?} needs a resource of type {resource}: register it with .actor_with(ActorOptions::default().resource(value))"
    )]
    MissingResource {
        /// The kind of the actor.
        kind: Arc<str>,
        /// The name of the resource's Rust type.
        resource: Arc<str>,
    },
    /// The name of a singleton or of a list of rows is invalid, or its ids collide with those of other children. Choose another name.
    #[error("{name:?} can't name a singleton or a list of rows, because {reason}")]
    #[non_exhaustive]
    InvalidName {
        /// The name.
        name: Arc<str>,
        /// What is wrong. Its wording may change.
        reason: &'static str,
    },
}

debug_with_message!(
    JoinScopeError: AlreadyJoined, TooManyScopes, NameLength, RecordTooLarge, DuplicateKind, DuplicateChild,
    UnknownKind, InvalidRate, UnknownTask, MissingResource, InvalidName, StoreComesFirst; wraps Spec, Unavailable, Store
);

/// The error returned when `Node::leave` does not complete cleanly.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaveError {
    /// These children were still running one second after they were aborted, because they block their threads. The node remains in the
    /// cluster, draining, and prevents other nodes from starting them. Call `leave` again, or exit the process.
    #[error(
        "{} children did not end after being aborted, so the node has not left: {children:?}; call leave again, or \
         exit the process",
        children.len()
    )]
    StillRunning {
        /// The ids of the children.
        children: Vec<ChildId>,
    },
    /// The node has already left.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// `leave_timeout` expired while the state of these children was being transferred. The node has left, and the children run elsewhere
    /// without their state. Raise `leave_timeout` to the time that your network needs to transfer all of a node's state.
    #[error(
        "leave_timeout expired during a state transfer, so the node has left and the state of {} children is lost: \
         raise leave_timeout",
        children.len()
    )]
    StatesLost {
        /// The ids of the children, across all scopes.
        children: Vec<ChildId>,
    },
    /// These children ended before the store had committed their last save, usually because `leave_timeout` expired. The node has left,
    /// and their next runs load an older state unless the save was committed after all. Check the store, or raise `leave_timeout` to the
    /// time that it needs for all of a node's state. If handed-over states were lost too, only the log says so.
    #[error(
        "the node has left, but {} children ended before their last save was committed: check the store, or raise \
         leave_timeout",
        children.len()
    )]
    SavesUnfinished {
        /// The ids of the children, across all scopes.
        children: Vec<ChildId>,
    },
}

debug_with_message!(LeaveError: StillRunning, StatesLost, SavesUnfinished; wraps Unavailable);

impl LeaveError {
    /// Whether the leave has ended with this error, and the node is gone.
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime asks"))]
    pub(crate) fn has_left(&self) -> bool {
        matches!(self, LeaveError::StatesLost { .. } | LeaveError::SavesUnfinished { .. })
    }
}
