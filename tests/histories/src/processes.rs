//! Runs the workload on 3 to 5 real nodes, two clients and PostgreSQL.
//!
//! The seed decides the faults and their lengths, but not how they meet the operations, so a run does not repeat exactly. The directory of
//! a run that fails is therefore kept, with its events and logs.

mod cluster;
mod database;
mod directory;
mod faults;
mod member;
mod namespaces;
mod network;
mod tools;

use std::path::Path;
use std::time::Duration;

use haulout::BoxError;
use tokio::time::sleep;

pub(crate) use directory::Directory;
pub(crate) use member::{MemberOptions, run_member};
pub(crate) use namespaces::{enter_namespaces, probe_namespaces};

use crate::history::Phase;
use crate::rng::Rng;
use crate::workload::{CALM, CATCH_UP, Recorder};
use cluster::Cluster;
use database::Database;
use network::Network;

/// Runs one seed, and leaves its events in the directory. Call it only inside the [namespaces](enter_namespaces).
///
/// # Errors
/// If the run has not ended well: a fault could not be injected, or a process has panicked, hung or ended by itself.
pub(crate) async fn run(seed: u64, duration: Duration, path: &Path) -> Result<(), BoxError> {
    let directory = Directory::create(path)?;
    let recorder = Recorder::new(seed, None, 0, directory.journal(0)?);
    let node_count = Rng::new(seed, "nodes").pick(&[3, 4, 5]);
    let network = Network::create(node_count).await?;
    let mut database = Database::create(&directory).await?;
    let cluster = Cluster::start(seed, node_count, &directory).await?;

    let injector =
        faults::Injector { cluster: &cluster, network: &network, directory: &directory, recorder: &recorder };
    injector.inject_and_repair(&mut database, duration).await?;
    sleep(CATCH_UP).await;
    directory.set_phase(Phase::Calm)?;
    sleep(CALM).await;
    directory.set_phase(Phase::Final)?;
    cluster.await_final_reads().await?;

    match directory.find_panic()? {
        Some(line) => Err(line.into()),
        None => Ok(()),
    }
}
