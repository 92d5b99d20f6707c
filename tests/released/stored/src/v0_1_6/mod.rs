//! What 0.1.6 has stored: paused and ordered tasks, an erasure, and deeply nested values.

mod deep_values;
pub mod erasure;
pub mod feeds;
pub mod held_tasks;
pub mod node;
mod trees;

use haulout::{Store, StoreStatus};

use self::feeds::Printer;
use self::node::CLUSTER;
use self::trees::{HEIGHT, Inspect, Nursery, Tree};
use crate::release::{Database, Release};
use crate::waiting::LONG;

pub const RELEASE: Release = Release { version: "0.1.6", cluster: CLUSTER, functions: 97, dump };

fn dump(release: &Release, database: Database) -> String {
    let dump = release.read_dump(database);
    // Without the mark, the check that listings and exports leave it out would prove nothing.
    assert!(dump.contains(erasure::MARK));
    dump
}

pub async fn fill(url: &str) {
    let store = Store::connect(url).await.unwrap();
    held_tasks::create_idle_feed(&store).await;

    let supervisor = node::start(&store, Printer::Down).await;
    held_tasks::fill(&supervisor, &store).await;
    deep_values::fill(&supervisor, &store).await;
    erasure::fill(&supervisor).await;
    supervisor.node().leave().await.unwrap();

    deep_values::leave_unmoved_messages(url).await;
    check_stored(&store).await;
}

async fn check_stored(store: &Store) {
    held_tasks::check_stored(store).await;
    deep_values::check_stored(store).await;
    erasure::check_stored(store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;

    let supervisor = node::start(&store, Printer::Up).await;
    held_tasks::check_with_a_node(&supervisor, &store).await;
    deep_values::check_with_a_node(&supervisor, &store).await;
    erasure::check_with_a_node(&supervisor, &store).await;

    // The nursery's deep value is in a field that falls back to its default on any error. The call loads that state and saves it again.
    assert_eq!(supervisor.actor::<Nursery>(1).call(Inspect {}).within(LONG).await, Ok(Tree::new(HEIGHT)));
    assert_eq!(deep_values::saved_tree(&store, "nursery/1").await, Tree::new(HEIGHT));
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
