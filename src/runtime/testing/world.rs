//! What surrounds the nodes of a test: time, the network, processes and the database.
//!
//! Each part has a lock of its own, because sockets and clocks must be `Send`. Only the watchdog uses one from another thread.

pub(super) mod activity;
pub(super) mod database;
pub(super) mod deliveries;
pub(super) mod journal;
pub(super) mod network;
pub(super) mod process;
pub(super) mod rng;
pub(super) mod schedule;

use std::sync::Arc;

use self::activity::Activity;
use self::deliveries::Deliveries;
use self::journal::Journal;
use self::network::Network;
use self::rng::Rng;
use self::schedule::Schedule;

/// The number of a machine. It runs one process at a time.
pub(super) type HostId = usize;

/// The host of the test's body and its clients.
pub(super) const TEST_HOST: HostId = 0;

/// What all processes of one run share.
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) schedule: Arc<Schedule>,
    pub(super) journal: Arc<Journal>,
    pub(super) network: Arc<Network>,
    pub(super) activity: Activity,
    pub(super) deliveries: Deliveries,
    /// What nodes and clients get instead of the system's random numbers.
    entropy: Rng,
}

impl World {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        let schedule = Arc::<Schedule>::default();
        let journal = Arc::new(Journal::new(schedule.clone()));
        let network = Arc::new(Network::new(Rng::new(seed, "network"), schedule.clone(), journal.clone()));
        Arc::new(World {
            seed,
            schedule,
            journal,
            network,
            activity: Activity::default(),
            deliveries: Deliveries::new(seed),
            entropy: Rng::new(seed, "entropy"),
        })
    }
}
