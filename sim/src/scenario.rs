//! Scenarios: the complete description of a run, as one TOML file.
//!
//! A scenario has the cluster, its configuration, network and children, the events, the ending and the expectations. A random run can
//! write out the scenario that its seed generated. That keeps a failure reproducible when the generator changes: copy the file into
//! `regressions/`, and it is a regression test.

mod account_step;
mod act;
mod action;
mod build;
pub mod faults;
mod file;
pub(crate) mod generator;
#[doc(hidden)]
pub mod retired;
pub mod span;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{Fanout, Rule, Rules, Site, nearest};
use haulout::{Config, Outcome, Security};
use serde::{Deserialize, Serialize};

pub(crate) use account_step::{AccountStep, MessagePlan};
pub use act::{Act, Direction, How, LinkName, SpecPlan, Timed, Wrong};
pub(crate) use action::{Action, CALL_TIMEOUT};
pub use faults::FaultKind;
pub use generator::{Draw, Profile};
pub use store::STORE_HOST;

use crate::base::random::Range;
use crate::children::{Plan, Start};
use crate::cluster::{Options, Resume};
use crate::network::Link;

/// More nodes must be a typo. They would exhaust the machine's memory before anything runs.
const NODES_MAX: usize = 10_000;

/// The label that replaces the seeds of a node with these addresses, separated by spaces. It is not passed to the node.
pub(crate) const SEEDS_LABEL: &str = "@seeds";

fn check_seeds(nodes: &[NodePlan]) -> Result<(), ScenarioError> {
    let lists = nodes.iter().filter_map(|node| node.labels.get(SEEDS_LABEL));
    match lists.flat_map(|list| list.split_whitespace()).find(|seed| seed.parse::<SocketAddr>().is_err()) {
        Some(wrong) => Err(ScenarioError(format!("{SEEDS_LABEL} must list IP addresses with ports, not {wrong}"))),
        None => Ok(()),
    }
}

/// The complete description of a run.
///
/// ```
/// use haulout_sim::Scenario;
///
/// let scenario: Scenario = r#"
///     seed = 7
///     duration = "20s"
///     [cluster]
///     count = 3
///     [config]
///     profile = "local"
///     [[events]]
///     at = "1s"
///     do = "start"
///     id = "mailer"
///     on = "node-0"
///     [[events]]
///     at = "5s"
///     do = "down"
///     node = "node-1"
///     for = "2s"
/// "#
/// .parse()?;
/// assert_eq!(scenario.nodes().len(), 3);
/// # Ok::<(), haulout_sim::ScenarioError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// A description for readers.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The source of all remaining randomness: delays, losses and identities.
    #[serde(default)]
    pub seed: u64,
    /// How long faults and commands go on, from the start.
    #[serde(with = "span")]
    pub duration: Duration,
    /// The nodes.
    #[serde(default)]
    pub cluster: ClusterPlan,
    /// The configuration of every node, with the keys of a service's own configuration file. The simulator fills in name, addresses,
    /// seeds and security.
    #[serde(default = "config")]
    pub config: Config,
    /// How links behave when no event says otherwise.
    #[serde(default)]
    pub network: Link,
    /// How children behave, by kind. Kinds that are not listed start at once, run forever and stop quickly.
    #[serde(default)]
    pub kinds: BTreeMap<String, KindPlan>,
    /// What happens after `duration`.
    #[serde(default)]
    pub end: EndPlan,
    /// What must hold in addition to the invariants.
    #[serde(default)]
    pub expect: Expect,
    /// The faults and commands, with their times.
    #[serde(default)]
    pub events: Vec<Timed>,
}

/// The nodes of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterPlan {
    /// The number of nodes named `node-0`, `node-1` and so on, in addition to the listed ones. Default: 3.
    pub count: usize,
    /// How many of the first nodes are the seeds of all nodes. Default: 2.
    pub seeds: usize,
    /// The number of start-up children, named `startup-0` and so on, of every node in every scope. Default: none.
    pub startup: usize,
    /// The scopes that nodes join in addition to the main scope. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// Up to this many other members receive every change directly. Larger clusters use gossip, and differ in other ways too. Default:
    /// that of the library.
    pub fanout: usize,
    /// How late timers fire.
    pub timer_lateness: Range,
    /// What a resumed process handles first, unless the event says otherwise.
    pub resume: Resume,
    /// The protocol rules that are disabled, to see what they are for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without: Vec<String>,
    /// The probability that each fault site inside the nodes fires, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sites: BTreeMap<String, f64>,
    /// The nodes that differ from the default.
    pub nodes: Vec<NodePlan>,
}

impl Default for ClusterPlan {
    fn default() -> Self {
        ClusterPlan {
            count: 3,
            seeds: 2,
            startup: 0,
            scopes: Vec::new(),
            fanout: Fanout::default().max(),
            timer_lateness: Range::ZERO,
            resume: Resume::default(),
            without: Vec::new(),
            sites: BTreeMap::new(),
            nodes: Vec::new(),
        }
    }
}

/// One node of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePlan {
    /// Its name.
    pub name: String,
    /// When it starts for the first time.
    #[serde(with = "span", default)]
    pub at: Duration,
    /// The kinds that it can run. An empty list means every kind that the scenario names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// The additional scopes that it joins, with its weight in each. Default: all of them, with its weight in the main scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<BTreeMap<String, u16>>,
    /// Its labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Its share of children.
    #[serde(default = "weight")]
    pub weight: u16,
    /// How far its monotonic clock is ahead. Default: random.
    #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
    pub clock_ahead: Option<Duration>,
    /// The drift of its monotonic clock, in parts per million.
    #[serde(default)]
    pub drift_ppm: i32,
    /// The offset of its wall clock.
    #[serde(default)]
    pub wall_offset_ms: i64,
}

impl NodePlan {
    /// Creates a node with default settings.
    pub fn named(name: impl Into<String>) -> Self {
        NodePlan {
            name: name.into(),
            at: Duration::ZERO,
            kinds: Vec::new(),
            scopes: None,
            labels: BTreeMap::new(),
            weight: weight(),
            clock_ahead: None,
            drift_ppm: 0,
            wall_offset_ms: 0,
        }
    }
}

const fn weight() -> u16 {
    100
}

/// The behaviour of a kind of child. Each run picks one of its plans at random.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KindPlan {
    /// Whether the plans still apply after the faults heal. Otherwise runs follow the default plan from then on.
    #[serde(default)]
    pub for_ever: bool,
    /// The plans that runs pick from.
    #[serde(default)]
    pub runs: Vec<RunPlan>,
}

/// The behaviour of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunPlan {
    /// The weight of this plan, relative to the others.
    pub odds: u32,
    /// How long its `init` takes.
    pub start_delay: Range,
    /// How its `init` ends.
    pub start: StartPlan,
    /// When it ends by itself. `None` means never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_after: Option<Range>,
    /// How it ends by itself.
    pub outcome: OutcomePlan,
    /// How long it takes to stop after the signal. If this exceeds its shutdown timeout, it ignores the signal and is aborted.
    pub stop_delay: Range,
    /// How long it keeps running after an abort, like code that never yields.
    #[serde(with = "span")]
    pub abort_delay: Duration,
}

impl Default for RunPlan {
    fn default() -> Self {
        let plan = Plan::default();
        RunPlan {
            odds: 1,
            start_delay: plan.start_delay,
            start: StartPlan::Succeeds,
            ends_after: None,
            outcome: OutcomePlan::Success,
            stop_delay: plan.stop_delay,
            abort_delay: plan.abort_delay,
        }
    }
}

/// How the start of a run ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartPlan {
    /// The run begins.
    #[default]
    Succeeds,
    /// `init` returns an error.
    Fails,
    /// `init` panics.
    Panics,
    /// The arguments do not decode.
    Declines,
}

/// How a run ends by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OutcomePlan {
    /// It returns `Ok`.
    #[default]
    Success,
    /// It returns an error.
    Error,
    /// It panics.
    Panic,
}

impl RunPlan {
    /// Converts it to a [`Plan`].
    pub fn plan(&self) -> Plan {
        let start = match self.start {
            StartPlan::Succeeds => Start::Succeeds,
            StartPlan::Fails => Start::Fails("can't start".into()),
            StartPlan::Panics => Start::Panics("panicked in init".into()),
            StartPlan::Declines => Start::Declines("does not decode".into()),
        };
        let outcome = match self.outcome {
            OutcomePlan::Success => Outcome::Success,
            OutcomePlan::Error => Outcome::Error("failed".into()),
            OutcomePlan::Panic => Outcome::Panic("panicked".into()),
        };
        Plan {
            start_delay: self.start_delay,
            start,
            end: self.ends_after.map(|after| (after, outcome)),
            stop_delay: self.stop_delay,
            abort_delay: self.abort_delay,
        }
    }
}

/// What happens after the duration of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct EndPlan {
    /// Whether faults end, children behave normally and nodes come back, after which the cluster must converge. Otherwise the run just
    /// ends. Default: yes.
    pub heal: bool,
    /// Nodes that are not restarted if they are down.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stay_down: Vec<String>,
    /// Nodes that are permanently cut off from all others. The others must converge without them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cut_off: Vec<String>,
    /// A node that joins after convergence, to check which children move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join: Option<String>,
    /// A node that leaves after convergence, to check which children move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leave: Option<String>,
}

impl Default for EndPlan {
    fn default() -> Self {
        EndPlan { heal: true, stay_down: Vec::new(), cut_off: Vec::new(), join: None, leave: None }
    }
}

/// What must hold in addition to the invariants.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Expect {
    /// Exactly these children run at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub children: Option<Vec<String>>,
    /// This many children run at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<usize>,
    /// The limit on the total time for which children run twice.
    #[serde(with = "span::option", skip_serializing_if = "Option::is_none")]
    pub duplicate_max: Option<Duration>,
    /// The limit on the total time for which children run nowhere.
    #[serde(with = "span::option", skip_serializing_if = "Option::is_none")]
    pub orphan_max: Option<Duration>,
    /// The limit on the time from healing to convergence.
    #[serde(with = "span::option", skip_serializing_if = "Option::is_none")]
    pub converge_max: Option<Duration>,
    /// The invariant that must be violated for the run to pass. This is for scenarios that show what a rule is for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
}

impl Scenario {
    /// Creates an empty scenario: a healthy cluster of three nodes without children, for a minute.
    pub fn new(seed: u64) -> Self {
        Scenario {
            about: String::new(),
            seed,
            duration: Duration::from_mins(1),
            cluster: ClusterPlan::default(),
            config: config(),
            network: Link::default(),
            kinds: BTreeMap::new(),
            end: EndPlan::default(),
            expect: Expect::default(),
            events: Vec::new(),
        }
    }

    /// Returns all nodes: first the numbered ones, then the listed ones. A listed node with the name of a numbered one replaces it. The
    /// [store](STORE_HOST) is not a node.
    pub fn nodes(&self) -> Vec<NodePlan> {
        let listed = |name: &str| self.cluster.nodes.iter().find(|node| node.name == name);
        let counted: Vec<String> = (0..self.cluster.count).map(|number| format!("node-{number}")).collect();
        let more =
            self.cluster.nodes.iter().filter(|node| !counted.contains(&node.name) && node.name != STORE_HOST).cloned();
        let first = counted.iter().map(|name| listed(name).cloned().unwrap_or_else(|| NodePlan::named(name)));
        first.chain(more).collect()
    }

    /// Returns the rules that are disabled.
    pub fn sabotage(&self) -> Rules {
        self.rules().flatten().fold(Rules::default(), Rules::and)
    }

    /// Disables these rules too.
    pub(crate) fn disabling(mut self, rules: Rules) -> Self {
        let disabled = Rule::ALL.iter().filter(|rule| rules.and(**rule) == rules);
        self.cluster.without.extend(disabled.map(|rule| format!("{rule:?}")));
        self
    }

    /// Returns the fault sites inside nodes, with their probabilities.
    pub fn sites(&self) -> Vec<(Site, f64)> {
        self.cluster.sites.iter().filter_map(|(name, chance)| Some((site_named(name).ok()?, *chance))).collect()
    }

    /// Validates the scenario: all names must exist, times must lie within its duration, and values must make sense.
    ///
    /// # Errors
    /// Returns the first problem.
    pub fn check(&self) -> Result<(), ScenarioError> {
        let count = self.cluster.count.saturating_add(self.cluster.nodes.len());
        if count > NODES_MAX {
            return Err(ScenarioError(format!("{count} nodes are too many, at most {NODES_MAX} can be simulated")));
        }
        let nodes = self.nodes();
        if nodes.is_empty() {
            return Err(ScenarioError("a cluster needs a node".into()));
        }

        let mut names = BTreeSet::new();
        for node in &nodes {
            if !names.insert(&node.name) {
                return Err(ScenarioError(format!("duplicate node {}", node.name)));
            }
        }

        let known = |name: &str| match nodes.iter().chain(self.store_host()).any(|node| node.name == name) {
            true => Ok(()),
            false => Err(ScenarioError(format!("there is no node {name}"))),
        };
        for node in nodes.iter().chain(self.store_host()) {
            if node.at > self.duration {
                return Err(ScenarioError(format!("{} starts after the end of the scenario", node.name)));
            }
        }

        self.check_scopes(&nodes)?;
        self.check_kinds(&nodes)?;
        check_seeds(&nodes)?;
        self.check_store()?;
        self.check_on_demand(&nodes)?;

        let is_keyed = matches!(self.config.security, Security::Keyring { .. });
        for timed in &self.events {
            if matches!(timed.act, Act::Rotate { .. } | Act::Stranger { wrong: Wrong::Key, .. }) && !is_keyed {
                return Err(ScenarioError("the configuration has no keyring".into()).at(timed));
            }
            for name in timed.act.nodes() {
                known(name).map_err(|error| error.at(timed))?;
            }
            timed.act.check().map_err(|error| error.at(timed))?;
            if let Act::Readdress { node, .. } = &timed.act
                && nodes.iter().take(self.cluster.seeds).any(|seed| seed.name == *node)
            {
                return Err(ScenarioError(
                    "seeds keep their address, because other nodes could not find them otherwise".into(),
                )
                .at(timed));
            }
            if let Act::Names { missing, .. } = &timed.act
                && let Some(other) = missing.iter().find(|name| self.seed_index(name).is_none())
            {
                return Err(ScenarioError(format!("{other} is not a seed, so no node resolves its name")).at(timed));
            }
            if timed.at > self.duration {
                return Err(ScenarioError("it is after the end of the scenario".into()).at(timed));
            }
        }

        for name in self.end.stay_down.iter().chain(&self.end.cut_off).chain(&self.end.leave) {
            known(name)?;
        }
        for rule in self.rules() {
            rule?;
        }
        for (name, chance) in &self.cluster.sites {
            site_named(name)?;
            if !(0.0..=1.0).contains(chance) {
                return Err(ScenarioError(format!("{name} fires with {chance}: a probability is from 0 to 1")));
            }
        }

        if let Security::Keyring { keys, .. } = &self.config.security
            && keys.is_empty()
        {
            return Err(ScenarioError(
                "the simulation reads no keys from files or variables: list one in `keys`".into(),
            ));
        }
        self.config.check().map_err(|error| ScenarioError(error.to_string()))
    }

    /// Returns the index of the seed with this name, if any.
    pub(crate) fn seed_index(&self, name: &str) -> Option<usize> {
        self.nodes().iter().take(self.cluster.seeds).position(|seed| seed.name == name)
    }

    fn check_scopes(&self, nodes: &[NodePlan]) -> Result<(), ScenarioError> {
        let mut names = BTreeSet::from([Options::default().scope]);
        for name in &self.cluster.scopes {
            if !names.insert(name.clone()) {
                return Err(ScenarioError(format!("duplicate scope {name}")));
            }
        }

        let known = |name: &String| match self.cluster.scopes.contains(name) {
            true => Ok(()),
            false => Err(ScenarioError(format!("there is no scope {name}"))),
        };
        for name in nodes.iter().flat_map(|node| &node.scopes).flat_map(BTreeMap::keys) {
            known(name)?;
        }
        for timed in self.events.iter().filter(|timed| !timed.scope.is_empty()) {
            known(&timed.scope).map_err(|error| error.at(timed))?;
        }
        Ok(())
    }

    /// Rejects a kind that looks like a misspelling of a listed one. Other kinds need not be listed.
    fn check_kinds(&self, nodes: &[NodePlan]) -> Result<(), ScenarioError> {
        let usual = SpecPlan::default().kind;
        let listed = self.kinds.keys().chain(nodes.iter().flat_map(|node| &node.kinds)).chain([&usual]);
        let listed: BTreeSet<&str> = listed.map(String::as_str).collect();
        let letters = |name: &str| name.replace(|c: char| c.is_ascii_digit(), "");
        for timed in &self.events {
            let mut act = timed.act.clone();
            let Some(SpecPlan { kind, .. }) = act.spec_mut() else { continue };
            if !listed.contains(kind.as_str())
                && let Some(meant) = nearest(kind, listed.iter().copied())
                // `job-1` and `job-2` are different kinds.
                && letters(meant) != letters(kind)
            {
                return Err(ScenarioError(format!("unknown kind {kind}: did you mean {meant}?")).at(timed));
            }
        }
        Ok(())
    }

    fn rules(&self) -> impl Iterator<Item = Result<Rule, ScenarioError>> {
        self.cluster.without.iter().map(|name| rule_named(name).map_err(ScenarioError))
    }
}

/// Returns the default configuration of simulated nodes: that of the library, with plaintext allowed beyond loopback.
fn config() -> Config {
    Config { security: Security::Plaintext { allow_beyond_loopback: true }, ..Config::default() }
}

/// A scenario can't be read or is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError(pub String);

impl ScenarioError {
    fn at(self, timed: &Timed) -> Self {
        ScenarioError(format!("event {}: {}", timed, self.0))
    }
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ScenarioError {}

/// Returns the rule with this name, in any usual spelling: `AskAll`, `ask-all` or `ask_all`. The name from an earlier release works too.
///
/// ```
/// use haulout_sim::scenario::rule_named;
///
/// assert_eq!(rule_named("who-looks-lives")?, rule_named("ProbersAreAlive")?);
/// # Ok::<(), String>(())
/// ```
///
/// # Errors
/// If there is no such rule. The message lists all names.
pub fn rule_named(text: &str) -> Result<Rule, String> {
    text.parse().map_err(|_| {
        let all: Vec<String> = Rule::ALL.iter().map(|rule| format!("{rule:?}")).collect();
        format!("unknown rule {text}; expected one of {}", all.join(", "))
    })
}

fn site_named(text: &str) -> Result<Site, ScenarioError> {
    let named = |site: &&Site| plain(&site.to_string()) == plain(text);
    Site::ALL.iter().find(named).copied().ok_or_else(|| {
        let all: Vec<String> = Site::ALL.iter().map(Site::to_string).collect();
        ScenarioError(format!("unknown fault site {text}; expected one of {}", all.join(", ")))
    })
}

fn plain(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}
