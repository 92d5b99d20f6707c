//! M2, M3 and M5: one cluster, with one store.

use haulout::proto::store::StoreSetup;
use haulout::proto::{Rule, Rules};
use haulout::{Event, Profile, StoreStatus};
use haulout_sim::{Cluster, NodeIdx, Passage, STORE, StorePath};

use super::support::{cluster, cluster_with_profile, holds};
use crate::support::{A, B, id_owned, needs, run_child, runs_on, secs, spec};

/// Goal: no second cluster begins. Method: a new node reaches the store, but not the only member.
#[test]
fn a_node_waits_for_a_cluster_that_it_cannot_reach() {
    needs(Rule::LiveClusterIsAwaited, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.run_for(secs(1));
        cluster.add_node("b");
        cluster.cut(A, B);
        cluster.run_for(secs(60));
        holds(&cluster, "one-cluster")
    });
}

/// Cuts a new node off from the only member, and then both nodes from the store for 15 s. The new node gets its store back first.
fn wait_through_an_outage(rules: Rules) -> Cluster {
    let mut cluster = cluster(rules, &["a"]);
    cluster.run_for(secs(1));
    cluster.add_node("b");
    cluster.cut(A, B);
    cluster.run_for(secs(8));
    for node in [A, B] {
        cluster.set_store_path(node, StorePath::with(Passage::Refused, Passage::Refused));
        // A last renewal that the new node sees only after the outage would make it wait anyway.
        cluster.run_for(secs(2));
    }
    cluster.run_for(secs(13));
    cluster.set_store_path(B, StorePath::default());
    cluster
}

fn has_settled(cluster: &Cluster, node: NodeIdx) -> bool {
    cluster.members(node).iter().any(|member| member.settled)
}

/// Goal: a time in which nobody could renew proves no death. Method: the member reaches the store 7 s after the waiting node.
#[test]
fn a_node_waits_for_its_cluster_after_an_outage() {
    needs(Rule::OutagesProveNoDeath, |rules| {
        let mut cluster = wait_through_an_outage(rules);
        cluster.run_for(secs(7));
        cluster.set_store_path(A, StorePath::default());
        cluster.run_for(secs(60));
        if has_settled(&cluster, B) { Err("b has begun a second cluster".into()) } else { Ok(()) }
    });
}

/// Goal: that wait ends. Method: the member crashes in the outage.
#[test]
fn a_node_begins_a_cluster_a_lease_after_an_outage_that_nobody_else_has_survived() {
    let mut cluster = wait_through_an_outage(Rules::default());
    cluster.crash(A);
    cluster.run_for(secs(15));
    assert!(has_settled(&cluster, B));
}

/// Goal: an exclusive child has one lock. Method: a node with another store joins, and would own the child. The member's store
/// fails meanwhile, or the node would also wait for a proof of its server.
#[test]
fn a_node_with_another_store_runs_nothing() {
    needs(Rule::OneStorePerScope, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        run_child(&mut cluster, A, spec(&id, "").exclusive().expect("a spec"));
        cluster.set_store_path(A, StorePath::with(Passage::Refused, Passage::Refused));
        cluster.run_for(secs(10));
        cluster.use_store_on("b", Some(StoreSetup { id: 2, ..STORE }));
        cluster.add_node("b");
        cluster.run_for(secs(5));
        if runs_on(&cluster, &id, B) {
            return Err("it moved to b".into());
        }
        cluster.set_store_path(A, StorePath::default());
        cluster.run_for(secs(30));
        (runs_on(&cluster, &id, A) && !runs_on(&cluster, &id, B)).then_some(()).ok_or("it moved to b".into())
    });
}

/// Goal: no other server is reported when there is only one. Method: all other members leave while one is cut off or paused. The cluster
/// is small, and then so large that the node needs a long time to find each of them silent.
#[test]
fn members_that_have_left_unnoticed_are_on_no_other_server() {
    needs(Rule::SilenceIsNoOtherServer, |rules| {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
        for (size, is_paused) in [(3, false), (3, true), (12, false), (12, true)] {
            let mut cluster = cluster_with_profile(rules, Profile::Lan, &names[..size]);
            cluster.split(&[A]);
            if is_paused {
                cluster.pause(A);
            }
            for node in cluster.nodes().skip(1) {
                let _ = cluster.leave(node);
            }
            cluster.run_for(secs(5));
            if is_paused {
                cluster.resume(A);
            }
            cluster.run_for(secs(90));
            let is_report = |event: &Event| matches!(event, Event::Store(StoreStatus::OtherServer { .. }));
            if cluster.events(A).iter().any(|(_, _, event)| is_report(event)) {
                return Err(format!("another server is reported among {size} nodes; paused: {is_paused}"));
            }
        }
        Ok(())
    });
}
