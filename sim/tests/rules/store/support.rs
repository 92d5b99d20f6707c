//! Clusters with a store, and the invariants as guarantees.

use haulout::proto::Rules;
use haulout::proto::store::Operation;
use haulout::{ChildSpec, Config, Profile};
use haulout_sim::{Bounds, Cluster, NodeIdx, Options, STORE, Treatment, invariants};

use crate::support::{A, B, Guarantee, RECOVERY, id_owned, run_child, secs, spec};

/// Returns a cluster without nodes that has a store, and detects failures well within a lease.
pub(super) fn empty(rules: Rules) -> Cluster {
    empty_with_profile(rules, Profile::Local)
}

fn empty_with_profile(rules: Rules, profile: Profile) -> Cluster {
    let config = Config { profile, ..Config::default() };
    let mut cluster = Cluster::new(Options { sabotage: rules, config, ..Options::default() });
    cluster.use_store(Some(STORE));
    cluster
}

/// Returns an idle cluster of these nodes.
#[track_caller]
pub(super) fn cluster(rules: Rules, names: &[&str]) -> Cluster {
    cluster_with_profile(rules, Profile::Local, names)
}

#[track_caller]
pub(super) fn cluster_with_profile(rules: Rules, profile: Profile, names: &[&str]) -> Cluster {
    let mut cluster = empty_with_profile(rules, profile);
    for name in names {
        cluster.add_node(name);
    }
    cluster.converge(RECOVERY);
    cluster
}

/// Returns the id of a child that a owns beside b.
pub(super) fn of_a() -> String {
    id_owned(&["a", "b"], &[(2, "a")])
}

/// Returns an exclusive child that a owns beside b.
pub(super) fn exclusive(args: &'static str) -> ChildSpec {
    spec(&of_a(), args).exclusive().expect("a spec")
}

/// Starts a child on a, and cuts a off from b until b wants to run it too. Both reach the store.
#[track_caller]
pub(super) fn split_with(cluster: &mut Cluster, spec: ChildSpec) {
    run_child(cluster, A, spec);
    cluster.run_for(secs(1));
    cluster.cut(A, B);
    cluster.expect(secs(10), "b is alone", |cluster| cluster.members(B).len() == 1);
    cluster.run_for(secs(2));
}

/// Treats all writes of a node in this way.
pub(super) fn treat_writes(cluster: &mut Cluster, node: NodeIdx, treatment: Treatment) {
    cluster.on_store_message(move |message| match message.operation {
        Operation::Write { .. } if message.node == node => treatment,
        _ => Treatment::Pass,
    });
}

/// Kills all nodes, and starts the first again.
pub(super) fn cold_start(cluster: &mut Cluster) {
    for node in cluster.nodes() {
        cluster.crash(node);
    }
    cluster.release_store_messages();
    cluster.on_store_message(|_| Treatment::Pass);
    cluster.restart(A);
    cluster.run_for(secs(45));
}

/// Whether the invariant with this name has held so far.
pub(super) fn holds(cluster: &Cluster, invariant: &str) -> Guarantee {
    assert!(invariants::ALL.iter().any(|it| it.name == invariant), "there is no invariant {invariant}");
    let options = cluster.options();
    let bounds = Bounds::new(&options.config, cluster.nodes().count(), options.link);
    let broken = invariants::broken(cluster, &bounds, &[], &cluster.up(), None);
    broken.into_iter().find(|violation| violation.invariant == invariant).map_or(Ok(()), |it| Err(it.detail))
}
