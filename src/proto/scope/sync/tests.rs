use std::time::Duration;

use crate::proto::ScopeId;
use crate::proto::testing::{Nodes, SCOPE, spec};

/// Goal: a node that missed starts and terminates learns of both by a pull, and brings nothing back. Method: it is cut off for a
/// moment, too short to be given up, in which one child is terminated and another one started.
#[test]
fn what_a_node_missed_it_gets_by_a_pull() {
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
