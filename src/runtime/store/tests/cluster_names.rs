//! The check of a node's cluster name.

use super::support::{Place, Scope, session};
use super::*;

super::for_each_back_end!(a_new_cluster_is_refused_only_a_scope_that_another_has);

async fn a_new_cluster_is_refused_only_a_scope_that_another_has(place: Place) {
    let store = Store::connect(place.url()).await.unwrap();
    let open = async |store: &Store, cluster: &str, scope: &str| {
        let name = Arc::new(store.scope_of_node(cluster, scope));
        let opening = Operation::Open { session: session(1), floor: 0 };
        store.run(&name, opening, Duration::from_secs(60)).await.map(drop)
    };
    open(&store, "shop", "s").await.unwrap();
    // The first refusal must leave nothing that lets the second attempt pass.
    for _ in 0..2 {
        let refusal = StoreError::OtherCluster { own: "shpo".into(), other: "shop".into() };
        assert_eq!(open(&store, "shpo", "s").await, Err(refusal));
    }

    open(&store, "mailer", "mail").await.unwrap();
    assert!(open(&store, "mailer", "s").await.is_err(), "an empty scope is not data");
    Scope::of(&store, "mailer", "mail").save_cart("a", 1).await;
    open(&store, "mailer", "s").await.unwrap();
    open(&store.clone().shared_with_other_clusters(), "preview", "s").await.unwrap();
    open(&store, "preview", "s").await.unwrap();
}
