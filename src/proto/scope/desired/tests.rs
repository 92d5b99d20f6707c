//! Tests of start-up children whose arguments contain a map, which each process serializes in a different order.

use std::time::Duration;

use crate::proto::ScopeId;
use crate::proto::testing::{Nodes, SCOPE, spec};
use crate::spec::ChildSpec;
use crate::spec::argument_forms::both;

/// Returns the same child as a process with this map order writes it.
fn with_map(order: &[u8]) -> ChildSpec {
    let stored = ChildSpec::raw("map", "kind", both(order, b"in order")).unwrap();
    ChildSpec::of_desired(stored.id().clone(), stored.spec())
}

/// Goal: lists with the same map count as equal. Method: a child that only a third node lists is terminated once that node is down.
#[test]
fn lists_with_maps_are_followed() {
    let mut nodes =
        Nodes::listing(&[vec![with_map(b"ab")], vec![with_map(b"ba")], vec![with_map(b"ab"), spec("more")]]);
    nodes.run_until(|nodes| nodes.runs_of("map").len() == 1 && nodes.runs_of("more").len() == 1);
    nodes.cut_off.insert(2);
    nodes.run_for(Duration::from_secs(30));
    let on_others = |id| nodes.runs_of(id).into_iter().filter(|(node, _)| *node != 2).count();
    assert_eq!((on_others("map"), on_others("more")), (1, 0));
}

/// Goal: such a child stays terminated. Method: one node terminates it, and the other lists it with a different map order.
#[test]
fn children_with_maps_stay_terminated() {
    let mut nodes = Nodes::listing(&[vec![with_map(b"ab")], vec![with_map(b"ba")]]);
    nodes.run_until(|nodes| nodes.runs_of("map").len() == 1);
    nodes.run_for(Duration::from_secs(10));
    nodes.terminate(0, "map");
    nodes.run_for(Duration::from_secs(30));
    assert_eq!(nodes.runs_of("map"), []);
    assert!(nodes.nodes[1].why_not_running(ScopeId::of(SCOPE), spec("map").id()).is_err(), "it is not found");
}
