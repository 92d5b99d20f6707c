//! The handle of a node: start, leave, and the way every call takes to the protocol loop.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::consume_budget;

use super::node_options::Choices;
use super::scope_builder::{ScopeBuilder, ScopeParts};
use crate::config::Config;
use crate::config::key::Key;
use crate::error::{LeaveError, SetKeyringError, StartNodeError, Unavailable};
use crate::proto::rpc::Target;
use crate::proto::{self, Command, ConnId, Epoch, InstanceId, Reply, RequestId, Rules, RunId, ScopeSetup, Stats};
use crate::runtime::driver::launch::{self, Started};
use crate::runtime::driver::loop_lag::LoopLag;
use crate::runtime::driver::shared_state::StateView;
use crate::runtime::observe::workers::Workers;
use crate::runtime::rpc::Dispatcher;
use crate::status::Standing;

/// A node of a cluster in this process: one UDP socket and one TCP listener on one port, a thread of its own for the protocol, and two
/// that bring its users what they can hold up, such as lines of the log. Its first call to a child starts one more, for timeouts. Cheap to clone.
///
/// When the last handle is dropped (this one, its clones and every [`Supervisor`](crate::Supervisor) of it), the node
/// leaves in the background as [`leave`](Self::leave) does: it hands its children over for up to `leave_timeout`, stops
/// the rest, and goes. When the tokio runtime on which it was started is shut down, its children are dropped with it,
/// so the node leaves at once. To be sure that it has left before the process ends, await [`leave`](Self::leave).
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    about: About,
    leave_timeout: Duration,
    next_request: AtomicU64,
    view: StateView,
    lag: LoopLag,
    standing: watch::Receiver<Standing>,
    calls: mpsc::UnboundedSender<LoopRequest>,
    workers: Workers,
    dispatcher: Arc<Dispatcher>,
}

/// What is fixed for the life of a node.
pub(crate) struct About {
    pub(crate) name: String,
    pub(crate) addr: SocketAddr,
    pub(crate) instance: InstanceId,
}

/// What handles ask of the protocol loop.
pub(crate) enum LoopRequest {
    /// A command, and where its answer goes. At its timeout a wait is cancelled.
    Command { request: RequestId, command: Command, timeout: Option<Duration>, reply: oneshot::Sender<Reply> },
    /// Joins a scope.
    Join { request: RequestId, setup: ScopeSetup, parts: ScopeParts, reply: oneshot::Sender<Reply> },
    /// Nobody waits for the answer any more.
    Cancel(RequestId),
    /// Reads what [`StateView::peek`] could not, because the loop was at work.
    Read(Box<dyn FnOnce(&proto::Node) + Send>),
    /// The figures.
    Stats(oneshot::Sender<Stats>),
    /// Opens a stream for calls to this node.
    Dial(InstanceId),
    /// A stream for calls has ended.
    ConnectionEnded(ConnId),
    /// A child of this node has to start anew, above this run.
    Outrun(Target, Epoch),
    /// A connection to this member has been silent.
    CheckCalls(InstanceId, ConnId),
    /// The connections of this member are served; the token of its check.
    ConfirmCalls(InstanceId, u64),
    /// The `init` of a run waits for a child.
    Dependency(RunId, Target),
}

/// Makes a [`Node`]; from [`Node::builder`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens until it is started"]
pub struct NodeBuilder {
    config: Config,
    choices: Choices,
}

impl NodeBuilder {
    /// Takes rules out, to show that a test notices. Nothing happens without the feature `simulation`.
    #[doc(hidden)]
    pub fn rules(mut self, rules: Rules) -> Self {
        self.choices.rules = rules;
        self
    }

    /// Sets the largest request that this node makes of a child, and the largest reply of its children, in bytes: 1 to 16 MiB. Larger
    /// ones are refused before they leave, as [`Undelivered::TooLarge`](crate::Undelivered::TooLarge) and
    /// [`InDoubt::Unsent`](crate::InDoubt::Unsent). Default: 16 MiB, which is as much as any node takes.
    ///
    /// # Example
    /// ```
    /// let builder = haulout::Node::builder(haulout::Config::default()).call_bytes_max(1 << 20);
    /// ```
    pub fn call_bytes_max(mut self, bytes: usize) -> Self {
        self.choices.call_bytes_max = bytes;
        self
    }

    /// Sets the largest state that a child of this node can [hand over](crate::ChildContext::hand_over), in bytes: 1 to 64 MiB. Default:
    /// 1 MiB. A child is down while its state is transferred, and its next run keeps the serialized state in memory.
    ///
    /// Nodes take states of any allowed size, whatever their own setting. Those of version 0.1.1 take at most 1 MiB.
    pub fn state_bytes_max(mut self, bytes: usize) -> Self {
        self.choices.state_bytes_max = bytes;
        self
    }

    /// Sets for how long a transfer of state from this node may make no progress: at most a minute. After that the child starts without
    /// its state; with zero, always. Default: 2 s.
    ///
    /// It does not limit how long a transfer takes. Progress is every 16 KiB that the receiving node acknowledges, of any state.
    /// Four round trips are added, and an overloaded node stretches it as it does its other timeouts.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// let builder = haulout::Node::builder(haulout::Config::default());
    /// let builder = builder.state_bytes_max(64 << 10).state_timeout(Duration::from_secs(5));
    /// ```
    pub fn state_timeout(mut self, timeout: Duration) -> Self {
        self.choices.state_timeout = timeout;
        self
    }

    /// Opens the sockets and starts the node. It resolves when the node listens; it finds the others in the
    /// background. Children will run on the tokio runtime on which this is called.
    ///
    /// # Errors
    /// [`StartNodeError`], which says what to change; nothing is left behind.
    pub async fn start(self) -> Result<Node, StartNodeError> {
        let leave_timeout = self.config.leave_timeout;
        let (started, calls, workers) = launch::node(self.config, self.choices).await?;
        let Started { about, view, lag, standing, dispatcher } = started;
        let next_request = AtomicU64::new(0);
        let inner = Inner { about, leave_timeout, next_request, view, lag, standing, calls, workers, dispatcher };
        Ok(Node { inner: Arc::new(inner) })
    }
}

impl Node {
    /// Begins to make a node with this configuration.
    pub fn builder(config: Config) -> NodeBuilder {
        NodeBuilder { config, choices: Choices::default() }
    }

    /// The stable name of the node, by which children are placed.
    pub fn name(&self) -> &str {
        &self.inner.about.name
    }

    /// The advertised address.
    pub fn addr(&self) -> SocketAddr {
        self.inner.about.addr
    }

    /// This instance of the node.
    pub fn instance(&self) -> InstanceId {
        self.inner.about.instance
    }

    /// How this node stands to its cluster, now and whenever that changes: whether it was let in, and if not, why. Closed when the
    /// node is gone.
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
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.inner.standing.clone()
    }

    /// For how long the protocol loop of this node has been held up: next to nothing while it turns, also while the node has nothing
    /// to do. Answered at once, whatever the loop does.
    ///
    /// This is the question for a liveness probe, since only a new process helps a node whose loop stands still. A loop that works is
    /// late by milliseconds, on a busy host by more; 10 s mean that it is stuck or that the whole process was stopped. Do not restart
    /// a node for its [`standing`](Self::standing): one that has lost all others is the last that knows the children.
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
    pub fn lateness(&self) -> Result<Duration, Unavailable> {
        if self.inner.calls.is_closed() { Err(Unavailable::NodeGone) } else { Ok(self.inner.lag.lateness()) }
    }

    /// What the node has counted since it started, and how it stands. Costs a walk over the members, so ask once a
    /// second, not for each request.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if it has left.
    pub async fn stats(&self) -> Result<Stats, Unavailable> {
        let (reply, answer) = oneshot::channel();
        self.send(LoopRequest::Stats(reply));
        answer.await.map_err(|_| Unavailable::NodeGone)
    }

    /// Replaces the keyring: the first key seals from now on, and each opens. The configuration of the node, and what it would
    /// read at its next start, is not touched.
    ///
    /// To change the key of a cluster without downtime, go through it three times, on every node and, for the next start, in
    /// its configuration:
    ///
    /// 1. add the new key behind the old one: every node can now read both;
    /// 2. put the new key first: every node seals with it;
    /// 3. remove the old key: nobody who has only that one is heard any more.
    ///
    /// Each step has to be through everywhere before the next begins. Between two steps nodes that have taken one and nodes
    /// that have not hear each other, also across a partition that heals later.
    ///
    /// # Errors
    /// [`SetKeyringError`]; the old ring stays.
    ///
    /// # Example
    /// ```no_run
    /// # async fn rotate(node: &haulout::Node, old: haulout::Key, new: haulout::Key) -> Result<(), haulout::SetKeyringError> {
    /// node.set_keyring(vec![old.clone(), new.clone()]).await?;   // on every node
    /// node.set_keyring(vec![new.clone(), old]).await?;           // then again on every node
    /// node.set_keyring(vec![new]).await                          // and once more
    /// # }
    /// ```
    pub async fn set_keyring(&self, keys: Vec<Key>) -> Result<(), SetKeyringError> {
        match self.call(Command::SetKeyring { keys }, None).await? {
            Reply::KeyringSet(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Begins to join a scope: supervisors cooperate within one scope only.
    pub fn scope(&self, name: impl Into<String>) -> ScopeBuilder {
        ScopeBuilder::new(self.clone(), name.into())
    }

    /// Leaves the cluster: hands every child over, then goes. It resolves when the sockets are closed.
    ///
    /// The node stays until the next runs of its children have the states that they [handed over](crate::ChildContext::hand_over).
    /// Children that nobody takes over within the configured `leave_timeout` are stopped by their shutdown policies, and their states get
    /// one more second. Calls in flight, those of clients too, get their own time within `leave_timeout`. Every call after it fails with
    /// [`Unavailable::NodeGone`].
    ///
    /// Those that others need can go last: see [`ChildSpec::leave_stage`](crate::ChildSpec::leave_stage).
    /// [`Event::LeaveUnderWay`](crate::Event::LeaveUnderWay) and the log tell how far it is.
    ///
    /// # Errors
    /// [`LeaveError::StillRunning`] if children did not end although they were aborted; the node is then still there,
    /// draining. [`LeaveError::StatesLost`] if the time ran out in the middle of a state transfer; the node has then left. A state that
    /// has no successor or times out is logged and counted as lost, and is not an error.
    pub async fn leave(&self) -> Result<(), LeaveError> {
        match self.call(Command::Leave { timeout: self.inner.leave_timeout }, None).await? {
            Reply::Left(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Sends a command to the protocol loop and waits for its answer, telling the loop if this future is dropped.
    pub(crate) async fn call(&self, command: Command, timeout: Option<Duration>) -> Result<Reply, Unavailable> {
        self.ask(|request, reply| LoopRequest::Command { request, command, timeout, reply }).await
    }

    pub(crate) async fn join(&self, setup: ScopeSetup, parts: ScopeParts) -> Result<Reply, Unavailable> {
        self.ask(|request, reply| LoopRequest::Join { request, setup, parts, reply }).await
    }

    async fn ask(
        &self,
        call: impl FnOnce(RequestId, oneshot::Sender<Reply>) -> LoopRequest,
    ) -> Result<Reply, Unavailable> {
        let request = RequestId(self.inner.next_request.fetch_add(1, Ordering::Relaxed));
        let (reply, answer) = oneshot::channel();
        self.send(call(request, reply));
        answer_or_cancel(answer, || self.send(LoopRequest::Cancel(request))).await
    }

    /// This node's part in calls to children.
    pub(crate) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.inner.dispatcher
    }

    pub(crate) fn workers(&self) -> &Workers {
        &self.inner.workers
    }

    /// Reads the state machine at once; `None` if the loop is at work just now or gone.
    pub(crate) fn peek<T>(&self, read: impl FnOnce(&proto::Node) -> T) -> Option<T> {
        self.inner.view.peek(read)
    }

    /// Reads the state machine, at once if it can be.
    pub(crate) async fn look<T: Send + 'static>(
        &self,
        look: impl Fn(&proto::Node) -> T + Copy + Send + 'static,
    ) -> Result<T, Unavailable> {
        consume_budget().await;
        match self.peek(look) {
            Some(seen) => Ok(seen),
            None => self.read(look).await,
        }
    }

    /// Has the protocol loop read the state machine.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&proto::Node) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (reply, answer) = oneshot::channel();
        // Fails only if the caller has gone.
        self.send(LoopRequest::Read(Box::new(move |node| drop(reply.send(read(node))))));
        answer.await.map_err(|_| Unavailable::NodeGone)
    }

    /// If the node is gone the call is dropped, which its answer shows. Awaiting that spends the task's budget, as returning early would not.
    fn send(&self, call: LoopRequest) {
        let _ = self.inner.calls.send(call);
    }
}

/// Waits for the answer of the protocol loop. If this is dropped before, the call is cancelled.
pub(crate) async fn answer_or_cancel(
    answer: oneshot::Receiver<Reply>,
    cancel: impl FnOnce(),
) -> Result<Reply, Unavailable> {
    let mut waiting = Waiting(Some(cancel));
    let reply = answer.await;
    waiting.0.take();
    match reply {
        Ok(Reply::Unavailable(why)) => Err(why),
        Ok(reply) => Ok(reply),
        Err(_) => Err(Unavailable::NodeGone),
    }
}

struct Waiting<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for Waiting<F> {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|cancel| cancel());
    }
}

/// An answer of the wrong type: a bug, which must not become a panic in the user's process.
pub(crate) fn unexpected(reply: Reply) -> Unavailable {
    debug_assert!(false, "unexpected reply {reply:?}");
    tracing::error!(?reply, "bug: a call got the reply of another call; report it");
    Unavailable::NodeGone
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).field("addr", &self.addr()).finish_non_exhaustive()
    }
}
