//! The errors of operators' requests.

use std::sync::Arc;

use thiserror::Error;

use super::{DurabilityError, SpecError, Unavailable};

/// How many members or kinds an error names.
const NAMED_MAX: usize = 20;

/// The error returned by the [operators' methods](crate::admin) of a supervisor or a client. Only `Unanswered` and `NotDurable` may have
/// changed anything.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminError {
    /// No child with this id is known.
    #[error("no child with this id is known")]
    NotFound,
    /// No live member of the scope has this name.
    #[error("no member is named {name}: the members are {members}")]
    UnknownNode {
        /// The name.
        name: Arc<str>,
        /// The names of the members, separated by commas. A long list is cut, and ends with how many are left out.
        members: Arc<str>,
    },
    /// The node that has to answer runs a release of haulout before the previous one.
    #[error("{node} is too old to answer: upgrade haulout on that node")]
    TooOld {
        /// The name of the node.
        node: Arc<str>,
    },
    /// A node did not answer in time, or died. It may have carried out the request. Only a restart and a manual run have an effect if they
    /// are repeated.
    #[error("{node} did not answer, and may have carried out the request: try again")]
    Unanswered {
        /// The name of the node.
        node: Arc<str>,
    },
    /// A node has refused the request, for this reason.
    #[error("{0}")]
    Refused(Arc<str>),
    /// No node accepts this client. The message lists each seed and its error. The client keeps reconnecting, so retry the request.
    #[error("no node accepts this client: {0}")]
    NoNode(Arc<str>),
    /// The supervisor's own node is gone.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The id or the kind is empty or too long.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// A suspend or a resume is in effect, but would be lost if all nodes stopped now. The node keeps trying to store it. Contains the error
    /// of the store.
    #[error("the change is in effect but not yet durable, because the store failed: {0}")]
    NotDurable(Arc<str>),
}

impl AdminError {
    pub(crate) fn unknown_node(name: &str, members: impl Iterator<Item = Arc<str>>) -> Self {
        let members = Vec::from_iter(members);
        AdminError::UnknownNode {
            name: name.into(),
            members: listed(members.iter().map(|name| &**name).collect()).into(),
        }
    }
}

impl From<DurabilityError> for AdminError {
    fn from(error: DurabilityError) -> Self {
        match error {
            DurabilityError::NotApplied(_) => AdminError::Refused(error.to_string().into()),
            DurabilityError::NotDurable(cause) => AdminError::NotDurable(cause.to_string().into()),
        }
    }
}

/// Joins names for an error, and cuts a long list.
pub(crate) fn listed(names: Vec<&str>) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{}, and {} more", first.join(", "), rest.len()),
        _ if names.is_empty() => "none".into(),
        _ => names.join(", "),
    }
}
