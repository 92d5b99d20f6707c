//! The errors of streaming replies.
//!
//! [`StreamError`] is sent between nodes, so add new variants at the end.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::status::reasons::StopReason;

/// The reason why a stream has ended before the child finished it. The items before it arrived in order and without a gap. Items that the
/// child sent after the last of them are lost.
///
/// # Example
/// ```
/// use haulout::StreamError;
///
/// assert!(StreamError::Moved.is_temporary()); // subscribe again, from the last item that arrived
/// assert!(!StreamError::Terminated.is_temporary());
/// ```
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamError {
    /// The child is moving to another node, or its node is leaving.
    #[error("the child has moved: subscribe again")]
    Moved,
    /// The child was terminated.
    #[error("the child was terminated")]
    Terminated,
    /// The run was stopped for this other reason, such as an update.
    #[error("the child was stopped ({0}): subscribe again")]
    Stopped(Arc<str>),
    /// The child panicked or returned an error.
    #[error("the child has crashed: subscribe again")]
    Crashed,
    /// The connection ended: the child's node died or became unreachable, the caller's own node or a client's node left, or the
    /// connection's key was removed.
    #[error("the connection to the child's node was lost: subscribe again")]
    Lost,
    /// The child dropped the stream without finishing it, for example because this subscriber was too slow.
    #[error("the child dropped the stream without finishing it: subscribe again")]
    Dropped,
    /// The child ended the stream with this error.
    #[error("the child ended the stream with an error: {0}")]
    Failed(Arc<str>),
    /// An item exceeds the size limit of the child's node, or cannot be serialized.
    #[error("the child could not send an item: {0}")]
    Unsent(Arc<str>),
    /// An item cannot be deserialized, because its type changed between versions of the service.
    #[error("cannot deserialize an item: {0}")]
    Unreadable(Arc<str>),
}

impl StreamError {
    /// Whether subscribing again can help. It cannot if the child was terminated, if it ended the stream with an error, or if an item could
    /// not be encoded or decoded.
    pub fn is_temporary(&self) -> bool {
        use StreamError::*;
        match self {
            Moved | Stopped(_) | Crashed | Lost | Dropped => true,
            Terminated | Failed(_) | Unsent(_) | Unreadable(_) => false,
        }
    }
}

impl From<StopReason> for StreamError {
    /// Returns the error for the streams of a run that is stopped for this reason.
    fn from(reason: StopReason) -> Self {
        match reason {
            StopReason::Moved { .. } | StopReason::Leaving { .. } => StreamError::Moved,
            StopReason::Terminated => StreamError::Terminated,
            other => StreamError::Stopped(other.to_string().into()),
        }
    }
}

/// The error returned when a child's item was not added to a stream.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendItemError {
    /// The subscriber has not taken enough of the earlier items, or too much is queued for its node. The stream is still open: send the
    /// item again later, or drop the stream.
    #[error(
        "the subscriber is too slow or the queue to its node is full, so the item was not sent: send it later, or drop the stream"
    )]
    Full,
    /// The subscriber is gone, or the run is over. Drop the stream.
    #[error("the stream is closed, so the item was not sent: drop the stream")]
    Closed,
    /// The item cannot be serialized or is too large. The stream has ended with [`StreamError::Unsent`].
    #[error("the item was not sent, and the stream has ended: {0}")]
    Unwritable(Arc<str>),
}
