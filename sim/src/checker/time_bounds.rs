//! All time bounds that the checker uses, derived from the configuration, each with its reason.
//!
//! A fixed limit would be too tight for a slow configuration and would hide delays in a fast one. So each bound adds up the timeouts and
//! rounds of the mechanisms that have to run.

use std::time::Duration;

use haulout::Config;

use crate::network::Link;

/// Nodes announce themselves to members they consider down every 5 s in clusters of up to 32 nodes, and every 15 s in larger ones. Each
/// attempt picks one of those members at random.
const DOWN_RETRY_SMALL: Duration = Duration::from_secs(5);
const DOWN_RETRY_LARGE: Duration = Duration::from_secs(15);
const SMALL_NODES_MAX: usize = 32;

/// The time bounds that follow from a configuration, a cluster size and the links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// How long the nodes may take to catch up after a fault has ended. A suspicion that it caused may still end in Down, twice if the
    /// refutation spreads late, and nodes that consider each other down retry only periodically.
    pub reach: Duration,
    /// How long two connected nodes may take to exchange everything. They must first become members to each other again, and then a few
    /// rounds of anti-entropy find the remaining differences.
    pub telling: Duration,
    /// How long a duplicate may last after the first packet between its two nodes: until they are members to each other and know each
    /// other's claims. The child's stop time is added to this.
    pub resolving: Duration,
    /// How long a healed cluster may go without progress: every discovery mechanism once, in sequence, plus a margin.
    pub healing: Duration,
    /// How long healing may take in total, even with progress.
    pub healing_max: Duration,
    /// How long a converged cluster is observed to verify that it is idle: several rounds of anti-entropy.
    pub rest: Duration,
    /// How long after convergence jobs may still end and leaving nodes may still exit.
    pub aftermath: Duration,
    /// How long a new node may take to learn what the others know. It waits this long for a settled member.
    pub settling: Duration,
    /// How long a crash check of a member may take: twelve intervals, none longer than SWIM's probe timeout.
    pub look: Duration,
    /// How long a start permission may be used after it was granted: its lifetime plus the possible clock drift.
    pub permission: Duration,
    /// The shortest first backoff of a child that fails too often. Jitter subtracts up to a quarter.
    pub backoff_min: Duration,
    /// Whether the limit on concurrent starts is so low that a restart may have to wait.
    pub are_starts_held: bool,
    /// The longest backoff, without jitter.
    pub backoff_max: Duration,
}

impl Bounds {
    /// Computes the bounds for a cluster of `nodes` nodes with this configuration and these links.
    pub fn new(config: &Config, nodes: usize, link: Link) -> Self {
        let profile = config.profile;
        // SWIM scales the suspicion timeout with the logarithm of the cluster size.
        let log10 = f64::max(1.0, (nodes.max(1) as f64).log10().ceil());
        let suspicion = profile.suspect_to_down_after().mul_f64(log10) + profile.probe_period();
        let down_retry = if nodes <= SMALL_NODES_MAX { DOWN_RETRY_SMALL } else { DOWN_RETRY_LARGE };
        // Every step takes one more round trip on a slow link, and no chain has more than ten steps.
        let travel = link.delay.max * 20;
        let reach = suspicion * 2 + down_retry * 2 + config.sync_interval + travel;
        let telling = reach + config.sync_interval * 4;
        let confirm = config.confirm_timeout.unwrap_or(suspicion);
        let timeouts = config.settle_timeout.unwrap_or_default()
            + config.leave_timeout
            + config.backoff_max.mul_f64(1.25)
            + confirm;
        // Probing is round-robin, so a silent member is noticed when its turn comes.
        let probing = profile.probe_period() * 2 * (nodes as u32 + 4);
        let healing = reach * 2 + probing + timeouts + config.sync_interval * 8;
        Bounds {
            reach,
            telling,
            resolving: telling,
            healing,
            healing_max: healing * 4,
            rest: config.sync_interval * 3,
            aftermath: Duration::from_secs(10),
            settling: config.settle_timeout.unwrap_or_default(),
            look: profile.probe_rtt() * 12,
            permission: profile.ask_ttl() + Duration::from_millis(100),
            backoff_min: config.backoff_min.mul_f64(0.75),
            are_starts_held: config.limits.starting_max < haulout::Limits::default().starting_max,
            backoff_max: config.backoff_max,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use haulout::Profile;

    fn bounds(config: &Config, nodes: usize) -> Bounds {
        Bounds::new(config, nodes, Link::default())
    }

    /// Goal: the bounds grow with their inputs. Method: each input is raised on its own.
    #[test]
    fn a_slower_configuration_or_a_larger_cluster_has_longer_bounds() {
        let config = Config { profile: Profile::Local, ..Config::default() };
        let usual = bounds(&config, 5);
        let slower = [
            bounds(&Config { profile: Profile::Wan, ..config.clone() }, 5),
            bounds(&Config { sync_interval: Duration::from_mins(1), ..config.clone() }, 5),
            bounds(&config, 1_000),
        ];
        for slower in slower {
            assert!(slower.reach > usual.reach && slower.telling > usual.telling && slower.healing > usual.healing);
        }
        let patient = bounds(&Config { backoff_max: Duration::from_mins(10), ..config }, 5);
        assert!(patient.healing > usual.healing && patient.reach == usual.reach);
    }

    #[test]
    fn the_bounds_are_ordered() {
        let usual = bounds(&Config::default(), 10);
        assert!(usual.reach < usual.telling && usual.telling < usual.healing && usual.healing < usual.healing_max);
    }
}
