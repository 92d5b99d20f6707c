//! Children move to nodes that join and away from nodes that leave.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::placement::{Candidate, hash_key, owner};

use crate::support::cluster::{ids, nanos};
use crate::support::{Act, Cluster, soon};

/// An upper bound for the downtime of a move, excluding the child's stop time, on a busy machine.
const FEW_ROUND_TRIPS: Duration = Duration::from_secs(1);

/// Returns the ids of the children whose node has changed.
fn moved(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<String> {
    before.iter().filter(|(id, node)| after.get(*id) != Some(node)).map(|(id, _)| id.clone()).collect()
}

/// Asserts that each child ran once, and that those that moved ran once more, right after they had stopped.
fn assert_clean_moves(cluster: &Cluster, ids: &[String], moved: &[String]) {
    cluster.journal.assert_no_overlap();
    for id in ids {
        let runs = cluster.journal.runs_of(id);
        assert_eq!(runs.len(), 1 + usize::from(moved.contains(id)), "{runs:?}");
        for [last, next] in runs.array_windows() {
            let gap = next.began - last.ended.unwrap();
            assert!(gap <= nanos(FEW_ROUND_TRIPS), "{id} ran nowhere for {gap} ns: {runs:?}");
        }
    }
}

/// Goal: a node that joins gets its share, and nothing else moves. Method: the children are slow to stop, which exposes a node that does
/// not wait for them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_move_to_a_node_that_joins_and_only_to_it_without_overlap() {
    let mut cluster = Cluster::of(3).await;
    let ids = ids(24);
    cluster.run_children(&ids, &Act::Linger(Duration::from_millis(50))).await;
    let before = cluster.quiet(&ids).await;
    cluster.grow(1).await;
    // Wait until the new node runs its whole share. It tries a few children first, so the cluster may look idle before it takes the rest.
    let nodes = ["n0", "n1", "n2", "n3"].map(|name| (Candidate::new(name, 100), name));
    let owner_of = |id: &str| owner(hash_key(id.as_bytes()), nodes.iter().map(|(node, name)| (node, *name)));
    let after = crate::support::until("the newcomer runs its share", async || {
        let after = cluster.quiet(&ids).await;
        crate::support::require(after.iter().all(|(id, node)| owner_of(id) == Some(node)), || format!("{after:?}"))?;
        Ok(after)
    })
    .await;
    let moved = moved(&before, &after);
    assert!(!moved.is_empty() && moved.iter().all(|id| after[id] == "n3"), "{before:?} became {after:?}");
    assert_clean_moves(&cluster, &ids, &moved);
    cluster.end().await;
}

/// Goal: a leaving node drains all its children before it exits, and nothing else moves. Method: as above. When `leave` returns, the
/// children must already run elsewhere.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_move_away_from_a_node_that_leaves_before_it_is_gone() {
    let mut cluster = Cluster::of(4).await;
    let ids = ids(24);
    cluster.run_children(&ids, &Act::Linger(Duration::from_millis(50))).await;
    let before = cluster.quiet(&ids).await;
    let leaver = cluster.take("n1");
    soon("it leaves", leaver.node.leave()).await.unwrap();
    let running = cluster.journal.running();
    assert_eq!(running.len(), ids.len(), "something runs nowhere when leave returns: {running:?}");
    assert!(running.values().flatten().all(|node| node != "n1"), "{running:?}");
    let after = cluster.quiet(&ids).await;
    let moved = moved(&before, &after);
    assert!(moved.iter().all(|id| before[id] == "n1"), "{before:?} became {after:?}");
    assert_clean_moves(&cluster, &ids, &moved);
    cluster.end().await;
}

/// Goal: a restart under the same name puts everything back. Method: leave and join again with the same name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_under_its_name_gets_its_children_back() {
    let mut cluster = Cluster::of(3).await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    let before = cluster.quiet(&ids).await;
    cluster.take("n2").node.leave().await.unwrap();
    cluster.quiet(&ids).await;
    let back = cluster.start(2).await;
    cluster.members.push(back);
    cluster.know_each_other().await;
    crate::support::until("all is as before", async || {
        let after = cluster.quiet(&ids).await;
        crate::support::require(after == before, || format!("{after:?} instead of {before:?}"))
    })
    .await;
    cluster.journal.assert_no_overlap();
    cluster.end().await;
}

/// Goal: a Temporary child is never moved by a join. Method: enough nodes join for it to have another owner; it must
/// still be in its first run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_temporary_child_is_not_moved_to_a_node_that_joins() {
    let mut cluster = Cluster::of(1).await;
    let ids = ids(12);
    for id in &ids {
        let spec = cluster.journal.spec(id, Act::Live).restart(haulout::Restart::Temporary);
        cluster[0].start_running(spec).await;
    }
    cluster.grow(2).await;
    cluster[0].start_running(cluster.journal.spec("seal", Act::Live)).await;
    let mut all = ids.clone();
    all.push("seal".into());
    let places = cluster.quiet(&all).await;
    assert!(ids.iter().all(|id| places[id] == "n0"), "{places:?}");
    assert!(ids.iter().all(|id| cluster.journal.runs_of(id).len() == 1));
}
