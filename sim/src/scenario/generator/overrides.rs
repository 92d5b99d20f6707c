//! Generates a random scenario in which operators suspend, resume and move children, on top of one from another generator.

use std::collections::BTreeMap;
use std::time::Duration;

use super::store::pick;
use super::workload::{GROUP, NODE_WAIT, STAYS};
use super::{Draw, Profile, round};
use crate::base::random::{Random, Range};
use crate::network::Link;
use crate::scenario::{Act, Action, Scenario, SpecPlan};

/// How many children the operators start for themselves.
const CHILDREN: usize = 8;
const STARTED_AT: Duration = Duration::from_secs(4);

impl Draw {
    /// Generates a scenario in which operators suspend, resume, move, update and terminate children. A quarter of the seeds have the faults
    /// of [`scenario`](Self::scenario), and a quarter those of [`store_scenario`](Self::store_scenario). The others are gentle, some with
    /// crashes, and half of those have a network without faults.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).overrides_scenario().run().assert_passed();
    /// ```
    pub fn overrides_scenario(&self) -> Scenario {
        let mut random = self.stream("overrides");
        let mut gentle = Draw { profile: Profile::Gentle, ..self.clone() };
        gentle.faults.insert("hand-over".into(), 1.0);
        if random.chance(0.3) {
            gentle.faults.insert("crash".into(), 2.0);
        }
        let mut scenario = match self.seed % 4 {
            0 => self.scenario(),
            1 => self.store_scenario(),
            _ => gentle.scenario(),
        };
        // Many gentle networks are slow or lossy enough to count as a fault, which excuses nearly every check of suspensions and moves.
        if self.seed % 4 == 2 && self.faults.is_empty() {
            let loss = scenario.network.loss.min(0.01);
            scenario.network = Link { delay: self.ordinary_delay(), loss, ..Link::default() };
        }

        let nodes: Vec<String> = scenario.nodes().into_iter().map(|node| node.name).collect();
        let option =
            pick(&mut random, &[None, None, Some((GROUP, "own")), Some((STAYS, "")), Some((NODE_WAIT, "5000"))]);
        let node_selector = option.map(|(label, value)| (label.to_owned(), value.to_owned())).into_iter().collect();
        let spec = SpecPlan { node_selector, ..SpecPlan::default() };
        let mut operator = Operator { random, nodes, spec, end: self.duration, events: Vec::new() };
        for number in 0..CHILDREN {
            operator.use_child(&format!("own-{number}"));
        }
        for number in 0..scenario.cluster.startup {
            let id = format!("startup-{number}");
            if !scenario.events.iter().any(|timed| timed.act.child() == Some(&id)) {
                operator.use_startup_child(&id);
            }
        }

        for (at, act) in operator.events {
            scenario = scenario.at(at, act);
        }
        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`overrides_scenario`](Self::overrides_scenario).
    pub fn overrides_options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.overrides_scenario(), "overrides", &BTreeMap::new())
    }
}

struct Operator {
    random: Random,
    nodes: Vec<String>,
    spec: SpecPlan,
    end: Duration,
    events: Vec<(Duration, Act)>,
}

impl Operator {
    fn node(&mut self) -> String {
        pick(&mut self.random, &self.nodes)
    }

    /// Returns the times of the commands for one child.
    fn times(&mut self) -> Vec<Duration> {
        let mut times = Vec::new();
        let mut at = STARTED_AT;
        loop {
            at += round(self.random.duration(Range::millis(1_000, 20_000)));
            if at >= self.end {
                return times;
            }
            times.push(at);
        }
    }

    fn toggle(&mut self, id: &str, is_suspended: &mut bool) -> Act {
        let id = id.to_owned();
        let on = self.node();
        *is_suspended = !*is_suspended;
        if *is_suspended { Action::Suspend { id, on }.into() } else { Action::Resume { id, on }.into() }
    }

    fn move_to(&mut self, id: &str) -> Act {
        let target = self.node();
        let to = self.random.chance(0.8).then_some(target);
        Action::Move { id: id.into(), on: self.node(), to }.into()
    }

    fn start(&mut self, id: &str) -> Act {
        Act::Start { id: id.into(), on: self.node(), replicated: 1, spec: self.spec.clone() }
    }

    fn use_child(&mut self, id: &str) {
        let start = self.start(id);
        self.events.push((STARTED_AT, start));
        let mut is_suspended = false;
        for at in self.times() {
            let choice = self.random.below(10);
            // The last choice is an update that races with a suspend or a resume.
            if matches!(choice, 0..=3 | 9) {
                let toggle = self.toggle(id, &mut is_suspended);
                self.events.push((at, toggle));
            }
            let act = match choice {
                0..=3 => continue,
                7 => {
                    let start = self.start(id);
                    self.events.push((self.end.min(at + Duration::from_millis(700)), start));
                    is_suspended = false;
                    Act::terminate(id, &self.node())
                }
                8 | 9 => {
                    let spec = SpecPlan { args: at.as_millis().to_string(), ..self.spec.clone() };
                    Act::Update { id: id.into(), on: self.node(), replicated: 0, spec }
                }
                _ => self.move_to(id),
            };
            self.events.push((at, act));
        }
    }

    fn use_startup_child(&mut self, id: &str) {
        let mut is_suspended = false;
        for at in self.times() {
            let act = if self.random.chance(0.7) { self.toggle(id, &mut is_suspended) } else { self.move_to(id) };
            self.events.push((at, act));
        }
    }
}
