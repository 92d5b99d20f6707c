//! A host that can't start a kind, and children that can't start anywhere.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use haulout::proto::{Rule, Rules};
use haulout_sim::{Cluster, NodeIdx, Plan, Range};

use crate::support::*;

/// Returns two nodes that run 30 children, and a third that has joined and can start none of them.
fn joined_by_a_broken_host(rules: Rules) -> Cluster {
    let mut cluster = cluster(rules, &["a", "b"]);
    for number in 0..30 {
        run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
    }
    let timeout = || Plan { start_delay: Range::fixed(secs(5)), ..Plan::failing("no answer from the database") };
    cluster.children().plan_with(move |node, _, _| (node == C).then(timeout));
    cluster.add_node("c");
    cluster.run_for(secs(20));
    cluster
}

/// Goal: children do not stay down on a host that can start none of their kind. Method: such a host joins.
#[test]
fn a_child_that_fails_on_one_node_moves_to_another() {
    needs(Rule::FailingIsDeclined, |rules| {
        let cluster = joined_by_a_broken_host(rules);
        let down =
            (0..30).filter(|number| !runs(&cluster, &format!("child-{number}")).iter().any(|run| run.is_running()));
        match down.count() {
            0 => Ok(()),
            down => Err(format!("{down} children are down")),
        }
    });
}

/// Goal: such a host interrupts only a few children. Method: as above.
#[test]
fn few_children_are_taken_over_until_one_is_up() {
    assert_holds(|rules| {
        let cluster = joined_by_a_broken_host(rules);
        let tried: BTreeSet<_> =
            cluster.journal().runs().iter().filter(|run| run.node == C).map(|run| &run.id).collect();
        if tried.len() <= 3 { Ok(()) } else { Err(format!("{} children were interrupted", tried.len())) }
    });
}

/// Goal: a child that can't start anywhere does not keep moving through the cluster. Method: one such child, on five nodes that run other
/// children.
#[test]
fn a_child_that_has_failed_on_two_nodes_stays() {
    assert_holds(|rules| {
        let names = ["a", "b", "c", "d", "e"];
        let mut cluster = cluster(rules, &names);
        for name in names {
            run_child(&mut cluster, A, spec(&id_owned(&names, &[(5, name)]), ""));
        }
        cluster.children().plan_with(|_, start, _| (start.id == child("ill")).then(|| Plan::failing("bad address")));
        let start = cluster.start(A, spec("ill", ""));
        accepted(&mut cluster, start);
        cluster.run_for(secs(60));
        let nodes: BTreeSet<NodeIdx> = runs(&cluster, "ill").iter().map(|run| run.node).collect();
        if nodes.len() == 2 { Ok(()) } else { Err(format!("it was tried on {nodes:?}")) }
    });
}

/// Goal: a child is never left unplaced because all nodes have declined it. Method: a child that could not start on a runs on b, which
/// crashes.
#[test]
fn the_last_node_withdraws_its_decline() {
    needs(Rule::LastTakesBack, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        let is_broken = Rc::new(Cell::new(true));
        let fails = is_broken.clone();
        cluster
            .children()
            .plan_with(move |node, _, _| (node == A && fails.get()).then(|| Plan::failing("no database")));
        run_child(&mut cluster, A, spec(&id, ""));
        is_broken.set(false);
        cluster.crash(B);
        runs_once(&mut cluster, &id, "")
    });
}

/// Goal: children that connect only after their start do not stay on a host without a route. Method: a scenario.
#[test]
fn runs_that_keep_failing_on_one_host_move() {
    scenario_needs(Rule::FailingRunsMove, "runs-fail-on-one-host");
}

/// Goal: such a host gets its share back when it is repaired, although no child has to start. Method: a broken host joins, and is
/// repaired.
#[test]
fn a_repaired_host_finds_that_out() {
    needs(Rule::HostsTestThemselves, |rules| {
        let mut cluster = joined_by_a_broken_host(rules);
        cluster.children().plan_with(|_, _, _| None);
        cluster.run_for(secs(100));
        let on_c = cluster.journal().runs().iter().filter(|run| run.node == C && run.is_running()).count();
        if on_c > 3 { Ok(()) } else { Err(format!("{on_c} children run on it")) }
    });
}

/// Goal: a faulty child leaves its group even. Method: a scenario.
#[test]
fn a_child_that_has_failed_on_two_nodes_returns_to_the_first() {
    scenario_needs(Rule::FaultyChildrenReturn, "child-fails-on-every-node");
}

/// Goal: it interrupts no sibling either. Method: the same scenario.
#[test]
fn a_decline_moves_only_its_own_child() {
    scenario_needs(Rule::DeclinesMoveNoSibling, "child-fails-on-every-node");
}

/// Goal: a repaired host takes its children back, although each of them has also failed on another node.
#[test]
fn a_repaired_host_tests_itself_with_a_child_that_has_failed_elsewhere() {
    scenario_needs(Rule::OnceFaultyChildrenAreTests, "only-faulty-children-are-left-for-a-test");
}
