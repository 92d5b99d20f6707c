//! The check of a node's cluster name.

use super::support::{Place, Scope, session};
use super::*;

super::for_each_back_end!(
    a_new_cluster_is_refused_only_a_scope_that_another_has,
    a_new_scope_lets_no_renamed_cluster_begin_empty,
    clusters_that_share_a_store_may_add_the_same_scope,
);

/// Makes the first request of a node.
async fn open(store: &Store, cluster: &str, scope: &str) -> Result<(), StoreError> {
    let name = Arc::new(store.scope_of_node(cluster, scope));
    let opening = Operation::Open { session: session(1), floor: 0 };
    store.run(&name, opening, Duration::from_mins(1)).await.map(drop)
}

async fn open_and_save(store: &Store, cluster: &str, scope: &str) {
    open(store, cluster, scope).await.unwrap();
    Scope::of(store, cluster, scope).save_cart("a", 1).await;
}

fn refusal(own: &str, other: &str) -> Result<(), StoreError> {
    Err(StoreError::OtherCluster { own: own.into(), other: other.into() })
}

async fn a_new_cluster_is_refused_only_a_scope_that_another_has(place: Place) {
    let store = Store::connect(place.url()).await.unwrap();
    open(&store, "unused", "old").await.unwrap();
    open(&store, "shop", "s").await.unwrap();
    // The first refusal must leave nothing that lets the second attempt pass.
    for _ in 0..2 {
        assert_eq!(open(&store, "shpo", "s").await, refusal("shpo", "shop"));
    }
    assert_eq!(open(&store, "unused", "s").await, refusal("unused", "shop"), "an empty scope is not data");

    open(&store, "mailer", "mail").await.unwrap();
    open(&store.clone().shared_with_other_clusters(), "preview", "s").await.unwrap();
    open(&store, "preview", "s").await.unwrap();
}

async fn a_new_scope_lets_no_renamed_cluster_begin_empty(place: Place) {
    let store = Store::connect(place.url()).await.unwrap();
    open_and_save(&store, "shop", "bank").await;
    open_and_save(&store, "wallet", "jobs").await;
    for _ in 0..2 {
        assert_eq!(open(&store, "wallet", "bank").await, refusal("wallet", "shop"));
    }

    // The name is corrected. The scope that the wrong name has left is no obstacle, and the wrong name is still refused afterwards.
    open_and_save(&store, "shop", "jobs").await;
    open(&store, "shop", "bank").await.unwrap();
    assert_eq!(open(&store, "wallet", "bank").await, refusal("wallet", "shop"));
}

/// Method: two clusters with data each get a new scope first, and the other follows.
async fn clusters_that_share_a_store_may_add_the_same_scope(place: Place) {
    let store = Store::connect(place.url()).await.unwrap();
    open_and_save(&store, "staging", "bank").await;
    open_and_save(&store.clone().shared_with_other_clusters(), "production", "bank").await;

    for (scope, clusters) in [("jobs", ["staging", "production"]), ("mail", ["production", "staging"])] {
        for cluster in clusters {
            open_and_save(&store, cluster, scope).await;
        }
    }
}
