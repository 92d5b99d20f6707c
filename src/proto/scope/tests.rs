use std::assert_matches;
use std::time::Duration;

use crate::error::StartError;
use crate::proto::Reply;
use crate::proto::crdt::{ChildKey, Record};
use crate::proto::testing::{Nodes, dot, spec};
use crate::status::Event;

/// Goal: a new node accepts no command before it has the state of the scope. Method: a start on an unsettled node, which runs once the node
/// has settled.
#[test]
fn a_command_waits_until_the_node_has_settled() {
    let mut nodes = Nodes::unsettled(1);
    assert!(nodes.start(0, spec("one")).is_none());
    assert_eq!(nodes.runs_of("one").len(), 0);
    nodes.run_until(|nodes| nodes.nodes[0].is_quiet());
    assert_eq!(nodes.runs_of("one").len(), 1);
}

/// Goal: any node accepts commands. Method: start a child on one node and terminate it on the other.
#[test]
fn a_command_on_one_node_takes_effect_on_all() {
    let mut nodes = Nodes::settled(2);
    assert_matches!(nodes.start(0, spec("one")), Some(Reply::Started(Ok(true))));
    assert_eq!(nodes.runs_of("one").len(), 1);
    assert_matches!(nodes.start(1, spec("one")), Some(Reply::Started(Ok(false))), "it already exists");
    let other = spec("one").max_restarts(1, Duration::from_secs(1));
    assert_matches!(nodes.start(1, other), Some(Reply::Started(Err(StartError::AlreadyStarted { .. }))));
    assert_matches!(nodes.terminate(1, "one"), Some(Reply::Terminated(Ok(()))));
    assert_eq!(nodes.runs_of("one").len(), 0);
    assert_eq!(nodes.whereis(0, "one"), None);
}

/// Goal: the claims of a dead member are void, and its children run elsewhere. Method: cut off one of three nodes until the others declare
/// it down.
#[test]
fn the_children_of_a_dead_member_run_elsewhere() {
    let mut nodes = Nodes::settled(3);
    for n in 0..12 {
        drop(nodes.start(0, spec(&format!("child-{n}"))));
    }
    let ran_on_two: Vec<String> = (0..12)
        .map(|n| format!("child-{n}"))
        .filter(|id| nodes.runs_of(id).iter().any(|(node, _)| *node == 2))
        .collect();
    assert!(!ran_on_two.is_empty());
    nodes.cut_off.insert(2);
    nodes.run_until(|nodes| nodes.nodes[0].active().len() == 1 && nodes.nodes[1].active().len() == 1);
    nodes.run_for(Duration::from_secs(1));
    for id in &ran_on_two {
        assert!(nodes.runs_of(id).iter().any(|(node, _)| *node < 2), "{id} was taken over");
    }
    assert!(nodes.events.iter().any(|(node, event)| *node == 0 && matches!(event, Event::MemberDown(_))));
}

/// Goal: a version that many members name in their answers to a removal is removed once. Method: four members remember five versions that
/// have lost, and name one at a time. The removals are counted by their tokens.
#[test]
fn losers_are_removed_once() {
    let mut nodes = Nodes::settled(5);
    let key = ChildKey::new(spec("one").id().clone());
    nodes.start(0, spec("one"));
    let now = nodes.now;
    let winner = nodes.scope(0).table.record(&key).unwrap().clone();
    for lost in (1..=5).map(|n| Record { dot: dot(99, n), ..winner.clone() }) {
        nodes.scope(0).table.merge_removal(&key, lost.dot, 0);
        for node in 1..5 {
            nodes.scope(node).delivery.losers().note(now, &key, lost.clone());
        }
    }
    let before = nodes.scope(0).delivery.next_token();
    assert_matches!(nodes.terminate(0, "one"), Some(Reply::Terminated(Ok(()))));
    assert_eq!(nodes.scope(0).delivery.next_token() - before - 1, 6);
}
