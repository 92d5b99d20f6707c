//! What users are told: listings, members, events. Plain data.

mod child_status;
pub(crate) mod reasons;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::proto::{Epoch, InstanceId};
use crate::spec::{ChildId, Kind, Spec};
pub use child_status::ChildStatus;

/// One child as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildInfo {
    /// Its id.
    pub id: ChildId,
    /// What runs it.
    pub kind: Kind,
    /// The name of the node that runs it (or backs off with it), if any is known.
    pub node: Option<Arc<str>>,
    /// What it is doing.
    pub state: ChildState,
    /// The epoch of the run, zero where it has never run.
    pub epoch: Epoch,
    /// Since when it is in this state, by the clock of the node that runs it; `None` where it does not run.
    pub since: Option<SystemTime>,
    /// How often it was restarted after a failure on the node that runs it.
    pub restarts: u32,
    /// Why it last failed there, at most 256 bytes.
    pub last_error: Option<Arc<str>>,
    /// Whether it stays on that node while others come and go ([`ChildSpec::staying`](crate::ChildSpec::staying)).
    pub stays: bool,
}

impl ChildInfo {
    /// Puts a listing in the order of its ids; of two with one id the later one stays.
    pub(crate) fn sorted(mut listing: Vec<ChildInfo>) -> Vec<ChildInfo> {
        crate::spec::sort_by_id(&mut listing, |child| &child.id);
        listing
    }
}

/// What a child is doing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChildState {
    /// Accepted; its owner has not claimed it yet.
    Pending,
    /// Its `init` is running.
    Starting,
    /// It runs.
    Running,
    /// It was told to stop and has not ended yet.
    Stopping,
    /// It failed too often and waits before it is started again.
    Backoff,
    /// No live member can run it.
    Unplaced(Unplaced),
    /// Its node, which has this name, is gone or leaves, and it waits for that one to come back
    /// ([`ChildSpec::wait_for_node`](crate::ChildSpec::wait_for_node)).
    WaitingForNode(Arc<str>),
}

impl fmt::Display for ChildState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChildState::Pending => f.write_str("pending"),
            ChildState::Starting => f.write_str("starting"),
            ChildState::Running => f.write_str("running"),
            ChildState::Stopping => f.write_str("stopping"),
            ChildState::Backoff => f.write_str("backoff"),
            ChildState::Unplaced(reason) => write!(f, "unplaced: {reason}"),
            ChildState::WaitingForNode(node) => write!(f, "waiting for {node}"),
        }
    }
}

/// Why no node runs a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Unplaced {
    /// No live member of the scope advertises its kind.
    UnknownKind,
    /// Every member that advertises its kind failed to decode its arguments, or can't start it; the last error seen.
    Declined(Arc<str>),
    /// Every member that could run it is draining.
    Draining,
    /// Members know its kind, and none of them has the labels that its node selector asks for.
    NodeSelector,
    /// Members could run it and may not yet: they have not settled, or have the name of another live member.
    NotReady,
}

impl fmt::Display for Unplaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unplaced::UnknownKind => f.write_str("no live member knows its kind"),
            Unplaced::Declined(error) => write!(f, "no member that knows its kind can decode its arguments: {error}"),
            Unplaced::Draining => f.write_str("every member that could run it is leaving"),
            Unplaced::NodeSelector => {
                f.write_str("no live member that knows its kind has the labels of its node selector")
            }
            Unplaced::NotReady => {
                f.write_str("every member that could run it has not settled yet, or has the name of another one")
            }
        }
    }
}

/// Why a child does not run, as the node that was asked knows it. Nodes are named as in [`MemberInfo::name`], or by their
/// instance while their name is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NotRunning {
    /// The node that was asked does not have the state of the scope yet, and this is how it stands to its cluster.
    NotSettled(Standing),
    /// No live member can run it.
    Unplaced(Unplaced),
    /// It is this node's turn to start it. It asks the other members first, or starts others before.
    Pending {
        /// Which node.
        node: Arc<str>,
    },
    /// Its `init` has not returned.
    Starting {
        /// On which node.
        node: Arc<str>,
        /// Why the run before failed, if one did there.
        last_error: Option<Arc<str>>,
    },
    /// An earlier run of it has not ended: of the spec before an update, or on a node that hands it over.
    Stopping {
        /// On which node.
        node: Arc<str>,
    },
    /// It failed, and waits before it is started again.
    Backoff {
        /// On which node.
        node: Arc<str>,
        /// How often it was restarted there.
        restarts: u32,
        /// Why it failed last; `None` if it ended without an error.
        last_error: Option<Arc<str>>,
    },
    /// Its node is gone or leaves, and it waits for that one to come back ([`ChildSpec::wait_for_node`](crate::ChildSpec::wait_for_node)).
    WaitingForNode {
        /// For which node.
        node: Arc<str>,
        /// After which time it starts elsewhere.
        left: Duration,
    },
}

impl fmt::Display for NotRunning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = match self {
            NotRunning::NotSettled(standing) => return write!(f, "the node that was asked {}", unsettled(standing)),
            NotRunning::Unplaced(reason) => return reason.fmt(f),
            NotRunning::Pending { node } => return write!(f, "{node} is to start it and has not begun yet"),
            NotRunning::Stopping { node } => return write!(f, "an earlier run of it has not ended yet on {node}"),
            NotRunning::WaitingForNode { node, left } => {
                return write!(
                    f,
                    "it waits for {node} to come back, for {} s at most",
                    left.as_millis().div_ceil(1_000)
                );
            }
            NotRunning::Starting { node, last_error } => {
                write!(f, "it is starting on {node}, where its init has not returned")?;
                last_error
            }
            NotRunning::Backoff { node, restarts, last_error } => {
                write!(f, "it waits on {node} to be started again, after {restarts} restarts")?;
                last_error
            }
        };
        error.as_ref().map_or(Ok(()), |error| write!(f, "; its last error: {error}"))
    }
}

/// What keeps a node from having the state of a scope.
fn unsettled(standing: &Standing) -> String {
    match standing {
        Standing::Looking => "still looks for its cluster".into(),
        Standing::Refused { by, reason } => format!("is refused by {by}: {reason}"),
        Standing::Unheard { .. } => "gets no datagrams through; open its port for UDP, both ways".into(),
        Standing::OtherIpVersion { seed } => format!("is bound to another IP version than its seeds, such as {seed}"),
        Standing::Alone | Standing::Member => "does not have the state of the scope yet".into(),
    }
}

/// Where a child runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Location {
    /// The name of the node.
    pub node: Arc<str>,
    /// Its advertised address.
    pub addr: SocketAddr,
    /// The epoch of the run.
    pub epoch: Epoch,
}

/// One live member of a scope.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberInfo {
    /// Its stable name.
    pub name: Arc<str>,
    /// Its advertised address.
    pub addr: SocketAddr,
    /// This instance of it.
    pub instance: InstanceId,
    /// Its share of children relative to others.
    pub weight: u16,
    /// What it can run.
    pub kinds: Vec<Kind>,
    /// What it was labelled with.
    pub labels: Vec<(String, String)>,
    /// The version of the service that it is.
    pub version: String,
    /// Whether it has joined the scope's state and may own children.
    pub settled: bool,
    /// Whether it is leaving and owns nothing any more.
    pub draining: bool,
    /// The name under which children are placed on it: its own, or that of a member that it has replaced in a deployment.
    pub place: Arc<str>,
    /// Whether it waits for the place of an older member, and owns only what no other one can run.
    pub waits_for_place: bool,
}

/// Which children `Supervisor::which_children` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// Those that this node runs, starts, stops or backs off with.
    Local,
    /// Every child of the scope that this node knows of.
    Global,
}

/// Why a run of a child ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// It returned `Ok`.
    Success,
    /// It returned an error, shortened to 256 bytes.
    Error(Arc<str>),
    /// It panicked.
    Panic(Arc<str>),
    /// It was stopped by this node, having been told to.
    Stopped,
    /// It was aborted, because it did not end in time or was to be stopped brutally.
    Aborted,
}

impl Outcome {
    /// The text of an error or a panic.
    pub fn error(&self) -> Option<&Arc<str>> {
        match self {
            Outcome::Error(text) | Outcome::Panic(text) => Some(text),
            Outcome::Success | Outcome::Stopped | Outcome::Aborted => None,
        }
    }
}

/// A member that was asked whether a child may start and answered nothing for `confirm_timeout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilentMember {
    /// Its stable name, or its address if it is not in the scope.
    pub name: Arc<str>,
    /// Its advertised address.
    pub addr: SocketAddr,
    /// This instance of it.
    pub instance: InstanceId,
}

/// Why input from the network was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RefusalReason {
    /// No honest node sends it.
    Malformed,
    /// Its checksum is wrong: it was damaged on the way.
    Corrupt,
    /// It is of another version of the protocol.
    WireVersion,
    /// It is of another cluster.
    OtherCluster,
    /// It is in plaintext, and this node has a keyring.
    Plaintext,
    /// It is sealed, and this node has no keyring.
    Sealed,
    /// It is sealed with a key that this node does not have.
    UnknownKey,
    /// It names a key of this node and was not sealed with it, or was changed since.
    Forged,
    /// It came before.
    Replayed,
    /// Nobody knows that its sender lives.
    Unproven,
    /// It did not come from where its sender says that it is.
    Source,
    /// Its source sends too much of which nothing is known.
    Rate,
    /// Streams are opened on which nothing is said; the oldest made room.
    HalfOpenStreams,
    /// As many streams are open as may be.
    StreamsFull,
    /// One member has more streams open than it may; the oldest made room.
    PeerStreams,
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RefusalReason::Malformed => "no correct node sends it",
            RefusalReason::Corrupt => "it was damaged on the way",
            RefusalReason::WireVersion => "it is of another version of the protocol",
            RefusalReason::OtherCluster => "it belongs to another cluster",
            RefusalReason::Plaintext => "it is in plaintext, and this node has a keyring",
            RefusalReason::Sealed => "it is encrypted, and this node has no keyring",
            RefusalReason::UnknownKey => "it is encrypted with a key that this node does not have",
            RefusalReason::Forged => "the key that it names does not authenticate it",
            RefusalReason::Replayed => "it was received before, or is too old to tell",
            RefusalReason::Unproven => "its sender is unknown and has not yet proven that it is alive",
            RefusalReason::Source => "it does not come from the address that its sender advertises",
            RefusalReason::Rate => "its source sends too many packets from unknown senders",
            RefusalReason::HalfOpenStreams => "too many streams are open without a handshake, so the oldest was closed",
            RefusalReason::StreamsFull => "as many streams are open as limits.streams_max allows",
            RefusalReason::PeerStreams => "one member has too many streams open, so its oldest was closed",
        })
    }
}

/// Which packets between this node and a member do not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Blocked {
    /// Datagrams to the member: its port has to be open for UDP.
    DatagramsTo,
    /// Datagrams of the member, and maybe those to it too: this node's port has to be open for UDP.
    DatagramsFrom,
    /// Streams to the member: its port has to be open for TCP.
    StreamsTo,
}

/// How a node stands to its cluster. Only a member, or one that is alone, runs children.
///
/// It is decided by what the seeds answer. [`Event::Standing`] tells of each change, and the log says once a minute what is wrong
/// while this lasts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Standing {
    /// The seeds are being looked up and asked, for 30 s at the latest. Children wait.
    Looking,
    /// The cluster turns this node away. Children wait. It goes on asking, since that often passes by itself: a name is free
    /// again when its last holder is known to be gone.
    Refused {
        /// The address of the seed that said so.
        by: SocketAddr,
        /// Why, and what to do.
        reason: Arc<str>,
    },
    /// A seed answers by TCP, and datagrams do not come through. Children wait. Open the port for UDP, both ways.
    Unheard {
        /// The address that this seed advertises.
        seed: SocketAddr,
    },
    /// No other node was found, or none is left: this one runs everything.
    Alone,
    /// Another node of the cluster is active.
    Member,
    /// The seeds name other nodes, but only by IPv4 addresses while this node is bound to IPv6, or the other way round. Children wait,
    /// and the seeds are resolved again every second. Bind all nodes to the same IP version.
    OtherIpVersion {
        /// One of the addresses that this node can't use.
        seed: SocketAddr,
    },
}

impl Standing {
    /// Whether an operator would do the same about both.
    pub(crate) fn says_the_same(&self, other: &Standing) -> bool {
        match (self, other) {
            (Standing::Refused { reason, .. }, Standing::Refused { reason: other, .. }) => reason == other,
            (Standing::Unheard { .. }, Standing::Unheard { .. }) => true,
            (Standing::OtherIpVersion { .. }, Standing::OtherIpVersion { .. }) => true,
            _ => self == other,
        }
    }

    /// Whether this node runs nothing until somebody changes its configuration or its network.
    pub(crate) fn is_shut_out(&self) -> bool {
        matches!(self, Standing::Refused { .. } | Standing::Unheard { .. } | Standing::OtherIpVersion { .. })
    }

    /// Whether this node may run children, as soon as it has the state of their scope.
    pub fn is_let_in(&self) -> bool {
        matches!(self, Standing::Alone | Standing::Member)
    }
}

/// What a supervisor tells about its scope and its node, in the order in which this node saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// This node has the scope's state and may own children from now on.
    Settled,
    /// Nobody has the scope's state, and fewer members are there than `ScopeBuilder::members_min` asks for,
    /// so no child runs yet. Told when this node would begin otherwise, and once a minute while that lasts.
    MembersMissing {
        /// How many more have to join the scope.
        missing: usize,
    },
    /// A child runs on this node.
    ChildStarted {
        /// Which.
        id: ChildId,
        /// Its run.
        epoch: Epoch,
    },
    /// This node starts a child although some members did not permit it: they had answered nothing for
    /// `confirm_timeout` and were not known to run it. If one of them does, the child runs twice until it is heard
    /// again or declared down.
    StartedUnconfirmed {
        /// Which.
        id: ChildId,
        /// Its run.
        epoch: Epoch,
        /// Who was silent.
        silent: Vec<SilentMember>,
    },
    /// A run on this node ended.
    ChildExited {
        /// Which.
        id: ChildId,
        /// Its run.
        epoch: Epoch,
        /// How.
        outcome: Outcome,
    },
    /// More children are to start on this node than may at once (`limits.starting_max`): a bulk start, a failover of many,
    /// a cold start of the cluster. Told after a second, again every second while that lasts, and once more when none waits
    /// for its turn.
    StartsUnderWay {
        /// Children that wait or start, in this scope.
        left: u64,
        /// Children that run here.
        running: u64,
        /// For how long the one that has waited longest has run nowhere, as far as this node knows; zero for those that
        /// run elsewhere until they can start here.
        waited: Duration,
    },
    /// A child on this node could not be started. It is tried again, unless it is Temporary.
    ChildStartFailed {
        /// Which.
        id: ChildId,
        /// Its run.
        epoch: Epoch,
        /// Why.
        error: Arc<str>,
    },
    /// A child on this node blocks the thread on which it runs: it has not come back from one poll, and holds up whatever
    /// else is to run there. Told after a second, and again whenever that has doubled.
    ChildBlocks {
        /// Which.
        id: ChildId,
        /// For how long at least.
        lasted: Duration,
    },
    /// A child on this node is started again only after `delay`: it could not be started, or ended too often, or the others
    /// have just declared this node down.
    ChildBackoff {
        /// Which.
        id: ChildId,
        /// How long it waits.
        delay: Duration,
    },
    /// A Permanent child on this node has returned `Ok` twice in a row, and is started again each time, as its policy says. If it is
    /// done then, give it [`Restart::Transient`](crate::Restart::Transient). Told once while the node has the child.
    PermanentReturned {
        /// Which.
        id: ChildId,
    },
    /// A child on this node is done (Transient after success, Temporary after any exit) and removed everywhere.
    ChildCompleted {
        /// Which.
        id: ChildId,
        /// How its last run ended.
        outcome: Outcome,
    },
    /// This node does not understand the child's arguments, or can't start it, and hands it to the next member.
    ChildDeclined {
        /// Which.
        id: ChildId,
        /// Why.
        error: Arc<str>,
    },
    /// A child ran on two nodes for at most so long, and one of them stopped it. Told by the one that stopped.
    DuplicateResolved {
        /// Which.
        id: ChildId,
        /// From the moment at which this node's run and the other's could both be alive, as seen here.
        lasted: Duration,
    },
    /// A start that was acknowledged here lost to a concurrent one of the same id with another spec.
    StartLost {
        /// Which.
        id: ChildId,
        /// The spec that lost.
        lost: Box<Spec>,
    },
    /// A start-up child of this node is live with another spec. That stays while members list different ones, as in a rolling
    /// deploy, and for good if a user has written it.
    StartupDiffers {
        /// Which.
        id: ChildId,
    },
    /// A member of the scope is up.
    MemberUp(MemberInfo),
    /// The process of a member has ended: its streams closed, its port refuses and it answers nothing, as this node and
    /// another one see it (in a cluster of two, as this node alone does). Told by those that found it out, and followed by
    /// `MemberDown` everywhere.
    MemberCrashed(MemberInfo),
    /// A member of the scope is down, left, or was superseded by a restart at its address.
    MemberDown(MemberInfo),
    /// A member of the scope is alive, others reach it, and some packets between it and this node do not arrive: a firewall, or a
    /// port that is open for one protocol alone. Children go on, with detours. Told once an hour while it lasts.
    MemberUnreached {
        /// Which.
        member: MemberInfo,
        /// What does not arrive.
        blocked: Blocked,
    },
    /// Two live nodes have one name; the one named here owns no children until the other is gone.
    NameConflict {
        /// The name.
        name: Arc<str>,
        /// Where the one that loses is.
        loser: SocketAddr,
    },
    /// Another process speaks from this node's address. This node stopped taking part until it is gone.
    AddressConflict,
    /// The others had declared this node down; it is back under a new identity and compares what it runs with them.
    Rejoined,
    /// A seed refused this node.
    JoinRefused {
        /// The seed.
        seed: SocketAddr,
        /// Why, and what to do.
        reason: Arc<str>,
    },
    /// Somebody sends what this node does not take. Told when a reason comes up first, and then at most once a minute;
    /// `Node::stats` counts everything.
    InputRefused {
        /// Why it was refused.
        reason: RefusalReason,
        /// How often since this reason was told last.
        count: u64,
        /// Where the last one seems to come from. In a datagram anybody can claim any address.
        from: SocketAddr,
    },
    /// Somebody used a serial number of this instance: two processes share an instance id, or state is corrupt.
    SerialConflict,
    /// This node stands otherwise to its cluster than before. All scopes of a node are told, and one that is joined later is told
    /// how it stands then.
    Standing(Standing),
    /// This node leaves, and has children of this scope to hand over. Told when it begins, every second while something changes, and when
    /// the last child has ended here.
    LeaveUnderWay {
        /// Children that still run here, or stop.
        left: u64,
        /// How many there were in all.
        of: u64,
        /// One that was told to stop at least a second ago and has not ended, if there is any: the one that has kept the node waiting
        /// for longest.
        waits_for: Option<ChildId>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a listing is in the order of ids and has each once, with what was read last. Method: ids that differ early,
    /// late or not at all.
    #[test]
    fn a_sorted_listing_has_each_child_once() {
        let listed = |id: &str, restarts| ChildInfo {
            id: ChildId::new(id).unwrap(),
            kind: Kind::new("kind").unwrap(),
            node: None,
            state: ChildState::Pending,
            epoch: Epoch::default(),
            since: None,
            restarts,
            last_error: None,
            stays: false,
        };
        let long = "a-child-with-a-long-id-1";
        let listing = vec![listed("b", 0), listed(long, 1), listed("b", 2), listed("a", 3), listed("b", 4)];
        let read: Vec<_> =
            ChildInfo::sorted(listing).iter().map(|child| (child.id.to_string(), child.restarts)).collect();
        assert_eq!(read, [("a".into(), 3), (long.into(), 1), ("b".into(), 4)]);
    }
}
