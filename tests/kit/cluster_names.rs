//! A node with a changed or mistyped cluster name does not begin with empty data. Clusters that are meant to share a store still can.

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, ChildContext, ChildId, Config, Node, Store, Supervisor};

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

async fn save_state(cluster: &Cluster, name: &str, scope: &str) -> Result<(), BoxError> {
    cluster.store().handle().saved_states(name, scope).put(&ChildId::new("a")?, vec![0]).await?;
    Ok(())
}

/// Starts a release that has added the scope `jobs`, whose singleton is in the store before the node joins the scope `s`.
async fn start_with_jobs(cluster: &Cluster, name: &'static str) -> Result<(), BoxError> {
    let service = async move |host: Host| {
        let config = Config { cluster: name.into(), seeds: Vec::new(), ..host.config() };
        let node = Node::builder(config).start().await?;
        let cleaner = async |ctx: ChildContext| {
            ctx.stopping().await;
            Ok(())
        };
        node.scope("jobs").store(host.store()).singleton("cleaner", cleaner).join().await?.ready().await?;
        tokio::time::sleep(secs(2)).await;
        Ok(node.scope("s").store(host.store()).join().await?)
    };
    cluster.start(1, service).await?;
    Ok(())
}

#[test]
fn a_new_scope_lets_no_renamed_cluster_begin_empty() {
    seeds(2, async |cluster| {
        start(&cluster, "shop", "s").await?;
        save_state(&cluster, "shop", "s").await?;
        cluster.leave_all().await?;
        for _ in 0..2 {
            let error = start_with_jobs(&cluster, "wallet").await.unwrap_err().to_string();
            assert!(error.contains("\"shop\"") && error.contains("\"wallet\""), "{error}");
            cluster.leave_all().await?;
        }
        // The scope that the wrong name has left does not keep the right name out.
        start_with_jobs(&cluster, "shop").await
    });
}

#[test]
fn a_cluster_with_older_data_may_add_a_scope_that_another_has() {
    seeds(2, async |cluster| {
        start(&cluster, "mailer", "mail").await?;
        start(&cluster, "shop", "s").await?;
        cluster.leave_all().await?;
        assert!(start(&cluster, "mailer", "s").await.is_err(), "an empty scope is not data");
        save_state(&cluster, "mailer", "mail").await?;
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
