//! Clusters with a store.

use haulout::ChildSpec;
use haulout_sim::{Cluster, Options, Passage, STORE, StorePath};

use crate::support::{RECOVERY, name, spec};

/// Returns an idle cluster of `nodes` nodes that have a store and no seeds.
#[track_caller]
pub(super) fn cluster(seed: u64, nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(Options { seed_nodes: 0, ..Options::seeded(seed) });
    cluster.use_store(Some(STORE));
    for number in 0..nodes {
        cluster.add_node(&name(number));
    }
    cluster.converge(RECOVERY);
    cluster
}

#[track_caller]
pub(super) fn exclusive(id: &str) -> ChildSpec {
    spec(id).exclusive().expect("a spec")
}

/// Sets what happens to the messages between all nodes and the store.
pub(super) fn set_all_paths(cluster: &mut Cluster, passage: Passage) {
    for node in cluster.nodes() {
        cluster.set_store_path(node, StorePath::with(passage, passage));
    }
}

/// Cuts the power of all nodes, and starts them again.
pub(super) fn restart_all(cluster: &mut Cluster) {
    for node in cluster.nodes() {
        cluster.lose_power(node);
    }
    for node in cluster.nodes() {
        cluster.restart(node);
    }
}
