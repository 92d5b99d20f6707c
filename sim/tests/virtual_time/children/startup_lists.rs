//! Start-up children follow the lists of the members through deploys, canaries, rollbacks and concurrent commands.

use std::assert_matches;

use haulout::proto::Reply;
use haulout::{ChildSpec, Outcome, Restart, TerminateError, Which};
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range};

use crate::support::*;

/// Children with their arguments.
type List = &'static [(&'static str, &'static str)];

const FIRST: List = &[("kept", ""), ("changed", "old"), ("dropped", "")];
const SECOND: List = &[("kept", ""), ("changed", "new"), ("added", "")];

fn with_args(id: &str, args: &'static str) -> ChildSpec {
    ChildSpec::raw(id, "kind", args.as_bytes()).expect("a short id")
}

fn plain(id: &str) -> ChildSpec {
    with_args(id, "")
}

fn listed(list: List) -> Vec<ChildSpec> {
    list.iter().map(|(id, args)| with_args(id, args)).collect()
}

fn cluster_listing(seed: u64, nodes: usize, list: List) -> Cluster {
    let mut cluster = Cluster::new(Options::seeded(seed));
    for number in 0..nodes {
        let mut options = cluster.node_options();
        options.children = listed(list);
        cluster.add_node_with(&name(number), options);
    }
    cluster
}

/// Restarts a node with another list.
fn deploy(cluster: &mut Cluster, node: NodeIdx, list: List) {
    let leave = cluster.leave(node);
    cluster.wait(leave);
    cluster.relist(node, listed(list));
    cluster.run_for(millis(300));
    cluster.restart(node);
    cluster.run_for(SOON);
}

fn deploy_all(cluster: &mut Cluster, list: List) {
    for node in cluster.nodes().collect::<Vec<_>>() {
        deploy(cluster, node, list);
    }
}

/// Returns the running children with their arguments.
fn running(cluster: &mut Cluster) -> Vec<(String, String)> {
    cluster.converge(RECOVERY);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let live = cluster.journal().runs().iter().filter(|run| run.is_running());
    let mut live: Vec<_> = live.map(|run| (run.id.to_string(), text(&run.spec.args))).collect();
    live.sort();
    live
}

#[track_caller]
fn assert_runs(cluster: &mut Cluster, list: &[(&str, &str)]) {
    let mut expected: Vec<_> = list.iter().map(|(id, args)| (id.to_string(), args.to_string())).collect();
    expected.sort();
    assert_eq!(running(cluster), expected);
}

/// Goal: after a rolling deploy or a rollback, exactly the children of the deployed version run. Method: two versions with one child in
/// common, one changed, one added and one dropped. The test deploys, rolls back and deploys again.
#[test]
fn start_up_children_follow_a_deploy_and_a_rollback() {
    for seed in 0..6 {
        let mut cluster = cluster_listing(seed, 3, FIRST);
        assert_runs(&mut cluster, FIRST);
        for list in [SECOND, FIRST, SECOND] {
            deploy_all(&mut cluster, list);
            cluster.run_for(secs(5));
            assert_runs(&mut cluster, list);
        }
        assert_no_overlap(&cluster);
    }
}

/// Goal: a single node with a newer list adds its new children and changes nothing else, however long it runs. Method: a canary runs for a
/// minute and is then rolled back.
#[test]
fn a_canary_changes_nothing_but_what_it_adds() {
    for seed in 0..6 {
        let mut cluster = cluster_listing(seed, 3, FIRST);
        cluster.converge(RECOVERY);
        deploy(&mut cluster, C, SECOND);
        cluster.run_for(secs(60));
        assert_runs(&mut cluster, &[("kept", ""), ("changed", "old"), ("dropped", ""), ("added", "")]);
        deploy(&mut cluster, C, FIRST);
        cluster.run_for(secs(5));
        assert_runs(&mut cluster, FIRST);
        assert_no_overlap(&cluster);
    }
}

/// Goal: the last start-up children of a service end too when a deploy lists none any more. Method: an empty list.
#[test]
fn children_that_no_node_lists_are_terminated() {
    let mut cluster = cluster_listing(1, 3, FIRST);
    start(&mut cluster, A, plain("of-a-user"));
    deploy_all(&mut cluster, &[]);
    cluster.run_for(secs(5));
    assert_runs(&mut cluster, &[("of-a-user", "")]);
}

/// Goal: a terminated start-up child stays terminated until its entry changes, and is gone on every node. Method: two children are
/// terminated and the nodes restart. A deploy changes one of them, and a user starts the other again.
#[test]
fn a_terminated_child_stays_terminated_until_its_entry_changes() {
    for seed in 0..6 {
        let mut cluster = cluster_listing(seed, 3, FIRST);
        cluster.converge(RECOVERY);
        terminate(&mut cluster, A, "kept");
        terminate(&mut cluster, B, "changed");
        cluster.run_for(secs(10));
        assert_runs(&mut cluster, &[("dropped", "")]);
        let again = cluster.terminate(C, "kept");
        assert_matches!(cluster.wait(again), Reply::Terminated(Err(TerminateError::NotFound)));
        deploy_all(&mut cluster, SECOND);
        cluster.run_for(secs(5));
        assert_runs(&mut cluster, &[("changed", "new"), ("added", "")]);
        assert!(start(&mut cluster, B, plain("kept")));
        cluster.run_for(secs(10));
        assert_runs(&mut cluster, SECOND);
        assert_eq!(cluster.which(A, Which::Global).len(), SECOND.len());
    }
}

/// Goal: a completed child is not started again just because it is listed. Method: a Transient child returns after 5 s, and all nodes
/// restart in turn.
#[test]
fn a_start_up_child_that_is_done_stays_done() {
    let mut cluster = Cluster::new(Options::seeded(3));
    cluster.children().plan(Plan::ending(Range::fixed(secs(5)), Outcome::Success));
    for number in 0..3 {
        let mut options = cluster.node_options();
        options.children = vec![spec("job").restart(Restart::Transient)];
        cluster.add_node_with(&name(number), options);
    }
    cluster.converge(RECOVERY);
    cluster.run_for(secs(20));
    for node in cluster.nodes().collect::<Vec<_>>() {
        cluster.crash(node);
        cluster.run_for(secs(1));
        cluster.restart(node);
        cluster.run_for(secs(10));
    }
    cluster.converge_to(RECOVERY, &[]);
    assert_eq!(runs(&cluster, "job").len(), 1);
}

/// Goal: a deploy leaves alone what users have written. Method: one start-up child is updated by a user, then its entry changes.
#[test]
fn a_deploy_does_not_touch_what_a_user_has_written() {
    let mut cluster = cluster_listing(2, 3, FIRST);
    cluster.converge(RECOVERY);
    let update = cluster.update(A, with_args("changed", "by hand"));
    cluster.wait(update);
    deploy_all(&mut cluster, SECOND);
    cluster.run_for(secs(10));
    assert_runs(&mut cluster, &[("kept", ""), ("changed", "by hand"), ("added", "")]);
}

/// Goal: a partition during a deploy loses no listed child. Method: one node is partitioned while the others get the new list, and each
/// side declares the other down. Then the node gets the new list and rejoins.
#[test]
fn a_partition_during_a_deploy_loses_nothing() {
    for seed in 0..6 {
        let mut cluster = cluster_listing(seed, 4, FIRST);
        cluster.converge(RECOVERY);
        deploy(&mut cluster, A, SECOND);
        cluster.split(&[C]);
        for node in [B, NodeIdx(3)] {
            cluster.crash(node);
            cluster.relist(node, listed(SECOND));
            cluster.restart(node);
            cluster.run_for(secs(10));
        }
        cluster.heal();
        cluster.run_for(secs(60));
        deploy(&mut cluster, C, SECOND);
        cluster.run_for(secs(10));
        assert_runs(&mut cluster, SECOND);
    }
}
