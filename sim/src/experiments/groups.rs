//! Measures how many children of a group move when something changes.
//!
//! Each sample is one idle cluster that runs most of a group. A user starts the last children one by one, then a node joins, and then
//! another one leaves. The runs that begin in each step are counted. The same seeds give the same results.

use std::time::Duration;

use haulout::ChildSpec;

use crate::NodeIdx;
use crate::base::parallel;
use crate::cluster::{Cluster, Options};

/// Longer than any planned change takes.
const REST: Duration = Duration::from_mins(1);
/// At most this many children are started one by one.
const SINGLE_MAX: usize = 10;

/// How many children moved, over all clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Moves {
    /// The mean number of other children that move when one more starts.
    pub started: f64,
    /// The maximum of that number.
    pub started_max: usize,
    /// The mean number that move when a node joins.
    pub joined: f64,
    /// The mean number that move when a node leaves, including that node's own.
    pub left: f64,
}

/// The results of one cluster.
#[derive(Default)]
struct Sample {
    started: Vec<usize>,
    joined: usize,
    left: usize,
}

/// Measures a group of `children` on `nodes` nodes, in `clusters` clusters.
pub fn measure(children: usize, nodes: usize, clusters: u64, jobs: usize) -> Moves {
    let mut samples = Vec::new();
    parallel::each(
        jobs,
        0..clusters,
        |seed| sample(seed, children, nodes),
        |_, sample| {
            samples.push(sample);
            true
        },
    );
    let mean = |values: &[usize]| values.iter().sum::<usize>() as f64 / values.len().max(1) as f64;
    let of = |value: fn(&Sample) -> usize| mean(&samples.iter().map(value).collect::<Vec<_>>());
    let started: Vec<usize> = samples.iter().flat_map(|sample| sample.started.iter().copied()).collect();
    Moves {
        started: mean(&started),
        started_max: started.iter().copied().max().unwrap_or(0),
        joined: of(|sample| sample.joined),
        left: of(|sample| sample.left),
    }
}

fn sample(seed: u64, children: usize, nodes: usize) -> Sample {
    let mut cluster = Cluster::new(Options::seeded(seed));
    for node in 0..nodes {
        cluster.add_node(&format!("10.0.{seed}.{node}:7946"));
    }
    cluster.converge(REST);

    let single = SINGLE_MAX.min(children.div_ceil(3));
    let start = |cluster: &mut Cluster, number: usize| {
        let spec = ChildSpec::raw(format!("consumer-{number}"), "kind", Vec::new());
        if let Ok(spec) = spec.and_then(|spec| spec.in_group("consumers")) {
            let start = cluster.start(NodeIdx(0), spec);
            cluster.wait(start);
        }
    };

    runs_begun(&mut cluster, |cluster| {
        for number in single..children {
            start(cluster, number);
        }
    });
    let mut started = Vec::with_capacity(single);
    for number in 0..single {
        let begun = runs_begun(&mut cluster, |cluster| start(cluster, number));
        started.push(begun - 1);
    }

    let joined = runs_begun(&mut cluster, |cluster| {
        cluster.add_node(&format!("10.0.{seed}.{nodes}:7946"));
    });
    let left = runs_begun(&mut cluster, |cluster| {
        let leave = cluster.leave(NodeIdx(1));
        cluster.wait(leave);
    });
    Sample { started, joined, left }
}

/// Returns how many runs begin between `act` and convergence.
fn runs_begun(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) -> usize {
    let before = cluster.journal().runs().len();
    act(cluster);
    cluster.converge(REST);
    cluster.journal().runs().len() - before
}
