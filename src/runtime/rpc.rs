//! Calls to children: the caller's handle, the connections between nodes, and the way to the protocol loop.
//!
//! [`proto::rpc`](crate::proto::rpc) decides which requests may have been delivered. Only the lookup of a child's node and the handshake of
//! a connection pass through the protocol loop. Everything else runs on the children's tokio runtime, so callers and children are woken on
//! the same threads.

pub(crate) mod actor_requests;
mod call_each;
mod child_ref;
mod client_requests;
mod client_server;
mod connection_task;
mod connections;
mod dependencies;
mod detached;
mod dispatcher;
mod gateway;
mod in_flight;
mod loop_requests;
mod node_server;
mod outcomes;
pub(super) mod recording;
pub(crate) mod request;
mod shared_state;
mod subscription;
mod sweeps;
mod timers;
mod wake_call;
mod watch;
pub(super) mod wrappers;

pub use call_each::{CallEach, Replies};
pub(super) use child_ref::{Access, CALL_TIMEOUT};
pub use child_ref::{CallChild, ChildRef, SendToChild};
pub(super) use client_requests::{Change, ChangeBy, Changed, Delete, DeleteWithKeys, List};
pub(super) use connection_task::Upgrade;
pub(super) use dispatcher::{Dispatcher, PendingReply, Untyped};
pub(super) use gateway::{Gateway, Outage};
pub(super) use loop_requests::{LoopRequest, unexpected};
pub(super) use node_server::{NodeHandler, NodeServer};
pub use request::{DeclaredRequest, Request};
pub(super) use shared_state::{PEEKED_MAX, SharedState};
pub use subscription::{Subscribe, Subscription};
pub(crate) use timers::Sleep;
pub use watch::ChildWatch;
