//! Random runs with on-demand children and streams, and the rate of first calls.
//!
//! These children start and end without a command, so the scenario's model of the desired state does not apply. The runs have their own
//! generator, and are checked by the invariants that need no such model and by those in `checks`.

mod checks;
mod rate;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use haulout::proto::{Fanout, Rules, Time};
use haulout::{ChildSpec, Config, Profile};

pub use checks::INVARIANTS;
pub use rate::{FirstCalls, first_calls};

use crate::base::random::{Random, Range};
use crate::base::trace::TraceText;
use crate::cluster::StreamPlan;
use crate::{Cluster, Link, NodeIdx, NodeState, Options, Passage, Plan, SAVES, STORE, StorePath, Violation};

/// How long calls and faults go on.
const BUSY: Duration = Duration::from_secs(30);
/// The time after that in which everything must have ended.
const QUIET: Duration = Duration::from_secs(90);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What happens to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Faults {
    /// Nothing.
    None,
    /// Nodes leave and return, one at a time.
    Deploy,
    /// Also crashes, pauses, partitions, broken connections and outages of the store.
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
}

impl Setup {
    fn generate(random: &mut Random) -> Self {
        let faults = [Faults::None, Faults::Deploy, Faults::All, Faults::All][random.below(4)];
        let (has_store, has_streams) = (random.chance(0.4), random.chance(0.5));
        Setup {
            nodes: random.between(2, 6),
            ids: [3, 12, 60][random.below(3)],
            faults,
            loss: [0.0, 0.0, 0.02][random.below(3)],
            has_store,
            is_exclusive: has_store && random.chance(0.3),
            is_large: random.chance(0.15),
            args_bytes: [0, 0, 3_000][random.below(3)],
            idle_timeout: Duration::from_micros([100, 20_000, 200_000, 2_000_000][random.below(4)]),
            max: random.chance(0.3).then(|| random.between(1, 5)),
            has_streams,
        }
    }
}

/// A finished run.
#[non_exhaustive]
pub struct Ran {
    /// Its settings.
    pub setup: Setup,
    /// The final cluster, with its journal, calls and subscriptions.
    pub cluster: Cluster,
    /// The first violation of each invariant.
    pub violations: Vec<Violation>,
}

/// The state of a run.
struct Driver {
    setup: Setup,
    cluster: Cluster,
    random: Random,
    /// The node that is leaving or has left, and takes no new calls.
    leaver: Option<NodeIdx>,
    /// From when to when the store was down.
    outages: Vec<(Time, Time)>,
}

/// Runs a seed with these rules disabled, and checks the invariants.
pub fn run(seed: u64, without: Rules, trace: TraceText) -> Ran {
    let mut random = Random::stream(seed, "on demand");
    let setup = Setup::generate(&mut random);
    let options = Options {
        config: Config { profile: Profile::Lan, ..Config::default() },
        link: Link { loss: setup.loss, ..Link::default() },
        fanout: if setup.is_large { Fanout::at_most(1) } else { Fanout::default() },
        sabotage: without,
        trace,
        ..Options::seeded(seed)
    };
    let mut driver = Driver { setup, cluster: Cluster::new(options), random, leaver: None, outages: Vec::new() };
    let violations = match catch_unwind(AssertUnwindSafe(|| driver.play())) {
        Ok(()) => checks::violations(&mut driver),
        Err(_) => vec![Violation::safety("no-panic", driver.cluster.now(), "a node or the simulator has panicked")],
    };
    Ran { setup: driver.setup, cluster: driver.cluster, violations }
}

impl Driver {
    fn play(&mut self) {
        let cluster = &mut self.cluster;
        cluster.let_children_reply();
        cluster.set_reply_bytes(0);
        cluster.set_idle_timeout(Some(self.setup.idle_timeout));
        cluster.set_on_demand_max(self.setup.max);
        cluster.use_store(self.setup.has_store.then_some(STORE));
        cluster.children().plan(Plan {
            start_delay: Range::millis(0, 5),
            stop_delay: Range::millis(0, 20),
            ..Plan::default()
        });
        (0..self.setup.nodes).for_each(|number| _ = cluster.add_node(&format!("node-{number}")));
        cluster.converge(QUIET);
        let until = cluster.now() + BUSY;
        while self.cluster.now() < until {
            self.call_for(Range::millis(0, 3_000));
            match self.setup.faults {
                Faults::None => {}
                Faults::Deploy => self.deploy(),
                Faults::All => self.fault(),
            }
        }
        self.cluster.run_for(QUIET);
    }

    /// Makes calls for a while: single ones, bursts through one node, and races of all nodes.
    fn call_for(&mut self, duration: Range) {
        let until = self.cluster.now() + self.random.duration(duration);
        while self.cluster.now() < until {
            let (id, mut callers) = (self.random.below(self.setup.ids), self.cluster.up());
            callers.retain(|node| Some(*node) != self.leaver);
            if let Some(&node) = self.random.pick(&callers).filter(|_| self.random.chance(0.7)) {
                callers = vec![node; if self.random.chance(0.2) { 5 } else { 1 }];
            }
            for node in callers {
                self.call(node, id);
                self.cluster.run_for(self.random.duration(Range::new(Duration::ZERO, Duration::from_micros(600))));
            }
            self.cluster.run_for(self.random.duration(Range::millis(0, 150)));
        }
    }

    fn call(&mut self, node: NodeIdx, id: usize) {
        let args = format!("{SAVES} {node} {}", " ".repeat(self.setup.args_bytes));
        let spec = ChildSpec::raw(format!("child-{id}"), "kind", args);
        let spec = spec.and_then(|spec| if self.setup.is_exclusive { spec.exclusive() } else { Ok(spec) });
        let (spec, random) = (spec.expect("a spec"), &mut self.random);
        if self.setup.has_streams && random.chance(0.05) {
            let plan = StreamPlan {
                items: random.below(60),
                large_bytes: [0, 0, 50_000][random.below(3)],
                is_finished: random.chance(0.5),
                pause: Duration::from_millis([0, 0, 50][random.below(3)]),
                lifetime: random.duration(Range::millis(0, 12_000)),
            };
            self.cluster.subscribe(node, spec, CALL_TIMEOUT, plan);
        } else {
            self.cluster.ask_on_demand(node, spec, CALL_TIMEOUT);
        }
    }

    fn any_node(&mut self) -> NodeIdx {
        NodeIdx(self.random.below(self.setup.nodes))
    }

    /// Replaces a node as a service does: it finishes its own calls before it leaves, and makes new ones when it is ready.
    fn deploy(&mut self) {
        let node = self.any_node();
        self.leaver = Some(node);
        self.call_while(|cluster| cluster.call_state_len(node)[0] > 0);
        let _ = self.cluster.leave(node);
        self.call_while(|cluster| cluster.state(node) == NodeState::Up);
        self.cluster.crash(node);
        self.cluster.restart(node);
        self.call_while(|cluster| {
            cluster.members(node).iter().filter(|member| member.settled).count() < cluster.up().len()
        });
        self.leaver = None;
    }

    fn call_while(&mut self, holds: impl Fn(&Cluster) -> bool) {
        let until = self.cluster.now() + QUIET;
        while holds(&self.cluster) && self.cluster.now() < until {
            self.call_for(Range::millis(1, 1));
        }
    }

    fn fault(&mut self) {
        let (node, other, lasting) = (self.any_node(), self.any_node(), Range::millis(0, 8_000));
        match self.random.below(6) {
            0 => self.deploy(),
            1 => {
                self.cluster.crash(node);
                self.call_for(lasting);
                self.cluster.restart(node);
            }
            2 => {
                self.cluster.pause(node);
                self.call_for(lasting);
                self.cluster.resume(node);
            }
            3 => {
                self.cluster.split(&[node]);
                self.call_for(lasting);
                self.cluster.heal();
            }
            4 if self.setup.has_store => {
                let from = self.cluster.now();
                self.set_store_paths(StorePath::with(Passage::Cut, Passage::Open));
                self.call_for(lasting);
                self.set_store_paths(StorePath::default());
                self.outages.push((from, self.cluster.now()));
            }
            _ => self.cluster.reset_streams(node, other),
        }
    }

    fn set_store_paths(&mut self, path: StorePath) {
        self.cluster.nodes().for_each(|node| self.cluster.set_store_path(node, path));
    }
}
