//! Overload: nodes that share a processor and get only part of the CPU time that they need.

use std::cell::Cell;
use std::time::Duration;

use haulout_sim::{Cluster, NodeIdx, Options, for_each_seed};

use crate::support::*;

const CHILDREN: usize = 40;

/// Returns an idle cluster whose unused connections have been closed.
fn idle_cluster(seed: u64) -> (Cluster, Vec<NodeIdx>) {
    let mut cluster = cluster_with(Options::seeded(seed), [3, 5, 20][seed as usize % 3]);
    let ids = start_many(&mut cluster, CHILDREN);
    converge_to(&mut cluster, SOON, &ids);
    cluster.run_for(secs(60));
    let nodes = cluster.nodes().collect();
    (cluster, nodes)
}

/// Returns the number of members that were declared down, and the number of runs.
fn harm(cluster: &Cluster) -> (u64, usize) {
    (cluster.total_stats().members_down, cluster.journal().runs().len())
}

/// Goal: with half the CPU time that they need, no live node is declared down, and the cluster is idle soon after the overload. Method:
/// idle clusters share a processor for a minute.
#[test]
fn overload_is_not_mistaken_for_death() {
    for_each_seed(0..=35, |seed| {
        let (mut cluster, nodes) = idle_cluster(seed);
        let before = harm(&cluster);
        cluster.share_processor(&nodes, 0.5);
        cluster.run_for(secs(60));
        assert_eq!(harm(&cluster), before, "seed {seed}: a member was declared down or a child restarted");
        cluster.share_processor(&nodes, 0.0);
        cluster.run_for(secs(10));
        let suspected = cluster.total_stats().silences_suspected;
        assert_stays_idle(&mut cluster, secs(60));
        assert_eq!(harm(&cluster), before, "seed {seed}: a member was declared down afterwards");
        assert_eq!(cluster.total_stats().silences_suspected, suspected, "seed {seed}: members are still suspected");
    });
}

/// Returns how long it takes until a paused node is declared down.
///
/// In a large cluster, an overload may become so heavy that every node keeps finding itself paused, and such a node accuses no other. The
/// overload is then ended after a minute, and the time counts from there.
fn time_to_notice(cluster: &mut Cluster) -> Duration {
    let mut from = cluster.now();
    let pauses = cluster.total_stats().pauses;
    let silent = cluster.up()[1];
    let before = cluster.total_stats().members_down;
    cluster.pause(silent);
    let is_noticed = |cluster: &mut Cluster| cluster.total_stats().members_down > before;
    let nodes: Vec<NodeIdx> = cluster.nodes().collect();
    if !cluster.run_until(secs(60), is_noticed) && cluster.total_stats().pauses - pauses > 10 * nodes.len() as u64 {
        cluster.share_processor(&nodes, 0.0);
        from = cluster.now();
    }
    assert!(cluster.run_until(secs(60), is_noticed), "it is never noticed");
    cluster.now().since(from)
}

/// Goal: overload slows down failure detection only while it lasts, and children still fail over. Method: a node is paused during the
/// overload, some time after it, and in a cluster that was never overloaded.
#[test]
fn a_silent_member_is_detected_despite_overload() {
    for_each_seed(0..=11, |seed| {
        let has_collapsed = Cell::new(false);
        let notice = |is_starved: bool, is_over: bool| {
            let (mut cluster, nodes) = idle_cluster(seed);
            if is_starved {
                cluster.share_processor(&nodes, 0.5);
                cluster.run_for(secs(20));
            }
            if is_over {
                has_collapsed.set(cluster.total_stats().pauses > 4 * nodes.len() as u64);
                cluster.share_processor(&nodes, 0.0);
                cluster.run_for(secs(15));
            }
            let took = time_to_notice(&mut cluster);
            cluster.share_processor(&nodes, 0.0);
            let runs_all = |cluster: &mut Cluster| {
                cluster.up().into_iter().map(|node| running_on(cluster, node).len()).sum::<usize>() == CHILDREN
            };
            assert!(cluster.run_until(secs(10), runs_all), "seed {seed}: some children run nowhere");
            took
        };
        let [usual, during, after] = [notice(false, false), notice(true, false), notice(true, true)];
        // Nodes that have kept finding themselves paused stretch their timeouts, and that stretch only fades.
        let after_max = if has_collapsed.get() { secs(20) } else { secs(5) };
        assert!(
            usual < secs(5) && after < after_max && during < secs(60),
            "seed {seed}: {usual:?} {during:?} {after:?}"
        );
    });
}
