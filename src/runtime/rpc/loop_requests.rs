//! The requests with which handles and connections reach the protocol loop.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::error::{CallError, Unavailable};
use crate::proto::rpc::Target;
use crate::proto::{Command, ConnId, Epoch, InstanceId, Node, Reply, RequestId, RunId};

/// Code that runs on the protocol loop. Its argument is the driver, whose type only the layers above know.
type Action = Box<dyn FnOnce(&mut dyn Any) + Send>;

/// A request from a handle to the protocol loop.
pub(crate) enum LoopRequest {
    /// A command and the channel for its reply. A command that is still waiting at its timeout is cancelled.
    Command {
        request: RequestId,
        command: Box<Command>,
        timeout: Option<Duration>,
        by: Option<Arc<str>>,
        reply: oneshot::Sender<Reply>,
    },
    /// Cancels a request whose caller has stopped waiting.
    Cancel(RequestId),
    /// Reads the state machine for a handle that found it locked.
    Read(Box<dyn FnOnce(&Node) + Send>),
    /// Uses another part of the loop.
    Access(Action),
    /// Opens a connection for calls to this member.
    Dial(InstanceId),
    /// A connection for calls has closed.
    ConnectionEnded(ConnId),
    /// A local child must restart with an epoch higher than this one.
    Outrun(Target, Epoch),
    /// Watched runs have come into use.
    Used,
    /// A connection to this member has been silent.
    CheckCalls(InstanceId, ConnId),
    /// The connections of this member are being served. Contains the token of its check.
    ConfirmCalls(InstanceId, u64),
    /// The `init` of a run is waiting for a child.
    Dependency(RunId, Target),
    /// The `init` of a run begins to wait for this shared rate, or with `None` ends such a wait.
    InitWait(RunId, Option<std::sync::Arc<str>>),
    /// A wake call has ended.
    Woken(Target, Result<(), CallError>),
}

/// Handles a reply of the wrong type. That is a bug, but it must not panic in the user's process.
pub(crate) fn unexpected(reply: Reply) -> Unavailable {
    debug_assert!(false, "unexpected reply {reply:?}");
    tracing::error!(target: crate::logging::target::NODE, ?reply, "bug: a call got the reply of another call; report it");
    Unavailable::NodeGone
}
