//! Generates a random scenario with children of unequal loads, on nodes that balance. Loads and members change in its first ten minutes,
//! and the rest is quiet, because a moved child rests for as long. Loads that depend on the node or on the age of the run change with
//! each move, so in such a scenario the quiet time begins only when that dependence ends.

use std::collections::BTreeMap;
use std::time::Duration;

use super::store::pick;
use super::workload::{GROUP, NODE_WAIT, STAYS};
use super::{Draw, round};
use crate::base::random::{Random, Range};
use crate::cluster::BALANCE_LABEL;
use crate::scenario::{Act, Action, How, NodePlan, Scenario, SpecPlan};

const CHILDREN_AT: Duration = Duration::from_secs(8);
/// When loads and members change.
const CHANGES: Range = Range::millis(60_000, 600_000);
/// After the last change and its moves, an old load that never shows counts for 15 minutes. Its end can make a node too busy, which then
/// waits 4 minutes before it moves children.
const DURATION: Duration = Duration::from_mins(32);

impl Draw {
    /// Generates a scenario in which nodes balance children whose loads change, while members crash, leave, join and are cut off. It ignores
    /// `duration`, `profile`, `scopes` and `faults`.
    ///
    /// ```no_run
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).balance_scenario().run().assert_passed();
    /// ```
    pub fn balance_scenario(&self) -> Scenario {
        let mut random = self.stream("balance");
        let count = self.nodes.unwrap_or(random.between(3, 6)).max(2);
        let children = self.children.unwrap_or(count * random.between(5, 15));
        let mut scenario = Scenario::new(self.seed);
        scenario.config.profile = self.timings.unwrap_or(haulout::Profile::Lan);
        scenario.cluster.seeds = count;
        scenario.cluster.fanout = pick(&mut random, &[scenario.cluster.fanout, scenario.cluster.fanout, 3]);
        scenario.network.delay = self.ordinary_delay();
        scenario.network.loss = pick(&mut random, &[0.0, 0.0, 0.01]);
        let names = Vec::from_iter((0..count).map(|number| format!("node-{number}")));
        for name in &names {
            let mut node = NodePlan::named(name);
            node.labels.insert(BALANCE_LABEL.into(), "0".into());
            node.weight = pick(&mut random, &[100, 100, 100, 200]);
            scenario.cluster.nodes.push(node);
        }
        // The last one may join late.
        if count > 2 && random.chance(0.3) {
            scenario.cluster.nodes[count - 1].at = time(&mut random);
        }

        let usual = pick(&mut random, &[None, None, Some((GROUP, "all"))]);
        for number in 0..children {
            let id = format!("child-{number}");
            let bound = pick(&mut random, &[(STAYS, ""), (NODE_WAIT, "15000")]);
            let option = if random.chance(0.15) { Some(bound) } else { usual };
            let node_selector = option.map(|(label, value)| (label.to_owned(), value.to_owned())).into_iter().collect();
            let spec = SpecPlan { node_selector, ..SpecPlan::default() };
            scenario =
                scenario.at(CHILDREN_AT, Act::Start { id: id.clone(), on: names[0].clone(), replicated: 0, spec });
            scenario = scenario.at(CHILDREN_AT, Action::Load { id: id.clone(), load: load(&mut random) }.into());
            if random.chance(0.5) {
                scenario =
                    scenario.at(time(&mut random), Action::Load { id: id.clone(), load: load(&mut random) }.into());
            }
            if random.chance(0.03) {
                let to = Some(pick(&mut random, &names));
                scenario = scenario.at(time(&mut random), Action::Move { id, on: names[0].clone(), to }.into());
            }
        }

        let at = time(&mut random);
        let node = &names[1];
        let lasting = round(random.duration(Range::millis(5_000, 60_000)));
        let others = Vec::from_iter(names.iter().filter(|name| *name != node).map(String::as_str));
        let mut scenario = match random.below(6) {
            0 => scenario.at(at, Act::crash(node, lasting)),
            1 => scenario.at(at, Act::leave(node, lasting)),
            2 => scenario.at(at, Act::split(&[&[node], &others], lasting)),
            3 => scenario.at(
                at,
                Act::Rolling { how: How::Leave, every: Duration::from_secs(15), lasting: Duration::from_secs(3) },
            ),
            _ => scenario,
        }
        .lasting(DURATION);
        if random.chance(0.4) {
            scenario = with_scaled_loads(scenario, &mut random, &names[0]);
        }
        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`balance_scenario`](Self::balance_scenario).
    pub fn balance_options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.balance_scenario(), "balance", &BTreeMap::new())
    }
}

fn time(random: &mut Random) -> Duration {
    round(random.duration(CHANGES))
}

/// Returns a load from 1 to 256, mostly a small one.
fn load(random: &mut Random) -> f64 {
    f64::from(1 << random.below(9).min(random.below(12)))
}

/// Adds a node that stalls or is slow, or runs that warm up or catch up, for the whole usual duration.
fn with_scaled_loads(scenario: Scenario, random: &mut Random, node: &str) -> Scenario {
    let (factor, on, younger_than) = if random.chance(0.5) {
        (pick(random, &[0.0, 0.0, 0.3, 2.0]), Some(node.to_owned()), None)
    } else {
        (pick(random, &[0.1, 5.0]), None, Some(time(random)))
    };
    scenario
        .at(CHILDREN_AT, Action::ScaleLoads { factor, on: on.clone(), younger_than }.into())
        .at(DURATION, Action::ScaleLoads { factor: 1.0, on, younger_than }.into())
        .lasting(2 * DURATION - CHANGES.max)
}
