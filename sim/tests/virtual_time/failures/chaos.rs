//! The chaos run: nodes come and go, children are started and terminated through random nodes.

use haulout_sim::random::Random;
use haulout_sim::{Cluster, NodeIdx};

use crate::support::*;

/// The state of a chaos run: the desired children and a random number generator.
struct Chaos {
    cluster: Cluster,
    random: Random,
    wanted: Vec<String>,
    started: usize,
}

impl Chaos {
    fn start(&mut self, count: usize) {
        for _ in 0..count {
            let child = format!("child-{:03}", self.started);
            self.started += 1;
            let node = self.any_node();
            let _ = self.cluster.start(node, spec(&child));
            self.wanted.push(child);
        }
    }

    fn terminate(&mut self, count: usize) {
        for _ in 0..count {
            let child = self.wanted.remove(self.random.below(self.wanted.len()));
            let node = self.any_node();
            let _ = self.cluster.terminate(node, &child);
        }
    }

    fn any_node(&mut self) -> NodeIdx {
        let up = self.cluster.up();
        *self.random.pick(&up).expect("a node")
    }

    fn add(&mut self, count: usize) {
        for _ in 0..count {
            let number = self.cluster.nodes().count();
            self.cluster.add_node(&name(number));
        }
    }

    fn pause(&mut self) {
        self.cluster.run_for(secs(1));
    }
}

/// Runs these steps, a second apart: 10 nodes and 60 children; 5 nodes stop; 45 terminates and 60 starts; 10 more nodes; 30 terminates and
/// 30 starts. In the end exactly the desired children must run, once each, with all nodes in agreement and nothing pending.
#[track_caller]
fn run(seed: u64, stop: fn(&mut Cluster, NodeIdx)) {
    // One more seed than the number of stopped nodes, so that new nodes find a member.
    let cluster = Cluster::new(haulout_sim::Options { seed_nodes: 6, ..haulout_sim::Options::seeded(seed) });
    let mut chaos = Chaos { cluster, random: Random::stream(seed, "chaos"), wanted: Vec::new(), started: 0 };
    chaos.add(10);
    chaos.pause();
    chaos.start(60);
    chaos.cluster.run_for(secs(3));
    for _ in 0..5 {
        let node = chaos.any_node();
        stop(&mut chaos.cluster, node);
    }
    chaos.pause();
    chaos.terminate(45);
    chaos.start(60);
    chaos.pause();
    chaos.add(10);
    chaos.pause();
    chaos.terminate(30);
    chaos.start(30);
    chaos.pause();

    let Chaos { mut cluster, mut wanted, .. } = chaos;
    wanted.sort();
    assert_eq!(wanted.len(), 75);
    converge_to(&mut cluster, RECOVERY, &wanted);
    let stopped = cluster.nodes().count() - cluster.up().len();
    assert!((1..=5).contains(&stopped));
    let pending = haulout_sim::invariants::unanswered(cluster.history()).next();
    assert!(pending.is_none(), "seed {seed}: {pending:?}");
    for node in cluster.up() {
        assert!(cluster.node(node).expect("up").is_quiet(), "seed {seed}: {node} waits for something");
        assert_eq!(cluster.stats(node).audit_repairs, 0, "seed {seed}: {node}");
    }
    assert_stays_idle(&mut cluster, secs(20));
    converge_to(&mut cluster, SOON, &wanted);
    assert_invariants(&cluster);
}

/// Goal: the chaos run with nodes that leave gracefully. Method: several seeds.
#[test]
fn the_chaos_run_with_leaving_nodes_ends_with_exactly_the_wanted_children_running_once() {
    for seed in 0..3 {
        run(seed, |cluster, node| {
            let _ = cluster.leave(node);
        });
    }
}

/// Goal: the chaos run with nodes that are killed. They die one at a time, so that no acknowledged command is lost with all nodes that know
/// of it. Method: several seeds.
#[test]
fn the_chaos_run_with_killed_nodes_ends_with_exactly_the_wanted_children_running_once() {
    for seed in 0..3 {
        run(seed, Cluster::crash);
    }
}
