//! Rules of the balancer, and its promises for deploys and heavy children.

use haulout::proto::{Override, Rule, Rules};
use haulout::{ChildSpec, Restart};
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Options};

use super::overrides::{order, restart_as};
use crate::support::*;

pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

pub(super) fn add(cluster: &mut Cluster, name: &str) -> NodeIdx {
    let mut options = cluster.node_options();
    options.labels.insert("@balance".into(), "0".into());
    cluster.add_node_with(name, options)
}

/// Returns three nodes that balance, of which a has children with these loads.
pub(super) fn with_loads(
    rules: Rules,
    loads: &[f64],
    spec_of: impl Fn(usize, &str) -> ChildSpec,
) -> (Cluster, Vec<String>) {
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

pub(super) fn plain(_: usize, id: &str) -> ChildSpec {
    spec(id, "")
}

pub(super) fn count_on(cluster: &Cluster, ids: &[String], node: NodeIdx) -> usize {
    ids.iter().filter(|id| runs_on(cluster, id, node)).count()
}

pub(super) fn moves(cluster: &Cluster) -> u64 {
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
    assert_holds(|rules| {
        let bind = |number, id: &str| match number {
            0 => spec(id, "").staying().unwrap(),
            1 => spec(id, "").restart(Restart::Temporary),
            2 => spec(id, "").wait_for_node(secs(5)).unwrap(),
            _ => spec(id, ""),
        };
        let (mut cluster, ids) = with_loads(rules, &[2.0, 2.0, 2.0, 2.0, 1.0, 1.0, 1.0, 1.0], bind);
        _ = order(&mut cluster, A, &ids[3], Override::Move(Some("a".into())));
        cluster.run_for(secs(380));
        match (count_on(&cluster, &ids[..4], A), count_on(&cluster, &ids[4..], A), moves(&cluster)) {
            (4, 0, 4) => Ok(()),
            other => Err(format!("bound children on a, others on a, and moves: {other:?}")),
        }
    });
}

/// Goal: a node that has no load because its children fail gets no others. Method: runs of the kind fail on c.
#[test]
#[ignore = "slow"]
fn a_failing_node_attracts_no_child() {
    assert_holds(|rules| {
        let (mut cluster, ids) = with_loads(rules, &[1.0; 12], |_, id| spec(id, "connects:run"));
        cluster.run_for(secs(225));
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
#[ignore = "slow"]
fn nothing_is_balanced_while_members_change() {
    assert_holds(|rules| {
        let (mut cluster, _) = with_loads(rules, &[1.0; 12], plain);
        for _ in 0..12 {
            let leave = cluster.leave(C);
            _ = cluster.wait(leave);
            cluster.run_for(secs(5));
            cluster.restart(C);
            cluster.run_for(secs(20));
        }
        let during = moves(&cluster);
        cluster.run_for(secs(340));
        assert!(moves(&cluster) >= 7);
        if during == 0 { Ok(()) } else { Err(format!("{during} children were moved")) }
    });
}

/// Goal: changes of members only postpone moves. Method: a node without kinds joins or leaves every minute.
#[test]
fn a_web_tier_that_scales_does_not_stop_balancing() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[1.0; 12], plain);
    for number in 0..4 {
        let options = NodeOptions { kinds: Vec::new(), ..cluster.node_options() };
        let web = cluster.add_node_with(&format!("web-{number}"), options);
        cluster.run_for(secs(60));
        let leave = cluster.leave(web);
        _ = cluster.wait(leave);
        cluster.run_for(secs(60));
    }
    assert_eq!([A, B, C].map(|node| count_on(&cluster, &ids, node)), [4, 4, 4]);
}

/// Goal: a child that is heavier than a node's share stays, its siblings leave, and a deploy with versions keeps that with one move each.
#[test]
#[ignore = "slow"]
fn a_deploy_keeps_the_balance_around_a_heavy_child() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[30.0, 1.0, 1.0, 1.0, 1.0, 1.0, 1.0], plain);
    cluster.run_for(secs(380));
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
    cluster.run_for(secs(380));
    let mut after = counts(&cluster, successors);
    after.sort_unstable();
    assert_eq!((after, cluster.journal().runs().len() - before), ([1, 3, 3], ids.len()));
}

/// Goal: when a deploy turns balancing off, children return to where their ids put them.
#[test]
#[ignore = "slow"]
fn a_deploy_without_balance_undoes_its_moves() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[1.0; 6], plain);
    cluster.run_for(secs(330));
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

/// Goal: nodes that alone can run the heavy children, and share them evenly, keep them. Method: c lacks their label, and lowers the mean.
#[test]
#[ignore = "slow"]
fn equally_busy_nodes_keep_their_children() {
    assert_holds(|rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        let mut options = cluster.node_options();
        options.labels = [("@balance".into(), "0".into()), ("gpu".into(), "yes".into())].into();
        cluster.add_node_with("a", options.clone());
        cluster.add_node_with("b", options);
        add(&mut cluster, "c");
        cluster.converge(RECOVERY);
        for name in ["a", "b"] {
            let ids = ids_owned(&NAMES, name, 10);
            run_child(&mut cluster, A, spec(&ids[0], ""));
            cluster.set_load(&ids[0], 1.0);
            for id in &ids[1..] {
                run_child(&mut cluster, A, spec(id, "").node_selector([("gpu", "yes")]).unwrap());
                cluster.set_load(id, 100.0);
            }
        }
        cluster.run_for(secs(300));
        has_moved(&cluster, 0)
    });
}

/// Goal: steady loads that can't be shared evenly come to rest. Method: seven equal children on three nodes, of which four have to move.
#[test]
#[ignore = "slow"]
fn a_child_that_is_left_over_stays() {
    assert_holds(|rules| {
        let (mut cluster, _) = with_loads(rules, &[1.0; 7], plain);
        cluster.run_for(secs(1_000));
        has_moved(&cluster, 4)
    });
}

/// Goal: the same for other numbers of nodes and children. Method: all begin on a, and none may move in the second half hour.
#[test]
#[ignore = "slow"]
fn equal_loads_come_to_rest() {
    for count in 2..=5 {
        let names = &["a", "b", "c", "d", "e"][..count];
        for children in [count + 1, 2 * count + 1, 3 * count + 1, 3 * count + 2] {
            let mut cluster = Cluster::new(Options::default());
            for name in names {
                add(&mut cluster, name);
            }
            cluster.converge(RECOVERY);
            for id in ids_owned(names, "a", children) {
                run_child(&mut cluster, A, spec(&id, ""));
                cluster.set_load(&id, 1.0);
            }
            cluster.run_for(secs(1_800));
            let before = moves(&cluster);
            cluster.run_for(secs(1_800));
            assert!(before > 0, "{children} children on {count} nodes");
            assert_eq!(moves(&cluster), before, "{children} children on {count} nodes");
        }
    }
}

/// Goal: two heavy children part, although the only other node has no room until it has handed over light ones.
#[test]
#[ignore = "slow"]
fn a_node_makes_room_for_a_heavy_child() {
    let mut cluster = Cluster::new(Options::default());
    let nodes = ["a", "b"].map(|name| add(&mut cluster, name));
    cluster.converge(RECOVERY);
    let heavy = ids_owned(&["a", "b"], "a", 2);
    let light = ids_owned(&["a", "b"], "b", 12);
    for (ids, load) in [(&heavy, 10.0), (&light, 1.0)] {
        for id in ids {
            run_child(&mut cluster, A, spec(id, ""));
            cluster.set_load(id, load);
        }
    }
    cluster.run_for(secs(700));
    assert_eq!(nodes.map(|node| count_on(&cluster, &heavy, node)), [1, 1]);
    assert_eq!(nodes.map(|node| count_on(&cluster, &light, node)), [5, 7]);
}

pub(super) fn has_moved(cluster: &Cluster, expected: u64) -> Guarantee {
    if moves(cluster) == expected { Ok(()) } else { Err(format!("{} children were balanced", moves(cluster))) }
}

/// Goal: a new node gets the children that the hash gives it, and no other child moves.
#[test]
#[ignore = "slow"]
fn a_new_node_gets_its_share_of_balanced_children() {
    assert_holds(|rules| {
        let (mut cluster, ids) = with_loads(rules, &[1.0; 24], plain);
        cluster.run_for(secs(380));
        let before = cluster.journal().runs().len();
        let new = add(&mut cluster, "d");
        cluster.run_for(secs(30));
        let hashed = ids_owned(&["a", "b", "c", "d"], "d", 200);
        let share = ids.iter().filter(|id| hashed.contains(id)).count();
        let found = (count_on(&cluster, &ids, new), cluster.journal().runs().len() - before);
        if found == (share, share) { Ok(()) } else { Err(format!("children on d and moves: {found:?}, not {share}")) }
    });
}

/// Goal: a node that comes back is no new place, also for one that has never seen it. Method: b restarts while a is away.
#[test]
#[ignore = "slow"]
fn overlapping_restarts_keep_the_balance() {
    assert_holds(|rules| {
        let (mut cluster, ids) = with_loads(rules, &[1.0; 6], plain);
        cluster.run_for(secs(330));
        for node in [A, B] {
            let leave = cluster.leave(node);
            _ = cluster.wait(leave);
            cluster.run_for(secs(3));
        }
        for node in [B, A] {
            cluster.restart(node);
            cluster.run_for(secs(40));
        }
        let counts = [A, B, C].map(|node| count_on(&cluster, &ids, node));
        if counts == [2, 2, 2] { Ok(()) } else { Err(format!("the nodes have {counts:?} children")) }
    });
}

/// Goal: two deploys in a row keep the balance. Method: each node restarts under its name with another version, so they exchange their
/// places.
#[test]
#[ignore = "slow"]
fn two_deploys_keep_the_balance() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[1.0; 6], plain);
    cluster.run_for(secs(330));
    for version in ["2", "3"] {
        for node in [A, B, C] {
            restart_as(&mut cluster, node, version);
        }
        cluster.run_for(secs(60));
        cluster.converge(RECOVERY);
        assert_eq!([A, B, C].map(|node| count_on(&cluster, &ids, node)), [2, 2, 2]);
    }
}
