//! Start and stop reasons, as the children record them.

use crate::support::cluster::ids;
use crate::support::{Act, Cluster, DEADLINE, Journal, require, soon, until};

/// Returns the start and stop reason of each run of a child.
fn reasons(journal: &Journal, id: &str) -> Vec<(String, String)> {
    let runs = journal.runs_of(id).into_iter();
    runs.map(|run| (run.start_reason, run.stop_reason.unwrap_or_default())).collect()
}

fn expected<const N: usize>(reasons: [(&str, &str); N]) -> Vec<(String, String)> {
    reasons.map(|(start, stop)| (start.to_owned(), stop.to_owned())).into()
}

/// Goal: a child that stays on its node gets the right reasons for a failure, an update and a terminate. Method: a child that fails in its
/// first run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_gets_the_reason_for_a_restart_an_update_and_a_terminate() {
    let mut cluster = Cluster::of(2).await;
    cluster[0].supervisor.start_child(cluster.journal.spec("seal", Act::Fail(1))).await.unwrap();
    until("it is restarted", async || {
        let runs = cluster.journal.runs_of("seal");
        require(runs.len() == 2, || format!("{runs:?}"))
    })
    .await;
    cluster.quiet(&["seal"]).await;
    cluster[1].supervisor.update_child(cluster.journal.spec("seal", Act::Live)).running(DEADLINE).await.unwrap();
    cluster[0].supervisor.terminate_child("seal").await.unwrap();
    until("it has ended", async || {
        require(cluster.journal.running().is_empty(), || format!("{:?}", cluster.journal.running()))
    })
    .await;
    let reported = expected([
        ("no earlier run is known", ""),
        ("restarted after an error: no luck", "its spec was replaced"),
        ("its spec was replaced", "terminated"),
    ]);
    assert_eq!(reasons(&cluster.journal, "seal"), reported);
    cluster.end().await;
}

/// Goal: the reasons of a child that moves name the old and the new node. Method: a node joins and leaves again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reasons_of_a_move_name_the_nodes() {
    let mut cluster = Cluster::of(1).await;
    let ids = ids(12);
    cluster.run_children(&ids, &Act::Live).await;
    cluster.grow(1).await;
    let moved = until("the newcomer runs something", async || {
        let places = cluster.quiet(&ids).await;
        let moved: Vec<String> = places.into_iter().filter(|(_, node)| node == "n1").map(|(id, _)| id).collect();
        require(!moved.is_empty(), || "it runs nothing".into())?;
        Ok(moved)
    })
    .await;
    soon("it leaves", cluster.take("n1").node.leave()).await.unwrap();
    cluster.quiet(&ids).await;
    cluster.end().await;
    let reported = expected([
        ("no earlier run is known", "moving to n1"),
        ("moved from n0", "this node is leaving, and n0 takes it over"),
        ("moved from n1", "this node is leaving"),
    ]);
    for id in &moved {
        assert_eq!(reasons(&cluster.journal, id), reported, "{id}");
    }
}
