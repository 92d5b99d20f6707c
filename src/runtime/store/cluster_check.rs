//! Keeps a node with a new or mistyped cluster name from starting with empty data.
//!
//! A store keeps everything under the name of the cluster. So before a node's first request, a back end looks whether the node's cluster
//! lacks the scope while another cluster has a scope of the same name. The node's cluster may then be that other cluster under a new name.
//!
//! Data in its other scopes does not rule that out, because the misnamed node itself may have written the data, in a scope that its release
//! has added. But such a scope is younger than those of the old name. So only data in an *older* scope shows a cluster of its own. That
//! lets clusters which share a store add the same scope one after the other, and lets the old name return after a refused start. Scopes are
//! numbered in the order of their creation, and are never deleted.
//!
//! - **M7** Each request of a node first checks that its cluster has this scope, or that no other cluster has this scope, or that its
//!   cluster has a child or a slot in a scope that is older than all scopes of this name. The check ends when it has passed once. Without
//!   this rule, a node with another cluster name begins with empty data.

use std::sync::atomic::{AtomicBool, Ordering};

use super::ScopeName;
use crate::error::StoreError;

/// Whether the check of a scope has yet to pass. It does not count when two names are compared.
#[derive(Debug, Default)]
pub(crate) struct ClusterCheck(AtomicBool);

impl ClusterCheck {
    pub(super) fn new(is_due: bool) -> Self {
        ClusterCheck(AtomicBool::new(is_due))
    }
}

impl PartialEq for ClusterCheck {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ClusterCheck {}

#[cfg_attr(
    not(any(feature = "postgres-no-provider", feature = "sqlite")),
    allow(dead_code, reason = "only back ends check")
)]
impl ScopeName {
    pub(crate) fn needs_cluster_check(&self) -> bool {
        self.check.0.load(Ordering::Relaxed)
    }

    /// Judges the cluster that the back end has found. That is this cluster if it has this scope. Otherwise it is the cluster of the oldest
    /// scope that either has this name, or belongs to this cluster and has data.
    pub(crate) fn check_cluster(&self, found: Option<&[u8]>) -> Result<(), StoreError> {
        if let Some(other) = found.filter(|found| *found != self.cluster.as_bytes()) {
            let other = String::from_utf8_lossy(other).into();
            return Err(StoreError::OtherCluster { own: (*self.cluster).into(), other });
        }
        self.check.0.store(false, Ordering::Relaxed);
        Ok(())
    }
}
