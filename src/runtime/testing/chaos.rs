//! Random faults. Those of nodes, saves, the network, the store and deliveries follow schedules of their own, so they overlap.

use std::time::Duration;

use super::cluster::Cluster;
use super::node::TestNode;
use super::world::database::SaveFault;
use super::world::rng::Rng;
use super::world::schedule::millis;
use crate::runtime::rpc::Request;
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The upper bounds of a fault's length in milliseconds: unnoticed, around failure detection, and beyond the default lease.
const LENGTHS: [u64; 3] = [500, 5_000, 16_000];

/// The upper bound of the time for which deliveries fail. It is long, because a bug shows only if the right one fails.
const DELIVERIES_LENGTH: u64 = 60_000;

/// The upper bounds of the pause between two faults of one group. Each seed picks one.
const PAUSES: [u64; 3] = [3_000, 10_000, 25_000];

/// How often the nodes are restarted at the end, a second apart, before one counts as broken.
const RESTARTS_MAX: u32 = 60;

/// How long the nodes get at the end to find each other, take over locks and stop duplicates.
const RECOVERY: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
enum Fault {
    Crash,
    PowerOff,
    Pause,
    Leave,
    Deploy,
    CrashAll,
    LeaveAll,
    Save(SaveFault),
    Partition,
    StoreDown,
    StoreSlow,
    StoreCutOff,
    Deliveries,
}

impl Cluster {
    /// Fails the next delivery of a durable message or an alarm with the request `R` to this child, before its handler sees it. It comes
    /// again after its backoff, a second at first, and later messages overtake it meanwhile. Call it twice to fail two deliveries.
    ///
    /// Such a failure is not among the [`failures`](Self::failures).
    ///
    /// # Panics
    /// If the id is empty or longer than 255 bytes.
    ///
    /// # Example
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Reserve {}
    /// # impl haulout::Request for Reserve { const NAME: &'static str = "reserve"; type Reply = (); }
    /// # fn example(cluster: haulout::testing::Cluster) {
    /// // The release that follows will arrive first.
    /// cluster.fail_next_delivery::<Reserve>("stock/apples");
    /// # }
    /// ```
    #[doc(alias = "reorder")]
    pub fn fail_next_delivery<R: Request>(&self, to: impl AsRef<[u8]>) {
        let to = ChildId::new(to).expect("an id has 1 to 255 bytes");
        self.note(format_args!("the next delivery of {} to {to} will fail", R::NAME));
        lock(&self.world().deliveries.armed).push((to, R::NAME.into()));
    }

    /// Injects faults that the seed decides for `duration`. Then it repairs all faults, restarts all stopped nodes, and gives them 15 s
    /// to recover. If the future is dropped before that, the current faults stay.
    ///
    /// It draws crashes, power loss, pauses, leaves, restarts, partitions, and deploys that replace each node by a new one with the same
    /// service. If a node uses the store, it also draws full stops and all faults of [`TestStore`](super::TestStore). A fault lasts up to
    /// 16 s, and faults overlap, so expect calls to fail meanwhile. Each seed leaves some kinds out, so that there are calm runs too.
    ///
    /// About half of the seeds also [fail deliveries](Self::fail_next_delivery) of durable messages and alarms, so that later ones overtake
    /// them.
    ///
    /// If a scope has turned the [quarantine](crate::manual::failures) on, a child that is hit by several crashes may be held meanwhile.
    /// The repair releases every such child.
    ///
    /// # Panics
    /// If the cluster has no nodes, or if a node still can't start a minute after the faults have ended.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// # async fn make_deposits() -> u64 { 0 }
    /// # async fn example(cluster: haulout::testing::Cluster) {
    /// let ((), acknowledged) = tokio::join!(cluster.chaos(Duration::from_mins(1)), make_deposits());
    /// # }
    /// ```
    pub async fn chaos(&self, duration: Duration) {
        use Fault::*;
        assert!(!self.nodes().is_empty(), "chaos needs nodes: call start first");
        let seed = self.random(0..u64::MAX);
        let until = self.world().schedule.now() + millis(duration);
        let group = |name| Group { cluster: self, rng: Rng::new(seed, name), until };
        let with_store = |faults: &'static [Fault]| if self.store().database.is_used() { faults } else { &[] };
        let of_nodes = [&[Crash, PowerOff, Pause, Leave, Deploy], with_store(&[CrashAll, LeaveAll])].concat();
        let of_saves = &[Save(SaveFault::CrashBefore), Save(SaveFault::CrashAfter), Save(SaveFault::LoseAnswer)];

        // A node may be waiting for the end of a fault that the test has injected.
        let repair = async {
            self.advance(duration).await;
            self.heal();
            self.store().up();
            for node in &self.nodes() {
                node.resume();
            }
        };
        tokio::join!(
            group("nodes").run(&of_nodes),
            group("saves").run(with_store(of_saves)),
            group("network").run(&[Partition]),
            group("store").run(with_store(&[StoreDown, StoreSlow, StoreCutOff])),
            group("deliveries").run(with_store(&[Deliveries])),
            repair,
        );

        for attempt in 1.. {
            let Err(error) = self.restart_stopped().await else { break };
            assert!(attempt < RESTARTS_MAX, "after chaos, {error}");
            self.advance(Duration::from_secs(1)).await;
        }
        self.recover().await;
        self.note("chaos has ended");
    }

    /// Gives the nodes their time to recover, and takes the blame for the crashes off the children.
    ///
    /// The nodes can't tell injected crashes from those that a child causes, and would hold a harmless child back for minutes. Its
    /// suspicion is cleared each second, because a crash may be noticed late, or a report may still be on its way.
    async fn recover(&self) {
        for _ in 0..RECOVERY.as_secs() {
            for supervisor in self.nodes().iter().filter_map(TestNode::try_supervisor) {
                supervisor.node().dispatcher().clear_suspects();
            }
            self.advance(Duration::from_secs(1)).await;
        }
    }
}

/// Injects faults one after the other.
struct Group<'a> {
    cluster: &'a Cluster,
    rng: Rng,
    until: u64,
}

impl Group<'_> {
    async fn run(self, all: &[Fault]) {
        let mut faults = Vec::new();
        for fault in all {
            if self.rng.within(0..2) == 0 {
                faults.push(*fault);
            }
        }

        // A short chaos has faults too.
        let pause_max = self.time_left().min(*self.rng.pick(&PAUSES));
        while !faults.is_empty() && self.wait(pause_max).await {
            self.inject(*self.rng.pick(&faults)).await;
        }
    }

    fn time_left(&self) -> u64 {
        self.until.saturating_sub(self.cluster.world().schedule.now())
    }

    /// Waits for a random time. Returns whether the chaos goes on.
    async fn wait(&self, max: u64) -> bool {
        let length = self.rng.within(1..max + 2).min(self.time_left());
        self.cluster.world().schedule.sleep(length).await;
        self.time_left() > 0
    }

    /// Injects a fault and repairs it. Starts and leaves may fail because of other faults, which the report shows.
    async fn inject(&self, fault: Fault) {
        let cluster = self.cluster;
        let store = self.cluster.store();
        let nodes = self.cluster.nodes();
        let node = self.rng.pick(&nodes);
        match fault {
            Fault::Crash => node.crash(),
            Fault::PowerOff => node.power_off(),
            Fault::Pause => node.pause(),
            Fault::Leave => {
                let _ = node.leave().await;
            }
            Fault::Deploy => self.deploy(&nodes).await,
            Fault::CrashAll => cluster.crash_all(),
            Fault::LeaveAll => {
                let _ = cluster.leave_all().await;
            }
            Fault::Save(fault) => store.arm(fault, None),
            Fault::Partition => {
                let size = self.rng.within(0..(nodes.len() as u64 / 2).max(1)) as usize + 1;
                cluster.partition(nodes.iter().cycle().skip_while(|other| *other != node).take(size));
            }
            Fault::StoreDown => store.down(),
            Fault::StoreSlow => store.slow(Duration::from_millis(*self.rng.pick(&[50, 300, 1_500, 4_000]))),
            Fault::StoreCutOff => store.cut_off(node),
            Fault::Deliveries => *lock(&cluster.world().deliveries.odds) = *self.rng.pick(&[2, 3, 10]),
        }

        let length_max = match fault {
            Fault::Deliveries => DELIVERIES_LENGTH,
            _ => *self.rng.pick(&LENGTHS),
        };
        self.wait(length_max).await;

        match fault {
            Fault::Pause => node.resume(),
            Fault::Partition => cluster.heal(),
            Fault::Deliveries => *lock(&cluster.world().deliveries.odds) = 0,
            Fault::StoreDown | Fault::StoreSlow | Fault::StoreCutOff => store.up(),
            Fault::Save(_) => {
                store.disarm_untargeted();
                for node in &cluster.nodes() {
                    node.start_if_stopped();
                }
            }
            // Without a store, the next fault must wait until this node knows the children.
            _ => {
                let _ = cluster.restart_stopped().await;
            }
        }
    }

    async fn deploy(&self, nodes: &[TestNode]) {
        self.cluster.note("a deploy begins");
        for old in nodes {
            if self.time_left() == 0 {
                break;
            }
            let _ = self.cluster.add(old.service.clone()).ready().await;
            self.cluster.remove(old);
            let _ = old.leave().await;
            self.wait(LENGTHS[1]).await;
        }
    }
}
