//! Checks that no step of the protocol loop walks a large table, because a node answers nothing during a step.
//!
//! The length of a step is counted in the entries of the table that it visits. That is deterministic, and it is measured at two sizes: a
//! step that works in pages visits as many entries at both, and a step that walks the table visits twice as many at the larger size.

use std::time::Duration;

use haulout::proto::Command;
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Options, STORE};

use crate::support::*;

/// The smaller number of idle actors. It fills several pages.
const ACTORS: usize = 16_000;

fn add_node(cluster: &mut Cluster, name: &str) -> NodeIdx {
    let labels = [("@actors".into(), "600s".into())].into();
    cluster.add_node_with(name, NodeOptions { labels, ..cluster.node_options() })
}

fn with_idle_actors(count: usize) -> Cluster {
    let mut cluster = Cluster::new(Options::default());
    cluster.let_children_reply();
    cluster.use_store(Some(STORE));
    cluster.set_idle_timeout(Some(secs(600)));
    for name in ["a", "b", "c"] {
        add_node(&mut cluster, name);
    }
    cluster.converge(RECOVERY);

    for first in (0..count).step_by(200) {
        for number in first..first + 200 {
            cluster.ask_on_demand(A, spec(&format!("actor-{number}"), ""), secs(5));
        }
        cluster.run_for(millis(50));
    }
    cluster.run_for(secs(7));
    assert_eq!(cluster.journal().runs().len(), count);
    cluster
}

/// Runs the cluster for a while, and returns the most entries that one of these nodes has visited for one input.
fn longest_step(cluster: &mut Cluster, nodes: &[NodeIdx], duration: Duration) -> u64 {
    let visited = |cluster: &Cluster, at: NodeIdx| cluster.node(at).map(|node| node.entries_visited(cluster.scope()));
    let mut before: Vec<_> = nodes.iter().map(|at| visited(cluster, *at)).collect();
    let until = cluster.now() + duration;
    let mut longest = 0;
    while cluster.now() < until && cluster.step() {
        for (at, before) in nodes.iter().zip(&mut before) {
            let after = visited(cluster, *at);
            if let (Some(before), Some(after)) = (*before, after) {
                longest = longest.max(after - before);
            }
            *before = after;
        }
    }
    longest
}

/// Returns the longest step of each event, with its name and the number of walks over the table that it may have.
fn longest_steps(count: usize) -> [(&'static str, u64, u64); 3] {
    let mut cluster = with_idle_actors(count);
    let newcomer = add_node(&mut cluster, "d");
    // The newcomer is left out, because it rebuilds its index of the table each time that has grown by a factor.
    let join = longest_step(&mut cluster, &[A, B, C], secs(10));

    let before = cluster.node(B).map(|node| node.entries_visited(cluster.scope()));
    let _ = cluster.send(B, Command::Leave { timeout: secs(10) });
    let after = cluster.node(B).map(|node| node.entries_visited(cluster.scope()));
    let command = after.zip(before).map_or(0, |(after, before)| after - before);
    let leave = command.max(longest_step(&mut cluster, &[A, B, C, newcomer], secs(10)));
    assert!(cluster.node(B).is_none());

    cluster.crash(C);
    let crash = longest_step(&mut cluster, &[A, newcomer], secs(20));
    // The evidence of a crash needs all children that the member has run, and one walk finds them.
    [("a join", join, 0), ("a leave", leave, 0), ("a crash", crash, 1)]
}

#[test]
#[ignore = "slow; the step `instructions` of .ci/run runs it"]
fn the_longest_step_does_not_grow_with_the_idle_actors() {
    let mut grown = Vec::new();
    for ((event, small, walks_max), (_, large, _)) in longest_steps(ACTORS).into_iter().zip(longest_steps(2 * ACTORS)) {
        println!("{event}: {small} entries with {ACTORS} actors, and {large} with twice as many");
        // Half a walk allows for pages that are full at only one of the sizes.
        let growth_max = walks_max * ACTORS as u64 + ACTORS as u64 / 2;
        if large.saturating_sub(small) > growth_max {
            grown.push(event);
        }
    }
    assert!(grown.is_empty(), "a step walks the table in {grown:?}");
}
