//! The parts of a run that no fault affects, in which the strictest invariants apply.

use std::ops::RangeInclusive;
use std::time::Duration;

use haulout::proto::{FaultSites, Time};

use super::END;
use crate::checker::history::{CONFLICT_PAUSE, FaultKind, LifeEnd};
use crate::checker::time_bounds::Bounds;
use crate::cluster::Cluster;

/// Retries overcome this loss in time.
pub(super) const MILD_LOSS: f64 = 0.02;

/// The periods from each fault or crash until the nodes have caught up.
pub(super) struct Disturbances {
    periods: Vec<RangeInclusive<Time>>,
    /// How long the nodes may take to catch up after each period.
    recovery: Duration,
}

impl Disturbances {
    pub(super) fn of(cluster: &Cluster, bounds: &Bounds) -> Self {
        let lives = &cluster.history().lives;
        let mut periods = fault_periods(cluster);
        for life in lives {
            if let Some(ended) = life.to
                && life.end != Some(LifeEnd::Left)
            {
                periods.push(ended..=ended);
            }
        }

        // An exclusive child also waits for the lease of its old node.
        let lease = lives.iter().filter_map(|life| cluster.lease_of(life.instance)).max();
        Disturbances { periods, recovery: bounds.reach + lease.unwrap_or_default() }
    }

    /// Adds a change of the members, after which children move.
    pub(super) fn add(&mut self, period: RangeInclusive<Time>) {
        self.periods.push(period);
    }

    /// Returns when the first one began.
    pub(super) fn first(&self) -> Time {
        first_start(&self.periods)
    }

    /// Whether one may have had an effect at any time from `from` to `to`.
    pub(super) fn affect(&self, from: Time, to: Time) -> bool {
        self.periods.iter().any(|period| *period.start() <= to && from.since(*period.end()) <= self.recovery)
    }
}

/// Returns when the first of the [faults](fault_periods) began.
pub(super) fn first_fault(cluster: &Cluster) -> Time {
    first_start(&fault_periods(cluster))
}

fn first_start(periods: &[RangeInclusive<Time>]) -> Time {
    periods.iter().map(|period| *period.start()).min().unwrap_or(END)
}

/// Whether a run has fault sites, nodes of 0.1.0, or a store that not all nodes have.
pub(super) fn is_faulty_throughout(cluster: &Cluster) -> bool {
    let lives = &cluster.history().lives;
    let has_outsider = cluster.has_store() && lives.iter().any(|life| cluster.lease_of(life.instance).is_none());
    let options = cluster.options();
    let has_sites = ![FaultSites::default(), FaultSites::seeded(options.seed)].contains(&options.fault_sites);
    has_outsider || has_sites || cluster.has_first_release()
}

/// Returns the faults of the network, a process or the store. Mild loss, joins, leaves and crashes do not count.
fn fault_periods(cluster: &Cluster) -> Vec<RangeInclusive<Time>> {
    if is_faulty_throughout(cluster) {
        return vec![Time::ZERO..=END];
    }

    let history = cluster.history();
    let mut periods = Vec::new();
    for fault in &history.faults {
        let end = match (fault.kind, fault.to) {
            (FaultKind::Loss(loss), _) if loss <= MILD_LOSS => continue,
            // A node that finds another process at its address stays silent for this long.
            (FaultKind::Twin(..), Some(to)) => to + CONFLICT_PAUSE,
            (_, to) => to.unwrap_or(END),
        };
        periods.push(fault.from..=end);
    }

    let store = cluster.store_log();
    periods.extend(store.faults.iter().map(|fault| fault.from..=fault.to));
    periods.extend(store.restores.iter().map(|restore| restore.at..=restore.at));
    periods
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a fault excuses nothing before it, and nothing once the nodes have caught up. Method: intervals around one fault.
    #[test]
    fn a_fault_counts_until_the_nodes_have_caught_up() {
        let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
        let disturbances = Disturbances { periods: vec![at(10)..=at(20)], recovery: Duration::from_secs(5) };
        assert!(!disturbances.affect(at(0), at(9)));
        assert!(disturbances.affect(at(9), at(10)));
        assert!(disturbances.affect(at(25), at(30)));
        assert!(!disturbances.affect(at(26), at(30)));
    }
}
