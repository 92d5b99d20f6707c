//! Nodes find each other through the store, and cost it little.

use haulout::StoreStatus;
use haulout::proto::Time;
use haulout_sim::{Cluster, Options, Passage, STORE, StorePath};

use super::support::{cluster, exclusive, restart_all};
use crate::support::{A, B, RECOVERY, assert_invariants, millis, secs, spec, start, start_many};

/// Goal: nodes without seeds form one cluster at once. Method: three start together.
#[test]
fn nodes_without_seeds_form_one_cluster() {
    for seed in 1..=10 {
        let cluster = cluster(seed, 3);
        assert!(cluster.members(A).len() == 3 && cluster.now() < Time::ZERO + secs(5), "seed {seed}");
        assert_invariants(&cluster);
    }
}

/// Goal: an idle node sends one request a second, and the sessions of dead nodes go. Method: count both after a full stop.
#[test]
fn an_idle_node_only_renews_its_session() {
    let mut cluster = cluster(1, 3);
    start_many(&mut cluster, 50);
    start(&mut cluster, A, exclusive("x"));
    restart_all(&mut cluster);
    cluster.run_for(secs(30));
    let before = cluster.total_stats().store_requests;
    cluster.run_for(secs(100));
    assert!(cluster.total_stats().store_requests - before <= 300);
    assert_eq!(cluster.stored(cluster.scope()).sessions.len(), 3);
}

/// Goal: a rolling deploy adds a store, and stores the children that exist. Method: both nodes restart in turn, and then together.
#[test]
fn a_deploy_adds_the_store() {
    let mut cluster = Cluster::new(Options::seeded(1));
    ["a", "b"].into_iter().for_each(|name| _ = cluster.add_node(name));
    start(&mut cluster, A, spec("old"));
    cluster.use_store(Some(STORE));
    for (node, status) in [(A, StoreStatus::Partial { without: "b".into() }), (B, StoreStatus::Durable)] {
        let leave = cluster.leave(node);
        cluster.wait(leave);
        cluster.run_for(secs(1));
        cluster.restart(node);
        cluster.converge_to(RECOVERY, &["old"]);
        assert_eq!(cluster.node(A).and_then(|node| node.store_status(cluster.scope())), Some(status));
    }
    cluster.run_for(secs(3));
    restart_all(&mut cluster);
    cluster.converge_to(RECOVERY, &["old"]);
    assert_invariants(&cluster);
}

/// Goal: no two nodes share a session for good. Method: a store whose clock is behind is restored, and gives the id of one node's
/// session to another. The first is paused meanwhile, and its request numbers are higher or lower than those of the second.
#[test]
fn a_node_leaves_a_session_whose_id_was_issued_again() {
    for (age, pause) in [(secs(300), secs(0)), (secs(0), secs(3))] {
        let mut cluster = cluster(1, 1);
        cluster.step_store_clock(-3_600_000);
        let backup = cluster.back_up_store();
        cluster.add_node("b");
        cluster.run_for(age + millis(100));
        cluster.pause(B);
        cluster.restore_store(backup);
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
        cluster.add_node("c");
        cluster.run_for(pause + millis(10));
        cluster.resume(B);
        cluster.set_store_path(A, StorePath::default());
        cluster.run_for(secs(30));
        let sessions = cluster.stored(cluster.scope()).sessions;
        let mut names: Vec<&str> = sessions.values().map(|session| &*session.name).collect();
        names.sort_unstable();
        assert_eq!(names, ["a", "b", "c"]);
    }
}
