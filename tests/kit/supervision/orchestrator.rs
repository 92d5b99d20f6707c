//! An orchestrator that starts crashed processes again, and a record of how long the harmless children were down.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::testing::{Cluster, TestNode};
use haulout::{BoxError, Which};
use tokio::time::timeout;

use super::fleet::{Fleet, any, link, links};
use crate::{millis, secs};

pub(super) const KILLER: &str = "p/0";
const TICK: Duration = millis(250);

/// Crashes the nodes whose children ask for that, starts them again, and watches the harmless children.
pub(super) struct Orchestrator<'a> {
    cluster: &'a Cluster,
    fleet: &'a Fleet,
    children: usize,
    pub(super) restart_after: Duration,
    /// The stopped nodes, each with the time of its restart.
    pub(super) down: Vec<(Duration, TestNode)>,
    pub(super) crashes: usize,
    /// For how long each harmless child has been down now, and the longest and the total of such times.
    pub(super) outages: BTreeMap<String, Duration>,
    pub(super) outage_max: Duration,
    pub(super) outage_sum: Duration,
}

impl<'a> Orchestrator<'a> {
    pub(super) fn new(cluster: &'a Cluster, fleet: &'a Fleet, children: usize) -> Self {
        Orchestrator {
            cluster,
            fleet,
            children,
            restart_after: secs(10),
            down: Vec::new(),
            crashes: 0,
            outages: BTreeMap::new(),
            outage_max: Duration::ZERO,
            outage_sum: Duration::ZERO,
        }
    }

    /// Starts nodes and children, of which `KILLER` then begins to end its process this long after each start.
    pub(super) async fn with_killer(
        cluster: &'a Cluster,
        fleet: &'a Fleet,
        nodes: usize,
        after: Duration,
    ) -> Result<Self, BoxError> {
        fleet.start(cluster, nodes, links(51).split_off(1)).await?;
        fleet.world().killers.insert(KILLER.into(), after);
        any(cluster).start_child(link(KILLER, 0)).await?;
        Ok(Orchestrator::new(cluster, fleet, 51))
    }

    pub(super) fn crash(&mut self, node: TestNode) {
        node.crash();
        self.crashes += 1;
        self.down.push((self.cluster.elapsed() + self.restart_after, node));
    }

    pub(super) async fn run_for(&mut self, duration: Duration) {
        let end = self.cluster.elapsed() + duration;
        while self.cluster.elapsed() < end {
            let began = self.cluster.elapsed();
            if let Ok(node) = timeout(TICK, self.fleet.next_doomed(self.cluster)).await {
                self.crash(node);
            }
            let now = self.cluster.elapsed();
            for (_, node) in self.down.extract_if(.., |(due, _)| *due <= now) {
                // The new process may be crashed before it is ready, so that is not awaited.
                _ = timeout(Duration::ZERO, node.restart()).await;
            }
            self.note_outages(now - began);
        }
    }

    /// Crashes a random node.
    pub(super) fn crash_any(&mut self) {
        let running = Vec::from_iter(self.cluster.nodes().into_iter().filter(TestNode::is_running));
        let chosen = self.cluster.random(0..running.len() as u64) as usize;
        self.crash(running[chosen].clone());
    }

    fn note_outages(&mut self, elapsed: Duration) {
        let world = self.fleet.world();
        for id in (0..self.children).map(|number| format!("p/{number}")) {
            if world.connected.contains_key(&id) || world.killers.contains_key(&id) {
                self.outages.remove(&id);
                continue;
            }
            let outage = self.outages.entry(id).or_default();
            *outage += elapsed;
            self.outage_max = self.outage_max.max(*outage);
            self.outage_sum += elapsed;
        }
    }

    pub(super) async fn listed(&self) -> Result<usize, BoxError> {
        Ok(any(self.cluster).which_children(Which::Global).await?.len())
    }
}
