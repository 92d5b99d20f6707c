//! Generates a random scenario for a cluster with a store. Few ids get many commands, and leases are mostly short, so that commands race
//! and leases run out within a minute.

mod contention;
mod faults;
mod readers;
mod workload;

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::Config;

pub(super) use workload::node_selector;

use super::{Draw, number, round};
use crate::base::random::{Random, Range};
use crate::network::Link;
use crate::scenario::faults::{Family, STORE_PROFILE, named};
use crate::scenario::store::{LEASE_LABEL, STORE_LABEL};
use crate::scenario::{ClusterPlan, EndPlan, NodePlan, STORE_HOST, Scenario, Timed, span};

/// The largest drift that leases allow for.
const DRIFT_PPM_MAX: i32 = 50_000;

/// The faults that a calm seed may have. Such seeds are those in which time limits can be checked.
const CALM: [&str; 14] = [
    "crash",
    "leave",
    "join",
    "store-down",
    "store-slow",
    "store-half",
    "store-lazy",
    "drift",
    "leases",
    "no-seeds",
    "temporary",
    "conflict",
    "asks",
    "dependencies",
];

/// The faults of a seed in which nothing disturbs a child that has to leave a node without saved state.
const OUTCAST: [&str; 2] = ["store-outcast", "drift"];

/// What the parts of the generator share.
struct Setting<'a> {
    draw: &'a Draw,
    faults: BTreeMap<String, f64>,
    /// The nodes that exist from the start.
    names: Vec<String>,
    lease: Duration,
}

pub(super) fn pick<T: Clone>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len())].clone()
}

impl Setting<'_> {
    fn has(&self, fault: &str) -> bool {
        self.faults.contains_key(fault)
    }

    /// Returns the events of a fault. `make` gets the time of each occurrence.
    fn each<I: IntoIterator<Item = Timed>>(
        &self,
        fault: &str,
        mut make: impl FnMut(&mut Random, Duration) -> I,
    ) -> Vec<Timed> {
        let Some(rate) = self.faults.get(fault) else { return Vec::new() };
        let mut random = self.draw.stream(&format!("store: {fault}"));
        let mut events = Vec::new();
        for at in super::times(&mut random, *rate, self.draw.duration) {
            events.extend(make(&mut random, at));
        }
        events
    }

    fn nodes(&self) -> Vec<NodePlan> {
        let mut random = self.draw.stream("store: nodes");
        let during = Range::new(Duration::ZERO, self.draw.duration);
        let mut nodes: Vec<NodePlan> = self.names.iter().map(NodePlan::named).collect();
        if self.has("join") {
            nodes.extend(["newcomer-0", "newcomer-1"].map(NodePlan::named));
        }

        for (number, node) in nodes.iter_mut().enumerate() {
            let at = round(random.duration(during));
            let drift = pick(&mut random, &[-4, -4, -1, 0, 2, 4, 4]);
            let lease = span::format(Duration::from_secs(pick(&mut random, &[1, 2, 5, 10])));
            node.at = if number < self.names.len() { Duration::ZERO } else { at };
            node.drift_ppm = if self.has("drift") { drift * DRIFT_PPM_MAX / 4 } else { 0 };
            if self.has("leases") {
                node.labels.insert(LEASE_LABEL.into(), lease);
            }
            if self.has("store-lazy") {
                node.labels.insert(STORE_LABEL.into(), "lazy".into());
            }
        }
        nodes.sort_by_key(|node| node.at);
        nodes
    }

    /// Returns when the store is added to the running cluster.
    fn added_at(&self) -> Duration {
        if self.has("add-store") { self.draw.duration / 6 } else { Duration::ZERO }
    }

    fn cluster(&self) -> ClusterPlan {
        let mut random = self.draw.stream("store: cluster");
        let startup = if self.has("lists") { 3 } else { random.below(3) };
        ClusterPlan {
            // Nodes without the store need seeds.
            seeds: if self.has("no-seeds") && !self.has("add-store") { 0 } else { self.names.len().min(2) },
            startup,
            nodes: self.nodes(),
            ..self.draw.cluster(&self.faults)
        }
    }
}

impl Draw {
    /// Generates a scenario for a cluster with a store. It ignores `profile`, and has one scope unless `scopes` is 2.
    ///
    /// ```
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw::seeded(7).store_scenario().run().assert_passed();
    /// ```
    pub fn store_scenario(&self) -> Scenario {
        let mut random = self.stream("store: sizes");
        let count = pick(&mut random, &[1, 2, 2, 3, 3, 3, 4, 5]);
        let ids = pick(&mut random, &[2, 4, 6, 10]);
        let setting = Setting {
            draw: self,
            faults: self.store_faults(),
            names: (0..self.nodes.unwrap_or(count).max(1)).map(|number| format!("node-{number}")).collect(),
            lease: Duration::from_secs(pick(&mut random, &[1, 2, 3, 5, 10, 10])),
        };

        let mut events = faults::events(&setting);
        events.extend(workload::events(&setting, self.children.unwrap_or(ids)));
        events.extend(contention::events(&setting));
        events.extend(readers::events(&setting));
        events.retain(|timed| timed.at <= self.duration);
        events.sort_by_key(|timed| timed.at);

        let usual = Link::default().delay;
        let delay = pick(&mut random, &[usual, usual, usual, Range::millis(0, 10), Range::millis(1, 30)]);
        let joins = random.chance(0.3);
        let leaves = random.chance(0.3);
        let mut scenario = Scenario {
            duration: self.duration,
            cluster: setting.cluster(),
            config: Config { security: self.security(&setting.faults), ..self.config() },
            network: Link { delay, loss: setting.faults.get("loss").copied().unwrap_or(0.0), ..Link::default() },
            kinds: workload::kinds(),
            end: EndPlan {
                join: joins.then(|| "latecomer".into()),
                leave: if leaves { setting.names.get(2).cloned() } else { None },
                ..EndPlan::default()
            },
            events,
            ..Scenario::new(self.seed)
        };

        if self.scopes == Some(2) {
            super::scopes::add_second(self, &mut scenario);
        }
        let mut scenario = scenario.with_store(setting.lease);
        if let Some(store) = scenario.cluster.nodes.iter_mut().find(|node| node.name == STORE_HOST) {
            store.at = setting.added_at();
        }
        scenario
    }

    /// Returns every fault of this seed's [`store_scenario`](Self::store_scenario), with its number.
    pub fn store_faults(&self) -> BTreeMap<String, f64> {
        let is_calm = self.stream("store: calm").chance(0.15);
        let is_outcast = self.stream("store: only outcast").chance(0.05);
        let mut faults = BTreeMap::new();
        for &(name, odds) in STORE_PROFILE {
            let mut random = self.stream(&format!("store: whether {name}"));
            let family = named(name).map_or(Family::Child, |fault| fault.family);
            let odds = if is_outcast {
                if OUTCAST.contains(&name) { 1.0 } else { 0.0 }
            } else if is_calm {
                if CALM.contains(&name) { 0.5 } else { 0.0 }
            } else {
                odds
            };
            if random.chance(odds) {
                let number = number(name, family, random.bits(), super::Profile::Gentle);
                faults.insert(name.to_owned(), if is_calm || is_outcast { number.min(2.0) } else { number });
            }
        }
        faults.extend(self.faults.clone());
        faults.retain(|_, number| *number > 0.0);
        faults
    }
}
