//! How a cluster's metrics grow with its size: traffic, durations in virtual time, and CPU time.

use std::fmt;
use std::time::Duration;

use super::{CONVERGE_TIMEOUT, Case, Stopwatch, spec, work};
use crate::NodeIdx;
use crate::cluster::{Cluster, NodeState, Options, Traffic};

/// The cluster sizes in the table.
pub const SIZES: [usize; 5] = [10, 30, 100, 300, 1_000];

/// How long traffic is measured, once idle and once under load.
const MEASURED: Duration = Duration::from_secs(20);
/// The pause after a phase, so that its effects do not count towards the next one.
const CALM: Duration = Duration::from_secs(15);
/// The polling interval for the end of a phase.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// In a rolling restart, the time from a node's stop to its restart, and from there to the stop of the next node.
const RESTART_AFTER: Duration = Duration::from_millis(200);

/// The traffic and CPU time of a cluster, per node and second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cost {
    /// Datagrams.
    pub datagrams: f64,
    /// Bytes in datagrams and on connections.
    pub bytes: f64,
    /// Microseconds of CPU time, including the simulator's own.
    pub cpu_us: f64,
}

/// The results for one cluster size.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of children.
    pub children: usize,
    /// From the start of all nodes until they all know each other and have settled.
    pub form: Duration,
    /// From the commands that start all children, spread over all nodes, until all run.
    pub start: Duration,
    /// From the crash of a tenth of the nodes until all children run again.
    pub failover: Duration,
    /// From there until all nodes have equal states.
    pub converge: Duration,
    /// The time per node of a rolling restart of a tenth of the nodes.
    pub rolling: Duration,
    /// The cost while idle.
    pub rest: Cost,
    /// The cost with four commands per second and a crash per minute.
    pub load: Cost,
    /// Datagrams per node in the phases form, start and failover.
    pub sent: [f64; 3],
    /// CPU time per node in the same phases.
    pub spent: [Duration; 3],
}

impl Row {
    /// The header of the table.
    pub const HEAD: &str = "| nodes | children | form | all run | 10 % lost: run again | then equal states | rolling, per node \
        | idle: datagrams, bytes, CPU | under load | form / start / loss: datagrams per node | CPU per node |\n\
        |---|---|---|---|---|---|---|---|---|---|---|";
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} /s, {:.0} B/s, {:.0} µs/s", self.datagrams, self.bytes, self.cpu_us)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
        let [form, start, loss] = self.sent;
        let spent = self.spent.map(|time| format!("{:.0}", time.as_secs_f64() * 1e3)).join(" / ");
        write!(
            f,
            "| {} | {} | {} | {} | {} | {} | {} | {} | {} | {form:.0} / {start:.0} / {loss:.0} | {spent} ms |",
            self.nodes,
            self.children,
            seconds(self.form),
            seconds(self.start),
            seconds(self.failover),
            seconds(self.converge),
            seconds(self.rolling),
            self.rest,
            self.load,
        )
    }
}

/// Restarting more nodes than this shows nothing new.
const ROLLED_MAX: usize = 10;

/// A cluster with the default configuration that is being measured.
struct Measured<R> {
    cluster: Cluster,
    nodes: usize,
    report: R,
}

/// The measurements of one phase.
#[derive(Clone, Copy, Debug)]
pub struct Phase {
    nodes: usize,
    sent: Traffic,
    cpu: Duration,
    wall: Duration,
    simulated: Duration,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cost = self.cost();
        let simulated = self.simulated.as_secs_f64();
        let wall = self.wall.as_secs_f64();
        write!(f, "{simulated:.2} s, {cost} per node; simulated in {wall:.1} s")
    }
}

/// Measures one cluster size with this many children. Calls `report` after each phase, to show progress.
///
/// # Panics
/// If the cluster does not form or converge. Either is a bug.
pub fn measure(nodes: usize, children: usize, report: impl FnMut(&str, &Phase)) -> Row {
    let mut measured = Measured { cluster: Cluster::new(Options::seeded(1)), nodes, report };
    let form = measured.phase("form", |cluster| {
        for node in 0..nodes {
            cluster.add_node(&format!("node-{node}"));
        }
        cluster.converge(CONVERGE_TIMEOUT);
    });
    let start = measured.phase("start", |cluster| {
        for child in 0..children {
            let _ = cluster.start(NodeIdx(child % nodes), spec(child));
        }
        until_running(cluster, children);
    });
    measured.settle();
    let rest = measured.phase("rest", |cluster| cluster.run_for(MEASURED));

    let mut failover = Duration::ZERO;
    let loss = measured.phase("loss", |cluster| {
        let from = cluster.now();
        for node in (0..nodes).step_by(10) {
            cluster.crash(NodeIdx(node));
        }
        until_running(cluster, children);
        failover = cluster.now().since(from);
        cluster.converge(CONVERGE_TIMEOUT);
    });
    for node in (0..nodes).step_by(10) {
        measured.cluster.restart(NodeIdx(node));
    }
    measured.settle();

    let rolling = measured.phase("rolling", |cluster| {
        for node in (1..nodes).step_by(10).take(ROLLED_MAX) {
            roll(cluster, NodeIdx(node));
        }
    });
    measured.settle();

    let load = measured.phase("load", |cluster| work(cluster, Case { nodes, children, duration: MEASURED }));
    let per_node = |phase: &Phase| phase.sent.datagrams as f64 / nodes as f64;
    Row {
        nodes,
        children,
        form: form.simulated,
        start: start.simulated,
        failover,
        converge: loss.simulated - failover,
        rolling: rolling.simulated / nodes.div_ceil(10).min(ROLLED_MAX) as u32,
        rest: rest.cost(),
        load: load.cost(),
        sent: [&form, &start, &loss].map(per_node),
        spent: [&form, &start, &loss].map(|phase| phase.cpu / nodes as u32),
    }
}

impl<R: FnMut(&str, &Phase)> Measured<R> {
    fn phase(&mut self, name: &str, run: impl FnOnce(&mut Cluster)) -> Phase {
        let from = self.cluster.now();
        let before = self.cluster.traffic();
        let watch = Stopwatch::start();
        run(&mut self.cluster);
        let (wall, cpu) = watch.read();
        let after = self.cluster.traffic();
        let sent = Traffic {
            datagrams: after.datagrams - before.datagrams,
            datagram_bytes: after.datagram_bytes - before.datagram_bytes,
            frame_bytes: after.frame_bytes - before.frame_bytes,
            ..Traffic::default()
        };
        let simulated = self.cluster.now().since(from);
        let phase = Phase { nodes: self.nodes, sent, cpu: cpu.unwrap_or(wall), wall, simulated };
        (self.report)(name, &phase);
        phase
    }

    fn settle(&mut self) {
        self.cluster.converge(CONVERGE_TIMEOUT);
        self.cluster.run_for(CALM);
        debug_assert_eq!(self.cluster.up().len(), self.nodes);
    }
}

impl Phase {
    fn cost(&self) -> Cost {
        let node_seconds = self.simulated.as_secs_f64() * self.nodes as f64;
        Cost {
            datagrams: self.sent.datagrams as f64 / node_seconds,
            bytes: (self.sent.datagram_bytes + self.sent.frame_bytes) as f64 / node_seconds,
            cpu_us: self.cpu.as_secs_f64() * 1e6 / node_seconds,
        }
    }
}

pub(super) fn until_running(cluster: &mut Cluster, children: usize) {
    let deadline = cluster.now() + CONVERGE_TIMEOUT;
    while cluster.journal().alive().filter(|run| run.started.is_some()).count() < children {
        assert!(cluster.now() < deadline, "not all children run");
        cluster.run_for(POLL_INTERVAL);
    }
}

/// Makes a node leave, and restarts it a moment later.
fn roll(cluster: &mut Cluster, node: NodeIdx) {
    let _ = cluster.leave(node);
    cluster.expect(CONVERGE_TIMEOUT, "to leave", |cluster| cluster.state(node) == NodeState::Down);
    cluster.run_for(RESTART_AFTER);
    cluster.restart(node);
    cluster.run_for(RESTART_AFTER);
}
