//! Measures the costs and benefits of a configuration, by running the same incidents in clusters that differ in `sync_interval`, size
//! and loss.
//!
//! Each sample is one cluster that goes through a fixed sequence: children start, the cluster idles, single children start, a process
//! is killed, a machine loses power, a node leaves, and the network splits in half and heals. All results come from the journal and the
//! traffic. The same seeds give the same results.

pub mod page;
pub mod text;

use std::time::Duration;

use haulout::{ChildId, ChildSpec, Config, Profile};
use serde::{Serialize, Serializer};

use crate::NodeIdx;
use crate::base::parallel;
use crate::checker::availability;
use crate::checker::time_bounds::Bounds;
use crate::cluster::{Cluster, NodeState, Options};
use crate::network::Link;

/// How long the network is split.
pub const SPLIT: Duration = Duration::from_secs(15);
/// The number of single starts that are timed. The longest is reported.
const STARTS: usize = 10;
/// The minimum time for which idle traffic is measured.
const REST_MIN: Duration = Duration::from_secs(20);
/// The polling interval for the events that are timed.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measure {
    /// Its name, for tables and JSON.
    pub name: &'static str,
    /// Its unit.
    pub unit: &'static str,
    /// A description in one sentence.
    pub about: &'static str,
}

const fn measure_of(name: &'static str, unit: &'static str, about: &'static str) -> Measure {
    Measure { name, unit, about }
}

/// All measured quantities, in the order of a [`Sample`].
pub const MEASURES: [Measure; 8] = [
    measure_of("known", "s", "from a start until every node knows that the child runs; the longest of ten"),
    measure_of("killed", "s", "from SIGKILL of the node with most children until the last of them runs elsewhere"),
    measure_of("power", "s", "the same after a power loss, which closes no connections"),
    measure_of("gap", "s", "downtime of a child whose node leaves as planned; the longest"),
    measure_of("healed", "s", "from the end of a split in two halves until every child runs once and all agree"),
    measure_of("twice", "child-s", "time that children ran twice, added up over the whole run"),
    measure_of("nowhere", "child-s", "time that children ran nowhere, added up over the whole run"),
    measure_of("traffic", "B/s", "bytes of payload that a node sends per second while idle"),
];

/// The results of one cluster. `None` means that the awaited state was never reached.
pub type Sample = [Option<f64>; MEASURES.len()];

const KNOWN: usize = 0;
const KILLED: usize = 1;
const POWER: usize = 2;
const GAP: usize = 3;
const HEALED: usize = 4;
const TWICE: usize = 5;
const NOWHERE: usize = 6;
const TRAFFIC: usize = 7;

/// The parameters of a sweep.
#[derive(Clone, Debug, PartialEq)]
pub struct Grid {
    /// The values of `sync_interval`.
    pub sync_intervals: Vec<Duration>,
    /// The cluster sizes.
    pub nodes: Vec<usize>,
    /// The probabilities of datagram loss.
    pub losses: Vec<f64>,
    /// The number of children.
    pub children: usize,
    /// The number of clusters that each result is the median of.
    pub seeds: u64,
    /// The timings of failure detection.
    pub timings: Profile,
}

/// One combination of parameters.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Case {
    /// The number of nodes.
    pub nodes: usize,
    /// The probability of datagram loss.
    pub loss: f64,
    /// The interval of reconciliation and anti-entropy.
    #[serde(rename = "sync_interval_seconds", serialize_with = "seconds")]
    pub sync_interval: Duration,
}

/// A combination and its results.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The combination.
    pub case: Case,
    /// The results of each seed.
    pub samples: Vec<Sample>,
}

impl Row {
    /// Returns the median of the measure with this index, or `None` if at least half of the clusters have no result for it.
    pub fn median(&self, measure: usize) -> Option<f64> {
        let mut values: Vec<f64> = self.samples.iter().map(|sample| sample[measure].unwrap_or(f64::INFINITY)).collect();
        values.sort_by(f64::total_cmp);
        values.get(values.len() / 2).copied().filter(|value| value.is_finite())
    }
}

impl Grid {
    /// Returns all combinations. `sync_interval` varies fastest, and the number of nodes slowest.
    pub fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for &nodes in &self.nodes {
            for &loss in &self.losses {
                cases.extend(self.sync_intervals.iter().map(|&sync_interval| Case { nodes, loss, sync_interval }));
            }
        }
        cases
    }

    /// Returns the number of clusters to measure.
    pub fn clusters(&self) -> u64 {
        self.cases().len() as u64 * self.seeds
    }

    /// Measures all combinations on all cores, and calls `progress` whenever a cluster is done.
    pub fn run(&self, jobs: usize, mut progress: impl FnMut()) -> Vec<Row> {
        let cases = self.cases();
        let mut samples = vec![vec![Sample::default(); self.seeds as usize]; cases.len()];
        // The largest clusters are last in the list and take longest, so start them first.
        let place = |number: u64| {
            let number = (self.clusters() - 1 - number) as usize;
            (number / self.seeds as usize, number % self.seeds as usize)
        };
        let work = |number| {
            let (case, seed) = place(number);
            measure(&cases[case], self.children, self.timings, seed as u64 + 1)
        };
        parallel::each(jobs, 0..self.clusters(), work, |number, sample| {
            let (case, seed) = place(number);
            samples[case][seed] = sample;
            progress();
            true
        });
        cases.into_iter().zip(samples).map(|(case, samples)| Row { case, samples }).collect()
    }
}

/// Takes one cluster through the sequence of incidents.
pub fn measure(case: &Case, children: usize, timings: Profile, seed: u64) -> Sample {
    let config = Config { profile: timings, sync_interval: case.sync_interval, ..Config::default() };
    let link = Link { loss: case.loss, ..Link::default() };
    let timeout = Bounds::new(&config, case.nodes, link).healing_max;
    let cluster = Cluster::new(Options { config, link, ..Options::seeded(seed) });
    let mut trial = Trial { cluster, timeout, sample: Sample::default() };
    // A cluster that gets stuck is measured no further, and keeps its results so far.
    let _ = trial.run(case, children);
    trial.sample
}

/// One cluster under measurement.
struct Trial {
    cluster: Cluster,
    timeout: Duration,
    sample: Sample,
}

/// A step exceeded every time bound.
struct Never;

impl Trial {
    fn run(&mut self, case: &Case, children: usize) -> Result<(), Never> {
        for node in 0..case.nodes {
            self.cluster.add_node(&format!("node-{node}"));
        }
        self.converge()?;
        for child in 0..children {
            self.start(&format!("child-{child}"), NodeIdx(child % case.nodes));
        }
        self.cluster.run_for(Duration::from_secs(1));
        self.converge()?;

        self.rest(case);
        self.single_starts(case)?;
        self.loses_node(KILLED, |cluster, node| cluster.crash(node))?;
        self.loses_node(POWER, |cluster, node| cluster.lose_power(node))?;
        self.leaves()?;
        self.splits(case)?;

        let journal = self.cluster.journal();
        let history = self.cluster.history();
        let sum = |times: Vec<Duration>| Some(times.iter().sum::<Duration>().as_secs_f64());
        self.sample[TWICE] = sum(availability::duplicates(journal, history, self.cluster.now()));
        self.sample[NOWHERE] = sum(availability::orphans(journal, history));
        Ok(())
    }

    fn rest(&mut self, case: &Case) {
        let sent = |cluster: &Cluster| cluster.traffic().datagram_bytes + cluster.traffic().frame_bytes;
        let before = sent(&self.cluster);
        let rest = REST_MIN.max(case.sync_interval * 2);
        self.cluster.run_for(rest);
        let bytes = (sent(&self.cluster) - before) as f64;
        self.sample[TRAFFIC] = Some(bytes / case.nodes as f64 / rest.as_secs_f64());
    }

    fn single_starts(&mut self, case: &Case) -> Result<(), Never> {
        let all: Vec<NodeIdx> = self.cluster.nodes().collect();
        let mut longest = Duration::ZERO;
        for number in 0..STARTS {
            let id = format!("single-{number}");
            self.start(&id, NodeIdx(number % case.nodes));
            let ids = [child_id(&id)];
            let agree = |cluster: &Cluster| cluster.roots_agree(&all, cluster.scope()).is_ok();
            let known = |cluster: &Cluster| runs_elsewhere(cluster, &ids, None) && agree(cluster);
            let took = self.until(known)?;
            longest = longest.max(took);
        }
        self.sample[KNOWN] = Some(longest.as_secs_f64());
        Ok(())
    }

    /// Loses the node with the most children, and restarts it once they run elsewhere.
    fn loses_node(&mut self, measure: usize, lose: impl FnOnce(&mut Cluster, NodeIdx)) -> Result<(), Never> {
        self.converge()?;
        let (node, ids) = self.busiest();
        lose(&mut self.cluster, node);
        let took = self.until(|cluster| runs_elsewhere(cluster, &ids, Some(node)))?;
        self.sample[measure] = Some(took.as_secs_f64());
        self.converge()?;
        self.cluster.restart(node);
        self.converge()
    }

    fn leaves(&mut self) -> Result<(), Never> {
        let (node, ids) = self.busiest();
        let from = self.cluster.now();
        let _ = self.cluster.leave(node);
        self.until(|cluster| runs_elsewhere(cluster, &ids, Some(node)))?;
        let runs = self.cluster.journal().runs();
        let gap = |id: &ChildId| {
            let ended =
                runs.iter().filter(|run| run.id == *id && run.node == node).filter_map(|run| run.ended).max()?;
            let mut next = runs.iter().filter(|run| run.id == *id && run.node != node && run.began >= from);
            Some(next.find_map(|run| run.started)?.since(ended))
        };
        self.sample[GAP] = ids.iter().filter_map(gap).max().map(|gap| gap.as_secs_f64());
        self.until(|cluster| cluster.state(node) == NodeState::Down)?;
        self.cluster.restart(node);
        self.converge()
    }

    fn splits(&mut self, case: &Case) -> Result<(), Never> {
        let side: Vec<NodeIdx> = self.cluster.nodes().take(case.nodes / 2).collect();
        self.cluster.split(&side);
        self.cluster.run_for(SPLIT);
        self.cluster.heal();
        let healed = self.cluster.now();
        self.converge()?;
        self.sample[HEALED] = Some(self.cluster.now().since(healed).as_secs_f64());
        Ok(())
    }

    fn start(&mut self, id: &str, on: NodeIdx) {
        // A spec with a short id and no arguments is always valid.
        if let Ok(spec) = ChildSpec::raw(id, "kind", Vec::new()) {
            let _ = self.cluster.start(on, spec);
        }
    }

    /// Returns the node that runs the most children, and their ids.
    fn busiest(&self) -> (NodeIdx, Vec<ChildId>) {
        let on = |node: NodeIdx| {
            let runs = self.cluster.journal().alive().filter(move |run| run.node == node);
            runs.map(|run| run.id.clone()).collect::<Vec<_>>()
        };
        let all = self.cluster.nodes().map(|node| (node, on(node)));
        all.max_by_key(|(_, ids)| ids.len()).unwrap_or((NodeIdx(0), Vec::new()))
    }

    fn converge(&mut self) -> Result<(), Never> {
        self.cluster.try_converge(self.timeout).map(|_| ()).map_err(|_| Never)
    }

    /// Runs until the condition holds, and returns how long that took.
    fn until(&mut self, holds: impl Fn(&Cluster) -> bool) -> Result<Duration, Never> {
        let from = self.cluster.now();
        while !holds(&self.cluster) {
            if self.cluster.now().since(from) > self.timeout {
                return Err(Never);
            }
            self.cluster.run_for(POLL_INTERVAL);
        }
        Ok(self.cluster.now().since(from))
    }
}

/// Whether all these children run on nodes other than `than`.
fn runs_elsewhere(cluster: &Cluster, ids: &[ChildId], than: Option<NodeIdx>) -> bool {
    let alive: Vec<_> = cluster.journal().alive().filter(|run| run.is_running() && Some(run.node) != than).collect();
    ids.iter().all(|id| alive.iter().any(|run| run.id == *id))
}

fn child_id(id: &str) -> ChildId {
    ChildId::new(id).expect("a short id")
}

fn seconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn small() -> Grid {
        Grid {
            sync_intervals: vec![Duration::from_secs(1), Duration::from_secs(5)],
            nodes: vec![3],
            losses: vec![0.0],
            children: 12,
            seeds: 2,
            timings: Profile::Local,
        }
    }

    #[test]
    fn a_sweep_measures_everything_and_the_same_each_time() {
        let rows = small().run(2, || {});
        assert_eq!(rows, small().run(1, || {}), "neither threads nor repetition change a result");
        assert_eq!(rows.len(), 2);
        for (place, measure) in MEASURES.iter().enumerate() {
            let median = rows[0].median(place);
            assert!(median.is_some_and(|median| median > 0.0), "{}: {median:?}", measure.name);
        }
        assert!(rows[0].median(TRAFFIC) > rows[1].median(TRAFFIC), "a shorter interval sends more");
        assert!(rows[0].median(GAP) < rows[0].median(KILLED), "a planned move does not wait for failure detection");
    }

    #[test]
    fn the_median_is_none_if_most_clusters_have_no_result() {
        let case = Case { nodes: 3, loss: 0.0, sync_interval: Duration::from_secs(1) };
        let row = |values: &[Option<f64>]| Row { case, samples: values.iter().map(|&value| [value; 8]).collect() };
        assert_eq!(row(&[Some(3.0), None, Some(1.0)]).median(KNOWN), Some(3.0));
        assert_eq!(row(&[Some(3.0), None, None]).median(KNOWN), None);
    }
}
