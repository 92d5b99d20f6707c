//! Tests your children through crashes, partitions and deploys, in virtual time. Needs the feature `testing`.
//!
//! Real nodes run your real children on the test's thread. Only clocks, sockets, threads, random numbers and the database are replaced.
//! Start with [`seeds`]. [`Cluster`], [`TestNode`] and [`TestStore`] have the faults. [`manual::testing`](crate::manual::testing) builds a test step by step, and
//! lists what the kit can't do.
//!
//! Outside the kit's tests, a build with this feature still uses real time and real sockets.
//!
//! # Example
//! ```
//! use haulout::testing::{self, Host};
//! use haulout::{BoxError, Child, ChildContext, ChildSpec, Request, Supervisor};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Increment {}
//!
//! impl Request for Increment {
//!     const NAME: &'static str = "increment";
//!     type Reply = u64;
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! struct Counter {}
//!
//! impl Child for Counter {
//!     const KIND: &'static str = "counter";
//!
//!     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
//!         let mut count = ctx.load().await?.unwrap_or(0);
//!         let mut inbox = ctx.inbox();
//!         while let Some(mut received) = inbox.next().await {
//!             if let Some((Increment {}, reply)) = received.read() {
//!                 count += 1;
//!                 ctx.save(&count).await?;
//!                 reply.send(count);
//!             }
//!         }
//!         Ok(())
//!     }
//! }
//!
//! async fn service(host: Host) -> Result<Supervisor, BoxError> {
//!     Ok(host.scope("counters").await?.kind::<Counter>().join().await?)
//! }
//!
//! testing::seeds(3, async |cluster| {
//!     cluster.start(3, service).await?;
//!     let counter = cluster.client("counters").await?.on_demand(ChildSpec::new("a", &Counter {})?);
//!     assert_eq!(counter.call(Increment {}).await?, 1);
//!     cluster.node_of("counters", "a").crash();
//!     cluster.deploy(service).await?;
//!     assert_eq!(counter.call(Increment {}).await?, 2);
//!     Ok(())
//! });
//! ```

mod chaos;
mod cluster;
mod executor;
mod host;
mod node;
mod report;
mod skips;
mod test;
mod test_store;
mod unhandled;
mod watchdog;
mod world;

pub use cluster::Cluster;
pub use host::Host;
pub use node::TestNode;
pub use report::Report;
pub use test::{Test, seeds};
pub use test_store::TestStore;
