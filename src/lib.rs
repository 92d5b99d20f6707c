//! A distributed supervisor for clustered services.
//!
//! Every instance of a service embeds this library. The instances find each other by gossip (SWIM) and share out
//! *children*: long-running async tasks, each of which runs on exactly one live node. A child can be started and
//! terminated from any node. When a node joins, leaves or dies, only the children that have to move do.
//!
//! # Example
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
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! let bind = std::env::args().nth(1).unwrap_or("127.0.0.1:7946".into()).parse()?; // another port in each process
//! let seeds = vec!["127.0.0.1:7946".into(), "127.0.0.1:7947".into()]; // the same in each
//! let config = Config { bind, seeds, ..Config::default() };
//! let node = Node::builder(config).start().await?;
//! let supervisor = node.scope("monitors").kind::<Monitor>().join().await?;
//! let monitor = Monitor { target: "db:5432".into() };
//! supervisor.start_child(ChildSpec::new("db", &monitor)?).await?;
//! tokio::signal::ctrl_c().await?;
//! node.leave().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | *node* | one `Node` in one process, with one port for UDP and TCP |
//! | *scope* | a name under which supervisors cooperate; a node can join many |
//! | *child* | a task with an id that the user chooses, unique in its scope |
//! | *kind* | how to run a child. Code can't be sent, so a spec names a kind and carries serialized arguments, and only nodes that registered the kind get the child |
//! | *owner* | the node to which placement assigns a child |
//! | *epoch* | the number of a run of a child, higher than that of every earlier run known |
//!
#![doc = include_str!("../docs/guarantees.md")]
//!
//! # Children
//!
//! A child is a value of a type that implements `Child`, or bytes given to a closure (`ScopeBuilder::kind_fn`). It runs as
//! a task of its own on the tokio runtime on which the node was started. The protocol has its own thread, so a child that
//! blocks its thread holds up other tasks there, but never the node. After a second (in profile `wan` a few) a warning and
//! [`Event::ChildBlocks`] name it.
//!
//! A child that fails is restarted where it is, as its [`Restart`] policy says. Beyond `max_restarts` within
//! `max_restart_window` it waits longer before each restart, which listings show; its siblings are not affected.
//! `Supervisor::why_not_running` says why a child does not run.
//!
//! A child is stopped as its [`Shutdown`] policy says: first it is signalled (`ChildContext::stopping`), then it is aborted
//! when its time is up. An abort takes effect where the child next awaits.
//!
//! # Why a child starts and stops
//!
//! `ChildContext::start_reason` says what became of the run before:
//!
//! | [`StartReason`] | the run before | what it left behind |
//! |---|---|---|
//! | `FirstKnown` | No live node knows of one. | nothing, unless the whole cluster was restarted |
//! | `Restarted` | It ended on this node, and this is how. | what its code leaves in that case |
//! | `Moved` | Another node had the child and gave it up. | finished work, if the child tidies up when it is told to stop |
//! | `Updated` | It had another spec, and has ended. | the same |
//! | `TakenOver` | Its node crashed or fell silent. | maybe half-done work; if the node is only silent, the run may go on there |
//! | `Unknown` | There was one, and no more is known. | maybe half-done work |
//!
//! `ChildContext::stop_reason` says why the child is to end, and `ChildContext::time_left` when it is aborted:
//!
//! | [`StopReason`] | afterwards the child |
//! |---|---|
//! | `Terminated` | runs nowhere |
//! | `Updated` | starts again with its new spec |
//! | `Moved` | starts on the node that is named |
//! | `Leaving` | starts on the node that is named; if none is, on one that can run it, as soon as there is one |
//! | `Superseded` | runs on another node already: let that one write |
//! | `StartTimeout` | is started again after a pause |
//!
//! What a child leaves with `ChildContext::hand_over`, its next run gets from `ChildContext::inherited`.
//!
//! A child with [`Restart::Temporary`] starts again only after `Updated`. The reasons are made of what nodes know anyway, so asking
//! costs no message.
//!
//! # The end of a node
//!
//! | event | what happens |
//! |---|---|
//! | `Node::leave` | The node hands every child over, then goes. A child with [`Shutdown::Infinity`] holds this up until it ends. |
//! | The last handle is dropped (`Node`, `Supervisor`) | The node leaves in the same way in the background. Handles that a child or the closure of a kind keeps count too. |
//! | The tokio runtime of the children is shut down | The children are gone with it, and the node leaves at once. |
//! | The process dies | The others notice it, in one data centre usually within 0.1 s, and take the children over. |
//!
//! # What may block
//!
//! Nothing that you hold, block or are slow at stops a node or makes others give it up:
//!
//! | held up | meanwhile |
//! |---|---|
//! | a value borrowed from the `watch` of `Supervisor::members` or `Node::standing`, even across a call | This value is not updated. |
//! | the log, by a full pipe for instance | Lines wait, then [some are left out](operations#a-log-that-is-blocked). Events come up to a second late. |
//! | the recorder of the feature `metrics` | Nothing is published. Then the newest figures are. |
//! | the thread of a child | Other tasks on it wait, see [above](#children). |
//! | `Drop` of what the closure of a kind (`kind_fn`, `kind_with`) has captured | Nothing else waits. |
//!
//! If two of these last at the same time, the others wait too: lists, lines and figures come late, but calls are answered. `Node::leave`
//! waits for all of them, for up to 2 s. Only the `Waker` of an executor of your own must never block, because the protocol itself wakes
//! whoever awaits an answer or an event.
//!
//! # More pages
//!
//! - [`operations`]: metrics, log lines, and what to do about them.
//! - `docs/configuration.md`: every field of [`Config`], keys and their rotation, profiles, limits, `haulout-doctor`.
//! - `docs/calls.md`: how any node asks a child something, and what to do if a call fails.
//! - `docs/clients.md`: the same from outside the cluster.
//! - `docs/placement.md`: where children run, how a few heavy ones are spread evenly, and which stay.
//! - `docs/deployments.md`: how a new version of a service adds, changes and ends children.
//! - `docs/arguments.md`: how the arguments of children may change from one version of a service to the next.
//! - `docs/kubernetes.md`, `docs/systemd-and-compose.md`: a service in containers and on hosts, with manifests.
//! - `docs/failure-detection.md`: how soon a lost node is noticed; firewalls, NAT and proxies.
//! - `docs/performance.md`: measured figures.
//! - `SECURITY.md`: who is trusted, and what attackers can and can't do.
//!
//! They are in the repository and in the packaged crate.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `runtime` (default) | the tokio side. Without it only the deterministic state machine is built, for the simulator |
//! | `metrics` | every figure of a node as a metric, through the facade `metrics`; see [`operations`] |
//! | `doctor` | the module `doctor` and the program `haulout-doctor`, which check whether nodes can reach each other |
//! | `simulation` | for `haulout-sim` only: lets a simulated node leave out rules of the protocol and do what is rare |

// Compiles the examples of the README with the other documentation tests.
#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../README.md")]
mod readme {}

#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../docs/calls.md")]
mod calls_page {}

#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../docs/clients.md")]
mod clients_page {}

mod config;
mod error;
mod logging;
mod spec;
mod status;
#[doc = include_str!("operations/guide.md")]
#[doc = include_str!("operations/log.md")]
#[doc = include_str!("operations/figures.md")]
pub mod operations {}
pub mod proto;
#[cfg(feature = "runtime")]
mod runtime;

pub use config::host_port::{HostPort, HostPortError};
pub use config::key::{Key, KeyError};
pub use config::{Config, ConfigError, Limits, Profile, Security};
pub use error::{
    ApplyError, CallError, ClientError, ConnectError, InDoubt, JoinScopeError, LeaveError, SetKeyringError, SpecError,
    StartError, StartNodeError, StateError, TerminateError, Unavailable, Undelivered, UpdateError, WaitError,
    WatchError, WhereisError,
};
pub use proto::{Epoch, Figure, FigureKind, InstanceId, ScopeStats, Stats};
#[cfg(feature = "doctor")]
pub use runtime::doctor;
#[cfg(feature = "runtime")]
pub use runtime::{
    Apply, BoxError, CallChild, CallEach, Child, ChildContext, ChildRef, ChildWatch, Client, Inbox, Node, NodeBuilder,
    Received, Replies, ReplyTo, Request, ScopeBuilder, SendToChild, StartChild, StartOrUpdate, Started,
    StartedOrUpdated, Supervisor, TerminateChild, UpdateChild,
};
pub use spec::{
    ARGS_BYTES_MAX, Applied, ChildId, ChildSpec, GROUP_CHILDREN_MAX, Kind, NAME_BYTES_MAX, NODE_SELECTOR_MAX,
    NODE_WAIT_MAX, NodeSelector, Restart, Shutdown, Spec,
};
pub use status::reasons::{StartReason, StateStatus, StopReason};
pub use status::{
    Blocked, ChildInfo, ChildState, ChildStatus, Event, Location, MemberInfo, NotRunning, Outcome, RefusalReason,
    SilentMember, Standing, Unplaced, Which,
};
