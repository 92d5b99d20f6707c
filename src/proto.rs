//! The deterministic state machine of one node: SWIM membership (by foca), replicated group state, rendezvous
//! placement, supervision.
//!
//! Sans-IO: it reads no clock, opens no socket, spawns no task, takes no lock, and all its randomness comes from one
//! seed. The runtime drives it in production and the simulator in tests, and it can't tell the difference. The same
//! inputs give the same outputs, so no `HashMap` is iterated anywhere below.
//!
//! Public for the simulator and the benchmarks; no part of the crate's stable interface.
#![doc(hidden)]

mod allowance;
mod budget;
pub mod calls;
mod context;
mod entry;
mod fanout;
mod few;
pub mod group;
mod half_open;
pub(crate) mod hash;
pub(crate) mod hint;
mod ids;
mod io;
mod links;
mod membership;
mod node;
pub(crate) mod outbox;
pub mod packet;
mod parts;
pub mod placement;
mod questions;
mod round_trip;
mod runs;
mod scope;
mod sequel;
mod simulation;
mod sources;
pub mod spreading;
mod stats;
#[cfg(test)]
mod testing;
mod throttle;
mod time;
mod timer;
mod traffic;
pub mod transfer;
pub mod values;
pub mod wire;

pub use crate::child::{ChildSet, Revision};
pub use entry::Lookup;
pub use fanout::Fanout;
pub use half_open::HALF_OPEN_MAX;
pub use ids::{Dot, Epoch, Identity, InstanceId, ScopeId};
pub use io::*;
pub use node::{Birth, Node, Size, Unknown};
pub use runs::Runs;
#[cfg(feature = "simulation")]
pub use simulation::nearest;
pub use simulation::{FaultSites, Rule, Rules, Site};
pub use stats::{Figure, FigureKind, ScopeStats, Stats};
pub use time::Time;
