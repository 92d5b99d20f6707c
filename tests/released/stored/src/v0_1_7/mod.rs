//! What 0.1.7 has stored: suspended children, failures whose handler has not run, and the record of a long rate.

mod failures;
mod long_rate;
pub mod mailers;
pub mod node;
pub mod suspended;

use haulout::{Store, StoreStatus};

use self::mailers::Relay;
use self::node::CLUSTER;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.1.7", cluster: CLUSTER, functions: 97, dump: Release::read_dump };

pub async fn fill(url: &str) {
    let store = Store::connect(url).await.unwrap();
    let supervisor = node::start(&store, Relay::Down).await;
    suspended::fill(&supervisor, &store).await;
    long_rate::fill(&supervisor, &store).await;
    failures::fill(&supervisor, &store).await;
    supervisor.node().leave().await.unwrap();
    check_stored(&store).await;
}

async fn check_stored(store: &Store) {
    suspended::check_stored(store).await;
    failures::check_stored(store).await;
    long_rate::check_stored(store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;

    let supervisor = node::start(&store, Relay::Up).await;
    suspended::check_with_a_node(&supervisor, &store).await;
    failures::check_with_a_node(&supervisor, &store).await;
    long_rate::check_with_a_node(&supervisor, &store).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
