//! The loads of children. They are sampled and passed to the nodes as the runtime does it.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::Time;
use haulout::proto::load::{LoadAverage, LoadReport, SAMPLE_INTERVAL};

use crate::NodeIdx;
use crate::checker::journal::Run;
use crate::cluster::{Cluster, NodeState, Scheduled};

/// The label that lets a node balance, with the load below which it is not worth relieving. It is not passed to the node.
pub(crate) const BALANCE_LABEL: &str = "@balance";

/// The loads of the children of the main scope.
#[derive(Default)]
pub(crate) struct Loads {
    pub(crate) of: BTreeMap<ChildId, f64>,
    /// When one has last changed.
    pub(crate) changed: Time,
    /// By the index of the run in the journal.
    averages: BTreeMap<usize, LoadAverage>,
    /// For each child, when its load has last fallen, and the lowest and the highest that it has had.
    pub(crate) fallen: BTreeMap<ChildId, Time>,
    pub(crate) ranges: BTreeMap<ChildId, (f64, f64)>,
    pub(crate) factors: Vec<LoadFactor>,
}

/// A factor for the loads of some runs.
pub(crate) struct LoadFactor {
    pub(crate) factor: f64,
    pub(crate) on: Option<NodeIdx>,
    pub(crate) younger_than: Option<Duration>,
    pub(crate) since: Time,
    /// When another has replaced it.
    pub(crate) until: Option<Time>,
}

impl Loads {
    /// Returns what a run reports now.
    fn of_run(&self, now: Time, run: &Run) -> Option<f64> {
        let current = self.factors.iter().filter(|scaled| scaled.until.is_none());
        let on_its_node = current.filter(|scaled| scaled.on.is_none_or(|node| node == run.node));
        let at_its_age = on_its_node.filter(|scaled| scaled.younger_than.is_none_or(|age| now.since(run.began) < age));
        Some(self.of.get(&run.id)? * at_its_age.map(|scaled| scaled.factor).product::<f64>())
    }
}

impl Cluster {
    /// Sets the load that the runs of a child in the main scope report from now on. Nodes with the label `@balance` act on it.
    ///
    /// # Panics
    /// If the id is empty or too long.
    pub fn set_load(&mut self, id: &str, load: f64) {
        if self.loads.of.is_empty() {
            self.queue.push(self.now + SAMPLE_INTERVAL, Scheduled::Sample);
        }
        let id = ChildId::new(id).expect("a child id");
        let (lowest, highest) = self.loads.ranges.entry(id.clone()).or_insert((load, load));
        *lowest = lowest.min(load);
        *highest = highest.max(load);
        let before = self.loads.of.insert(id.clone(), load);
        if before.is_some_and(|before| load < before) {
            self.loads.fallen.insert(id, self.now);
        }
        self.loads.changed = self.now;
    }

    /// Multiplies the [loads](Self::set_load) of the runs that are on a node and younger than an age. `None` means any node, or any age.
    ///
    /// It replaces an earlier factor with the same two conditions, so 1 ends that. Factors with other conditions multiply.
    ///
    /// ```no_run
    /// # fn example(cluster: &mut haulout_sim::Cluster) {
    /// // Each run works five times as hard in its first five minutes.
    /// cluster.scale_loads(5.0, None, Some(std::time::Duration::from_mins(5)));
    /// # }
    /// ```
    pub fn scale_loads(&mut self, factor: f64, on: Option<NodeIdx>, younger_than: Option<Duration>) {
        for earlier in
            self.loads.factors.iter_mut().filter(|scaled| (scaled.on, scaled.younger_than) == (on, younger_than))
        {
            earlier.until.get_or_insert(self.now);
        }
        if factor != 1.0 {
            self.loads.factors.push(LoadFactor { factor, on, younger_than, since: self.now, until: None });
        }
        self.loads.changed = self.now;
    }

    /// Returns the sum of the loads of the children that run on each node.
    pub(crate) fn node_loads(&self) -> Vec<f64> {
        let mut sums = vec![0.0; self.slots.len()];
        for run in self.journal.alive().filter(|run| run.scope == self.scope()) {
            sums[run.node.0] += self.loads.of_run(self.now, run).unwrap_or_default();
        }
        sums
    }

    pub(in crate::cluster) fn sample_loads(&mut self) {
        self.queue.push(self.now + SAMPLE_INTERVAL, Scheduled::Sample);
        let scope = self.scope();
        let mut reports = vec![LoadReport::default(); self.slots.len()];
        for (index, run) in self.journal.runs().iter().enumerate() {
            let is_sampled = run.is_alive() && run.scope == scope && self.slots[run.node.0].state == NodeState::Up;
            if is_sampled && let Some(load) = self.loads.of_run(self.now, run) {
                let average = self.loads.averages.entry(index).or_default();
                average.add(load);
                reports[run.node.0].add(&run.id, *average);
            }
        }

        for node in self.up() {
            let mut report = std::mem::take(&mut reports[node.0]);
            report.finish();
            self.with_node(node, |node, local| node.set_loads(local, scope, report));
        }
    }
}
