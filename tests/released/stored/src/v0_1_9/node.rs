//! The node that has written the dumps, and that reads them.

use std::time::Duration;

use haulout::{Config, Node, Store, Supervisor};

use super::jobs::{self, Attempts, Ledger};
use crate::waiting::LONG;

pub const CLUSTER: &str = "haulout";
/// The scope of the jobs. It has no actors, because the jobs would then follow the clock of the database and not that of the node.
pub const SCOPE: &str = "office";

pub async fn start(store: &Store, ledger: Ledger, attempts: &Attempts) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let scope = node.scope(SCOPE).store(store.clone());
    let supervisor = jobs::declare(scope, ledger, attempts).join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}
