//! The nodes that have written the dumps, and that read them. Each subject has its own scope.

use std::time::{Duration, SystemTime};

use haulout::{Config, Node, ScopeBuilder, Store, StoreStatus, Supervisor};

use crate::waiting::LONG;

pub(super) const CLUSTER: &str = "haulout";

/// Returns 2096-10-02 07:06:40 UTC.
pub(super) fn future() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000)
}

/// Starts a node with one scope, to which `declare` adds the kinds.
pub(super) async fn start(
    store: &Store,
    scope: &str,
    declare: impl FnOnce(ScopeBuilder) -> ScopeBuilder,
) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let supervisor = declare(node.scope(scope).store(store.clone())).join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

pub async fn leave(supervisor: Supervisor) {
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
