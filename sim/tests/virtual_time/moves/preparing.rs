//! Children that are prepared on their new node before the old one stops them.

use haulout::{ChildSpec, Event};
use haulout_sim::{Cluster, NodeIdx, Plan, Range, Start};

use crate::support::*;

const D: NodeIdx = NodeIdx(3);

/// How long an `init` takes.
const INIT: std::time::Duration = secs(10);

fn slow(id: &str) -> ChildSpec {
    spec(id).init_first().expect("room for it")
}

/// Returns three nodes with `count` children that are slow to start.
fn cluster_of(seed: u64, count: usize) -> (Cluster, Vec<String>) {
    let mut cluster = cluster(seed, 3);
    cluster.children().plan_kind("kind", Plan { start_delay: Range::fixed(INIT), ..Plan::default() });
    let ids = ids(count);
    for id in &ids {
        assert!(start(&mut cluster, A, slow(id)));
    }
    converge_to(&mut cluster, RECOVERY, &ids);
    (cluster, ids)
}

/// Returns the downtime between consecutive runs.
fn downtimes(cluster: &Cluster, ids: &[String]) -> Vec<std::time::Duration> {
    let runs = ids.iter().map(|id| runs(cluster, id));
    let gap = |pair: &[haulout_sim::journal::Run]| pair[1].started.expect("up").since(pair[0].ended.expect("ended"));
    runs.flat_map(|runs| runs.windows(2).map(gap).collect::<Vec<_>>()).collect()
}

/// Goal: a child that moves is down for some round trips, however long its `init` takes, and never runs twice. Method: a node joins, and
/// another one leaves.
#[test]
fn a_slow_start_interrupts_no_child_that_moves() {
    for seed in 0..4 {
        let (mut cluster, ids) = cluster_of(seed, 30);
        cluster.add_node("d");
        cluster.run_for(secs(60));
        converge_to(&mut cluster, RECOVERY, &ids);
        let moved = downtimes(&cluster, &ids).len();
        let there = running_on(&cluster, D);
        assert!(moved > 2 && moved == there.len(), "seed {seed}: {moved} moved, {there:?} are there");
        let left = cluster.leave(B);
        cluster.wait(left);
        converge_to(&mut cluster, RECOVERY, &ids);
        let downtimes = downtimes(&cluster, &ids);
        assert!(downtimes.len() > moved && downtimes.iter().all(|gap| *gap < millis(50)), "seed {seed}: {downtimes:?}");
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}

/// Goal: a child that can't start on its new node keeps running on the old one, and moves once the new node can start its kind. Method:
/// every `init` fails on a new node for a while.
#[test]
fn a_failed_start_interrupts_nobody() {
    let (mut cluster, ids) = cluster_of(5, 30);
    cluster.children().plan_with(|node, _, _| {
        let start = Start::Fails("no model".into());
        (node == D).then(|| Plan { start, start_delay: Range::fixed(INIT), ..Plan::default() })
    });
    cluster.add_node("d");
    cluster.run_for(secs(120));
    assert!(ids.iter().all(|id| runs(&cluster, id).len() == 1));
    assert!(cluster.events(D).iter().any(|(_, _, event)| matches!(event, Event::ChildDeclined { .. })));
    assert_invariants(&cluster);
}

/// Goal: whatever happens while a child is prepared, it runs once in the end.
/// Method: its old node dies, the new one does, it is terminated, or updated.
#[test]
fn a_prepared_start_may_be_overtaken() {
    for case in 0..4 {
        let (mut cluster, mut ids) = cluster_of(6, 30);
        cluster.add_node("d");
        cluster.run_for(secs(4));
        match case {
            0 => cluster.crash(B),
            1 => cluster.crash(D),
            2 => {
                for id in ids.drain(..20) {
                    terminate(&mut cluster, C, &id);
                }
            }
            _ => {
                for id in &ids {
                    let update = cluster.update(A, slow(id).restart(haulout::Restart::Transient));
                    let _ = cluster.wait(update);
                }
            }
        }
        cluster.run_for(secs(90));
        converge_to(&mut cluster, RECOVERY, &ids);
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}
