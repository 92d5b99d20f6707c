//! Generates a random scenario with on-demand children and streams. A few children with short idle timeouts get many calls, so that
//! calls race with starts and idle stops. The cluster and its faults may come from the other generators.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::Config;

use super::store::{node_selector, pick};
use super::{Draw, Profile, incidents, round};
use crate::base::random::{Random, Range};
use crate::cluster::{ACTORS_LABEL, CHECKS, ON_DEMAND_MAX_LABEL, ONLY_LOADS, SAVES, SKIPS_LABEL, STORE};
use crate::network::Link;
use crate::scenario::{Act, Action, How, KindPlan, NodePlan, RunPlan, STORE_HOST, Scenario, SpecPlan, Timed, span};

/// The kind of most children, and a second type that shares some ids with it.
pub(super) const KINDS: [&str; 2] = ["room", "cart"];
/// The time that a cluster without faults gets to form before the first call.
pub(super) const FORMED: Duration = Duration::from_secs(3);

/// The idle timeout of actors. It leaves them time to become dormant in a move.
const ACTOR_TIMEOUT: Duration = Duration::from_secs(12);

/// Jobs that end within their grace period, one that does not, and two that count as awaited by other work.
const JOBS: [&str; 6] = [
    "job:100ms grace:1s ",
    "job:700ms grace:1s ",
    "job:3s grace:200ms ",
    "job:4s grace:5s ",
    "job:700ms grace:2s awaited:yes ",
    "job:100ms grace:1s awaited:yes ",
];

/// What happens to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Nothing.
    None,
    /// Nodes leave and return, one at a time. If children have jobs, sometimes all leave together.
    Deploy,
    /// The faults of the profile `store` if there is a store, and otherwise those of `swarm`.
    All,
}

/// The settings that a seed generates.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of child ids.
    pub ids: usize,
    /// What happens to the cluster.
    pub faults: Faults,
    /// The share of datagrams that is lost.
    pub loss: f64,
    /// Whether the scope has a store, in which children save their state.
    pub has_store: bool,
    /// Whether the children are exclusive.
    pub is_exclusive: bool,
    /// Whether nodes treat the cluster as large.
    pub is_large: bool,
    /// The size of the arguments. They differ from node to node.
    pub args_bytes: usize,
    /// The idle timeout of every run.
    pub idle_timeout: Duration,
    /// The limit of each node.
    pub max: Option<usize>,
    /// Whether some calls are subscriptions.
    pub has_streams: bool,
    /// Whether some children always fail.
    pub has_failing: bool,
    /// Whether some children call another one for each request.
    pub has_chains: bool,
    /// Whether some ids are called with two kinds.
    pub has_two_kinds: bool,
    /// Whether users delete some children.
    pub has_deletes: bool,
    /// Whether some children have work of their own, and a grace period.
    pub has_jobs: bool,
    /// Whether the children are actors, which may be dormant.
    pub has_actors: bool,
}

impl Draw {
    /// Generates a scenario with on-demand children and streams. It ignores `profile`. `children` is the number of their ids.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).on_demand_scenario().run().assert_passed();
    /// ```
    pub fn on_demand_scenario(&self) -> Scenario {
        let setup = self.on_demand_setup();
        let mut scenario = self.cluster_for_calls(&setup);
        let duration = scenario.duration;
        let mut users = Users { setup: &setup, nodes: scenario.nodes(), random: self.stream("on demand: calls") };
        if setup.faults == Faults::Deploy && setup.has_jobs {
            let leaves = scenario.events.iter().filter(|timed| matches!(timed.act, Act::Down { how: How::Leave, .. }));
            let leaves = Vec::from_iter(leaves.map(|leave| leave.at));
            for at in leaves {
                scenario.events.extend(users.jobs_around(at, duration));
            }
        }
        scenario.events.extend(users.events(duration));
        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`on_demand_scenario`](Self::on_demand_scenario).
    pub fn on_demand_options(&self) -> Vec<(String, String)> {
        let setup = self.on_demand_setup();
        let (faults_of, faults) = self.faults_for_calls(&setup);
        let own = [
            ("faults_of", faults_of.into()),
            ("ids", setup.ids.to_string()),
            ("idle_timeout", span::format(setup.idle_timeout)),
            ("on_demand_max", setup.max.map_or("none".into(), |max| max.to_string())),
            ("args_bytes", setup.args_bytes.to_string()),
            ("store", setup.has_store.to_string()),
            ("exclusive", setup.is_exclusive.to_string()),
            ("streams", setup.has_streams.to_string()),
            ("failing", setup.has_failing.to_string()),
            ("chains", setup.has_chains.to_string()),
            ("two_kinds", setup.has_two_kinds.to_string()),
            ("deletes", setup.has_deletes.to_string()),
            ("jobs", setup.has_jobs.to_string()),
            ("actors", setup.has_actors.to_string()),
        ];
        let options = Draw::options_of(&self.on_demand_scenario(), "on-demand", &faults);
        options.into_iter().chain(own.map(|(name, value)| (name.into(), value))).collect()
    }

    pub(crate) fn on_demand_setup(&self) -> Setup {
        let random = &mut self.stream("on demand");
        let faults = pick(random, &[Faults::None, Faults::Deploy, Faults::All, Faults::All]);
        let is_of_store = |name: &String| crate::scenario::faults::OF_STORE.iter().any(|fault| fault.name == name);
        let has_store = random.chance(0.5) || self.faults.keys().any(is_of_store);
        let mut setup = Setup {
            nodes: self.nodes.unwrap_or(random.between(2, 6)).max(1),
            ids: self.children.unwrap_or(pick(random, &[3, 12, 60])).max(1),
            faults: if self.faults.is_empty() { faults } else { Faults::All },
            loss: pick(random, &[0.0, 0.0, 0.02]),
            has_store,
            is_exclusive: random.chance(0.3) && has_store,
            is_large: random.chance(0.15),
            args_bytes: pick(random, &[0, 0, 3_000]),
            idle_timeout: Duration::from_micros(pick(random, &[100, 20_000, 200_000, 2_000_000])),
            max: {
                let max = random.between(1, 5);
                random.chance(0.35).then_some(max)
            },
            has_streams: random.chance(0.5),
            has_failing: random.chance(0.25),
            has_chains: random.chance(0.25),
            has_two_kinds: random.chance(0.25),
            has_deletes: random.chance(0.4) && has_store,
            has_jobs: random.chance(0.3),
            has_actors: random.chance(0.3),
        };
        if setup.has_actors && random.chance(0.7) {
            setup.idle_timeout = ACTOR_TIMEOUT;
        }
        setup
    }

    /// Returns the cluster with its faults and kinds.
    pub(super) fn cluster_for_calls(&self, setup: &Setup) -> Scenario {
        let mut scenario = match setup.faults {
            Faults::All if setup.has_store => self.beside_calls(setup).store_scenario(),
            Faults::All => self.beside_calls(setup).scenario(),
            Faults::None | Faults::Deploy => self.without_faults(setup),
        };
        let run = RunPlan { start_delay: Range::millis(0, 5), stop_delay: Range::millis(0, 20), ..RunPlan::default() };
        scenario.kinds.extend(KINDS.map(|kind| (kind.into(), KindPlan { for_ever: true, runs: vec![run.clone()] })));
        for node in scenario.cluster.nodes.iter_mut().filter(|node| node.name != STORE_HOST) {
            if let Some(max) = setup.max {
                node.labels.insert(ON_DEMAND_MAX_LABEL.into(), max.to_string());
            }
            if setup.has_actors {
                node.labels.insert(ACTORS_LABEL.into(), span::format(setup.idle_timeout));
            }
            if setup.has_actors && self.seed % 2 == 1 {
                node.labels.insert(SKIPS_LABEL.into(), "yes".into());
            }
            if !node.kinds.is_empty() {
                node.kinds.extend(KINDS.map(String::from));
            }
        }
        scenario
    }

    /// Returns where those faults come from, and their numbers.
    pub(super) fn faults_for_calls(&self, setup: &Setup) -> (&'static str, BTreeMap<String, f64>) {
        match setup.faults {
            Faults::All if setup.has_store => ("store", self.beside_calls(setup).store_faults()),
            Faults::All => ("swarm", self.beside_calls(setup).faults()),
            Faults::Deploy => ("deploy", BTreeMap::from([("loss".into(), setup.loss)])),
            Faults::None => ("nothing", BTreeMap::from([("loss".into(), setup.loss)])),
        }
    }

    /// Returns the settings of the generator that supplies the faults, and a few ordinary children.
    fn beside_calls(&self, setup: &Setup) -> Draw {
        let mut faults = BTreeMap::from([("long".to_owned(), 0.0)]);
        faults.extend(self.faults.clone());
        Draw { nodes: Some(setup.nodes), children: Some(3), profile: Profile::Swarm, faults, ..self.clone() }
    }

    fn without_faults(&self, setup: &Setup) -> Scenario {
        let mut scenario = Scenario { duration: self.duration, ..Scenario::new(self.seed) };
        scenario.config = Config {
            profile: self.timings.unwrap_or(haulout::Profile::Lan),
            sync_interval: self.sync_interval.unwrap_or(scenario.config.sync_interval),
            ..scenario.config
        };
        scenario.network = Link { delay: self.ordinary_delay(), loss: setup.loss, ..Link::default() };
        scenario.cluster.count = 0;
        scenario.cluster.nodes = (0..setup.nodes).map(|number| NodePlan::named(format!("node-{number}"))).collect();
        if setup.is_large {
            scenario.cluster.fanout = 1;
        }

        if setup.has_store {
            scenario = scenario.with_store(STORE.lease);
        }
        self.add_incident(&mut scenario);

        let duration = scenario.duration;
        let mut random = self.stream("on demand: deploy");
        let mut at = FORMED;
        while setup.faults == Faults::Deploy && at < duration {
            let node = format!("node-{}", random.below(setup.nodes));
            scenario.events.push(Timed::new(at, Act::leave(&node, Duration::from_millis(1))));
            if setup.has_jobs && random.chance(0.3) {
                for other in scenario.nodes().iter().filter(|other| other.name != node) {
                    let at = (at + round(random.duration(Range::millis(0, 300)))).min(duration);
                    scenario.events.push(Timed::new(at, Act::leave(&other.name, Duration::from_millis(1))));
                }
            }
            at += round(random.duration(Range::millis(3_000, 6_000)));
        }
        scenario
    }

    /// In some seeds, adds one early fault, and prolongs the run so that half of the usual duration follows the recovery.
    fn add_incident(&self, scenario: &mut Scenario) {
        let mut random = self.stream("on demand: incident");
        let over_after = incidents::over_after(scenario);
        // A run that was asked to be short stays short.
        if !random.chance(incidents::SHARE) || self.duration < over_after {
            return;
        }
        let at = FORMED + round(random.duration(Range::millis(0, 5_000)));
        let names: Vec<String> = scenario.nodes().into_iter().map(|node| node.name).collect();
        let fault = incidents::fault(&mut random, scenario, &names);
        scenario.events.push(Timed::new(at, fault));
        scenario.duration = at + over_after + self.duration / 2;
    }
}

/// Generates the calls.
struct Users<'a> {
    setup: &'a Setup,
    nodes: Vec<NodePlan>,
    random: Random,
}

impl Users<'_> {
    fn events(mut self, duration: Duration) -> Vec<Timed> {
        let mut events = Vec::new();
        let mut at = FORMED.min(duration / 2);
        while at < duration {
            events.extend(self.burst(at));
            let pause = if self.random.chance(0.03) { Range::millis(0, 4_000) } else { Range::millis(0, 150) };
            at += round(self.random.duration(pause));
        }
        events.retain(|timed| timed.at <= duration);
        events
    }

    /// Returns a call that begins a long job just before a leave, and calls through all nodes that ask for further jobs during it.
    fn jobs_around(&mut self, leave: Duration, duration: Duration) -> Vec<Timed> {
        let on = pick(&mut self.random, &self.nodes).name;
        let mut events = vec![self.call("worker-3", JOBS[3], on, 1).at(leave - Duration::from_millis(100))];
        for node in self.nodes.clone() {
            let number = self.random.below(JOBS.len());
            let at = leave + round(self.random.duration(Range::millis(0, 2_000)));
            events.push(self.call(&format!("worker-{number}"), JOBS[number], node.name, 1).at(at));
        }
        events.retain(|timed| timed.at <= duration);
        events
    }

    /// Returns calls to one child: a single one, several through one node, or a race of all nodes.
    fn burst(&mut self, mut at: Duration) -> Vec<Timed> {
        let started = self.nodes.iter().filter(|node| node.at <= at);
        let mut callers: Vec<(String, usize)> = started.map(|node| (node.name.clone(), 1)).collect();
        if self.random.chance(0.7) {
            let (on, _) = pick(&mut self.random, &callers);
            let count = if self.random.chance(0.2) { 5 } else { 1 };
            callers = vec![(on, count)];
        }

        let (id, words) = self.child();
        let mut events = Vec::new();
        if id.starts_with("deleted") && self.random.chance(0.3) {
            let on = pick(&mut self.random, &self.nodes).name;
            events.push(Action::Delete { id: id.clone(), on, with_keys: false }.at(at));
            at += round(self.random.duration(Range::millis(0, 20)));
        }
        for (on, count) in callers {
            events.push(self.call(&id, &words, on, count).at(at));
            at += Duration::from_micros(self.random.below(600) as u64);
        }
        events
    }

    /// Picks a child, and returns its id and the words that its arguments have for it.
    fn child(&mut self) -> (String, String) {
        let setup = self.setup;
        let number = self.random.below(self.setup.ids);
        match self.random.below(10) {
            0 if setup.has_failing => {
                (format!("failing-{}", number % 8), ["fails:init ", "fails:run "][number % 2].into())
            }
            1 | 2 if setup.has_chains => (format!("caller-{number}"), format!("calls:called-{} ", number / 2)),
            3 if setup.has_two_kinds => (format!("shared-{}", number % 2), String::new()),
            4 | 5 if setup.has_deletes => (format!("deleted-{}", number % 2), String::new()),
            6..=8 if setup.has_jobs => (format!("worker-{}", number % 6), JOBS[number % 6].into()),
            _ => (format!("room-{number}"), ["", "", CHECKS, ONLY_LOADS][number % 4].into()),
        }
    }

    fn call(&mut self, id: &str, words: &str, on: String, count: usize) -> Action {
        let setup = self.setup;
        let random = &mut self.random;
        let id = id.to_owned();
        let is_other_kind = id.starts_with("shared") && random.chance(0.5);
        let spec = SpecPlan {
            kind: KINDS[usize::from(is_other_kind)].into(),
            args: format!("{SAVES} {on} idle:{} {words}", span::format(setup.idle_timeout)),
            bytes: setup.args_bytes,
            node_selector: node_selector(setup.is_exclusive),
            ..SpecPlan::default()
        };

        let subscribes = setup.has_streams && random.chance(0.07);
        if !subscribes {
            let every = Duration::from_micros(if count > 1 { random.below(600) as u64 } else { 0 });
            return Action::Call { id, on: vec![on; count], every, within: None, spec, steps: Vec::new() };
        }
        Action::Subscribe {
            items: random.below(60),
            large_bytes: pick(random, &[0, 0, 50_000]),
            finish: random.chance(0.5),
            pause: Duration::from_millis(pick(random, &[0, 0, 50])),
            lasting: round(random.duration(Range::millis(0, 12_000))),
            id,
            on,
            spec,
        }
    }
}
