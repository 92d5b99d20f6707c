//! M5 and M6: the members of a scope commit to only one server, even if some of them reach a copy of the database.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::store::Operation;
use haulout::proto::{Rule, Rules};
use haulout::{Event, StoreStatus};
use haulout_sim::{Cluster, NodeIdx, Passage, SAVES, StorePath, Treatment};

use super::support::cluster;
use crate::support::{A, B, C, Guarantee, id_owned, needs, run_child, secs, spec};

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

/// Goal: a node that was refused does not take over when the members lose their store, or leave.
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
    let _ = cluster.leave(A);
    assert!(!writers_during(&mut cluster, secs(60)).contains(&B));
    assert!(!has_settled(&cluster, B));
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
