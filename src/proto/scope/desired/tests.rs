//! Start-up children whose arguments have a map: each process writes it in another order.

use std::time::Duration;

use crate::proto::testing::{Nodes, spec};
use crate::spec::ChildSpec;
use crate::spec::argument_forms::both;

/// The same child as another process writes it.
fn with_map(order: &[u8]) -> ChildSpec {
    let args = both(order, b"in order");
    let names = args[order.len()..].into();
    ChildSpec { names, ..ChildSpec::raw("map", "kind", order.to_vec()).unwrap() }
}

/// Goal: processes that list the same map follow their lists. Method: what only a third one has listed ends once that is gone.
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

/// Goal: an operator's word holds for such a child, too. Method: one process ends it, the other lists it in another order.
#[test]
fn children_with_maps_stay_ended() {
    let mut nodes = Nodes::listing(&[vec![with_map(b"ab")], vec![with_map(b"ba")]]);
    nodes.run_until(|nodes| nodes.runs_of("map").len() == 1);
    nodes.run_for(Duration::from_secs(10));
    nodes.terminate(0, "map");
    nodes.run_for(Duration::from_secs(30));
    assert_eq!(nodes.runs_of("map"), []);
}
