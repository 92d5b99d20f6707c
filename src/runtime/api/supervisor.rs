//! The handle of a scope: start, terminate and list children, watch members and events.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, watch};
use tokio::task::coop::consume_budget;

use super::node::{Node, unexpected};
use super::or_update::StartOrUpdate;
use crate::error::{SpecError, StartError, TerminateError, Unavailable, UpdateError, WaitError, WhereisError};
use crate::proto::{self, Command, Page, Reply, ScopeId, ScopeStats, Time, Unknown};
use crate::runtime::clock::Clock;
use crate::runtime::rpc::{Access, CallEach, ChildRef, Request};
use crate::spec::{ChildId, ChildSpec};
use crate::status::{ChildInfo, Event, Location, MemberInfo, NotRunning, Which};

/// How many events of a scope are kept for a receiver that is slow to read them.
pub(crate) const EVENTS_KEPT: usize = 1_024;

/// How many children a handle looks at before it lets the protocol loop go on.
pub(crate) const PEEKED_MAX: usize = 512;

/// How many the loop itself looks at before it goes on with its other work. More, because each time is a trip there.
const READ_MAX: usize = 4_096;

/// A handle to one scope of a node. Cheap to clone.
///
/// Every call can be made on any node of the scope, whichever runs the child. Calls made before this node has settled
/// in the scope wait for that. Dropping the future of a call gives up waiting for the answer; a start, update or
/// terminate that was sent already still counts.
#[derive(Clone)]
pub struct Supervisor {
    inner: Arc<Inner>,
}

struct Inner {
    node: Node,
    scope: ScopeId,
    name: String,
    events: broadcast::WeakSender<Event>,
    /// What happened since the join, for whoever asks first.
    first_events: Mutex<Option<broadcast::Receiver<Event>>>,
    members: watch::Receiver<Vec<MemberInfo>>,
}

/// Whether [`start_child`](Supervisor::start_child) found the child there already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Started {
    /// It is new.
    New,
    /// It was live with an equal spec; nothing changed.
    Existing,
}

impl Supervisor {
    pub(crate) fn new(
        node: Node,
        scope: ScopeId,
        name: String,
        events: broadcast::Receiver<Event>,
        source: broadcast::WeakSender<Event>,
        members: watch::Receiver<Vec<MemberInfo>>,
    ) -> Self {
        let first_events = Mutex::new(Some(events));
        Supervisor { inner: Arc::new(Inner { node, scope, name, events: source, first_events, members }) }
    }

    /// The name of the scope.
    pub fn scope(&self) -> &str {
        &self.inner.name
    }

    /// The node that this supervisor belongs to.
    pub fn node(&self) -> &Node {
        &self.inner.node
    }

    /// Waits until this node has been let into its cluster and has the state of this scope. Until then it runs no child, and
    /// other calls wait as well. Good for a readiness probe, with a time limit of your own. Once that is so it stays so.
    ///
    /// # Errors
    /// [`Unavailable::Refused`], [`Unavailable::Unheard`] or [`Unavailable::OtherIpVersion`] after half a minute of that
    /// standing; the node goes on trying, so ask
    /// again. [`Unavailable::NodeGone`] or [`Unavailable::Leaving`] if it has left or leaves.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) {
    /// match supervisor.ready().await {
    ///     Ok(()) => println!("this instance takes part"),
    ///     Err(error) => eprintln!("this instance runs no children: {error}"),
    /// }
    /// # }
    /// ```
    pub async fn ready(&self) -> Result<(), Unavailable> {
        match self.inner.node.call(Command::AwaitReady { scope: self.inner.scope }, None).await? {
            Reply::Ready => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Starts a child on the node that placement chooses.
    ///
    /// Await it: it resolves when the request is accepted *on this node*. Chain [`replicated`](StartChild::replicated)
    /// or [`running`](StartChild::running) to wait for more. Starting an equal spec again is a no-op
    /// ([`Started::Existing`]), so every node may start the same children.
    ///
    /// # Errors
    /// [`StartError::AlreadyStarted`] if the id is live with another spec, unless [`or_update`](StartChild::or_update) is
    /// chained; [`StartError::Unavailable`] if the node is
    /// gone or leaving. A kind that no node knows is no error: the child is listed as unplaced until a node that knows
    /// it joins.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{ChildSpec, Started};
    ///
    /// let spec = ChildSpec::raw("mail-42", "mailer", b"to: seal".to_vec())?;
    /// supervisor.start_child(spec.clone()).running(Duration::from_secs(10)).await?;
    /// assert_eq!(supervisor.start_child(spec).await?, Started::Existing);
    /// # Ok(())
    /// # }
    /// ```
    pub fn start_child(&self, spec: ChildSpec) -> StartChild {
        StartChild { supervisor: self.clone(), spec, replicated: 0, running: None }
    }

    /// Replaces the spec of a live child: it is stopped, then started with the new one.
    ///
    /// Await it: it resolves when every member that takes part has the new spec, so that a later call on any of them finds it. That
    /// takes a round trip, and up to `confirm_timeout` beside a silent member. Chain [`running`](UpdateChild::running) to
    /// wait until the child runs. An equal spec changes nothing.
    ///
    /// # Errors
    /// [`UpdateError::NotFound`] if no child with this id is known here.
    pub fn update_child(&self, spec: ChildSpec) -> UpdateChild {
        UpdateChild { supervisor: self.clone(), spec, replicated: 0, running: None }
    }

    /// Terminates a child, wherever it runs. Its id can be used anew at once.
    ///
    /// Await it: it resolves when every member that takes part knows of it, so that a later start on any of them starts the child
    /// anew. That takes a round trip, and up to `confirm_timeout` beside a silent member; the child may not have stopped by then.
    /// An id that this node does not know is first asked of the other members. Of many children, terminate many at once:
    /// their messages travel together.
    ///
    /// # Errors
    /// [`TerminateError::NotFound`] if nobody that could be asked knows it; [`TerminateError::Spec`] if the id is empty
    /// or too long.
    pub fn terminate_child<I>(&self, id: I) -> TerminateChild
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        TerminateChild { supervisor: self.clone(), id: id.try_into().map_err(SpecError::from), replicated: 0 }
    }

    /// Lists children as this node knows them, ordered by id. Answered from local state, a part at a time, so that even
    /// a long listing holds nothing up.
    ///
    /// What this handle has done before is in it. What changes while it is made may be in it or not; each child is
    /// listed at most once, and all that is said of one child was true at one moment.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if the node has left.
    pub async fn which_children(&self, which: Which) -> Result<Vec<ChildInfo>, Unavailable> {
        let mut children = Vec::new();
        let mut end = None;
        loop {
            let page = self.page(move |node, scope, max| node.page(scope, which, end, max)).await?;
            let Some(page) = page else { return self.list_at_once(which).await };
            if children.is_empty() && which == Which::Global {
                children.reserve(page.children.len() + page.next.unwrap_or_default());
            }
            children.extend(page.children);
            end = page.next;
            if end.is_none() {
                break;
            }
            // A listing takes its caller's thread for as long as many other tasks need together.
            tokio::task::yield_now().await;
        }
        Ok(ChildInfo::sorted(children))
    }

    /// The specs of the children that are wanted, arguments included, ordered by id: to look at them
    /// ([`ChildSpec::child`]), to save them, or to replace them by others. Answered from local state like
    /// [`which_children`](Self::which_children), which says what the children are doing. Children that were terminated are
    /// not in it, even if they have not stopped yet.
    ///
    /// Costs a copy of each spec; the arguments themselves are shared.
    ///
    /// # Errors
    /// [`Unavailable`] if the node has left, or is not let into its cluster.
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::{BoxError, Child, ChildContext};
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Monitor { target: String }
    /// # impl Child for Monitor {
    /// #     const KIND: &'static str = "monitor";
    /// #     async fn run(self, _: ChildContext) -> Result<(), BoxError> { Ok(()) }
    /// # }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{ChildSpec, Which};
    ///
    /// // The database has moved.
    /// for spec in supervisor.specs(Which::Global).await? {
    ///     let monitor: Monitor = spec.child()?;
    ///     if monitor.target == "db:5432" {
    ///         let moved = ChildSpec::new(spec.id(), &Monitor { target: "db-2:5432".into() })?;
    ///         supervisor.update_child(moved).await?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn specs(&self, which: Which) -> Result<Vec<ChildSpec>, Unavailable> {
        self.ready().await?;
        // If a child is in two parts, the later one counts.
        let mut specs = BTreeMap::new();
        let mut end = None;
        loop {
            let page = self.page(move |node, scope, max| node.specs(scope, which, end, max)).await?;
            let page = page.ok_or(Unavailable::NodeGone)?;
            specs.extend(page.children.into_iter().map(|spec| (spec.id.clone(), spec)));
            end = page.next;
            if end.is_none() {
                return Ok(specs.into_values().collect());
            }
            tokio::task::yield_now().await;
        }
    }

    /// A part of a listing, read for a scope and at most so many children; `None` before the scope has settled.
    async fn page<T, R>(&self, read: R) -> Result<Option<Page<T>>, Unavailable>
    where
        T: Send + 'static,
        R: Fn(&proto::Node, ScopeId, usize) -> Option<Page<T>> + Send + 'static,
    {
        let Inner { node, scope, .. } = &*self.inner;
        let scope = *scope;
        consume_budget().await;
        match node.peek(|node| read(node, scope, PEEKED_MAX)) {
            Some(page) => Ok(page),
            None => node.read(move |node| read(node, scope, READ_MAX)).await,
        }
    }

    /// The whole listing at once, when the scope has settled.
    async fn list_at_once(&self, which: Which) -> Result<Vec<ChildInfo>, Unavailable> {
        match self.inner.node.call(Command::WhichChildren { scope: self.inner.scope, which }, None).await? {
            Reply::Children(children) => Ok(children),
            other => Err(unexpected(other)),
        }
    }

    /// Where a child runs, as this node knows it; `None` if it is unknown or does not run anywhere at the moment.
    /// Answered from local state, usually within microseconds.
    ///
    /// # Errors
    /// [`WhereisError`] if the id is empty or too long, or the node has left.
    pub async fn whereis<I>(&self, id: I) -> Result<Option<Location>, WhereisError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        consume_budget().await;
        let id = id?;
        let Inner { node, scope, .. } = &*self.inner;
        if let Some(location) = node.peek(|node| node.whereis(*scope, &id)).flatten() {
            return Ok(location);
        }
        match node.call(Command::Whereis { scope: *scope, id }, None).await? {
            Reply::Whereis(location) => Ok(location),
            other => Err(unexpected(other).into()),
        }
    }

    /// Waits until a child runs somewhere, and says where; at once if it runs already.
    ///
    /// # Errors
    /// [`WaitError::Timeout`] if it does not run within `timeout`: [`why_not_running`](Self::why_not_running) says why.
    /// [`WaitError::NotFound`] if it is not known, or is terminated while this waits.
    pub async fn wait_until_running<I>(&self, id: I, timeout: Duration) -> Result<Location, WaitError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        consume_budget().await;
        let id = id?;
        self.until_running(id, timeout).await
    }

    /// A handle to call a child by, wherever it runs, now or later. It costs nothing until it is used. An id that can't be one is told by
    /// the first call.
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::Request;
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::CallError> {
    /// let balance = supervisor.child("account-7").call(Deposit { amount: 5 }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn child<I>(&self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.access().child(id)
    }

    /// Makes one request of many children: of all that this node lists when it is awaited, or of those [of a
    /// kind](CallEach::of_kind) or [with a prefix](CallEach::with_prefix). Costs a listing, and a call for each child.
    ///
    /// # Errors
    /// As for [`which_children`](Self::which_children); no child was asked then. Each call has its own result.
    ///
    /// # Example
    /// ```no_run
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Balance {}
    /// # impl haulout::Request for Balance { const NAME: &'static str = "balance"; type Reply = u64; }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// let mut replies = supervisor.call_each(Balance {}).of_kind("account").at_once(16).await?;
    /// while let Some((id, balance)) = replies.next().await {
    ///     println!("{id} has {}", balance?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn call_each<R: Request>(&self, request: R) -> CallEach<R> {
        let supervisor = self.clone();
        CallEach::new(self.access(), &request, Box::pin(async move { supervisor.which_children(Which::Global).await }))
    }

    fn access(&self) -> Access {
        Access::of_node(self.inner.node.dispatcher(), self.inner.scope)
    }

    /// Says why a child does not run, as this node knows it; `None` if it runs. Answered from local state, usually within
    /// microseconds.
    ///
    /// Ask when a call has waited in vain. Such an error ([`WaitError::Timeout`]) has no room for the reason.
    ///
    /// # Errors
    /// [`WaitError::NotFound`] if this node knows no child with this id; others are not asked. [`WaitError::Spec`] if the id is
    /// empty or too long, [`WaitError::Unavailable`] if the node has left. Never [`WaitError::Timeout`].
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{NotRunning, Unplaced, WaitError};
    ///
    /// if let Err(WaitError::Timeout) = supervisor.wait_until_running("mail-42", Duration::from_secs(10)).await {
    ///     match supervisor.why_not_running("mail-42").await? {
    ///         Some(NotRunning::Unplaced(Unplaced::UnknownKind)) => eprintln!("deploy the mailer first"),
    ///         Some(reason) => eprintln!("mail-42 does not run: {reason}"),
    ///         None => eprintln!("mail-42 came up just now"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn why_not_running<I>(&self, id: I) -> Result<Option<NotRunning>, WaitError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        consume_budget().await;
        let id = id?;
        let Inner { node, scope, .. } = &*self.inner;
        let scope = *scope;
        let answer = match node.peek(|node| node.why_not_running(scope, &id)) {
            Some(answer) => answer,
            None => node.read(move |node| node.why_not_running(scope, &id)).await?,
        };
        answer.map_err(|unknown| match unknown {
            Unknown::Child => WaitError::NotFound,
            Unknown::Scope => Unavailable::NodeGone.into(),
        })
    }

    /// Has the node carry out a command in this scope.
    pub(crate) async fn command(&self, make: impl FnOnce(ScopeId) -> Command) -> Result<Reply, Unavailable> {
        self.inner.node.call(make(self.inner.scope), None).await
    }

    async fn until_running(&self, id: ChildId, timeout: Duration) -> Result<Location, WaitError> {
        self.inner.node.dispatcher().note_dependency(self.inner.scope, &id);
        let command = Command::WaitUntilRunning { scope: self.inner.scope, id };
        match self.inner.node.call(command, Some(timeout)).await? {
            Reply::Running(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// The live members of the scope, ordered by name, this node among them once it has joined. Closed when the node
    /// is gone.
    pub fn members(&self) -> watch::Receiver<Vec<MemberInfo>> {
        self.inner.members.clone()
    }

    /// How the scope stands on this node. Costs a walk over its members; children are counted as they change.
    ///
    /// # Errors
    /// [`Unavailable::NodeGone`] if the node has left.
    pub async fn stats(&self) -> Result<ScopeStats, Unavailable> {
        let scope = self.inner.scope;
        self.inner.node.read(move |node| node.measured_scope(scope)).await?.ok_or(Unavailable::NodeGone)
    }

    /// What happens in the scope on this node, and to its members.
    ///
    /// The first receiver of a supervisor (its clones included) begins with the join, later ones with the call. Each
    /// keeps the last 1,024 events; one that is read too slowly gets
    /// [`RecvError::Lagged`](broadcast::error::RecvError::Lagged) with the number that it missed, and
    /// [`which_children`](Self::which_children) says what came of them. Closed when the node is gone.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        let first = self.inner.first_events.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        first.unwrap_or_else(|| match self.inner.events.upgrade() {
            Some(events) => events.subscribe(),
            None => broadcast::channel(1).1,
        })
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor").field("scope", &self.inner.name).field("node", &self.inner.node).finish()
    }
}

pub(crate) type BoxCall<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What is left of a time that began with the clock.
pub(crate) fn left_of(timeout: Duration, clock: &Clock) -> Duration {
    timeout.saturating_sub(clock.now().since(Time::ZERO))
}

/// A [`start_child`](Supervisor::start_child) on its way; await it.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct StartChild {
    pub(crate) supervisor: Supervisor,
    pub(crate) spec: ChildSpec,
    pub(crate) replicated: usize,
    pub(crate) running: Option<Duration>,
}

impl StartChild {
    /// Resolves only when `members` other members have acknowledged the request too (fewer if the scope has fewer).
    /// Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    /// Resolves only when the child runs somewhere; an error after `timeout` ([`StartError::NotRunning`]), with the
    /// child accepted all the same. [`Supervisor::why_not_running`] then says why.
    pub fn running(mut self, timeout: Duration) -> Self {
        self.running = Some(timeout);
        self
    }

    /// Replaces the spec of the child if it is live with another one, where a plain start fails with
    /// [`StartError::AlreadyStarted`]. So a service may start its children anew each time that it starts, also after a
    /// deployment that has changed them.
    ///
    /// The last call counts: while processes that want different specs start again and again, they replace each other's.
    /// An equal spec restarts nothing. If the time of [`running`](Self::running) is over before this node has settled, a
    /// child that is new is started all the same, and the spec of one that is live stays as it was.
    ///
    /// # Errors
    /// [`StartError`], but never [`StartError::AlreadyStarted`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// use haulout::{ChildSpec, StartedOrUpdated};
    ///
    /// supervisor.start_child(ChildSpec::raw("mail-42", "mailer", b"to: seal".to_vec())?).await?;
    /// let spec = ChildSpec::raw("mail-42", "mailer", b"to: walrus".to_vec())?;
    /// assert_eq!(supervisor.start_child(spec).or_update().await?, StartedOrUpdated::Updated);
    /// # Ok(())
    /// # }
    /// ```
    pub fn or_update(self) -> StartOrUpdate {
        StartOrUpdate::new(self)
    }

    async fn call(self) -> Result<Started, StartError> {
        let StartChild { supervisor, spec, replicated, running } = self;
        let id = spec.id().clone();
        let command = Command::Start { scope: supervisor.inner.scope, spec, replicated };
        let clock = Clock::start();
        let new = match supervisor.inner.node.call(command, running).await? {
            Reply::Started(result) => result?,
            Reply::Running(Err(late)) => return Err(StartError::NotRunning(late)),
            other => return Err(unexpected(other).into()),
        };
        if let Some(timeout) = running {
            supervisor.until_running(id, left_of(timeout, &clock)).await.map_err(StartError::NotRunning)?;
        }
        Ok(if new { Started::New } else { Started::Existing })
    }
}

impl IntoFuture for StartChild {
    type Output = Result<Started, StartError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}

/// An [`update_child`](Supervisor::update_child) on its way; await it.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct UpdateChild {
    supervisor: Supervisor,
    spec: ChildSpec,
    replicated: usize,
    running: Option<Duration>,
}

impl UpdateChild {
    /// Resolves only when `members` other members have acknowledged the request too (fewer if the scope has fewer).
    /// Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    /// Resolves only when the child runs with the new spec; an error after `timeout` ([`UpdateError::NotRunning`]),
    /// with the update accepted all the same. [`Supervisor::why_not_running`] then says why.
    pub fn running(mut self, timeout: Duration) -> Self {
        self.running = Some(timeout);
        self
    }

    /// Says whether the spec was replaced, or equal already.
    pub(crate) async fn call(self) -> Result<bool, UpdateError> {
        let UpdateChild { supervisor, spec, replicated, running } = self;
        let id = spec.id().clone();
        let command = Command::Update { scope: supervisor.inner.scope, spec, replicated };
        let clock = Clock::start();
        let is_new = match supervisor.inner.node.call(command, running).await? {
            Reply::Updated(result) => result?,
            Reply::Running(Err(late)) => return Err(UpdateError::NotRunning(late)),
            other => return Err(unexpected(other).into()),
        };
        if let Some(timeout) = running {
            supervisor.until_running(id, left_of(timeout, &clock)).await.map_err(UpdateError::NotRunning)?;
        }
        Ok(is_new)
    }
}

impl IntoFuture for UpdateChild {
    type Output = Result<(), UpdateError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.call().await.map(drop) })
    }
}

/// A [`terminate_child`](Supervisor::terminate_child) on its way; await it.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct TerminateChild {
    supervisor: Supervisor,
    id: Result<ChildId, SpecError>,
    replicated: usize,
}

impl TerminateChild {
    /// Resolves only when `members` other members have acknowledged the request too (fewer if the scope has fewer).
    /// Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    async fn call(self) -> Result<(), TerminateError> {
        let TerminateChild { supervisor, id, replicated } = self;
        consume_budget().await;
        let command = Command::Terminate { scope: supervisor.inner.scope, id: id?, replicated };
        match supervisor.inner.node.call(command, None).await? {
            Reply::Terminated(result) => result,
            other => Err(unexpected(other).into()),
        }
    }
}

impl IntoFuture for TerminateChild {
    type Output = Result<(), TerminateError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}
