//! The messages between callers and hosts, which travel on dedicated connections.
//!
//! Add new variants at the end of their enum. A receiver ignores variants that it does not know.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{METADATA_BYTES_MAX, Metadata};
use crate::error::{CallError, InDoubt, StreamError, Undelivered};
use crate::proto::crdt::{ChildKey, Key};
use crate::proto::{Dot, Epoch, InstanceId, RunId, ScopeId};
use crate::spec::{ChildId, Kind, NAME_BYTES_MAX, Spec};

/// The address of a child: its scope and id. Targets are ordered by the hash of the id first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    key: ChildKey,
    scope: ScopeId,
}

impl Target {
    /// Creates the target for a child in a scope.
    pub fn new(scope: ScopeId, id: ChildId) -> Self {
        Target { key: ChildKey::new(id), scope }
    }

    /// Creates the target at which a node takes the requests of operators. They are calls like any other.
    pub fn of_node(instance: InstanceId) -> Self {
        Target::new(ScopeId::LOWEST, ChildId::new(instance.get().to_be_bytes()).unwrap_or_else(|_| ChildId::lowest()))
    }

    /// Reverses [`of_node`](Self::of_node). Returns `None` for a child.
    pub fn node(&self) -> Option<InstanceId> {
        if self.scope != ScopeId::LOWEST {
            return None;
        }
        let bytes = self.id().as_bytes().try_into().ok()?;
        Some(InstanceId::new(u64::from_be_bytes(bytes)))
    }

    /// Returns the scope.
    pub fn scope(&self) -> ScopeId {
        self.scope
    }

    /// Returns the child's id.
    pub fn id(&self) -> &ChildId {
        self.key.id()
    }

    pub(super) fn key(&self) -> &ChildKey {
        &self.key
    }
}

impl Key for Target {
    fn position(&self) -> u64 {
        self.key.hash()
    }

    fn first_at(position: u64) -> Self {
        Target { key: ChildKey::first_at(position), scope: ScopeId::LOWEST }
    }
}

/// Identifies a run of a child, so that runs can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunMark {
    /// The write that created its version. An epoch alone can't distinguish versions, because logical clocks can fall while members live.
    pub version: Dot,
    /// Its epoch.
    pub epoch: Epoch,
}

impl RunMark {
    /// The mark in replies that do not come from a run.
    pub const NONE: RunMark =
        RunMark { version: Dot { writer: InstanceId::LOWEST, n: 0 }, epoch: Epoch { birth: 0, run: 0 } };

    /// Whether both runs are of the same version. The dots may differ, because re-encoding a child's record gives it a new dot.
    pub fn is_same_version(&self, other: &RunMark) -> bool {
        self.version == other.version || self.epoch.birth == other.epoch.birth && self.epoch.birth != 0
    }
}

/// What a node knows about the run that last replied to a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkState {
    /// The node's state can't be read at the moment.
    Unsure,
    /// The node does not know the run: its state lags, or the run belonged to an earlier cluster.
    Unknown,
    /// The run belongs to a version that has ended.
    Over,
    /// The run belongs to the current version, and has this mark in it.
    Live(RunMark),
}

/// The name by which a child dispatches a request: 1 to 255 bytes of text. Most names need no allocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestName(ChildId);

impl RequestName {
    /// Creates a name, or returns `None` if its length is invalid.
    pub fn new(name: &str) -> Option<Self> {
        ChildId::new(name).ok().map(RequestName)
    }

    /// The longest name, in bytes.
    pub const BYTES_MAX: usize = NAME_BYTES_MAX;

    /// Returns the bytes of the name. They are UTF-8 if a correct node sent them.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// A request to a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The name of the request.
    pub name: RequestName,
    /// The encoded arguments.
    pub body: Bytes,
    /// Whether the caller waits for a reply, or only until a run has taken the request.
    pub wants_reply: bool,
    /// The options are not serialized with the request. They travel in [`Question::AskWith`].
    #[serde(skip)]
    pub options: RequestOptions,
}

/// The name of a wake call. It is not UTF-8, so no request of a user has it.
const WAKE_CALL: &[u8] = b"\xffknock";

impl Request {
    /// Returns the request that tells a child to fetch its durable messages. Its inbox answers it, however busy the child is.
    pub fn wake_call(start: Option<Arc<Spec>>) -> Self {
        let name = RequestName(ChildId::new(WAKE_CALL).unwrap_or_else(|_| ChildId::lowest()));
        Request {
            name,
            body: Bytes::new(),
            wants_reply: false,
            options: RequestOptions { start, ..Default::default() },
        }
    }

    /// Whether it is a [wake call](Self::wake_call).
    pub fn is_wake_call(&self) -> bool {
        self.name.as_bytes() == WAKE_CALL
    }
}

/// What a request can ask for beyond a reply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestOptions {
    /// Whether the caller waits for a stream.
    pub is_subscription: bool,
    /// The spec with which to start the child if there is none. Only clients send it.
    pub start: Option<Arc<Spec>>,
    /// What the caller has attached for the child.
    pub metadata: Metadata,
    /// The hash of the kind in `start`, on its way to the child's node. It travels in [`Question::AskKind`].
    #[serde(skip)]
    pub kind: Option<u32>,
    /// The run on this node that makes the call, if the call may start its child.
    #[serde(skip)]
    pub by: Option<RunId>,
}

/// Returns the short form in which a call names the kind that it is for.
pub(super) fn kind_hash(kind: &Kind) -> u32 {
    twox_hash::XxHash3_64::oneshot(kind.as_str().as_bytes()) as u32
}

impl RequestOptions {
    /// Returns the hash of the kind that an on-demand call is for.
    pub(super) fn kind(&self) -> Option<u32> {
        self.kind.or_else(|| self.start.as_ref().map(|spec| kind_hash(&spec.kind)))
    }
}

/// The number of a call. Each node numbers its calls in increasing order.
pub type CallNo = u64;

/// A message from a caller to a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// A request.
    Ask {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
        /// The remaining timeout, in milliseconds.
        left_ms: u32,
        /// The latest run that has replied to the caller's node.
        seen: Option<RunMark>,
        /// The request.
        request: Request,
    },
    /// Drop this request unless a run has taken it.
    Withdraw {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
    },
    /// Acknowledges that requests were returned, and asks for [`Answer::Go`] to send again.
    Again {
        /// The child.
        to: Target,
    },
    /// The caller has abandoned all its other connections. Requests that are still in transit on them must not be executed.
    Anew,
    /// The call has ended, whether or not a run has its request. Or the caller has dropped its stream.
    GiveUp {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
    },
    /// A keepalive: the caller has received nothing for a while.
    Ping,
    /// Asks for [`Answer::Taken`] when this request no longer waits in an inbox.
    Track {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
    },
    /// The wire form of an `Ask` whose request has options.
    AskWith {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
        /// The remaining timeout, in milliseconds.
        left_ms: u32,
        /// The latest run that has replied to the caller's node.
        seen: Option<RunMark>,
        /// The request.
        request: Request,
        /// Its options.
        options: RequestOptions,
    },
    /// The subscriber has taken items, so the host may send more.
    Credit {
        /// The number of the call that opened the stream.
        call: CallNo,
        /// The cost of those items.
        bytes: u32,
    },
    /// Like `AskWith`, for an on-demand call.
    AskKind {
        /// The number of the call.
        call: CallNo,
        /// The child.
        to: Target,
        /// The remaining timeout, in milliseconds.
        left_ms: u32,
        /// The latest run that has replied to the caller's node.
        seen: Option<RunMark>,
        /// The request.
        request: Request,
        /// Its options.
        options: RequestOptions,
        /// The hash of the kind that the call is for.
        kind: u32,
    },
}

impl Question {
    /// Returns the form in which the message is sent.
    pub(super) fn into_wire(self) -> Self {
        match self {
            Question::Ask { call, to, left_ms, seen, mut request } if request.options != RequestOptions::default() => {
                let options = std::mem::take(&mut request.options);
                match options.kind {
                    Some(kind) => Question::AskKind { call, to, left_ms, seen, request, options, kind },
                    None => Question::AskWith { call, to, left_ms, seen, request, options },
                }
            }
            other => other,
        }
    }

    /// Reverses [`into_wire`](Self::into_wire).
    pub(super) fn into_received(self) -> Self {
        match self {
            Question::AskKind { call, to, left_ms, seen, request, options, kind } => {
                let options = RequestOptions { kind: Some(kind), ..options };
                Question::AskWith { call, to, left_ms, seen, request, options }.into_received()
            }
            Question::AskWith { call, to, left_ms, seen, request, mut options } => {
                // No correct peer sends more, and inboxes do not count it.
                if options.metadata.len() > METADATA_BYTES_MAX {
                    options.metadata = Metadata::default();
                }
                Question::Ask { call, to, left_ms, seen, request: Request { options, ..request } }
            }
            other => other,
        }
    }

    /// Returns the child that the message is about, if any.
    pub fn target(&self) -> Option<&Target> {
        match self {
            Question::Ask { to, .. }
            | Question::AskWith { to, .. }
            | Question::AskKind { to, .. }
            | Question::Withdraw { to, .. }
            | Question::Again { to }
            | Question::GiveUp { to, .. }
            | Question::Track { to, .. } => Some(to),
            Question::Anew | Question::Ping | Question::Credit { .. } => None,
        }
    }
}

/// A message from a host to a caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// A run has replied, or has taken a request that needs no reply.
    Replied {
        /// The number of the call.
        call: CallNo,
        /// The run that replied.
        run: RunMark,
        /// The encoded reply.
        body: Bytes,
    },
    /// No run has taken this request or will take it, so it may be sent again.
    Returned {
        /// The number of the call.
        call: CallNo,
        /// The reason.
        why: Returned,
    },
    /// The request has ended without a reply, and must not be sent again.
    Ended {
        /// The number of the call.
        call: CallNo,
        /// The reason.
        how: Ended,
    },
    /// The caller may send requests for this child again.
    Go {
        /// The child.
        to: Target,
    },
    /// The caller must send no new requests on this connection, because the host is leaving or has dropped the connection's key.
    Bye,
    /// A request that was relayed for a client has failed.
    Failed {
        /// The number of the call.
        call: CallNo,
        /// The error.
        error: CallError,
    },
    /// Answers a `Ping`, or shows unsolicited that a long upload is making progress.
    Pong,
    /// Answers a `Track`: no later request can overtake this one. Its final answer is sent separately.
    Taken {
        /// The number of the call.
        call: CallNo,
    },
    /// A run has answered a subscription with a stream. This ends the call.
    Opened {
        /// The number of the call.
        call: CallNo,
        /// The run.
        run: RunMark,
    },
    /// The next item of a stream.
    Item {
        /// The number of the call that opened the stream.
        call: CallNo,
        /// The encoded item.
        body: Bytes,
    },
    /// A stream has ended.
    StreamEnded {
        /// The number of the call that opened the stream.
        call: CallNo,
        /// `None` if the child has finished it.
        error: Option<StreamError>,
    },
}

impl Answer {
    /// Returns the answers by which a leaving node makes a client send a request to another node.
    pub fn ask_elsewhere(call: CallNo) -> [Answer; 2] {
        [Answer::Bye, Answer::Returned { call, why: Returned::AfterReturned }]
    }

    /// Returns the call for which this is the final answer, if any.
    pub(super) fn call(&self) -> Option<CallNo> {
        match self {
            Answer::Replied { call, .. }
            | Answer::Opened { call, .. }
            | Answer::Returned { call, .. }
            | Answer::Ended { call, .. }
            | Answer::Failed { call, .. } => Some(*call),
            Answer::Go { .. } | Answer::Bye | Answer::Pong | Answer::Taken { .. } => None,
            Answer::Item { .. } | Answer::StreamEnded { .. } => None,
        }
    }

    /// Returns the stream that this message continues, if any.
    pub(super) fn stream(&self) -> Option<CallNo> {
        match self {
            Answer::Item { call, .. } | Answer::StreamEnded { call, .. } => Some(*call),
            _ => None,
        }
    }
}

/// Why a request was returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Returned {
    /// The child has no inbox on this node: it runs elsewhere, is starting, or does not accept requests.
    NoInbox,
    /// This run has closed its inbox.
    Closed(Epoch),
    /// The inbox is full.
    Full,
    /// The local run is older than one that has replied, or the host does not know yet that the other run has ended.
    Behind,
    /// Earlier requests were returned, and this one must not overtake them.
    AfterReturned,
    /// Like `Full`, in a scope that has shedding off, so the caller must refuse nothing either.
    FullWithoutShedding,
}

/// How a request ended without a reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    /// It timed out before a run took it.
    TimeUp,
    /// The run does not handle requests with this name.
    Unknown,
    /// The run could not decode it.
    Unreadable(String),
    /// The run refused it.
    Refused(String),
    /// The run dropped it, and may have executed it.
    Dropped,
    /// The run panicked while handling it, and may have executed it.
    Crashed,
    /// The run replied, but the reply could not be sent.
    Unsent(String),
}

impl From<Ended> for CallError {
    fn from(how: Ended) -> Self {
        match how {
            Ended::TimeUp => Undelivered::NotTaken.into(),
            Ended::Unknown => Undelivered::UnknownRequest.into(),
            Ended::Unreadable(why) => Undelivered::Unreadable(why.into()).into(),
            Ended::Refused(why) => Undelivered::Refused(why.into()).into(),
            Ended::Dropped => InDoubt::Dropped.into(),
            Ended::Crashed => InDoubt::Crashed.into(),
            Ended::Unsent(why) => InDoubt::Unsent(why.into()).into(),
        }
    }
}
