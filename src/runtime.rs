//! The tokio side: handles, sockets, timers, the runs of children, the codec and the databases.
//! All protocol decisions are made in `proto`.
//!
//! Each module uses only those before it: `sync`, `system`, `net`, `codec`, `store`, `actor_tasks`, `job_copies`, `job_orders`, `observe`,
//! `rpc`, `child`, `rates`, `driver`, `admin`, `api`, `client`, `admin_methods`, `doctor`, `testing`.

mod actor_tasks;
pub(crate) mod admin;
pub(crate) mod api;
pub(crate) mod child;
mod client;
pub(crate) mod codec;
#[cfg(feature = "doctor")]
pub mod doctor;
mod driver;
mod job_copies;
mod job_orders;
pub(crate) mod net;
pub(crate) mod observe;
mod rates;
mod rpc;
pub(crate) mod store;
mod sync;
mod system;
#[cfg(feature = "testing")]
pub mod testing;

// Last, because rustdoc shows `impl` blocks in the order of their modules, and few users need the operators' methods.
mod admin_methods;

pub use api::apply::Apply;
pub use api::node::{Node, NodeBuilder};
pub use api::or_update::{StartOrUpdate, StartedOrUpdated};
pub use api::scope_builder::ScopeBuilder;
pub use api::send_to_actor::SendToActor;
pub use api::singletons::{ChildOptions, Schedule};
pub use api::stop_command::StopCommand;
pub use api::supervisor::{StartChild, Started, Supervisor, TerminateChild, UpdateChild};
pub use child::context::{Child, ChildContext};
pub use child::durable_messages::{Commit, Delivery, Message};
pub use child::inbox::{Inbox, Received};
pub use child::monitoring::handler_monitor::HandlerMonitor;
pub use child::reply_to::ReplyTo;
pub use child::state::saved_state::EncodedState;
pub use child::stream_sender::StreamSender;
pub use client::Client;
pub use rates::{RateLimit, SharedRate};
pub use rpc::{
    CallChild, CallEach, ChildRef, ChildWatch, DeclaredRequest, Replies, Request, SendToChild, Subscribe, Subscription,
};
pub use store::{DeleteStateError, Imported, SavedState, SavedStates, Store, StoreBuilder, StoredChild};
pub use store::{OutsideMessage, PendingMessage, PendingMessages, StoredKey, StoredRow, StoredRows};
pub use system::signals::shutdown_signal;

/// What actors use beyond the public interface.
pub(crate) mod for_actors {
    pub(crate) use super::actor_tasks::{Demand, LEAD_MAX, NodeLimits, Permit, Rate, RateUsage, Shortage};
    pub(crate) use super::actor_tasks::{LOOKAHEAD, Start, SuspectTurn, TaskKind, Ticket, Tickets, Timer, Timetable};
    pub(crate) use super::child::inbox::Conditions;
    pub(crate) use super::child::monitoring::handler_monitor::{abridged, with_sources};
    pub(crate) use super::child::monitoring::task_monitor::TaskMonitor;
    pub(crate) use super::child::state::state_codec::StateType;
    pub(crate) use super::child::state::token_check::TokenCheck;
    pub(crate) use super::child::time_share::{Side, TimeShare};
    pub(crate) use super::child::work::{Awake, Working};
    pub(crate) use super::child::work_counts::Urgency;
    #[cfg(feature = "json")]
    pub(crate) use super::codec::jsonb;
    pub(crate) use super::codec::values::{read as read_request, write_with_skipped};
    pub(crate) use super::codec::{bodies, depth, json, outline, shapes, type_names, unknown_fields};
    pub(crate) use super::observe::tasks::QueueWait;
    pub(crate) use super::rates::Pace;
    pub(crate) use super::rpc::Sleep;
    pub(crate) use super::rpc::actor_requests::{
        ChangeProgress, ChangeTasks, GetChangeProgress, StartActor, TaskChange, WaitForTask,
    };
    pub(crate) use super::rpc::request::write as write_reply;
    pub(crate) use super::store::{OwnRelease, task_rows};
    #[cfg(feature = "json")]
    pub(crate) use super::store::{
        check_schema_name, messages_and_keys::JSON_BYTES_MAX, messages_and_keys::checked_key,
        messages_and_keys::json_body,
    };
    pub(crate) use super::sync::BoxCall;
    pub use super::{SendToActor, StoredRow, StoredRows};
    pub(crate) use crate::admin::TaskWait;
    pub(crate) use crate::base::backoff::Backoff;
    pub(crate) use crate::base::store_gate::{CAN_HAVE_STORE, store_only};
    pub(crate) use crate::error::causes::{Refusal, Unsent};
    pub(crate) use crate::proto::rpc::Metadata;
    pub(crate) use crate::proto::store::messages::{from_system_time, micros, to_system_time};
    pub(crate) use crate::proto::store::outside_messages::AcceptedKind;
    pub(crate) use crate::proto::store::releases::Release;
    pub(crate) use crate::proto::store::{request_keys, row_keys, rows};
    pub(crate) use crate::proto::{Time, TokenVerdict};
}
