//! How long a fault excuses wrong behaviour.
//!
//! A check that stopped at the first fault would miss every bug that a fault leaves behind, and one that resumed when the fault ends
//! would report the recovery itself. So there is one definition: the nodes have *caught up* once [`Bounds::reach`] has passed since the
//! [end](crate::checker::history::Fault::end) of the last fault, and with a store also the longest lease. From then on every check
//! judges again.
//!
//! [`Disturbances`] applies that to the whole cluster. The methods of [`Facts`](super::facts::Facts) apply the same time to single nodes
//! and links, for the promises that a fault elsewhere must not break.

use std::time::Duration;

use haulout::proto::{FaultSites, Time};

use super::END;
use super::facts::Spans;
use crate::checker::history::{FaultKind, LifeEnd};
use crate::checker::time_bounds::Bounds;
use crate::cluster::Cluster;

/// Retries overcome this loss in time, so it is not a fault.
pub(super) const MILD_LOSS: f64 = 0.02;

/// The periods from the start of each fault until the nodes have caught up.
pub(super) struct Disturbances {
    periods: Spans,
    /// How long the nodes may take to catch up after a fault has ended.
    catch_up: Duration,
}

impl Disturbances {
    /// Collects the faults of the network, of processes and of the store, and the crashes.
    pub(super) fn of(cluster: &Cluster, bounds: &Bounds) -> Self {
        let mut disturbances = Disturbances::without_store(cluster, bounds);
        disturbances.add_store_faults(cluster);
        disturbances
    }

    /// Like [`of`](Self::of), for promises that also hold while nodes crash.
    pub(super) fn without_crashes(cluster: &Cluster, bounds: &Bounds) -> Self {
        let mut disturbances = Disturbances::of_nodes_and_links(cluster, bounds);
        disturbances.add_store_faults(cluster);
        disturbances
    }

    /// Like [`of`](Self::of), for promises that also hold while the store fails.
    pub(super) fn without_store(cluster: &Cluster, bounds: &Bounds) -> Self {
        let mut disturbances = Disturbances::of_nodes_and_links(cluster, bounds);
        for life in cluster.history().lives.iter().filter(|life| life.end != Some(LifeEnd::Left)) {
            if let Some(crashed) = life.to {
                disturbances.add(crashed, crashed);
            }
        }
        disturbances
    }

    /// Returns no periods, for a check that [adds](Self::add) the few causes that excuse it.
    pub(super) fn none(cluster: &Cluster, bounds: &Bounds) -> Self {
        Disturbances { periods: Spans::default(), catch_up: catch_up_time(cluster, bounds) }
    }

    fn of_nodes_and_links(cluster: &Cluster, bounds: &Bounds) -> Self {
        let history = cluster.history();
        let mut disturbances = Disturbances::none(cluster, bounds);
        if has_fault_sites(cluster) {
            disturbances.add(Time::ZERO, END);
        }
        // A node without the store of the others keeps fewer promises for as long as it lives.
        for life in &history.lives {
            let lacks_store = cluster.has_store() && cluster.lease_of(life.instance).is_none();
            if lacks_store {
                disturbances.add(life.from, life.to.unwrap_or(END));
            }
        }
        for fault in &history.faults {
            let is_mild = matches!(fault.kind, FaultKind::Loss(loss) if loss <= MILD_LOSS);
            if !is_mild {
                disturbances.add(fault.from, fault.end());
            }
        }
        disturbances
    }

    fn add_store_faults(&mut self, cluster: &Cluster) {
        let store = cluster.store_log();
        for fault in &store.faults {
            self.add(fault.from, fault.to);
        }
        for restore in &store.restores {
            self.add(restore.at, restore.at);
        }
    }

    /// Adds something else that lasted from `from` to `to`, and after which the nodes have to catch up.
    pub(super) fn add(&mut self, from: Time, to: Time) {
        self.periods.insert(from, to + self.catch_up);
    }

    /// Whether the nodes may not have caught up at some time from `from` to `to`.
    pub(super) fn affect(&self, from: Time, to: Time) -> bool {
        self.periods.meets(from, to)
    }

    /// Returns when the disturbance began from which the nodes are still recovering at `at`, or `at` if they have caught up.
    pub(super) fn began(&self, at: Time) -> Time {
        self.periods.first_meeting(at, at).map_or(at, |(start, _)| start)
    }

    /// Returns by when something must have happened that becomes due at `from` and may take `within`. A disturbance restarts that time
    /// when the nodes have caught up. The result is [`END`] if they never do.
    pub(super) fn deadline(&self, mut from: Time, within: Duration) -> Time {
        while let Some((_, caught_up)) = self.periods.first_meeting(from, from + within) {
            if caught_up == END {
                return END;
            }
            from = caught_up + Duration::from_nanos(1);
        }
        from + within
    }
}

/// Returns how long the nodes may take to catch up after a fault has ended.
pub(super) fn catch_up_time(cluster: &Cluster, bounds: &Bounds) -> Duration {
    // An exclusive child can't start before the lease of its old node has expired.
    let lease = cluster.history().lives.iter().filter_map(|life| cluster.lease_of(life.instance)).max();
    bounds.reach + lease.unwrap_or_default()
}

/// Whether the nodes of a run are made to take rare paths, such as aborting pulls.
pub(super) fn has_fault_sites(cluster: &Cluster) -> bool {
    let options = cluster.options();
    ![FaultSites::default(), FaultSites::seeded(options.seed)].contains(&options.fault_sites)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::at;

    /// Returns faults from second 10 to 20 and from 30 to 31, after each of which the nodes take 5 s to catch up.
    fn two_faults() -> Disturbances {
        let mut disturbances = Disturbances { periods: Spans::default(), catch_up: Duration::from_secs(5) };
        disturbances.add(at(30), at(31));
        disturbances.add(at(10), at(20));
        disturbances
    }

    /// Goal: a fault excuses nothing before it, and nothing once the nodes have caught up. Method: intervals around two faults.
    #[test]
    fn a_fault_counts_until_the_nodes_have_caught_up() {
        let disturbances = two_faults();
        assert!(!disturbances.affect(at(0), at(9)));
        assert!(disturbances.affect(at(9), at(10)));
        assert!(disturbances.affect(at(25), at(26)));
        assert!(!disturbances.affect(at(26), at(29)));
        assert!(!disturbances.affect(at(37), END));
        assert_eq!([9, 24, 26].map(|second| disturbances.began(at(second))), [at(9), at(10), at(26)]);
    }

    /// Goal: a fault postpones a deadline, and does not cancel it. Method: times that fit before, between and after two faults.
    #[test]
    fn a_deadline_restarts_when_the_nodes_have_caught_up() {
        let mut disturbances = two_faults();
        let second_of = |deadline: Time| deadline.since(Time::ZERO).as_secs();
        assert_eq!(second_of(disturbances.deadline(at(5), Duration::from_secs(3))), 8);
        assert_eq!(second_of(disturbances.deadline(at(8), Duration::from_secs(3))), 28);
        assert_eq!(second_of(disturbances.deadline(at(8), Duration::from_secs(6))), 42);
        disturbances.add(at(40), END);
        assert_eq!(disturbances.deadline(at(8), Duration::from_secs(6)), END);
    }
}
