//! What a user's child is: the [`Child`] trait and what a running child is told.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tracing::{Span, error_span};

use super::blocking::Polls;
use super::state_codec::{self, StateType};
use super::state_use::{Reading, StateUse};
use super::stop_signal::{PendingWakes, StopLevel, StopNotice, StopSignal, Unread};
use super::tasks::shortened;
use crate::error::{SpecError, StateError};
use crate::proto::rpc::{Back, Ended, RunMark, Target};
use crate::proto::{ChildEvent, Epoch, RunId, ScopeId, StartChild};
use crate::runtime::clock::Clock;
use crate::runtime::observe::log_writer::NodeSpan;
use crate::runtime::rpc::{Access, ChildRef, Dispatcher, Inbox, InboxReader};
use crate::spec::ChildId;
use crate::status::reasons::{StartReason, StateStatus, StopReason};

/// Any error that a child may end with; its text is shown in listings and events, shortened to 256 bytes.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A long-running task that haulout keeps running on exactly one node of a scope.
///
/// The value is the child's arguments: it is serialized into a [`ChildSpec`](crate::ChildSpec), sent to the node that is to run it, and
/// deserialized there. So it holds what identifies the work, not connections or handles. Those are made in
/// [`init`](Self::init) (in fields marked `#[serde(skip)]`) or in [`run`](Self::run), or handed over by the node that runs it
/// ([`ScopeBuilder::kind_with`](crate::ScopeBuilder::kind_with)).
///
/// Arguments that do not deserialize on a node (an older version of the service, say) are declined by it, and the
/// child is given to the next node. Which changes of a type earlier and later versions can read is [below](#how-arguments-may-change).
///
/// # Example
/// ```
/// use haulout::{BoxError, Child, ChildContext};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Greeter {
///     name: String,
/// }
///
/// impl Child for Greeter {
///     const KIND: &'static str = "greeter";
///
///     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
///         println!("hello {}, from {}", self.name, ctx.node());
///         ctx.stopping().await;
///         Ok(())
///     }
/// }
/// ```
///
#[doc = include_str!("../../../docs/arguments.md")]
pub trait Child: Serialize + DeserializeOwned + Send + 'static {
    /// The name under which nodes register how to run this child: 1 to 255 bytes, the same on every node and in
    /// every version of the service. To rename it, list the old name in [`FORMER_KINDS`](Self::FORMER_KINDS).
    const KIND: &'static str;

    /// Names that [`KIND`](Self::KIND) had in earlier versions of the service. Nodes that register this type also run children
    /// that were started under them, with the same arguments. Default: none.
    ///
    /// Such a child keeps its old kind, in listings too, until its spec is replaced
    /// ([`or_update`](crate::StartChild::or_update)). Under the new kind it runs only on nodes that know that, so replace it when
    /// no old node is left, and remove the old name when no child has it any more. Each name counts as a kind of its own: two types
    /// can't be registered with the same one.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, Child, ChildContext};
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Monitor {}
    /// impl Child for Monitor {
    ///     const KIND: &'static str = "monitor";
    ///     const FORMER_KINDS: &'static [&'static str] = &["watcher"]; // until version 1.4
    /// #   async fn run(self, _: ChildContext) -> Result<(), BoxError> { Ok(()) }
    ///     // ...
    /// }
    /// ```
    const FORMER_KINDS: &'static [&'static str] = &[];

    /// Prepares the child. It is *starting* until this returns, and *running* from then on.
    ///
    /// An error, a panic or more time than `start_timeout` is a failed start: visible in listings, retried with
    /// backoff, without an effect on any other child. After 3 failed starts another node tries it. So check here for what
    /// the child needs from its host: a node that can't start children of a kind leaves them to nodes that can. Default: nothing
    /// to prepare.
    fn init(&mut self, ctx: &ChildContext) -> impl Future<Output = Result<(), BoxError>> + Send {
        let _ = ctx;
        async { Ok(()) }
    }

    /// Does the work until it is done or [`ChildContext::stopping`] resolves.
    ///
    /// Whether it is started again after `Ok`, an error or a panic is decided by its [`Restart`](crate::Restart)
    /// policy. It runs on the tokio runtime on which the node was started. A child that blocks its thread holds up
    /// that thread, never the supervisor.
    fn run(self, ctx: ChildContext) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// What a running child knows about itself. Cheap to clone.
#[derive(Clone)]
pub struct ChildContext {
    inner: Arc<Inner>,
}

/// One per run; what many runs have in common is shared.
struct Inner {
    id: ChildId,
    epoch: Epoch,
    run: RunId,
    signal: StopSignal,
    /// As what the run has first read its state.
    state_type: OnceLock<&'static StateType>,
    start_info: Arc<StartInfo>,
}

/// What runs have in common that were started in one scope of a node, for one reason.
#[derive(Debug)]
pub(crate) struct StartInfo {
    pub(crate) scope: Arc<str>,
    pub(crate) reason: StartReason,
    /// What the run before has left. Such a run shares this with no other.
    pub(crate) inherited: Option<Bytes>,
    pub(crate) state_status: StateStatus,
    /// Whether the run waits for a permission after its `init`. Nor does such a run share this.
    pub(crate) permission: Option<OnceLock<Permission>>,
    pub(crate) services: Arc<NodeServices>,
}

/// What has become of a run that was prepared before it was permitted.
#[derive(Debug)]
pub(crate) struct Permission {
    pub(crate) epoch: Epoch,
    pub(crate) reason: StartReason,
    pub(crate) inherited: Option<Bytes>,
    pub(crate) state_status: StateStatus,
}

impl StartInfo {
    fn permitted(&self) -> Option<&Permission> {
        self.permission.as_ref()?.get()
    }
}

/// Where the runs of a node report.
#[derive(Debug)]
pub(crate) struct NodeServices {
    pub(crate) clock: Clock,
    pub(crate) node: NodeSpan,
    pub(crate) reports: mpsc::UnboundedSender<(RunId, ChildEvent)>,
    /// How long an `init` may take.
    pub(crate) start_timeout: Duration,
    /// Who is polled where.
    pub(crate) polls: Arc<Polls>,
    /// Where requests for its children come in.
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) state_bytes_max: usize,
}

impl ChildContext {
    pub(crate) fn new(start: &StartChild, start_info: Arc<StartInfo>) -> Self {
        let (id, epoch, run) = (start.id.clone(), start.epoch, start.run);
        ChildContext {
            inner: Arc::new(Inner {
                id,
                epoch,
                run,
                signal: StopSignal::new(),
                state_type: OnceLock::new(),
                start_info,
            }),
        }
    }

    /// Makes the span for what the child logs. `None` where nobody listens, which then costs no more than this pointer.
    ///
    /// Not for the protocol loop: the subscriber is told of each span, and may block.
    pub(crate) fn span(&self) -> Option<Box<Span>> {
        let Inner { id, epoch, start_info, .. } = &*self.inner;
        let node = start_info.services.node.get();
        // Of the severest level, so that whatever a filter lets through of what the child logs has it around.
        let span = error_span!(
            target: "haulout::child", parent: node, "child", scope = &*start_info.scope, child = %id, epoch = %epoch
        );
        (!span.is_disabled()).then(|| Box::new(span))
    }

    /// Polls the child on this thread, which counts that.
    pub(crate) fn polled<T>(&self, poll: impl FnOnce() -> T) -> T {
        self.inner.start_info.services.polls.during(self.inner.run, poll)
    }

    /// The child's id.
    pub fn id(&self) -> &ChildId {
        &self.inner.id
    }

    /// The number of this run, higher than that of every earlier run that this node had heard of. It begins anew
    /// when the whole cluster starts anew, so it is no fencing token across that.
    ///
    /// Where `init` [runs first](crate::ChildSpec::init_first) it is final only when that has returned.
    pub fn epoch(&self) -> Epoch {
        self.inner.start_info.permitted().map_or(self.inner.epoch, |permission| permission.epoch)
    }

    /// The name of the node that runs it.
    pub fn node(&self) -> &str {
        self.inner.start_info.services.node.name()
    }

    /// The name of its scope.
    pub fn scope(&self) -> &str {
        &self.inner.start_info.scope
    }

    /// Why this run was started: what became of the run before. Known from the beginning of `init`; see
    /// [all reasons](crate#why-a-child-starts-and-stops).
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, StartReason};
    /// # async fn check_journal() -> Result<(), BoxError> { Ok(()) }
    /// async fn prepare(ctx: &ChildContext) -> Result<(), BoxError> {
    ///     match ctx.start_reason() {
    ///         // The run before was not told to stop.
    ///         StartReason::TakenOver { .. } | StartReason::Unknown => check_journal().await?,
    ///         StartReason::Restarted { after } => println!("again, after {after:?}"),
    ///         _ => {}
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn start_reason(&self) -> &StartReason {
        self.inner.start_info.permitted().map_or(&self.inner.start_info.reason, |permission| &permission.reason)
    }

    /// Resolves when the child is to end; at once if it was told so before.
    ///
    /// From then on it has [as long](Self::time_left) as its [`Shutdown`](crate::Shutdown) policy says before its future is dropped.
    /// [`stop_reason`](Self::stop_reason) says why. Safe to use in `select!` and from any number of tasks.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send {
        self.inner.signal.stopping()
    }

    /// Whether the child is to end.
    pub fn is_stopping(&self) -> bool {
        self.stop_level() != StopLevel::Run
    }

    /// Why the child is to end; `None` until it is told to. Later reasons do not change the first one.
    ///
    /// Where the tokio runtime of the children is shut down, they end without being told.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, StopReason};
    /// # async fn save() -> Result<(), BoxError> { Ok(()) }
    /// # async fn delete() -> Result<(), BoxError> { Ok(()) }
    /// async fn run(ctx: ChildContext) -> Result<(), BoxError> {
    ///     ctx.stopping().await;
    ///     match ctx.stop_reason() {
    ///         Some(StopReason::Terminated) => delete().await,
    ///         Some(StopReason::Superseded { .. }) => Ok(()), // the other run has newer state
    ///         _ => match ctx.time_left() {
    ///             Some(left) => tokio::time::timeout(left, save()).await?,
    ///             None => save().await,
    ///         },
    ///     }
    /// }
    /// ```
    pub fn stop_reason(&self) -> Option<StopReason> {
        Some(self.inner.signal.notice()?.reason)
    }

    /// How long the child still has until it is aborted, zero if that is over. `None` until it is told to stop, and if it then has all the
    /// time that it needs ([`Shutdown::Infinity`](crate::Shutdown::Infinity)).
    ///
    /// Before a child is told to stop, only its `init` has a limit, `start_timeout`, which is not shown here.
    pub fn time_left(&self) -> Option<Duration> {
        let abort_at = self.inner.signal.notice()?.abort_at?;
        Some(abort_at.since(self.inner.start_info.services.clock.now()))
    }

    /// Leaves state to the next run of this child, wherever that starts: [`inherited`](Self::inherited) gives it there.
    ///
    /// Call it when the child [is to end](Self::stopping), as the last thing that it does. A later call replaces what an earlier one has
    /// left. When the child moves, the next run starts as soon as its node has the state; nobody waits where nothing was left. State of
    /// 10 kB takes about as long as a round trip. A leaving node stays until the next run has it.
    ///
    /// It is kept in memory only. The next run begins without it if one of the two nodes dies, if the transfer makes no progress for
    /// [`state_timeout`](crate::NodeBuilder::state_timeout) or outlasts `leave_timeout`, or if no other node can take it. The loss is
    /// logged and counted, and [`state_status`](Self::state_status) tells the next run. An update drops the state unless the spec says
    /// [`keep_state`](crate::ChildSpec::keep_state). So write to disk what must survive a crash.
    ///
    /// # Errors
    /// [`StateError`] if the state does not serialize or takes more than
    /// [`state_bytes_max`](crate::NodeBuilder::state_bytes_max), 1 MiB by default. If the run then ends without having handed over
    /// another one, that counts as a lost state.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, Child, ChildContext};
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Serialize, Deserialize)]
    /// struct Counter {}
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Progress { count: u64 }
    ///
    /// impl Child for Counter {
    ///     const KIND: &'static str = "counter";
    ///
    ///     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
    ///         let mut progress: Progress = ctx.inherited()?.unwrap_or_default();
    ///         while !ctx.is_stopping() {
    ///             progress.count += 1;
    /// #           tokio::task::yield_now().await;
    ///         }
    ///         ctx.hand_over(&progress)?;
    ///         Ok(())
    ///     }
    /// }
    /// ```
    pub fn hand_over<S: Serialize + ?Sized>(&self, state: &S) -> Result<(), StateError> {
        let read_as = self.inner.state_type.get().copied();
        let written = state_codec::write(state, read_as, self.inner.start_info.services.state_bytes_max);
        let written = written.inspect_err(|_| self.inner.signal.use_state(StateUse::note_refusal))?;
        self.inner.signal.use_state(|state| state.hand_over(written));
        Ok(())
    }

    /// What the run right before this one has [left](Self::hand_over); `None` if that was nothing, or it got lost. Known from the
    /// beginning of `init`, and the same each time. [`state_status`](Self::state_status) says why there is none.
    ///
    /// If this run ends before its `init` has returned, the next one gets the same state. But if it fails and no call of this method could
    /// decode the state, that is dropped with a warning, and the child starts again without it.
    ///
    /// # Errors
    /// [`StateError::Deserialize`] if it is something else than `S`. The type may change between versions of the service as
    /// [arguments may](Child#how-arguments-may-change).
    pub fn inherited<S: DeserializeOwned>(&self) -> Result<Option<S>, StateError> {
        self.inner.state_type.get_or_init(StateType::of::<S>);
        let start_info = &self.inner.start_info;
        let inherited = start_info.permitted().map_or(&start_info.inherited, |permission| &permission.inherited);
        let state = inherited.as_deref().map(state_codec::read).transpose();
        let reading = match &state {
            Ok(None) => Reading::Absent,
            Ok(Some(_)) => Reading::Decoded,
            Err(error) => Reading::Failed(shortened(&error.to_string())),
        };
        if self.inner.signal.use_state(|state| state.note_reading(reading)) {
            let _ = start_info.services.reports.send((self.inner.run, ChildEvent::UsesState));
        }
        state
    }

    /// Whether this run has [inherited](Self::inherited) a state, and if not, whether there was none or it was lost. Known from the
    /// beginning of `init`; with [`init_first`](crate::ChildSpec::init_first) it is [`StateStatus::Unknown`] until `init` has returned.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, StateStatus};
    /// # async fn rebuild_from_database() -> Result<Vec<String>, BoxError> { Ok(Vec::new()) }
    /// async fn history(ctx: &ChildContext) -> Result<Vec<String>, BoxError> {
    ///     match ctx.inherited()? {
    ///         Some(history) => Ok(history),
    ///         None if ctx.state_status() == StateStatus::NoState => Ok(Vec::new()),
    ///         None => rebuild_from_database().await,
    ///     }
    /// }
    /// ```
    #[doc(alias = "state_lost")]
    pub fn state_status(&self) -> StateStatus {
        let start_info = &self.inner.start_info;
        start_info.permitted().map_or(start_info.state_status, |permission| permission.state_status)
    }

    pub(crate) fn stop_level(&self) -> StopLevel {
        self.inner.signal.get()
    }

    pub(crate) fn raise(&self, stop_level: StopLevel, notice: StopNotice) -> PendingWakes {
        self.inner.signal.raise(stop_level, notice)
    }

    pub(crate) fn spawned(&self, task: AbortHandle) {
        self.inner.signal.spawned(task);
    }

    pub(crate) fn start_timeout(&self) -> Duration {
        self.inner.start_info.services.start_timeout
    }

    /// The inbox of this child: what others [ask](crate::ChildRef::call) of it.
    ///
    /// Read it in [`run`](Child::run), alone or in a `select!` with other work. Requests wait with those who call until the child reads for
    /// the first time. A child has one inbox: if this is called again, the earlier one ends.
    ///
    /// # Example
    /// ```
    /// use haulout::{BoxError, Child, ChildContext, Request};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Deposit { amount: u64 }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Receipt { balance: u64 }
    ///
    /// impl Request for Deposit {
    ///     const NAME: &'static str = "deposit";
    ///     type Reply = Receipt;
    /// }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Account {
    ///     balance: u64,
    /// }
    ///
    /// impl Child for Account {
    ///     const KIND: &'static str = "account";
    ///
    ///     async fn run(mut self, ctx: ChildContext) -> Result<(), BoxError> {
    ///         let mut inbox = ctx.inbox();
    ///         while let Some(mut received) = inbox.next().await {
    ///             if let Some((Deposit { amount }, reply)) = received.read() {
    ///                 self.balance += amount;
    ///                 reply.send(Receipt { balance: self.balance });
    ///             }
    ///         }
    ///         Ok(())
    ///     }
    /// }
    /// ```
    pub fn inbox(&self) -> Inbox {
        Inbox::new(self.clone(), self.inner.start_info.services.dispatcher.clone())
    }

    /// A handle to call another child of this scope by, wherever that runs. An id that can't be one is told by the first call.
    ///
    /// A child that waits for a reply takes no requests meanwhile. So two that call each other at the same time wait in vain, until the time
    /// of a call is up. Where no reply is needed, [detach](crate::SendToChild::detach) a send.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext, Request};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// async fn pay(ctx: &ChildContext, amount: u64) -> Result<u64, BoxError> {
    ///     Ok(ctx.child("account-7").call(Deposit { amount }).await?)
    /// }
    /// ```
    pub fn child<I>(&self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        Access::of_node(&self.inner.start_info.services.dispatcher, self.scope_id()).child(id)
    }

    /// Runs the child's `init`, whose calls count as its dependencies.
    pub(crate) fn in_init<F: Future>(&self, init: F) -> impl Future<Output = F::Output> + use<F> {
        self.inner.start_info.services.dispatcher.in_init(self.inner.run, init)
    }

    pub(crate) fn scope_id(&self) -> ScopeId {
        ScopeId::of(self.scope())
    }

    /// Takes a place at the inbox of this run; `None` if the run has ended.
    pub(crate) fn open_inbox(&self, to: Target, run: RunMark) -> Option<InboxReader> {
        let reader = self.inner.signal.open_inbox(to, run)?;
        let dispatcher = &self.inner.start_info.services.dispatcher;
        dispatcher.with(|calls, now| calls.open_inbox(now, reader.to.clone(), run));
        Some(reader)
    }

    /// Whether the inbox is still that of this place.
    pub(crate) fn has_inbox(&self, generation: u32) -> bool {
        self.inner.signal.generation() == Some(generation)
    }

    /// Takes no more requests. Those that wait go to the next run.
    pub(crate) fn close_inbox(&self) {
        if let Some(InboxReader { to, run, .. }) = self.inner.signal.close_inbox() {
            self.inner.start_info.services.dispatcher.with(|calls, now| calls.close_inbox(now, &to, run, false));
        }
    }

    /// The run has ended, which decides what becomes of the requests that it has dropped unread. Only the first call counts.
    pub(crate) fn end_inbox(&self, has_failed: bool) {
        let (reader, unread) = self.inner.signal.end_inbox(has_failed);
        if let Some(InboxReader { to, run, .. }) = reader {
            self.dispatcher().with(|calls, now| calls.close_inbox(now, &to, run, has_failed));
        }
        unread.into_iter().for_each(|(back, how)| self.leave_unread(back, how));
    }

    /// The run has dropped a request unread.
    pub(crate) fn leave_unread(&self, back: Back, how: Ended) {
        let to = Target::new(self.scope_id(), self.id().clone());
        // Decided under the lock of the calls, so that the inbox is not closed in between.
        self.dispatcher().with(|calls, now| match self.inner.signal.leave_unread(back, how) {
            Unread::ToInbox(how) => calls.leave_unread(now, &to, back, how),
            Unread::Failed(how) => calls.reply(now, back, Err(how.after_failure())),
            Unread::Kept => {}
        });
    }

    pub(crate) fn dispatcher(&self) -> &Arc<Dispatcher> {
        &self.inner.start_info.services.dispatcher
    }

    /// Reports what this run, which ends now, leaves to the next one.
    pub(crate) fn report_state(&self, has_failed: bool) {
        if let Some(event) = self.inner.signal.take_state_use().and_then(|state| state.into_event(has_failed)) {
            let _ = self.inner.start_info.services.reports.send((self.inner.run, event));
        }
    }

    /// Reports what happened to this run. Fails only if the node has gone, which nobody needs to hear then.
    pub(crate) fn report(&self, event: ChildEvent) {
        let reports = &self.inner.start_info.services.reports;
        if !matches!(event, ChildEvent::Started | ChildEvent::Prepared) {
            // Before anybody hears of the end: the next run may be on this node.
            self.end_inbox(self.stop_level() == StopLevel::StartTimeout);
        }
        let _ = reports.send((self.inner.run, event));
    }

    /// Permits a run that was prepared.
    pub(crate) fn permit(&self, permission: Permission) {
        if let Some(place) = &self.inner.start_info.permission {
            let _ = place.set(permission);
            self.inner.signal.wake();
        }
    }

    /// Reports that `init` is done, and waits for the permission to go on where one is needed; `false` if the child was told to stop
    /// meanwhile and is not to run.
    pub(crate) async fn begins(&self) -> bool {
        if self.inner.start_info.permission.is_some() {
            self.report(ChildEvent::Prepared);
            let mut stopping = self.inner.signal.stopping();
            // In this order: a permission that comes in between finds the waker.
            poll_fn(|cx| match Pin::new(&mut stopping).poll(cx) {
                Poll::Pending if self.inner.start_info.permitted().is_none() => Poll::Pending,
                _ => Poll::Ready(()),
            })
            .await;
        }
        self.report_started()
    }

    /// Reports that `init` is done; `false` if the child was told to stop meanwhile and is not to run.
    pub(crate) fn report_started(&self) -> bool {
        let is_wanted = !self.is_stopping();
        if is_wanted {
            self.report(ChildEvent::Started);
        }
        is_wanted
    }
}

impl fmt::Debug for ChildContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildContext")
            .field("id", &self.inner.id)
            .field("epoch", &self.inner.epoch)
            .field("scope", &self.scope())
            .field("node", &self.node())
            .field("order", &self.stop_level())
            .finish()
    }
}
