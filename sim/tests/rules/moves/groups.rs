//! The rule that spreads the children of a group, and groups on a broken host.

use haulout::proto::{Rule, Rules};
use haulout_sim::{Cluster, Plan};

use crate::support::*;

/// Goal: three children of a group run on three nodes, whatever their ids. Method: ids that plain placement would put on one node.
#[test]
fn the_children_of_a_group_are_spread() {
    needs(Rule::GroupsAreSpread, |rules| {
        let names = ["a", "b", "c"];
        let mut cluster = cluster(rules, &names);
        let ids = ids_owned(&names, "a", 3);
        for id in &ids {
            run_child(&mut cluster, B, spec(id, "").in_group("consumers").expect("a short name"));
        }
        for id in &ids {
            runs_once(&mut cluster, id, "")?;
        }
        match [A, B, C].iter().find(|node| !ids.iter().any(|id| runs_on(&cluster, id, **node))) {
            Some(node) => Err(format!("node {} has none of three children", names[node.0])),
            None => Ok(()),
        }
    });
}

/// Returns a cluster in a deploy. The old node a has found that it can start nothing, the new node b waits for its place, and a has just
/// declined `x`, which is in a group.
fn declined_during_a_deploy() -> Cluster {
    let mut cluster = cluster(Rules::default(), &["a"]);
    cluster.children().plan_with(|node, _, _| (node == A).then(|| Plan::failing("no database")));
    cluster.set_version("2");
    cluster.add_node("b");
    cluster.run_for(secs(2));
    for id in ["plain-0", "plain-1"] {
        let start = cluster.start(A, spec(id, ""));
        accepted(&mut cluster, start);
        cluster.run_for(secs(2) + millis(50));
    }
    let start = cluster.start(A, spec("x", "").in_group("group").expect("a short name"));
    accepted(&mut cluster, start);
    assert!(cluster.members(A).iter().any(|member| member.waits_for_place) && runs(&cluster, "x").is_empty());
    cluster
}

/// Goal: a broken host neither hangs nor keeps a child of a group when the only other node waits for its place.
#[test]
fn a_declined_child_of_a_group_goes_to_a_waiting_node() {
    let mut cluster = declined_during_a_deploy();
    cluster.expect(secs(3), "x runs on b", |cluster| runs_on(cluster, "x", B));
}

/// Goal: the child is tried again if that node goes first. Method: it crashes, and the first host is repaired.
#[test]
fn a_declined_child_of_a_group_returns_if_the_waiting_node_goes() {
    let mut cluster = declined_during_a_deploy();
    cluster.crash(B);
    cluster.run_for(secs(2));
    assert!(runs(&cluster, "x").iter().any(|run| run.node == A));
    cluster.children().plan_with(|_, _, _| None);
    cluster.expect(RECOVERY, "x runs on a", |cluster| runs_on(cluster, "x", A));
}
