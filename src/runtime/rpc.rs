//! Calls to children: the caller's handle, the child's inbox, and the connections between their nodes.
//!
//! [`proto::rpc`](crate::proto::rpc) decides which requests may have been delivered. Only the lookup of a child's node and the handshake of
//! a connection pass through the protocol loop. Everything else runs on the children's tokio runtime, so callers and children are woken on
//! the same threads.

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
mod idle_timer;
mod in_flight;
mod inbox;
mod outcomes;
mod reply_to;
mod request;
mod stream_sender;
mod subscription;
mod timers;
mod watch;

pub use call_each::{CallEach, Replies};
pub(super) use child_ref::{Access, CALL_TIMEOUT};
pub use child_ref::{CallChild, ChildRef, SendToChild};
pub(super) use client_requests::{Change, ChangeBy, Changed, Delete, List};
pub(super) use connection_task::Upgrade;
pub(super) use dispatcher::Dispatcher;
pub(super) use gateway::Gateway;
pub(super) use inbox::InboxReader;
pub use inbox::{Inbox, Received};
pub use reply_to::ReplyTo;
pub use request::Request;
pub use stream_sender::StreamSender;
pub use subscription::{Subscribe, Subscription};
pub use watch::ChildWatch;
