//! The error of the readiness check for rolling updates.

use std::sync::Arc;

use thiserror::Error;

use super::Unavailable;
use crate::debug_with_message::debug_with_message;
use crate::spec::Kind;

/// The error returned by `Supervisor::ready_for_rollout`. The check changes no child, and may succeed later.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum RolloutError {
    /// This node's version of the service can't start a kind that an older version runs. The children stay on the older nodes. Roll
    /// back, or deploy a fix.
    #[error(
        "this version can't start the kind {kind}, which an older one runs: roll back or deploy a fix; on {node}: {}",
        error.as_deref().unwrap_or("see its log")
    )]
    #[non_exhaustive]
    CannotStart {
        /// The kind.
        kind: Kind,
        /// A node of this version on which it has failed.
        node: Arc<str>,
        /// The last error of one of its children, if that is known.
        error: Option<Arc<str>>,
    },
    /// The node is not ready at all, for the same reason for which `Supervisor::ready` fails.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

debug_with_message!(RolloutError: CannotStart; wraps Unavailable);
