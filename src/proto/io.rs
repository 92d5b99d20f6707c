//! What goes into the state machine and what comes out of it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::config::key::Key;
use crate::error::{
    ApplyError, JoinScopeError, LeaveError, SetKeyringError, StartError, TerminateError, Undelivered, UpdateError,
    WaitError,
};
use crate::proto::rpc::Seals;
use crate::proto::{Epoch, InstanceId, ScopeId};
use crate::spec::{Applied, ChildId, ChildSet, ChildSpec, Kind, Shutdown, Spec};
use crate::status::reasons::{StartReason, StateStatus, StopReason};
use crate::status::{ChildInfo, ChildStatus, Event, Location, Outcome, Standing, Which};

/// The largest frame on a stream, in bytes, without its length.
///
/// Honest frames are cut at a fraction of it; the largest single things, a full member table and a record with 64 kB
/// of arguments, fit with room to spare. It bounds what one stream can make a node hold: a receiver closes the stream
/// of whoever announces more.
pub const MAX_FRAME_BYTES: usize = (1 << 20) + (64 << 10);

/// The largest frame on a stream before its other end has shaken hands, in bytes, without its length.
///
/// A Hello with the longest names is below 800 bytes, and so is what else belongs to a handshake. What everybody may send
/// costs a node no more than this.
pub const HELLO_BYTES_MAX: usize = 2_048;

/// The most that a run can leave to the next one of its child, in bytes.
pub const STATE_BYTES_MAX: usize = 64 << 20;

/// The default limit for it. This much fits into one frame, and is all that nodes of 0.1.1 take.
pub const STATE_BYTES_DEFAULT: usize = 1 << 20;

/// For how long its transfer may make no progress, by default.
pub const STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// A stream, named by whoever opened it: the state machine names those that it dials, the caller those that it
/// accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

impl ConnId {
    /// No stream: the way from a node to its own children. Dialled ones count from 1.
    pub const LOCAL: ConnId = ConnId(0);

    /// The `n`th accepted stream; never equal to a dialled one.
    pub const fn accepted(n: u64) -> Self {
        ConnId(n | 1 << 63)
    }

    /// Whether the stream was accepted and not dialled.
    pub const fn is_accepted(self) -> bool {
        self.0 >> 63 == 1
    }
}

/// One run of a child on this node, unique for the life of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId(pub u64);

/// A call of a user, named by the caller, answered by exactly one [`Output::Reply`] unless cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Something that happened to a stream.
#[derive(Clone, Copy, Debug)]
pub enum StreamEvent<'a> {
    /// A stream that was asked for with [`Output::Connect`] is open.
    Connected,
    /// Somebody opened a stream to this node.
    Accepted {
        /// From where.
        from: SocketAddr,
    },
    /// One whole frame arrived, without its length.
    Frame(&'a [u8]),
    /// It could not be opened because the other machine says that nobody listens there. Nothing more comes of it.
    Refused,
    /// It ended, could not be opened for another reason, or was closed by the caller's limits. Nothing more comes of it.
    Closed,
}

/// Something that happened to a run of a child.
#[derive(Clone, Debug)]
pub enum ChildEvent {
    /// Its `init` returned.
    Started,
    /// Its `init` returned, and it waits for [`Output::PermitChild`]: the answer to [`Output::PrepareChild`].
    Prepared,
    /// Its arguments do not decode on this node; it has ended.
    Declined(Arc<str>),
    /// It leaves this to the next run of the child, at most [`STATE_BYTES_MAX`]. Its end follows.
    Leaves(Bytes),
    /// It has asked for the state of the previous run.
    UsesState,
    /// It has failed, and could not decode that state, with this error. Its end follows.
    StateUnreadable(Arc<str>),
    /// It has tried to hand over a state, and that was refused. Its end follows.
    StateRefused,
    /// It uses state, and has failed or was aborted without handing one over. Its end follows.
    StateUnsaved,
    /// Its arguments decode: the answer to [`Output::ReadArguments`] if it is not `Declined`.
    Readable,
    /// It ended, before or after it had started. No code of it runs any more.
    Exited(Outcome),
}

/// A call of a user.
#[derive(Clone, Debug)]
pub enum Command {
    /// Join a scope.
    JoinScope(ScopeSetup),
    /// Start a child.
    Start {
        /// In which scope.
        scope: ScopeId,
        /// What.
        spec: ChildSpec,
        /// Reply only when so many other members have it: fewer if there are fewer, and at once if a later write of this
        /// node on the same child takes its place.
        replicated: usize,
    },
    /// Replace the spec of a live child.
    Update {
        /// In which scope.
        scope: ScopeId,
        /// What.
        spec: ChildSpec,
        /// As for `Start`.
        replicated: usize,
    },
    /// Terminate a child.
    Terminate {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        id: ChildId,
        /// As for `Start`.
        replicated: usize,
    },
    /// Have exactly these children run under the name of their set.
    Apply {
        /// In which scope.
        scope: ScopeId,
        /// What.
        set: ChildSet,
    },
    /// List children.
    WhichChildren {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        which: Which,
    },
    /// Where a child runs.
    Whereis {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        id: ChildId,
    },
    /// Reply once this node has the state of a scope.
    AwaitReady {
        /// Of which scope.
        scope: ScopeId,
    },
    /// Reply when a child runs somewhere. The caller cancels it at its timeout.
    WaitUntilRunning {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        id: ChildId,
    },
    /// Reply when it is known to which node requests for a child go, or that they can go to none.
    Seek {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        id: ChildId,
        /// Not to this run, which takes no more.
        not: Option<Epoch>,
    },
    /// Reply when a child stands otherwise than is known.
    Watch {
        /// In which scope.
        scope: ScopeId,
        /// Which.
        id: ChildId,
        /// The last reply, if there was one.
        known: Option<ChildStatus>,
    },
    /// Seal with the first of these keys from now on, and open with any.
    SetKeyring {
        /// The new ring; the old one is forgotten.
        keys: Vec<Key>,
    },
    /// Drain, hand everything over, leave.
    Leave {
        /// How long to wait for others to take over.
        timeout: Duration,
    },
}

/// How a node takes part in a scope.
#[derive(Clone, Debug)]
pub struct ScopeSetup {
    /// The scope's name.
    pub name: String,
    /// What this node can run.
    pub kinds: Vec<Kind>,
    /// This node's share of children relative to others, 1 to 65,535.
    pub weight: u16,
    /// Free text for the operator and for constraints, at most 16.
    pub labels: Vec<(String, String)>,
    /// The version of the service, for listings.
    pub version: String,
    /// Children that are started when the scope has settled.
    pub children: Vec<ChildSpec>,
    /// How many members, this one included, have to be there before the first child of the scope is placed.
    pub members_min: usize,
}

/// The answer to a [`Command`].
#[derive(Clone, Debug)]
pub enum Reply {
    /// To `JoinScope`.
    Joined(Result<ScopeId, JoinScopeError>),
    /// To `Start`: whether the child is new (`true`) or was live with an equal spec (`false`).
    Started(Result<bool, StartError>),
    /// To `Update`: whether the spec was replaced (`true`) or live already (`false`).
    Updated(Result<bool, UpdateError>),
    /// To `Terminate`.
    Terminated(Result<(), TerminateError>),
    /// To `Apply`.
    Applied(Result<Applied, ApplyError>),
    /// To `WhichChildren`, ordered by id.
    Children(Vec<ChildInfo>),
    /// To `Whereis`.
    Whereis(Option<Location>),
    /// To `AwaitReady`.
    Ready,
    /// To `WaitUntilRunning`.
    Running(Result<Location, WaitError>),
    /// To `Seek`.
    Found(Result<InstanceId, Undelivered>),
    /// To `Watch`.
    Status(Box<ChildStatus>),
    /// To `SetKeyring`.
    KeyringSet(Result<(), SetKeyringError>),
    /// To `Leave`.
    Left(Result<(), LeaveError>),
    /// To any command on a scope that this node has not joined, or after it left.
    Unavailable(crate::error::Unavailable),
}

/// A part of a listing.
#[derive(Clone, Debug)]
pub struct Page<T = ChildInfo> {
    /// Children in no particular order.
    pub children: Vec<T>,
    /// Where the next part ends; `None` if this was the last one.
    pub next: Option<usize>,
}

/// A datagram to send, borrowed from the state machine's buffer.
#[derive(Clone, Copy, Debug)]
pub struct Transmit<'a> {
    /// Where to.
    pub to: SocketAddr,
    /// Its bytes.
    pub bytes: &'a [u8],
}

/// Something that the caller must do.
#[derive(Clone, Debug)]
pub enum Output {
    /// Open a stream; answer with [`StreamEvent::Connected`], [`StreamEvent::Refused`] or [`StreamEvent::Closed`].
    Connect {
        /// Its name from now on.
        conn: ConnId,
        /// Where to.
        to: SocketAddr,
    },
    /// Send one frame (the caller puts its length before it).
    Frame {
        /// On which stream.
        conn: ConnId,
        /// Its bytes.
        bytes: Vec<u8>,
    },
    /// Close a stream after what was queued on it has been sent. No event follows.
    Close {
        /// Which stream.
        conn: ConnId,
    },
    /// Resolve the seeds and call [`Node::handle_seeds`](super::Node::handle_seeds).
    ResolveSeeds,
    /// Run a child: decode its arguments, `init`, `run`; report each step.
    StartChild(StartChild),
    /// As `StartChild`, but after `init` the run waits until it is permitted. What was said of its epoch, its reason and what it inherits
    /// may change until then.
    PrepareChild(StartChild),
    /// A run that was prepared goes on, as this one.
    PermitChild(StartChild),
    /// Find out whether the arguments of a child decode; report it under this name. Nothing runs.
    ReadArguments {
        /// In which scope.
        scope: ScopeId,
        /// The name of the answer.
        run: RunId,
        /// Which arguments.
        spec: Arc<Spec>,
    },
    /// Stop a run, by its shutdown policy; report its exit when no code of it runs any more.
    StopChild {
        /// Which run.
        run: RunId,
        /// How.
        shutdown: Shutdown,
        /// Why.
        reason: StopReason,
    },
    /// The answer to a call.
    Reply {
        /// Which call.
        request: RequestId,
        /// The answer.
        reply: Reply,
    },
    /// Tell the users of a scope.
    Event {
        /// Which scope.
        scope: ScopeId,
        /// What happened.
        event: Event,
    },
    /// The live members of a scope changed; [`Node::members`](super::Node::members) lists them.
    Members {
        /// Which scope.
        scope: ScopeId,
    },
    /// This node stands otherwise to its cluster.
    Standing(Standing),
    /// The node has left; drop it after what was queued has been sent.
    Left,
    /// Both ends of this stream have shaken hands, and from now on it is for [`calls`](super::rpc) alone: whoever calls this may serve it
    /// by itself. Its end is reported like that of any other. [`Output::Close`] says that it is to be drained.
    Calls {
        /// Which stream.
        conn: ConnId,
        /// Who is at the other end.
        peer: InstanceId,
        /// What it can do.
        abilities: super::crdt::Abilities,
        /// What its frames are sealed with.
        seals: Seals,
        /// The scope, if the other end is a client.
        client_of: Option<ScopeId>,
    },
    /// A frame for [`calls`](super::rpc) was given to the protocol all the same.
    CallFrame {
        /// On which stream it came.
        conn: ConnId,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// A stream for calls that was [asked for](super::Node::dial_for_calls) could not be opened.
    NoCalls {
        /// To whom.
        host: InstanceId,
    },
    /// A member is down: tell [`Calls::member_down`](super::rpc::Calls::member_down).
    MemberDown {
        /// Which member.
        member: InstanceId,
        /// Whether it had given up all its runs in order to leave.
        has_left: bool,
    },
    /// The node is about to leave: [drain](super::rpc::Calls::drain) its calls, then call
    /// [`Node::calls_drained`](super::Node::calls_drained).
    DrainCalls,
    /// Call [`Node::confirm_calls`](super::Node::confirm_calls) when the task of every connection that was accepted from a member has run.
    CheckCalls {
        /// Which member.
        caller: InstanceId,
        /// To be passed along.
        token: u64,
    },
    /// The answer to [`Node::check_calls`](super::Node::check_calls): tell [`Calls::peer_is_running`](super::rpc::Calls::peer_is_running).
    CallsServed {
        /// The connection that was silent.
        conn: ConnId,
    },
}

/// A child to run.
#[derive(Clone, Debug)]
pub struct StartChild {
    /// In which scope.
    pub scope: ScopeId,
    /// The name of this run.
    pub run: RunId,
    /// Which child.
    pub id: ChildId,
    /// How.
    pub spec: Arc<Spec>,
    /// Its epoch.
    pub epoch: Epoch,
    /// What became of the run before.
    pub reason: StartReason,
    /// What that has left to this one.
    pub inherited: Option<Bytes>,
    /// What became of that.
    pub state_status: StateStatus,
}

/// Why the state machine wants to be called at its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Wakeup {
    /// A timer of SWIM.
    Swim,
    /// Announce, join or tell suspects.
    Membership,
    /// Ask again, or repeat a direct message.
    Ask,
    /// Pass records on.
    Gossip,
    /// The safety net.
    Sync,
    /// A child's backoff ends.
    Backoff,
    /// A scope may settle.
    Settle,
    /// An exchange or a stream is overdue.
    Stream,
    /// A leave, a search or another call is overdue.
    Call,
}
