//! Why a client has not got what it asked for, and why a child can't be watched.

use std::sync::Arc;

use thiserror::Error;

use super::{CallError, InDoubt, SpecError, StartNodeError, Unavailable, Undelivered};
use crate::spec::Spec;

/// A client that could not connect. Nothing is left behind.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The configuration or its keys can't be used, as they could not for a node.
    #[error(transparent)]
    Setup(#[from] StartNodeError),
    /// No seed has let it in. The text names each one, and what is wrong with it. If the cluster is just starting, connect again.
    #[error("no node lets this client in: {0}")]
    NoNode(Arc<str>),
}

/// A start, update, terminate or listing of a client that has failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientError {
    /// A child with this id is live with another spec. Nothing changed. Update it, or terminate it first.
    #[error("child is already started with another spec (kind {}): replace it with update_child, or terminate it first", existing.kind)]
    AlreadyStarted {
        /// The spec of the live child.
        existing: Box<Spec>,
    },
    /// No child with this id is known. Nothing changed.
    #[error("no child with this id is known")]
    NotFound,
    /// The node has refused, because the scope or a group is full for instance. Nothing changed; the text says what to do.
    #[error("the node has refused: {0}")]
    Refused(Arc<str>),
    /// No node has let this client in. The text names each seed, and what is wrong with it. Ask again: the client goes on trying.
    #[error("no node lets this client in: {0}")]
    NoNode(Arc<str>),
    /// The node has died or has not answered in time, and may have done what was asked. Ask again: doing it twice does no harm.
    #[error("the node has not answered, and may have done it: ask again")]
    Unanswered,
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

impl ClientError {
    /// What it means if a call fails that was for the node itself.
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "clients need the runtime"))]
    pub(crate) fn of(error: CallError) -> Self {
        match error {
            CallError::Undelivered(Undelivered::NoNode(why)) => ClientError::NoNode(why),
            CallError::Undelivered(Undelivered::Refused(why)) => ClientError::Refused(why),
            CallError::Undelivered(Undelivered::Unreadable(why)) | CallError::InDoubt(InDoubt::Unreadable(why)) => {
                ClientError::Refused(format!("it has another version of haulout than this client ({why})").into())
            }
            CallError::Undelivered(_) | CallError::InDoubt(_) => ClientError::Unanswered,
        }
    }
}

/// A child that can't be watched at the moment. The child itself is not affected, and the watch may be asked again.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchError {
    /// The id is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The node of the handle has left, or is not let into its cluster.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The client of the handle has found no node for 5 s, or was refused.
    #[error(transparent)]
    Client(#[from] ClientError),
}
