//! Rules of the balancer, and its promises for deploys and heavy children.

use std::time::Duration;

use haulout::proto::{Override, Rule, Rules};
use haulout::{ChildSpec, Restart};
use haulout_sim::{Cluster, NodeIdx, Options};

use super::overrides::order;
use crate::support::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn add(cluster: &mut Cluster, name: &str) -> NodeIdx {
    let mut options = cluster.node_options();
    options.labels.insert("@balance".into(), "0".into());
    cluster.add_node_with(name, options)
}

/// Returns three nodes that balance, of which a has children with these loads.
fn with_loads(rules: Rules, loads: &[f64], spec_of: impl Fn(usize, &str) -> ChildSpec) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    for name in NAMES {
        add(&mut cluster, name);
    }
    cluster.converge(RECOVERY);
    let ids = ids_owned(&NAMES, "a", loads.len());
    for (number, id) in ids.iter().enumerate() {
        run_child(&mut cluster, A, spec_of(number, id));
        cluster.set_load(id, loads[number]);
    }
    (cluster, ids)
}

fn plain(_: usize, id: &str) -> ChildSpec {
    spec(id, "")
}

fn count_on(cluster: &Cluster, ids: &[String], node: NodeIdx) -> usize {
    ids.iter().filter(|id| runs_on(cluster, id, node)).count()
}

fn moves(cluster: &Cluster) -> u64 {
    cluster.total_stats().balance_moves
}

#[test]
#[ignore = "slow"]
fn a_moved_child_rests() {
    scenario_needs(Rule::MovedChildrenRest, "loads-change-and-are-balanced");
}

/// Goal: the balancer moves the children that it may, and no others. Method: the four heaviest are bound in the four ways.
#[test]
fn bound_children_are_left_alone() {
    needs(Rule::BoundChildrenAreNotBalanced, |rules| {
        let bind = |number, id: &str| match number {
            0 => spec(id, "").staying().unwrap(),
            1 => spec(id, "").restart(Restart::Temporary),
            2 => spec(id, "").wait_for_node(secs(5)).unwrap(),
            _ => spec(id, ""),
        };
        let (mut cluster, ids) = with_loads(rules, &[2.0, 2.0, 2.0, 2.0, 1.0, 1.0, 1.0, 1.0], bind);
        _ = order(&mut cluster, A, &ids[3], Override::Move(Some("a".into())));
        cluster.run_for(secs(200));
        match (count_on(&cluster, &ids[..4], A), count_on(&cluster, &ids[4..], A), moves(&cluster)) {
            (4, 0, 4) => Ok(()),
            other => Err(format!("bound children on a, others on a, and moves: {other:?}")),
        }
    });
}

/// Goal: a node that has no load because its children fail gets no others. Method: runs of the kind fail on c.
#[test]
fn a_failing_node_attracts_no_child() {
    needs(Rule::FailingNodesAttractNone, |rules| {
        let (mut cluster, ids) = with_loads(rules, &[1.0; 12], |_, id| spec(id, "connects:run"));
        cluster.children().lack(C, true);
        for id in ids_owned(&NAMES, "c", 4) {
            _ = cluster.start(A, spec(&id, "connects:run"));
        }
        cluster.run_for(secs(200));
        let tried = ids.iter().flat_map(|id| runs(&cluster, id)).filter(|run| run.node == C).count();
        assert!(count_on(&cluster, &ids, B) >= 3);
        if tried == 0 { Ok(()) } else { Err(format!("{tried} runs were tried on c")) }
    });
}

/// Goal: nothing is balanced during a rolling update. Method: c is restarted every 25 s.
#[test]
fn nothing_is_balanced_while_members_change() {
    needs(Rule::BalanceWaitsForCalm, |rules| {
        let (mut cluster, _) = with_loads(rules, &[1.0; 12], plain);
        for _ in 0..6 {
            let leave = cluster.leave(C);
            _ = cluster.wait(leave);
            cluster.run_for(secs(5));
            cluster.restart(C);
            cluster.run_for(secs(20));
        }
        let during = moves(&cluster);
        cluster.run_for(secs(120));
        assert!(moves(&cluster) >= 7);
        if during == 0 { Ok(()) } else { Err(format!("{during} children were moved")) }
    });
}

/// Goal: a child that is heavier than a node's share stays, its siblings leave, and a deploy with versions keeps that with one move each.
#[test]
fn a_deploy_keeps_the_balance_around_a_heavy_child() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[30.0, 1.0, 1.0, 1.0, 1.0, 1.0, 1.0], plain);
    cluster.run_for(secs(200));
    let counts = |cluster: &Cluster, nodes: [NodeIdx; 3]| nodes.map(|node| count_on(cluster, &ids, node));
    assert_eq!((counts(&cluster, [A, B, C]), runs(&cluster, &ids[0]).len()), ([1, 3, 3], 1));

    let before = cluster.journal().runs().len();
    cluster.set_version("2");
    // All join first, because the seeds are among the old nodes.
    let successors = ["d", "e", "f"].map(|name| add(&mut cluster, name));
    cluster.run_for(secs(5));
    for old in [A, B, C] {
        let leave = cluster.leave(old);
        _ = cluster.wait(leave);
    }
    cluster.run_for(Duration::from_secs(200));
    let mut after = counts(&cluster, successors);
    after.sort_unstable();
    assert_eq!((after, cluster.journal().runs().len() - before), ([1, 3, 3], ids.len()));
}

/// Goal: when a deploy turns balancing off, children return to where their ids put them.
#[test]
fn a_deploy_without_balance_undoes_its_moves() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[1.0; 6], plain);
    cluster.run_for(secs(150));
    assert_eq!(count_on(&cluster, &ids, A), 2);
    for node in [A, B, C] {
        let leave = cluster.leave(node);
        _ = cluster.wait(leave);
        cluster.run_for(secs(3));
        cluster.node_options_mut(node).labels.clear();
        cluster.restart(node);
        cluster.run_for(secs(15));
    }
    assert_eq!(count_on(&cluster, &ids, A), 6);
}
