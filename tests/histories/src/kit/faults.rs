//! Random faults in the test kit. Each group of faults follows a schedule of its own, so faults of different groups overlap.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use haulout::testing::{Cluster, TestNode};
use haulout::{BoxError, Client};

use super::{node_names, service};
use crate::history::Phase;
use crate::rng::Rng;
use crate::workload::{self, Recorder};

/// For how long faults are injected.
const DURATION: Duration = Duration::from_secs(70);

/// The length of the partition that ends the faults. The next write stops an outdated copy, so only the last partition can leave one.
const LAST_PARTITION: Duration = Duration::from_secs(8);

/// The upper bounds of a fault's length: unnoticed, around failure detection, around the lease, and far beyond it.
const LENGTHS_MS: [u64; 4] = [800, 4_000, 12_000, 30_000];

/// The upper bounds of the pause between two faults of a group. Each group picks one.
const PAUSES_MS: [u64; 3] = [1_000, 6_000, 20_000];

/// The delays of a slow store.
const DELAYS_MS: [u64; 4] = [50, 300, 1_500, 4_000];

/// No more nodes join a cluster of this size.
const NODES_MAX: usize = 6;

/// How often stopped nodes are restarted at the end, a second apart, before the run fails.
const RESTARTS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub(crate) enum Fault {
    Pause,
    Crash,
    PowerOff,
    /// A node leaves, and starts again.
    Restart,
    Deploy,
    /// A new node joins.
    Join,
    CrashAll,
    Partition,
    /// The store is down, slow, or cut off from one node.
    Store,
    /// An operator moves, restarts or suspends an actor, or drains a node.
    Operator,
    /// The kit's own `chaos`, which also has faults at saves and deliveries. It replaces all other faults except the operator.
    Chaos,
}

const OF_NODES: &[Fault] =
    &[Fault::Pause, Fault::Crash, Fault::PowerOff, Fault::Restart, Fault::Deploy, Fault::Join, Fault::CrashAll];

/// Pauses also have a group of their own, so that they meet the other faults of nodes.
const GROUPS: [&[Fault]; 5] = [OF_NODES, &[Fault::Pause], &[Fault::Partition], &[Fault::Store], &[Fault::Operator]];

/// Injects the `wanted` faults, or without any those that the seed chooses. Returns when all are repaired, in the phase `CatchingUp`.
///
/// # Errors
/// If a node does not start again.
pub(super) async fn inject_and_repair(
    cluster: &Cluster,
    operator: &Client,
    recorder: &Arc<Recorder>,
    wanted: &[Fault],
) -> Result<(), BoxError> {
    let mut chosen = if wanted.is_empty() { choose(recorder.seed) } else { wanted.to_vec() };
    let has_chaos = chosen.contains(&Fault::Chaos);
    if has_chaos {
        chosen.retain(|fault| *fault == Fault::Operator);
    }
    let injector = Injector { cluster, operator, recorder, chosen, until: cluster.elapsed() + DURATION };

    let chaos = async {
        if has_chaos {
            recorder.note("chaos begins; --events shows its faults");
            cluster.chaos(DURATION).await;
        }
    };
    let groups = join_all(GROUPS.into_iter().map(|group| injector.run_group(group)));
    tokio::join!(chaos, groups, injector.end_on_time());
    restart_stopped(cluster).await?;
    recorder.note("all faults are repaired");
    Ok(())
}

/// Each seed leaves some faults out, because one fault often hides what another has done.
fn choose(seed: u64) -> Vec<Fault> {
    let mut rng = Rng::new(seed, "choice of faults");
    let mut chosen = Vec::new();
    for &fault in OF_NODES.iter().chain(&[Fault::Store, Fault::Operator]) {
        if rng.percent(50) {
            chosen.push(fault);
        }
    }
    if rng.percent(67) {
        chosen.push(Fault::Partition);
    }
    if rng.percent(25) {
        chosen.push(Fault::Chaos);
    }
    chosen
}

async fn restart_stopped(cluster: &Cluster) -> Result<(), BoxError> {
    for _ in 1..RESTARTS_MAX {
        let restarted = cluster.restart_stopped().await;
        if restarted.is_ok() {
            return Ok(());
        }
        cluster.advance(Duration::from_secs(1)).await;
    }
    cluster.restart_stopped().await
}

struct Injector<'a> {
    cluster: &'a Cluster,
    operator: &'a Client,
    recorder: &'a Arc<Recorder>,
    chosen: Vec<Fault>,
    /// When the faults end, by the cluster's clock.
    until: Duration,
}

impl Injector<'_> {
    fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.cluster.elapsed())
    }

    /// Waits for this long, or until the faults end.
    async fn wait(&self, length: Duration) {
        self.cluster.advance(length.min(self.time_left())).await;
    }

    /// Ends the writes and the faults together, so that no later commit hides an outdated copy. A group can't do that, because it may be
    /// waiting for a node that another group's fault holds up.
    async fn end_on_time(&self) {
        self.wait(DURATION - LAST_PARTITION).await;
        if self.chosen.contains(&Fault::Partition) {
            let mut rng = Rng::new(self.recorder.seed, "last partition");
            self.partition(LAST_PARTITION, &mut rng);
        }
        self.wait(LAST_PARTITION).await;
        self.recorder.set_phase(Phase::CatchingUp);
        self.cluster.heal();
        self.cluster.store().up();
        for node in self.cluster.nodes() {
            node.resume();
        }
    }

    /// Injects the chosen faults of a group, one after the other.
    async fn run_group(&self, group: &[Fault]) {
        let faults: Vec<Fault> = group.iter().copied().filter(|fault| self.chosen.contains(fault)).collect();
        if faults.is_empty() {
            return;
        }
        let mut rng = Rng::new(self.recorder.seed, &format!("{group:?}"));
        let pause_max = Duration::from_millis(rng.pick(&PAUSES_MS));
        loop {
            self.wait(rng.duration(pause_max)).await;
            if self.time_left().is_zero() {
                return;
            }
            let fault = rng.pick(&faults);
            self.inject(fault, &mut rng).await;
        }
    }

    /// Injects a fault and repairs it. Starts and leaves may fail because of other faults.
    async fn inject(&self, fault: Fault, rng: &mut Rng) {
        let cluster = self.cluster;
        let node = rng.pick(&cluster.nodes());
        let name = node.name();
        let length_max = Duration::from_millis(rng.pick(&LENGTHS_MS));
        let length = rng.duration(length_max);
        match fault {
            Fault::Pause => {
                self.recorder.note(format!("pause {name} for {length:?}"));
                node.pause();
            }
            Fault::Crash => {
                self.recorder.note(format!("crash {name} for {length:?}"));
                node.crash();
            }
            Fault::PowerOff => {
                self.recorder.note(format!("power off {name} for {length:?}"));
                node.power_off();
            }
            Fault::Restart => {
                self.recorder.note(format!("stop {name} for {length:?}"));
                let _ = node.leave().await;
            }
            Fault::Deploy => {
                self.recorder.note("deploy");
                let _ = cluster.deploy(service(self.recorder)).await;
            }
            Fault::Join if cluster.nodes().len() >= NODES_MAX => {}
            Fault::Join => {
                self.recorder.note("add a node");
                let _ = cluster.start(1, service(self.recorder)).await;
            }
            Fault::CrashAll => {
                self.recorder.note(format!("crash all nodes for {length:?}"));
                cluster.crash_all();
            }
            Fault::Partition => self.partition(length, rng),
            Fault::Store => self.break_store(&node, length, rng),
            Fault::Operator => {
                workload::run_command(self.operator, &node_names(cluster), self.recorder, rng).await;
                return;
            }
            Fault::Chaos => unreachable!("chaos is in no group"),
        }

        self.wait(length).await;
        match fault {
            Fault::Pause => node.resume(),
            Fault::Partition => cluster.heal(),
            Fault::Store => cluster.store().up(),
            _ => {
                let _ = cluster.restart_stopped().await;
            }
        }
    }

    /// Splits the cluster into two sides, or sometimes three.
    fn partition(&self, length: Duration, rng: &mut Rng) {
        for _ in 0..rng.pick(&[1, 1, 2]) {
            let mut side = self.cluster.nodes();
            rng.shuffle(&mut side);
            side.truncate(rng.pick(&[1, 1, 2]));
            let names: Vec<&str> = side.iter().map(TestNode::name).collect();
            self.recorder.note(format!("cut off {} for {length:?}", names.join(" and ")));
            self.cluster.partition(&side);
        }
    }

    fn break_store(&self, node: &TestNode, length: Duration, rng: &mut Rng) {
        let store = self.cluster.store();
        if rng.one_in(3) {
            self.recorder.note(format!("stop the store for {length:?}"));
            store.down();
        } else if rng.one_in(2) {
            let delay = Duration::from_millis(rng.pick(&DELAYS_MS));
            self.recorder.note(format!("delay the store by {delay:?} for {length:?}"));
            store.slow(delay);
        } else {
            self.recorder.note(format!("cut the store off from {} for {length:?}", node.name()));
            store.cut_off(node);
        }
    }
}
