//! Measures how evenly nodes that balance share loads of several shapes, and how many moves that takes.

use std::f64::consts::TAU;
use std::time::Duration;

use haulout::ChildSpec;
use haulout_sim::random::Random;
use haulout_sim::{Cluster, NodeIdx, Options};

/// How often the loads change and are measured.
const STEP: Duration = Duration::from_secs(10);
/// When the measurement begins, and when the loads of [`Shape::Change`] do.
const BEGIN: Duration = Duration::from_mins(15);
const END: Duration = Duration::from_mins(45);
/// How much busier than in the best placement a node may be.
const RATIO_MAX: f64 = 1.25;

/// How the loads of the children differ and change. All but `Steady` also vary by 30 % from one moment to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Shape {
    /// Log-normal loads that never change.
    Steady,
    /// Loads that follow Zipf's law.
    Skewed,
    /// Each log-normal load rises and falls by 80 % over 6 hours.
    Drifting,
    /// Each log-normal load is ten times as high for 30 s in every 10 minutes.
    Bursty,
    /// As many hot children as nodes have half the load, and 2,000 light ones the rest.
    Hot,
    /// One child has twice the share of a node.
    Giant,
    /// The loads on one node double for good.
    Change,
}

/// The result of one run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measured {
    /// The load of the busiest node before any move, as a multiple of the best possible.
    pub(super) hashed: f64,
    /// The same on average, from the 15th to the 45th minute.
    pub(super) balanced: f64,
    /// The moves for each child and hour in that time.
    pub(super) moves: f64,
    /// How long after the start, or after the change, the busiest node was first within 1.25 times the best.
    pub(super) recovery: Duration,
}

/// The loads of all children, by their numbers.
struct Loads {
    shape: Shape,
    base: Vec<f64>,
    phases: Vec<f64>,
    random: Random,
}

fn fraction(random: &mut Random) -> f64 {
    (random.below(1 << 24) as f64 + 0.5) / f64::from(1 << 24)
}

impl Loads {
    #[expect(clippy::disallowed_methods, reason = "these loads feed a report with two decimals, and no digest")]
    fn new(shape: Shape, nodes: usize, children: usize, seed: u64) -> Self {
        let mut random = Random::stream(seed, "loads");
        let mut log_normal = || {
            let normal = (-2.0 * fraction(&mut random).ln()).sqrt() * (TAU * fraction(&mut random)).cos();
            (1.5 * normal).exp()
        };
        let mut base: Vec<f64> = match shape {
            Shape::Skewed => (1..=children).map(|rank| (rank as f64).powf(-0.9)).collect(),
            Shape::Hot => {
                (0..nodes + 2_000).map(|rank| if rank < nodes { 2_000.0 / nodes as f64 } else { 1.0 }).collect()
            }
            Shape::Giant => vec![1.0; children],
            _ => (0..children).map(|_| log_normal()).collect(),
        };
        if shape == Shape::Giant {
            base[0] = 2.0 * children as f64 / (nodes as f64 - 2.0).max(1.0);
        }
        let phases = base.iter().map(|_| fraction(&mut random)).collect();
        Loads { shape, base, phases, random }
    }

    /// Returns the load of a child without noise and bursts, which no placement could follow.
    fn lasting(&self, child: usize, at: Duration) -> f64 {
        let day = at.as_secs_f64() / 21_600.0 + self.phases[child];
        self.base[child] * if self.shape == Shape::Drifting { 1.0 + 0.8 * (TAU * day).sin() } else { 1.0 }
    }

    fn reported(&mut self, child: usize, at: Duration) -> f64 {
        let is_bursting = (at.as_secs_f64() + 600.0 * self.phases[child]) % 600.0 < 30.0;
        let factor = match self.shape {
            Shape::Steady => 1.0,
            Shape::Bursty if is_bursting => 10.0,
            _ => 0.7 + 0.6 * fraction(&mut self.random),
        };
        factor * self.lasting(child, at)
    }

    /// Returns the load of the busiest node as a multiple of a lower bound for it: the mean, or the heaviest child.
    fn ratio(&self, hosts: &[usize], nodes: usize, at: Duration) -> f64 {
        let mut sums = vec![0.0; nodes];
        let mut heaviest: f64 = 0.0;
        for (child, host) in hosts.iter().enumerate() {
            let load = self.lasting(child, at);
            sums[*host] += load;
            heaviest = heaviest.max(load);
        }
        let mean = sums.iter().sum::<f64>() / nodes as f64;
        sums.into_iter().fold(0.0, f64::max) / mean.max(heaviest)
    }
}

/// Returns the node of the latest run of each child.
fn hosts(cluster: &Cluster, children: usize) -> Vec<usize> {
    let mut hosts = vec![0; children];
    for run in cluster.journal().runs() {
        let number: usize = run.id.to_string().parse().expect("ids are numbers");
        hosts[number] = run.node.0;
    }
    hosts
}

/// Runs a cluster for 45 minutes.
pub(super) fn measure(shape: Shape, nodes: usize, children: usize, seed: u64) -> Measured {
    let mut loads = Loads::new(shape, nodes, children, seed);
    let children = loads.base.len();
    let mut cluster = Cluster::new(Options::seeded(seed));
    let mut options = cluster.node_options();
    options.labels.insert("@balance".into(), "0".into());
    for number in 0..nodes {
        cluster.add_node_with(&format!("node-{seed}-{number}"), options.clone());
    }
    cluster.converge(Duration::from_mins(1));
    let ids = Vec::from_iter((0..children).map(|number| number.to_string()));
    for id in &ids {
        _ = cluster.start(NodeIdx(0), ChildSpec::raw(id.as_str(), "kind", Vec::new()).expect("a spec"));
    }
    cluster.converge(Duration::from_mins(1));

    let hashed = loads.ratio(&hosts(&cluster, children), nodes, Duration::ZERO);
    let mut ratios = Vec::new();
    let mut runs_before = 0;
    let mut at = Duration::ZERO;
    while at < END {
        let hosts = hosts(&cluster, children);
        if at == BEGIN {
            runs_before = cluster.journal().runs().len();
            for child in (0..children).filter(|child| shape == Shape::Change && hosts[*child] == 0) {
                loads.base[child] *= 2.0;
            }
        }
        ratios.push(loads.ratio(&hosts, nodes, at));
        for (child, id) in ids.iter().enumerate() {
            cluster.set_load(id, loads.reported(child, at));
        }
        cluster.run_for(STEP);
        at += STEP;
    }

    let moves = cluster.journal().runs().len() - runs_before;
    let hours = (END - BEGIN).as_secs_f64() / 3_600.0;
    let measured = &ratios[BEGIN.div_duration_f64(STEP) as usize..];
    let since_change = if shape == Shape::Change { measured } else { &ratios };
    let steps = since_change.iter().take_while(|ratio| **ratio > RATIO_MAX).count();
    Measured {
        hashed,
        balanced: measured.iter().sum::<f64>() / measured.len() as f64,
        moves: moves as f64 / children as f64 / hours,
        recovery: STEP * steps as u32,
    }
}
