//! Calls to children: the caller's handle, the connections between nodes, and the way to the protocol loop.
//!
//! [`proto::rpc`](crate::proto::rpc) decides which requests may have been delivered. Only the lookup of a child's node and the handshake of
//! a connection pass through the protocol loop. Everything else runs on the children's tokio runtime, so callers and children are woken on
//! the same threads.

pub(crate) mod actor_requests;
mod caller;
pub(super) mod clients;
mod connection_registry;
mod connection_task;
mod connections;
mod dependencies;
mod detached_sends;
mod dispatcher;
mod loop_requests;
mod node_server;
mod outcomes;
pub(crate) mod request;
mod shared_state;
mod sweeps;
mod timers;
pub(super) mod wrappers;

pub use caller::call_each::{CallEach, Replies};
pub use caller::child_ref::{CallChild, ChildRef, SendToChild};
pub(super) use caller::handle::{Access, CALL_TIMEOUT};
pub use caller::subscription::{Subscribe, Subscription};
pub use caller::watch::ChildWatch;
pub(super) use clients::client_requests::{Change, ChangeBy, Changed, Delete, DeleteWithKeys, List};
pub(super) use clients::gateway::{Gateway, Outage};
pub(super) use connection_task::Upgrade;
pub(super) use dispatcher::{Dispatcher, NodeHandler, PendingReply, Untyped};
pub(super) use loop_requests::{LoopRequest, unexpected};
pub(super) use node_server::NodeServer;
pub use request::{DeclaredRequest, Request};
pub(super) use shared_state::{PEEKED_MAX, SharedState};
pub(crate) use timers::Sleep;
pub(super) use timers::Timers;
