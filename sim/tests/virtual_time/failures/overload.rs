//! Scarce processor time: nodes that share a processor and get only a part of what they need.

use std::time::Duration;

use haulout_sim::{Cluster, NodeIdx, Options, for_each_seed};

use crate::support::*;

const CHILDREN: usize = 40;

/// A cluster at rest: streams that nobody uses are closed by then.
fn at_rest(seed: u64) -> (Cluster, Vec<NodeIdx>) {
    let mut cluster = cluster_with(Options::seeded(seed), [3, 5, 20][seed as usize % 3]);
    let ids = start_many(&mut cluster, CHILDREN);
    converge_to(&mut cluster, SOON, &ids);
    cluster.run_for(secs(60));
    let nodes = cluster.nodes().collect();
    (cluster, nodes)
}

/// How many members were given up, and how many runs there were.
fn harm(cluster: &Cluster) -> (u64, usize) {
    (cluster.total_stats().members_down, cluster.journal().runs().len())
}

/// Goal: where there is half of the processor time that nodes need, nobody who lives is given up, and all is quiet soon after it.
/// Method: clusters at rest share a processor for a minute.
#[test]
fn scarce_processor_time_is_no_death() {
    for_each_seed(0..=35, |seed| {
        let (mut cluster, nodes) = at_rest(seed);
        let before = harm(&cluster);
        cluster.share_processor(&nodes, 0.5);
        cluster.run_for(secs(60));
        assert_eq!(harm(&cluster), before, "seed {seed}: given up, or started again");
        cluster.share_processor(&nodes, 0.0);
        cluster.run_for(secs(10));
        let suspected = cluster.total_stats().silences_suspected;
        assert_rests(&mut cluster, secs(60));
        assert_eq!(harm(&cluster), before, "seed {seed}: given up later");
        assert_eq!(cluster.total_stats().silences_suspected, suspected, "seed {seed}: still accused");
    });
}

/// How long it takes until somebody gives up a node that stands still.
fn time_to_notice(cluster: &mut Cluster) -> Duration {
    let (from, silent) = (cluster.now(), cluster.up()[1]);
    let before = cluster.total_stats().members_down;
    cluster.pause(silent);
    let is_noticed = |cluster: &mut Cluster| cluster.total_stats().members_down > before;
    assert!(cluster.run_until(secs(120), is_noticed), "it is never noticed");
    cluster.now().since(from)
}

/// Goal: scarce time slows down how a silent member is noticed, and no longer than it lasts; then its children run again. Method: a node
/// stands still in the middle of it, some time after it, and in a cluster that never had it.
#[test]
fn who_is_silent_is_noticed_all_the_same() {
    for_each_seed(0..=11, |seed| {
        let notice = |is_starved: bool, is_over: bool| {
            let (mut cluster, nodes) = at_rest(seed);
            if is_starved {
                cluster.share_processor(&nodes, 0.5);
                cluster.run_for(secs(20));
            }
            if is_over {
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
        assert!(usual < secs(5) && after < secs(5) && during < secs(60), "seed {seed}: {usual:?} {during:?} {after:?}");
    });
}
