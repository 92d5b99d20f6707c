//! M2 and M3: one cluster, with one store.

use haulout::proto::Rule;
use haulout::proto::store::StoreSetup;
use haulout_sim::STORE;

use super::support::{cluster, holds};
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

/// Goal: an exclusive child has one lock. Method: a node with another store joins, and would own the child.
#[test]
fn a_node_with_another_store_runs_nothing() {
    needs(Rule::OneStorePerScope, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        run_child(&mut cluster, A, spec(&id, "").exclusive().expect("a spec"));
        cluster.use_store_on("b", Some(StoreSetup { id: 2, ..STORE }));
        cluster.add_node("b");
        cluster.run_for(secs(30));
        (runs_on(&cluster, &id, A) && !runs_on(&cluster, &id, B)).then_some(()).ok_or("it moved to b".into())
    });
}
