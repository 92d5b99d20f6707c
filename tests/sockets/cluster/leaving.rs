//! The ways in which a node ends: by `leave`, by losing its handles, by losing its runtime.

use std::time::Duration;

use haulout::{Config, Event, LeaveError, StartError, Unavailable};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::broadcast::error::RecvError;

use crate::support::cluster::ids;
use crate::support::journal::Run;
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

/// Goal: a leaving node accepts no more starts, but the others do. Method: a child that is slow to stop prolongs a leave. Meanwhile a start
/// is refused there and accepted elsewhere, and a second leave reports that the node is already leaving.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaving_node_refuses_new_starts_and_names_the_reason() {
    let mut cluster = Cluster::of(2).await;
    let ids = ids(8);
    cluster.run_children(&ids, &Act::Linger(Duration::from_secs(1))).await;
    let leaver = cluster.take("n1");
    let node = leaver.node.clone();
    let leaving = tokio::spawn(async move { node.leave().await });
    cluster[0].lists("child-0", |_| true).await;
    until("it leaves", async || {
        let members = cluster[0].supervisor.members().borrow().clone();
        require(members.iter().any(|member| member.draining), || format!("{members:?}"))
    })
    .await;
    let refused = leaver.supervisor.start_child(cluster.journal.spec("late", Act::Live)).await;
    assert_eq!(refused, Err(StartError::Unavailable(Unavailable::Leaving)));
    assert_eq!(soon("it leaves", leaving).await.unwrap(), Ok(()));
    assert_eq!(leaver.node.leave().await, Err(LeaveError::Unavailable(Unavailable::NodeGone)));
    cluster.quiet(&ids).await;
    cluster.journal.assert_no_overlap();
    cluster.end().await;
}

/// Goal: children stop after the children that depend on them, and the caller of `leave` can follow the progress. Method: consumers take
/// 0.3 s to stop and writers stop at once. One of two nodes leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_of_lower_stages_go_first() {
    let mut cluster = Cluster::of(2).await;
    let ids = ids(16);
    for (number, id) in ids.iter().enumerate() {
        let spec = match number % 2 {
            0 => cluster.journal.spec(id, Act::Linger(Duration::from_millis(300))).leave_stage(-1).unwrap(),
            _ => cluster.journal.spec(id, Act::Live),
        };
        cluster[0].supervisor.start_child(spec).await.unwrap();
    }
    let places = cluster.quiet(&ids).await;
    let of = places.values().filter(|node| *node == "n1").count() as u64;
    let leaver = cluster.take("n1");
    let mut events = leaver.supervisor.events();
    soon("it leaves", leaver.node.leave()).await.unwrap();
    let mut reported = Vec::new();
    loop {
        match soon("its events end with it", events.recv()).await {
            Ok(Event::LeaveUnderWay { left, of, waits_for }) => reported.push((left, of, waits_for)),
            Ok(_) => {}
            Err(RecvError::Closed) => break,
            Err(lagged) => panic!("{lagged}"),
        }
    }
    assert_eq!((reported.first(), reported.last()), (Some(&(of, of, None)), Some(&(0, of, None))), "{reported:?}");
    cluster.quiet(&ids).await;
    cluster.journal.assert_no_overlap();
    let ran_there = cluster.journal.runs().into_iter().filter(|run| run.node == "n1");
    let (consumers, writers): (Vec<_>, Vec<_>) =
        ran_there.partition(|run| ids.iter().step_by(2).any(|consumer| *consumer == run.id));
    let ends = |runs: &[Run]| runs.iter().map(|run| run.ended.expect("it has left")).collect::<Vec<_>>();
    let (consumers, writers) = (ends(&consumers), ends(&writers));
    assert!(!consumers.is_empty() && !writers.is_empty(), "the node had children of one stage only");
    assert!(consumers.iter().max() < writers.iter().min(), "{consumers:?}, {writers:?}");
    cluster.end().await;
}
