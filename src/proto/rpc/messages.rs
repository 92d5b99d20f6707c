//! What callers and the nodes of their children tell each other, on streams of their own.
//!
//! New variants go to the end of their enum: whoever does not know one passes over it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::{CallError, InDoubt, Undelivered};
use crate::proto::crdt::{ChildKey, Key};
use crate::proto::{Dot, Epoch, InstanceId, ScopeId};
use crate::spec::{ChildId, NAME_BYTES_MAX};

/// A child as callers name it. Ordered by the hash of its id first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    key: ChildKey,
    scope: ScopeId,
}

impl Target {
    /// The child of this id in a scope.
    pub fn new(scope: ScopeId, id: ChildId) -> Self {
        Target { key: ChildKey::new(id), scope }
    }

    /// Its scope.
    pub fn scope(&self) -> ScopeId {
        self.scope
    }

    /// Its id.
    pub fn id(&self) -> &ChildId {
        self.key.id()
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

/// One run of a child, as it can be compared with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunMark {
    /// The write that began its life. An epoch alone does not tell lives apart: births fall while members live.
    pub life: Dot,
    /// Its epoch.
    pub epoch: Epoch,
}

impl RunMark {
    /// Stands in replies that come from no run of a child.
    pub const NONE: RunMark =
        RunMark { life: Dot { writer: InstanceId::LOWEST, n: 0 }, epoch: Epoch { birth: 0, run: 0 } };

    /// Whether both are of one life. A node that writes the record of a child in another form gives it another dot.
    pub fn is_of_life_of(&self, other: &RunMark) -> bool {
        self.life == other.life || self.epoch.birth == other.epoch.birth && self.epoch.birth != 0
    }
}

/// What a node knows about the run that a caller has last had a reply from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkState {
    /// The node can't be asked at the moment.
    Unsure,
    /// It has never heard of that run: its state lags, or the run belonged to an earlier cluster.
    Unknown,
    /// The run belongs to a life that has ended.
    Over,
    /// It belongs to the current life, in which this is its mark.
    Live(RunMark),
}

/// The name of a request, by which a child tells what is asked of it: 1 to 255 bytes of text. Most take no memory of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestName(ChildId);

impl RequestName {
    /// `None` unless it has as many bytes as a name may have.
    pub fn new(name: &str) -> Option<Self> {
        ChildId::new(name).ok().map(RequestName)
    }

    /// The most bytes that a name may have.
    pub const BYTES_MAX: usize = NAME_BYTES_MAX;

    /// Its bytes, which are text if an honest node has sent them.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

/// What is asked of a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// What.
    pub name: RequestName,
    /// With which arguments.
    pub body: Bytes,
    /// Whether a reply is awaited, or only that a run has taken it.
    pub wants_reply: bool,
}

/// The number of a call: unique for the node that makes it, and higher than that of every call that it made before.
pub type CallNo = u64;

/// From who calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// A request.
    Ask {
        /// Its number.
        call: CallNo,
        /// To whom.
        to: Target,
        /// For how many milliseconds somebody waits for it.
        left_ms: u32,
        /// The latest run that has replied to this node.
        seen: Option<RunMark>,
        /// What.
        request: Request,
    },
    /// Nobody waits for this request any more.
    Withdraw {
        /// Which one.
        call: CallNo,
        /// To whom it was.
        to: Target,
    },
    /// It was heard that requests came back; those that follow are new. May they come?
    Again {
        /// To whom they are.
        to: Target,
    },
    /// Every other stream of this node is over: what is still on its way there is not to be carried out.
    Anew,
    /// The call has ended, whether or not a run has its request. That matters only to a node that has passed it on.
    GiveUp {
        /// Which one.
        call: CallNo,
        /// To whom it was.
        to: Target,
    },
    /// A keepalive: the caller has received nothing for a while.
    Ping,
    /// Asks for [`Answer::Taken`] when this request no longer waits in an inbox. Only to peers with `Ability::CallChecks`.
    Track {
        /// Which request.
        call: CallNo,
        /// Its child.
        to: Target,
    },
}

impl Question {
    /// The child that it is about, if any.
    pub fn target(&self) -> Option<&Target> {
        match self {
            Question::Ask { to, .. }
            | Question::Withdraw { to, .. }
            | Question::Again { to }
            | Question::GiveUp { to, .. }
            | Question::Track { to, .. } => Some(to),
            Question::Anew | Question::Ping => None,
        }
    }
}

/// From the node of a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// A run has replied, or taken what wants no reply.
    Replied {
        /// To which request.
        call: CallNo,
        /// Which run.
        run: RunMark,
        /// What.
        body: Bytes,
    },
    /// No run has got this request or will get it: it may be sent again.
    Returned {
        /// Which one.
        call: CallNo,
        /// Why.
        why: Returned,
    },
    /// A run got this request, and it has ended without a reply.
    Ended {
        /// Which one.
        call: CallNo,
        /// How.
        how: Ended,
    },
    /// Requests for this child may come again.
    Go {
        /// For which one.
        to: Target,
    },
    /// Nothing more is to be asked on this stream: its node leaves, or has dropped its key.
    Bye,
    /// A request of a client that was passed on has brought no reply.
    Failed {
        /// Which one.
        call: CallNo,
        /// Why.
        error: CallError,
    },
    /// To a `Ping`, or unasked to show that a long upload makes progress.
    Pong,
    /// To a `Track`: no later request can overtake this one. Its final answer is sent separately.
    Taken {
        /// Which request.
        call: CallNo,
    },
}

impl Answer {
    /// What a node that leaves says to a client, so that it sends a request to another node.
    pub fn ask_elsewhere(call: CallNo) -> [Answer; 2] {
        [Answer::Bye, Answer::Returned { call, why: Returned::Behindhand }]
    }

    /// The request whose final answer it is, if any.
    pub(super) fn call(&self) -> Option<CallNo> {
        match self {
            Answer::Replied { call, .. }
            | Answer::Returned { call, .. }
            | Answer::Ended { call, .. }
            | Answer::Failed { call, .. } => Some(*call),
            Answer::Go { .. } | Answer::Bye | Answer::Pong | Answer::Taken { .. } => None,
        }
    }
}

/// Why a request comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Returned {
    /// Nobody takes requests for the child here, now: it runs elsewhere, is starting, or never looks.
    NoInbox,
    /// This run takes no more.
    Closed(Epoch),
    /// Its inbox is full.
    Full,
    /// The run here is older than one that has replied, or its node has yet to hear that the other one is over.
    Behind,
    /// Others came back before it, and it must not overtake them.
    Behindhand,
}

/// How a request has ended that a run got, or that nobody will get any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    /// Nobody has got it, and its time is up.
    TimeUp,
    /// The run does not take such requests.
    Unknown,
    /// The run could not read it.
    Unreadable(String),
    /// The run has refused it.
    Refused(String),
    /// The run has dropped it, and may have carried it out.
    Dropped,
    /// The run has panicked over it, and may have carried it out.
    Crashed,
    /// The run has replied, and the reply could not be sent.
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
