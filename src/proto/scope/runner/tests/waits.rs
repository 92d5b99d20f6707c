//! Tests of what `explain` says on the owner of a child whose start waits.

use std::time::Duration;

use crate::ChildId;
use crate::proto::ScopeId;
use crate::proto::testing::{Nodes, SCOPE, spec};
use crate::status::NotRunning;

/// Starts children, and returns the summaries of those that are pending on node 0, as that node explains them.
fn pending_on_first_node(nodes: &mut Nodes, count: usize) -> Vec<String> {
    let ids: Vec<String> = (0..count).map(|n| format!("child-{n}")).collect();
    for id in &ids {
        drop(nodes.start(0, spec(id)));
    }
    nodes.run_for(Duration::from_millis(100));

    let pending = Some(NotRunning::Pending { node: "127.0.0.1:7946".into() });
    let mut summaries = Vec::new();
    for id in &ids {
        let id = ChildId::new(id.as_str()).expect("a valid id");
        let explanation = nodes.nodes[0].explanation(ScopeId::of(SCOPE), &id).flatten().expect("a known child");
        if explanation.not_running == pending {
            summaries.push(explanation.summary);
        }
    }
    summaries
}

/// Goal: `explain` names the member whose permission is missing, and no member that has answered. Method: cut off one of three nodes.
#[test]
fn a_start_that_lacks_an_answer_names_the_member() {
    let mut nodes = Nodes::settled(3);
    nodes.cut_off.insert(2);
    let summaries = pending_on_first_node(&mut nodes, 12);
    assert!(!summaries.is_empty());
    for summary in summaries {
        assert_eq!(
            summary,
            "it is waiting to be started on 127.0.0.1:7946, which needs the permission of 127.0.0.3:7946"
        );
    }
}

/// Goal: `explain` says when a start only waits for other starts. Method: more children than start slots, whose `init` never returns.
#[test]
fn a_start_without_a_slot_says_that_others_go_first() {
    let mut nodes = Nodes::settled(1);
    nodes.hanging.insert(0);
    let starting_max = crate::Limits::default().starting_max;
    let summaries = pending_on_first_node(&mut nodes, starting_max + 10);
    assert_eq!(summaries, ["it is waiting to be started on 127.0.0.1:7946, which starts other children first"; 10]);
}
