//! A node with a changed or mistyped cluster name does not begin with empty data. Clusters that are meant to share a store still can.

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildId, Config, Node, Store, Supervisor};

use crate::{secs, seeds};

async fn join(host: Host, cluster: &str, scope: &str, store: Store) -> Result<Supervisor, BoxError> {
    let config = Config { cluster: cluster.into(), seeds: Vec::new(), ..host.config() };
    Ok(Node::builder(config).start().await?.scope(scope).store(store).join().await?)
}

async fn start(cluster: &Cluster, name: &'static str, scope: &'static str) -> Result<(), BoxError> {
    cluster.start(1, move |host: Host| join(host.clone(), name, scope, host.store())).await?;
    Ok(())
}

#[test]
fn a_node_with_another_name_is_refused_at_once_and_leaves_no_trace() {
    seeds(2, async |cluster| {
        start(&cluster, "shop", "s").await?;
        cluster.leave_all().await?;
        for _ in 0..2 {
            let began = cluster.elapsed();
            let error = start(&cluster, "shpo", "s").await.unwrap_err().to_string();
            assert!(cluster.elapsed() - began < secs(1));
            for part in ["\"shop\"", "\"shpo\"", "--from-cluster", "shared_with_other_clusters"] {
                assert!(error.contains(part), "{error}");
            }
        }
        start(&cluster, "shop", "s").await
    });
}

#[test]
fn a_cluster_with_data_of_its_own_may_add_a_scope_that_another_has() {
    seeds(2, async |cluster| {
        start(&cluster, "shop", "s").await?;
        start(&cluster, "mailer", "mail").await?;
        cluster.leave_all().await?;
        // A release that has both a mistyped name and a new scope looks the same so far.
        assert!(start(&cluster, "mailer", "s").await.is_err());
        cluster.store().handle().saved_states("mailer", "mail").put(&ChildId::new("a")?, vec![0]).await?;
        start(&cluster, "mailer", "s").await
    });
}

#[test]
fn a_new_cluster_has_to_ask_only_once_to_share_a_scope() {
    seeds(2, async |cluster| {
        start(&cluster, "shop", "s").await?;
        cluster
            .start(1, |host: Host| join(host.clone(), "preview", "s", host.store().shared_with_other_clusters()))
            .await?;
        cluster.leave_all().await?;
        start(&cluster, "preview", "s").await
    });
}
