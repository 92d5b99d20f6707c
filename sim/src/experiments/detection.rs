//! Measures how soon a silent node is detected, how often a healthy one is declared down, and the idle traffic that this costs.
//!
//! Each sample is one cluster with children, on lossy links, whose nodes may be slow or pause now and then. At first no node dies, so
//! every Down is false. Then one node after another falls silent, alternately by power loss and by a stopped process, and the time
//! until all its children run elsewhere is measured. The same seeds give the same results.

pub mod text;

use std::fmt;
use std::time::Duration;

use haulout::{ChildId, ChildSpec, Config, Profile};
use serde::Serialize;

use crate::NodeIdx;
use crate::base::parallel;
use crate::base::percentiles::percentile;
use crate::base::random::{Random, Range};
use crate::checker::time_bounds::Bounds;
use crate::cluster::{Cluster, NodeState, Options};
use crate::network::Link;

/// The length of an occasional pause.
pub const PAUSE: Range = Range::new(Duration::from_millis(50), Duration::from_secs(1));
/// The time between two pauses of a node.
pub const BETWEEN_PAUSES: Range = Range::new(Duration::from_secs(1), Duration::from_secs(20));
/// The delay of all inputs of a slow node, both packets and timers.
pub const SLOWNESS: Range = Range::new(Duration::from_millis(50), Duration::from_millis(300));
/// One in this many nodes is slow, and at least one.
pub const SLOW_SHARE: usize = 5;
/// Larger clusters are measured for less time.
const SMALL_NODES_MAX: f64 = 10.0;
/// The number of children per node.
const CHILDREN: usize = 3;
/// How long the faults run before counting begins.
const BEFORE: Duration = Duration::from_secs(10);
/// The time between two deaths.
const BETWEEN_DEATHS: Range = Range::new(Duration::from_secs(2), Duration::from_secs(5));
/// A silent node counts as never detected if its children do not run elsewhere within this time.
const NOTICED_WITHIN_MAX: Duration = Duration::from_mins(1);
/// The polling interval for children running elsewhere.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// An additional fault of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trouble {
    /// All nodes run all the time.
    None,
    /// Each node pauses now and then.
    Pauses,
    /// Some nodes are slow.
    Slow,
}

impl Trouble {
    /// All variants.
    pub const ALL: [Trouble; 3] = [Trouble::None, Trouble::Pauses, Trouble::Slow];
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Trouble::None => "none",
            Trouble::Pauses => "pauses",
            Trouble::Slow => "slow",
        })
    }
}

/// One combination of parameters.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Case {
    /// The number of nodes.
    pub nodes: usize,
    /// The probability of datagram loss.
    pub loss: f64,
    /// The additional fault of the nodes.
    pub trouble: Trouble,
}

/// The parameters of the measurement.
#[derive(Clone, Debug, PartialEq)]
pub struct Grid {
    /// The cluster sizes.
    pub nodes: Vec<usize>,
    /// The probabilities of datagram loss.
    pub losses: Vec<f64>,
    /// The additional faults of the nodes.
    pub troubles: Vec<Trouble>,
    /// For how many node-hours each combination runs without deaths. Above ten nodes this shrinks in proportion to the size, because
    /// larger clusters cost more.
    pub node_hours: f64,
    /// The minimum number of nodes that fall silent in each combination. It shrinks likewise, down to one per cluster.
    pub deaths: u64,
    /// The number of clusters that the hours and deaths are spread over.
    pub clusters: u64,
    /// The timings of failure detection.
    pub timings: Profile,
}

/// The results of one cluster, or of all clusters of a combination.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// The node-hours that were observed without deaths.
    pub node_hours: f64,
    /// How often a node declared a live member down in that time.
    pub false_downs: u64,
    /// The bytes sent in that time.
    pub bytes: u64,
    /// For each silent node, the time until its children ran elsewhere.
    pub noticed: Vec<Duration>,
    /// The number of silent nodes whose children never did.
    pub never: u64,
}

impl Sample {
    fn add(&mut self, other: Sample) {
        self.node_hours += other.node_hours;
        self.false_downs += other.false_downs;
        self.bytes += other.bytes;
        self.noticed.extend(other.noticed);
        self.noticed.sort_unstable();
        self.never += other.never;
    }

    /// Returns the bytes that a node sends per second while no node dies.
    pub fn traffic(&self) -> f64 {
        if self.node_hours > 0.0 { self.bytes as f64 / (self.node_hours * 3_600.0) } else { 0.0 }
    }

    /// Returns a percentile of the detection time. Returns `None` if there were no silent nodes, or if it falls on one that was never
    /// detected.
    pub fn noticed_within(&self, percent: usize) -> Option<Duration> {
        let mut all = self.noticed.clone();
        all.extend((0..self.never).map(|_| Duration::MAX));
        if all.is_empty() {
            return None;
        }
        let took = percentile(&all, percent);
        (took < Duration::MAX).then_some(took)
    }
}

/// A combination and its results.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The combination.
    pub case: Case,
    /// Its results.
    pub sample: Sample,
}

impl Grid {
    /// Returns all combinations. The node fault varies fastest, and the number of nodes slowest.
    pub fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for &nodes in &self.nodes {
            for &loss in &self.losses {
                cases.extend(self.troubles.iter().map(|&trouble| Case { nodes, loss, trouble }));
            }
        }
        cases
    }

    /// Returns the number of clusters to measure.
    pub fn measured(&self) -> u64 {
        self.cases().len() as u64 * self.clusters
    }

    /// Measures all combinations on all cores, and calls `progress` whenever a cluster is done.
    pub fn run(&self, jobs: usize, mut progress: impl FnMut()) -> Vec<Row> {
        let cases = self.cases();
        let mut rows: Vec<Row> = cases.iter().map(|&case| Row { case, sample: Sample::default() }).collect();
        // The largest clusters are last in the list and take longest, so start them first.
        let place = |number: u64| {
            let number = self.measured() - 1 - number;
            ((number / self.clusters) as usize, number % self.clusters)
        };
        let work = |number| {
            let (case, seed) = place(number);
            self.measure(cases[case], seed + 1)
        };
        parallel::each(jobs, 0..self.measured(), work, |number, sample| {
            let (case, _) = place(number);
            rows[case].sample.add(sample);
            progress();
            true
        });
        rows
    }

    fn measure(&self, case: Case, seed: u64) -> Sample {
        let config = Config { profile: self.timings, ..Config::default() };
        let timeout = Bounds::new(&config, case.nodes, Link::default()).healing_max;
        let cluster = Cluster::new(Options { config, ..Options::seeded(seed) });
        let random = Random::stream(seed, "detection");
        let sample = Sample::default();
        let mut trial = Trial { cluster, case, timeout, random, troubles: Vec::new(), victim: None, sample };
        let share = (SMALL_NODES_MAX / case.nodes as f64).min(1.0) / self.clusters as f64;
        let seconds = self.node_hours * 3_600.0 / case.nodes as f64 * share;
        let deaths = (self.deaths as f64 * share).ceil() as u64;
        trial.run(Duration::from_secs_f64(seconds), deaths);
        trial.sample
    }
}

/// One cluster under measurement.
struct Trial {
    cluster: Cluster,
    case: Case,
    /// The time after which a cluster that does not converge is abandoned.
    timeout: Duration,
    random: Random,
    /// When each node next pauses or resumes.
    troubles: Vec<(haulout::proto::Time, NodeIdx)>,
    /// The node that is currently silent. It is not resumed.
    victim: Option<NodeIdx>,
    sample: Sample,
}

impl Trial {
    fn run(&mut self, watched: Duration, deaths: u64) {
        for node in 0..self.case.nodes {
            self.cluster.add_node(&format!("node-{node}"));
        }
        for child in 0..self.case.nodes * CHILDREN {
            // A spec with a short id and no arguments is always valid.
            if let Ok(spec) = ChildSpec::raw(format!("child-{child}"), "kind", Vec::new()) {
                let _ = self.cluster.start(NodeIdx(child % self.case.nodes), spec);
            }
        }
        if self.cluster.try_converge(self.timeout).is_err() {
            self.sample.never += deaths;
            return;
        }

        self.begin_trouble();
        self.go_on(BEFORE, |_| false);
        self.watch(watched);
        for death in 0..deaths {
            self.one_falls_silent(death % 2 == 0);
            self.end_trouble();
            if self.cluster.try_converge(self.timeout).is_err() {
                self.sample.never += deaths - death - 1;
                return;
            }
            self.begin_trouble();
        }
    }

    /// Runs without deaths, so every Down is false.
    fn watch(&mut self, watched: Duration) {
        let downs = |cluster: &Cluster| cluster.total_stats().members_down;
        let sent = |cluster: &Cluster| cluster.traffic().datagram_bytes + cluster.traffic().frame_bytes;
        let downs_before = downs(&self.cluster);
        let sent_before = sent(&self.cluster);
        self.go_on(watched, |_| false);
        self.sample.false_downs = downs(&self.cluster) - downs_before;
        self.sample.bytes = sent(&self.cluster) - sent_before;
        self.sample.node_hours = watched.as_secs_f64() * self.case.nodes as f64 / 3_600.0;
    }

    fn one_falls_silent(&mut self, by_power: bool) {
        let wait = self.random.duration(BETWEEN_DEATHS);
        self.go_on(wait, |_| false);
        let children_of = |node: NodeIdx| -> Vec<ChildId> {
            let runs = self.cluster.journal().alive().filter(|run| run.node == node);
            runs.map(|run| run.id.clone()).collect()
        };
        let candidates: Vec<_> = self.cluster.up().into_iter().map(|node| (node, children_of(node))).collect();
        let candidates: Vec<_> = candidates.into_iter().filter(|(_, ids)| !ids.is_empty()).collect();
        let Some((victim, ids)) = self.random.pick(&candidates).cloned() else { return };

        self.victim = Some(victim);
        if by_power {
            self.cluster.lose_power(victim);
        } else {
            self.cluster.pause(victim);
        }
        match self.go_on(NOTICED_WITHIN_MAX, |cluster| run_elsewhere(cluster, &ids, victim)) {
            Some(took) => self.sample.noticed.push(took),
            None => self.sample.never += 1,
        }

        if !by_power {
            self.cluster.crash(victim);
        }
        self.cluster.restart(victim);
        self.victim = None;
    }

    fn begin_trouble(&mut self) {
        self.cluster.set_link(Link { loss: self.case.loss, ..Link::default() });
        match self.case.trouble {
            Trouble::None => {}
            Trouble::Pauses => {
                for node in self.cluster.nodes() {
                    self.troubles.push((self.cluster.now() + self.random.duration(BETWEEN_PAUSES), node));
                }
            }
            Trouble::Slow => {
                for node in 0..(self.case.nodes / SLOW_SHARE).max(1) {
                    self.cluster.slow(NodeIdx(node), Some(SLOWNESS));
                }
            }
        }
    }

    fn end_trouble(&mut self) {
        self.cluster.set_link(Link::default());
        self.troubles.clear();
        for node in self.cluster.nodes() {
            self.cluster.resume(node);
            self.cluster.slow(node, None);
        }
    }

    /// Runs until the condition holds, and returns how long that took.
    fn go_on(&mut self, within: Duration, holds: impl Fn(&Cluster) -> bool) -> Option<Duration> {
        let from = self.cluster.now();
        let until = self.cluster.now() + within;
        let is_timed = self.victim.is_some();
        while self.cluster.now() < until {
            if is_timed && holds(&self.cluster) {
                return Some(self.cluster.now().since(from));
            }
            self.trouble_nodes();
            let next = self.troubles.iter().map(|&(at, _)| at).min().unwrap_or(until).min(until);
            let pause = next.since(self.cluster.now());
            self.cluster.run_for(if is_timed { pause.min(POLL_INTERVAL) } else { pause });
        }
        None
    }

    /// Pauses and resumes the nodes that are due.
    fn trouble_nodes(&mut self) {
        let now = self.cluster.now();
        for (at, node) in self.troubles.iter_mut().filter(|(at, _)| *at <= now) {
            let next = match self.cluster.state(*node) {
                _ if self.victim == Some(*node) => BETWEEN_PAUSES,
                NodeState::Paused => {
                    self.cluster.resume(*node);
                    BETWEEN_PAUSES
                }
                _ => {
                    self.cluster.pause(*node);
                    PAUSE
                }
            };
            *at = now + self.random.duration(next);
        }
    }
}

/// Whether all these children run on nodes other than `than`.
fn run_elsewhere(cluster: &Cluster, ids: &[ChildId], than: NodeIdx) -> bool {
    let elsewhere = cluster.journal().alive().filter(|run| run.node != than && run.is_running());
    elsewhere.filter(|run| ids.contains(&run.id)).count() >= ids.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the results are plausible and repeatable. Method: a small cluster without loss, and one whose nodes pause.
    #[test]
    fn silent_nodes_are_detected_and_results_are_repeatable() {
        let grid = Grid {
            nodes: vec![3],
            losses: vec![0.0],
            troubles: vec![Trouble::None, Trouble::Pauses],
            node_hours: 0.2,
            deaths: 4,
            clusters: 2,
            timings: Profile::Local,
        };
        let rows = grid.run(2, || {});
        assert_eq!(rows, grid.run(1, || {}), "neither threads nor repetition change a result");
        assert_eq!(rows.len(), 2);
        for row in rows {
            assert_eq!((row.sample.noticed.len(), row.sample.never), (4, 0), "{:?}", row.case);
            assert!(row.sample.noticed_within(99) < Some(Duration::from_secs(10)), "{:?}", row.sample);
            assert!((0.199..0.201).contains(&row.sample.node_hours) && row.sample.traffic() > 10.0);
        }
    }

    #[test]
    fn a_silence_that_is_never_noticed_counts_as_longer_than_any() {
        let noticed = (1..=9).map(Duration::from_secs).collect();
        let sample = Sample { noticed, never: 1, ..Sample::default() };
        assert_eq!(sample.noticed_within(50), Some(Duration::from_secs(5)));
        assert_eq!(sample.noticed_within(99), None);
        assert_eq!(Sample::default().noticed_within(50), None);
    }
}
