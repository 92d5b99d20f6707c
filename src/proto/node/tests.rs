use std::time::Duration;

use crate::proto::testing::Nodes;
use crate::status::Event;

/// Goal: nodes that know one address of each other become one cluster. Method: three that have the first one as their seed.
#[test]
fn nodes_find_each_other_by_a_seed() {
    let nodes = Nodes::settled(3);
    for node in &nodes.nodes {
        assert_eq!(node.active().len(), 2);
    }
}

/// Goal: a node that belongs to another cluster is let in nowhere, and its users hear why. Method: its seed is a node of the
/// first cluster.
#[test]
fn a_node_of_another_cluster_is_told_why_it_is_refused() {
    let mut nodes = Nodes::settled(1);
    let now = nodes.now;
    nodes.nodes.push(Nodes::node(1, "another", now));
    nodes.carry_all();
    nodes.run_for(Duration::from_secs(5));
    assert!(nodes.nodes.iter().all(|node| node.active().is_empty()));
    let is_why = |event: &Event| matches!(event, Event::JoinRefused { reason, .. } if reason.contains("another"));
    assert!(nodes.events.iter().any(|(node, event)| *node == 1 && is_why(event)));
}

/// Goal: a member that was cut off is given up, and is one again when it can be heard, as the same instance under another
/// identity. Method: half a minute apart.
#[test]
fn a_member_that_was_declared_down_comes_back() {
    let mut nodes = Nodes::settled(3);
    let before = nodes.nodes[2].identity();
    nodes.cut_off.insert(2);
    nodes.run_for(Duration::from_secs(30));
    assert_eq!(nodes.nodes[0].active().len(), 1);
    nodes.cut_off.clear();
    nodes.run_until(|nodes| nodes.nodes.iter().all(|node| node.active().len() == 2));
    let after = nodes.nodes[2].identity();
    assert_eq!(after.instance, before.instance);
    assert!(after.bump > before.bump);
}
