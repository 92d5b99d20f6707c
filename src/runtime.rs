//! The tokio side: handles, sockets, timers, child tasks. It makes no decision of the protocol; those are in `proto`.

mod apply;
mod arguments;
mod bursts;
mod calls;
mod choices;
mod client;
mod clock;
mod context;
mod couriers;
#[cfg(feature = "doctor")]
pub mod doctor;
mod driver;
mod frames;
mod hand_over;
mod keys;
mod kinds;
mod launch;
mod log;
#[cfg(feature = "metrics")]
mod metrics;
mod news;
mod node;
mod or_update;
mod orders;
mod polls;
mod pulse;
mod scope;
mod seeds;
mod sockets;
mod state;
mod state_use;
mod streams;
mod supervisor;
mod talk;
mod tasks;
mod values;
mod writing;

pub use apply::Apply;
pub use calls::{CallChild, CallEach, ChildRef, ChildWatch, Inbox, Received, Replies, ReplyTo, Request, SendToChild};
pub use client::Client;
pub use context::{BoxError, Child, ChildContext};
pub use node::{Node, NodeBuilder};
pub use or_update::{StartOrUpdate, StartedOrUpdated};
pub use scope::ScopeBuilder;
pub use supervisor::{StartChild, Started, Supervisor, TerminateChild, UpdateChild};
