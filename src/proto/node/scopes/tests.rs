//! An input advances the scopes that need it, and no others.

use std::time::Duration;

use crate::proto::store::{LEASE_DEFAULT, StoreSetup};
use crate::proto::testing::{Nodes, SCOPE, setup, spec};
use crate::proto::{ChildEvent, Command, ScopeId, ScopeSetup};
use crate::spec::{ChildId, Kind};

/// Returns nodes that have settled in this many scopes beside the usual one, and the ids of those scopes in their order.
fn with_scopes(size: usize, count: usize) -> (Nodes, Vec<ScopeId>) {
    let mut nodes = Nodes::settled(size);
    let mut ids = Vec::new();
    for number in 0..count {
        let name = format!("tenant-{number}");
        let kinds = vec![Kind::new("kind").unwrap()];
        for node in 0..size {
            nodes.call(node, Command::JoinScope(ScopeSetup { kinds: kinds.clone(), ..setup(&name) }));
        }
        ids.push(ScopeId::of(&name));
    }
    nodes.run_for(Duration::from_secs(20));
    assert!(nodes.nodes.iter().all(|node| node.is_quiet()));
    ids.sort();
    (nodes, ids)
}

/// Returns how many steps the scopes of the first node take for an action.
fn steps_for(nodes: &mut Nodes, act: impl FnOnce(&mut Nodes)) -> usize {
    let before = nodes.nodes[0].scopes.steps;
    act(nodes);
    nodes.nodes[0].scopes.steps - before
}

#[test]
fn a_command_costs_the_same_among_any_number_of_scopes() {
    let [few, many] = [2, 40].map(|count| {
        let (mut nodes, _) = with_scopes(1, count);
        let command = Command::Whereis { scope: ScopeId::of(SCOPE), id: ChildId::new("a").unwrap() };
        steps_for(&mut nodes, |nodes| assert!(nodes.call(0, command).is_some()))
    });
    assert!(few > 0);
    assert_eq!(many, few);
}

/// Method: each scope has a store that never answers, so that its timer keeps firing. The scopes join at different times.
#[test]
fn the_timers_of_a_scope_cost_the_same_among_any_number_of_scopes() {
    let [few, many] = [4, 40].map(|count| {
        let mut nodes = Nodes::settled(1);
        for number in 0..count {
            let store = StoreSetup { id: 1, lease: LEASE_DEFAULT };
            nodes.call(0, Command::JoinScopeWithStore(setup(&format!("tenant-{number}")), store));
            nodes.run_for(Duration::from_millis(7));
        }
        steps_for(&mut nodes, |nodes| nodes.run_for(Duration::from_mins(1))) / count
    });
    assert!(few > 60, "{few}");
    assert!(many <= few + few / 10, "{many} steps for each of many scopes, and {few} for each of few");
}

/// Goal: a scope whose starts wait for the slots of another goes on as soon as those are free, although no input concerns it. Method: no
/// time passes, so no timer can help. On two nodes, the rounds also queue for their turn to ask.
#[test]
fn starts_go_on_when_another_scope_frees_their_slots() {
    for size in [1, 2] {
        let (mut nodes, ids) = with_scopes(size, 2);
        let slots = nodes.nodes[0].cx.budget().max();
        nodes.hanging.extend(0..size);
        for (scope, name, count) in [(ids[0], "slow", 3 * slots), (ids[1], "waiting", 100)] {
            for number in 0..count {
                nodes.begin(0, Command::Start { scope, spec: spec(&format!("{name}-{number}")), replicated: 0 });
            }
        }
        assert_eq!(nodes.started.len(), size * slots);

        nodes.hanging.clear();
        for (node, run) in Vec::from_iter(nodes.running.keys().copied()) {
            nodes.nodes[node].handle_child(nodes.now, run, ChildEvent::Started);
        }
        nodes.carry_all();
        assert_eq!(nodes.started.len(), 3 * slots + 100, "on {size} nodes");
    }
}
