//! D6 and D7: the store gets the changes that are in no journal.

use haulout::StoreStatus;
use haulout::proto::store::Operation;
use haulout::proto::{Rule, Rules};
use haulout_sim::{Cluster, NodeIdx, Passage, STORE, StorePath, Treatment};

use super::support::{cluster, cold_start, empty, holds, treat_writes};
use crate::support::{A, B, C, RECOVERY, SOON, accepted, is_gone, needs, run_child, runs_once, secs, spec};

/// Returns a cluster in which a has no store and has started `old`, and b has just joined with one.
fn half_deployed(rules: Rules, prepare: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = empty(rules);
    cluster.use_store(None);
    cluster.add_node("a");
    cluster.converge(RECOVERY);
    run_child(&mut cluster, A, spec("old", ""));
    cluster.use_store(Some(STORE));
    prepare(&mut cluster);
    cluster.add_node("b");
    await_status(&mut cluster, B, &StoreStatus::Partial { without: "a".into() });
    cluster
}

fn status(cluster: &Cluster, node: NodeIdx) -> Option<StoreStatus> {
    cluster.node(node)?.store_status(cluster.scope())
}

#[track_caller]
fn await_status(cluster: &mut Cluster, node: NodeIdx, expected: &StoreStatus) {
    cluster.expect(RECOVERY, "the status", |cluster| status(cluster, node).as_ref() == Some(expected));
}

#[track_caller]
fn leave(cluster: &mut Cluster, node: NodeIdx) {
    let leave = cluster.leave(node);
    accepted(cluster, leave);
}

/// Goal: `Durable` covers the last changes of a node without the store. Method: it starts one child and terminates another right before
/// it leaves, and the other node is killed as soon as it reports `Durable`.
#[test]
fn durable_covers_the_changes_of_nodes_without_the_store() {
    needs(Rule::DurableAwaitsBackfill, |rules| {
        let mut cluster = half_deployed(rules, |_| {});
        cluster.run_for(secs(3) + SOON / 10);
        let requests = [cluster.terminate(A, "old"), cluster.start(A, spec("late", ""))];
        for request in requests {
            accepted(&mut cluster, request);
        }
        let _ = cluster.leave(A);
        await_status(&mut cluster, B, &StoreStatus::Durable);
        cold_start(&mut cluster);
        runs_once(&mut cluster, "late", "").and(is_gone(&mut cluster, "old"))
    });
}

/// Goal: so it does on a node that has never met one without the store. Method: it joins while the writes of the other node are lost.
#[test]
fn a_newcomer_takes_over_a_pending_backfill() {
    needs(Rule::DurableAwaitsBackfill, |rules| {
        let mut cluster = half_deployed(rules, |cluster| treat_writes(cluster, B, Treatment::Drop));
        leave(&mut cluster, A);
        cluster.run_for(SOON);
        cluster.add_node("c");
        await_status(&mut cluster, C, &StoreStatus::Durable);
        holds(&cluster, "old-children-are-stored")
    });
}

/// Goal: an orderly stop right after the deploy loses nothing. Method: the store's snapshots are held up until the last node is leaving.
#[test]
fn the_last_node_finishes_the_backfill() {
    needs(Rule::LastNodeRepairsStore, |rules| {
        let mut cluster = half_deployed(rules, hold_snapshots);
        leave(&mut cluster, A);
        cluster.run_for(SOON);
        assert_eq!(status(&cluster, B), Some(StoreStatus::Backfilling));
        let leave = cluster.leave(B);
        // Longer than a leaving node waits for a store that does not answer.
        cluster.run_for(secs(4));
        cluster.on_store_message(|_| Treatment::Pass);
        cluster.release_store_messages();
        accepted(&mut cluster, leave);
        holds(&cluster, "old-children-are-stored")?;
        cold_start(&mut cluster);
        runs_once(&mut cluster, "old", "")
    });
}

fn hold_snapshots(cluster: &mut Cluster) {
    cluster.on_store_message(|message| match message.operation {
        Operation::Snapshot { .. } => Treatment::Hold,
        _ => Treatment::Pass,
    });
}

/// Goal: an orderly stop repairs a store that was restored just before. Method: one to three nodes leave together.
#[test]
fn nodes_that_leave_together_repair_the_store() {
    for names in [&["a"][..], &["a", "b"], &["a", "b", "c"]] {
        needs(Rule::LastNodeRepairsStore, |rules| {
            let mut cluster = cluster(rules, names);
            let backup = cluster.back_up_store();
            run_child(&mut cluster, A, spec("x", ""));
            cluster.run_for(SOON);
            cluster.restore_store(backup);
            let leaves: Vec<_> = cluster.nodes().map(|node| cluster.leave(node)).collect();
            for leave in leaves {
                accepted(&mut cluster, leave);
            }
            cold_start(&mut cluster);
            runs_once(&mut cluster, "x", "")
        });
    }
}

/// Goal: a store that does not answer holds a leave up only briefly. Method: its path is cut as the last node leaves.
#[test]
fn a_silent_store_does_not_hold_the_last_node() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
    let began = cluster.now();
    leave(&mut cluster, A);
    assert!(cluster.now().since(began) < secs(5), "{:?}", cluster.now().since(began));
}
