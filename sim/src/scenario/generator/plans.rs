//! Generates a random scenario in which an operator plans a change of members and then makes it, or restarts children. Some seeds
//! begin with one fault. The cluster comes to rest after that, and after each step.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::Restart;

use super::store::pick;
use super::workload::{GROUP, NODE_WAIT, STAYS};
use super::{Draw, incidents};
use crate::base::random::Random;
use crate::invariants::{SETTLED, SOON};
use crate::scenario::{Act, Action, How, NodePlan, Scenario, SpecPlan, Timed};

/// The number of steps for each minute of the duration. The rests between them make the scenario longer.
const STEPS_PER_MINUTE: f64 = 8.0;
/// The time between a question and the next event.
const TICK: Duration = Duration::from_millis(100);

/// A scenario in the making, with a model of its nodes.
struct Operator {
    scenario: Scenario,
    random: Random,
    now: Duration,
    children: usize,
    up: Vec<NodePlan>,
    /// The drained nodes, and since when.
    drained: BTreeMap<String, Duration>,
    /// The nodes that are gone, each with the index of its event.
    gone: Vec<(NodePlan, usize)>,
}

impl Draw {
    /// Generates a scenario in which an operator plans, drains, deploys and restarts. It ignores `profile`, `scopes` and `faults`.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).plans_scenario().run().assert_passed();
    /// ```
    pub fn plans_scenario(&self) -> Scenario {
        let mut scenario = Scenario::new(self.seed);
        let mut random = self.stream("plans");
        scenario.config.profile = self.timings.unwrap_or(scenario.config.profile);
        scenario.config.sync_interval = self.sync_interval.unwrap_or(scenario.config.sync_interval);
        scenario.network.delay = self.ordinary_delay();
        let nodes = self.nodes.unwrap_or(random.between(2, 6));
        let children = self.children.unwrap_or(random.between(10, 80));

        let mut operator = Operator {
            scenario,
            random,
            now: Duration::ZERO,
            children,
            up: Vec::new(),
            drained: BTreeMap::new(),
            gone: Vec::new(),
        };
        operator.set_up(nodes.max(1));
        let mut random = self.stream("plans: incident");
        if random.chance(incidents::SHARE) {
            operator.add_incident(&mut random);
        }
        for _ in 0..(self.duration.as_secs_f64() / 60.0 * STEPS_PER_MINUTE).ceil() as usize {
            operator.step();
        }
        operator.finish()
    }

    /// Like [`options`](Self::options), for the [`plans_scenario`](Self::plans_scenario).
    pub fn plans_options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.plans_scenario(), "plans", &BTreeMap::new())
    }
}

fn child(random: &mut Random, number: usize) -> SpecPlan {
    let option = match number % 10 {
        0 | 1 if random.chance(0.5) => Some(("zone", "east".into())),
        2 | 3 => Some((GROUP, format!("group-{}", number % 3))),
        4 => Some((STAYS, String::new())),
        6 => Some((NODE_WAIT, "15000".into())),
        _ => None,
    };
    SpecPlan {
        kind: if number % 10 == 1 { "rare" } else { "steady" }.into(),
        restart: if number % 10 == 5 { Restart::Temporary } else { Restart::Permanent },
        node_selector: option.map(|(label, value)| (label.to_owned(), value)).into_iter().collect(),
        ..SpecPlan::default()
    }
}

impl Operator {
    fn set_up(&mut self, nodes: usize) {
        for _ in 0..nodes {
            let mut node = NodePlan::named("");
            let kinds = self.random.between(1, 2);
            node.kinds = ["steady", "rare"][..kinds].iter().map(ToString::to_string).collect();
            if self.random.chance(0.4) {
                node.labels.insert("zone".into(), "east".into());
            }
            node.weight = pick(&mut self.random, &[100, 100, 30, 250]);
            self.add(&node);
        }

        self.now += SOON * 2;
        for number in 0..self.children {
            let spec = child(&mut self.random, number);
            self.push(Act::Start { id: format!("child-{number}"), on: "node-0".into(), replicated: 0, spec });
        }
        self.now += SETTLED;
    }

    fn add_incident(&mut self, random: &mut Random) {
        let names: Vec<String> = self.up.iter().map(|node| node.name.clone()).collect();
        self.push(incidents::fault(random, &self.scenario, &names));
        self.now += incidents::over_after(&self.scenario) + SETTLED;
    }

    fn finish(mut self) -> Scenario {
        for (node, since) in self.drained {
            self.scenario.events.push(Action::Drain { node, lasting: None }.at(since));
        }
        let mut scenario = Scenario { duration: self.now, ..self.scenario };
        scenario.events.sort_by_key(|timed| timed.at);
        scenario.cluster.count = 0;
        // Any node may be gone when another one joins.
        scenario.cluster.seeds = scenario.cluster.nodes.len();
        scenario.end.stay_down = self.gone.into_iter().map(|(node, _)| node.name).collect();
        scenario
    }

    fn push(&mut self, act: impl Into<Act>) {
        self.scenario.events.push(Timed::new(self.now, act.into()));
    }

    fn any_node(&mut self) -> NodePlan {
        pick(&mut self.random, &self.up)
    }

    fn step(&mut self) {
        let node = self.any_node();
        let takes = match self.random.below(7) {
            0 | 1 => self.toggle_drain(node.name),
            2 if self.up.len() > 2 => {
                self.plan(None, None, Some(&node.name));
                let how = pick(&mut self.random, &[How::Crash, How::Leave]);
                self.remove(node, how)
            }
            3 => self.join(&node),
            4 if self.drained.is_empty() => self.deploy(node),
            _ => self.restart(),
        };
        self.now += takes + TICK;
        let on = self.any_node().name;
        self.push(Action::Inspect { on });
        self.now += TICK;
    }

    fn plan(&mut self, with: Option<&str>, like: Option<&str>, without: Option<&str>) {
        let on = self.any_node().name;
        let [with, like, without] = [with, like, without].map(|name| name.map(String::from));
        self.push(Action::Plan { on, with, like, without });
        self.now += TICK;
    }

    fn toggle_drain(&mut self, node: String) -> Duration {
        match self.drained.remove(&node) {
            Some(since) => {
                self.plan(Some(&node), None, None);
                self.scenario.events.push(Action::Drain { node, lasting: Some(self.now - since) }.at(since));
            }
            None => {
                self.plan(None, None, Some(&node));
                self.drained.insert(node, self.now);
            }
        }
        SOON
    }

    fn remove(&mut self, node: NodePlan, how: How) -> Duration {
        if let Some(since) = self.drained.remove(&node.name) {
            self.scenario.events.push(Action::Drain { node: node.name.clone(), lasting: None }.at(since));
        }
        self.up.retain(|other| other.name != node.name);
        self.gone.push((node.clone(), self.scenario.events.len()));
        self.push(Act::Down { node: node.name, how, lasting: None });
        SETTLED
    }

    fn next_name(&self) -> String {
        format!("node-{}", self.scenario.cluster.nodes.len())
    }

    fn add(&mut self, like: &NodePlan) {
        let node = NodePlan { name: self.next_name(), at: self.now, ..like.clone() };
        self.scenario.cluster.nodes.push(node.clone());
        self.up.push(node);
    }

    /// Adds a new node, or brings back one whose place another member may have taken.
    fn join(&mut self, like: &NodePlan) -> Duration {
        let twin_of = |node: &NodePlan| {
            let is_alike = |other: &&NodePlan| {
                other.kinds == node.kinds && other.labels == node.labels && other.weight == node.weight
            };
            self.up.iter().find(is_alike).map(|twin| twin.name.clone())
        };
        let twin = match self.gone.last() {
            Some((node, _)) if self.drained.is_empty() => twin_of(node),
            _ => None,
        };
        if let Some(twin) = twin
            && let Some((node, event)) = self.gone.pop()
        {
            self.plan(Some(&node.name), Some(&twin), None);
            if let Timed { at, act: Act::Down { lasting, .. }, .. } = &mut self.scenario.events[event] {
                *lasting = Some(self.now - *at);
            }
            self.up.push(node);
        } else {
            self.plan(Some(&self.next_name()), Some(&like.name), None);
            self.add(like);
        }
        SETTLED
    }

    /// Replaces a node by one of a new version, which takes its place.
    fn deploy(&mut self, old: NodePlan) -> Duration {
        self.push(Act::List { version: self.scenario.cluster.nodes.len() });
        self.now += TICK;
        self.add(&old);
        self.now += SOON;
        self.remove(old, How::Leave)
    }

    /// Restarts a few children. The first two of every ten can run only on some nodes, so a drain may leave them no other.
    fn restart(&mut self) -> Duration {
        let first = self.random.below(self.children) / 10 * 10;
        for number in [first, first + 1, first + self.random.between(2, 9)] {
            self.push(Action::Restart { id: format!("child-{number}") });
        }
        SOON
    }
}
