//! P1 to P3, F1 to F4, T1 and L8: a store that is slow or half working costs no state, and keeps no child down.

use std::cell::Cell;
use std::time::Duration;

use haulout::proto::store::{ID_UNKNOWN, Operation, StoreSetup};
use haulout::proto::{Command, Reply, Rule, Rules};
use haulout::{ChildSpec, LeaveError, Shutdown, StoreStatus};
use haulout_sim::store_log::{AccessKind, AccessResult};
use haulout_sim::{Cluster, Link, NodeIdx, Passage, Range, SAVES, SAVES_MUCH, STORE, StorePath, Treatment};

use super::support::{cluster, empty, exclusive, holds, of_a};
use crate::support::*;

fn slow(delay: Duration, bandwidth: Option<u64>) -> StorePath {
    let mut path = StorePath::default();
    path.link = Link { delay: Range::fixed(delay), bandwidth, ..Link::default() };
    path
}

/// Returns a cluster of these nodes whose children save only when they stop.
fn saving_at_stops(rules: Rules, names: &[&str]) -> Cluster {
    let mut cluster = cluster(rules, names);
    cluster.set_save_interval(Some(Range::fixed(secs(100_000))));
    cluster
}

fn run_all(cluster: &mut Cluster, ids: &[String], args: &'static str) {
    for id in ids {
        let _ = cluster.start(A, spec(id, args));
    }
    cluster.run_for(secs(3));
}

fn count(cluster: &Cluster, kind: AccessKind, is_counted: impl Fn(NodeIdx, AccessResult) -> bool) -> usize {
    let accesses = cluster.store_log().accesses.iter().filter(|it| it.kind == kind);
    accesses.filter(|it| is_counted(cluster.journal().runs()[it.run].node, it.result)).count()
}

fn saved(cluster: &Cluster) -> usize {
    count(cluster, AccessKind::Save, |_, result| result == AccessResult::Saved)
}

fn loaded_on(cluster: &Cluster, node: NodeIdx) -> usize {
    count(cluster, AccessKind::Load, |at, result| at == node && matches!(result, AccessResult::Loaded(_)))
}

/// Holds all saves from now on, so that the store fails just after a stop signal.
fn hold_saves(cluster: &mut Cluster) {
    cluster.on_store_message(|message| match message.operation {
        Operation::Save(_) => Treatment::Drop,
        _ => Treatment::Pass,
    });
}

/// Returns a cluster in which a child waits on a for its save, because b has joined.
fn waiting_for_save(rules: Rules, spec: impl Fn(&str) -> ChildSpec) -> (Cluster, String) {
    let mut cluster = saving_at_stops(rules, &["a"]);
    let id = ids_owned(&["a", "b"], "b", 1).remove(0);
    run_child(&mut cluster, A, spec(&id));
    cluster.run_for(SOON);
    hold_saves(&mut cluster);
    cluster.add_node("b");
    cluster.expect(secs(20), "the stop signal", |cluster| cluster.stop_reason(0).is_some());
    (cluster, id)
}

/// Goal: a move costs no state. Method: a node joins while the old node can't save, and the children move afterwards.
#[test]
fn a_move_waits_until_the_old_node_can_save() {
    needs(Rule::MovesAwaitStore, |rules| {
        let mut cluster = saving_at_stops(rules, &["a"]);
        run_all(&mut cluster, &ids_owned(&["a", "b"], "b", 5), SAVES);
        cluster.set_store_path(A, StorePath::for_states(Passage::Held));
        cluster.add_node("b");
        cluster.run_for(secs(40));
        cluster.set_store_path(A, StorePath::default());
        cluster.run_for(secs(20));
        assert_eq!((saved(&cluster), loaded_on(&cluster, B)), (5, 5));
        holds(&cluster, "stops-await-the-store")
    });
}

/// Goal: a node that starts during an outage joins, takes nothing over, and takes its share afterwards.
#[test]
fn a_node_that_has_not_connected_yet_joins_and_waits() {
    let mut cluster = saving_at_stops(Rules::default(), &["a"]);
    run_all(&mut cluster, &ids_owned(&["a", "b"], "b", 5), SAVES);
    cluster.use_store(Some(StoreSetup { id: ID_UNKNOWN, ..STORE }));
    cluster.add_node("b");
    for node in [A, B] {
        cluster.set_store_path(node, StorePath::with(Passage::Refused, Passage::Open));
    }
    cluster.run_for(secs(60));
    assert_eq!((cluster.members(A).len(), cluster.journal().runs().len()), (2, 5));
    assert!(cluster.journal().runs().iter().all(|run| run.signalled.is_none()));
    for node in [A, B] {
        cluster.set_store_path(node, StorePath::default());
    }
    cluster.run_for(secs(20));
    assert_eq!((saved(&cluster), loaded_on(&cluster, B)), (5, 5));
    assert_eq!(cluster.node(B).and_then(|node| node.store_status(cluster.scope())), Some(StoreStatus::Durable));
}

/// Goal: a stop costs no state. Method: saves fail just after the signal, for far longer than the shutdown timeout and the lease.
#[test]
fn a_stop_waits_for_its_save() {
    needs(Rule::StopsAwaitSaves, |rules| {
        let (mut cluster, id) = waiting_for_save(rules, |id| spec(id, SAVES));
        cluster.run_for(secs(120));
        cluster.on_store_message(|_| Treatment::Pass);
        cluster.expect(secs(20), "it has moved", |cluster| runs_on(cluster, &id, B));
        holds(&cluster, "stops-await-their-save").and(no_overlap(&cluster))
    });
}

/// Returns a cluster in which an exclusive child waits on a for its save, and no request of any node has arrived for so long.
fn waiting_through_outage(rules: Rules, shutdown: Shutdown, outage: Duration) -> (Cluster, String) {
    let (mut cluster, id) = waiting_for_save(rules, |id| spec(id, SAVES).shutdown(shutdown).exclusive().unwrap());
    cluster.on_store_message(|_| Treatment::Drop);
    cluster.run_for(outage);
    (cluster, id)
}

/// Goal: a lease that nearly ends costs no state. Method: renewals succeed again in its last fifth, and saves much later.
#[test]
fn a_stop_waits_for_its_save_through_a_late_renewal() {
    for shutdown in [Shutdown::Timeout(secs(1)), Shutdown::Infinity] {
        needs(Rule::SavesOutlastLateRenewals, |rules| {
            let (mut cluster, id) = waiting_through_outage(rules, shutdown, secs(5));
            cluster.expect(secs(3), "the lease begins to end", |cluster| cluster.total_stats().leases_lost > 0);
            hold_saves(&mut cluster);
            cluster.run_for(secs(60));
            cluster.on_store_message(|_| Treatment::Pass);
            cluster.expect(secs(20), "it has moved", |cluster| runs_on(cluster, &id, B));
            holds(&cluster, "stops-await-their-save")?;
            assert_eq!((saved(&cluster), cluster.total_stats().stops_unsaved), (1, 0));
            no_overlap(&cluster)
        });
    }
}

/// Goal: an exclusive run does not wait for its save beyond the lease, and the loss is counted.
#[test]
fn the_end_of_the_lease_ends_the_wait_for_a_save() {
    for shutdown in [Shutdown::Timeout(secs(1)), Shutdown::Infinity] {
        let (cluster, id) = waiting_through_outage(Rules::default(), shutdown, STORE.lease);
        assert_eq!((runs(&cluster, &id)[0].is_alive(), cluster.total_stats().stops_unsaved), (false, 1));
    }
}

/// Goal: a user's command ends the wait, and the loss is counted.
#[test]
fn a_command_ends_the_wait_for_a_save() {
    let commands: [fn(&mut Cluster, &str); 4] = [
        |cluster, id| _ = cluster.terminate(B, id),
        |cluster, id| _ = cluster.send(A, Command::Restart { scope: cluster.scope(), id: child(id) }),
        |cluster, id| _ = cluster.update(B, spec(id, "other")),
        |cluster, id| _ = cluster.send(B, Command::Delete { scope: cluster.scope(), id: child(id), with_keys: false }),
    ];
    for command in commands {
        let (mut cluster, id) = waiting_for_save(Rules::default(), |id| spec(id, SAVES));
        cluster.run_for(secs(30));
        assert!(runs(&cluster, &id)[0].is_alive());
        let why = cluster.node(B).and_then(|node| node.why_not_running(cluster.scope(), &child(&id)).ok()?);
        assert!(why.as_ref().is_some_and(|why| why.to_string().contains("its last save")), "{why:?}");
        command(&mut cluster, &id);
        cluster.run_for(secs(6));
        assert_eq!((runs(&cluster, &id)[0].is_alive(), cluster.total_stats().stops_unsaved), (false, 1));
    }
}

#[test]
fn a_brutal_stop_does_not_wait() {
    let (mut cluster, id) = waiting_for_save(Rules::default(), |id| spec(id, SAVES).shutdown(Shutdown::Brutal));
    cluster.expect(SOON, "it has moved", |cluster| runs_on(cluster, &id, B));
}

/// Goal: each child is down briefly. Method: the states of a leaving node take 10 s to save.
#[test]
fn only_a_few_children_save_at_a_time() {
    assert_holds(|rules| {
        let mut cluster = saving_at_stops(rules, &["a"]);
        run_all(&mut cluster, &ids_owned(&["a"], "a", 500), SAVES_MUCH);
        cluster.set_store_path(A, slow(millis(1), Some(5_000_000)));
        let leave = cluster.leave(A);
        accepted(&mut cluster, leave);
        assert_eq!(saved(&cluster), 500);
        let stops = cluster.journal().runs().iter().filter_map(|run| Some(run.ended?.since(run.signalled?)));
        stops.max().filter(|longest| *longest > secs(2)).map_or(Ok(()), |it| Err(format!("a stop took {it:?}")))
    });
}

/// Goal: a leave ends although nothing can be saved, and names the children.
#[test]
fn a_leave_reports_the_saves_that_it_could_not_finish() {
    for names in [&["a"][..], &["a", "b"]] {
        let mut cluster = saving_at_stops(Rules::default(), names);
        run_all(&mut cluster, &ids_owned(names, "a", 5), SAVES);
        cluster.set_store_path(A, StorePath::for_states(Passage::Cut));
        let began = cluster.now();
        let leave = cluster.send(A, Command::Leave { timeout: secs(20) });
        let Reply::Left(Err(LeaveError::SavesUnfinished { children })) = cluster.wait(leave) else {
            panic!("{:?}", cluster.reply(leave));
        };
        assert_eq!(children.len(), 5);
        assert!((secs(20)..secs(30)).contains(&cluster.now().since(began)), "{:?}", cluster.now().since(began));
    }
}

/// Returns a cluster in which a has had a child that has loaded, and has then got five more while its loads fail.
fn failing_on_a(rules: Rules, blocked: &[NodeIdx], passage: Passage) -> (Cluster, Vec<String>) {
    let mut cluster = saving_at_stops(rules, &["a", "b"]);
    let ids = ids_owned(&["a", "b"], "a", 6);
    run_all(&mut cluster, &ids[..1], SAVES);
    for node in blocked.iter() {
        cluster.set_store_path(*node, StorePath::for_states(passage));
    }
    run_all(&mut cluster, &ids[1..], SAVES);
    (cluster, ids)
}

/// Goal: children that can't load on one node serve on another, and return. The one that has loaded stays.
#[test]
fn a_node_that_cannot_load_gives_its_children_up() {
    for passage in [Passage::Refused, Passage::Cut, Passage::Held] {
        needs(Rule::StoreFailuresAreDeclined, |rules| {
            let (mut cluster, ids) = failing_on_a(rules, &[A], passage);
            cluster.run_for(secs(60));
            holds(&cluster, "children-can-save")?;
            assert_eq!((loaded_on(&cluster, B), runs(&cluster, &ids[0])[0].signalled), (5, None));
            cluster.set_store_path(A, StorePath::default());
            cluster.expect(secs(30), "all are back", |cluster| ids.iter().all(|id| runs_on(cluster, id, A)));
            no_overlap(&cluster)
        });
    }
}

#[test]
fn nothing_moves_if_no_node_can_load() {
    for passage in [Passage::Refused, Passage::Cut] {
        let (mut cluster, _) = failing_on_a(Rules::default(), &[A, B], passage);
        cluster.run_for(secs(120));
        assert!(cluster.journal().runs().iter().all(|run| run.node == A && run.signalled.is_none()), "{passage:?}");
    }
}

/// Goal: a node that keeps relapsing gets its children back later each time.
#[test]
fn the_healthy_period_doubles_with_each_relapse() {
    let mut cluster = saving_at_stops(Rules::default(), &["a", "b"]);
    let mut waits = Vec::new();
    for id in ids_owned(&["a", "b"], "a", 3) {
        cluster.set_store_path(A, StorePath::for_states(Passage::Refused));
        let _ = cluster.start(A, spec(&id, SAVES));
        cluster.expect(secs(25), "it has moved", |cluster| runs_on(cluster, &id, B));
        cluster.run_for(secs(3));
        cluster.set_store_path(A, StorePath::default());
        let healed = cluster.now();
        cluster.expect(secs(60), "it is back", |cluster| runs_on(cluster, &id, A));
        waits.push(cluster.now().since(healed).as_secs() / 5);
    }
    assert_eq!(waits, [1, 2, 4]);
}

/// Goal: a large state is saved and loaded. Method: its transfer takes twice the lease.
#[test]
fn a_transfer_that_makes_progress_does_not_fail() {
    needs(Rule::ProgressIsNoTimeout, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.set_store_path(A, slow(millis(1), Some(5_000)));
        run_child(&mut cluster, A, spec("large", SAVES_MUCH));
        cluster.run_for(secs(100));
        holds(&cluster, "slow-is-not-down")?;
        assert!(saved(&cluster) > 0);
        Ok(())
    });
}

/// Goal: exclusive children keep running. Method: from one moment to the next, every answer takes a quarter of the lease.
#[test]
fn a_lease_survives_slow_answers() {
    for lease in [secs(1), secs(10), secs(60)] {
        needs(Rule::LateRenewalsCount, |rules| {
            let mut cluster = empty(rules);
            cluster.use_store(Some(StoreSetup { lease, ..STORE }));
            cluster.add_node("a");
            run_child(&mut cluster, A, exclusive(""));
            cluster.run_for(secs(2));
            cluster.set_store_path(A, slow(lease / 8, None));
            cluster.run_for(lease * 10);
            holds(&cluster, "leases-hold")?;
            assert_eq!(runs(&cluster, &of_a()).len(), 1);
            Ok(())
        });
    }
}

/// Goal: a node notices a restore. Method: only the first renewal afterwards shows it, and the answer to that one is late.
#[test]
fn a_late_answer_can_show_a_restore() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    run_child(&mut cluster, A, exclusive(""));
    let backup = cluster.back_up_store();
    cluster.run_for(millis(2_500));
    cluster.restore_store(backup);
    let is_first = Cell::new(true);
    cluster.on_store_message(move |message| match (message.operation, message.answer) {
        (Operation::Renew(_), Some(_)) if is_first.replace(false) => Treatment::Delay(secs(2)),
        (Operation::Renew(_), Some(_)) => Treatment::Delay(millis(700)),
        _ => Treatment::Pass,
    });
    cluster.expect(secs(30), "a run with a new session", |cluster| runs(cluster, &of_a()).len() == 2);
}
