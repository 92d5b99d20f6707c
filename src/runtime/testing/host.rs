//! What a service gets from the machine on which a test starts it.

use std::net::SocketAddr;
use std::sync::Arc;

use super::world::HostId;
use super::world::network::{CLUSTER_NAME, PORT, ip_of};
use crate::config::Config;
use crate::error::StartNodeError;
use crate::runtime::api::node::Node;
use crate::runtime::api::scope_builder::ScopeBuilder;
use crate::runtime::store::Store;

/// The simulated machine on which [`Cluster::start`](super::Cluster::start) runs a service. It supplies what the service would read from
/// its environment.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use haulout::{BoxError, Config, Node, Supervisor, testing::Host};
///
/// async fn service(host: Host) -> Result<Supervisor, BoxError> {
///     let config = Config { leave_timeout: Duration::from_secs(30), ..host.config() };
///     let node = Node::builder(config).start().await?;
///     Ok(node.scope("bank").store(host.store()).join().await?)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Host {
    pub(super) id: HostId,
    pub(super) name: Arc<str>,
    pub(super) store: Store,
}

impl Host {
    /// Returns the name of the node: `node-1` for the first of a run, and so on. A restart keeps it, and a deploy uses new ones.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the default configuration, with this host's `name` and `bind`, and `seeds` that resolve to all nodes.
    pub fn config(&self) -> Config {
        Config { name: Some(self.name().into()), bind: SocketAddr::new(ip_of(self.id), PORT), ..shared_config() }
    }

    /// Returns this process's connection to the cluster's [store in memory](super::TestStore).
    pub fn store(&self) -> Store {
        self.store.clone()
    }

    /// Starts a node with [`config`](Self::config), and returns the builder of a scope that has the [`store`](Self::store). For a second
    /// scope, use [`Supervisor::node`](crate::Supervisor::node).
    ///
    /// # Errors
    /// [`StartNodeError::AddressInUse`] if this process has a node already.
    pub async fn scope(&self, name: &str) -> Result<ScopeBuilder, StartNodeError> {
        Ok(Node::builder(self.config()).start().await?.scope(name).store(self.store()))
    }
}

/// Returns what the configurations of nodes and clients have in common.
pub(super) fn shared_config() -> Config {
    Config { seeds: vec![format!("{CLUSTER_NAME}:{PORT}")], ..Config::default() }
}
