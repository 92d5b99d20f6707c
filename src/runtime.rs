//! The tokio side: handles, sockets, timers and child tasks. All protocol decisions are made in `proto`.

pub(crate) mod admin;
pub(crate) mod api;
pub(crate) mod child;
mod client;
mod clock;
pub(crate) mod codec;
#[cfg(feature = "doctor")]
pub mod doctor;
mod driver;
pub(crate) mod net;
pub(crate) mod observe;
mod rpc;
pub(crate) mod store;
mod sync;

pub use api::apply::Apply;
pub use api::node::{Node, NodeBuilder};
pub use api::or_update::{StartOrUpdate, StartedOrUpdated};
pub use api::scope_builder::ScopeBuilder;
pub use api::supervisor::{StartChild, Started, Supervisor, TerminateChild, UpdateChild};
pub use child::context::{BoxError, Child, ChildContext};
pub use client::Client;
pub use rpc::{
    CallChild, CallEach, ChildRef, ChildWatch, Inbox, Received, Replies, ReplyTo, Request, SendToChild, StreamSender,
    Subscribe, Subscription,
};
pub use store::{DeleteStateError, Imported, SavedState, SavedStates, Store, StoreBuilder, StoredChild};
