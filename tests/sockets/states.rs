//! What children leave to their next run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{BoxError, ChildContext, ChildSpec, Node};

use crate::support::cluster::{SCOPE, ids};
use crate::support::{Cluster, Member, Worker, require, soon, until};

/// The nodes on which each child has run, as its last run was told by those before.
type Ways = Arc<Mutex<BTreeMap<String, Vec<String>>>>;

/// A child that takes along where it has been, with some ballast.
async fn wander(ctx: ChildContext, ways: Ways) -> Result<(), BoxError> {
    let (mut way, ballast): (Vec<String>, Vec<u8>) = ctx.inherited()?.unwrap_or((Vec::new(), vec![7; 10_000]));
    assert_eq!(ballast, [7; 10_000]);
    way.push(ctx.node().to_owned());
    ways.lock().unwrap().insert(ctx.id().to_string(), way.clone());
    ctx.stopping().await;
    ctx.hand_over(&(way, ballast))?;
    Ok(())
}

async fn add(cluster: &mut Cluster, number: usize, ways: &Ways) {
    let (config, ways) = (cluster.config_of(number), ways.clone());
    let member = Member::start(config, |scope| {
        scope.kind::<Worker>().kind_fn("wanderer", move |ctx, _| wander(ctx, ways.clone()))
    });
    cluster.members.push(member.await);
    cluster.know_each_other().await;
}

/// Goal: a child goes on with what it had, wherever it moves. Method: a node joins, and leaves again; each child tells where it has been.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_goes_along_with_a_child_that_moves() {
    let ways = Ways::default();
    let mut cluster = Cluster::of(0).await;
    add(&mut cluster, 0, &ways).await;
    let ids = ids(12);
    for id in &ids {
        cluster[0].start_running(ChildSpec::raw(id.as_str(), "wanderer", "").unwrap()).await;
    }
    add(&mut cluster, 1, &ways).await;
    let moved = until("the newcomer runs its share", async || {
        let ways = ways.lock().unwrap();
        let moved: Vec<String> = ways.iter().filter(|(_, way)| way.len() == 2).map(|(id, _)| id.clone()).collect();
        require(moved.len() > 1, || format!("{ways:?}"))?;
        Ok(moved)
    })
    .await;
    soon("it leaves", cluster.take("n1").node.leave()).await.unwrap();
    until("all have come back", async || {
        let ways = ways.lock().unwrap();
        require(moved.iter().all(|id| ways[id] == ["n0", "n1", "n0"]), || format!("{ways:?}"))
    })
    .await;
    cluster.end().await;
}

/// Goal: the time for a state is the user's choice. Method: a node that gives it none leaves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_moves_without_its_state_if_that_has_no_time() {
    let (ways, mut cluster) = (Ways::default(), Cluster::empty());
    let node = Node::builder(cluster.config_of(0)).state_timeout(Duration::ZERO).start().await.unwrap();
    let supervisor = node.scope(SCOPE).kind_fn("wanderer", |ctx, _| wander(ctx, Ways::default())).join().await.unwrap();
    cluster.members.push(Member { node, supervisor });
    cluster[0].start_running(ChildSpec::raw("w", "wanderer", "").unwrap()).await;
    add(&mut cluster, 1, &ways).await;
    soon("it leaves", cluster.take("n0").node.leave()).await.unwrap();
    let way = until("it has moved", async || ways.lock().unwrap().remove("w").ok_or_else(String::new)).await;
    assert_eq!(way, ["n1"]);
}
