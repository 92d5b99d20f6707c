//! A distributed supervisor for clustered services.
//!
//! Every instance of a service embeds this library. The instances discover each other by gossip (SWIM) and distribute *children* among
//! themselves: long-running async tasks, each of which runs on exactly one live node, within the limits of the
//! [guarantees](manual::guarantees). Any node can start or terminate a child. When a node joins, leaves or dies, only the affected children
//! move.
//!
#![cfg_attr(
    feature = "runtime",
    doc = "
# Where to start

| to | use |
|---|---|
| build a first service | [the short path](manual::production), the tutorial for [plain children](manual::consumers_tutorial), or that for [actors](manual::tutorial) |
| start and stop a node | [`Config`], [`Node`], [`NodeBuilder`], [`ScopeBuilder::serve`], [`shutdown_signal`] |
| join a scope, and start and terminate children | [`ScopeBuilder`], [`Supervisor`], [`ChildSpec`] |
| run a job on one replica, or one for each row of a table | [`ScopeBuilder::singleton`], [`ScopeBuilder::child_per_row`], and [their guide](manual::singletons) |
| run a job each minute or each night | [`ScopeBuilder::periodic`], and [its guide](manual::schedules) |
| write a child | [`Child`], [`ChildContext`], [`BoxError`] |
| call a child, and answer calls | [`Request`], [`impl_request!`], [`ChildRef`], [`Inbox`] |
| write a durable actor, with alarms and transfers | [`actor`], [`messages`] |

The other types and their errors are grouped by subject: [`nodes`], [`children`], [`commands`], [`calls`], [`clients`], [`store`] and
[`monitoring`]. They can also be imported from the root, so `haulout::Restart` is `haulout::children::Restart`.
"
)]
//!
//! # Example
//!
//! This program also needs tokio with the feature `full`, and serde with `derive`.
//!
#![cfg_attr(feature = "runtime", doc = "```no_run")]
#![cfg_attr(not(feature = "runtime"), doc = "```ignore")]
//! use haulout::{BoxError, Child, ChildContext, ChildSpec, Config, Node};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Monitor { target: String }
//!
//! impl Child for Monitor {
//!     const KIND: &'static str = "monitor";
//!     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
//!         println!("{} watches {}", ctx.node(), self.target);
//!         ctx.stopping().await;
//!         Ok(())
//!     }
//! }
//!
//! async fn serve(node: &Node) -> Result<(), BoxError> {
//!     let supervisor = node.scope("monitors").kind::<Monitor>().join().await?;
//!     let monitor = Monitor { target: "db:5432".into() };
//!     supervisor.start_child(ChildSpec::new("db", &monitor)?).await?;
//!     std::future::pending().await
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! let shutdown = haulout::shutdown_signal()?; // first, so that no SIGTERM or Ctrl-C is missed
//! let bind = std::env::args().nth(1).unwrap_or("127.0.0.1:7946".into()).parse()?; // a different port in each process
//! let seeds = vec!["127.0.0.1:7946".into(), "127.0.0.1:7947".into()]; // the same in every process
//! let config = Config { bind, seeds, ..Config::default() };
//! let node = Node::builder(config).start().await?;
//! tokio::select! {
//!     () = shutdown => {}
//!     result = serve(&node) => result?,
//! }
//! node.leave().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Nodes and scopes
//!
//! A [`Node`] lives in one process, and uses one port for both UDP and TCP. It finds the other nodes through its seeds, and then joins
//! *scopes*. A scope is a named set of children, and a [`Supervisor`] is a node's handle to one. In each scope, the node registers the
//! *kinds* of children whose code it has. [Placement](manual::placement) assigns each child to one of the nodes that have its kind.
//!
//! [`Node::leave`] moves the node's children away before it leaves the cluster, which keeps a [rolling deployment](manual::deployments)
//! smooth. Dropping the last `Node` or `Supervisor` does the same in the background. Handles held by a child or by a kind's closure count
//! too. If the process dies, the other nodes [detect that](manual::failure_detection) and take over its children.
//!
//! # Children
//!
//! A child is a value of a type that implements [`Child`], or a closure ([`ScopeBuilder::kind_fn`]). It runs as a task on the tokio runtime
//! on which the node was started. The protocol has its own thread, so a child that [blocks](operations#what-may-block) delays other tasks,
//! but never the node.
//!
//! A *run* is one execution of a child. Each restart, move or update begins a new one:
//!
//! - **It starts** with a [`StartReason`], which says what happened to the previous run.
//! - **If it fails**, the child is restarted on the same node according to its [`Restart`] policy. After more than `max_restarts` restarts
//!   within `max_restart_window`, it waits longer before each one. [`Supervisor::why_not_running`] explains why a child is not running.
//! - **It stops** according to its [`Shutdown`] policy. It receives a [stop signal](ChildContext::stopping) with a [`StopReason`], and is
//!   aborted at its next await point once the timeout has expired. It can [hand state over](ChildContext::hand_over) to the next run.
//!
//! Any node can [call](manual::calls) a child by its id, wherever it runs. A child can also be [started by its first
//! call](manual::on_demand), and stopped when it is idle.
//!
//! # State and actors
//!
//! haulout needs no database. With a [`Store`] in PostgreSQL or SQLite, children survive a stop of all nodes, and can save their state.
//! An [`actor`] builds on that: it consists of a saved state and handlers, and replies only after its change has been committed. Actors
//! can send [durable messages](manual::messages), set alarms, run slow [tasks](manual::tasks), and keep [tables](manual::tables).
//!
//! # What you can rely on
//!
//! Once the network is healthy and membership is stable, each child runs on exactly one node. A child that moves between two nodes that can
//! reach each other stops before it starts again.
//!
//! During a network partition, or after a long pause of a process, **a child can run twice**. With a store, only the run that loaded the
//! state last can save it. An [exclusive](ChildSpec::exclusive) child runs only while its node holds a lock in the store.
//! [The guarantees](manual::guarantees) state each promise with its conditions.
//!
//! # Further reading
//!
//! - [`manual`]: tutorials, guides, a [short path to production](manual::production), and a [glossary](manual::glossary).
//! - [`manual::testing`]: how to run your children through crashes and deploys in virtual time.
//! - [`operations`]: metrics and log messages, and how to respond to them.
//! - [`admin`]: the answers of the [program `haulout`](manual::operating), for your own programs.
//!
//! # Features
//!
//! | feature | enables |
//! |---|---|
//! | `runtime` (default) | The tokio-based API. Without it, only the deterministic state machine is built, for the simulator. |
//! | `metrics`, `metrics-0-25` | Publishing all of a node's metrics through version 0.24 or 0.25 of the `metrics` facade; see [`operations`]. |
//! | `cron` | `Schedule::cron`: schedules from cron expressions, in the time zones of the system. |
//! | `doctor` | The `doctor` module, which checks whether nodes can reach each other. |
//! | `postgres`, `sqlite` | A `Store` in that database. `postgres` turns on rustls's `ring`. Beside `aws-lc-rs`, your own `ClientConfig::builder()` then panics unless you have installed a provider. |
//! | `postgres-no-provider` | PostgreSQL without `ring`. Call rustls's `CryptoProvider::install_default` before you connect. |
//! | `json` | JSON for the tables of actors and for messages from SQL. `postgres`, `sqlite` and `testing` enable it. Enable it yourself to build an `SqlMessage` in a program without a store. |
//! | `tokio-util` | `ChildContext::cancellation_token`, which returns the stop signal as a `CancellationToken`. |
//! | `testing` | The `testing` module, a test kit for your children. |
//! | `simulation` | For `haulout-sim` only: lets a simulated node disable protocol rules and force rare code paths. |
#![cfg_attr(not(feature = "runtime"), allow(rustdoc::broken_intra_doc_links, reason = "they lead to the runtime"))]

#[cfg(feature = "runtime")]
pub mod actor;
pub mod admin;
mod base;
mod config;
mod debug_with_message;
mod error;
mod logging;
#[cfg(any(doc, doctest))]
pub mod manual;
mod spec;
mod status;
#[doc = include_str!("operations/guide.md")]
#[doc = include_str!("operations/log.md")]
#[doc = include_str!("operations/metrics.md")]
pub mod operations {}
pub mod proto;
#[cfg(feature = "runtime")]
mod runtime;

#[cfg(feature = "runtime")]
use runtime::for_actors;

// What every service needs. Any other name belongs in the module of its subject.
pub use config::Config;
#[doc(hidden)]
pub use config::text_file;
#[cfg(feature = "runtime")]
pub use error::BoxError;
#[cfg(feature = "runtime")]
#[doc(hidden)]
pub use runtime::DeclaredRequest;
#[cfg(feature = "doctor")]
pub use runtime::doctor;
#[cfg(feature = "runtime")]
pub use runtime::shutdown_signal;
#[cfg(feature = "testing")]
pub use runtime::testing;
#[cfg(feature = "runtime")]
pub use runtime::{Child, ChildContext, ChildRef, Inbox, Node, NodeBuilder, Request, ScopeBuilder, Supervisor};
pub use spec::ChildSpec;

// The crate's page promises these names at the root, and the guides and examples import them from there. The modules of other features
// are not in this list, so that their names can't conflict with a user's names under `use haulout::*`.
#[doc(no_inline)]
pub use self::{calls::*, children::*, clients::*, commands::*, monitoring::*, nodes::*, store::*};

/// Calls to children: their builders, replies, streams, watches and errors.
///
/// A caller starts with `Supervisor::child`, and a child with `ChildContext::inbox`. See [`manual::calls`] and [`manual::streams`].
pub mod calls {
    pub use crate::error::{CallError, InDoubt, SendItemError, StreamError, Undelivered, WatchError};
    #[cfg(feature = "runtime")]
    pub use crate::runtime::{
        CallChild, CallEach, ChildWatch, Received, Replies, ReplyTo, SendToChild, StreamSender, Subscribe, Subscription,
    };
}

/// The parts and limits of a spec, restart and shutdown policies, and why a run starts and stops.
///
/// [`ChildSpec`] sets the policies, and `ChildContext` reports the reasons.
pub mod children {
    pub use crate::error::{SpecError, StateError};
    pub use crate::proto::Epoch;
    pub use crate::spec::{
        ARGS_BYTES_MAX, ChildId, GROUP_CHILDREN_MAX, Kind, NAME_BYTES_MAX, NODE_SELECTOR_MAX, NODE_WAIT_MAX,
        NodeSelector, Restart, Shutdown, Spec,
    };
    pub use crate::status::Outcome;
    pub use crate::status::reasons::{StartReason, StateStatus, StopReason};
}

/// Using a scope from outside the cluster.
///
/// See [`manual::clients`].
pub mod clients {
    pub use crate::error::{ClientError, ConnectError};
    #[cfg(feature = "runtime")]
    pub use crate::runtime::Client;
}

/// Starting, updating and terminating children, and applying sets: builders, results and errors.
///
/// The commands are methods of `Supervisor`.
pub mod commands {
    pub use crate::error::{
        AdminError, ApplyError, StartError, StopError, TerminateError, Unavailable, UpdateError, WaitError,
    };
    #[cfg(feature = "runtime")]
    pub use crate::runtime::{
        Apply, StartChild, StartOrUpdate, Started, StartedOrUpdated, StopCommand, TerminateChild, UpdateChild,
    };
    pub use crate::spec::Applied;
}

/// Durable messages and alarms: requests that are committed with the sender's state, and change the receiver's saved state exactly once.
///
/// An `actor` uses them without a loop of its own. A plain child starts with `ChildContext::commit` and `Received::read_durable`, and an
/// operator with `Store::messages`. See [`manual::messages`].
pub mod messages {
    pub use crate::error::{MessageError, SendError};
    pub use crate::proto::store::messages::{COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, MessageId};
    #[cfg(feature = "runtime")]
    pub use crate::runtime::{
        Commit, Delivery, EncodedState, Message, OutsideMessage, PendingMessage, PendingMessages, StoredKey,
    };
}

/// Listings of children, events and metrics.
///
/// [`operations`] explains the metrics, and [`admin`] has the answers for operators.
pub mod monitoring {
    pub use crate::error::WhereisError;
    pub use crate::proto::{Figure, FigureKind, ScopeStats, Stats};
    #[cfg(feature = "runtime")]
    pub use crate::runtime::HandlerMonitor;
    pub use crate::status::{
        ChildInfo, ChildState, ChildStatus, Event, Location, NotRunning, SilentMember, Unplaced, Which,
    };
}

/// The parts of a configuration, keys, members, and joining and leaving a cluster.
///
/// Start with [`Config`]. See [`manual::configuration`].
pub mod nodes {
    pub use crate::config::host_port::{HostPort, HostPortError};
    pub use crate::config::key::{Key, KeyError};
    pub use crate::config::{ConfigError, Limits, Profile, Security};
    pub use crate::error::{JoinScopeError, LeaveError, RolloutError, ServeError, SetKeyringError, StartNodeError};
    pub use crate::proto::InstanceId;
    pub use crate::status::{Blocked, MemberInfo, RefusalReason, Standing};
}

/// Rates that all nodes of a cluster share, such as a provider's limit.
///
/// See [`manual::rates`].
#[cfg(feature = "runtime")]
pub mod rates {
    pub use crate::error::RateError;
    pub use crate::runtime::{RateLimit, SharedRate};
}

/// The options of a [singleton](ScopeBuilder::singleton) and of [one child for each row](ScopeBuilder::child_per_row), and the schedule of
/// a [periodic job](ScopeBuilder::periodic).
///
/// See [`manual::singletons`] and [`manual::schedules`].
#[cfg(feature = "runtime")]
pub mod singletons {
    #[cfg(feature = "cron")]
    pub use crate::error::ScheduleError;
    pub use crate::runtime::{ChildOptions, Schedule};
}

/// What an actor uses to control its own [tasks](actor::Task). Their other types are in [`actor`].
///
/// See [`manual::tasks`].
#[cfg(feature = "runtime")]
pub mod tasks {
    pub use crate::actor::tasks::{PreparedCopy, TaskFailure, TaskLimits};
}

/// The optional database of a scope: durable children and saved state, in PostgreSQL or SQLite.
///
/// Pass a `Store` to `ScopeBuilder::store`. See [`manual::store`].
pub mod store {
    pub use crate::error::{DurabilityError, LoadError, SaveError, StoreError};
    #[cfg(feature = "runtime")]
    pub use crate::runtime::{DeleteStateError, Imported, SavedState, SavedStates, Store, StoreBuilder, StoredChild};
    pub use crate::status::StoreStatus;
}
