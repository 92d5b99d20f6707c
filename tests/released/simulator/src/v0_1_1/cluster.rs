//! The new ways to drive a cluster step by step, and the measurements of moves.

use haulout::{ChildId, ChildSpec, ChildStatus, Standing, StartReason};
use haulout_sim::deploys::{self, Deploy};
use haulout_sim::{Ask, Cluster, FIRST_RELEASE, Firewall, NameService, NodeIdx, Options, Watch, groups};

use crate::secs;

/// Two nodes that run the child `a`.
pub(super) fn running() -> (Cluster, [NodeIdx; 2]) {
    let mut cluster = Cluster::new(Options { kinds: vec!["mailer".into()], ..Options::seeded(7) });
    cluster.let_children_reply();
    cluster.children().hand_over();
    cluster.set_version("1");
    let nodes = ["n0", "n1"].map(|name| cluster.add_node(name));
    cluster.converge(secs(10));
    let start = cluster.start(nodes[0], ChildSpec::raw("a", "mailer", "").unwrap());
    cluster.wait(start);
    cluster.converge(secs(10));
    (cluster, nodes)
}

#[test]
fn a_child_can_be_called_and_watched() {
    let (mut cluster, [first, second]) = running();
    let (scope, id) = (cluster.scope(), ChildId::new("a").unwrap());
    cluster.ask(first, scope, &id, secs(5));
    cluster.watch_child(second, scope, &id);
    cluster.run_for(secs(1));
    let Ask { node, instance: _, to, asked, until, heard: _, taken, ended } = cluster.asks()[0].clone();
    assert_eq!((node, to, until.since(asked), taken.len()), (first, (scope, id.clone()), secs(5), 1));
    assert!(matches!(ended, Some((_, Ok(_)))), "{ended:?}");
    let watch @ Watch { node, instance: _, of, told, is_refused, .. } = cluster.watches().last().unwrap();
    assert_eq!((*node, &of.1, told.is_empty(), *is_refused), (second, &id, false, false));
    assert!(matches!(watch.last(), Some(ChildStatus::Running(_))));
    assert_eq!(cluster.journal().runs()[0].reason, StartReason::FirstKnown);
    assert_eq!(cluster.members(first)[0].version, "1");
}

#[test]
fn a_node_behind_a_firewall_does_not_join() {
    let (mut cluster, _) = running();
    let node = cluster.add_node("blocked");
    cluster.set_firewall(node, Firewall { outgoing: true, incoming: true, unasked: false, translated: false });
    cluster.set_name_service(node, NameService { late: secs(0), missing_until: cluster.now(), missing: Vec::new() });
    cluster.run_for(secs(20));
    assert!(matches!(cluster.standing(node), Standing::Unheard { .. }), "{:?}", cluster.standing(node));
}

#[test]
fn children_can_fail_to_start_on_a_host() {
    let (mut cluster, nodes) = running();
    nodes.into_iter().for_each(|node| cluster.children().lack(node, true));
    let start = cluster.start(nodes[0], ChildSpec::raw("b", "mailer", "").unwrap());
    cluster.wait(start);
    cluster.run_for(secs(2));
    assert!(cluster.journal().runs().iter().any(|run| run.failed_to_start()));
}

#[test]
fn a_node_of_another_revision_can_join_with_another_list() {
    let (mut cluster, [first, second]) = running();
    cluster.deploy(FIRST_RELEASE);
    cluster.relist(second, vec![ChildSpec::raw("listed", "mailer", "new").unwrap()]);
    cluster.children().misread(first, b"new");
    cluster.crash(second);
    cluster.restart(second);
    cluster.run_for(secs(10));
    let children = cluster.converge(secs(30));
    let listed = children.iter().find(|child| child.id.as_bytes() == b"listed").unwrap();
    assert_eq!((listed.node.as_deref(), cluster.is_stranger(second)), (Some("n1"), false));
}

#[test]
fn nodes_that_share_a_processor_are_recorded_as_slow() {
    let (mut cluster, nodes) = running();
    cluster.run_for(secs(10));
    cluster.share_processor(&nodes, 0.5);
    let faults = &cluster.history().faults;
    assert!(nodes.iter().all(|&node| faults.iter().any(|fault| fault.touches(node) && fault.disturbs())));
}

#[test]
fn moves_can_be_measured() {
    let deploy = Deploy { nodes: 3, at_once: 1, keeps_names: false, has_version: true };
    assert_eq!(deploys::measure(deploy, 6, 1, 1), deploys::Moves { mean: 1.0, max: 1, again_percent: 0.0 });
    assert_eq!(deploys::measure_waiting(Deploy { keeps_names: true, ..deploy }, secs(60), 6, 1, 1).max, 1);
    let groups::Moves { started, started_max, joined, left } = groups::measure(3, 3, 1, 1);
    assert!(started_max <= 3 && [started, joined, left].iter().all(|moves| (0.0..=4.0).contains(moves)));
}
