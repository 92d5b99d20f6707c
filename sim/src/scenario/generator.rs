//! Generates a random scenario from a seed, for swarm testing. Each seed enables some faults and omits others, because a fault that is
//! always present hides what happens without it.
//!
//! Every fault, the users and every node have their own random streams, so removing one does not shift the others. Generation runs no
//! nodes. It uses a model of which nodes are up when.

mod balance;
mod fault_patterns;
mod faulty;
mod incidents;
mod long_runs;
mod messages;
mod network;
mod nodes;
pub(crate) mod on_demand;
mod overrides;
mod plans;
mod scopes;
mod singletons;
mod store;
mod workload;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use haulout::proto::{Fanout, Site};
use haulout::{Config, Limits, Security};

use super::faults::{self, Family};
use super::{
    Act, ClusterPlan, EndPlan, Expect, KindPlan, OutcomePlan, RunPlan, Scenario, StartPlan, Timed, config, span,
};
use crate::base::random::{Random, Range};
use crate::cluster::Resume;
use crate::network::Link;

/// The settings of the scenario generator. Anything not given follows from the seed.
#[derive(Clone, Debug, PartialEq)]
#[doc(alias = "generator")]
pub struct Draw {
    /// The source of all randomness.
    pub seed: u64,
    /// The initial number of nodes. Default: random.
    pub nodes: Option<usize>,
    /// The number of child ids in use. Default: random.
    pub children: Option<usize>,
    /// The number of scopes that nodes join, one or two. Default: random.
    pub scopes: Option<usize>,
    /// How long faults and commands go on. Default: one minute.
    pub duration: Duration,
    /// The mix of faults.
    pub profile: Profile,
    /// The timings of failure detection. Default: random.
    pub timings: Option<haulout::Profile>,
    /// The `sync_interval` of every node. Default: random.
    pub sync_interval: Option<Duration>,
    /// Faults with a given number. 0 disables a fault.
    pub faults: BTreeMap<String, f64>,
}

/// The mix of faults in random scenarios.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// At least three kinds of fault, at moderate rates. This is the default.
    #[default]
    Swarm,
    /// Joins, leaves, rolling restarts and mild loss. Any overlap fails the run, unless further faults are given.
    Gentle,
    /// Most faults at once, often.
    Storm,
    /// Only the faults that are given.
    Rest,
}

impl Profile {
    /// All profiles.
    pub const ALL: [Profile; 4] = [Profile::Swarm, Profile::Gentle, Profile::Storm, Profile::Rest];
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Profile::Swarm => "swarm",
            Profile::Gentle => "gentle",
            Profile::Storm => "storm",
            Profile::Rest => "rest",
        })
    }
}

/// A swarm seed has at least this many kinds of fault.
const FAULTS_MIN: usize = 3;

impl Draw {
    /// Creates settings in which everything follows from the seed.
    pub fn seeded(seed: u64) -> Self {
        Draw {
            seed,
            nodes: None,
            children: None,
            scopes: None,
            duration: Duration::from_mins(1),
            profile: Profile::Swarm,
            timings: None,
            sync_interval: None,
            faults: BTreeMap::new(),
        }
    }

    /// Generates the scenario.
    pub fn scenario(&self) -> Scenario {
        let faults = self.faults();
        let mut sizes = self.stream("sizes");
        let drawn_nodes = *sizes.pick(&[2, 3, 3, 4, 5, 5, 6, 8]).unwrap_or(&3);
        let drawn_children = *sizes.pick(&[5, 10, 20, 30, 50, 100]).unwrap_or(&20);
        let count = self.nodes.unwrap_or(drawn_nodes).max(1);
        let long = long_runs::Long::of(self, &faults);
        let mut config = Config { security: self.security(&faults), ..self.config() };
        if long.is_some_and(long_runs::Long::is_days) && self.timings.is_none() {
            config.profile = haulout::Profile::Lan;
        }

        let mut plan = nodes::Nodes::new(self, &faults, count, &config);
        let mut patterns = fault_patterns::events(self, &faults, &mut plan);
        if let Some(long) = long {
            patterns.extend(long.events(self, &mut plan));
        }
        let mut events = network::events(self, &faults, &plan.names(), &config);
        events.extend(patterns);
        events.extend(plan.events());
        if faults.contains_key("hand-over") {
            events.push(Timed::new(Duration::ZERO, Act::HandOver {}));
        }
        let kinds = self.kinds(&faults);
        let ids = workload::Ids { count: self.children.unwrap_or(drawn_children), faults: &faults };
        events.extend(workload::events(self, &ids, &plan));
        events.sort_by_key(|timed| timed.at);

        let mut cluster = self.cluster(&faults);
        cluster.nodes = plan.plans();
        let mut scenario = Scenario {
            about: String::new(),
            seed: self.seed,
            duration: self.duration,
            cluster,
            config,
            network: self.network(&faults),
            kinds,
            end: self.end(&plan),
            expect: self.expect(&plan),
            events,
        };

        if let Some(long) = long {
            long.stretch(self, ids.count, &mut scenario);
        }
        if scopes::are_two(self) {
            scopes::add_second(self, &mut scenario);
        }
        scenario
    }

    /// Returns the expectations. In a gentle run without added faults, no child may run twice, even where the invariants would excuse
    /// it. A time without any seed is not gentle.
    fn expect(&self, plan: &nodes::Nodes) -> Expect {
        let is_gentle = self.profile == Profile::Gentle && self.faults.is_empty() && !plan.may_start_without_seed();
        Expect { duplicate_max: is_gentle.then_some(Duration::ZERO), ..Expect::default() }
    }

    /// Returns every fault of this seed, with its number.
    pub fn faults(&self) -> BTreeMap<String, f64> {
        let mut faults = BTreeMap::new();
        for fault in faults::ALL {
            let mut random = self.stream(&format!("whether {}", fault.name));
            let chance = random.chance(self.odds(fault.name, fault.family));
            let strength = random.bits();
            if chance {
                faults.insert(fault.name.to_owned(), number(fault.name, fault.family, strength, self.profile));
            }
        }

        for site in Site::ALL {
            let mut random = self.stream(&format!("whether site {site}"));
            let chance = random.chance(self.odds("", Family::Site));
            let strength = *random.pick(&[0.001, 0.01, 0.1]).unwrap_or(&0.01);
            if chance {
                faults.insert(site.to_string(), strength);
            }
        }

        if self.profile == Profile::Swarm {
            self.fill_up_to_minimum(&mut faults);
        }
        faults.extend(self.faults.iter().map(|(name, number)| (name.clone(), *number)));
        faults.retain(|_, number| *number > 0.0);
        if faults.contains_key("long") {
            // Children that keep failing for days are expensive and show nothing new.
            faults.retain(|name, _| !["fail-start", "panic", "exit", "hang-start"].contains(&name.as_str()));
        }
        faults
    }

    fn fill_up_to_minimum(&self, faults: &mut BTreeMap<String, f64>) {
        let mut random = self.stream("more faults");
        // Process faults do not count, because they may find no node that can be spared.
        let lasting = |name: &str| {
            faults::named(name).is_some_and(|fault| matches!(fault.family, Family::Link | Family::Network))
        };
        while faults.keys().filter(|name| lasting(name)).count() < FAULTS_MIN {
            let Some(fault) = random.pick(&faults::ALL[..faults::FILLING]).filter(|fault| lasting(fault.name)) else {
                continue;
            };
            let strength = random.bits();
            faults.entry(fault.name.into()).or_insert_with(|| number(fault.name, fault.family, strength, self.profile));
        }
    }

    /// Returns the probability that a seed has a fault.
    fn odds(&self, name: &str, family: Family) -> f64 {
        let rare = ["restart-all", "twin", "stranger", "stranger-name", "stranger-unheard", "bandwidth", "mtu", "ring"]
            .contains(&name);
        match (self.profile, family) {
            (Profile::Rest, _) => 0.0,
            // One long run costs as much as a hundred others.
            (Profile::Swarm | Profile::Storm, _) if name == "long" => 0.01,
            (_, _) if name == "keyring" => 0.2,
            (_, _) if ["rotation", "lists", "groups"].contains(&name) => 0.1,
            (Profile::Gentle, _) if ["leave", "join", "rolling", "loss", "mixed-kinds"].contains(&name) => 0.6,
            (Profile::Gentle, _) if name == "names" || name.starts_with("stranger") => 0.15,
            (Profile::Gentle, _) if ["newcomers", "old-answers", "temporary-moves"].contains(&name) => 0.3,
            (Profile::Gentle, Family::Child | Family::User) => 0.3,
            (Profile::Gentle, _) => 0.0,
            (Profile::Storm, _) => 0.7,
            (Profile::Swarm, _) if rare => 0.06,
            (Profile::Swarm, _) if ["names", "stranger-key"].contains(&name) => 0.15,
            (Profile::Swarm, Family::Link) => 0.2,
            (Profile::Swarm, Family::Network) => 0.22,
            (Profile::Swarm, Family::Process) => 0.3,
            (Profile::Swarm, Family::Child | Family::User) => 0.35,
            (Profile::Swarm, Family::Clock) => 0.3,
            (Profile::Swarm, Family::Plot) if ["taken-over", "old-copy"].contains(&name) => 0.3,
            (Profile::Swarm, Family::Plot) => 0.15,
            (Profile::Swarm, Family::Site) => 0.12,
        }
    }

    fn stream(&self, name: &str) -> Random {
        Random::stream(self.seed, name)
    }

    fn config(&self) -> Config {
        let mut random = self.stream("configuration");
        let timings = *random
            .pick(&[haulout::Profile::Local, haulout::Profile::Local, haulout::Profile::Lan])
            .unwrap_or(&haulout::Profile::Local);
        let timings =
            self.timings.unwrap_or(if self.profile == Profile::Rest { haulout::Profile::Lan } else { timings });
        let sync = round(random.duration(Range::millis(300, 5_000)));
        let settle = round(random.duration(Range::millis(1_000, 2_000)));
        let confirm = round(random.duration(Range::millis(500, 1_000)));
        if self.profile == Profile::Rest {
            let sync_interval = self.sync_interval.unwrap_or(Config::default().sync_interval);
            return Config { profile: timings, sync_interval, ..config() };
        }

        // Some runs have a tight budget, so that nearly every start and move has to wait for another.
        let mut random = self.stream("budget");
        let mut limits = Limits::default();
        if random.chance(0.3) {
            limits.starting_max = 1 + random.below(4);
        }
        Config {
            profile: timings,
            limits,
            sync_interval: self.sync_interval.unwrap_or(sync),
            settle_timeout: Some(settle),
            confirm_timeout: Some(confirm),
            leave_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(3),
            ..config()
        }
    }

    /// Returns a keyring if this seed encrypts packets, and otherwise plaintext.
    fn security(&self, faults: &BTreeMap<String, f64>) -> Security {
        match faults.contains_key("keyring") || faults.contains_key("rotation") {
            true => Security::Keyring { keys: vec![workload::key(&mut self.stream("key"))], file: None, env: None },
            false => config().security,
        }
    }

    fn network(&self, faults: &BTreeMap<String, f64>) -> Link {
        let mut random = self.stream("network");
        let get = |name: &str| faults.get(name).copied().unwrap_or(0.0);
        let slowest = random.duration(Range::millis(2, 60));
        if self.profile == Profile::Rest && self.faults.is_empty() {
            return Link::default();
        }
        let slowest = if self.profile == Profile::Rest { Link::default().delay.max } else { slowest };
        // 10 or 100 Mbit/s, which only state transfers can saturate.
        let ordinary = random.pick(&[1_250_000, 12_500_000]).copied();
        let bandwidth = match faults.get("bandwidth") {
            Some(&bytes) => Some(bytes as u64),
            None if faults.contains_key("hand-over") => ordinary,
            None => None,
        };
        Link {
            delay: Range::new(Duration::from_micros(300), round(slowest)),
            tail: get("tail"),
            tail_delay: Range::millis(20, 400),
            loss: get("loss"),
            burst_loss: get("burst-loss"),
            burst_every: Range::millis(2_000, 10_000),
            burst_length: Range::millis(100, 2_000),
            duplicate: get("duplicate"),
            replay: get("replay"),
            replay_after: Range::millis(500, 30_000),
            corrupt: get("corrupt"),
            truncate: get("truncate"),
            reset: get("reset"),
            bandwidth,
            mtu: faults.get("mtu").map(|&bytes| bytes as usize),
            ..Link::default()
        }
    }

    /// Returns the delay of a network without faults: that of a local one, or a longer one with or without much reordering.
    fn ordinary_delay(&self) -> Range {
        let mut random = self.stream("ordinary delay");
        let slowest = round(random.duration(Range::new(Duration::from_millis(2), Link::ORDINARY_DELAY_MAX)));
        match random.below(3) {
            0 => Link::default().delay,
            1 => Range::new(Duration::from_micros(300), slowest),
            _ => Range::new(slowest - Duration::from_millis(1), slowest),
        }
    }

    fn cluster(&self, faults: &BTreeMap<String, f64>) -> ClusterPlan {
        let mut random = self.stream("cluster");
        let lateness = round(random.duration(Range::millis(0, 5)));
        let resume = *random.pick(&[Resume::PacketsFirst, Resume::TimersFirst]).unwrap_or(&Resume::PacketsFirst);
        let startup = random.below(3) + if faults.contains_key("lists") { 3 } else { 0 };
        let sites = Site::ALL.iter().filter_map(|site| Some((site.to_string(), *faults.get(&site.to_string())?)));
        ClusterPlan {
            count: 0,
            seeds: 2,
            fanout: self.fanout(),
            // A node that is kept out can show that it runs nothing only if it has something to run.
            startup: if self.profile == Profile::Rest && !keeps_out(faults) { 0 } else { startup },
            scopes: Vec::new(),
            timer_lateness: match faults.contains_key("lateness") {
                true => Range::new(Duration::ZERO, lateness),
                false => Range::ZERO,
            },
            resume,
            without: Vec::new(),
            sites: sites.collect(),
            nodes: Vec::new(),
        }
    }

    /// Returns the size from which the cluster behaves like a large one. Random clusters are small, so a third of the seeds lower it.
    fn fanout(&self) -> usize {
        let mut random = self.stream("fanout");
        let usual = Fanout::default().max();
        match self.profile {
            Profile::Rest => usual,
            _ if random.chance(2.0 / 3.0) => usual,
            _ => *random.pick(&[1, 2, 2, 3, 3, 4, 5, 6]).unwrap_or(&usual),
        }
    }

    /// Returns the kinds that the children of this seed can have.
    fn kinds(&self, faults: &BTreeMap<String, f64>) -> BTreeMap<String, KindPlan> {
        let has = |name: &str| faults.contains_key(name);
        let run = |odds: u32, ends_after: Range, outcome: OutcomePlan| RunPlan {
            odds,
            ends_after: Some(ends_after),
            outcome,
            ..RunPlan::default()
        };
        let start = |odds: u32, start: StartPlan| RunPlan { odds, start, ..RunPlan::default() };
        let mut flaky = vec![RunPlan::default()];
        if has("fail-start") {
            flaky.push(start(1, StartPlan::Fails));
        }
        if has("panic") {
            flaky.push(run(1, Range::millis(0, 2_000), OutcomePlan::Panic));
            flaky.push(start(1, StartPlan::Panics));
        }
        if has("exit") {
            flaky.push(run(2, Range::millis(0, 20), OutcomePlan::Error));
        }

        let slow =
            RunPlan { start_delay: Range::millis(0, 200), stop_delay: Range::millis(0, 1_000), ..RunPlan::default() };
        let stubborn = RunPlan {
            stop_delay: Range::millis(5_000, 20_000),
            abort_delay: Duration::from_millis(150),
            ..RunPlan::default()
        };

        let plan = |for_ever: bool, runs: Vec<RunPlan>| KindPlan { for_ever, runs };
        let mut kinds = BTreeMap::from([
            ("steady".to_owned(), plan(true, vec![RunPlan::default()])),
            ("job".to_owned(), plan(true, vec![run(1, Range::millis(100, 3_000), OutcomePlan::Success)])),
        ]);
        let mut add = |name: &str, wanted: bool, kind: KindPlan| {
            if wanted {
                kinds.insert(name.into(), kind);
            }
        };
        add("flaky", flaky.len() > 1, plan(false, flaky));
        // Longer than any `start_timeout`.
        let hanging = RunPlan { start_delay: Range::fixed(Duration::from_hours(1)), ..RunPlan::default() };
        add("hanging", has("hang-start"), plan(false, vec![RunPlan::default(), hanging]));
        add("slow", has("slow-stop"), plan(true, vec![slow]));
        add("stubborn", has("ignore-stop"), plan(true, vec![stubborn]));
        add(
            "picky",
            has("decline"),
            plan(false, vec![start(1, StartPlan::Declines), RunPlan { odds: 2, ..RunPlan::default() }]),
        );
        add(
            "fleeting",
            has("temporary"),
            plan(true, vec![run(1, Range::millis(1_000, 8_000), OutcomePlan::Success), RunPlan::default()]),
        );
        let lingering =
            RunPlan { start_delay: Range::millis(0, 30), stop_delay: Range::millis(0, 1_000), ..RunPlan::default() };
        add(fault_patterns::KIND, fault_patterns::NAMES.iter().any(|name| has(name)), plan(true, vec![lingering]));
        add("special", has("mixed-kinds"), plan(true, vec![RunPlan::default()]));
        kinds
    }

    fn end(&self, nodes: &nodes::Nodes) -> EndPlan {
        let mut random = self.stream("end");
        let names = nodes.names();
        let mut stay_down = Vec::new();
        for name in names.iter().skip(2) {
            if random.chance(0.2) {
                stay_down.push(name.clone());
            }
        }
        // The seeds stay in the core, so that returning nodes can find it.
        let alone = random.chance(0.15) && self.profile != Profile::Gentle;
        let who = random.below(names.len());
        let joins = random.chance(0.5);
        let leaves = random.chance(0.5);
        let leaver = names.get(2 + random.below(names.len().saturating_sub(2))).cloned();

        if self.profile == Profile::Rest {
            return EndPlan::default();
        }
        EndPlan {
            heal: true,
            stay_down,
            cut_off: if alone && who >= 2 && names.len() > 3 { vec![names[who].clone()] } else { Vec::new() },
            join: joins.then(|| "latecomer".to_owned()),
            leave: leaver.filter(|name| leaves && !(alone && *name == names[who])),
        }
    }
}

/// Chooses the number of a fault from 64 random bits.
fn number(name: &str, family: Family, strength: u64, profile: Profile) -> f64 {
    let of = |choices: &[f64]| choices[(strength % choices.len() as u64) as usize];
    match (name, family) {
        ("loss", _) if profile == Profile::Gentle => of(&[0.01, 0.03, 0.05]),
        ("loss", _) => of(&[0.01, 0.05, 0.1, 0.25]),
        ("burst-loss", _) => of(&[0.3, 0.6, 0.95]),
        ("tail" | "duplicate", _) => of(&[0.01, 0.05, 0.2]),
        ("replay", _) => of(&[0.001, 0.01, 0.05]),
        ("corrupt" | "truncate", _) => of(&[0.001, 0.01, 0.05]),
        ("reset", _) => of(&[0.001, 0.01, 0.05]),
        ("bandwidth", _) => of(&[100_000.0, 300_000.0, 1_000_000.0]),
        ("mtu", _) => of(&[1_300.0, 1_350.0]),
        ("rolling" | "restart-all" | "twin", _) => of(&[1.0, 1.0, 2.0]),
        (name, _) if name.starts_with("stranger") => of(&[1.0, 1.0, 2.0]),
        (_, Family::Network | Family::Process) if profile == Profile::Storm => of(&[4.0, 8.0, 12.0]),
        (_, Family::Network | Family::Process) => of(&[1.0, 2.0, 4.0, 6.0]),
        (_, Family::User) => of(&[2.0, 4.0, 8.0]),
        (_, Family::Plot) => of(&[1.0, 2.0, 3.0]),
        (_, Family::Clock | Family::Child | Family::Link | Family::Site) => 1.0,
    }
}

/// Whether any of the faults keeps nodes out of the cluster, temporarily or permanently.
fn keeps_out(faults: &BTreeMap<String, f64>) -> bool {
    faults.keys().any(|name| name == "names" || name.starts_with("stranger"))
}

/// Rounds down to a tenth of a millisecond, to keep files readable.
fn round(duration: Duration) -> Duration {
    Duration::from_micros(duration.as_micros() as u64 / 100 * 100)
}

/// Returns random times for an event with this rate per minute.
fn times(random: &mut Random, per_minute: f64, duration: Duration) -> Vec<Duration> {
    let gap = Duration::from_mins(1).div_f64(per_minute.clamp(0.001, 100_000.0));
    let mut at = Duration::ZERO;
    let mut times = Vec::new();
    loop {
        at += round(random.duration(Range::new(Duration::ZERO, gap * 2))).max(Duration::from_micros(100));
        if at >= duration {
            break;
        }
        times.push(at);
    }
    if times.is_empty() && per_minute >= 1.0 {
        // A fault that a seed has must occur at least once.
        times.push(round(random.duration(Range::new(Duration::ZERO, duration))));
    }
    times
}

/// Returns a random fault duration. Some faults end unnoticed, and some outlast failure detection.
fn lasting(random: &mut Random) -> Duration {
    let ranges = [Range::millis(20, 500), Range::millis(500, 4_000), Range::millis(4_000, 20_000)];
    let range = *random.pick(&ranges).unwrap_or(&ranges[0]);
    round(random.duration(range))
}

impl Draw {
    /// Returns every option by name, given or derived.
    pub fn options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.scenario(), &self.profile.to_string(), &self.faults())
    }

    /// Like [`options`](Self::options), for the [`store_scenario`](Self::store_scenario).
    pub fn store_options(&self) -> Vec<(String, String)> {
        let scenario = self.store_scenario();
        let mut options = Draw::options_of(&scenario, "store", &self.store_faults());
        if let Some(store) = scenario.store() {
            options.push(("lease".into(), span::format(store.lease)));
        }
        options
    }

    fn options_of(scenario: &Scenario, profile: &str, faults: &BTreeMap<String, f64>) -> Vec<(String, String)> {
        let nodes = scenario.nodes();
        let config = &scenario.config;
        let newcomers = nodes.iter().filter(|node| node.name.starts_with("newcomer")).count();
        let optional = |duration: Option<Duration>| duration.map_or("never".into(), span::format);
        let list = |names: &[String]| if names.is_empty() { "nobody".into() } else { names.join("+") };
        let mut options = vec![
            ("profile", profile.to_owned()),
            ("nodes", (nodes.len() - newcomers).to_string()),
            ("newcomers", newcomers.to_string()),
            ("fanout", scenario.cluster.fanout.to_string()),
            ("startup", scenario.cluster.startup.to_string()),
            ("scopes", (1 + scenario.cluster.scopes.len()).to_string()),
            ("duration", span::format(scenario.duration)),
            ("timings", format!("{:?}", config.profile).to_lowercase()),
            ("sync_interval", span::format(config.sync_interval)),
            ("settle_timeout", optional(config.settle_timeout)),
            ("confirm_timeout", optional(config.confirm_timeout)),
            ("starting_max", config.limits.starting_max.to_string()),
            ("delay", scenario.network.delay.to_string()),
            ("timer_lateness", scenario.cluster.timer_lateness.to_string()),
            ("resume", format!("{:?}", scenario.cluster.resume)),
            ("events", scenario.events.len().to_string()),
            ("stay_down", list(&scenario.end.stay_down)),
            ("cut_off", list(&scenario.end.cut_off)),
            ("joins_in_the_end", list(scenario.end.join.as_slice())),
            ("leaves_in_the_end", list(scenario.end.leave.as_slice())),
        ];
        options.extend(faults.iter().map(|(name, number)| (name.as_str(), number.to_string())));
        options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

impl fmt::Display for Draw {
    /// Writes every option, given or derived, on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options: Vec<String> = self.options().iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&options.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: each swarm seed spends a minute under three kinds of fault. Method: count the faults of a seed that are properties of all
    /// links or events of the scenario.
    #[test]
    fn every_swarm_seed_spends_a_minute_under_at_least_three_kinds_of_fault() {
        for seed in 0..1_000 {
            let draw = Draw::seeded(seed);
            let faults = draw.faults();
            let scenario = draw.scenario();
            assert!(scenario.duration >= Duration::from_mins(1));
            let of = |family| faults.keys().filter(move |name| faults::named(name).is_some_and(|f| f.family == family));
            let struck = super::network::events(&draw, &faults, &["a".into(), "b".into()], &scenario.config).len();
            let network = of(Family::Network).count();
            assert!(struck >= network, "seed {seed}: every fault of the network strikes");
            assert!(of(Family::Link).count() + network >= FAULTS_MIN, "seed {seed}: {faults:?}");
        }
    }

    /// Goal: a gentle run may have overlaps only in the rare case that all seeds are down. Method: count such runs, and draw a known one.
    #[test]
    fn nearly_all_gentle_runs_forbid_overlaps() {
        let allows_overlaps = |seed: &u64| {
            let draw = Draw { profile: Profile::Gentle, ..Draw::seeded(*seed) };
            draw.scenario().expect.duplicate_max.is_none()
        };
        let allowing = (0..200).filter(allows_overlaps).count();
        assert!(allowing <= 10, "{allowing} of 200");
        assert!(allows_overlaps(&890_001_905));
    }

    #[test]
    fn taking_out_one_fault_leaves_the_others_where_they_were() {
        let draw = Draw { profile: Profile::Storm, ..Draw::seeded(5) };
        let without = Draw { faults: BTreeMap::from([("split".into(), 0.0)]), ..draw.clone() };
        let cuts = |draw: &Draw| -> Vec<String> {
            let cut = |timed: &&super::super::Timed| matches!(timed.act, super::super::Act::Cut { .. });
            draw.scenario().events.iter().filter(cut).map(ToString::to_string).collect()
        };
        assert!(!cuts(&draw).is_empty());
        assert_eq!(cuts(&draw), cuts(&without));
    }

    #[test]
    fn a_given_fault_overrides_a_generated_one() {
        let given = BTreeMap::from([("loss".into(), 0.33), ("crash".into(), 0.0)]);
        let draw = Draw { faults: given, profile: Profile::Storm, ..Draw::seeded(9) };
        assert_eq!(draw.scenario().network.loss, 0.33);
        assert!(!draw.faults().contains_key("crash"));
    }

    #[test]
    fn the_rest_profile_has_no_faults_and_the_default_configuration() {
        let scenario = Draw { profile: Profile::Rest, nodes: Some(4), ..Draw::seeded(3) }.scenario();
        assert_eq!((scenario.network, scenario.nodes().len()), (Link::default(), 4));
        assert!(scenario.events.iter().all(|timed| timed.act.is_call()));
        assert_eq!(scenario.config.sync_interval, Config::default().sync_interval);
    }
}
