//! Actors, through a puppet that does what its requests say.

mod alarms;
mod backlogs;
mod creation;
mod delivery;
mod handlers;
pub(crate) mod monitoring;
mod outdated_copies;
pub(crate) mod puppet;
mod reads;
mod registration;
mod state;
mod stored;
mod streams;
mod unknown_fields;

use haulout::Stats;
use haulout::testing::Cluster;
use tokio::task::JoinHandle;

/// Begins a call without waiting for it.
fn begin<F: IntoFuture<IntoFuture: Send + 'static, Output: Send + 'static>>(call: F) -> JoinHandle<F::Output> {
    tokio::spawn(call.into_future())
}

/// Returns the metrics of the first node.
async fn stats(cluster: &Cluster) -> Stats {
    cluster.nodes()[0].supervisor().node().stats().await.unwrap()
}
