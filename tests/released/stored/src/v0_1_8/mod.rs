//! What 0.1.8 has stored: a singleton, and a list whose rows include a suspended one.

pub mod node;
pub mod rows;
pub mod singleton;

use haulout::{Store, StoreStatus};

use self::node::{CLUSTER, SCOPE};
use self::rows::Table;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.1.8", cluster: CLUSTER, functions: 97, dump: Release::read_dump };

pub async fn fill(url: &str) {
    let store = Store::connect(url).await.unwrap();
    let table = Table::default();
    let supervisor = node::start(&store, &table).await;
    singleton::fill(&store).await;
    rows::fill(&supervisor, &store, &table).await;
    supervisor.node().leave().await.unwrap();
    check_stored(&store).await;
}

async fn check_stored(store: &Store) {
    let mut listed = Vec::new();
    for child in store.export_children(CLUSTER, SCOPE).await.unwrap() {
        if let Some(spec) = child.spec() {
            listed.push(format!("{} {}", child.id(), spec.spec().kind));
        }
    }
    let expected = [
        "cleaner haulout:singleton:cleaner",
        "feeds haulout:lister:feeds",
        "feeds/1 haulout:row:feeds",
        "feeds/2 haulout:row:feeds",
        "feeds/3 haulout:row:feeds",
    ];
    assert_eq!(listed, expected);
    singleton::check_stored(store).await;
    rows::check_stored(store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;

    let table = Table::default();
    let supervisor = node::start(&store, &table).await;
    singleton::check_with_a_node(&supervisor, &store).await;
    rows::check_with_a_node(&supervisor, &store, &table).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
}
