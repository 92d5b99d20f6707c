//! What 0.1.9 has stored: the progress of periodic jobs, and the errors of a cancelled task and of a task that only quotes that error.

pub mod jobs;
pub mod node;
mod task_errors;

use haulout::{Store, StoreStatus};

use self::jobs::{Attempts, Ledger};
use self::node::CLUSTER;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.1.9", cluster: CLUSTER, functions: 97, dump: Release::read_dump };

/// Needs a clock that starts at [`jobs::START`].
pub async fn fill(url: &str) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = node::start(&store, Ledger::Down, &Attempts::default()).await;
    jobs::fill(&supervisor, &store).await;
    task_errors::fill(supervisor.node(), &store).await;
    supervisor.node().leave().await.unwrap();
    check_stored(&store).await;
}

async fn check_stored(store: &Store) {
    jobs::check_stored(store).await;
    task_errors::check_stored(store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;

    let attempts = Attempts::default();
    let supervisor = node::start(&store, Ledger::Up, &attempts).await;
    jobs::check_with_a_node(&supervisor, &store, &attempts).await;
    task_errors::check_with_a_node(supervisor.node(), &store).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
