//! The node that has written the dumps, and that reads them.

use std::time::Duration;

use haulout::rates::RateLimit;
use haulout::{BoxError, ChildContext, Config, Node, Store, Supervisor};

use super::rows::{self, Table};
use super::singleton;
use crate::waiting::{LONG, until};

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "app";
pub const RATE: &str = "provider";
/// Longer than any test, so that after a successful listing only a refresh causes another.
const LIST_INTERVAL: Duration = Duration::from_secs(3_600);

pub async fn start(store: &Store, table: &Table) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let table = table.clone();
    let list = move || table.clone().list();

    let scope = node.scope(SCOPE).store(store.clone()).shared_rate(RATE, RateLimit::new(10, Duration::from_secs(1)));
    let scope = scope.singleton(singleton::ID, singleton::clean);
    let scope = scope.child_per_row(rows::LIST, LIST_INTERVAL, list, rows::follow);
    let supervisor = scope.join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

/// Appends a line to the saved state of a child, and waits for its stop signal. So the state has one line for each run.
pub async fn record_run(ctx: ChildContext, line: String) -> Result<(), BoxError> {
    let mut runs: Vec<String> = ctx.load().await?.unwrap_or_default();
    runs.push(line);
    ctx.save(&runs).await?;
    ctx.stopping().await;
    Ok(())
}

pub async fn runs(store: &Store, id: &str) -> Vec<String> {
    let state = store.saved_states(CLUSTER, SCOPE).get(id).await.unwrap();
    state.map(|state| state.decode().unwrap()).unwrap_or_default()
}

pub async fn await_runs(store: &Store, id: &str, lines: &[&str]) {
    until(&format!("{id} has run with {lines:?}"), async || runs(store, id).await == lines).await;
}
