//! The options that describe a run, shared by all subcommands.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use haulout::proto::{Rule, Site, nearest};
use haulout_sim::scenario::faults::{self, FaultKind};
use haulout_sim::scenario::{Draw, Profile, Scenario, retired, rule_named, span};
use haulout_sim::wall::any_seed;

use super::Wrong;

/// The options of a run. Anything not given is generated from the seed.
#[derive(Args, Clone)]
pub(crate) struct Given {
    /// A scenario file. Without one, the scenario is generated from the seed.
    #[arg(long, value_name = "FILE")]
    pub(crate) scenario: Option<PathBuf>,
    /// The initial number of nodes [default: random].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=2_000), conflicts_with = "scenario")]
    nodes: Option<u16>,
    /// The number of child ids in use [default: random].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000), conflicts_with = "scenario")]
    children: Option<u32>,
    /// The number of scopes that nodes join, 1 or 2 [default: random].
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2), conflicts_with = "scenario")]
    scopes: Option<u8>,
    /// How long faults and commands go on, in virtual time [default: 1m, or the scenario's].
    #[arg(long, value_parser = span::parse)]
    duration: Option<Duration>,
    /// The mix of faults: swarm (at least three kinds of fault), gentle (planned changes and mild loss), storm (most faults, often),
    /// rest (only those given with `--fault`), store (a cluster with a store, and its faults), on-demand (on-demand children and streams),
    /// plans (an operator plans, drains and restarts), faulty (one child or host is), messages (durable messages and alarms),
    /// overrides (operators suspend and move children), balance (children have loads) or singletons (also listers and rows)
    /// [default: swarm].
    #[arg(long, value_parser = profile_named, conflicts_with = "scenario")]
    profile: Option<Mix>,
    /// The timings of failure detection: local, lan or wan [default: random, or the scenario's].
    #[arg(long, value_parser = timings_named)]
    timings: Option<haulout::Profile>,
    /// The `sync_interval` of every node [default: random, or the scenario's].
    #[arg(long, value_parser = span::parse)]
    sync_interval: Option<Duration>,
    /// Sets the intensity of a fault, or disables it with 0. May be repeated. `list faults` explains the numbers.
    #[arg(long, value_name = "NAME=NUMBER", value_parser = fault_given, conflicts_with = "scenario")]
    fault: Vec<(String, f64)>,
    /// Disables a protocol rule, to see what it is for. May be repeated. `list rules` names the rules.
    #[arg(long, value_name = "RULE", value_parser = rule_named)]
    pub(crate) without: Vec<Rule>,
}

/// The value of `--profile`. [`Profile`] is released, so it can't gain a variant.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mix {
    Plain(Profile),
    Store,
    OnDemand,
    Plans,
    Faulty,
    Messages,
    Overrides,
    Balance,
    Singletons,
}

impl Mix {
    pub(crate) fn name(self) -> String {
        match self {
            Mix::Plain(profile) => profile.to_string(),
            Mix::Store => "store".into(),
            Mix::OnDemand => "on-demand".into(),
            Mix::Plans => "plans".into(),
            Mix::Faulty => "faulty".into(),
            Mix::Messages => "messages".into(),
            Mix::Overrides => "overrides".into(),
            Mix::Balance => "balance".into(),
            Mix::Singletons => "singletons".into(),
        }
    }
}

impl Given {
    /// Returns these options with a profile, unless they name a scenario or a profile.
    pub(crate) fn or_profile(&self, profile: Mix) -> Self {
        let profile = match (self.profile, &self.scenario) {
            (None, None) => Some(profile),
            (given, _) => given,
        };
        Given { profile, ..self.clone() }
    }

    /// Returns the given seed, or an arbitrary one unless a scenario file has its own.
    pub(crate) fn seed_or_any(&self, seed: Option<u64>) -> Option<u64> {
        if seed.is_none() && self.scenario.is_none() {
            return Some(any_seed());
        }
        seed
    }

    /// Returns every option of a generated run, on one line.
    pub(crate) fn describe(&self, seed: u64) -> String {
        self.named(seed).iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    /// Returns the scenario for a seed.
    pub(crate) fn scenario(&self, seed: Option<u64>) -> Result<Scenario, Wrong> {
        let mut scenario = match &self.scenario {
            Some(path) => {
                let mut scenario = read(path)?;
                scenario.seed = seed.unwrap_or(scenario.seed);
                scenario.duration = self.duration.unwrap_or(scenario.duration);
                scenario.config.profile = self.timings.unwrap_or(scenario.config.profile);
                scenario.config.sync_interval = self.sync_interval.unwrap_or(scenario.config.sync_interval);
                scenario
            }
            None => {
                let draw = self.draw(seed.unwrap_or_default());
                match self.profile {
                    Some(Mix::Store) => draw.store_scenario(),
                    Some(Mix::OnDemand) => draw.on_demand_scenario(),
                    Some(Mix::Plans) => draw.plans_scenario(),
                    Some(Mix::Faulty) => draw.faulty_scenario(),
                    Some(Mix::Messages) => draw.messages_scenario(),
                    Some(Mix::Overrides) => draw.overrides_scenario(),
                    Some(Mix::Balance) => draw.balance_scenario(),
                    Some(Mix::Singletons) => draw.singletons_scenario(),
                    Some(Mix::Plain(_)) | None => draw.scenario(),
                }
            }
        };

        scenario.cluster.without.extend(self.without.iter().map(|rule| format!("{rule:?}")));
        scenario.check()?;
        Ok(scenario)
    }

    /// Returns the generator settings for a seed.
    pub(crate) fn draw(&self, seed: u64) -> Draw {
        let defaults = Draw::seeded(seed);
        Draw {
            nodes: self.nodes.map(usize::from),
            children: self.children.map(|children| children as usize),
            scopes: self.scopes.map(usize::from),
            duration: self.duration.unwrap_or(defaults.duration),
            profile: if let Some(Mix::Plain(profile)) = self.profile { profile } else { Profile::default() },
            timings: self.timings,
            sync_interval: self.sync_interval,
            faults: self.fault.iter().cloned().collect(),
            ..defaults
        }
    }

    /// Returns every option by name, given or derived.
    pub(crate) fn named(&self, seed: u64) -> Vec<(String, String)> {
        match (&self.scenario, self.profile) {
            (Some(path), _) => vec![("scenario".into(), path.display().to_string())],
            (None, Some(Mix::Store)) => self.draw(seed).store_options(),
            (None, Some(Mix::OnDemand)) => self.draw(seed).on_demand_options(),
            (None, Some(Mix::Plans)) => self.draw(seed).plans_options(),
            (None, Some(Mix::Faulty)) => self.draw(seed).faulty_options(),
            (None, Some(Mix::Messages)) => self.draw(seed).messages_options(),
            (None, Some(Mix::Overrides)) => self.draw(seed).overrides_options(),
            (None, Some(Mix::Balance)) => self.draw(seed).balance_options(),
            (None, Some(Mix::Singletons)) => self.draw(seed).singletons_options(),
            (None, Some(Mix::Plain(_)) | None) => self.draw(seed).options(),
        }
    }

    /// Returns the command-line options that reproduce a run.
    pub(crate) fn options(&self) -> String {
        let mut options = String::new();
        let mut add = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                options.push_str(&format!(" --{name} {value}"));
            }
        };

        add("scenario", self.scenario.as_ref().map(|path| path.display().to_string()));
        add("nodes", self.nodes.map(|nodes| nodes.to_string()));
        add("children", self.children.map(|children| children.to_string()));
        add("scopes", self.scopes.map(|scopes| scopes.to_string()));
        add("duration", self.duration.map(span::format));
        add("profile", self.profile.map(Mix::name));
        add("timings", self.timings.map(|timings| format!("{timings:?}").to_lowercase()));
        add("sync-interval", self.sync_interval.map(span::format));
        for (name, number) in &self.fault {
            add("fault", Some(format!("{name}={number}")));
        }
        for rule in &self.without {
            add("without", Some(format!("{rule:?}")));
        }
        options
    }
}

/// Selects the run that a subcommand works on.
#[derive(Args)]
pub(crate) struct Which {
    /// The source of all randomness [default: the scenario's, or an arbitrary one].
    #[arg(long)]
    seed: Option<u64>,
    /// A run directory, instead of options.
    #[arg(long = "run", value_name = "DIR", conflicts_with_all = ["seed", "scenario"])]
    dir: Option<PathBuf>,
    #[command(flatten)]
    given: Given,
}

impl Which {
    /// Returns the scenario of the run.
    pub(crate) fn scenario(&self) -> Result<Scenario, Wrong> {
        match &self.dir {
            Some(dir) => read(dir),
            None => self.given.scenario(self.given.seed_or_any(self.seed)),
        }
    }

    /// Returns the command that reproduces the run.
    pub(crate) fn reproduce(&self, scenario: &Scenario) -> String {
        match &self.dir {
            Some(dir) => format!("cargo run --release -p haulout-sim -- replay {}", dir.display()),
            None => reproduce("run", scenario.seed, &self.given),
        }
    }
}

/// Returns the command line that reproduces a seed.
pub(crate) fn reproduce(command: &str, seed: u64, given: &Given) -> String {
    format!("cargo run --release -p haulout-sim -- {command} --seed {seed}{}", given.options())
}

/// Returns the command line that reproduces a seed of a profile.
pub(crate) fn reproduce_in(profile: &str, seed: u64, without: &[Rule]) -> String {
    let without: String = without.iter().map(|rule| format!(" --without {rule:?}")).collect();
    format!("cargo run --release -p haulout-sim -- run --seed {seed} --profile {profile}{without}")
}

/// Reads a scenario file, or the one in a run directory.
pub(crate) fn read(path: &Path) -> Result<Scenario, Wrong> {
    Ok(Scenario::read(path)?)
}

pub(crate) fn profile_named(text: &str) -> Result<Mix, String> {
    let others = [
        Mix::Store,
        Mix::OnDemand,
        Mix::Plans,
        Mix::Faulty,
        Mix::Messages,
        Mix::Overrides,
        Mix::Balance,
        Mix::Singletons,
    ];
    let all = Profile::ALL.into_iter().map(Mix::Plain).chain(others);
    let named = all.clone().find(|mix| mix.name() == text);
    named.ok_or_else(|| format!("expected one of {}", all.map(Mix::name).collect::<Vec<_>>().join(", ")))
}

pub(crate) fn timings_named(text: &str) -> Result<haulout::Profile, String> {
    match text.to_lowercase().as_str() {
        "local" => Ok(haulout::Profile::Local),
        "lan" => Ok(haulout::Profile::Lan),
        "wan" => Ok(haulout::Profile::Wan),
        _ => Err("expected local, lan or wan".into()),
    }
}

pub(crate) fn probability(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if (0.0..1.0).contains(&number) => Ok(number),
        _ => Err("expected a probability of at least 0 and below 1".into()),
    }
}

fn fault_given(text: &str) -> Result<(String, f64), String> {
    let (name, number) = text.split_once('=').ok_or("expected name=number, for example loss=0.1")?;
    if retired::ignores_fault(name) {
        return Ok((name.into(), 0.0));
    }
    let sites: Vec<String> = Site::ALL.iter().map(Site::to_string).collect();
    let fault = faults::named(name);
    if fault.is_none() && !sites.iter().any(|site| site == name) {
        let names =
            faults::ALL.iter().chain(faults::OF_STORE).map(|fault| fault.name).chain(sites.iter().map(String::as_str));
        let meant = nearest(name, names).map(|meant| format!("did you mean {meant}? ")).unwrap_or_default();
        return Err(format!("unknown fault {name}; {meant}see `list faults`"));
    }
    let is_probability = fault.is_none_or(FaultKind::is_probability);
    match number.parse::<f64>() {
        Ok(number) if is_probability && number > 1.0 => {
            Err(format!("{name} is a probability, from 0 to 1: for {number} % write {name}={}", number / 100.0))
        }
        Ok(number) if number.is_finite() && number >= 0.0 => Ok((name.into(), number)),
        _ => Err(format!("{number} is not a non-negative number")),
    }
}
