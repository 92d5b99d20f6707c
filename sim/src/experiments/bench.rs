//! The speed of the simulator, in simulated seconds per wall second. A cluster forms, starts its children, idles, runs under light load
//! and loses a tenth of its nodes. Bare foca in a cluster of the same size is the baseline, because its probe periods determine the
//! cost of a simulated second.

pub mod asking;
pub mod growth;
mod swim;

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use haulout::{ChildSpec, Config};

use crate::base::random::Random;
use crate::checker::convergence::Listings;
use crate::checker::time_bounds::Bounds;
use crate::cluster::{Cluster, NodeState, Options};
use crate::{Link, NodeIdx, invariants};

/// The size and duration of one benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    /// The number of nodes.
    pub nodes: usize,
    /// The total number of children.
    pub children: usize,
    /// How much virtual time is measured, once idle and once under load.
    pub duration: Duration,
}

/// The default cases. Each takes a few seconds of wall time.
pub const CASES: [Case; 3] = [
    Case { nodes: 10, children: 100, duration: Duration::from_hours(1) },
    Case { nodes: 100, children: 10_000, duration: Duration::from_mins(4) },
    Case { nodes: 1_000, children: 1_000, duration: Duration::from_secs(10) },
];

/// Commands per simulated second under load. Half start a child, and half terminate one.
const CALLS_PER_SECOND: u32 = 4;
/// Under load, one node crashes per interval and restarts after half of it.
const CRASH_INTERVAL: Duration = Duration::from_mins(1);
/// How long a cluster may take to form and converge. This is far longer than any needs.
const CONVERGE_TIMEOUT: Duration = Duration::from_mins(10);

/// The measurements of one phase of a case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// Virtual time.
    pub simulated: Duration,
    /// Wall time.
    pub wall: Duration,
    /// CPU time, if the system reports it. On a busy machine, compare this instead of wall time.
    pub cpu: Option<Duration>,
    /// The number of events in the trace.
    pub events: u64,
    /// Datagrams that were sent.
    pub datagrams: u64,
    /// The wall time spent checking invariants. It does not grow with virtual time, so it makes a short phase look slow.
    pub judging: Duration,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes, {} children, {:?} each", self.nodes, self.children, self.duration)
    }
}

impl Pace {
    /// Returns simulated seconds per wall second.
    pub fn speed(&self) -> f64 {
        self.simulated.as_secs_f64() / self.wall.as_secs_f64().max(f64::MIN_POSITIVE)
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wall = self.wall.as_secs_f64();
        let simulated = self.simulated.as_secs_f64();
        write!(f, "{:>9.1} simulated s/s", self.speed())?;
        if let Some(cpu) = self.cpu {
            write!(f, " ({:>9.1} per s of CPU)", simulated / cpu.as_secs_f64())?;
        }
        if self.events > 0 {
            let events = self.events as f64;
            write!(f, "  {:>10.0} events/s  {:>6.0} ns/event", events / wall, wall * 1e9 / events)?;
        }
        write!(f, "  {:>8.1} datagrams per simulated s", self.datagrams as f64 / simulated)?;
        write!(f, "  {simulated:.1} s in {wall:.1} s")?;
        if !self.judging.is_zero() {
            write!(f, ", {:.1} s of it checking invariants", self.judging.as_secs_f64())?;
        }
        Ok(())
    }
}

/// The results of one case.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// What was measured.
    pub case: Case,
    /// From nothing to a converged cluster without children.
    pub form: Pace,
    /// From there until all children run.
    pub start: Pace,
    /// Idle.
    pub rest: Pace,
    /// With a few commands per second and a crash per minute.
    pub load: Pace,
    /// From the crash of a tenth of the nodes at once until their children run elsewhere.
    pub loss: Pace,
    /// Bare foca with as many nodes, idle.
    pub swim: Pace,
    /// The peak memory of the process, if the system reports it.
    pub peak_rss_bytes: Option<u64>,
}

impl Figures {
    /// Returns the speed of the idle cluster relative to bare foca, from 0 to 1.
    pub fn share(&self) -> f64 {
        let cost = |pace: &Pace| pace.cpu.unwrap_or(pace.wall).as_secs_f64() / pace.simulated.as_secs_f64();
        cost(&self.swim) / cost(&self.rest)
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "idle: {:.1} % of foca's speed", self.share() * 100.0)?;
        match self.peak_rss_bytes {
            Some(bytes) => write!(f, ", peak memory {} MB", bytes >> 20),
            None => Ok(()),
        }
    }
}

/// Measures a case with the default configuration. Calls `report` after each phase.
///
/// # Panics
/// If the cluster does not form or converge, or if an invariant is violated. Any of these is a bug.
pub fn measure(case: Case, mut report: impl FnMut(&str, &Pace)) -> Figures {
    let mut cluster = Cluster::new(Options::seeded(1));
    let mut measured = |name: &str, part: fn(&mut Cluster, Case) -> Duration| {
        let pace = pace(&mut cluster, |cluster| part(cluster, case));
        report(name, &pace);
        pace
    };
    let form = measured("form", form);
    let start = measured("start", start);
    let rest = measured("rest", |cluster, case| {
        cluster.run_for(case.duration);
        judge(cluster)
    });
    let load = measured("load", |cluster, case| {
        work(cluster, case);
        judge(cluster)
    });
    let loss = measured("loss", |cluster, case| {
        for node in (0..case.nodes).step_by(10) {
            cluster.crash(NodeIdx(node));
        }
        judge(cluster)
    });

    let peak_rss_bytes = peak_rss_bytes();
    drop(cluster);
    let swim = swim::pace(case.nodes, Config::default().profile, Link::default(), case.duration);
    report("foca", &swim);
    Figures { case, form, start, rest, load, loss, swim, peak_rss_bytes }
}

/// Measures wall time and CPU time.
struct Stopwatch {
    wall: Instant,
    cpu: Option<Duration>,
}

impl Stopwatch {
    #[allow(clippy::disallowed_methods, reason = "this is what measures wall time; nothing of the simulation sees it")]
    fn start() -> Self {
        Stopwatch { wall: Instant::now(), cpu: cpu_time() }
    }

    /// Returns the wall time and CPU time since the start.
    fn read(&self) -> (Duration, Option<Duration>) {
        let now = Stopwatch::start();
        let cpu = match (self.cpu, now.cpu) {
            (Some(from), Some(to)) => Some(to.saturating_sub(from)),
            _ => None,
        };
        (now.wall.duration_since(self.wall), cpu)
    }
}

/// Returns the CPU time of this thread.
fn cpu_time() -> Option<Duration> {
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    statistics.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
}

/// Measures one phase. `run` returns the time that it spent checking invariants.
fn pace(cluster: &mut Cluster, run: impl FnOnce(&mut Cluster) -> Duration) -> Pace {
    let now = cluster.now();
    let events = cluster.trace().events();
    let datagrams = cluster.traffic().datagrams;
    let watch = Stopwatch::start();
    let judging = run(cluster);
    let (wall, cpu) = watch.read();
    Pace {
        simulated: cluster.now().since(now),
        wall,
        cpu,
        events: cluster.trace().events() - events,
        datagrams: cluster.traffic().datagrams - datagrams,
        judging,
    }
}

/// Forms a converged cluster without children.
fn form(cluster: &mut Cluster, case: Case) -> Duration {
    for node in 0..case.nodes {
        cluster.add_node(&format!("node-{node}"));
    }
    cluster.converge(CONVERGE_TIMEOUT);
    Duration::ZERO
}

/// Starts all children at once, spread over the nodes.
fn start(cluster: &mut Cluster, case: Case) -> Duration {
    for child in 0..case.children {
        let _ = cluster.start(NodeIdx(child % case.nodes), spec(child));
    }
    cluster.run_for(Duration::from_secs(1));
    cluster.converge(CONVERGE_TIMEOUT);
    Duration::ZERO
}

/// Waits for convergence and checks every invariant, because checking is part of the cost of a run. Returns the time spent on the
/// invariants.
fn judge(cluster: &mut Cluster) -> Duration {
    let converged = Listings::from([(cluster.scope(), cluster.converge(CONVERGE_TIMEOUT))]);
    let core = cluster.up();
    let bounds = Bounds::new(&Config::default(), core.len(), cluster.options().link);
    cluster.run_for(bounds.rest);
    let watch = Stopwatch::start();
    let broken = invariants::broken(cluster, &bounds, &[], &core, Some(&converged));
    let broken: Vec<String> = broken.into_iter().map(|violation| format!("{violation:?}")).collect();
    assert!(broken.is_empty(), "{}", broken.join("; "));
    let (wall, _) = watch.read();
    wall
}

/// Applies a few commands per second, and a crash and a restart per minute.
fn work(cluster: &mut Cluster, case: Case) {
    let mut random = Random::stream(cluster.options().seed, "load");
    let mut live: VecDeque<usize> = (0..case.children).collect();
    let mut next = case.children;
    let until = cluster.now() + case.duration;
    let mut crash_at = cluster.now() + CRASH_INTERVAL / 4;
    let mut down = None;

    while cluster.now() < until {
        let up = cluster.up();
        let node = *random.pick(&up).expect("at most one node is down");
        if random.chance(0.5) {
            let _ = cluster.start(node, spec(next));
            live.push_back(next);
            next += 1;
        } else if let Some(child) = live.pop_front() {
            let _ = cluster.terminate(node, &id(child));
        }
        if cluster.now() >= crash_at {
            crash_at = crash_at + CRASH_INTERVAL / 2;
            if let Some(crashed) = down.take() {
                cluster.restart(crashed);
            } else {
                cluster.crash(node);
                down = Some(node);
            }
        }
        cluster.run_for(Duration::from_secs(1) / CALLS_PER_SECOND);
    }
    if let Some(node) = down.filter(|&node| cluster.state(node) == NodeState::Down) {
        cluster.restart(node);
    }
}

fn id(child: usize) -> String {
    format!("child-{child}")
}

fn spec(child: usize) -> ChildSpec {
    ChildSpec::raw(id(child), "kind", Vec::new()).expect("a short id")
}

fn peak_rss_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes << 10)
}
