//! The error of shared rates.

use std::sync::Arc;

use thiserror::Error;

use super::{CallError, Unavailable};

/// The error returned by a `SharedRate`. No permit was used.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum RateError {
    /// This node has not declared a rate with this name.
    #[error("this node has not declared the rate {0:?}: call ScopeBuilder::shared_rate, or correct the name")]
    Undeclared(Arc<str>),
    /// The child whose `init` waits was told to stop. Return this error, which does not count as a failure.
    #[error("the child was told to stop while its init waited for a permit")]
    Stopping,
    /// This node has left, or it is leaving and so are all others that declare the rate.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The other nodes may not know of a hold. It applies on this node, and to them once this node next asks for a permit.
    #[error("the rate is held on this node, but perhaps not yet on the others: {0}")]
    HoldUnconfirmed(CallError),
}
