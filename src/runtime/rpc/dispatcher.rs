//! The dispatcher: the call state of a node or client, shared by callers, children and connection tasks.

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::connection_registry::CallConnections;
use super::detached_sends::DetachedSends;
use super::outcomes::Outcomes;
use super::shared_state::StateView;
use super::timers::Timers;
use super::{LoopRequest, unexpected};
use crate::admin::HaltedRollout;
use crate::base::ordered::OrdMap;
use crate::error::{CallError, Unavailable, Undelivered};
use crate::proto::rpc::{self, Answer, BODY_BYTES_MAX, CallNo, CallOutput, Calls, Ended, MarkState, RunMark, Target};
use crate::proto::{Command, Epoch, InstanceId, Node, Reply, RequestId, Rules, RunId, ScopeId, Start, Stats, Time};
use crate::runtime::actor_tasks::ActorTasks;
use crate::runtime::observe::blocking::Polls;
use crate::runtime::observe::handlers::HandlerLog;
use crate::runtime::observe::histogram::Durations;
use crate::runtime::observe::loads::Loads;
use crate::runtime::observe::operator_log::OperatorLog;
use crate::runtime::observe::tasks::TaskLog;
use crate::runtime::sync::{BoxCall, erased, lock};
use crate::runtime::system::clock::Clock;
use crate::status::{ChildStatus, NotRunning};

/// What a caller is woken with.
pub(in crate::runtime) enum Progress {
    Ended(Result<Bytes, CallError>),
    /// A sweep has found the call pending. Its result comes through this channel.
    Slow(oneshot::Receiver<Progress>),
}

/// Whether a sweep is scheduled, and how far the last one has come.
#[derive(Default)]
pub(super) struct Sweeps {
    pub(super) is_scheduled: AtomicBool,
    /// The last call that a sweep has passed.
    pub(super) swept: Mutex<CallNo>,
}

/// Answers a request that is addressed to a node.
pub(crate) type NodeHandler = fn(Arc<Dispatcher>, rpc::Request) -> BoxCall<Result<Vec<u8>, Ended>>;

/// Where the result of a call goes.
pub(super) type Caller = oneshot::Sender<Progress>;
type Output = CallOutput<Caller, Waker>;
/// A result from the protocol loop. One type for all, so that their channel is compiled once.
pub(in crate::runtime) type Untyped = Box<dyn Any + Send>;

/// The lookup of a child is restarted after this long, if calls are still waiting.
const SEEK_MAX: Duration = Duration::from_secs(10);

/// Drives the state machine of calls. One lock protects it, which is held for less than a microsecond at a time and never while user code
/// runs.
pub(crate) struct Dispatcher {
    calls: Mutex<Calls<Caller, Waker>>,
    pub(in crate::runtime) clock: Clock,
    /// The tokio runtime of the children, or of the client.
    pub(in crate::runtime) user: Handle,
    pub(in crate::runtime) view: StateView,
    /// Weak, because only handles keep the protocol loop alive.
    to_loop: mpsc::WeakUnboundedSender<LoopRequest>,
    pub(super) connections: CallConnections,
    requests: AtomicU64,
    pub(in crate::runtime) timers: Timers,
    pub(super) sweeps: Sweeps,
    pub(super) detached: DetachedSends,
    pub(super) outcomes: Outcomes,
    /// Until when runs may take requests, in nanoseconds.
    allowed_until: AtomicU64,
    pub(super) dead_connections: AtomicU64,
    /// The messages that were dropped because their actor does not exist.
    pub(in crate::runtime) dropped_messages: AtomicU64,
    /// The size limit of the requests and replies that are sent from here.
    pub(in crate::runtime) body_bytes_max: usize,
    /// Knows which run of this node a thread is polling.
    pub(in crate::runtime) polls: Arc<Polls>,
    pub(in crate::runtime) handlers: HandlerLog,
    pub(in crate::runtime) loads: Loads,
    /// It is set in a node, and not in a client.
    pub(in crate::runtime) operator_log: OnceLock<OperatorLog>,
    pub(in crate::runtime) tasks: TaskLog,
    pub(in crate::runtime) actor_tasks: ActorTasks,
    /// The scopes in which this node has not passed the readiness check of a rolling update, each with its failure if it has failed.
    pub(in crate::runtime) unready_rollouts: Mutex<OrdMap<ScopeId, Option<HaltedRollout>>>,
    /// The number of children in each scope of the store that has no member, with the time at which they were counted.
    pub(in crate::runtime) abandoned_scopes: Mutex<OrdMap<Arc<str>, (Time, usize)>>,
    /// What the store's clock showed when the dispatcher's clock began, as far as sends know, or 0.
    pub(in crate::runtime) store_origin: AtomicU64,
    /// In a node, what answers the requests of operators.
    pub(super) handler: OnceLock<NodeHandler>,
    /// In a client, the destination of every request.
    gateway: Option<InstanceId>,
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dispatcher").finish_non_exhaustive()
    }
}

impl Dispatcher {
    /// A client's id for the node to which it is connected.
    pub(in crate::runtime) const GATEWAY: InstanceId = InstanceId::new(2);

    pub(in crate::runtime) fn new(
        calls: Calls<Caller, Waker>,
        clock: Clock,
        user: Handle,
        view: StateView,
        to_loop: mpsc::WeakUnboundedSender<LoopRequest>,
        body_bytes_max: usize,
    ) -> Self {
        Dispatcher {
            calls: Mutex::new(calls),
            clock,
            timers: Timers::new(user.clone()),
            user,
            view,
            to_loop,
            connections: CallConnections::default(),
            requests: AtomicU64::new(0),
            sweeps: Sweeps::default(),
            detached: DetachedSends::default(),
            outcomes: Outcomes::default(),
            allowed_until: AtomicU64::new(u64::MAX),
            dead_connections: AtomicU64::new(0),
            dropped_messages: AtomicU64::new(0),
            body_bytes_max,
            polls: Arc::default(),
            handlers: HandlerLog::default(),
            loads: Loads::default(),
            operator_log: OnceLock::new(),
            tasks: TaskLog::default(),
            actor_tasks: ActorTasks::default(),
            unready_rollouts: Mutex::default(),
            abandoned_scopes: Mutex::default(),
            store_origin: AtomicU64::new(0),
            handler: OnceLock::new(),
            gateway: None,
        }
    }

    /// Creates the dispatcher of a client. Its requests go to the dialler instead of a protocol loop.
    pub(in crate::runtime) fn of_client(user: Handle, to_loop: mpsc::WeakUnboundedSender<LoopRequest>) -> Arc<Self> {
        let calls = Calls::new(InstanceId::new(1), Rules::default()).of_client();
        let base = Dispatcher::new(calls, Clock::start(), user, StateView::disconnected(), to_loop, BODY_BYTES_MAX);
        Arc::new(Dispatcher { gateway: Some(Self::GATEWAY), ..base })
    }

    /// Creates a dispatcher that reaches no node.
    #[cfg(test)]
    pub(in crate::runtime) fn disconnected(user: Handle) -> Arc<Self> {
        let (to_loop, _) = mpsc::unbounded_channel();
        Dispatcher::of_client(user, to_loop.downgrade())
    }

    /// Runs `act` on the state machine under the lock, and then performs its outputs.
    pub(in crate::runtime) fn with<T>(self: &Arc<Self>, act: impl FnOnce(&mut Calls<Caller, Waker>, Time) -> T) -> T {
        let now = self.clock.now();
        let mut calls = lock(&self.calls);
        let done = act(&mut calls, now);
        self.unlock_and_perform(calls);
        done
    }

    /// Most steps have one output or none, and need no list.
    fn unlock_and_perform(self: &Arc<Self>, mut calls: MutexGuard<'_, Calls<Caller, Waker>>) {
        let Some(first) = calls.poll_output() else { return };
        let rest: Vec<_> = std::iter::from_fn(|| calls.poll_output()).collect();
        drop(calls);
        self.perform(first);
        for output in rest {
            self.perform(output);
        }
    }

    /// Renews the lease of [`Node::requests_allowed_until`], and wakes the runs that have found it expired.
    pub(in crate::runtime) fn allow_requests_until(self: &Arc<Self>, until: Time) {
        let before = Time::from_nanos(self.allowed_until.swap(until.as_nanos(), Ordering::SeqCst));
        // The clock is read after the swap, so it is not behind that of a run which saw the old lease.
        if until > before && before <= self.clock.now() {
            self.with(|calls, now| calls.release_requests(now));
        }
    }

    /// Whether runs may take requests. Call it under the lock.
    pub(in crate::runtime) fn allows_requests(&self, now: Time) -> bool {
        now.as_nanos() < self.allowed_until.load(Ordering::SeqCst)
    }

    /// Adds the dispatcher's counters to `stats`.
    pub(in crate::runtime) fn measure(&self, stats: &mut Stats) {
        stats.call_connections_dead += self.dead_connections.load(Ordering::Relaxed);
        stats.durable_messages_dropped += self.dropped_messages.load(Ordering::Relaxed);
        stats.detached_sends_failed += self.detached.failed();
        self.outcomes.measure(stats);
        lock(&self.calls).measure(stats);
    }

    pub(in crate::runtime) fn call_durations(&self) -> Durations {
        self.outcomes.durations.read()
    }

    fn perform(self: &Arc<Self>, output: Output) {
        match output {
            CallOutput::Wake(waker) => waker.wake(),
            CallOutput::Ended { caller, result } => {
                // Fails only if the caller is gone.
                let _ = caller.send(Progress::Ended(result));
            }
            CallOutput::Seek { to, not, pause, start, by } => self.seek(to, not, pause, start, by),
            CallOutput::Awaited { to, by } => {
                self.send_to_loop(LoopRequest::Dependency(by, to));
            }
            CallOutput::Dial(host) => {
                if !self.send_to_loop(LoopRequest::Dial(host)) {
                    self.unreachable(host);
                }
            }
            CallOutput::Outrun { to, epoch } => {
                self.send_to_loop(LoopRequest::Outrun(to, epoch));
            }
            CallOutput::Used => {
                self.send_to_loop(LoopRequest::Used);
            }
            CallOutput::Failed { from: (conn, call), to, error } => {
                let error = self.explain(&to, error);
                self.with(|calls, now| calls.answer(now, conn, Answer::Failed { call, error }));
            }
            CallOutput::Close(conn) => self.connections.abort(conn),
            CallOutput::Check { host, conn } => {
                self.send_to_loop(LoopRequest::CheckCalls(host, conn));
            }
        }
    }

    pub(in crate::runtime) fn is_loop_gone(&self) -> bool {
        self.to_loop.upgrade().is_none_or(|to_loop| to_loop.is_closed())
    }

    /// Sends a request to the protocol loop. Returns `false` if the loop is gone.
    pub(in crate::runtime) fn send_to_loop(&self, call: LoopRequest) -> bool {
        let Some(to_loop) = self.to_loop.upgrade() else { return false };
        to_loop.send(call).is_ok()
    }

    /// Looks up the node of a child: immediately if it is known, otherwise in a task.
    fn seek(
        self: &Arc<Self>,
        to: Target,
        not: Option<Epoch>,
        pause: Duration,
        start: Option<Start>,
        by: Option<RunId>,
    ) {
        if pause.is_zero()
            && let Some(found) = self.lookup(&to, not, start.is_some())
        {
            self.found(&to, found);
            return;
        }

        if let Some(by) = by {
            self.send_to_loop(LoopRequest::Dependency(by, to.clone()));
        }
        let dispatcher = self.clone();
        self.user.spawn(erased(async move {
            if !pause.is_zero() {
                dispatcher.timers.sleep(pause).await;
            }
            let found = match dispatcher.lookup(&to, not, start.is_some()) {
                Some(found) => found,
                None => match dispatcher.ask_where(&to, not, start).await {
                    Some(found) => found,
                    None => {
                        dispatcher.with(|calls, now| calls.lookup_timed_out(now, &to));
                        return;
                    }
                },
            };
            dispatcher.found(&to, found);
        }));
    }

    /// With `may_start`, a child that can't run is left to the protocol loop, which may replace it.
    fn lookup(&self, to: &Target, not: Option<Epoch>, may_start: bool) -> Option<Result<InstanceId, Undelivered>> {
        if let Some(gateway) = self.gateway {
            return Some(Ok(gateway));
        }
        if let Some(node) = to.node() {
            return self.view.peek(|state| find_node(state, node));
        }
        match self.view.peek(|node| node.host_of(to.scope(), to.id(), not))? {
            Some(Err(_)) if may_start => None,
            found => found,
        }
    }

    fn found(self: &Arc<Self>, to: &Target, found: Result<InstanceId, Undelivered>) {
        self.with(|calls, now| calls.found(now, to, found, &self.check_mark()));
    }

    /// Asks the protocol loop for the node of a child. Returns `None` on timeout.
    async fn ask_where(
        &self,
        to: &Target,
        not: Option<Epoch>,
        start: Option<Start>,
    ) -> Option<Result<InstanceId, Undelivered>> {
        if let Some(node) = to.node() {
            let found = self.read(move |state| find_node(state, node)).await;
            return Some(found.unwrap_or_else(|why| Err(why.into())));
        }
        let command = Command::seek(to.scope(), to.id().clone(), not, start);
        match self.command(command, Some(SEEK_MAX)).await {
            Ok(Reply::Found(found)) => Some(found),
            Ok(_) => None,
            Err(why) => Some(Err(why.into())),
        }
    }

    /// Sends the protocol loop a command, without keeping the node from leaving.
    pub(in crate::runtime) fn command(&self, command: Command, timeout: Option<Duration>) -> PendingReply<'_> {
        let command = Box::new(command);
        self.ask(|request, reply| LoopRequest::Command { request, command, timeout, by: None, reply })
    }

    /// Like [`command`](Self::command), with the name of the requester.
    pub(in crate::runtime) fn command_by(&self, command: Command, by: Option<Arc<str>>) -> PendingReply<'_> {
        /// The name is chosen by a client, and is kept in the history.
        const BY_CHARS_MAX: usize = 128;
        let by = by.map(|by| match by.char_indices().nth(BY_CHARS_MAX) {
            Some((end, _)) => by[..end].into(),
            None => by,
        });
        let command = Box::new(command);
        self.ask(|request, reply| LoopRequest::Command { request, command, timeout: None, by, reply })
    }

    /// Sends a request to the loop. If the node is gone, the request is dropped, which closes its reply channel. Awaiting that channel uses
    /// the task's cooperative budget, which an early return would not.
    pub(in crate::runtime) fn ask(
        &self,
        make: impl FnOnce(RequestId, oneshot::Sender<Reply>) -> LoopRequest,
    ) -> PendingReply<'_> {
        let request = RequestId(self.requests.fetch_add(1, Ordering::Relaxed));
        let (reply, answer) = oneshot::channel();
        self.send_to_loop(make(request, reply));
        PendingReply { dispatcher: self, unanswered: Some(request), answer }
    }

    /// Waits until the status of a child differs from `known`.
    pub(super) async fn watch(&self, to: &Target, known: Option<ChildStatus>) -> Result<ChildStatus, Unavailable> {
        match self.command(Command::Watch { scope: to.scope(), id: to.id().clone(), known }, None).await? {
            Reply::Status(status) => Ok(*status),
            other => Err(unexpected(other)),
        }
    }

    /// Returns a function that tells what the node knows about a run, if that can be read without waiting.
    pub(super) fn check_mark(&self) -> impl Fn(&Target, &RunMark) -> MarkState + '_ {
        |to, run| match to.node() {
            Some(_) => MarkState::Live(*run),
            None => self.view.peek(|node| node.check_mark(to.scope(), to.id(), run)).unwrap_or(MarkState::Unsure),
        }
    }

    /// Replaces a timeout with the reason why the child is not running or is held up by the store, if there is one.
    pub(super) fn explain(&self, to: &Target, error: CallError) -> CallError {
        let CallError::Undelivered(timeout @ (Undelivered::NotReached | Undelivered::NoInbox | Undelivered::NotTaken)) =
            &error
        else {
            return error;
        };

        let explain = |node: &Node| {
            if let Some(why) = node.why_not_running(to.scope(), to.id()).ok()?
                && (*timeout == Undelivered::NotReached || matches!(why, NotRunning::StoreBlocks(_)))
            {
                return Some(why);
            }
            let node = node.store_fails_for(to.scope(), to.id())?;
            Some(NotRunning::StoreBlocks(format!("it is on {node}, whose loads and saves fail").into()))
        };
        match self.view.peek(explain).flatten() {
            Some(why) => Undelivered::NotRunning(why).into(),
            None => error,
        }
    }

    /// Reads the node's state machine, through the protocol loop if that holds the lock.
    pub(in crate::runtime) async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&Node) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        if let Some(seen) = self.view.peek(&read) {
            return Ok(seen);
        }
        let answer = self.read_in_loop(Box::new(move |node| Box::new(read(node))));
        Self::typed(answer.await.ok())
    }

    /// The part of [`read`](Self::read) that is compiled only once.
    fn read_in_loop(&self, read: Box<dyn FnOnce(&Node) -> Untyped + Send>) -> oneshot::Receiver<Untyped> {
        let (reply, answer) = oneshot::channel();
        self.send_to_loop(LoopRequest::Read(Box::new(move |node| {
            let _ = reply.send(read(node));
        })));
        answer
    }

    /// Restores the type of the protocol loop's answer. There is none if the loop has ended.
    pub(in crate::runtime) fn typed<T: 'static>(answer: Option<Untyped>) -> Result<T, Unavailable> {
        match answer.map(Untyped::downcast) {
            Some(Ok(typed)) => Ok(*typed),
            _ => Err(Unavailable::NodeGone),
        }
    }

    pub(in crate::runtime) fn unreachable(self: &Arc<Self>, host: InstanceId) {
        self.with(|calls, now| calls.unreachable(now, host));
    }
}

/// The reply of the protocol loop to a request. Dropping it early notifies the loop.
#[must_use]
pub(in crate::runtime) struct PendingReply<'a> {
    dispatcher: &'a Dispatcher,
    unanswered: Option<RequestId>,
    answer: oneshot::Receiver<Reply>,
}

impl PendingReply<'_> {
    /// Leaves the request with the loop even if this is dropped.
    pub(in crate::runtime) fn never_cancelled(mut self) -> Self {
        self.unanswered = None;
        self
    }
}

impl Future for PendingReply<'_> {
    type Output = Result<Reply, Unavailable>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(Pin::new(&mut self.answer).poll(cx));
        self.unanswered = None;
        Poll::Ready(match reply {
            Ok(Reply::Unavailable(why)) => Err(why),
            reply => reply.map_err(|_| Unavailable::NodeGone),
        })
    }
}

impl Drop for PendingReply<'_> {
    fn drop(&mut self) {
        if let Some(request) = self.unanswered {
            self.dispatcher.send_to_loop(LoopRequest::Cancel(request));
        }
    }
}

/// Looks up a target that stands for a node.
fn find_node(state: &Node, node: InstanceId) -> Result<InstanceId, Undelivered> {
    if state.answers_operators(node) { Ok(node) } else { Err(Undelivered::NotFound) }
}
