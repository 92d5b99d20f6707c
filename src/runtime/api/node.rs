//! The node handle: starting and leaving.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::scope_builder::ScopeBuilder;
use crate::config::Config;
use crate::config::key::Key;
use crate::error::{LeaveError, SetKeyringError, StartNodeError, Unavailable};
use crate::proto::{Command, InstanceId, Reply, Rules, Stats};
use crate::runtime::admin;
use crate::runtime::driver::launch::{self, KeepAlive, NodeParts};
use crate::runtime::driver::leave_timeout::LeaveTimeout;
use crate::runtime::driver::node_options::NodeOptions;
use crate::runtime::observe::workers::Workers;
use crate::runtime::rates::Rates;
use crate::runtime::rpc::{Dispatcher, unexpected};
use crate::status::Standing;

/// A handle to a cluster node in this process. Cheap to clone.
///
/// A node has one UDP socket and one TCP listener on the same port, a thread for the protocol, and two worker threads for anything that
/// application code can block, such as logging. Its first call to a child starts one more thread, for timeouts.
///
/// When the last handle is dropped (this one, its clones and every [`Supervisor`](crate::Supervisor) of the node), the node leaves in the
/// background as [`leave`](Self::leave) does: it moves its children to other nodes, and stops the rest. If the tokio runtime on which it
/// was started shuts down, its children are dropped and the node leaves immediately. To be sure that it has left before the process exits,
/// await [`leave`](Self::leave).
///
/// # Example
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), haulout::BoxError> {
/// let node = haulout::Node::builder(haulout::Config::default()).start().await?;
/// println!("{} listens on {}", node.name(), node.addr());
/// node.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node {
    inner: Arc<NodeParts>,
    /// `None` in the handles that children get from their context.
    _keep_alive: Option<KeepAlive>,
}

/// A builder for a [`Node`], created by [`Node::builder`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens until it is started"]
pub struct NodeBuilder {
    config: Config,
    options: NodeOptions,
}

impl NodeBuilder {
    /// Disables protocol rules, to verify that a test detects it. Has no effect without the `simulation` feature.
    #[doc(hidden)]
    pub fn rules(mut self, rules: Rules) -> Self {
        self.options.rules = rules;
        self
    }

    /// Sets the maximum size of the requests that this node sends to children and of the replies that its children send, from 1 byte to
    /// 16 MiB. Default: 16 MiB, the most that any node accepts.
    ///
    /// Larger messages are not sent. The call fails with [`Undelivered::TooLarge`](crate::Undelivered::TooLarge) or
    /// [`InDoubt::Unsent`](crate::InDoubt::Unsent).
    ///
    /// # Example
    /// ```
    /// let builder = haulout::Node::builder(haulout::Config::default()).call_bytes_max(1 << 20);
    /// ```
    pub fn call_bytes_max(mut self, bytes: usize) -> Self {
        self.options.call_bytes_max = bytes;
        self
    }

    /// Sets the maximum size of the state that a child on this node can [hand over](crate::ChildContext::hand_over), from 1 byte to 64 MiB.
    /// Default: 1 MiB.
    ///
    /// A child is down while its state is transferred, and its next run keeps the serialized state in memory. A node accepts incoming state
    /// of up to 64 MiB regardless of its own setting.
    pub fn state_bytes_max(mut self, bytes: usize) -> Self {
        self.options.state_bytes_max = bytes;
        self
    }

    /// Sets how long a state transfer from this node may stall before the child starts without its state, at most one minute. With zero,
    /// children always start without their state. Default: 2 s.
    ///
    /// This does not limit the total duration of a transfer. Every 16 KiB that the receiving node acknowledges, of any child's state,
    /// counts as progress. Four round-trip times are added to the timeout, and an overloaded node extends it like its other timeouts.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// let builder = haulout::Node::builder(haulout::Config::default());
    /// let builder = builder.state_bytes_max(64 << 10).state_timeout(Duration::from_secs(5));
    /// ```
    pub fn state_timeout(mut self, timeout: Duration) -> Self {
        self.options.state_timeout = timeout;
        self
    }

    /// Sets whether [`Config::leave_timeout`] includes the time that a leave waits for the [tasks](crate::actor::Task) of actors.
    ///
    /// With `true`, it limits the whole leave. With `false`, the longest [grace period](crate::actor::TaskOptions::grace_period) of this
    /// node's task types is added to it. Default: `false`, so that a deploy lets running tasks finish.
    ///
    /// In Kubernetes, a node with tasks warns that its leave may outlast the pod's default grace period. Calling this method with either
    /// value turns that warning off. See [how long a shutdown takes](crate::manual::deployments#how-long-a-shutdown-takes).
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// # use haulout::{Config, Node};
    /// // The leave takes 20 s at most, even if tasks are running.
    /// let config = Config { leave_timeout: Duration::from_secs(20), ..Config::default() };
    /// let builder = Node::builder(config).leave_timeout_includes_tasks(true);
    /// ```
    pub fn leave_timeout_includes_tasks(mut self, includes_tasks: bool) -> Self {
        self.options.leave_timeout_includes_tasks = Some(includes_tasks);
        self
    }

    /// Opens the sockets and starts the node.
    ///
    /// Resolves once the node is listening. It discovers the other nodes in the background. Children run on the tokio runtime from which
    /// this is called.
    ///
    /// # Errors
    /// [`StartNodeError`], which says what to change. No socket or thread is left behind.
    pub async fn start(self) -> Result<Node, StartNodeError> {
        let (parts, keep_alive) = launch::node(self.config, self.options, admin::answer).await?;
        Ok(Node { inner: Arc::new(parts), _keep_alive: Some(keep_alive) })
    }
}

impl Node {
    /// Returns a builder for a node with this configuration.
    pub fn builder(config: Config) -> NodeBuilder {
        NodeBuilder { config, options: NodeOptions::default() }
    }

    /// Returns the node's stable name, on which placement is based.
    pub fn name(&self) -> &str {
        &self.inner.name
    }

    /// Returns the advertised address.
    pub fn addr(&self) -> SocketAddr {
        self.inner.addr
    }

    /// Returns the id of this instance of the node. A restarted node has a new one.
    pub fn instance(&self) -> InstanceId {
        self.inner.instance
    }

    /// Returns a receiver for the node's join status: whether the node was admitted to its cluster and, if not, why. The channel closes
    /// when the node has left.
    ///
    /// # Example
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let config = haulout::Config { bind: "127.0.0.1:0".parse()?, ..haulout::Config::default() };
    /// let node = haulout::Node::builder(config).start().await?;
    /// let mut standing = node.standing();
    /// assert_eq!(*standing.wait_for(|now| now.is_let_in()).await?, haulout::Standing::Alone);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "join_status", alias = "status")]
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.inner.standing.clone()
    }

    /// Returns the lag of the node's event loop, or the time for which the tokio runtime of its children has polled no task, whichever is
    /// longer. It is close to zero on a healthy node, including an idle one. Returns immediately, even if both are stuck.
    ///
    /// Use this for a liveness probe, because only a restart fixes either. A working loop lags by milliseconds, or more on a busy host. A
    /// result of 10 s means that the loop is stuck, that every thread of the runtime is blocked, or that the whole process was paused. Do
    /// not restart a node because of its [`standing`](Self::standing): a node that has lost all other members is the last one that knows
    /// the children.
    ///
    /// A busy runtime adds nothing, and neither does one blocked worker of several. The runtime is checked about once a second (every few
    /// seconds in the `wan` profile), so a block shows after one or two checks, and may be one check longer than reported. tokio does not
    /// reveal single polls: while it polls only tasks that are not children, up to 61 polls in a row can look like one.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if the node has left, or if its loop has panicked.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// fn is_live(node: &haulout::Node) -> bool {
    ///     node.lateness().is_ok_and(|late| late < Duration::from_secs(10))
    /// }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), haulout::BoxError> {
    /// # let node = haulout::Node::builder(haulout::Config::default()).start().await?;
    /// assert!(is_live(&node));
    /// node.leave().await?;
    /// assert!(!is_live(&node));
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "lag", alias = "liveness", alias = "health")]
    pub fn lateness(&self) -> Result<Duration, Unavailable> {
        let NodeParts { dispatcher, lag, stall, .. } = &*self.inner;
        if dispatcher.is_loop_gone() {
            return Err(Unavailable::NodeGone);
        }
        Ok(lag.lateness().max(stall.duration(lag.now())))
    }

    /// Returns the node's metrics: its counters since it started, and its current gauges.
    ///
    /// The cost is linear in the number of members, so call this about once a second rather than for each request.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if the node has left.
    #[doc(alias = "metrics")]
    pub async fn stats(&self) -> Result<Stats, Unavailable> {
        self.dispatcher().in_loop(|access| access.stats()).await
    }

    /// Returns all metrics of this node and its scopes in the text format of Prometheus, for a `/metrics` route. It needs no feature.
    ///
    /// The names follow the conventions of Prometheus: counters end in `_total`, and times are in seconds. See the [operator's
    /// guide](crate::operations#metrics). The text has about 45 kB, and costs one request to the protocol loop.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if the node has left.
    ///
    /// # Example
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), haulout::BoxError> {
    /// let node = haulout::Node::builder(haulout::Config::default()).start().await?;
    /// assert!(node.prometheus_text().await?.contains("haulout_calls_in_doubt_total"));
    /// # Ok(()) }
    /// ```
    #[doc(alias = "openmetrics", alias = "scrape")]
    pub async fn prometheus_text(&self) -> Result<String, Unavailable> {
        self.inner.census.refresh(self.dispatcher()).await?;
        Ok(self.inner.dispatcher.in_loop(|access| access.snapshot()).await?.to_string())
    }

    /// Replaces the keyring. From now on, the first key encrypts and any key decrypts. This does not change the configuration that the node
    /// reads at its next start.
    ///
    /// To rotate the key of a cluster without downtime, perform these steps on every node and in its configuration:
    ///
    /// 1. Add the new key after the old one. Every node can now decrypt with both.
    /// 2. Move the new key to the front. Every node now encrypts with it.
    /// 3. Remove the old key. Nodes that have only the old key are now refused.
    ///
    /// Complete each step on all nodes before beginning the next. Nodes that are one step apart can communicate, including after a network
    /// partition heals.
    ///
    /// # Errors
    /// [`SetKeyringError`]. The previous keyring stays in use.
    ///
    /// # Example
    /// ```no_run
    /// # async fn rotate(node: &haulout::Node, old: haulout::Key, new: haulout::Key) -> Result<(), haulout::SetKeyringError> {
    /// node.set_keyring(vec![old.clone(), new.clone()]).await?;   // on every node
    /// node.set_keyring(vec![new.clone(), old]).await?;           // then again on every node
    /// node.set_keyring(vec![new]).await                          // and once more
    /// # }
    /// ```
    #[doc(alias = "rotate_key")]
    pub async fn set_keyring(&self, keys: Vec<Key>) -> Result<(), SetKeyringError> {
        match self.dispatcher().command(Command::SetKeyring { keys }, None).await? {
            Reply::KeyringSet(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Returns a builder for joining the named scope. Supervisors cooperate only within a scope. The name must have 1 to 255 bytes.
    pub fn scope(&self, name: impl Into<String>) -> ScopeBuilder {
        ScopeBuilder::new(self.clone(), name.into())
    }

    /// Moves all children to other nodes and leaves the cluster. Resolves when the sockets are closed.
    ///
    /// It waits for running tasks, for saves, for [handed-over](crate::ChildContext::hand_over) state and for calls in flight, up to a
    /// deadline that [`Config::leave_timeout`] sets. Children that are still here then are stopped according to their shutdown policies.
    /// All later requests fail with [`Unavailable::NodeGone`].
    ///
    /// The grace periods of all tasks count from the start of the leave. If no other node can take over, this node keeps serving until its
    /// tasks have ended, because a task may need to call other children. Its children then keep running, it accepts clients, and it starts
    /// on-demand children, including those of nodes that have already left. It takes over no other children.
    ///
    /// The leave begins when the future is first polled, and goes on if it is dropped. Further calls wait for the same leave and return its
    /// outcome, also after the node has left.
    ///
    /// The process must not be killed before this returns. The manual shows
    /// [how long a shutdown takes](crate::manual::deployments#how-long-a-shutdown-takes), and what to set.
    ///
    /// Use [`ChildSpec::leave_stage`](crate::ChildSpec::leave_stage) to move children last that others depend on.
    /// [`Event::LeaveUnderWay`](crate::Event::LeaveUnderWay) and the log report progress.
    ///
    /// # Errors
    /// - [`LeaveError::StillRunning`] if children did not end after being aborted. The node remains in the cluster, draining.
    /// - [`LeaveError::StatesLost`] if `leave_timeout` expired during a state transfer. The node has left.
    /// - [`LeaveError::SavesUnfinished`] if children ended before the store had committed their last save. The node has left.
    ///
    /// State that no node takes over, or whose transfer stalls, is logged and counted as lost but is not an error.
    #[doc(alias = "drain", alias = "shutdown")]
    pub async fn leave(&self) -> Result<(), LeaveError> {
        admin::pass_on(&self.inner.dispatcher);
        let timeout = self.inner.leave_timeout.total(self.dispatcher().tasks.grace_max());
        match self.dispatcher().command(Command::Leave { timeout }, None).never_cancelled().await {
            Ok(Reply::Left(result)) => result,
            Ok(other) => Err(unexpected(other).into()),
            // A leave that ends the node sends no reply. Its outcome follows when the sockets are closed.
            Err(why @ Unavailable::NodeGone) => {
                let mut left = self.inner.left.clone();
                let outcome = left.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
                outcome.unwrap_or(Err(why.into()))
            }
            Err(why) => Err(why.into()),
        }
    }

    pub(super) fn cluster(&self) -> &str {
        &self.inner.cluster
    }

    pub(super) fn leave_timeout(&self) -> LeaveTimeout {
        self.inner.leave_timeout
    }

    /// Returns the dispatcher of this node's calls to children.
    pub(crate) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.inner.dispatcher
    }

    /// Returns a handle that does not keep the node alive.
    pub(super) fn downgrade(&self) -> Node {
        Node { inner: self.inner.clone(), _keep_alive: None }
    }

    pub(super) fn rates(&self) -> &Rates {
        &self.inner.rates
    }

    pub(crate) fn workers(&self) -> &Workers {
        &self.inner.workers
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).field("addr", &self.addr()).finish_non_exhaustive()
    }
}
