//! The examples of `docs/placement.md`.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Child, ChildContext, ChildSpec, ChildState, Supervisor};
use serde::{Deserialize, Serialize};

use super::{idle_child, start_node};
use crate::{secs, seeds};

idle_child!(Encoder as "encoder" {});
idle_child!(Consumer as "consumer" { partition: u32 });
idle_child!(Import as "import" { year: u32 });
idle_child!(Shard as "shard" { number: u32 });

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let node = start_node(&host).await?;
    Ok(node.scope("media").kind::<Encoder>().kind::<Consumer>().kind::<Import>().kind::<Shard>().join().await?)
}

async fn service_with_gpu(host: Host) -> Result<Supervisor, BoxError> {
    let node = start_node(&host).await?;
    let supervisor = node.scope("media").kind::<Encoder>().label("gpu", "yes").join().await?;
    supervisor.start_child(ChildSpec::new("encoder", &Encoder {})?.node_selector([("gpu", "yes")])?).await?;
    Ok(supervisor)
}

/// Returns the state of the scope's only child, once the cluster has had time to react.
async fn settled_state(cluster: &Cluster) -> Result<ChildState, BoxError> {
    cluster.advance(secs(5)).await;
    let mut children = cluster.client("media").await?.which_children().await?;
    Ok(children.remove(0).state)
}

#[test]
fn a_child_is_unplaced_without_a_node_that_has_its_labels() {
    seeds(1, async |cluster| {
        cluster.start(2, service).await?;
        cluster.start(1, service_with_gpu).await?;
        assert_matches!(settled_state(&cluster).await?, ChildState::Running);
        cluster.node_of("media", "encoder").crash();
        assert_matches!(settled_state(&cluster).await?, ChildState::Unplaced(_));
        Ok(())
    });
}

async fn start_consumers(supervisor: &Supervisor) -> Result<(), BoxError> {
    for n in 0..3 {
        let consumer = ChildSpec::new(format!("consumer-{n}"), &Consumer { partition: n })?.in_group("consumers")?;
        supervisor.start_child(consumer).await?;
    }
    Ok(())
}

#[test]
fn three_children_of_a_group_run_on_three_nodes() {
    seeds(3, async |cluster| {
        cluster.start(3, service).await?;
        start_consumers(&cluster.nodes()[0].supervisor()).await?;
        cluster.advance(secs(5)).await;
        let children = cluster.client("media").await?.which_children().await?;
        let nodes: BTreeSet<_> = children.into_iter().filter_map(|child| child.node).collect();
        assert_eq!(nodes.len(), 3);
        Ok(())
    });
}

#[test]
fn a_staying_child_stays_when_nodes_join() {
    seeds(3, async |cluster| {
        cluster.start(1, service).await?;
        let first = cluster.nodes().remove(0);
        let supervisor = first.supervisor();
        supervisor.start_child(ChildSpec::new("import-2026", &Import { year: 2026 })?.staying()?).await?;
        cluster.advance(secs(1)).await;
        cluster.start(3, service).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(cluster.node_of("media", "import-2026").name(), first.name());
        Ok(())
    });
}

#[test]
fn a_child_waits_for_its_node_until_the_time_runs_out() {
    seeds(1, async |cluster| {
        cluster.start(3, service).await?;
        let shard = ChildSpec::new("shard-7", &Shard { number: 7 })?.wait_for_node(Duration::from_mins(1))?;
        cluster.nodes()[0].supervisor().start_child(shard).await?;
        cluster.advance(secs(5)).await;
        cluster.node_of("media", "shard-7").crash();
        assert_matches!(settled_state(&cluster).await?, ChildState::WaitingForNode(_));
        cluster.advance(secs(60)).await;
        assert_matches!(settled_state(&cluster).await?, ChildState::Running);
        Ok(())
    });
}

#[derive(Serialize, Deserialize)]
struct Feed {
    cache: Vec<u8>,
}

impl Child for Feed {
    const KIND: &'static str = "feed";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let cache = self.cache;
        ctx.add_load(1.0); // for each message, so the load is messages per second
        ctx.set_load(cache.len() as f64); // or a level, such as bytes
        ctx.stopping().await;
        Ok(())
    }
}

#[expect(dead_code, reason = "it only has to compile, because balancing has tests of its own")]
async fn balancing_service(node: haulout::Node) -> Result<Supervisor, BoxError> {
    // A node with up to 500 messages a second is not worth relieving.
    let supervisor = node.scope("feeds").kind::<Feed>().balance(500.0).join().await?;
    Ok(supervisor)
}
