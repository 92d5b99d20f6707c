//! The records of children that calls start share their writes.

use std::time::Duration;

use haulout::proto::Stats;
use haulout_sim::{Cluster, Options, STORE};

use crate::support::*;

fn with_store(names: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(Options::default());
    cluster.let_children_reply();
    cluster.use_store(Some(STORE));
    for name in names {
        cluster.add_node(name);
    }
    cluster.converge(RECOVERY);
    cluster
}

/// Makes first calls through the nodes in turn. Their children do not load.
fn first_calls(cluster: &mut Cluster, count: usize, interval: Duration) {
    let nodes = Vec::from_iter(cluster.nodes());
    for (number, node) in (0..count).zip(nodes.into_iter().cycle()) {
        cluster.ask_on_demand(node, spec(&format!("room-{number}"), ""), secs(5));
        cluster.run_for(interval);
    }
}

fn sum(cluster: &Cluster, count: impl Fn(&Stats) -> u64) -> u64 {
    cluster.nodes().filter_map(|at| cluster.node(at)).map(|node| count(node.stats())).sum()
}

/// Goal: a first call costs its read, and only a part of a write.
#[test]
fn first_calls_share_the_writes_of_their_records() {
    const CALLS: usize = 200;
    let mut cluster = with_store(&["a"]);
    let before = sum(&cluster, |stats| stats.store_requests);
    first_calls(&mut cluster, CALLS, millis(4));
    cluster.run_for(millis(50));

    let requests = sum(&cluster, |stats| stats.store_requests) - before;
    assert!(requests <= CALLS as u64 * 3 / 2, "{requests} requests");
    assert_eq!(cluster.stored(cluster.scope()).rows.len(), CALLS);
}

/// Goal: a scope with steady first calls does not read all its children each minute.
#[test]
#[ignore = "slow"]
fn gathered_records_cause_no_comparison() {
    let mut cluster = with_store(&["a", "b", "c"]);
    let before = sum(&cluster, |stats| stats.store_comparisons);
    first_calls(&mut cluster, 20_000, millis(7));
    assert_eq!(sum(&cluster, |stats| stats.store_comparisons), before);
}
