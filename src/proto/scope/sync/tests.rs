use std::time::Duration;

use crate::proto::ScopeId;
use crate::proto::crdt::Seen;
use crate::proto::testing::{Nodes, SCOPE, dot, spec};
use crate::spec::ChildSpec;

/// Goal: a pull delivers missed starts and terminations, and revives nothing. Method: cut a node off too briefly to be declared down, and
/// meanwhile terminate one child and start another.
#[test]
fn a_pull_delivers_missed_changes() {
    let mut nodes = Nodes::settled(2);
    nodes.start(0, spec("old"));
    let pulls = nodes.nodes[1].stats().pulls_completed;
    nodes.cut_off.insert(1);
    nodes.terminate(0, "old");
    nodes.start(0, spec("new"));
    let roots = |nodes: &Nodes| [0, 1].map(|node| nodes.nodes[node].root(ScopeId::of(SCOPE)));
    assert_ne!(roots(&nodes)[0], roots(&nodes)[1]);
    nodes.run_for(Duration::from_millis(500));
    nodes.cut_off.clear();
    nodes.run_until(|nodes| roots(nodes)[0] == roots(nodes)[1] && nodes.nodes.iter().all(|node| node.is_quiet()));
    assert!(nodes.nodes[1].stats().pulls_completed > pulls);
    assert_eq!((nodes.runs_of("old").len(), nodes.runs_of("new").len()), (0, 1));
}

/// Goal: nodes converge after any number of restarts. Method: each of two has seen 35,000 former writers that the other has not.
#[test]
fn nodes_converge_after_many_restarts() {
    let mut nodes = Nodes::settled(2);
    for (node, writers) in [(0, 1_000..36_000), (1, 36_000..71_000)] {
        let mut seen = Seen::default();
        for writer in writers {
            seen.insert(dot(writer, 1));
        }
        nodes.scope(node).table.replicas().desired.adopt_seen(seen);
    }
    nodes.run_for(Duration::from_secs(40));
    assert_eq!(nodes.scope(0).table.root(), nodes.scope(1).table.root());
    assert_eq!(nodes.scope(0).table.desired().seen().len(), 70_000);
}

/// Goal: a pull that finds a mass removal takes several steps, and keeps the other records. Method: a node is cut off while 9,000 of
/// 9,100 children are terminated. No node has their kind, so nothing runs.
#[test]
fn a_mass_removal_is_merged_in_steps() {
    let mut nodes = Nodes::settled(2);
    for number in 0..9_100 {
        nodes.start(0, ChildSpec::raw(format!("child-{number}"), "unknown", "").unwrap());
    }
    let len = |nodes: &Nodes| nodes.nodes[1].measured_scope(ScopeId::of(SCOPE)).unwrap().children_desired;
    nodes.run_until(|nodes| len(nodes) == 9_100);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].active().is_empty());
    for number in 100..9_100 {
        nodes.terminate(0, &format!("child-{number}"));
    }

    nodes.cut_off.clear();
    nodes.run_until(|nodes| len(nodes) < 9_100);
    assert!(len(&nodes) > 100, "all were removed in one step");
    let roots = |nodes: &Nodes| [0, 1].map(|node| nodes.nodes[node].root(ScopeId::of(SCOPE)));
    nodes.run_until(|nodes| roots(nodes)[0] == roots(nodes)[1]);
    assert_eq!(len(&nodes), 100);
}
