//! Keeps a node with a new or mistyped cluster name from starting with empty data.
//!
//! A store keeps everything under the name of the cluster. So before a node's first request, a back end looks whether the node's cluster is
//! new to the store while another cluster has a scope of the same name. Another scope without children or states does not make a cluster
//! known, because the misnamed node itself may just have joined that scope.
//!
//! - **M7** Each request of a node first checks that its cluster has this scope or any child or slot in the store, or that no other cluster
//!   has this scope. The check ends when it has passed once. Without this rule, a node with another cluster name begins with empty data.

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

    /// Judges what the store has: this cluster if it has this scope or any data, or else another cluster that has this scope.
    pub(crate) fn check_cluster(&self, found: Option<&[u8]>) -> Result<(), StoreError> {
        if let Some(other) = found.filter(|found| *found != self.cluster.as_bytes()) {
            let other = String::from_utf8_lossy(other).into();
            return Err(StoreError::OtherCluster { own: (*self.cluster).into(), other });
        }
        self.check.0.store(false, Ordering::Relaxed);
        Ok(())
    }
}
