//! The ways in which a node ends: by `leave`, by losing its handles, by losing its runtime.

use haulout::{Config, Unavailable};
use tokio::runtime::{Builder, Runtime};

use crate::support::cluster::ids;
use crate::support::{Act, Cluster, Member, Worker, require, soon, until};

/// Goal: dropping the last handle loses no child. Method: all handles of one of three nodes are dropped. The node must drain its children
/// without overlap.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_every_handle_drains_the_node_in_the_background() {
    let mut cluster = Cluster::of(3).await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    drop(cluster.take("n2"));
    cluster.know_each_other().await;
    let places = cluster.quiet(&ids).await;
    assert!(places.values().all(|node| node != "n2"), "{places:?}");
    cluster.journal.assert_no_overlap();
    assert!(cluster.journal.runs().iter().all(|run| run.epoch.1 <= 2));
    cluster.end().await;
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

async fn start_on(runtime: &Runtime, config: Config) -> Member {
    let starting = runtime.spawn(Member::start(config, |scope| scope.kind::<Worker>()));
    starting.await.expect("the node starts")
}

/// Goal: a node whose runtime is shut down reports that it is gone, and its children fail over. Method: one node has its own runtime, which
/// is shut down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutting_the_runtime_of_a_node_down_gives_its_children_to_the_others() {
    let mut cluster = Cluster::of(2).await;
    let own = runtime();
    let config = cluster.config_of(2);
    let lone = start_on(&own, config).await;
    cluster.members.push(lone);
    cluster.know_each_other().await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    own.shutdown_background();
    let gone = cluster.take("n2");
    // Wait until the node has gone. Nothing changes until it notices that its runtime was shut down.
    cluster.know_each_other().await;
    let places = cluster.quiet(&ids).await;
    assert!(places.values().all(|node| node != "n2"), "{places:?}");
    cluster.journal.assert_no_overlap();
    until("its handles say that it is gone", async || {
        require(gone.node.stats().await == Err(Unavailable::NodeGone), || "not yet".into())
    })
    .await;
    cluster.end().await;
}

/// Goal: the last node of a cluster can leave. Method: no node can take its children over, so they must stop at once and not after
/// `leave_timeout`. The timeout is raised, because the default of 10 s is within the test's deadline.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_stops_its_children_and_leaves_without_waiting() {
    let mut cluster = Cluster::empty();
    cluster.config.leave_timeout = 4 * crate::support::DEADLINE;
    cluster.grow(2).await;
    cluster.run_children(&ids(6), &Act::Live).await;
    cluster.end().await;
    cluster.journal.assert_no_overlap();
}

/// Goal: nodes that leave concurrently do not wait for each other. Method: all three nodes leave at the same moment.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_can_leave_in_the_same_moment() {
    let mut cluster = Cluster::empty();
    cluster.config.leave_timeout = 4 * crate::support::DEADLINE;
    cluster.grow(3).await;
    cluster.run_children(&ids(9), &Act::Live).await;
    let mut leaving = tokio::task::JoinSet::new();
    for member in cluster.members.drain(..) {
        leaving.spawn(async move { member.node.leave().await });
    }
    for left in soon("all leave", leaving.join_all()).await {
        left.expect("it leaves cleanly");
    }
    assert!(cluster.journal.running().is_empty());
    cluster.journal.assert_no_overlap();
}
