//! Generates the nodes of a random scenario: their settings, and when they go down and come back.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::{Config, Security};

use super::super::{Act, How, NodePlan, Timed, Wrong};
use super::{Draw, lasting, round, times};
use crate::base::random::{Random, Range};
use crate::cluster::Resume;

/// How many nodes may join after the initial ones.
const NEWCOMERS_MAX: usize = 3;
/// A restart that finishes before failure detection could notice.
const FAST_RESTART: Range = Range::millis(1, 200);
/// Shorter than the 30 s after which a node starts without its unresolved seeds.
const NAMES_FAIL_FOR: Range = Range::millis(500, 15_000);
/// The faults that hit an existing node, or add a process beside it.
const STRIKES: &[&str] = &[
    "crash",
    "fast-restart",
    "power",
    "pause",
    "slow",
    "leave",
    "rolling",
    "restart-all",
    "twin",
    "stranger",
    "stranger-key",
    "stranger-name",
    "stranger-unheard",
    "lists",
    "lack",
];
/// A year, in milliseconds.
const YEAR_MS: u64 = 31_557_600_000;

/// An interval in which a node is down or paused.
struct Absence {
    /// The index of the node.
    node: usize,
    from: Duration,
    to: Duration,
    /// Whether this is a rolling restart, in which the node is down for only a part of the time.
    is_rolling: bool,
}

/// A fault that is kept only if it leaves enough nodes.
struct Candidate {
    at: Duration,
    /// The index of the node that it hits.
    node: usize,
    /// The version of the service that it deploys, if any.
    version: Option<usize>,
    act: Act,
}

/// The plans of the nodes, and a model of which are away when.
pub(super) struct Nodes {
    plans: Vec<NodePlan>,
    events: Vec<Timed>,
    away: Vec<Absence>,
    seeds: usize,
    leave_timeout: Duration,
}

impl Nodes {
    pub(super) fn new(draw: &Draw, faults: &BTreeMap<String, f64>, count: usize, config: &Config) -> Self {
        let mut start = draw.stream("first starts");
        let stagger = if start.chance(0.5) { Range::ZERO } else { Range::millis(0, 1_500 * count.min(8) as u64) };
        let mut nodes = Nodes {
            plans: (0..count).map(|number| plan(draw, faults, &format!("node-{number}"), number)).collect(),
            events: Vec::new(),
            away: Vec::new(),
            seeds: 2.min(count),
            leave_timeout: config.leave_timeout,
        };
        for plan in nodes.plans.iter_mut().skip(1) {
            plan.at = round(start.duration(stagger)).min(draw.duration);
        }
        nodes.join(draw, faults);
        nodes.go(draw, faults, matches!(config.security, Security::Keyring { .. }));
        nodes.names_fail(draw, faults);
        nodes.clocks(draw, faults);
        nodes
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.plans.iter().map(|plan| plan.name.clone()).collect()
    }

    pub(super) fn plans(&self) -> Vec<NodePlan> {
        self.plans.clone()
    }

    pub(super) fn events(&mut self) -> Vec<Timed> {
        std::mem::take(&mut self.events)
    }

    /// Returns the nodes that are up at `at`, according to the model.
    pub(super) fn up(&self, at: Duration) -> Vec<&str> {
        let is_away = |node: usize| self.away.iter().any(|away| away.node == node && away.from <= at && at < away.to);
        let up = self.plans.iter().enumerate().filter(|(node, plan)| plan.at <= at && !is_away(*node));
        up.map(|(_, plan)| plan.name.as_str()).collect()
    }

    /// Whether a process may start while all seeds are away, and so form its own cluster. The seeds of a run are the nodes that start
    /// first, which need not be those that [`may_go`](Self::may_go) keeps up.
    pub(super) fn may_start_without_seed(&self) -> bool {
        let mut seeds: Vec<usize> = (0..self.plans.len()).collect();
        seeds.sort_by_key(|&node| self.plans[node].at);
        seeds.truncate(self.seeds);
        let downs = || self.away.iter().filter(|away| !away.is_rolling);
        let is_down = |node: usize, at| downs().any(|away| away.node == node && away.from <= at && at < away.to);
        let are_all_down = |at| seeds.iter().all(|&seed| is_down(seed, at));
        // The first seed to return would itself start without one.
        downs().map(|away| away.from).any(are_all_down)
    }

    /// Adds a node that joins at `at`, and returns its name.
    pub(super) fn newcomer(&mut self, draw: &Draw, faults: &BTreeMap<String, f64>, name: &str, at: Duration) -> String {
        let mut plan = plan(draw, faults, &format!("newcomer-{name}"), self.plans.len());
        plan.at = at.min(draw.duration);
        let name = plan.name.clone();
        self.plans.push(plan);
        name
    }

    /// Marks a node as away for this interval, if enough others remain. Returns whether it did.
    pub(super) fn take_away(&mut self, name: &str, from: Duration, to: Duration) -> bool {
        let Some(node) = self.plans.iter().position(|plan| plan.name == name) else { return false };
        if !self.may_go(node, from, to) {
            return false;
        }
        self.away.push(Absence { node, from, to, is_rolling: false });
        true
    }

    fn join(&mut self, draw: &Draw, faults: &BTreeMap<String, f64>) {
        let Some(&rate) = faults.get("join") else { return };
        let mut random = draw.stream("fault join");
        for (number, at) in times(&mut random, rate, draw.duration).into_iter().take(NEWCOMERS_MAX).enumerate() {
            let node = self.plans.len();
            let mut plan = plan(draw, faults, &format!("newcomer-{number}"), node);
            plan.at = at;
            self.plans.push(plan);
        }
    }

    /// Generates each fault independently, then keeps those that leave enough nodes, in order of time.
    fn go(&mut self, draw: &Draw, faults: &BTreeMap<String, f64>, is_keyed: bool) {
        let mut wanted = Vec::new();
        for name in STRIKES {
            let Some(&rate) = faults.get(*name) else { continue };
            if *name == "stranger-key" && !is_keyed {
                continue;
            }
            let mut random = draw.stream(&format!("fault {name}"));
            for at in times(&mut random, rate, draw.duration) {
                let node = random.below(self.plans.len());
                let lasts = lasting(&mut random);
                let version = if *name == "lists" { Some(random.below(3)) } else { None };
                let act = self.act(name, node, lasts, &mut random);
                wanted.push(Candidate { at, node, version, act });
            }
        }

        wanted.sort_by_key(|candidate| candidate.at);
        for Candidate { at, node, version, act } in wanted {
            let hits_all = matches!(act, Act::Rolling { .. } | Act::RestartAll { .. });
            let until = match &act {
                Act::Down { how: How::Leave, lasting, .. } => at + self.leave_timeout * 2 + lasting.unwrap_or_default(),
                Act::Down { lasting, .. } | Act::Pause { lasting, .. } | Act::Twin { lasting, .. } => {
                    at + lasting.unwrap_or_default()
                }
                Act::Rolling { every, lasting, .. } => at + (*every + *lasting) * self.plans.len() as u32,
                Act::RestartAll { lasting, .. } => at + *lasting,
                _ => at,
            };
            let may = match &act {
                Act::RestartAll { .. } => {
                    self.all_are_here(at) && !self.plans.iter().any(|plan| (at..=until).contains(&plan.at))
                }
                _ if hits_all => self.all_are_here(at),
                _ => self.may_go(node, at, until),
            };
            if !may {
                continue;
            }

            if hits_all {
                let is_rolling = matches!(act, Act::Rolling { .. });
                self.away.extend((0..self.plans.len()).map(|node| Absence { node, from: at, to: until, is_rolling }));
            } else if until > at {
                self.away.push(Absence { node, from: at, to: until, is_rolling: false });
            }
            if let Some(version) = version {
                self.events.push(Timed::new(at, Act::List { version }));
            }
            self.events.push(Timed::new(at, act));
        }
    }

    fn act(&self, fault: &str, node: usize, lasts: Duration, random: &mut Random) -> Act {
        let node = self.plans[node].name.clone();
        let short = round(random.duration(FAST_RESTART));
        let how = *random.pick(&[How::Leave, How::Leave, How::Crash]).unwrap_or(&How::Leave);
        let gap = round(random.duration(Range::millis(500, 4_000)));
        match fault {
            "crash" => Act::Down { node, how: How::Crash, lasting: Some(lasts) },
            "fast-restart" => Act::Down { node, how: How::Crash, lasting: Some(short) },
            "power" => Act::Down { node, how: How::Power, lasting: Some(lasts) },
            "leave" => Act::Down { node, how: How::Leave, lasting: Some(lasts) },
            "pause" => {
                let resume =
                    *random.pick(&[Resume::PacketsFirst, Resume::TimersFirst]).unwrap_or(&Resume::PacketsFirst);
                Act::Pause { node, resume: Some(resume), lasting: Some(lasts) }
            }
            "slow" => {
                let most = round(random.duration(Range::millis(5, 500)));
                Act::Slow { node, by: Range::new(Duration::ZERO, most), lasting: Some(lasts) }
            }
            // A canary: the version is tried on one node first.
            "lists" if random.chance(0.3) => Act::Down { node, how, lasting: Some(short) },
            "rolling" | "lists" => Act::Rolling { how, every: gap, lasting: short.max(Duration::from_millis(20)) },
            "lack" => Act::Lack { node, lasting: Some(lasts.max(Duration::from_secs(15))) },
            "restart-all" => {
                Act::RestartAll { how: if how == How::Leave { How::Crash } else { How::Power }, lasting: lasts }
            }
            "stranger" => Act::Stranger { node, wrong: Wrong::Cluster, lasting: Some(lasts) },
            "stranger-key" => Act::Stranger { node, wrong: Wrong::Key, lasting: Some(lasts) },
            "stranger-name" => Act::Stranger { node, wrong: Wrong::Name, lasting: Some(lasts) },
            "stranger-unheard" => {
                let lost =
                    [Wrong::Datagrams, Wrong::OutgoingDatagrams, Wrong::IncomingDatagrams, Wrong::TranslatedDatagrams];
                Act::Stranger { node, wrong: *random.pick(&lost).unwrap_or(&Wrong::Datagrams), lasting: Some(lasts) }
            }
            _ => Act::Twin { node, lasting: Some(lasts) },
        }
    }

    /// Whether no node is away at `at` or later.
    fn all_are_here(&self, at: Duration) -> bool {
        self.away.iter().all(|away| away.to <= at)
    }

    /// Whether a node may go down. Two nodes must stay up to remember the state, and one of them must be a seed. Without a seed, a
    /// starting node can only form its own cluster, which is not a fault of the library.
    fn may_go(&self, node: usize, from: Duration, to: Duration) -> bool {
        let busy = |node: usize| self.away.iter().any(|away| away.node == node && away.from < to && from < away.to);
        let stays = |other: &usize| *other != node && self.plans[*other].at < from && !busy(*other);
        let staying: Vec<usize> = (0..self.plans.len()).filter(stays).collect();
        let here = self.plans[node].at < from && !busy(node);
        here && staying.len() >= 2 && staying.iter().any(|&other| other < self.seeds)
    }

    /// Makes name services fail while nodes start. A node that has found its cluster does not need them.
    fn names_fail(&mut self, draw: &Draw, faults: &BTreeMap<String, f64>) {
        let Some(&rate) = faults.get("names") else { return };
        let mut random = draw.stream("fault names");
        let first = self.plans.iter().enumerate().map(|(node, plan)| (node, plan.at));
        let starts: Vec<(usize, Duration)> = first.chain(self.away.iter().map(|away| (away.node, away.to))).collect();
        let seeds: Vec<String> = self.names().into_iter().take(self.seeds).collect();
        for _ in times(&mut random, rate, draw.duration) {
            let (node, start) = *random.pick(&starts).unwrap_or(&(0, Duration::ZERO));
            let at = start.saturating_sub(round(random.duration(Range::millis(0, 1_000)))).min(draw.duration);
            let late = round(random.duration(Range::millis(1, 3_000)));
            // All or none, because nodes that find each other settle without an unresolved seed, even if that one has settled.
            let missing = if random.chance(0.5) { seeds.clone() } else { Vec::new() };
            let lasting = Some(round(random.duration(NAMES_FAIL_FOR)));
            let node = if random.chance(0.3) { String::new() } else { self.plans[node].name.clone() };
            self.events.push(Timed::new(at, Act::Names { node, late, missing, lasting }));
        }
    }

    fn clocks(&mut self, draw: &Draw, faults: &BTreeMap<String, f64>) {
        for name in ["wall-step", "clock-jump"] {
            if !faults.contains_key(name) {
                continue;
            }
            let mut random = draw.stream(&format!("fault {name}"));
            for at in times(&mut random, 2.0, draw.duration) {
                let node = self.plans[random.below(self.plans.len())].name.clone();
                let by = lasting(&mut random);
                let signed = far(&mut random);
                let act = match name {
                    "wall-step" => Act::SetWallClock { node, by_ms: signed },
                    _ => Act::JumpClock { node, by },
                };
                self.events.push(Timed::new(at, act));
            }
        }
    }
}

/// Generates the settings of a node from its own random stream.
fn plan(draw: &Draw, faults: &BTreeMap<String, f64>, name: &str, number: usize) -> NodePlan {
    let mut random = Random::numbered(draw.seed, "node", number as u64);
    let weight = *random.pick(&[100, 100, 100, 50, 300]).unwrap_or(&100);
    let special = random.chance(0.5);
    let offset = far(&mut random);
    let drift = random.below(4_001) as i32 - 2_000;
    let ahead = round(random.duration(Range::millis(0, 100_000_000)));

    let mut plan = NodePlan::named(name);
    if draw.profile != super::Profile::Rest {
        plan.weight = weight;
    }
    if faults.contains_key("mixed-kinds") && !special {
        plan.kinds =
            ["steady", "job", "flaky", "slow", "stubborn", "picky", "fleeting", "hanging", super::fault_patterns::KIND]
                .map(String::from)
                .to_vec();
    }
    if faults.contains_key("mixed-labels") {
        let zone = if number.is_multiple_of(2) { "even" } else { "odd" };
        plan.labels = [("zone".to_owned(), zone.to_owned())].into();
    }
    if faults.contains_key("offset") {
        plan.wall_offset_ms = offset;
        plan.clock_ahead = Some(ahead);
    }
    if faults.contains_key("drift") {
        plan.drift_ppm = drift;
    }
    plan
}

/// Returns a clock offset in milliseconds: seconds, days or years, in either direction.
fn far(random: &mut Random) -> i64 {
    let most = *random.pick(&[10_000, 86_400_000, 5 * YEAR_MS]).unwrap_or(&10_000);
    random.below(2 * most as usize) as i64 - most as i64
}
