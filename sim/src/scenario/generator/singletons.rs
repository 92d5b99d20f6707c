//! Generates a random scenario with singletons, listers and their rows. `cluster::roles` has what each role declares.

use std::collections::BTreeMap;
use std::time::Duration;

use super::store::pick;
use super::{Draw, round};
use crate::base::random::{Random, Range};
use crate::cluster::roles::{ROLE_LABEL, ROW_PREFIX, TURNED, WEB};
use crate::scenario::{Act, Action, Scenario};

const WORKER: &str = "worker";
/// When users start the rows, on a cluster that has settled.
const STARTED_AT: Duration = Duration::from_secs(8);
const SUSPENDED_AT: Duration = Duration::from_secs(10);
const TROUBLE_AT: Duration = Duration::from_secs(15);
const DURATION: Duration = Duration::from_secs(150);

impl Draw {
    /// Generates a scenario whose nodes declare singletons and a list of rows. A quarter of the seeds have the faults of
    /// [`scenario`](Self::scenario), and a quarter those of [`store_scenario`](Self::store_scenario). The others have several roles in one
    /// scope, and a faulty host, a restart of all workers, or releases that change, add and drop singletons.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).singletons_scenario().run().assert_passed();
    /// ```
    pub fn singletons_scenario(&self) -> Scenario {
        let mut random = self.stream("singletons");
        let mut scenario = match self.seed % 4 {
            0 => with_roles(self.scenario(), |_| WORKER),
            1 => with_roles(self.store_scenario(), |_| WORKER),
            _ => self.scenario_with_roles(&mut random),
        };

        let on = scenario.nodes()[0].name.clone();
        let rows = random.between(1, 6);
        for number in 0..rows {
            let start = Act::start(&format!("worker-rows/{number}"), &format!("{ROW_PREFIX}worker-rows"), &on);
            scenario = scenario.at(STARTED_AT, start);
        }
        for id in ["worker-job", "worker-rows", "worker-rows/0"] {
            if random.chance(0.3) {
                scenario = scenario.at(SUSPENDED_AT, Action::Suspend { id: id.into(), on: on.clone() }.into());
            }
        }
        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`singletons_scenario`](Self::singletons_scenario).
    pub fn singletons_options(&self) -> Vec<(String, String)> {
        Draw::options_of(&self.singletons_scenario(), "singletons", &BTreeMap::new())
    }

    fn scenario_with_roles(&self, random: &mut Random) -> Scenario {
        let nodes = self.nodes.unwrap_or(random.between(2, 6)).max(1);
        let workers = random.between(1, nodes);
        let others = pick(random, &[WEB, "second"]);
        let mut scenario = Scenario::new(self.seed).with_nodes(nodes).lasting(DURATION);
        scenario.config.profile = self.timings.unwrap_or(haulout::Profile::Lan);
        // Any node may be down when another one restarts.
        scenario.cluster.seeds = nodes;
        scenario.network.delay = self.ordinary_delay();
        let mut scenario = with_roles(scenario, |number| if number < workers { WORKER } else { others });

        let end = pick(random, &[Act::leave as fn(&str, Duration) -> Act, Act::leave, Act::crash]);
        match random.below(4) {
            0 => {
                let node = format!("node-{}", random.below(workers));
                scenario.at(Duration::ZERO, Act::Lack { node, lasting: Some(DURATION - TROUBLE_AT) })
            }
            // One node stays, because the others would lose the children without a store.
            1 if workers < nodes => {
                let away = round(random.duration(Range::millis(1_000, 60_000)));
                for number in 0..workers {
                    scenario = scenario.at(TROUBLE_AT, end(&format!("node-{number}"), away));
                }
                scenario
            }
            _ => deploy(scenario.at(STARTED_AT, Act::start("worker-turned", TURNED, "node-0")), random, nodes, end),
        }
    }
}

/// Gives each node the role for its number.
fn with_roles<'a>(mut scenario: Scenario, role_of: impl Fn(usize) -> &'a str) -> Scenario {
    let mut nodes = scenario.nodes();
    for (number, node) in nodes.iter_mut().enumerate() {
        node.labels.insert(ROLE_LABEL.into(), role_of(number).into());
    }
    nodes.extend(scenario.store_host().cloned());
    scenario.cluster.count = 0;
    scenario.cluster.nodes = nodes;
    scenario
}

/// Restarts all nodes in turn with another release, once or twice. The second release may be a rollback.
fn deploy(mut scenario: Scenario, random: &mut Random, nodes: usize, end: fn(&str, Duration) -> Act) -> Scenario {
    let mut at = TROUBLE_AT;
    for turn in 0..random.between(1, 2) {
        let version = if turn == 0 { random.between(1, 2) } else { random.below(4) };
        scenario = scenario.at(at, Act::List { version });
        for number in 0..nodes {
            at += round(random.duration(Range::millis(5_000, 9_000)));
            scenario = scenario.at(at, end(&format!("node-{number}"), Duration::from_secs(1)));
        }
        at += Duration::from_secs(10);
    }
    scenario
}
