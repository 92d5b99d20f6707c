//! The supervisor handle: starts, updates, terminates and lists the children of a scope, and reports its members and events.

use std::fmt;
use std::future::IntoFuture;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, watch};
use tokio::task::coop::consume_budget;

use super::node::Node;
use super::or_update::StartOrUpdate;
use super::rollout::RolloutCheck;
use super::stop_command::StopCommand;
use crate::error::{
    RolloutError, SpecError, StartError, StopError, TerminateError, Unavailable, UpdateError, WaitError, WhereisError,
};
use crate::proto::{self, Command, Page, Reply, ScopeId, ScopeStats, Time, Unknown};
use crate::runtime::admin::Admin;
use crate::runtime::rpc::{Access, CallEach, ChildRef, Dispatcher, PEEKED_MAX, Request, unexpected};
use crate::runtime::sync::{BoxCall, lock};
use crate::runtime::system::clock::Clock;
use crate::spec::{ChildId, ChildSpec, sort_by_id};
use crate::status::{ChildInfo, Event, Location, MemberInfo, NotRunning, StoreStatus, Which};

/// The number of children that the loop itself reads in one step. It exceeds [`PEEKED_MAX`], because each step costs a round trip.
const READ_MAX: usize = 4_096;

/// A handle to one scope of a node, with which you start, call, find and terminate the scope's children. It is cheap to clone.
///
/// [`ScopeBuilder::join`](crate::ScopeBuilder::join) returns the supervisor. Every command, such as a start or a terminate, works on any
/// node of the scope, regardless of where the child runs. Commands wait until this node has *settled* in the scope, that is, until it has
/// synchronised with the other members.
///
/// Dropping the future of a command only stops waiting for the reply. A start, update or terminate that was already sent still takes
/// effect.
///
/// Most services need only the first rows of this table.
///
/// | to | use |
/// |---|---|
/// | call an actor | [`actor`](Self::actor) |
/// | [start or stop a child](#starting-and-stopping) | [`start_child`](Self::start_child), [`terminate_child`](Self::terminate_child) |
/// | [call a child](#calling-children) | [`child`](Self::child), [`on_demand`](Self::on_demand) |
/// | [answer a readiness probe](#readiness-probes) | [`ready_for_rollout`](Self::ready_for_rollout) |
/// | [find out what runs where](#finding-children) | [`which_children`](Self::which_children), [`whereis`](Self::whereis) |
/// | [observe the scope](#observing-the-scope) | [`events`](Self::events), [`members`](Self::members), [`stats`](Self::stats) |
/// | [run the children that a configuration lists](#sets-of-children) | [`apply`](Self::apply) |
/// | build a tool for [operators](crate::admin) | [`status`](Self::status), [`explain`](Self::explain), [`drain`](Self::drain) |
#[derive(Clone)]
pub struct Supervisor {
    inner: Arc<Inner>,
}

struct Inner {
    node: Node,
    scope: ScopeId,
    name: String,
    events: broadcast::WeakSender<Event>,
    /// Holds the events since the join, for the first caller of `events`.
    first_events: Mutex<Option<broadcast::Receiver<Event>>>,
    members: watch::Receiver<Vec<MemberInfo>>,
    rollout: RolloutCheck,
}

/// The result of [`start_child`](Supervisor::start_child): whether the child is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Started {
    /// The child did not exist and was started.
    New,
    /// The child already existed with an equal spec. Nothing was changed.
    Existing,
}

/// # Starting and stopping
impl Supervisor {
    /// Starts a child on the node that [placement](crate::manual::placement) chooses.
    ///
    /// The future resolves when *this node* has accepted the command, so the child may not be running yet. Chain
    /// [`replicated`](StartChild::replicated) to wait until other nodes know the child, or [`running`](StartChild::running) to wait until
    /// the child runs. In a scope with a store, the future also waits until the start is committed.
    ///
    /// Starting a child again with an equal spec changes nothing, and returns [`Started::Existing`]. So every node may start the same
    /// children.
    ///
    /// An unknown kind is not an error. The child is listed as unplaced until a node that has registered the kind joins the scope.
    ///
    /// # Errors
    /// - [`StartError::AlreadyStarted`] if the id exists with a different spec, unless [`or_update`](StartChild::or_update) is chained.
    /// - [`StartError::Unavailable`] if the node has left or is leaving.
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
    #[doc(alias = "spawn")]
    pub fn start_child(&self, spec: ChildSpec) -> StartChild {
        StartChild { supervisor: self.clone(), spec, replicated: 0, running: None }
    }

    /// Replaces the spec of an existing child. The child is stopped, and then started with the new spec. An equal spec changes nothing.
    ///
    /// The future resolves when every participating member has the new spec, so a later command on any of those members sees the update.
    /// That takes one round trip, or up to `confirm_timeout` if a member does not respond. Chain [`running`](UpdateChild::running) to wait
    /// until the child is running, or [`stopped`](UpdateChild::stopped) to wait until the run with the old spec has ended. In a scope with a
    /// store, the future also waits until the update is committed.
    ///
    /// # Errors
    /// Returns [`UpdateError::NotFound`] if this node does not know the id, and neither do the members that it has asked.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// let spec = haulout::ChildSpec::raw("mail-42", "mailer", b"to: walrus".to_vec())?;
    /// supervisor.update_child(spec).running(std::time::Duration::from_secs(10)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn update_child(&self, spec: ChildSpec) -> UpdateChild {
        UpdateChild { supervisor: self.clone(), spec, replicated: 0, running: None }
    }

    /// Terminates a child, wherever it runs. You can reuse the id immediately. The child's saved state is kept. To remove that state too,
    /// use [`delete_child`](Self::delete_child).
    ///
    /// The future resolves when every participating member knows about the termination, so a later start on any of those members creates a
    /// new child. That takes one round trip, or up to `confirm_timeout` if a member does not respond. The child may still be stopping at
    /// that point. If this node does not know the id, it asks the other members first. In a scope with a store, the future also waits until
    /// the termination is committed.
    ///
    /// Chain [`stopped`](TerminateChild::stopped) to wait until the run has ended.
    ///
    /// To terminate many children, await the futures concurrently, so that their messages are batched.
    ///
    /// # Errors
    /// - [`TerminateError::NotFound`] if no reachable member knows the id.
    /// - [`TerminateError::Spec`] if the id is empty or too long.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::TerminateError> {
    /// match supervisor.terminate_child("mail-42").await {
    ///     Ok(()) | Err(haulout::TerminateError::NotFound) => Ok(()),
    ///     Err(error) => Err(error),
    /// }
    /// # }
    /// ```
    #[doc(alias = "stop_child")]
    pub fn terminate_child<I>(&self, id: I) -> TerminateChild
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        TerminateChild { supervisor: self.clone(), id: id.try_into().map_err(SpecError::from), replicated: 0 }
    }

    /// Terminates a child and deletes its [saved state](crate::ChildContext::save), whether the child is running, idle, stopping or moving.
    ///
    /// When this method returns `Ok`, the state is gone. An earlier run of the child may still be stopping, but it can't save the state
    /// again. The next start or on-demand call begins without state. The method also succeeds if there is neither a child nor a state. Chain
    /// [`stopped`](StopCommand::stopped) to wait until the run has ended too.
    ///
    /// A delete costs about five round trips to the store, and concurrent deletes share those round trips. Without a store, this method
    /// only terminates the child.
    ///
    /// If an [exclusive](crate::ChildSpec::exclusive) child runs on a node that has crashed or can't be reached, the delete also waits
    /// until that node's lock is released or has expired. This ensures that the old run answers no call after the delete. The wait takes
    /// about 11 s after a crash. The delete does not wait for a node whose [lease](crate::Store::lease) is longer than 12 s.
    ///
    /// # Errors
    /// Returns [`TerminateError::Spec`] if the id is empty or too long. Returns [`TerminateError::Store`] if the store fails, with one of
    /// these values:
    ///
    /// - `NotApplied` means that nothing was changed. You also get this error if other members have a store and this node has none.
    /// - `NotDurable` means that the child is terminated, but its state may still exist, so call this method again. You also get this
    ///   error, with [`LockHeld`](crate::StoreError::LockHeld), if the child's lock is still held after 15 s.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::TerminateError> {
    /// supervisor.delete_child("cart/42").await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "purge", alias = "erase", alias = "destroy")]
    pub fn delete_child<I>(&self, id: I) -> StopCommand<(), TerminateError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.delete(id.try_into().map_err(SpecError::from), false)
    }

    /// Like [`delete_child`](Self::delete_child), but also deletes the actor's idempotency keys and the replies that are stored with them.
    /// See [`manual::erasing`](crate::manual::erasing).
    ///
    /// The keys are deleted in the same transaction as the state, and so are the messages that the actor has sent to itself. If a request
    /// with a deleted key is repeated afterwards, the actor handles it as a new request. The delete takes a few seconds for each million
    /// keys.
    ///
    /// Two sorts of keys are kept until they expire, because they protect retries: the keys of messages that are still pending, and the
    /// keys that haulout has generated.
    ///
    /// # Errors
    /// Returns the same errors as `delete_child`. After `NotDurable`, call this method again, because the database may still be deleting if
    /// there are millions of keys.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::TerminateError> {
    /// supervisor.delete_child_with_keys("customer/42").await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "gdpr", alias = "forget")]
    pub fn delete_child_with_keys<I>(&self, id: I) -> StopCommand<(), TerminateError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        self.delete(id.try_into().map_err(SpecError::from), true)
    }

    fn delete(&self, id: Result<ChildId, SpecError>, with_keys: bool) -> StopCommand<(), TerminateError> {
        let supervisor = self.clone();
        StopCommand::for_child(self.admin(), &id.clone(), async move {
            consume_budget().await;
            let id = id?;
            match supervisor.command(|scope| Command::Delete { scope, id, with_keys }).await? {
                Reply::Terminated(Err(TerminateError::NotFound)) => Ok(()),
                Reply::Terminated(result) => result,
                other => Err(unexpected(other).into()),
            }
        })
    }
}

/// # Calling children
impl Supervisor {
    /// Returns a handle for calling a child, wherever it runs now or later.
    ///
    /// The handle costs nothing until it is used. An invalid id is reported by the first call.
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

    /// Returns a handle whose calls start the child if it does not exist. Nothing happens until the first call.
    ///
    /// If a child with this id exists, the handle uses that child, whatever its arguments and options are. So two versions of a service do
    /// not replace each other's children. If the id belongs to a child or a saved state of another kind, the call is refused, provided that
    /// some node registers the two kinds as different types.
    ///
    /// If several nodes make the first call at the same time, only one run starts. From then on, the child is supervised like any other
    /// child. It ends when it [is idle](crate::Inbox::idle_timeout), [has to make room](crate::ScopeBuilder::on_demand_max) for another
    /// child, keeps failing, completes or is terminated. If a call arrives while the child is ending, haulout starts the child again.
    ///
    /// Don't build the same thing from `start_child` and `call`. The child can end between the two steps, and `start_child` fails as soon
    /// as the arguments differ. If you add `or_update` to avoid that failure, two versions of a service keep replacing each other's
    /// children.
    ///
    /// The first call costs a start, for which every member is asked, and a read from the store if the scope has one. Later calls cost the
    /// same as calls through [`child`](Self::child).
    ///
    /// haulout marks the child as on demand with the label `haulout:options` in its node selector. That label counts towards the selector's
    /// limit of 8 labels.
    ///
    /// # Children that can't run
    /// - A child that keeps failing, or whose saved state no node can read, is removed after five backoffs, which take about 15 s.
    /// - A child whose kind no node registers is listed as unplaced, and is removed after 10 minutes. Its saved state and its durable
    ///   messages stay in the store.
    /// - If no node can decode a child's arguments, the next call with other arguments replaces the child.
    ///
    /// # One id for two kinds
    /// Give each kind its own ids, and don't rely on the refusal. If no node registers both kinds, haulout assumes that the kind was
    /// renamed. Two kinds that `kind_fn` registers with the same function count as one kind. Any kind can load a state that is stored
    /// without its kind. `start_child`, updates and calls through [`child`](Self::child) are not checked.
    ///
    /// # Errors
    /// This method does not fail, but calls through the handle can. A call that fails with one of these errors leaves no child behind:
    ///
    /// - [`NotRunning`](crate::Undelivered::NotRunning) if no member could run the child.
    /// - [`NotStarted`](crate::Undelivered::NotStarted) if the store is down, the scope is full, or the id belongs to another kind.
    ///
    /// # Example
    /// ```no_run
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Post { text: String }
    /// # impl haulout::Request for Post { const NAME: &'static str = "post"; type Reply = (); }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::BoxError> {
    /// let chat = supervisor.on_demand(haulout::ChildSpec::raw("chat/7", "chat", "")?);
    /// chat.call(Post { text: "hello".into() }).await?; // starts the child if there is none
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "virtual_actor", alias = "grain", alias = "get_or_start", alias = "entity")]
    pub fn on_demand(&self, spec: ChildSpec) -> ChildRef {
        self.access().on_demand(spec)
    }

    /// Sends the same request to many children.
    ///
    /// By default, the request goes to all children that this node knows when the future is awaited. You can restrict it to the children
    /// [of a kind](CallEach::of_kind) or [with an id prefix](CallEach::with_prefix). This costs one listing, plus one call per child.
    ///
    /// # Errors
    /// Returns the errors of [`which_children`](Self::which_children) if the listing fails. No child was called in that case. Otherwise,
    /// each call has its own result.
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
    #[doc(alias = "broadcast", alias = "multicall")]
    pub fn call_each<R: Request>(&self, request: R) -> CallEach<R> {
        let supervisor = self.clone();
        let listing = Box::pin(async move { supervisor.which_children(Which::Global).await });
        CallEach::new(self.access(), &request, listing)
    }
}

/// # Readiness probes
impl Supervisor {
    /// Waits until this node has been admitted to its cluster and has settled in this scope.
    ///
    /// Until then, the node runs no children, and commands wait. A node that has become ready stays ready. For a readiness probe, see
    /// [`ready_for_rollout`](Self::ready_for_rollout), which also considers the children.
    ///
    /// If the scope uses actors or durable messages, this future also stays pending while the database lacks their tables, or the
    /// privileges on those tables. That stops a rolling update. The log says what is missing, and children run in the meantime.
    ///
    /// # Errors
    /// - [`Unavailable::Refused`], [`Unavailable::Unheard`], [`Unavailable::OtherIpVersion`], [`Unavailable::Unresolved`] or
    ///   [`Unavailable::Unanswered`] if the node has had the corresponding [`Standing`](crate::Standing) for 30 s. The node keeps trying to
    ///   join, so you can call this method again.
    /// - [`Unavailable::Duplicate`] in place of `Refused`, if another live node has this node's name or address.
    /// - [`Unavailable::Store`] or [`Unavailable::Loopback`] if the store keeps the node from settling. The node keeps trying in this case
    ///   too.
    /// - [`Unavailable::OtherCluster`] if the store has this scope only for a cluster with another name
    /// - [`Unavailable::OtherServer`] if this node reaches another database server than the members
    /// - [`Unavailable::OutdatedMember`] while a member runs a release of haulout before the previous one.
    /// - [`Unavailable::NodeGone`] or [`Unavailable::Leaving`] if the node has left or is leaving.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) {
    /// match supervisor.ready().await {
    ///     Ok(()) => println!("this instance is ready"),
    ///     Err(error) => eprintln!("this instance runs no children: {error}"),
    /// }
    /// # }
    /// ```
    #[doc(alias = "readiness")]
    pub async fn ready(&self) -> Result<(), Unavailable> {
        match self.dispatcher().command(Command::AwaitReady { scope: self.inner.scope }, None).await? {
            Reply::Ready => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Like [`ready`](Self::ready), but also halts a rolling update whose new [version](crate::ScopeBuilder::version) can't start the
    /// children. Call this method for each readiness probe, with your own timeout. See [the manual](crate::manual::deployments).
    ///
    /// The check differs from `ready` only while the scope has several versions, and only on the nodes of the newest version:
    ///
    /// - The first new node is ready at once, so that one old node is stopped and the new node gets its children. If an old node was
    ///   stopped before the first new node started, the first new node waits like the later nodes.
    /// - Later new nodes wait until each kind has run on the new version for 15 s, or for 1 s if its children are on demand or not
    ///   `Permanent`. They wait for at most 2 minutes.
    /// - Those nodes also wait while moved children wait in `init` for their first permit of a [shared rate](crate::manual::rates#deploys).
    ///   The limit of 2 minutes is paused for as long as the number of waiting children falls, and for up to 8 minutes if that number does
    ///   not fall.
    ///
    /// One faulty child does not fail the check. Neither does a kind that fails on the older version as well. Actors fail the check if
    /// only the older version can load their saved states.
    ///
    /// A check that has failed passes as soon as the kind has worked on the new version, or after 2 minutes in which no child of that kind
    /// was failing there. A periodic job is tried again with its next tick, and the update stays halted until then.
    ///
    /// Once a node has passed the check, this method equals `ready` on that node. So the nodes that serve traffic stay ready, and the
    /// update halts at the next new node. The [status](Self::status) then names the version, the kind and the error.
    ///
    /// During an update, a call on a node that has not passed yet may read all children of the scope. At other times, a call costs as
    /// little as `ready`.
    ///
    /// # Errors
    /// - [`RolloutError::CannotStart`] while this version fails to start a kind that an older version runs, unless this node has passed the
    ///   check before.
    /// - [`RolloutError::Unavailable`] if `ready` fails.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(supervisor: haulout::Supervisor) -> u16 {
    /// match tokio::time::timeout(Duration::from_millis(500), supervisor.ready_for_rollout()).await {
    ///     Ok(Ok(())) => 200,
    ///     _ => 503,
    /// }
    /// # }
    /// ```
    #[doc(alias = "readiness")]
    pub async fn ready_for_rollout(&self) -> Result<(), RolloutError> {
        self.ready().await?;
        self.inner.rollout.run(self.dispatcher(), self.inner.scope).await
    }
}

/// # Finding children
impl Supervisor {
    /// Lists the children known to this node, sorted by id.
    ///
    /// The listing is read from local state in pages, so even a long listing does not stall the node. The result reflects all earlier
    /// commands that were made through this handle. It is not a snapshot, so concurrent changes may or may not appear. Each child is listed
    /// at most once, and the fields of one entry are consistent with each other.
    ///
    /// # Errors
    /// Returns [`Unavailable::NodeGone`] if the node has left.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::Unavailable> {
    /// for child in supervisor.which_children(haulout::Which::Global).await? {
    ///     println!("{}: {}", child.id, child.state);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "list_children")]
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
            // One page occupies the caller's thread for as long as many other tasks together, so let them run.
            tokio::task::yield_now().await;
        }
        Ok(ChildInfo::sorted(children))
    }

    /// Returns where a child is running, as known to this node. Returns `None` if the child is unknown, or is not running at the moment.
    ///
    /// The answer comes from local state, usually within microseconds.
    ///
    /// # Errors
    /// Returns a [`WhereisError`] if the id is empty or too long, or if the node has left.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::WhereisError> {
    /// if let Some(location) = supervisor.whereis("mail-42").await? {
    ///     println!("mail-42 runs on {}", location.node);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "locate", alias = "lookup")]
    pub async fn whereis<I>(&self, id: I) -> Result<Option<Location>, WhereisError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        consume_budget().await;
        let id = id?;
        let scope = self.inner.scope;
        if let Some(location) = self.dispatcher().view.peek(|node| node.whereis(scope, &id)).flatten() {
            return Ok(location);
        }
        match self.dispatcher().command(Command::Whereis { scope, id }, None).await? {
            Reply::Whereis(location) => Ok(location),
            other => Err(unexpected(other).into()),
        }
    }

    /// Waits until a child is running on some node, and returns its location. Resolves immediately if the child is already running.
    ///
    /// # Errors
    /// - [`WaitError::Timeout`] if the child is not running within `timeout`. Call [`why_not_running`](Self::why_not_running) for the
    ///   reason.
    /// - [`WaitError::NotFound`] if the child is unknown, or is terminated during the wait.
    /// - [`WaitError::Spec`] if the id is empty or too long.
    /// - [`WaitError::Unavailable`] if the node has left.
    pub async fn wait_until_running<I>(&self, id: I, timeout: Duration) -> Result<Location, WaitError>
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let id = id.try_into().map_err(SpecError::from);
        consume_budget().await;
        self.until_running(id?, timeout).await
    }

    /// Returns why a child is not running, as known to this node, or `None` if the child is running.
    ///
    /// Use this after a [`WaitError::Timeout`], which does not carry the reason. The answer comes from local state, usually within
    /// microseconds.
    ///
    /// # Errors
    /// - [`WaitError::NotFound`] if this node does not know the id. Other members are not asked.
    /// - [`WaitError::Spec`] if the id is empty or too long.
    /// - [`WaitError::Unavailable`] if the node has left.
    ///
    /// This method never returns [`WaitError::Timeout`].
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
    ///         Some(reason) => eprintln!("mail-42 is not running: {reason}"),
    ///         None => eprintln!("mail-42 has just started"),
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
        let scope = self.inner.scope;
        let answer = self.dispatcher().read(move |node| node.why_not_running(scope, &id)).await?;
        answer.map_err(|unknown| match unknown {
            Unknown::Child => WaitError::NotFound,
            Unknown::Scope => Unavailable::NodeGone.into(),
        })
    }

    /// Returns the specs of the children, including their arguments, sorted by id.
    ///
    /// Use this method to inspect, save or replace specs. [`ChildSpec::child`] decodes the arguments of a spec. To find out what the
    /// children are doing, use [`which_children`](Self::which_children) instead.
    ///
    /// The specs are read from local state, in the same way as for `which_children`. Terminated children are omitted, even if they are
    /// still stopping. Each spec is copied, but the copy shares the bytes of the arguments.
    ///
    /// # Errors
    /// Returns [`Unavailable`] if the node has left, or has not been admitted to its cluster.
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
        let mut specs = Vec::new();
        let mut end = None;
        loop {
            let page = self.page(move |node, scope, max| node.specs(scope, which, end, max)).await?;
            let page = page.ok_or(Unavailable::NodeGone)?;
            specs.extend(page.children);
            end = page.next;
            if end.is_none() {
                // If a child appears on two pages, the later entry wins.
                sort_by_id(&mut specs, ChildSpec::id);
                return Ok(specs);
            }
            tokio::task::yield_now().await;
        }
    }

    async fn until_running(&self, id: ChildId, timeout: Duration) -> Result<Location, WaitError> {
        self.dispatcher().note_dependency(self.inner.scope, &id);
        let command = Command::WaitUntilRunning { scope: self.inner.scope, id };
        match self.dispatcher().command(command, Some(timeout)).await? {
            Reply::Running(result) => result,
            other => Err(unexpected(other).into()),
        }
    }

    /// Reads one page of a listing. `read` gets the scope and the page size. Returns `None` before the scope has settled.
    pub(super) async fn page<T, R>(&self, read: R) -> Result<Option<Page<T>>, Unavailable>
    where
        T: Send + 'static,
        R: Fn(&proto::Node, ScopeId, usize) -> Option<Page<T>> + Send + 'static,
    {
        let scope = self.inner.scope;
        consume_budget().await;
        match self.dispatcher().view.peek(|node| read(node, scope, PEEKED_MAX)) {
            Some(page) => Ok(page),
            None => self.dispatcher().in_loop(move |access| access.read(|node| read(node, scope, READ_MAX))).await,
        }
    }

    /// Returns the whole listing in one reply, once the scope has settled.
    async fn list_at_once(&self, which: Which) -> Result<Vec<ChildInfo>, Unavailable> {
        match self.dispatcher().command(Command::WhichChildren { scope: self.inner.scope, which }, None).await? {
            Reply::Children(children) => Ok(children),
            other => Err(unexpected(other)),
        }
    }
}

/// # Observing the scope
impl Supervisor {
    /// Subscribes to the events of this scope. These are the events of the children that run on this node, and those of the scope's
    /// members.
    ///
    /// The first receiver that you get from a supervisor or any of its clones has all events since the node joined the scope. A later
    /// receiver has only the events after its creation. The channel closes when the node has left.
    ///
    /// Each receiver buffers 1,024 events. A receiver that falls further behind gets
    /// [`RecvError::Lagged`](broadcast::error::RecvError::Lagged) with the number of missed events. Call
    /// [`which_children`](Self::which_children) to get the current state after that.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) {
    /// use tokio::sync::broadcast::error::RecvError;
    ///
    /// let mut events = supervisor.events();
    /// loop {
    ///     match events.recv().await {
    ///         Ok(event) => println!("{event:?}"),
    ///         Err(RecvError::Lagged(missed)) => println!("missed {missed} events"),
    ///         Err(RecvError::Closed) => break,
    ///     }
    /// }
    /// # }
    /// ```
    #[doc(alias = "subscribe")]
    pub fn events(&self) -> broadcast::Receiver<Event> {
        let first = lock(&self.inner.first_events).take();
        if let Some(first) = first {
            return first;
        }
        if let Some(events) = self.inner.events.upgrade() {
            return events.subscribe();
        }
        // The node has left, so the caller gets a channel that is closed.
        let (_, closed) = broadcast::channel(1);
        closed
    }

    /// Returns a receiver for the list of the scope's live members. The list is sorted by name, and includes this node. The channel closes
    /// when the node has left.
    pub fn members(&self) -> watch::Receiver<Vec<MemberInfo>> {
        self.inner.members.clone()
    }

    /// Returns this node's metrics for the scope.
    ///
    /// The cost is linear in the number of members, and in the number of children that are failing or behind. Healthy children add no cost.
    ///
    /// # Errors
    /// Returns [`Unavailable::NodeGone`] if the node has left.
    #[doc(alias = "metrics")]
    pub async fn stats(&self) -> Result<ScopeStats, Unavailable> {
        let scope = self.inner.scope;
        let stats = self.dispatcher().in_loop(move |access| access.scope_stats(scope)).await?;
        stats.ok_or(Unavailable::NodeGone)
    }

    /// Returns the status of the scope's store on this node, or `None` if the scope was joined without a store. [`Event::Store`] and the
    /// log report each change of the status.
    ///
    /// # Errors
    /// Returns [`Unavailable::NodeGone`] if the node has left.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::Unavailable> {
    /// let is_durable = supervisor.store_status().await? == Some(haulout::StoreStatus::Durable);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn store_status(&self) -> Result<Option<StoreStatus>, Unavailable> {
        let scope = self.inner.scope;
        self.dispatcher().in_loop(move |access| access.read(|node| node.store_status(scope))).await
    }

    /// Returns the name of the scope.
    pub fn scope(&self) -> &str {
        &self.inner.name
    }

    /// Returns the node that this supervisor belongs to.
    pub fn node(&self) -> &Node {
        &self.inner.node
    }
}

// What the methods above and other modules build on.
impl Supervisor {
    pub(crate) fn new(
        node: Node,
        scope: ScopeId,
        name: String,
        events: Option<broadcast::Receiver<Event>>,
        source: broadcast::WeakSender<Event>,
        members: watch::Receiver<Vec<MemberInfo>>,
    ) -> Self {
        let first_events = Mutex::new(events);
        let rollout = RolloutCheck::default();
        Supervisor { inner: Arc::new(Inner { node, scope, name, events: source, first_events, members, rollout }) }
    }

    pub(in crate::runtime) fn admin(&self) -> Admin {
        Admin { access: self.access(), home: Some(self.inner.node.instance()), by: None }
    }

    fn dispatcher(&self) -> &Arc<Dispatcher> {
        self.inner.node.dispatcher()
    }

    fn access(&self) -> Access {
        Access::of_node(self.dispatcher(), self.inner.scope)
    }

    /// Executes a command in this scope.
    pub(crate) async fn command(&self, make: impl FnOnce(ScopeId) -> Command) -> Result<Reply, Unavailable> {
        self.dispatcher().command(make(self.inner.scope), None).await
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor").field("scope", &self.inner.name).field("node", &self.inner.node).finish()
    }
}

/// Returns the remainder of a timeout that began when `clock` was started.
pub(crate) fn remaining(timeout: Duration, clock: &Clock) -> Duration {
    timeout.saturating_sub(clock.now().since(Time::ZERO))
}

/// A pending [`start_child`](Supervisor::start_child). Await it to send the command.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct StartChild {
    pub(crate) supervisor: Supervisor,
    pub(crate) spec: ChildSpec,
    pub(crate) replicated: usize,
    pub(crate) running: Option<Duration>,
}

impl StartChild {
    /// Also waits until `members` other members have acknowledged the command, or all of them if the scope has fewer. A member
    /// that is still joining counts from when it may have got the scope's records. Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    /// Also waits until the child is running on some node.
    ///
    /// After `timeout`, the future fails with [`StartError::NotRunning`], but the start remains in effect. [`Supervisor::why_not_running`]
    /// gives the reason.
    pub fn running(mut self, timeout: Duration) -> Self {
        self.running = Some(timeout);
        self
    }

    /// Replaces the child's spec if it exists with a different one, instead of failing with [`StartError::AlreadyStarted`]. This lets a
    /// service start its children every time it starts, even after a deployment that changed them.
    ///
    /// The last command wins: processes that keep starting different specs overwrite each other's. An equal spec does not restart the
    /// child. If the timeout of [`running`](Self::running) expires before this node has settled, a new child is still started, but an
    /// existing child keeps its spec.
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
    #[doc(alias = "upsert")]
    pub fn or_update(self) -> StartOrUpdate {
        StartOrUpdate { start: self }
    }

    async fn call(self) -> Result<Started, StartError> {
        let StartChild { supervisor, spec, replicated, running } = self;
        let id = spec.id().clone();
        let command = Command::Start { scope: supervisor.inner.scope, spec, replicated };
        let clock = Clock::start();
        let new = match supervisor.dispatcher().command(command, running).await? {
            Reply::Started(result) => result?,
            Reply::Running(Err(late)) => return Err(StartError::NotRunning(late)),
            other => return Err(unexpected(other).into()),
        };
        if let Some(timeout) = running {
            supervisor.until_running(id, remaining(timeout, &clock)).await.map_err(StartError::NotRunning)?;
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

/// A pending [`update_child`](Supervisor::update_child). Await it to send the command.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct UpdateChild {
    supervisor: Supervisor,
    spec: ChildSpec,
    replicated: usize,
    running: Option<Duration>,
}

impl UpdateChild {
    /// Also waits until `members` other members have acknowledged the command, or all of them if the scope has fewer. A member
    /// that is still joining counts from when it may have got the scope's records. Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    /// Also waits until the child is running with the new spec.
    ///
    /// After `timeout`, the future fails with [`UpdateError::NotRunning`], but the update remains in effect.
    /// [`Supervisor::why_not_running`] gives the reason.
    pub fn running(mut self, timeout: Duration) -> Self {
        self.running = Some(timeout);
        self
    }

    /// Sends the update, and also waits until the run with the old spec is over. `timeout` covers both.
    ///
    /// # Errors
    /// The errors of [`StopCommand::stopped`](crate::StopCommand::stopped), which has the details.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor, spec: haulout::ChildSpec) -> Result<(), haulout::BoxError> {
    /// supervisor.update_child(spec).stopped(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn stopped(self, timeout: Duration) -> Result<(), StopError<UpdateError>> {
        StopCommand::for_child(self.supervisor.admin(), &Ok(self.spec.id().clone()), self.into_future())
            .stopped(timeout)
            .await
    }

    /// Executes the update. Returns `false` if the spec was already equal.
    pub(crate) async fn call(self) -> Result<bool, UpdateError> {
        let UpdateChild { supervisor, spec, replicated, running } = self;
        let id = spec.id().clone();
        let command = Command::Update { scope: supervisor.inner.scope, spec, replicated };
        let clock = Clock::start();
        let is_new = match supervisor.dispatcher().command(command, running).await? {
            Reply::Updated(result) => result?,
            Reply::Running(Err(late)) => return Err(UpdateError::NotRunning(late)),
            other => return Err(unexpected(other).into()),
        };
        if let Some(timeout) = running {
            supervisor.until_running(id, remaining(timeout, &clock)).await.map_err(UpdateError::NotRunning)?;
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

/// A pending [`terminate_child`](Supervisor::terminate_child). Await it to send the command.
#[derive(Debug)]
#[must_use = "nothing happens until it is awaited"]
pub struct TerminateChild {
    supervisor: Supervisor,
    id: Result<ChildId, SpecError>,
    replicated: usize,
}

impl TerminateChild {
    /// Also waits until `members` other members have acknowledged the command, or all of them if the scope has fewer. A member
    /// that is still joining counts from when it may have got the scope's records. Default: 0.
    pub fn replicated(mut self, members: usize) -> Self {
        self.replicated = members;
        self
    }

    /// Sends the command, and also waits until the run of the child is over. `timeout` covers both. If the child is gone already, this
    /// still waits for its last run, and does not fail with `NotFound`.
    ///
    /// # Errors
    /// The errors of [`StopCommand::stopped`](crate::StopCommand::stopped), which has the details.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor, spec: haulout::ChildSpec) -> Result<(), haulout::BoxError> {
    /// supervisor.terminate_child(spec.id()).stopped(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn stopped(self, timeout: Duration) -> Result<(), StopError<TerminateError>> {
        let command = StopCommand::for_child(self.supervisor.admin(), &self.id.clone(), self.call());
        let unless_gone = |error| if error == TerminateError::NotFound { Ok(()) } else { Err(error) };
        command.unless_gone(unless_gone).stopped(timeout).await
    }

    async fn call(self) -> Result<(), TerminateError> {
        let TerminateChild { supervisor, id, replicated } = self;
        consume_budget().await;
        let command = Command::Terminate { scope: supervisor.inner.scope, id: id?, replicated };
        match supervisor.dispatcher().command(command, None).await? {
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
