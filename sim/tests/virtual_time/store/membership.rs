//! Nodes find each other through the store, and cost it little.

use haulout::StoreStatus;
use haulout::proto::Time;
use haulout::proto::store::Operation;
use haulout_sim::{Cluster, NodeOptions, Options, Passage, STORE, StorePath, Treatment};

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
    for name in ["a", "b"] {
        cluster.add_node(name);
    }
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

/// Goal: no lock is left with a node that does not know of it. Method: as above, and the first node's next request asks for a lock.
#[test]
fn a_lock_in_a_session_whose_id_was_issued_again_is_freed() {
    let mut cluster = cluster(1, 1);
    cluster.step_store_clock(-3_600_000);
    let backup = cluster.back_up_store();
    let labels = [("on".to_owned(), "b".to_owned())].into();
    cluster.add_node_with("b", NodeOptions { labels, ..cluster.node_options() });
    cluster.converge(RECOVERY);
    cluster.on_store_message(|message| match message.operation {
        Operation::Renew(it) if !it.acquire.is_empty() && message.answer.is_none() => Treatment::Hold,
        _ => Treatment::Pass,
    });
    start(&mut cluster, B, exclusive("x").node_selector([("on", "b")]).expect("a spec"));
    cluster.run_for(millis(20));
    cluster.restore_store(backup);
    cluster.add_node("c");
    cluster.run_for(millis(5));
    cluster.on_store_message(|_| Treatment::Pass);
    cluster.release_store_messages();
    cluster.converge_to(RECOVERY, &["x"]);
}
