//! Nodes of a new version take the places of older ones, so that each child moves once in a deployment.

use std::assert_matches;

use haulout::MemberInfo;
use haulout::proto::Reply;
use haulout_sim::deploys::{Deploy, measure};
use haulout_sim::{Cluster, NodeIdx, Options};

use crate::support::*;

const D: NodeIdx = NodeIdx(3);

/// Returns three nodes of the first version with `count` children. Nodes that are added later have the second version.
fn before_deploy(seed: u64, count: usize) -> (Cluster, Vec<String>) {
    let mut cluster = cluster_with(Options { seed_nodes: 3, ..Options::seeded(seed) }, 3);
    let ids = start_many(&mut cluster, count);
    cluster.set_version("2");
    (cluster, ids)
}

fn member<'a>(cluster: &'a Cluster, by: NodeIdx, name: &str) -> &'a MemberInfo {
    cluster.members(by).iter().find(|member| &*member.name == name).expect("a member")
}

fn leave(cluster: &mut Cluster, node: NodeIdx) {
    let left = cluster.leave(node);
    assert_matches!(cluster.wait(left), Reply::Left(Ok(())));
}

/// Goal: when all nodes are replaced, each child moves once, in any order and batch size. Method: ten nodes with new names. The test counts
/// the moves. Without versions, some children move repeatedly.
#[test]
fn each_child_moves_once_in_a_deployment() {
    for at_once in [1, 3] {
        let deploy = Deploy { nodes: 10, at_once, keeps_names: false, has_version: true };
        let moves = measure(deploy, 60, 2, 1);
        assert_eq!((moves.mean, moves.max), (1.0, 1), "{at_once} at once");
        let moves = measure(Deploy { has_version: false, ..deploy }, 60, 2, 1);
        assert!(moves.mean > 1.3 && moves.max > 2, "{at_once} at once: {moves:?}");
    }
}

/// Goal: a waiting successor is a full member, runs nothing that others can run, and takes its share eventually if no node leaves. Method:
/// commands through it, a kind that only it knows, and a wait of 30 s.
#[test]
fn a_newcomer_waits_for_half_a_minute() {
    let (mut cluster, mut ids) = before_deploy(0, 60);
    let d = add(&mut cluster, "d", &["kind", "new"]);
    converge_to(&mut cluster, RECOVERY, &ids);
    assert!(member(&cluster, A, "d").waits_for_place && running_on(&cluster, d).is_empty());
    assert!(start(&mut cluster, d, spec("through-d")) && start(&mut cluster, A, spec_of("only-d", "new")));
    ids.extend(["through-d".into(), "only-d".into()]);
    converge_to(&mut cluster, secs(5), &ids);
    assert_eq!(running_on(&cluster, d), [String::from("only-d")].into());
    cluster.run_for(secs(32));
    converge_to(&mut cluster, secs(5), &ids);
    assert!(!member(&cluster, A, "d").waits_for_place);
    assert!((5..30).contains(&running_on(&cluster, d).len()));
    assert_no_overlap(&cluster);
    assert_invariants(&cluster);
}

/// Goal: the successor has exactly what the older node had, in a later deployment too. Method: b is replaced by d, and d by e.
#[test]
fn a_successor_takes_over_exactly_what_the_other_one_ran() {
    let (mut cluster, ids) = before_deploy(1, 60);
    let before = running_on(&cluster, B);
    cluster.add_node("d");
    converge_to(&mut cluster, RECOVERY, &ids);
    leave(&mut cluster, B);
    converge_to(&mut cluster, secs(5), &ids);
    assert_eq!(running_on(&cluster, D), before);
    assert_eq!(&*member(&cluster, A, "d").place, "b");
    cluster.set_version("3");
    let e = cluster.add_node("e");
    converge_to(&mut cluster, RECOVERY, &ids);
    leave(&mut cluster, D);
    converge_to(&mut cluster, secs(5), &ids);
    assert_eq!(running_on(&cluster, e), before);
    assert_no_overlap(&cluster);
    assert_stays_idle(&mut cluster, secs(60));
}

/// Goal: a node that leaves right after its successor has joined still gives it its place. Method: the successor has not settled yet.
#[test]
fn a_successor_that_has_only_just_joined_is_waited_for() {
    let (mut cluster, ids) = before_deploy(4, 60);
    let before = running_on(&cluster, B);
    cluster.add_node("d");
    let has_joined = |cluster: &mut Cluster| cluster.members(B).iter().any(|member| &*member.name == "d");
    cluster.expect(secs(5), "b knows it", has_joined);
    assert!(!member(&cluster, B, "d").settled);
    leave(&mut cluster, B);
    converge_to(&mut cluster, secs(5), &ids);
    assert_eq!(running_on(&cluster, D), before);
}

/// Goal: a node gets a share even if another node holds the place of its name, which happens when addresses are reused. Method: d has taken
/// the place of b, and a new b of either version joins.
#[test]
fn a_name_that_comes_back_finds_a_place() {
    for version in ["2", "3"] {
        let (mut cluster, ids) = before_deploy(2, 60);
        cluster.add_node("d");
        converge_to(&mut cluster, RECOVERY, &ids);
        leave(&mut cluster, B);
        converge_to(&mut cluster, RECOVERY, &ids);
        let taken = running_on(&cluster, D);
        cluster.set_version(version);
        cluster.restart(B);
        cluster.run_for(secs(40));
        converge_to(&mut cluster, secs(5), &ids);
        assert_eq!(&*member(&cluster, A, "b").place, "d");
        let on_d = running_on(&cluster, D);
        assert!(!running_on(&cluster, B).is_empty() && !on_d.is_empty() && on_d.is_subset(&taken));
        assert_no_overlap(&cluster);
    }
}

/// Goal: a crash in the middle of a deployment loses nothing.
/// Method: the newcomer dies while it waits, or just after it was asked; the older one dies instead of leaving.
#[test]
fn a_crash_in_the_middle_of_a_deployment_loses_nothing() {
    for seed in 0..4 {
        let (mut cluster, ids) = before_deploy(seed, 40);
        cluster.add_node("d");
        converge_to(&mut cluster, RECOVERY, &ids);
        match seed {
            0 => cluster.crash(D),
            1 => cluster.crash(B),
            _ => {
                let _ = cluster.leave(B);
                cluster.run_for(millis(if seed == 2 { 2 } else { 10 }));
                cluster.crash(D);
            }
        }
        cluster.run_for(secs(45));
        converge_to(&mut cluster, RECOVERY, &ids);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}

/// Goal: successors that do not answer do not delay a leave. Method: the link between the two nodes is cut.
#[test]
fn a_node_leaves_without_a_successor_if_none_answers() {
    let mut cluster = cluster_with(Options { seed_nodes: 3, ..Options::seeded(5) }, 3);
    let ids = start_many(&mut cluster, 30);
    cluster.set_version("2");
    cluster.add_node("d");
    converge_to(&mut cluster, RECOVERY, &ids);
    cluster.cut(B, D);
    let from = cluster.now();
    leave(&mut cluster, B);
    assert!(cluster.now().since(from) < secs(3));
    cluster.heal();
    cluster.run_for(secs(40));
    converge_to(&mut cluster, RECOVERY, &ids);
    assert_no_overlap(&cluster);
}
