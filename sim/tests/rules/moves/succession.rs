//! Rules by which a node with a new service version takes the place of an older node.

use std::time::Duration;

use haulout::proto::Rules;
use haulout_sim::{Cluster, NodeIdx};

use crate::support::*;

/// Goal: when a node is replaced, its children move once and no others move. Method: b joins with another version, then a leaves.
#[test]
fn a_newcomer_takes_the_place_of_an_older_node() {
    assert_holds(|rules| {
        let mut cluster = cluster(rules, &["a", "c"]);
        // The new node owns them under its own name, but not under the name of the leaving node.
        let ids = ids_owned(&["a", "c", "b"], "b", 9);
        for id in ids.iter() {
            run_child(&mut cluster, B, spec(id, ""));
        }
        let stay = ids.iter().filter(|id| runs_on(&cluster, id, B)).cloned().collect::<Vec<_>>();
        cluster.set_version("2");
        cluster.add_node("b");
        cluster.converge(RECOVERY);
        let leave = cluster.leave(A);
        let _ = cluster.wait(leave);
        cluster.run_for(secs(5));
        match stay.iter().find(|id| runs(&cluster, id).len() > 1) {
            Some(id) => Err(format!("{id} has moved, although its node has not left")),
            None => Ok(()),
        }
    });
}

fn leave(cluster: &mut Cluster, node: NodeIdx) {
    let leave = cluster.leave(node);
    let _ = cluster.wait(leave);
}

fn add(cluster: &mut Cluster, name: &str, version: &str) -> NodeIdx {
    cluster.set_version(version);
    let node = cluster.add_node(name);
    cluster.converge(RECOVERY);
    node
}

fn add_with_kinds(cluster: &mut Cluster, name: &str, version: &str, kinds: &[&str]) -> NodeIdx {
    cluster.set_version(version);
    let mut options = cluster.node_options();
    options.kinds = Vec::from_iter(kinds.iter().map(|kind| kind.to_string()));
    let node = cluster.add_node_with(name, options);
    cluster.converge(RECOVERY);
    node
}

/// The kinds of nodes that can't run the children of these tests: one that only calls, and one with another job.
const OTHER_KINDS: [&[&str]; 2] = [&[], &["other"]];

/// Goal: a node that is added without a new version takes its share at once, whatever the version of members that run none of its kinds.
#[test]
fn a_node_waits_for_no_place_of_a_member_with_other_kinds() {
    assert_holds(|rules| {
        OTHER_KINDS.into_iter().try_for_each(|kinds| {
            let mut cluster = cluster(rules, &[]);
            add_with_kinds(&mut cluster, "gateway", "7", kinds);
            let first = add(&mut cluster, "a", "1");
            let id = ids_owned(&["a", "b"], "b", 1).remove(0);
            run_child(&mut cluster, first, spec(&id, ""));
            cluster.run_for(secs(35));
            let second = add(&mut cluster, "b", "1");
            cluster.run_for(secs(5));
            if runs_on(&cluster, &id, second) { Ok(()) } else { Err(format!("b stays empty beside {kinds:?}")) }
        })
    });
}

/// Goal: if two groups of nodes with different kinds are deployed together, each child moves once. Method: a gateway and a worker are
/// replaced, in both orders.
#[test]
fn a_place_goes_to_a_node_that_can_run_its_children() {
    let deploys = |rules, kinds, is_gateway_first| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let gateway = add_with_kinds(&mut cluster, "old-gateway", "1", kinds);
        for number in 0..40 {
            run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
        }
        let had_to = cluster.journal().alive().filter(|run| run.node == C).count();
        let before = cluster.journal().runs().len();

        // The first of the old nodes to leave finds that a node of the other group has waited longest.
        let leavers = if is_gateway_first {
            add(&mut cluster, "d", "2");
            add_with_kinds(&mut cluster, "new-gateway", "2", kinds);
            [gateway, C]
        } else {
            add_with_kinds(&mut cluster, "new-gateway", "2", kinds);
            add(&mut cluster, "d", "2");
            [C, gateway]
        };
        for node in leavers {
            leave(&mut cluster, node);
        }
        cluster.run_for(secs(40));
        match cluster.journal().runs().len() - before {
            moves if moves == had_to => no_overlap(&cluster),
            moves => Err(format!("{moves} moves for {had_to} children, beside {kinds:?}")),
        }
    };
    for kinds in OTHER_KINDS {
        for is_gateway_first in [false, true] {
            assert_holds(|rules| deploys(rules, kinds, is_gateway_first));
        }
    }
}

/// Replaces two of four nodes while a third new node waits. After `after`, the three new nodes leave in `order`. Those with children leave
/// only when a node of version `back_to` is waiting.
fn rolls_back(rules: Rules, order: [usize; 3], back_to: &str, after: Duration) -> Guarantee {
    let mut cluster = cluster(rules, &["a", "b", "c", "d"]);
    for number in 0..40 {
        run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
    }
    let mut new = Vec::new();
    for (name, old) in [("e", Some(NodeIdx(3))), ("f", Some(C)), ("g", None)] {
        new.push(add(&mut cluster, name, "2"));
        if let Some(old) = old {
            leave(&mut cluster, old);
        }
    }
    cluster.run_for(after);
    let had_to = cluster.journal().alive().filter(|run| new.contains(&run.node)).count();
    let before = cluster.journal().runs().len();
    let mut replacements = ["i", "h"].to_vec();
    let mut is_waiting = false;
    for number in order {
        if let Some(name) = replacements.pop_if(|_| !is_waiting) {
            add(&mut cluster, name, back_to);
        }
        cluster.run_for(secs(3));
        leave(&mut cluster, new[number]);
        is_waiting = number == 2;
    }
    cluster.run_for(secs(40));
    match cluster.journal().runs().len() - before {
        moves if moves == had_to => no_overlap(&cluster),
        moves => Err(format!("{moves} moves for {had_to} children, in the order {order:?}")),
    }
}

/// Goal: when a half-finished deployment is rolled back, only the children of its nodes move, once each. Method: every order in which the
/// three new nodes can leave.
#[test]
fn a_rollback_moves_each_child_once() {
    let orders = [[0, 2, 1], [2, 0, 1], [0, 1, 2], [1, 0, 2], [1, 2, 0], [2, 1, 0]];
    assert_holds(|rules| orders.into_iter().try_for_each(|order| rolls_back(rules, order, "1", SOON)));
}

/// Goal: the same holds if a third version replaces the second, and if the waiting node's 30 seconds expire meanwhile.
#[test]
fn a_late_rollback_to_a_third_version_moves_each_child_once() {
    assert_eq!(rolls_back(Rules::default(), [0, 1, 2], "3", secs(26)), Ok(()));
}

/// Goal: of two newer versions, the one that joined last takes over. Method: a node of each version is waiting when an old node leaves.
#[test]
fn the_version_that_came_last_gets_the_place() {
    let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
    let id = ids_owned(&["a", "b", "c"], "c", 1).remove(0);
    run_child(&mut cluster, A, spec(&id, ""));
    add(&mut cluster, "broken", "2");
    let mended = add(&mut cluster, "mended", "3");
    leave(&mut cluster, C);
    cluster.run_for(SOON);
    assert!(runs_on(&cluster, &id, mended));
}

/// Goal: a successor keeps its assigned place, whenever it gets it. Method: the old node leaves at each 10 ms step of the second between
/// two of the successor's checks.
#[test]
#[ignore = "slow"]
fn a_successor_keeps_its_place_until_the_old_node_drains() {
    for after in 0..100 {
        let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
        add(&mut cluster, "d", "2");
        cluster.run_for(millis(10 * after));
        leave(&mut cluster, C);
        cluster.run_for(secs(6));
        assert!(cluster.members(A).iter().any(|member| &*member.place == "c"), "after {after}0 ms");
    }
}

/// Goal: a deploy with a surge moves each child once in a large cluster too. Method: 6 of 24 nodes are replaced at the same moment.
#[test]
#[ignore = "slow"]
fn nodes_that_leave_a_large_cluster_together_all_find_successors() {
    assert_holds(|rules| {
        let names = Vec::from_iter((0..24).map(|number| format!("old-{number}")));
        let mut cluster = cluster(rules, &Vec::from_iter(names.iter().map(String::as_str)));
        for number in 0..100 {
            run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
        }
        let new = Vec::from_iter((0..6).map(|number| add(&mut cluster, &format!("new-{number}"), "2")));
        let before = cluster.journal().runs().len();
        let leaves = Vec::from_iter((18..24).map(|node| cluster.leave(NodeIdx(node))));
        for leave in leaves {
            let _ = cluster.wait(leave);
        }
        cluster.run_for(secs(5));
        match cluster.journal().runs()[before..].iter().find(|run| !new.contains(&run.node)) {
            Some(run) => Err(format!("{} has moved to an old node", run.id)),
            None => no_overlap(&cluster),
        }
    });
}

/// Replaces a by d, whose children then wait a minute for their permits. Returns the cluster and the next new node.
fn update_that_waits_for_permits(rules: Rules) -> (Cluster, NodeIdx) {
    let mut cluster = cluster(rules, &["a", "b", "c"]);
    for number in 0..24 {
        run_child(&mut cluster, A, spec(&format!("child-{number}"), "permit:60000"));
    }
    add(&mut cluster, "d", "2");
    leave(&mut cluster, A);
    let next = cluster.add_node("e");
    cluster.run_for(secs(5));
    (cluster, next)
}

/// Goal: no healthy child is stopped while others are down for lack of permits. The node does take its share later.
#[test]
fn a_newcomer_takes_no_share_while_moved_children_wait_for_permits() {
    assert_holds(|rules| {
        let (mut cluster, next) = update_that_waits_for_permits(rules);
        let has_share = |cluster: &Cluster| cluster.journal().alive().any(|run| run.node == next);
        cluster.run_for(secs(45));
        if has_share(&cluster) {
            return Err("e has taken children while those of d were waiting".into());
        }
        cluster.expect(secs(50), "e takes its share", |cluster| has_share(cluster));
        no_overlap(&cluster)
    });
}

/// Goal: the children of a crashed node go to the one that has waited longest, and no others move. Method: an old node crashes, or d.
#[test]
fn a_newcomer_that_waits_for_permits_succeeds_a_crashed_node() {
    for crashed in [B, NodeIdx(3)] {
        assert_holds(|rules| {
            let (mut cluster, next) = update_that_waits_for_permits(rules);
            cluster.add_node("f");
            cluster.run_for(secs(3));
            let orphans = cluster.journal().alive().filter(|run| run.node == crashed).count();
            let before = cluster.journal().runs().len();
            cluster.crash(crashed);
            cluster.run_for(secs(10));
            let nodes = Vec::from_iter(cluster.journal().runs()[before..].iter().map(|run| run.node));
            if nodes != vec![next; orphans] {
                return Err(format!("{orphans} children have started on {nodes:?}"));
            }
            no_overlap(&cluster)
        });
    }
}
