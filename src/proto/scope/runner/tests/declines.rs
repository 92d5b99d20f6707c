//! Tests of what a new node takes over before it has shown that it can start a kind.

use std::time::Duration;

use crate::proto::scope::runner::fitness::TRIED_MAX;
use crate::proto::testing::{Nodes, spec};
use crate::{ChildId, Outcome};

/// Returns the children that are running or starting on node 2.
fn tried(nodes: &Nodes) -> Vec<ChildId> {
    nodes.running.iter().filter(|((node, _), _)| *node == 2).map(|(_, (id, _))| id.clone()).collect()
}

/// Goal: a new node gets its share even if its trial children are terminated. Method: terminate all of them, and also the next one, which
/// the node picks up before it searches for others.
#[test]
fn others_are_tried_when_the_first_were_terminated() {
    let mut nodes = Nodes::settled(2);
    for n in 0..60 {
        drop(nodes.start(0, spec(&format!("child-{n}"))));
    }
    nodes.run_for(Duration::from_secs(5));
    nodes.hanging.insert(2);
    nodes.nodes.push(Nodes::node(2, "haulout", nodes.now));
    nodes.run_until(|nodes| tried(nodes).len() == TRIED_MAX);
    for id in tried(&nodes) {
        nodes.terminate(0, &id.to_string());
    }
    assert_eq!(tried(&nodes), []);
    for n in 0..60 {
        let id = format!("child-{n}");
        if !nodes.runs_of(&id).is_empty() {
            nodes.exit(&id, Outcome::Error("no".into()));
            nodes.carry_all();
        }
        if let [next] = &tried(&nodes)[..] {
            nodes.terminate(0, &next.to_string());
            break;
        }
    }
    assert_eq!(tried(&nodes), []);
    nodes.run_for(Duration::from_mins(1));
    assert_eq!(tried(&nodes).len(), TRIED_MAX);
}
