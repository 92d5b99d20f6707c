//! The loads of children. They are sampled and passed to the nodes as the runtime does it.

use std::collections::BTreeMap;

use haulout::ChildId;
use haulout::proto::Time;
use haulout::proto::load::{LoadAverage, LoadReport, SAMPLE_INTERVAL};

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
        self.loads.of.insert(ChildId::new(id).expect("a child id"), load);
        self.loads.changed = self.now;
    }

    /// Returns the sum of the loads of the children that run on each node.
    pub(crate) fn node_loads(&self) -> Vec<f64> {
        let mut sums = vec![0.0; self.slots.len()];
        for run in self.journal.alive().filter(|run| run.scope == self.scope()) {
            sums[run.node.0] += self.loads.of.get(&run.id).copied().unwrap_or_default();
        }
        sums
    }

    pub(in crate::cluster) fn sample_loads(&mut self) {
        self.queue.push(self.now + SAMPLE_INTERVAL, Scheduled::Sample);
        let scope = self.scope();
        let mut reports = vec![LoadReport::default(); self.slots.len()];
        for (index, run) in self.journal.runs().iter().enumerate() {
            let is_sampled = run.is_running() && run.scope == scope && self.slots[run.node.0].state == NodeState::Up;
            if is_sampled && let Some(load) = self.loads.of.get(&run.id) {
                let average = self.loads.averages.entry(index).or_default();
                average.add(*load);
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
