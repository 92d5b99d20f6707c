//! The metrics of a run, and their totals over many runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use haulout::Event;
use haulout::proto::Time;

use crate::NodeIdx;
use crate::base::percentiles::{Spread, short};
use crate::base::trace::Digest;
use crate::checker::availability::{duplicates, orphans};
use crate::checker::history::{Fault, FaultKind, History, LifeEnd};
use crate::checker::time_bounds::Bounds;
use crate::cluster::Cluster;
use crate::invariants::excuses;

/// The metrics of one run.
#[derive(Clone, Debug)]
#[doc(alias = "metrics")]
pub struct Tally {
    /// The digest of all events.
    pub digest: Digest,
    /// Virtual time.
    pub simulated: Duration,
    /// Wall time.
    pub wall: Duration,
    /// The summed lifetimes of all instances of all nodes, in virtual time.
    pub node_time: Duration,
    /// The number of events.
    pub events: u64,
    /// Datagrams and frames that were sent.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Runs of children.
    pub runs: usize,
    /// Children that run at the end.
    pub children: usize,
    /// The time from healing to convergence.
    pub converged_in: Option<Duration>,
    /// How long each affected child ran twice.
    pub duplicates: Vec<Duration>,
    /// How long each affected child ran nowhere.
    pub orphans: Vec<Duration>,
    /// How often each rare event occurred.
    pub coverage: Coverage,
}

/// How often each event occurred: the counters of nodes, the faults of the network, and the excuses of the checker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(pub BTreeMap<&'static str, u64>);

impl Coverage {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Coverage) {
        for (name, count) in &other.0 {
            *self.0.entry(name).or_default() += count;
        }
    }

    /// Returns the events that occurred fewer than `least` times, although random scenarios can cause them.
    pub fn below(&self, least: u64) -> Vec<String> {
        let is_exempt = |name: &str| MAY_BE_MISSING.iter().any(|(exempt, _)| *exempt == name);
        let rare = self.0.iter().filter(|(name, count)| **count < least && !is_exempt(name));
        rare.map(|(name, count)| format!("{name} ({count})")).collect()
    }
}

/// Counters that no random scenario increments, with the reason.
const MAY_BE_MISSING: &[(&str, &str)] = &[
    ("refused_wire_version", "all nodes have the same wire version"),
    ("refused_plaintext", "all nodes of a cluster have a keyring or none has"),
    ("refused_sealed", "all nodes of a cluster have a keyring or none has"),
    ("swim_errors", "foca rejects only what foreign senders send"),
    ("audit_repairs", "each one is a bug, and an invariant checks for it"),
    ("datagrams_unsent", "the simulated operating system takes every datagram"),
    ("streams_refused", "only foreign senders open so many connections at once"),
    (
        "watches_refused",
        "so many nodes choose the same peer only in clusters of thousands, or with a low connection limit",
    ),
    ("name_conflicts", "a duplicate name is refused, unless a fault kept the two nodes apart"),
    ("wakeups", "the runtime counts them, and it is not simulated"),
    ("wakeups_late_5ms", "the runtime counts them, and it is not simulated"),
    ("wakeups_late_50ms", "the runtime counts them, and it is not simulated"),
    ("wakeups_late_500ms", "the runtime counts them, and it is not simulated"),
    ("blocks_noticed", "simulated children have no threads"),
    ("call_connections_dead", "simulated connections for calls send no keepalives"),
    ("detached_sends_failed", "simulated users wait for every call"),
    ("refused_serial", "every process has its own instance id, and no records are forged"),
];

/// Faults that last this long get an additional counter.
const DAY: Duration = Duration::from_hours(24);
const YEAR_MS: u64 = 31_557_600_000;

/// Counts the faults of each kind, and the starts and ends of instances.
fn fault_counts(history: &History) -> BTreeMap<&'static str, u64> {
    let all = [
        "fault_cut",
        "fault_clog",
        "fault_bad_link",
        "fault_sieve",
        "fault_cut_days",
        "fault_pause",
        "fault_pause_days",
        "fault_slow",
        "fault_twin",
        "fault_clock_jump",
        "fault_ghost",
        "fault_names",
        "fault_loss",
        "fault_weather",
        "fault_crash",
        "fault_power",
        "leaves",
        "joins",
    ];
    let mut fault_counts: BTreeMap<&'static str, u64> = all.into_iter().map(|name| (name, 0)).collect();

    let faults = history.faults.iter().map(|fault| match fault.kind {
        FaultKind::Cut(..) => "fault_cut",
        FaultKind::Rejects(..) => "fault_reject",
        FaultKind::Clogged(..) => "fault_clog",
        FaultKind::Degraded(..) => "fault_bad_link",
        FaultKind::Sifted(..) => "fault_sieve",
        FaultKind::Paused(_) => "fault_pause",
        FaultKind::Slow(_) => "fault_slow",
        FaultKind::Twin(..) => "fault_twin",
        FaultKind::ClockJump(_) => "fault_clock_jump",
        FaultKind::Ghost(_) => "fault_ghost",
        FaultKind::Nameless(_) => "fault_names",
        FaultKind::Loss(_) => "fault_loss",
        FaultKind::Weather(_) => "fault_weather",
    });
    let is_long = |fault: &&Fault| fault.to.is_some_and(|to| to.since(fault.from) >= DAY);
    let long = history.faults.iter().filter(is_long).filter_map(|fault| match fault.kind {
        FaultKind::Cut(..) => Some("fault_cut_days"),
        FaultKind::Paused(_) => Some("fault_pause_days"),
        _ => None,
    });
    let ends = history.lives.iter().filter_map(|life| life.end).map(|end| match end {
        LifeEnd::Crashed => "fault_crash",
        LifeEnd::PowerLost => "fault_power",
        LifeEnd::Left => "leaves",
    });
    let joins = history.lives.iter().filter(|life| life.from > Time::ZERO).map(|_| "joins");

    for name in faults.chain(long).chain(ends).chain(joins) {
        *fault_counts.entry(name).or_default() += 1;
    }
    fault_counts
}

/// A node that settles this much later in one scope than in another has asked different members, or has retried.
const APART: Duration = Duration::from_millis(100);

/// Counts the interactions of scopes: nodes that joined only the main scope or settled in only one, and ids that ran in several.
fn in_two_scopes(cluster: &Cluster) -> [(&'static str, u64); 4] {
    let scopes = cluster.scopes();
    let is_outside = |node: &NodeIdx| scopes.iter().any(|scope| !cluster.takes_part(*node, *scope));
    let runs = cluster.journal().runs().iter();
    let ran: BTreeSet<_> = runs.map(|run| (&run.id, run.scope)).collect();
    let ids: BTreeSet<_> = ran.iter().map(|(id, _)| id).collect();
    let settled_alone = |node: NodeIdx| {
        let settled = cluster.events(node).iter().filter(|(.., event)| *event == Event::Settled);
        let times: Vec<_> = settled.map(|(at, scope, _)| (*at, *scope)).collect();
        let is_near = |at: Time, other: Time| at.since(other).max(other.since(at)) < APART;
        let is_alone = |&&(at, scope): &&(Time, _)| !times.iter().any(|&(when, of)| of != scope && is_near(at, when));
        times.iter().filter(is_alone).count() as u64
    };
    let in_two = cluster.nodes().filter(|node| scopes.len() > 1 && !is_outside(node));
    [
        ("second_scopes", scopes.len() as u64 - 1),
        ("nodes_outside_a_scope", cluster.nodes().filter(is_outside).count() as u64),
        ("settled_in_one_scope", in_two.map(settled_alone).sum()),
        ("ids_in_two_scopes", (ran.len() - ids.len()) as u64),
    ]
}

impl Tally {
    pub(crate) fn of(cluster: &Cluster, bounds: &Bounds, converged_in: Option<Duration>, wall: Duration) -> Self {
        let now = cluster.now();
        let journal = cluster.journal();
        let history = cluster.history();
        let traffic = cluster.traffic();
        let lives = history.lives.iter();

        let mut coverage = Coverage(cluster.total_stats().counters().collect());
        coverage.0.extend(cluster.traffic().injected());
        coverage.0.extend(fault_counts(history));
        let is_years_off = |node: &NodeIdx| cluster.wall_offset_ms(*node).unsigned_abs() >= YEAR_MS;
        coverage.0.insert("clocks_years_off", cluster.nodes().filter(is_years_off).count() as u64);
        coverage.0.extend(in_two_scopes(cluster));
        let excuses = excuses(cluster, bounds);
        coverage.0.insert("overlaps_declared_down", excuses.declared_down as u64);
        coverage.0.insert("overlaps_unconfirmed", excuses.unconfirmed as u64);
        coverage.0.insert("overlaps_of_strangers", excuses.strangers as u64);

        Tally {
            digest: cluster.digest(),
            simulated: now.since(Time::ZERO),
            wall,
            node_time: lives.map(|life| life.to.unwrap_or(now).since(life.from)).sum(),
            events: cluster.trace().events(),
            messages: traffic.datagrams + traffic.frames,
            bytes: traffic.datagram_bytes + traffic.frame_bytes,
            runs: journal.runs().len(),
            children: journal.alive().count(),
            converged_in,
            duplicates: duplicates(journal, history, now),
            orphans: orphans(journal, history),
            coverage,
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = |durations: &[Duration]| durations.iter().sum::<Duration>();
        write!(
            f,
            "simulated={} wall={} converged_in={} events={} messages={} bytes={} runs={} children={} duplicate={} \
             orphan={} digest={}",
            short(self.simulated).replace(' ', ""),
            short(self.wall).replace(' ', ""),
            self.converged_in.map_or("-".into(), |duration| short(duration).replace(' ', "")),
            self.events,
            self.messages,
            self.bytes,
            self.runs,
            self.children,
            short(total(&self.duplicates)).replace(' ', ""),
            short(total(&self.orphans)).replace(' ', ""),
            self.digest,
        )
    }
}

/// The totals of many runs.
#[derive(Clone, Debug, Default)]
pub struct Total {
    /// The number of runs.
    pub runs: u64,
    /// Virtual time of all nodes of all runs.
    pub node_time: Duration,
    /// Virtual time.
    pub simulated: Duration,
    /// Datagrams and frames.
    pub messages: u64,
    /// The time from healing to convergence, for each run.
    pub converged_in: Vec<Duration>,
    /// How long each affected child ran twice.
    pub duplicates: Vec<Duration>,
    /// How long each affected child ran nowhere.
    pub orphans: Vec<Duration>,
    /// How often each rare event occurred.
    pub coverage: Coverage,
}

impl Total {
    /// Adds a run.
    pub fn add(&mut self, tally: &Tally) {
        self.runs += 1;
        self.node_time += tally.node_time;
        self.simulated += tally.simulated;
        self.messages += tally.messages;
        if let Some(converged_in) = tally.converged_in {
            self.converged_in.push(converged_in);
        }
        self.duplicates.extend(&tally.duplicates);
        self.orphans.extend(&tally.orphans);
        self.coverage.add(&tally.coverage);
    }
}

impl fmt::Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spread = |durations: &[Duration]| Spread::of(durations.iter().copied());
        writeln!(f, "runs            {}", self.runs)?;
        writeln!(f, "simulated       {:.1} h, {:.1} node-hours", hours(self.simulated), hours(self.node_time))?;
        writeln!(f, "messages        {}", self.messages)?;
        writeln!(f, "converged in    {}", spread(&self.converged_in))?;
        writeln!(f, "duplicates      {}", spread(&self.duplicates))?;
        write!(f, "orphans         {}", spread(&self.orphans))
    }
}

fn hours(duration: Duration) -> f64 {
    duration.as_secs_f64() / 3_600.0
}
