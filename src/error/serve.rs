//! The error of serving a scope until the process is asked to stop.

use std::io;

use thiserror::Error;

use super::{JoinScopeError, LeaveError, Unavailable};
use crate::debug_with_message::debug_with_message;

/// The error returned by `ScopeBuilder::serve`. The node has left, unless [`LeaveError::StillRunning`] says otherwise.
#[derive(Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The operating system has refused a handler for the shutdown signal. Check the resource limits of the process.
    #[error("cannot listen for the shutdown signal: {0}; check the resource limits of this process")]
    Signal(#[source] io::Error),
    /// The scope could not be joined.
    #[error(transparent)]
    Join(#[from] JoinScopeError),
    /// The node did not become ready, for example because the cluster refuses it, or its protocol loop has ended unexpectedly.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The leave did not complete cleanly.
    #[error(transparent)]
    Leave(#[from] LeaveError),
}

debug_with_message!(ServeError: Signal; wraps Join, Unavailable, Leave);
