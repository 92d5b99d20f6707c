use std::time::Duration;

use crate::proto::ScopeId;
use crate::proto::crdt::Seen;
use crate::proto::testing::{Nodes, SCOPE, dot, spec};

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
