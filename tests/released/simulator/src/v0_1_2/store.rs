//! Driving a cluster with a store step by step.

use std::cell::Cell;
use std::rc::Rc;

use haulout::{ChildSpec, StateStatus};
use haulout_sim::store_log::{Access, AccessKind, AccessResult, Authority, StoreLog};
use haulout_sim::{
    Backup, Cluster, Link, NodeIdx, Options, Passage, Range, SAVES, STORE, StoreMessage, StorePath, Treatment,
};

use crate::secs;

/// Two nodes, and an exclusive child that saves ten times a second.
fn saving() -> (Cluster, [NodeIdx; 2]) {
    let mut cluster = Cluster::new(Options { kinds: vec!["mailer".into()], ..Options::seeded(7) });
    cluster.use_store(Some(STORE));
    cluster.use_store_on("without", None);
    cluster.set_save_interval(Some(Range::millis(100, 100)));
    let nodes = ["n0", "n1"].map(|name| cluster.add_node(name));
    cluster.converge(secs(30));
    let start = cluster.start(nodes[0], ChildSpec::raw("a", "mailer", SAVES).unwrap().exclusive().unwrap());
    cluster.wait(start);
    cluster.converge_to(secs(30), &["a"]);
    (cluster, nodes)
}

/// Returns how many saves succeed in the next `seconds`.
fn saves_within(cluster: &mut Cluster, seconds: u64) -> usize {
    let saves = |log: &StoreLog| log.accesses.iter().filter(|access| access.result == AccessResult::Saved).count();
    let before = saves(cluster.store_log());
    cluster.run_for(secs(seconds));
    saves(cluster.store_log()) - before
}

#[test]
fn the_log_has_the_authority_and_the_accesses_of_a_run() {
    let (mut cluster, _) = saving();
    assert!(saves_within(&mut cluster, 2) > 0);
    let StoreLog { authorities, accesses, lease_stops, .. } = cluster.store_log().clone();
    let Authority { run, token, from, to, .. } = authorities[0];
    assert!(from < to && !lease_stops.contains_key(&run));
    let Access { run: loader, kind, token: loaded, asked, answered, result, .. } = accesses[0];
    assert_eq!((loader, kind, loaded, result), (run, AccessKind::Load, Some(token), AccessResult::Loaded(None)));
    assert!(answered >= Some(asked) && accesses.iter().any(|access| access.kind == AccessKind::Save));
    let _ = (AccessKind::Delete, AccessResult::InDoubt, AccessResult::Failed, cluster.stored(cluster.scope()));
    let _: StateStatus = cluster.journal().state_status(run);
}

#[test]
fn each_fault_of_the_path_stops_saves_until_it_ends() {
    let (mut cluster, nodes) = saving();
    for passage in [Passage::Held, Passage::Refused, Passage::Cut] {
        let path = StorePath::with(passage, Passage::Open);
        let StorePath { link, requests, answers, .. } = path;
        let _: (Link, Passage, Passage) = (link, requests, answers);
        nodes.into_iter().for_each(|node| cluster.set_store_path(node, path));
        assert!(saves_within(&mut cluster, 1) <= 1, "{passage:?}");
        nodes.into_iter().for_each(|node| cluster.set_store_path(node, StorePath::default()));
        assert!(saves_within(&mut cluster, 15) > 1, "{passage:?}");
    }
}

#[test]
fn a_hook_holds_messages_and_locked_rows_stop_saves() {
    let (mut cluster, nodes) = saving();
    let is_holding = Rc::new(Cell::new(true));
    let holds = is_holding.clone();
    cluster.on_store_message(move |StoreMessage { node, operation: _, answer, .. }| {
        assert!(nodes.contains(&node));
        if holds.get() && answer.is_none() { Treatment::Hold } else { Treatment::Pass }
    });
    assert!(saves_within(&mut cluster, 1) <= 1);
    is_holding.set(false);
    cluster.release_store_messages();
    assert!(saves_within(&mut cluster, 2) > 1);
    cluster.lock_store_rows(true);
    assert!(saves_within(&mut cluster, 1) <= 1);
    cluster.lock_store_rows(false);
    assert!(saves_within(&mut cluster, 5) > 1);
}

#[test]
fn a_cluster_goes_on_after_a_restore() {
    let (mut cluster, nodes) = saving();
    let backup: Backup = cluster.back_up_store();
    cluster.run_for(secs(1));
    cluster.restore_store(backup.clone());
    cluster.step_store_clock(-1_000_i64);
    cluster.children().hand_over_bytes(100_usize);
    cluster.children().misread_states(nodes[0]);
    assert!(saves_within(&mut cluster, 20) > 0);
}
