//! Measures how often children move while a service is deployed.
//!
//! Each sample is one idle cluster whose nodes are all replaced, in an order that depends on the seed. The same seeds give the same
//! results.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildSpec;

use crate::NodeIdx;
use crate::base::parallel;
use crate::base::random::Random;
use crate::cluster::{Cluster, Options};

/// Longer than any planned change takes, and than a new node waits for an older one to leave.
const REST: Duration = Duration::from_mins(1);
/// How long an orchestrator takes to stop an old process after the new one is ready.
const STOPS_AFTER: Duration = Duration::from_secs(2);

/// How a service is deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deploy {
    /// The number of nodes.
    pub nodes: usize,
    /// How many nodes are replaced at once.
    pub at_once: usize,
    /// Whether the old node stops first and its successor reuses its name. Otherwise a node with a new name starts first.
    pub keeps_names: bool,
    /// Whether nodes declare their version.
    pub has_version: bool,
}

/// How often children moved, over all clusters.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Moves {
    /// The mean number of moves per child.
    pub mean: f64,
    /// The most moves of one child.
    pub max: usize,
    /// The percentage of children that moved more than once.
    pub again_percent: f64,
}

/// Measures `clusters` deployments with this many children each.
pub fn measure(deploy: Deploy, children: usize, clusters: u64, jobs: usize) -> Moves {
    measure_of(deploy, None, children, clusters, jobs)
}

/// Like [`measure`], with children that wait this long for their node. A restart on that node counts as one move, because the child was
/// interrupted.
///
/// # Panics
/// If `wait` is not a valid time to wait for a node.
pub fn measure_waiting(deploy: Deploy, wait: Duration, children: usize, clusters: u64, jobs: usize) -> Moves {
    measure_of(deploy, Some(wait), children, clusters, jobs)
}

fn measure_of(deploy: Deploy, wait: Option<Duration>, children: usize, clusters: u64, jobs: usize) -> Moves {
    let mut moves = Vec::new();
    parallel::each(
        jobs,
        0..clusters,
        |seed| sample(seed, deploy, wait, children),
        |_, sample| {
            moves.extend(sample);
            true
        },
    );
    let count = moves.len().max(1) as f64;
    Moves {
        mean: moves.iter().sum::<usize>() as f64 / count,
        max: moves.iter().copied().max().unwrap_or(0),
        again_percent: moves.iter().filter(|moves| **moves > 1).count() as f64 * 100.0 / count,
    }
}

/// Returns how often each child moved.
fn sample(seed: u64, deploy: Deploy, wait: Option<Duration>, children: usize) -> Vec<usize> {
    // Every node is a seed, as with an orchestrator's name service.
    let mut cluster = Cluster::new(Options { seed_nodes: deploy.nodes, ..Options::seeded(seed) });
    for node in 0..deploy.nodes {
        cluster.add_node(&format!("old-{node}"));
    }
    cluster.converge(REST);

    for number in 0..children {
        let mut spec = ChildSpec::raw(format!("child-{number}"), "kind", Vec::new()).expect("a spec");
        if let Some(wait) = wait {
            spec = spec.wait_for_node(wait).expect("a spec");
        }
        let _ = cluster.start(NodeIdx(0), spec);
    }
    cluster.converge(REST);

    if deploy.has_version {
        cluster.set_version("2");
    }
    let mut order: Vec<usize> = (0..deploy.nodes).collect();
    let mut random = Random::stream(seed, "order of the deploy");
    order.sort_by_cached_key(|_| random.bits());
    for (turn, old) in order.chunks(deploy.at_once.max(1)).enumerate() {
        if !deploy.keeps_names {
            for number in 0..old.len() {
                cluster.add_node(&format!("new-{turn}-{number}"));
            }
            cluster.converge(REST);
            cluster.run_for(STOPS_AFTER);
        }
        let mut leaves = Vec::with_capacity(old.len());
        for &node in old {
            leaves.push(cluster.leave(NodeIdx(node)));
        }
        for leave in leaves {
            cluster.wait(leave);
        }
        if deploy.keeps_names {
            for &node in old {
                cluster.restart(NodeIdx(node));
            }
            cluster.converge(REST);
            cluster.run_for(STOPS_AFTER);
        }
    }

    // Outlast the time that a new node waits.
    cluster.run_for(REST);
    let mut runs: BTreeMap<_, usize> = BTreeMap::new();
    for run in cluster.journal().runs() {
        *runs.entry(run.id.clone()).or_default() += 1;
    }
    runs.into_values().map(|runs| runs - 1).collect()
}
