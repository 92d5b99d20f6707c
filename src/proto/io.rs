//! The inputs and outputs of the state machine.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::crdt::LoadFailure;
use crate::config::key::Key;
use crate::error::{
    AdminError, ApplyError, JoinScopeError, LeaveError, LoadError, SaveError, SetKeyringError, StartError,
    TerminateError, Undelivered, UpdateError, WaitError,
};
use crate::proto::packet::call_encryption::Ciphers;
use crate::proto::store::messages::{Exchange, Fetched};
use crate::proto::store::rows::{Found, Query};
use crate::proto::store::{StoreRequest, StoreSetup};
use crate::proto::{Epoch, InstanceId, RequestId, RunId, ScopeId, Time};
use crate::spec::{Applied, ChildId, ChildSet, ChildSpec, Kind, Shutdown, Spec};
use crate::status::reasons::{StartReason, StateStatus, StopReason};
use crate::status::{ChildInfo, ChildStatus, Event, Location, Outcome, Standing, Which};

/// The largest frame on a connection, in bytes, excluding the length prefix.
///
/// Correct nodes split frames at a fraction of this size. The largest single items, a full member table and a record with 64 kB of
/// arguments, fit easily. The limit bounds the memory that one connection can use: the receiver closes a connection that announces a larger
/// frame.
pub const MAX_FRAME_BYTES: usize = (1 << 20) + (64 << 10);

/// The largest frame before the peer has completed the handshake, in bytes, excluding the length prefix.
///
/// A Hello with the longest names is below 800 bytes, and so are the other handshake messages. This bounds the memory that an
/// unauthenticated peer can use.
pub const HELLO_BYTES_MAX: usize = 2_048;

/// The largest state that a run can hand over to the next run, in bytes.
pub const STATE_BYTES_MAX: usize = 64 << 20;

/// The default limit on handed-over state. It fits into one frame.
pub const STATE_BYTES_DEFAULT: usize = 1 << 20;

/// The default time for which a state transfer may make no progress.
pub const STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The id of a connection. The state machine assigns the ids of dialled connections, and the caller those of accepted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

impl ConnId {
    /// The pseudo-connection from a node to its own children. Dialled connections are numbered from 1.
    pub const LOCAL: ConnId = ConnId(0);

    /// Returns the id of the `n`th accepted connection, which never equals that of a dialled one.
    pub const fn accepted(n: u64) -> Self {
        ConnId(n | 1 << 63)
    }

    /// Whether the connection was accepted rather than dialled.
    pub const fn is_accepted(self) -> bool {
        self.0 >> 63 == 1
    }
}

/// An event on a connection.
#[derive(Clone, Copy, Debug)]
pub enum StreamEvent<'a> {
    /// A connection requested by [`Output::Connect`] is open.
    Connected,
    /// A peer has connected to this node.
    Accepted {
        /// The peer's address.
        from: SocketAddr,
    },
    /// A complete frame has arrived. The length prefix is not included.
    Frame(&'a [u8]),
    /// The remote host refused the connection. No further events follow.
    Refused,
    /// The connection ended, failed to open for another reason, or was closed by the caller's limits. No further events follow.
    Closed,
}

/// An event in a run of a child.
#[derive(Clone, Debug)]
pub enum ChildEvent {
    /// `init` has returned.
    Started,
    /// `init` has returned, and the run waits for [`Output::PermitChild`]. This answers [`Output::PrepareChild`].
    Prepared,
    /// The arguments do not decode on this node. The run has ended.
    Declined(Arc<str>),
    /// The run hands this state over to the next run, at most [`STATE_BYTES_MAX`] bytes. `Exited` follows.
    Leaves(Bytes),
    /// The run has asked for the state of the previous run.
    UsesState,
    /// The run has failed after it could not decode the state of the previous run, with this error. `Exited` follows.
    StateUnreadable(Arc<str>),
    /// The run tried to hand over a state that was refused, or has ended well without reading the state that it was given. `Exited`
    /// follows.
    StateRefused,
    /// The run uses state, but failed or was aborted without handing any over. `Exited` follows.
    StateUnsaved,
    /// The arguments decode. [`Output::ReadArguments`] is answered with this or with `Declined`.
    Readable,
    /// The run asks for its saved state. [`Output::Loaded`] follows unless the run ends first. A run has one load or save at a time.
    Load,
    /// The run has failed, and could not read its saved state. `Exited` or `Declined` follows.
    LoadFailed(LoadFailure),
    /// The run saves this state, or deletes its state. [`Output::Saved`] follows unless the run ends first.
    Save(Option<Bytes>),
    /// Like `Save`, with what the run's [`Mailbox`](super::store::mailbox::Mailbox) adds. [`Output::Committed`] follows instead.
    Commit(Option<Bytes>, Arc<Exchange>),
    /// The run reads its tables or recorded calls, in one statement. [`Output::Found`] follows with this number, unless the run ends first.
    /// A run that has loaded may have any number of reads, beside its save.
    Read(u64, Vec<Query>),
    /// The run asks whether it still has its token. [`Output::TokenChecked`] follows unless the run ends first. A run that has loaded may
    /// have one check at a time, beside its reads and its save.
    CheckToken,
    /// The run has an idle timeout.
    MayIdle,
    /// The run has been idle for this long, which is its idle timeout.
    Idle(Duration),
    /// The run has ended, during or after `init`. None of its code is running any more.
    Exited(Outcome),
    /// The run may have work for which a move or a leave should wait, up to this long. It comes before any such work.
    HasGrace(Duration),
    /// What a run with a grace period has to do has changed. It begins with [`Workload::None`].
    Work(Workload),
    /// The run has no work left. It is reported after [`Output::BeginGrace`], and not after [`Output::CancelGrace`].
    WorkEnded,
    /// Whether `init` waits for a permit of a shared rate from now on. The end of `init` ends the wait too.
    AwaitsPermit(bool),
    /// How the work of a run is going that outlives the failures of that work, such as a lister or a periodic job.
    Progress(Progress),
}

/// What a run reports about its attempts at its work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The run makes its attempts on a schedule, so its being up shows nothing about its work.
    Scheduled {
        /// Whether an attempt that has failed is made again. Otherwise its work is lost.
        has_retries: bool,
    },
    /// An attempt begins that a move should not interrupt. It ends with `Made`, `Failed` or `Withdrawn`, or with the run.
    Began,
    /// An attempt has ended without a result, so it shows nothing about the work.
    Withdrawn,
    /// An attempt has succeeded.
    Made,
    /// The run has had neither a success nor a failure, and its being up must not be taken for a success.
    Unproven,
    /// An attempt has failed with this error, and the run will make another.
    Failed(Arc<str>),
}

/// The result of a check whether a run still has its token, if the run may go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenVerdict {
    /// The store had the run's token and its last commit at some time after the run asked.
    Confirmed,
    /// The store is away, so another node may have taken the token. The run may ask again.
    Inconclusive,
}

/// The work of a run beside its requests, such as the tasks of an actor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Workload {
    /// It has none, or only some that is due later.
    #[default]
    None,
    /// After [`Output::HoldWork`], it has only work that waits for the next run, or for which no stop waits any more.
    Held,
    /// Some is running, may begin at any moment, or has a result that is not committed.
    Active,
}

/// A command from a user.
#[derive(Clone, Debug)]
pub enum Command {
    /// Join a scope.
    JoinScope(ScopeSetup),
    /// Join a scope that has a store.
    JoinScopeWithStore(ScopeSetup, StoreSetup),
    /// Start a child.
    Start {
        /// The scope.
        scope: ScopeId,
        /// The child's spec.
        spec: ChildSpec,
        /// How many other members must have the write before the reply is sent, capped at the number of members. The reply is sent at once
        /// if a later write of this node supersedes it.
        replicated: usize,
    },
    /// Replace the spec of a live child.
    Update {
        /// The scope.
        scope: ScopeId,
        /// The new spec.
        spec: ChildSpec,
        /// As for `Start`.
        replicated: usize,
    },
    /// Terminate a child.
    Terminate {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// As for `Start`.
        replicated: usize,
    },
    /// Terminate a child, and delete its saved state. The reply is that to `Terminate`, and `NotFound` is a success too.
    Delete {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// Whether its idempotency keys go with the state (O8).
        with_keys: bool,
    },
    /// Make the children of a set match this list exactly.
    Apply {
        /// The scope.
        scope: ScopeId,
        /// The desired set.
        set: ChildSet,
    },
    /// List children.
    WhichChildren {
        /// The scope.
        scope: ScopeId,
        /// The filter.
        which: Which,
    },
    /// Look up where a child runs.
    Whereis {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
    },
    /// Reply once this node has the state of a scope.
    AwaitReady {
        /// The scope.
        scope: ScopeId,
    },
    /// Reply when a child runs somewhere. The caller cancels the command when it times out.
    WaitUntilRunning {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
    },
    /// Reply with the node that calls to a child should go to, or with the reason why there is none, as soon as that is known.
    Seek {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// A run to exclude, because it no longer accepts calls.
        not: Option<Epoch>,
    },
    /// Like `Seek`, but start the child if there is none.
    SeekOrStart {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// As for `Seek`.
        not: Option<Epoch>,
        /// The spec of a new child.
        spec: Arc<Spec>,
        /// Whether only a wake call waits for the child, so that children with callers go first.
        is_wake_call: bool,
        /// See [`Start::until`].
        until: Option<Time>,
    },
    /// Reply when the status of a child differs from `known`.
    Watch {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// The last reply, if there was one.
        known: Option<ChildStatus>,
    },
    /// Replace the keyring. The first key encrypts, and any key decrypts.
    SetKeyring {
        /// The new keys.
        keys: Vec<Key>,
    },
    /// Restart a child that runs on this node.
    Restart {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
    },
    /// Suspend, resume or move a child.
    Override {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// What to do with it.
        change: Override,
        /// Who asks for it.
        by: Arc<str>,
    },
    /// Move the children of all scopes away without leaving, or own children again.
    Drain {
        /// Whether the node is to be drained.
        is_drained: bool,
    },
    /// Drain the node and leave the cluster.
    Leave {
        /// How long to wait for others to take over.
        timeout: Duration,
    },
}

/// What an operator does with a child.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Override {
    /// Stop it, and keep it from running.
    Suspend,
    /// End its suspension.
    Resume,
    /// Make it prefer the place of the member with this name, or end that preference.
    Move(Option<Arc<str>>),
}

/// How a lookup starts its child if there is none.
#[derive(Clone, Debug)]
pub struct Start {
    /// The spec of the child.
    pub spec: Arc<Spec>,
    /// Whether only a wake call waits for it.
    pub is_wake_call: bool,
    /// When the last of its callers gives up. `None` if the child's node may not refuse them, even if it is overloaded.
    pub until: Option<Time>,
}

impl Command {
    /// Returns the command for a [`CallOutput::Seek`](super::rpc::CallOutput::Seek).
    pub fn seek(scope: ScopeId, id: ChildId, not: Option<Epoch>, start: Option<Start>) -> Self {
        match start {
            Some(Start { spec, is_wake_call, until }) => {
                Command::SeekOrStart { scope, id, not, spec, is_wake_call, until }
            }
            None => Command::Seek { scope, id, not },
        }
    }
}

/// How a node takes part in a scope.
#[derive(Clone, Debug)]
pub struct ScopeSetup {
    /// The name of the scope.
    pub name: String,
    /// The kinds of children that this node can run.
    pub kinds: Vec<Kind>,
    /// The same kinds, grouped by the type that runs them. If it is empty, nothing is known about their types.
    pub types: Vec<Vec<Kind>>,
    /// This node's share of children relative to others, 1 to 65,535.
    pub weight: u16,
    /// Up to 14 labels, for operators and placement constraints.
    pub labels: Vec<(String, String)>,
    /// The version of the service, for listings.
    pub version: String,
    /// Children that are started when the scope has settled.
    pub children: Vec<ChildSpec>,
    /// How many members, including this one, must be present before the first child of the scope is placed.
    pub members_min: usize,
    /// The most on-demand children of these kinds on this node.
    pub on_demand_max: Vec<(Kind, usize)>,
    /// The kinds that are actors, which may be dormant, each with its idle timeout.
    pub actors: Vec<(Kind, Duration)>,
    /// The kinds of actors whose starts skip slow members.
    pub skipping_kinds: Vec<Kind>,
    /// Whether children that may have ended a process are tried apart, and quarantined.
    pub has_quarantine: bool,
    /// Whether this node becomes a reserve if it keeps going down.
    pub may_be_reserve: bool,
    /// Whether this node refuses the excess of an overload.
    pub has_shedding: bool,
    /// If this node balances: the load below which it is not worth relieving.
    pub load_min: Option<f64>,
}

/// The reply to a [`Command`].
#[derive(Clone, Debug)]
pub enum Reply {
    /// To `JoinScope`.
    Joined(Result<ScopeId, JoinScopeError>),
    /// To `Start`: whether the child is new (`true`) or was live with an equal spec (`false`).
    Started(Result<bool, StartError>),
    /// To `Update`: whether the spec was replaced (`true`) or was already current (`false`).
    Updated(Result<bool, UpdateError>),
    /// To `Terminate` and `Delete`.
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
    /// To `Seek` and `SeekOrStart`.
    Found(Result<InstanceId, Undelivered>),
    /// To `Watch`.
    Status(Box<ChildStatus>),
    /// To `SetKeyring`.
    KeyringSet(Result<(), SetKeyringError>),
    /// To `Restart`: `Ok` when the run has been told to stop, or else the reason.
    Restarting(Result<(), &'static str>),
    /// To `Override`: whether it has changed anything.
    Overridden(Result<bool, AdminError>),
    /// To `Drain`: whether it has changed anything.
    Drained(bool),
    /// To `Leave`.
    Left(Result<(), LeaveError>),
    /// To any command on a scope that this node has not joined, or after it left.
    Unavailable(crate::error::Unavailable),
}

/// One page of a listing.
#[derive(Clone, Debug)]
pub struct Page<T = ChildInfo> {
    /// Children in no particular order.
    pub children: Vec<T>,
    /// The cursor for the next page, or `None` if this is the last page.
    pub next: Option<usize>,
}

/// A datagram to send, borrowed from the state machine's buffer.
#[derive(Clone, Copy, Debug)]
pub struct Transmit<'a> {
    /// The destination.
    pub to: SocketAddr,
    /// The payload.
    pub bytes: &'a [u8],
}

/// An action that the caller must perform.
#[derive(Clone, Debug)]
pub enum Output {
    /// Open a connection, and report the result as [`StreamEvent::Connected`], [`StreamEvent::Refused`] or [`StreamEvent::Closed`].
    Connect {
        /// The id of the new connection.
        conn: ConnId,
        /// The destination.
        to: SocketAddr,
    },
    /// Send one frame. The caller adds the length prefix.
    Frame {
        /// The connection.
        conn: ConnId,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// Close a connection after its queued frames have been sent. No event follows.
    Close {
        /// The connection.
        conn: ConnId,
    },
    /// Resolve the seeds and call [`Node::handle_seeds`](super::Node::handle_seeds).
    ResolveSeeds,
    /// Run a child: decode its arguments, call `init`, then `run`, and report each step.
    StartChild(StartChild),
    /// Like `StartChild`, but the run waits for `PermitChild` after `init`. Its epoch, reason and state may still change.
    PrepareChild(StartChild),
    /// Let a prepared run continue, with these final values.
    PermitChild(StartChild),
    /// Check whether the arguments of a child decode, without running it.
    ReadArguments {
        /// The scope.
        scope: ScopeId,
        /// The id under which to report the result.
        run: RunId,
        /// The spec with the arguments.
        spec: Arc<Spec>,
    },
    /// Stop a run according to its shutdown policy, and report its exit when none of its code is running any more.
    StopChild {
        /// The run.
        run: RunId,
        /// The shutdown policy.
        shutdown: Shutdown,
        /// Why the run is stopped.
        reason: StopReason,
    },
    /// Replace the shutdown timeout of a run that is stopping.
    SetShutdownTimeout {
        /// The run. It may have ended, or have been aborted.
        run: RunId,
        /// Counted from now. `None` while the run saves.
        timeout: Option<Duration>,
    },
    /// Tells a run with a grace period that its node leaves. From now on it may begin only work that running work has asked for.
    HoldWork {
        /// The run.
        run: RunId,
    },
    /// Tells a run that it is about to be stopped. It must report [`ChildEvent::WorkEnded`] when it has no running work. Until then it may
    /// begin only work that running work has asked for, and afterwards none.
    BeginGrace {
        /// The run.
        run: RunId,
    },
    /// Tells a run that got `BeginGrace` that it stays, and may begin work again. [`HoldWork`](Self::HoldWork) still applies.
    CancelGrace {
        /// The run.
        run: RunId,
    },
    /// Call [`Calls::close_if_idle`](super::rpc::Calls::close_if_idle).
    CloseIfIdle {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// The epoch of its run.
        epoch: Epoch,
        /// The run's idle timeout.
        timeout: Duration,
    },
    /// Like `CloseIfIdle`, for an actor that belongs elsewhere. If its inbox stays open, call
    /// [`Node::move_in_use`](super::Node::move_in_use).
    CloseIfUnused {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// The epoch of its run.
        epoch: Epoch,
        /// For how long it must have been idle.
        timeout: Duration,
    },
    /// Call [`Calls::watch_use`](super::rpc::Calls::watch_use) for an actor that belongs elsewhere. Then call
    /// [`Node::note_unused`](super::Node::note_unused) if the run is watched, and [`Node::move_in_use`](super::Node::move_in_use) if not.
    WatchUse {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// Its run.
        run: RunId,
        /// The epoch of that run.
        epoch: Epoch,
        /// For how long it must have been idle.
        timeout: Duration,
    },
    /// Call [`Calls::close_watched`](super::rpc::Calls::close_watched), pass on what
    /// [`Calls::take_used`](super::rpc::Calls::take_used) returns, and then call [`Node::watched_closed`](super::Node::watched_closed).
    CloseWatched {
        /// The scope.
        scope: ScopeId,
    },
    /// Call [`Calls::evict`](super::rpc::Calls::evict) with the current [`Node::excess`](super::Node::excess).
    Evict {
        /// The scope.
        scope: ScopeId,
        /// The kind that is at its limit.
        kind: Kind,
    },
    /// Abort an exclusive run, because its lease has ended. It is never authorised again.
    RevokeChild {
        /// The run. It may have ended.
        run: RunId,
    },
    /// The exclusive runs of a scope that were not revoked are authorised until this time. The caller enforces that without waiting for
    /// the state machine, because the children of a paused process resume before it does.
    Lease {
        /// The scope.
        scope: ScopeId,
        /// The end of the lease.
        until: Time,
    },
    /// Send a request to the store.
    Store(Box<StoreRequest>),
    /// The answer to [`ChildEvent::Load`].
    Loaded {
        /// The run.
        run: RunId,
        /// Its fencing token, and the saved state.
        result: Result<(u64, Option<Bytes>), LoadError>,
    },
    /// The answer to [`ChildEvent::Save`].
    Saved {
        /// The run.
        run: RunId,
        /// Whether the save is committed.
        result: Result<(), SaveError>,
    },
    /// The answer to [`ChildEvent::Commit`].
    Committed {
        /// The run.
        run: RunId,
        /// What it has fetched, if it is committed.
        result: Result<Fetched, SaveError>,
    },
    /// The answer to [`ChildEvent::Read`].
    Found {
        /// The run.
        run: RunId,
        /// The number that it has given the read.
        number: u64,
        /// What the store has, in the order of the queries.
        result: Result<Vec<Found>, LoadError>,
    },
    /// The answer to [`ChildEvent::CheckToken`].
    TokenChecked {
        /// The run.
        run: RunId,
        /// After an error the run has to end, as after a failed commit.
        result: Result<TokenVerdict, SaveError>,
    },
    /// Call a child with [`Request::wake_call`](super::rpc::Request::wake_call), and pass the result to
    /// [`Node::handle_wake_call_result`](super::Node::handle_wake_call_result).
    WakeCall {
        /// The scope.
        scope: ScopeId,
        /// The child.
        id: ChildId,
        /// The spec with which to start it.
        start: Option<Arc<Spec>>,
        /// The body of the request: a [carried](super::store::carried) message, or nothing.
        body: Bytes,
        /// The timeout of the call.
        timeout: Duration,
    },
    /// The estimate of the store's clock has changed. Only that clock decides what is due (A9).
    StoreClock {
        /// The scope.
        scope: ScopeId,
        /// What that clock showed at [`Time::ZERO`], in microseconds since 1970.
        origin: u64,
    },
    /// Deliver the reply to a command.
    Reply {
        /// The command.
        request: RequestId,
        /// The reply.
        reply: Reply,
    },
    /// Deliver an event to the users of a scope.
    Event {
        /// The scope.
        scope: ScopeId,
        /// The event.
        event: Event,
    },
    /// The live members of a scope changed; [`Node::members`](super::Node::members) lists them.
    Members {
        /// The scope.
        scope: ScopeId,
    },
    /// The join status of this node has changed.
    Standing(Standing),
    /// The node has left. Drop it after its queued data has been sent.
    Left,
    /// The handshake is complete, and from now on this connection carries only [calls](super::rpc), so the caller may serve it directly.
    /// Its end is reported like that of any other connection. [`Output::Close`] means that it should be drained.
    Calls {
        /// The connection.
        conn: ConnId,
        /// The node or client at the other end.
        peer: InstanceId,
        /// The ciphers for its frames.
        ciphers: Ciphers,
        /// The scope, if the other end is a client.
        client_of: Option<ScopeId>,
    },
    /// The state machine was given a frame that belongs to [calls](super::rpc), and passes it back.
    CallFrame {
        /// The connection.
        conn: ConnId,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// A [requested](super::Node::dial_for_calls) connection for calls could not be opened.
    NoCalls {
        /// The member that was dialled.
        host: InstanceId,
    },
    /// A member is down. Pass this to [`Calls::member_down`](super::rpc::Calls::member_down).
    MemberDown {
        /// The member.
        member: InstanceId,
        /// Whether it left gracefully, after stopping all its runs.
        has_left: bool,
    },
    /// The node is about to leave: [drain](super::rpc::Calls::drain) its calls, then call
    /// [`Node::calls_drained`](super::Node::calls_drained).
    DrainCalls,
    /// Call [`Node::confirm_calls`](super::Node::confirm_calls) once the task of every connection accepted from a member has run.
    CheckCalls {
        /// The member.
        caller: InstanceId,
        /// The token to pass on.
        token: u64,
    },
    /// The answer to [`Node::check_calls`](super::Node::check_calls). Pass it to
    /// [`Calls::peer_is_running`](super::rpc::Calls::peer_is_running).
    CallsServed {
        /// The connection that was silent.
        conn: ConnId,
    },
}

/// What is gone, and why. It is only for the history: see [`Node::take_losses`](super::Node::take_losses).
#[derive(Clone, Debug)]
pub enum Loss {
    /// This node has removed a child that nobody terminated.
    Child(Cow<'static, str>),
    /// A child's state is lost.
    State(&'static str),
}

/// A child to run.
#[derive(Clone, Debug)]
pub struct StartChild {
    /// The scope.
    pub scope: ScopeId,
    /// The id of this run.
    pub run: RunId,
    /// The child.
    pub id: ChildId,
    /// The child's spec.
    pub spec: Arc<Spec>,
    /// The epoch of this run.
    pub epoch: Epoch,
    /// What happened to the previous run.
    pub reason: StartReason,
    /// The state that the previous run handed over.
    pub inherited: Option<Bytes>,
    /// What happened to that state.
    pub state_status: StateStatus,
    /// The fencing token, if the child is exclusive.
    pub token: Option<u64>,
    /// The node whose lock this start had to wait for.
    pub waited_for: Option<Arc<str>>,
}
