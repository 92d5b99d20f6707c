//! What a node reports about the store of a scope. Plain data.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::error::StoreError;

/// The state of a scope's store, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreStatus {
    /// The node has not settled in the scope yet, and nothing is wrong.
    Starting,
    /// The store answers, every member uses it and it has the children from before it was added, so all of its guarantees hold.
    Durable,
    /// Some members have no store, as during the deploy that adds it. Commands given to them are not durable when they return.
    Partial {
        /// The name of one such member.
        without: Arc<str>,
    },
    /// Every member uses the store now, but it has not confirmed the changes of those that had none. This follows `Partial`, and
    /// lasts for one comparison of all children.
    Backfilling,
    /// Requests to the store have been failing for at least a second. That may be only loads or saves, while the lease is still renewed.
    Failing(StoreError),
    /// The store shows that a cluster is running, but this node cannot reach it. It runs nothing rather than begin a second one.
    ClusterUnreachable {
        /// The name of a node of that cluster.
        node: Arc<str>,
        /// The address that it advertises.
        addr: SocketAddr,
    },
    /// A member uses a different store. This node does not settle in the scope or, if it has, no longer uses its store.
    OtherStore {
        /// The name of that member.
        node: Arc<str>,
    },
    /// A member has been writing to another server than this node for at least 10 s, such as a copy of the database. Only the nodes on
    /// the server of the oldest member go on committing, and a new node does not settle on another server. See
    /// [`manual::failovers`](crate::manual::failovers#when-nodes-use-different-servers).
    OtherServer {
        /// The name of one such member.
        node: Arc<str>,
    },
}

impl fmt::Display for StoreStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreStatus::Starting => f.write_str("the node is starting"),
            StoreStatus::Durable => f.write_str("every member uses the store"),
            StoreStatus::Partial { without } => write!(f, "{without} has no store, so changes are not durable yet"),
            StoreStatus::Backfilling => f.write_str("the existing children are being copied into the store"),
            StoreStatus::Failing(error) => error.fmt(f),
            StoreStatus::ClusterUnreachable { node, addr } => write!(
                f,
                "{node} uses this store but cannot be reached at {addr}: check its advertised address, the keys and the firewall"
            ),
            StoreStatus::OtherStore { node } => {
                write!(f, "{node} uses a different store: give all nodes the same database and schema")
            }
            StoreStatus::OtherServer { node } => write!(
                f,
                "{node} writes to another database server, so the nodes on one of the two commit nothing: stop one server, and restart \
                 its nodes"
            ),
        }
    }
}
