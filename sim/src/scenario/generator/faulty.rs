//! Generates a random scenario in which one child or one host is faulty, and nothing else is. It lasts for minutes, because blame takes
//! that long to arise and to end.

use std::collections::BTreeMap;
use std::time::Duration;

use super::store::pick;
use super::workload::{GROUP, NODE_WAIT, STAYS};
use super::{Draw, round};
use crate::base::random::{Random, Range};
use crate::scenario::{Act, Scenario, SpecPlan};

/// When the healthy children start, on a cluster that has settled.
const CHILDREN_AT: Duration = Duration::from_secs(8);
/// When the trouble begins.
const TROUBLE_AT: Duration = Duration::from_secs(15);
const DURATION: Duration = Duration::from_mins(5);

impl Draw {
    /// Generates a scenario with a child that ends its process or fails everywhere, a host on which runs fail, nodes that keep going
    /// down, or crashes that only look like the work of a child. It ignores `duration`, `profile`, `scopes` and `faults`.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).faulty_scenario().run().assert_passed();
    /// ```
    pub fn faulty_scenario(&self) -> Scenario {
        let mut random = self.stream("faulty");
        let nodes = self.nodes.unwrap_or(random.between(3, 7)).max(1);
        let count = self.children.unwrap_or(random.between(5, 50));
        let mut scenario = Scenario::new(self.seed).with_nodes(nodes);
        scenario.config.profile = self.timings.unwrap_or(haulout::Profile::Lan);
        scenario.config.sync_interval = self.sync_interval.unwrap_or(scenario.config.sync_interval);
        // Any node may be down when another one restarts.
        scenario.cluster.seeds = nodes;
        scenario.cluster.fanout = pick(&mut random, &[scenario.cluster.fanout, scenario.cluster.fanout, 3]);
        scenario.network.delay = self.ordinary_delay();
        scenario.network.loss = pick(&mut random, &[0.0, 0.0, 0.01]);

        let options =
            [None, None, Some((GROUP, "all")), Some((GROUP, "all")), Some((STAYS, "")), Some((NODE_WAIT, "15000"))];
        let option = pick(&mut random, &options).map(|(label, value)| (label.to_owned(), value.to_owned()));
        let args = pick(&mut random, &["connects:init", "connects:run"]).to_owned();
        let spec = SpecPlan { args, node_selector: option.into_iter().collect(), ..SpecPlan::default() };
        let start = Act::StartMany { id: "child".into(), on: "node-0".into(), count, spec: spec.clone() };
        let scenario = scenario.at(CHILDREN_AT, start);

        let node = format!("node-{}", random.below(nodes));
        let scenario = match random.below(8) {
            _ if self.seed.is_multiple_of(4) => unrelated_crashes(scenario, &mut random, nodes, spec),
            0..=2 => {
                let after = pick(&mut random, &[0, 0, 30, 1_000, 5_000, 20_000]);
                let down_for = pick(&mut random, &[10_000, 10_000, 1_000, 40_000]);
                let start = start_odd(spec, &format!("ends-process:{after} down-for:{down_for}"));
                other_ends(scenario.at(TROUBLE_AT, start), &mut self.stream("other ends"), nodes)
            }
            3 => {
                let start = start_odd(spec, pick(&mut random, &["fails:init", "fails:run"]));
                scenario.at(TROUBLE_AT, start).at(DURATION - Duration::from_secs(1), Act::terminate("odd", "node-0"))
            }
            4 | 5 => {
                let lasting = Some(round(random.duration(Range::millis(20_000, 280_000))));
                scenario.at(CHILDREN_AT / 2, Act::Lack { node, lasting })
            }
            6 => {
                let fault = pick(&mut random, &[Act::crash as fn(&str, Duration) -> Act, Act::pause]);
                repeat(scenario, &mut random, &[node], fault)
            }
            _ => {
                let half: Vec<String> = (0..nodes.div_ceil(2)).map(|number| format!("node-{number}")).collect();
                repeat(scenario, &mut random, &half, Act::crash)
            }
        };
        let mut scenario = scenario.lasting(DURATION);
        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`faulty_scenario`](Self::faulty_scenario).
    pub fn faulty_options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.faulty_scenario(), "faulty", &BTreeMap::new())
    }
}

/// Starts a child like the others, but for its arguments.
fn start_odd(spec: SpecPlan, args: &str) -> Act {
    Act::Start { id: "odd".into(), on: "node-0".into(), replicated: 0, spec: SpecPlan { args: args.into(), ..spec } }
}

/// Adds crashes that no child causes: a deploy that kills its processes, the loss of all hosts but one, or crashes of random nodes. The
/// latter may come beside a child that does end its process.
fn unrelated_crashes(mut scenario: Scenario, random: &mut Random, nodes: usize, spec: SpecPlan) -> Scenario {
    let name = |number: usize| format!("node-{number}");
    let interval = round(random.duration(Range::millis(12_000, 30_000)));
    let restart = Duration::from_secs(pick(random, &[1, 3, 10]));
    let times = (0..).map(|turn| TROUBLE_AT + interval * turn);
    match random.below(4) {
        0 => {
            for (number, at) in (0..nodes).zip(times) {
                scenario = scenario.at(at, Act::crash(&name(number), restart));
            }
        }
        1 => {
            for (number, at) in (1..nodes).zip(times) {
                scenario = scenario.at(at, Act::crash(&name(number), DURATION.saturating_sub(at)));
            }
        }
        choice => {
            let has_killer = choice == 3;
            if has_killer {
                scenario = scenario.at(TROUBLE_AT, start_odd(spec, "ends-process:1000 down-for:10000"));
            }
            // The killer is found before the other crashes begin.
            let first = if has_killer { DURATION / 3 } else { Duration::ZERO };
            for at in times.skip_while(|at| *at < first).take_while(|at| *at + interval < DURATION) {
                scenario = scenario.at(at, Act::crash(&name(random.below(nodes)), restart));
            }
        }
    }
    scenario
}

/// In half of the cases, lets up to five random nodes crash or leave, also while a child that ends its process is still being looked for.
fn other_ends(mut scenario: Scenario, random: &mut Random, nodes: usize) -> Scenario {
    let count = pick(random, &[0, 0, 0, 1, 2, 5]);
    let end = pick(random, &[Act::crash as fn(&str, Duration) -> Act, Act::leave]);
    let mut at = TROUBLE_AT;
    for _ in 0..count {
        at += round(random.duration(Range::millis(2_000, 50_000)));
        let node = format!("node-{}", random.below(nodes));
        let restart = Duration::from_secs(pick(random, &[1, 3, 10]));
        scenario = scenario.at(at, end(&node, restart));
    }
    scenario
}

/// Lets these nodes go down together, two to five times.
fn repeat(mut scenario: Scenario, random: &mut Random, nodes: &[String], fault: fn(&str, Duration) -> Act) -> Scenario {
    let mut at = TROUBLE_AT;
    for _ in 0..random.between(2, 5) {
        let lasting = round(random.duration(Range::millis(8_000, 15_000)));
        for node in nodes {
            scenario = scenario.at(at, fault(node, lasting));
        }
        at += lasting + round(random.duration(Range::millis(8_000, 30_000)));
    }
    scenario
}
