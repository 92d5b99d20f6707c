//! M5 and M6: the members of a scope commit to only one server, even if some of them reach a copy of the database.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::store::{Operation, StoreSetup};
use haulout::proto::{Rule, Rules};
use haulout::{Event, StoreStatus};
use haulout_sim::{Cluster, NodeIdx, Passage, SAVES, STORE, StorePath, Treatment};

use super::support::{cluster, empty};
use crate::support::{A, B, C, Guarantee, RECOVERY, id_owned, needs, run_child, secs, spec};

/// The ways in which a member goes.
const ENDS: [fn(&mut Cluster, NodeIdx); 2] = [|cluster, node| _ = cluster.leave(node), Cluster::crash];

/// Returns a cluster whose children keep saving. Whatever its members are, each of them owns some.
fn saving_cluster(rules: Rules, names: &[&str]) -> Cluster {
    let mut cluster = cluster(rules, names);
    for number in 0..30 {
        run_child(&mut cluster, A, spec(&format!("child-{number}"), SAVES));
    }
    cluster.run_for(secs(3));
    cluster
}

/// Runs the cluster, and returns the nodes that have sent the store anything but the requests of their sessions and reads of children.
fn writers_during(cluster: &mut Cluster, duration: Duration) -> Vec<NodeIdx> {
    let writers = Rc::new(RefCell::new(Vec::new()));
    let found = writers.clone();
    cluster.on_store_message(move |message| {
        let is_write = matches!(
            message.operation,
            Operation::Write { .. } | Operation::Load { .. } | Operation::Save(_) | Operation::Commit(_)
        );
        if is_write && !found.borrow().contains(&message.node) {
            found.borrow_mut().push(message.node);
        }
        Treatment::Pass
    });
    cluster.run_for(duration);
    let mut writers = writers.take();
    writers.sort();
    writers
}

fn only(writers: &[NodeIdx], expected: &[NodeIdx]) -> Guarantee {
    if writers == expected { Ok(()) } else { Err(format!("{writers:?} have written")) }
}

fn has_event(cluster: &Cluster, node: NodeIdx, is_it: impl Fn(&Event) -> bool) -> bool {
    cluster.events(node).iter().any(|(_, _, event)| is_it(event))
}

fn has_reported_other_server(cluster: &Cluster, node: NodeIdx) -> bool {
    has_event(cluster, node, |event| matches!(event, Event::Store(StoreStatus::OtherServer { .. })))
}

/// Whether the last status that a node has reported is that of another server.
fn reports_other_server(cluster: &Cluster, node: NodeIdx) -> bool {
    let last = cluster.events(node).iter().rfind(|(_, _, event)| matches!(event, Event::Store(_)));
    matches!(last, Some((_, _, Event::Store(StoreStatus::OtherServer { .. }))))
}

/// Sets the lease of the nodes that start from now on.
fn use_lease(cluster: &mut Cluster, seconds: u64) {
    cluster.use_store(Some(StoreSetup { lease: secs(seconds), ..STORE }));
}

fn has_settled(cluster: &Cluster, node: NodeIdx) -> bool {
    has_event(cluster, node, |event| matches!(event, Event::Settled))
}

/// Goal: the node neither settles nor commits, says why, and goes on when it reaches the original.
#[test]
fn a_new_node_on_a_copy_commits_nothing() {
    needs(Rule::NewNodesProveTheirServer, |rules| {
        let mut cluster = saving_cluster(rules, &["a", "b"]);
        cluster.copy_store();
        cluster.add_node("c");
        cluster.use_copy_of_store(C, true);
        only(&writers_during(&mut cluster, secs(60)), &[A, B])?;
        assert!(!has_settled(&cluster, C) && has_reported_other_server(&cluster, C));

        cluster.use_copy_of_store(C, false);
        only(&writers_during(&mut cluster, secs(10)), &[A, B, C])
    });
}

/// Goal: a node that was refused does not take over while its witness is a member, even if that member loses its store.
#[test]
fn a_node_that_has_found_itself_on_a_copy_stays_refused() {
    let mut cluster = saving_cluster(Rules::default(), &["a"]);
    cluster.copy_store();
    cluster.add_node("b");
    cluster.use_copy_of_store(B, true);
    cluster.run_for(secs(12));
    cluster.set_store_path(A, StorePath::with(Passage::Refused, Passage::Refused));
    assert!(!writers_during(&mut cluster, secs(30)).contains(&B));
    cluster.set_store_path(A, StorePath::default());
    assert_eq!(writers_during(&mut cluster, secs(60)), [A]);
    assert!(!has_settled(&cluster, B));
}

/// Goal: the node commits nothing while any member uses the original, and takes over afterwards. Method: the members go one by one, in
/// either order, because only one of them is named in the refusal.
#[test]
fn the_refusal_of_a_new_node_ends_with_the_last_witness() {
    needs(Rule::RefusalsEndWithWitness, |rules| {
        for ([first, last], end) in [[A, B], [B, A]].into_iter().zip(ENDS) {
            let mut cluster = saving_cluster(rules, &["a", "b"]);
            cluster.copy_store();
            cluster.add_node("c");
            cluster.use_copy_of_store(C, true);
            cluster.run_for(secs(15));
            assert!(reports_other_server(&cluster, C));

            end(&mut cluster, first);
            assert!(!writers_during(&mut cluster, secs(30)).contains(&C));
            assert!(reports_other_server(&cluster, C));

            end(&mut cluster, last);
            cluster.run_for(secs(30));
            only(&writers_during(&mut cluster, secs(10)), &[C])?;
            assert!(!reports_other_server(&cluster, C));
        }
        Ok(())
    });
}

/// Goal: members that have stopped committing go on when no member uses the other server any more, and not before.
#[test]
fn running_members_go_on_when_the_other_side_is_gone() {
    needs(Rule::RefusalsEndWithWitness, |rules| {
        for end in ENDS {
            let mut cluster = saving_cluster(rules, &["a", "b"]);
            cluster.add_node("c");
            cluster.run_for(secs(5));
            cluster.copy_store();
            cluster.use_copy_of_store(C, true);
            cluster.run_for(secs(25));
            assert!(reports_other_server(&cluster, C));

            end(&mut cluster, A);
            assert!(!writers_during(&mut cluster, secs(30)).contains(&C));
            end(&mut cluster, B);
            cluster.run_for(secs(30));
            only(&writers_during(&mut cluster, secs(10)), &[C])?;
        }
        Ok(())
    });
}

/// Goal: a new node is not refused because of a lease that its holder can no longer renew, and takes over. Method: the leases differ too,
/// as in the deploy that changes them.
#[test]
fn a_cut_off_member_with_a_long_lease_is_on_no_other_server() {
    needs(Rule::OldLeasesAreNoOtherServer, |rules| {
        for (old_lease, new_lease) in [(10, 10), (30, 30), (60, 60), (120, 120), (240, 10), (10, 240)] {
            let mut cluster = empty(rules);
            use_lease(&mut cluster, old_lease);
            cluster.add_node("a");
            cluster.converge(RECOVERY);
            // A request of the start that fails would show the fault at once. An idle node notices it only by its next renewal.
            cluster.run_for(secs(10));
            cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
            cluster.run_for(secs(1));
            use_lease(&mut cluster, new_lease);
            cluster.add_node("b");
            cluster.run_for(secs(old_lease));
            if has_reported_other_server(&cluster, B) {
                return Err(format!("another server is reported with leases of {old_lease} s and {new_lease} s"));
            }
            assert!(has_settled(&cluster, B), "with leases of {old_lease} s and {new_lease} s");
        }
        Ok(())
    });
}

/// Goal: the same holds if a restore has removed the session of that member, both for a running member and for a new one.
#[test]
fn a_restore_makes_no_other_server_of_a_cut_off_member() {
    needs(Rule::OldLeasesAreNoOtherServer, |rules| {
        let mut cluster = empty(rules);
        use_lease(&mut cluster, 120);
        let without_sessions = cluster.back_up_store();
        for name in ["a", "b"] {
            cluster.add_node(name);
            cluster.converge(RECOVERY);
        }
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
        cluster.restore_store(without_sessions);
        cluster.add_node("c");
        cluster.run_for(secs(120));
        if [B, C].iter().any(|node| has_reported_other_server(&cluster, *node)) {
            return Err("another server is reported".into());
        }
        assert!(has_settled(&cluster, C));
        Ok(())
    });
}

/// Goal: a long lease delays only the report. Method: the copy is from before or after the session of the witness.
#[test]
fn a_new_node_on_a_copy_is_refused_with_a_long_lease_too() {
    for has_session in [false, true] {
        let mut cluster = empty(Rules::default());
        use_lease(&mut cluster, 60);
        cluster.copy_store();
        cluster.add_node("a");
        cluster.converge(RECOVERY);
        if has_session {
            cluster.copy_store();
        }
        cluster.add_node("b");
        cluster.use_copy_of_store(B, true);
        assert!(!writers_during(&mut cluster, secs(65)).contains(&B));
        assert!(!has_settled(&cluster, B) && reports_other_server(&cluster, B));
    }
}

/// Goal: a new node on a copy commits nothing, even if it has settled without its store.
#[test]
fn a_node_that_reaches_the_copy_only_after_it_has_settled_commits_nothing() {
    let mut cluster = saving_cluster(Rules::default(), &["a", "b"]);
    cluster.copy_store();
    cluster.add_node("c");
    cluster.use_copy_of_store(C, true);
    cluster.set_store_path(C, StorePath::with(Passage::Refused, Passage::Refused));
    cluster.run_for(secs(5));
    assert!(has_settled(&cluster, C));

    cluster.set_store_path(C, StorePath::default());
    assert_eq!(writers_during(&mut cluster, secs(60)), [A, B]);
    assert!(has_reported_other_server(&cluster, C));
}

/// Goal: the proof costs round trips, and no wait for a renewal. Method: joins at several times between two renewals.
#[test]
fn the_proof_does_not_wait_for_the_next_renewal() {
    let join_time = |rules: Rules, offset: u64| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.run_for(secs(3) + secs(offset) / 10);
        let began = cluster.now();
        cluster.add_node("c");
        cluster.expect(secs(10), "c settles", |cluster| has_settled(cluster, C));
        cluster.now().since(began)
    };
    for offset in 0..10 {
        let without_proof = join_time(Rules::without(Rule::NewNodesProveTheirServer), offset);
        let with_proof = join_time(Rules::default(), offset);
        assert!(with_proof < without_proof + secs(1) / 20, "{with_proof:?} against {without_proof:?}");
    }
}

/// Goal: a node joins and commits if no member's store works. Method: the only member has lost its store, just now or long ago.
#[test]
fn a_new_node_needs_no_proof_without_a_member_whose_store_works() {
    for lost_for in [0, 30] {
        let mut cluster = cluster(Rules::default(), &["a"]);
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
        cluster.run_for(secs(lost_for));
        cluster.add_node("b");
        cluster.expect(secs(8), "b settles", |cluster| has_settled(cluster, B));
        run_child(&mut cluster, B, spec(&id_owned(&["a", "b"], &[(2, "b")]), SAVES));
        assert!(writers_during(&mut cluster, secs(20)).contains(&B));
        assert!(!has_reported_other_server(&cluster, B));
    }
}

/// Goal: only the side of the oldest member goes on, even if that side fails later. The other side goes on when it reaches that server.
#[test]
fn running_members_on_a_copy_stop_committing() {
    needs(Rule::OtherServersYield, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        for name in ["b", "c"] {
            cluster.add_node(name);
            cluster.run_for(secs(2));
        }
        for number in 0..30 {
            run_child(&mut cluster, A, spec(&format!("child-{number}"), SAVES));
        }
        cluster.copy_store();
        for node in [B, C] {
            cluster.use_copy_of_store(node, true);
        }
        cluster.run_for(secs(25));
        only(&writers_during(&mut cluster, secs(30)), &[A])?;
        assert!(has_reported_other_server(&cluster, B) && has_reported_other_server(&cluster, C));

        cluster.set_store_path(A, StorePath::with(Passage::Refused, Passage::Refused));
        assert!(writers_during(&mut cluster, secs(30)).iter().all(|node| *node == A));
        cluster.set_store_path(A, StorePath::default());
        for node in [B, C] {
            cluster.use_copy_of_store(node, false);
        }
        only(&writers_during(&mut cluster, secs(120)), &[A, B, C])
    });
}

/// Goal: an ordinary failover stops no node. Method: the original dies, and the members find the copy one after another, the oldest last.
#[test]
fn a_failover_is_no_split() {
    for pause in [0, 2, 20] {
        let mut cluster = saving_cluster(Rules::default(), &["a", "b", "c"]);
        cluster.copy_store();
        for node in [A, B, C] {
            cluster.set_store_path(node, StorePath::with(Passage::Cut, Passage::Cut));
        }
        for node in [C, B, A] {
            cluster.run_for(secs(pause));
            cluster.use_copy_of_store(node, true);
            cluster.set_store_path(node, StorePath::default());
        }
        cluster.run_for(secs(120));
        assert_eq!(writers_during(&mut cluster, secs(10)), [A, B, C]);
        assert!([A, B, C].iter().all(|node| !has_reported_other_server(&cluster, *node)));
    }
}
