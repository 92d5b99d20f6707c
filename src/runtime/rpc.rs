//! Calls to children: the handle that calls, the inbox of a child that answers, and the streams between their nodes.
//!
//! Which requests may have reached whom is decided in [`proto::calls`](crate::proto::rpc). Nothing here passes through the protocol
//! loop but the question where a child runs and the handshake of a stream. Everything runs on the tokio runtime of the children, where
//! those who call and those who answer are woken on the same threads.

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
mod inbox;
mod request;
mod timers;
mod watch;

pub use call_each::{CallEach, Replies};
pub(super) use child_ref::{Access, CALL_TIMEOUT};
pub use child_ref::{CallChild, ChildRef, SendToChild};
pub(super) use client_requests::{Change, Changed, List};
pub(super) use connection_task::Upgrade;
pub(super) use dispatcher::Dispatcher;
pub(super) use gateway::Gateway;
pub(super) use inbox::InboxReader;
pub use inbox::{Inbox, Received, ReplyTo};
pub use request::Request;
pub use watch::ChildWatch;
