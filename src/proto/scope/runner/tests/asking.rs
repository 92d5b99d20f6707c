use std::time::Duration;

use crate::proto::Dot;
use crate::proto::crdt::{ChildKey, OwnedKey, Record};
use crate::proto::testing::{Nodes, claim, spec};
use crate::proto::wire::ScopeMessage;
use crate::status::Event;

/// Goal: a child that moves to a new node stops before it starts there, and no other child restarts. Method: twelve children on one node,
/// then a second node joins; check at every step that no child runs twice.
#[test]
fn a_child_starts_on_its_new_owner_when_the_old_one_has_stopped_it() {
    let mut nodes = Nodes::unsettled(2);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].is_quiet());
    let ids: Vec<String> = (0..12).map(|n| format!("child-{n}")).collect();
    for id in ids.iter() {
        drop(nodes.start(0, spec(id)));
    }
    let before: Vec<_> = ids.iter().map(|id| nodes.runs_of(id)).collect();
    nodes.cut_off.clear();
    nodes.run_until(|nodes| {
        assert!(ids.iter().all(|id| nodes.runs_of(id).len() <= 1), "a child runs twice");
        nodes.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 1)
    });
    let mut moved = 0;
    for (id, before) in ids.iter().zip(before) {
        let [(node, epoch)] = nodes.runs_of(id)[..] else { panic!("{id} does not run once") };
        if node == 0 {
            assert_eq!(before, [(0, epoch)], "{id} was restarted needlessly");
        } else {
            assert!(epoch > before[0].1, "the epoch of {id} rises");
            moved += 1;
        }
    }
    assert!((1..12).contains(&moved), "{moved} moved");
}

/// Goal: a silent member delays a start by `confirm_timeout` and no longer, and an event reports it. Method: cut off one of three nodes
/// just before children are started.
#[test]
fn a_silent_member_delays_a_start_until_the_timeout() {
    let mut nodes = Nodes::settled(3);
    nodes.cut_off.insert(2);
    let ids: Vec<String> = (0..6).map(|n| format!("child-{n}")).collect();
    for id in ids.iter() {
        drop(nodes.start(0, spec(id)));
    }
    nodes.run_for(Duration::from_millis(900));
    assert!(nodes.running.is_empty());
    nodes.run_for(Duration::from_millis(300));
    assert!(!nodes.running.is_empty());
    let is_unconfirmed = |event: &Event| matches!(event, Event::StartedUnconfirmed { silent, .. } if silent.len() == 1);
    assert!(nodes.events.iter().any(|(_, event)| is_unconfirmed(event)));
}

/// Goal: after a start beside a silent member, only that member's late claim counts as a duplicate. Method: node 2 is cut off during the
/// start. Then the claim of an earlier run arrives, from it or from the node that has answered.
#[test]
fn only_the_late_claim_of_a_silent_member_is_a_duplicate() {
    for (claimer, conflicts) in [(1, 0), (2, 1)] {
        let mut nodes = Nodes::settled(3);
        nodes.cut_off.insert(2);
        for n in 0..12 {
            drop(nodes.start(0, spec(&format!("child-{n}"))));
        }
        nodes.run_for(Duration::from_millis(1_200));
        let (_, id, _) = nodes.started.iter().find(|(node, ..)| *node == 0).expect("a child on node 0");
        let key = ChildKey::new(id.clone());

        let version = nodes.scope(0).table().record(&key).unwrap().dot;
        let writer = nodes.nodes[claimer].identity().instance;
        let late = Record { dot: Dot { writer, n: 1_000 }, birth: 1_000, over: None, value: claim(version) };
        nodes.deliver(claimer, 0, ScopeMessage::PutOwned(OwnedKey::claim(&key, writer), late));

        assert!(nodes.scope(0).table().is_claimed_elsewhere(&key));
        assert_eq!(nodes.nodes[0].stats().claim_conflicts, conflicts, "the claim of node {claimer}");
    }
}
