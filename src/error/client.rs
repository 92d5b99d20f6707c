//! The errors of clients and of watches.

use std::sync::Arc;

use thiserror::Error;

use super::causes::Unsent;
use super::{CallError, InDoubt, SpecError, StartNodeError, Unavailable, Undelivered};
use crate::debug_with_message::debug_with_message;
use crate::spec::Spec;

/// The error returned when a client cannot connect. No resources are left behind.
#[derive(Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The configuration or its keys are invalid, for the same reasons as for a node.
    #[error(transparent)]
    Setup(#[from] StartNodeError),
    /// No seed accepted the client. The message lists each seed and its error. If the cluster is still starting, retry.
    #[error("no node accepts this client: {0}")]
    NoNode(Arc<str>),
}

debug_with_message!(ConnectError: NoNode; wraps Setup);

/// The error returned when a client fails to start, update, terminate or list children.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientError {
    /// A child with this id already exists with a different spec. Nothing was changed. Update the child, or terminate it first.
    #[error(
        "child is already started with a different spec (kind {}): replace it with update_child, or terminate it first",
        existing.kind
    )]
    AlreadyStarted {
        /// The spec of the existing child.
        existing: Box<Spec>,
    },
    /// No child with this id is known. Nothing was changed.
    #[error("no child with this id is known")]
    NotFound,
    /// The node refused the request, for example because the scope or a group is full. Nothing was changed. The message gives the remedy.
    #[error("the node refused the request: {0}")]
    Refused(Arc<str>),
    /// No node accepted this client. The message lists each seed and its error. The client keeps reconnecting, so retry the request.
    #[error("no node accepts this client: {0}")]
    NoNode(Arc<str>),
    /// The node died or did not answer in time, and may have executed the request. These requests are idempotent, so retry.
    #[error("the node did not answer and may have executed the request: it is safe to retry")]
    Unanswered,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The change is in effect, but the scope's store has not confirmed it. The node keeps trying, and it is safe to retry. If the store
    /// failed before anything was changed, the error is [`Refused`](Self::Refused).
    #[error("the change is in effect but not yet durable, because the store failed: {0}")]
    NotDurable(Arc<str>),
}

debug_with_message!(ClientError: AlreadyStarted, NotFound, Refused, NoNode, Unanswered, NotDurable; wraps Spec);

impl ClientError {
    /// Converts the error of a call that was addressed to the node itself.
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "clients need the runtime"))]
    pub(crate) fn of(error: CallError) -> Self {
        match error {
            CallError::Undelivered(Undelivered::NoNode(why)) => ClientError::NoNode(why),
            CallError::Undelivered(Undelivered::Refused(why)) => ClientError::Refused(why),
            CallError::Undelivered(Undelivered::Unreadable(why)) | CallError::InDoubt(InDoubt::Unreadable(why)) => {
                ClientError::Refused(format!("it runs a different version of haulout than this client ({why})").into())
            }
            CallError::Undelivered(Undelivered::UnknownRequest) => {
                ClientError::Refused("it runs an older version of haulout, which lacks this command".into())
            }
            CallError::InDoubt(InDoubt::Unsent(why)) => match Unsent::decode(&why) {
                Unsent::NotDurable(why) => ClientError::NotDurable(why.into()),
                _ => ClientError::Unanswered,
            },
            CallError::Undelivered(_) | CallError::InDoubt(_) => ClientError::Unanswered,
        }
    }
}

/// The error returned when a child cannot be watched at the moment. The child is not affected, and the watch can be polled again.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchError {
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The handle's node has left, or has not been admitted to its cluster.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The handle's client found no node for 5 s, or was refused.
    #[error(transparent)]
    Client(#[from] ClientError),
}
