//! The part of a run before its first fault, in which the strictest invariants apply.

use haulout::proto::{FaultSites, Time};

use super::END;
use crate::checker::history::{Fault, FaultKind};
use crate::cluster::Cluster;

/// Retries overcome this loss in time.
const MILD_LOSS: f64 = 0.02;

/// Returns when the first fault of the network, a process or the store began. Mild loss, joins, leaves and crashes do not count. Fault
/// sites, nodes of 0.1.0 and a store that not all nodes have count from the start.
pub(super) fn first_fault(cluster: &Cluster) -> Time {
    let history = cluster.history();
    let store = cluster.store_log();
    let has_outsider =
        cluster.has_store() && history.lives.iter().any(|life| cluster.lease_of(life.instance).is_none());
    let options = cluster.options();
    let has_sites = ![FaultSites::default(), FaultSites::seeded(options.seed)].contains(&options.fault_sites);
    if has_outsider || has_sites || cluster.has_first_release() {
        return Time::ZERO;
    }

    let counts = |fault: &&Fault| !matches!(fault.kind, FaultKind::Loss(loss) if loss <= MILD_LOSS);
    let faults = history.faults.iter().filter(counts).map(|fault| fault.from);
    let of_store = store.faults.iter().map(|fault| fault.from).chain(store.restores.iter().map(|restore| restore.at));
    faults.chain(of_store).min().unwrap_or(END)
}
