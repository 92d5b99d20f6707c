//! How long an exclusive child is down, and what keeps it up.

use haulout::{ChildSpec, Config, Event, Restart, StartReason};
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Options, Passage, STORE};

use super::support::{cluster, exclusive, set_all_paths};
use crate::support::{
    A, RECOVERY, SOON, alive, assert_invariants, assert_stays_idle, bystander, millis, runner, runs, secs, start,
    terminate,
};

/// Goal: a planned move waits for no lease. Method: the node of the child leaves.
#[test]
fn a_planned_move_takes_milliseconds() {
    for seed in 1..=5 {
        let mut cluster = cluster(seed, 3);
        start(&mut cluster, A, exclusive("x"));
        cluster.converge_to(SOON, &["x"]);
        let _ = cluster.leave(runner(&cluster, "x"));
        cluster.run_for(SOON);
        let [old, new] = &runs(&cluster, "x")[..] else { panic!("two runs") };
        assert!(new.began.since(old.ended.expect("it has ended")) < millis(20), "{old:?} {new:?}");
        assert_invariants(&cluster);
    }
}

/// Goal: failover takes at most the lease and 2 s. Method: the node of the child is killed, at different times between its renewals.
#[test]
fn failover_takes_the_lease() {
    for seed in 1..=5 {
        let mut cluster = cluster(seed, 3);
        start(&mut cluster, A, exclusive("x"));
        cluster.run_for(SOON + millis(200 * seed));
        cluster.crash(runner(&cluster, "x"));
        cluster.expect(STORE.lease + secs(2), "a second run", |cluster| runs(cluster, "x").len() == 2);
        assert_invariants(&cluster);
    }
}

/// Goal: an outage of 4 s stops nothing. Method: the store refuses or falls silent, at different times between renewals.
#[test]
fn a_short_outage_stops_nothing() {
    let mut cluster = cluster(1, 2);
    start(&mut cluster, A, exclusive("x"));
    for (phase, passage) in (0..10).flat_map(|phase| [(phase, Passage::Cut), (phase, Passage::Refused)]) {
        cluster.run_for(secs(5) + millis(100 * phase));
        set_all_paths(&mut cluster, passage);
        cluster.run_for(secs(4));
        set_all_paths(&mut cluster, Passage::Open);
    }
    assert_stays_idle(&mut cluster, secs(10));
    assert_eq!(runs(&cluster, "x").len(), 1);
}

/// Goal: a child stops during a long outage, and starts again after it. Method: the store is silent for three leases.
#[test]
fn a_long_outage_stops_a_child_until_it_ends() {
    let mut cluster = cluster(1, 2);
    start(&mut cluster, A, exclusive("x"));
    cluster.converge_to(SOON, &["x"]);
    set_all_paths(&mut cluster, Passage::Cut);
    cluster.run_for(STORE.lease * 3);
    assert_eq!(cluster.journal().alive().count(), 0);
    set_all_paths(&mut cluster, Passage::Open);
    cluster.expect(secs(4), "it runs again", |cluster| cluster.journal().alive().count() == 1);
    assert_invariants(&cluster);
}

/// Returns a partitioned cluster in which x runs on the returned node, while its owner waits for the lock.
fn started_apart_from_its_owner(spec: ChildSpec) -> (Cluster, NodeIdx) {
    let mut cluster = cluster(1, 2);
    start(&mut cluster, A, exclusive("x"));
    cluster.converge_to(SOON, &["x"]);
    let owner = runner(&cluster, "x");
    let other = bystander(&cluster, "x");
    terminate(&mut cluster, A, "x");
    cluster.cut(owner, other);
    cluster.run_for(secs(20));
    start(&mut cluster, other, spec);
    cluster.run_for(secs(5));
    (cluster, other)
}

/// Goal: the start reason names a run that ended while its successor waited for the lock. Method: a child is started on one side of a
/// partition, and its owner on the other side reads it from the store before the partition heals.
#[test]
fn a_run_that_has_waited_learns_of_its_predecessor() {
    let (mut cluster, other) = started_apart_from_its_owner(exclusive("x"));
    cluster.heal();
    cluster.expect(secs(60), "it moves", |cluster| runs(cluster, "x").len() == 3);
    assert_eq!(alive(&cluster, "x").reason, StartReason::Moved { from: cluster.name(other).into() });
}

/// Goal: an owner stops asking for the lock of a temporary child that runs elsewhere. Method: as above, with a temporary child.
#[test]
fn an_owner_does_not_wait_for_a_temporary_child() {
    let (mut cluster, other) = started_apart_from_its_owner(exclusive("x").restart(Restart::Temporary));
    cluster.heal();
    cluster.converge_to(RECOVERY, &["x"]);
    assert_eq!(runner(&cluster, "x"), other);
}

/// Goal: a node that leaves deletes the empty slots of its children. Method: its last child is temporary, so its lock is released late.
#[test]
fn a_leave_releases_its_locks() {
    let mut cluster = cluster(1, 2);
    start(&mut cluster, A, exclusive("x").restart(Restart::Temporary));
    cluster.converge_to(SOON, &["x"]);
    let leave = cluster.leave(runner(&cluster, "x"));
    cluster.wait(leave);
    cluster.converge_to(RECOVERY, &[]);
    assert_eq!(cluster.stored(cluster.scope()).slots.len(), 0);
}

/// Goal: the report of a start without permission names its run, although that has to wait for its lock. Method: a member is paused.
#[test]
fn an_unconfirmed_start_names_its_epoch() {
    let config = Config { confirm_timeout: Some(millis(500)), ..Config::default() };
    let mut cluster = Cluster::new(Options { config, ..Options::seeded(1) });
    cluster.use_store(Some(STORE));
    let labels = [("on".to_owned(), "a".to_owned())].into();
    cluster.add_node_with("a", NodeOptions { labels, ..cluster.node_options() });
    let other = cluster.add_node("b");
    cluster.converge(RECOVERY);
    cluster.pause(other);
    let _ = cluster.start(A, exclusive("x").node_selector([("on", "a")]).expect("a spec"));
    cluster.run_for(secs(2));
    let run = alive(&cluster, "x");
    let names_run = |event: &Event| matches!(event, Event::StartedUnconfirmed { epoch, .. } if *epoch == run.epoch);
    assert!(cluster.events(A).iter().any(|(.., event)| names_run(event)));
}
