//! Joining a scope: the kinds that this node can run there, its start-up children, and its placement settings.

use std::any::TypeId;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{broadcast, watch};

use super::node::Node;
use super::singletons::DeclaredJobs;
use super::supervisor::Supervisor;
use super::{first_start, task_scan};
use crate::base::ordered::OrdMap;
use crate::error::{BoxError, JoinScopeError, StoreError};
use crate::proto::crdt::member_record::record_bytes;
use crate::proto::previous::USER_BYTES_MAX;
use crate::proto::store::outside_messages::{AcceptedKind, OutsideSetup};
use crate::proto::store::request_keys::RETENTION_DEFAULT;
use crate::proto::{Reply, ScopeId, ScopeSetup};
use crate::runtime::actor_tasks::TaskKind;
use crate::runtime::child::context::{Child, ChildContext};
use crate::runtime::child::kinds::{self, CheckState, Runner};
use crate::runtime::driver::ScopeParts;
use crate::runtime::observe::event_queue::EVENTS_KEPT;
use crate::runtime::rates::{Pace, RateLimit};
use crate::runtime::rpc::unexpected;
use crate::runtime::store::{OwnRelease, Store};
use crate::runtime::system::simulation;
use crate::spec::{ChildId, ChildSpec, Kind, Spec};

/// A builder for this node's membership in a scope. Create it with [`Node::scope`] and finish it with [`join`](Self::join).
///
/// A *scope* is a named set of children, together with the nodes that run them. Use the builder to register the *kinds* of children whose
/// code this node has, to declare children that should always run, and to set options such as the [store](Self::store).
///
/// The builder's methods return no errors, so that you can chain them. If an argument is invalid, `join` returns the error.
#[must_use = "nothing happens until it is joined"]
pub struct ScopeBuilder {
    node: Node,
    setup: ScopeSetup,
    runners: OrdMap<Kind, Runner>,
    /// The kinds of each type of child or closure.
    types: OrdMap<TypeId, Vec<Kind>>,
    store: Option<Store>,
    /// The start-up children that are exclusive if the scope has a store, which may be given after them.
    exclusive_with_store: Vec<ChildSpec>,
    has_messages: bool,
    message_starts: Vec<(ChildId, Arc<Spec>)>,
    actor_specs: Vec<Arc<Spec>>,
    task_kinds: Vec<TaskKind>,
    rates: Vec<(Arc<str>, RateLimit)>,
    /// The uses of shared rates by types of task.
    paces: Vec<Arc<Pace>>,
    actor_kinds: Vec<AcceptedKind>,
    has_outside: bool,
    outside_check_interval: Option<Duration>,
    key_retention: Duration,
    jobs: Option<Box<dyn DeclaredJobs>>,
    /// `None` unless the node has actors in this scope.
    release: Option<Arc<OwnRelease>>,
    error: Option<JoinScopeError>,
}

impl ScopeBuilder {
    pub(crate) fn new(node: Node, name: String) -> Self {
        let setup = ScopeSetup {
            name,
            kinds: Vec::new(),
            types: Vec::new(),
            weight: 100,
            labels: Vec::new(),
            version: String::new(),
            children: Vec::new(),
            members_min: 1,
            on_demand_max: Vec::new(),
            actors: Vec::new(),
            skipping_kinds: Vec::new(),
            // The test kit can't tell a test that crashes the node of one child again and again from a child that ends its process.
            has_quarantine: simulation::current().is_none(),
            may_be_reserve: true,
            has_shedding: true,
            load_min: None,
        };
        ScopeBuilder {
            node,
            setup,
            runners: OrdMap::new(),
            types: OrdMap::new(),
            store: None,
            exclusive_with_store: Vec::new(),
            has_messages: false,
            message_starts: Vec::new(),
            actor_specs: Vec::new(),
            task_kinds: Vec::new(),
            rates: Vec::new(),
            paces: Vec::new(),
            actor_kinds: Vec::new(),
            has_outside: false,
            outside_check_interval: None,
            key_retention: RETENTION_DEFAULT,
            jobs: None,
            release: None,
            error: None,
        }
    }

    /// Registers the type `C` as a kind of child, so that this node can run children of that type. The node also runs children that were
    /// started under one of the type's [former kinds](Child::FORMER_KINDS).
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the name of the kind is empty or longer than 255 bytes, or if the kind is registered twice.
    pub fn kind<C: Child>(self) -> Self {
        self.register_typed::<C>(kinds::typed::<C>())
    }

    /// Registers a typed kind whose children need local resources, such as a database pool, a client or settings.
    ///
    /// The closure `equip` injects the resources into each child, after the child's arguments are deserialized and before its
    /// [`init`](Child::init) runs. `equip` runs on the child's task, and a panic in `equip` counts as a failed start. Mark the injected
    /// field `#[serde(skip)]`, so that the field is not sent with the arguments.
    ///
    /// With [`kind_fn`](Self::kind_fn) you don't need this, because a closure can capture such resources directly.
    ///
    /// # Errors
    /// [`join`](Self::join) fails in the same cases as for [`kind`](Self::kind).
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::{BoxError, Child, ChildContext};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone)]
    /// # struct Pool;
    /// # impl Pool { async fn next_mail(&self, _: &str) -> Result<(), BoxError> { Ok(()) } }
    /// #[derive(Serialize, Deserialize)]
    /// struct Mailer {
    ///     queue: String,
    ///     #[serde(skip)]
    ///     pool: Option<Pool>, // injected by the node that runs it
    /// }
    ///
    /// impl Child for Mailer {
    ///     const KIND: &'static str = "mailer";
    ///
    ///     async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
    ///         let pool = self.pool.ok_or("register mailers with kind_with")?;
    ///         while !ctx.is_stopping() {
    ///             pool.next_mail(&self.queue).await?;
    ///         }
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # async fn example(node: haulout::Node, pool: Pool) -> Result<(), haulout::JoinScopeError> {
    /// let scope = node.scope("mail").kind_with(move |mailer: &mut Mailer| mailer.pool = Some(pool.clone()));
    /// let supervisor = scope.join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "inject")]
    pub fn kind_with<C: Child>(self, equip: impl Fn(&mut C) + Send + Sync + 'static) -> Self {
        let equip = Arc::new(equip);
        self.register_typed::<C>(kinds::equipped(move |child: &mut C| equip(child)))
    }

    /// Registers a kind that is implemented by a closure.
    ///
    /// The closure receives the child's arguments as bytes. These are the bytes that were given to
    /// [`ChildSpec::raw`](crate::ChildSpec::raw), or [`Spec::args`](crate::Spec::args) if the spec was made from a type. Typed
    /// arguments of more than about 32 kB are stored only with their names, and arrive in an opaque form. The child has no `init`, so it
    /// counts as running from its first poll.
    ///
    /// # Errors
    /// [`join`](Self::join) fails in the same cases as for [`kind`](Self::kind).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node
    ///     .scope("mail")
    ///     .kind_fn("mailer", |ctx, args| async move {
    ///         println!("{} mails {} bytes", ctx.id(), args.len());
    ///         ctx.stopping().await;
    ///         Ok(())
    ///     })
    ///     .join()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn kind_fn<F, Fut>(self, kind: impl AsRef<str>, run: F) -> Self
    where
        F: Fn(ChildContext, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.register::<F>(kind.as_ref(), kinds::closure(run))
    }

    /// Lets operators see whether the actors of a registered kind can load their states.
    pub(crate) fn check_states(mut self, kind: &str, check: CheckState) -> Self {
        if let Ok(kind) = Kind::new(kind)
            && let Some(runner) = self.runners.get_mut(&kind)
        {
            runner.check_state = Some(check);
        }
        self
    }

    /// Makes this node start the actors of the spec's kind with that spec.
    pub(crate) fn actor_spec(mut self, spec: Arc<Spec>) -> Self {
        self.actor_specs.push(spec);
        self
    }

    pub(crate) fn actor_kind(mut self, kind: AcceptedKind, idle_timeout: Duration, skips_slow_members: bool) -> Self {
        if skips_slow_members {
            self.setup.skipping_kinds.push(kind.spec.kind.clone());
        }
        self.setup.actors.push((kind.spec.kind.clone(), idle_timeout));
        self.actor_kinds.push(kind);
        self
    }

    pub(crate) fn task_kind(mut self, kind: TaskKind) -> Self {
        self.task_kinds.push(kind);
        self
    }

    /// Returns the release that the scope's kinds of actor share. [`join`](Self::join) looks it up.
    pub(crate) fn release(&mut self) -> Arc<OwnRelease> {
        self.release.get_or_insert_default().clone()
    }

    fn register_typed<C: Child>(self, runner: Runner) -> Self {
        let mut scope = self.register::<C>(C::KIND, runner.clone());
        for kind in C::FORMER_KINDS {
            scope = scope.register::<C>(kind, runner.clone());
        }
        scope
    }

    pub(super) fn register<T: 'static>(self, kind: &str, runner: Runner) -> Self {
        self.register_as(TypeId::of::<T>(), kind, runner)
    }

    pub(super) fn register_as(mut self, its_type: TypeId, kind: &str, runner: Runner) -> Self {
        match Kind::new(kind) {
            Err(error) => self.fail(error.into()),
            Ok(kind) if self.runners.contains_key(&kind) => {
                self.fail(JoinScopeError::DuplicateKind(kind.as_str().into()))
            }
            Ok(kind) => {
                self.setup.kinds.push(kind.clone());
                self.types.entry(its_type).or_default().push(kind.clone());
                self.runners.insert(kind, runner);
            }
        }
        self
    }

    /// Whether this node's record is sure to fit with these further kinds.
    pub(super) fn has_room_for_kinds(&self, names: &[String]) -> bool {
        let ScopeSetup { version, kinds, labels, .. } = &self.setup;
        let further = names.iter().filter_map(|name| Kind::new(name).ok());
        let all = Vec::from_iter(kinds.iter().cloned().chain(further));
        record_bytes(version, &all, labels) <= USER_BYTES_MAX
    }

    pub(super) fn jobs_mut(&mut self) -> &mut Option<Box<dyn DeclaredJobs>> {
        &mut self.jobs
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    /// Keeps the first error for [`join`](Self::join), so that the builder methods can be chained.
    pub(crate) fn fail(&mut self, error: JoinScopeError) {
        self.error.get_or_insert(error);
    }

    /// Adds *start-up children*, which run for as long as a live node lists them. List the same children on every node. Each child still
    /// runs on only one node.
    ///
    /// # Changing the list
    /// A rolling update can change the list, and a rollback works like any other update:
    ///
    /// - While nodes have different lists, every child that is on any list runs, and running children keep their specs.
    /// - Once all non-empty lists have been equal for 3 s, haulout terminates the children that are not listed. It also updates the
    ///   children that are listed with different arguments or policies.
    /// - If no node lists any children, the remaining start-up children are terminated after the same delay.
    /// - A suspended child that is not listed any more is kept. Resuming it removes it.
    ///
    /// The lists never become equal if several roles, such as web servers and workers, share the scope and list different children. A child
    /// is then updated once the nodes that have registered its kind agree.
    ///
    /// # Commands take precedence
    /// If you terminate a start-up child, the child is not started again until its entry in the list changes, or until you
    /// [restart](crate::Supervisor::restart_child) it. The same holds for a [`Transient`](crate::Restart::Transient) child that has
    /// completed. If you update a start-up child, the child keeps the spec that you gave it.
    ///
    /// A terminated child also stays stopped through releases that don't list it, so haulout keeps one small record for it. If no running
    /// node lists the child, a restart of the child deletes that record.
    ///
    /// # Errors
    /// [`join`](Self::join) returns [`JoinScopeError::DuplicateChild`] if two start-up children have the same id.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(scope: haulout::ScopeBuilder) -> Result<(), haulout::BoxError> {
    /// let cleanup = haulout::ChildSpec::raw("cleanup", "janitor", Vec::new())?;
    /// let supervisor = scope.children([cleanup]).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn children(mut self, children: impl IntoIterator<Item = ChildSpec>) -> Self {
        self.setup.children.extend(children);
        self
    }

    /// Adds a start-up child that is exclusive if the scope has a store.
    pub(super) fn exclusive_with_store(mut self, child: ChildSpec) -> Self {
        self.exclusive_with_store.push(child);
        self
    }

    /// Checks that no other child has an id in the set of a lister, which would terminate it.
    fn check_lists(&self) -> Result<(), JoinScopeError> {
        for name in self.setup.kinds.iter().filter_map(Kind::lister_name) {
            let prefix = format!("{name}/").into_bytes();
            let is_inside = |id: &ChildId| id.as_bytes().starts_with(&prefix);
            let overlaps = |start: &ChildId| is_inside(start) || prefix.starts_with(start.as_bytes());
            let has_child = self.setup.children.iter().any(|child| is_inside(child.id()));
            if has_child || self.message_starts.iter().any(|(start, _)| overlaps(start)) {
                let reason = "actors or other children have ids that begin with it and a slash: choose another name";
                return Err(JoinScopeError::InvalidName { name: name.into(), reason });
            }
        }
        Ok(())
    }

    /// Gives the scope a [store](crate::manual::store), which is a database that keeps its children. Default: no store, so the children are
    /// lost when all nodes stop.
    ///
    /// With a store:
    ///
    /// - A start, update, terminate or apply is durable when it returns.
    /// - Children can [save](ChildContext::save) state, and can be [exclusive](ChildSpec::exclusive).
    /// - Nodes find each other without seeds.
    ///
    /// Give every node of the scope the same store. You can add a store in a rolling update. Its guarantees hold once every member has the
    /// store, which [`Supervisor::store_status`] reports. A node with a store can have at most 12 [labels](Self::label).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::BoxError> {
    /// let store = haulout::Store::connect("postgres://app@db/app").await?;
    /// let supervisor = node.scope("bank").store(store).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "database", alias = "persistence", alias = "durable")]
    pub fn store(mut self, store: Store) -> Self {
        self.store = Some(store);
        self
    }

    /// Lets the children on this node send and receive [durable messages](crate::messages) and alarms. Default: off, unless an
    /// [actor](Self::actor) is registered.
    ///
    /// This costs one database statement a second, with which the node asks the store for messages that are due.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the scope has no [store](Self::store).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node, store: haulout::Store) -> Result<(), haulout::BoxError> {
    /// let supervisor = node.scope("bank").store(store).durable_messages().join().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "outbox", alias = "alarms", alias = "reminders")]
    pub fn durable_messages(mut self) -> Self {
        self.has_messages = true;
        self
    }

    /// Lets [durable messages](crate::messages) start their receivers on demand, even if the sender has given no spec.
    ///
    /// The id of `spec` is a prefix. If a message is due for a child whose id begins with that prefix, haulout starts the child with the
    /// kind, arguments and options of `spec`. This method also turns [durable messages](Self::durable_messages) on. Registering an
    /// [actor](Self::actor) does all of this for the prefix `KIND/`.
    ///
    /// Use this method when you change a kind from being started by commands to being started on demand. The alarms that its children set
    /// before the change then still start those children.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the spec can't be used for an [on-demand](Supervisor::on_demand) child.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(scope: haulout::ScopeBuilder) -> Result<(), haulout::BoxError> {
    /// let supervisor = scope.start_for_messages(haulout::ChildSpec::raw("cart/", "cart", "")?).join().await?;
    /// # Ok(()) }
    /// ```
    pub fn start_for_messages(mut self, spec: ChildSpec) -> Self {
        let prefix = spec.id().clone();
        match spec.into_on_demand() {
            Ok(spec) => self.message_starts.push((prefix, Arc::new(spec))),
            Err(error) => self.fail(error.into()),
        }
        self.durable_messages()
    }

    /// Lets the scope accept messages from senders that are not children. Default: off.
    ///
    /// Such messages come from [`ActorRef::send`](crate::actor::ActorRef::send) and from haulout's SQL function.
    /// [`manual::sql`](crate::manual::sql) describes that function and the database privileges that it needs. This method also turns
    /// [durable messages](Self::durable_messages) on.
    ///
    /// Before the node is [ready](Supervisor::ready), it records its kinds of actors and their requests in the store. From then on, SQL can
    /// send those requests. In an idle scope, one node checks for such messages with about 40 small statements a second, and
    /// with 4 after a minute without a message. [`outside_check_interval`](Self::outside_check_interval) changes that.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the scope has no [store](Self::store).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(scope: haulout::ScopeBuilder) -> Result<(), haulout::BoxError> {
    /// let supervisor = scope.outside_messages().join().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "inbox", alias = "enqueue", alias = "external_messages")]
    pub fn outside_messages(mut self) -> Self {
        self.has_outside = true;
        self.durable_messages()
    }

    /// Sets how often an idle scope checks for [messages from outside](Self::outside_messages). Default: every 25 ms, and every 250 ms
    /// from a minute after the last message until the next one.
    ///
    /// A message from SQL waits for half of this time on average. An interval that you set never changes, so set 25 ms if the first
    /// message after a pause must be as fast as the others. Choose a longer time if your database is billed by use. Each node also finds
    /// the messages with its usual poll once a second, so a longer time than that only saves the checks.
    ///
    /// Only one node of the scope makes the checks. Each is one statement that only reads, and serves all scopes of that node which have
    /// the same interval and a clone of the same [`Store`]. A time below 1 ms counts as 1 ms, and one above an hour as an hour. Use the
    /// same value on every node.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(scope: haulout::ScopeBuilder) -> Result<(), haulout::BoxError> {
    /// let supervisor = scope.outside_messages().outside_check_interval(std::time::Duration::from_millis(500)).join().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "poll_interval", alias = "latency")]
    pub fn outside_check_interval(mut self, interval: Duration) -> Self {
        self.outside_check_interval = Some(interval.clamp(Duration::from_millis(1), Duration::from_hours(1)));
        self
    }

    /// Sets how long the idempotency keys of [calls](crate::CallChild::key) and [messages](crate::actor::SendToActor::key) are kept.
    /// Default: a week.
    ///
    /// A repeated request takes effect again once its key is gone, so choose more than the time for which your senders retry. Use the same
    /// value on every node.
    ///
    /// The retention of a call's key begins when the call is committed. The retention of a message's key begins when the message is sent.
    /// Changing the value does not affect existing keys. Each key takes a database row of about 200 bytes, and the row of a call also holds
    /// the reply.
    #[doc(alias = "ttl", alias = "deduplication_window")]
    pub fn key_retention(mut self, retention: Duration) -> Self {
        self.key_retention = retention;
        self
    }

    /// Limits how many [on-demand](Supervisor::on_demand) children of a kind run on this node. Default: no limit. 0 counts as 1.
    ///
    /// When another child must start at the limit, the node stops the least recently used idle child, as if that child's
    /// [idle timeout](crate::Inbox::idle_timeout) had passed. If no child is idle, the new child waits, and calls to it time out with
    /// [`NotRunning::WaitingForRoom`](crate::NotRunning::WaitingForRoom). A failed child does not count towards the limit during its
    /// backoff.
    ///
    /// In two cases, the node exceeds the limit until enough children are idle:
    ///
    /// - A child that moves here, or is taken over from a failed node, starts without waiting. That does not apply to a dormant actor.
    /// - A child that another child calls may start beyond the limit. Each step in a chain of calls may add an eighth of the limit, rounded
    ///   up, for at most seven steps.
    ///
    /// If a child makes such a call from a tokio task that it has spawned, get the handle from `ctx.on_demand`. haulout then knows that the
    /// caller is a child.
    ///
    /// # Errors
    /// [`join`](Self::join) returns [`JoinScopeError::UnknownKind`] if the kind is not registered.
    ///
    /// # Example
    /// ```no_run
    /// # async fn room(_: haulout::ChildContext, _: bytes::Bytes) -> Result<(), haulout::BoxError> { Ok(()) }
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::BoxError> {
    /// let supervisor = node.scope("chat").kind_fn("room", room).on_demand_max("room", 10_000).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "lru", alias = "capacity", alias = "evict")]
    pub fn on_demand_max(mut self, kind: impl AsRef<str>, children: usize) -> Self {
        match Kind::new(kind.as_ref()) {
            Ok(kind) => self.setup.on_demand_max.push((kind, children)),
            Err(error) => self.fail(error.into()),
        }
        self
    }

    /// Sets how many members, including this node, must join before the scope's first child is placed. 0 counts as 1. Default: 1.
    ///
    /// This keeps the first nodes of a new cluster from running all children until the other nodes arrive. While members are missing,
    /// commands wait, and [`Event::MembersMissing`](crate::Event::MembersMissing) reports how many are missing.
    ///
    /// The minimum applies only to that initial placement. A node that joins an active scope participates immediately, and no child is
    /// stopped if members leave later. Use the same value on every node, and no more than the number of nodes that you always start.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node.scope("mail").members_min(3).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn members_min(mut self, members: usize) -> Self {
        self.setup.members_min = members;
        self
    }

    /// Sets this node's share of the children, relative to the weights of the other nodes: 1 to 65,535. 0 counts as 1. Default: 100.
    ///
    /// For example, a node with the weight 200 gets about twice as many children as a node with the default weight.
    pub fn weight(mut self, weight: u16) -> Self {
        self.setup.weight = weight.max(1);
        self
    }

    /// Adds a label to this node. Operators can see labels, and a child can require them with a
    /// [node selector](crate::ChildSpec::node_selector). Keys that begin with `haulout:` are reserved.
    ///
    /// # Errors
    /// A node may have 14 labels, and 8,000 bytes of kinds, labels and version in total. Beyond that, [`join`](Self::join) may return
    /// [`JoinScopeError::RecordTooLarge`].
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.setup.labels.push((key.into(), value.into()));
        self
    }

    /// Sets the version of your service, so that each child moves only once in a rolling update. Default: no version.
    ///
    /// Use any string that changes with each deployment, such as the package version or the image tag. The version appears in the member
    /// list, and [`Supervisor::ready_for_rollout`] needs it.
    ///
    /// With a version, haulout can also tell a field that you have removed from an actor's state from the
    /// [field of a newer version](crate::manual::actor_state#fields-that-a-version-does-not-know). The store remembers the order in which
    /// the last 500 versions first started. So roll back with the string that the earlier deployment has had.
    ///
    /// If a new node has a kind in common with nodes of another version, the new node [waits](crate::MemberInfo::waits_for_place) up to
    /// 30 s for one of those nodes to leave. The new node then takes over the children of the node that leaves. If no node leaves in that
    /// time, the new node takes its share of all children.
    ///
    /// If several new nodes are waiting, the node that has waited longest takes over.
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.setup.version = version.into();
        self
    }

    /// Sets whether haulout finds and [quarantines](crate::manual::failures) a child that keeps crashing its process. Default: `true`.
    ///
    /// Without the quarantine, failover restarts such a child on one node after another, and the child crashes each of them. The price of
    /// the quarantine is that children may have to wait before they restart after two crashes in a row. Turn the quarantine off only if you
    /// can't accept any such wait. The quarantine is active only while every member of the scope has it on.
    ///
    /// In the [test kit](crate::manual::testing) the default is `false`. A test that keeps crashing the node of one child would otherwise
    /// look like a child that crashes its process.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node.scope("mail").quarantine(false).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "poison")]
    pub fn quarantine(mut self, is_on: bool) -> Self {
        self.setup.has_quarantine = is_on;
        self
    }

    /// Sets whether this node becomes a [reserve](crate::manual::failures#a-node-that-keeps-going-down) if nodes with its name keep going
    /// down. Default: `true`.
    ///
    /// For up to 5 minutes, a reserve runs only the children that no other node can run. Turn this off if the other nodes could not carry
    /// this node's share of the children for that long. The children then move back each time the node returns. The setting affects only
    /// this node.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node.scope("mail").reserves(false).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "flapping")]
    pub fn reserves(mut self, is_on: bool) -> Self {
        self.setup.may_be_reserve = is_on;
        self
    }

    /// Sets whether an [overloaded](crate::manual::calls#overload) child refuses the calls that it can't answer in time, with
    /// [`Overloaded`](crate::Undelivered::Overloaded). Default: `true`.
    ///
    /// Without load shedding, every call waits until the child takes it or the call times out. No call is then refused because haulout has
    /// misjudged the waiting time. However, a child that stays overloaded may not answer any call in time.
    ///
    /// The setting affects only this node's own children and clients, so use the same value on every node.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// let supervisor = node.scope("reports").shedding(false).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "overload", alias = "load_shedding")]
    pub fn shedding(mut self, is_on: bool) -> Self {
        self.setup.has_shedding = is_on;
        self
    }

    /// Turns on balancing by load. This node then moves children to other nodes while it is much busier than they are, and takes children
    /// from busier nodes. Default: off, so the load has no effect on where children run.
    ///
    /// Children report their loads with [`set_load`](crate::ChildContext::set_load) or [`add_load`](crate::ChildContext::add_load), and
    /// `load_min` is in the same unit. A node whose load is at most `load_min` keeps its children, however idle the other nodes are. Choose
    /// a load that a node carries with ease, such as half of its capacity. With 0, a negative number or NaN, there is no such threshold.
    ///
    /// A child that is heavier than its node's whole share stays where it is, and the other children of that node are moved away instead.
    /// The balancer pauses while nodes join or leave, and never delays a failover. But if a node has received many light children, a crash
    /// of that node moves more children.
    ///
    /// A node starts to move children when its load has been above 1.2 times its share for 4 minutes. The balancer does not move the same
    /// child again for 10 minutes. Balancing costs one small message from each member to every other member every 10 s. See
    /// [placement](crate::manual::placement#balancing-by-load).
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::JoinScopeError> {
    /// // The feeds count their messages, and a node has no trouble with 500 a second.
    /// let supervisor = node.scope("feeds").balance(500.0).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "rebalance", alias = "load_balancing")]
    pub fn balance(mut self, load_min: f64) -> Self {
        self.setup.load_min = Some(load_min.max(0.0));
        self
    }

    /// Declares a [`SharedRate`](crate::rates::SharedRate), which is a rate limit for the whole cluster. This node shares the limit with
    /// all nodes that declare the same name, in any scope.
    ///
    /// While nodes declare different limits for a name, the lowest limit applies. Each rate counts as one scope towards
    /// `limits.scopes_max`. A rate stays declared until the node leaves, even if joining this scope fails.
    ///
    /// # Errors
    /// [`join`](Self::join) returns [`JoinScopeError::InvalidRate`] if the name is empty or longer than 200 bytes, or if this node declares
    /// the name with two different limits.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::BoxError> {
    /// use haulout::rates::RateLimit;
    ///
    /// let feeds = node.scope("feeds").shared_rate("provider", RateLimit::new(5, Duration::from_secs(1))).join().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "rate_limit", alias = "quota")]
    pub fn shared_rate(mut self, name: &str, limit: RateLimit) -> Self {
        self.rates.push((name.into(), limit));
        self
    }

    /// Runs the kinds that are registered so far on this runtime, and not on the user's.
    pub(super) fn spawning_on(mut self, runtime: &tokio::runtime::Handle) -> Self {
        for runner in self.runners.values_mut() {
            runner.spawn_on(runtime.clone());
        }
        self
    }

    /// Has `join` connect a type of task to the shared rate that it names.
    pub(crate) fn pace(mut self, pace: Arc<Pace>) -> Self {
        self.paces.push(pace);
        self
    }

    /// Joins the scope and returns its supervisor.
    ///
    /// The future resolves before the node has *settled* in the scope, that is, before it has synchronised with the other members. You can
    /// send commands at once, and they wait until the node has settled. To wait for that yourself, call [`Supervisor::ready`]. A node stays
    /// in a scope until the node leaves the cluster.
    ///
    /// This future is not cancel safe. If you drop it early, the node may join the scope although you get no supervisor.
    ///
    /// # Errors
    /// Returns a [`JoinScopeError`] if an argument of this builder was invalid, or if the node can't join the scope. The scope is then not
    /// joined and nothing is changed, except that [shared rates](Self::shared_rate) may stay declared.
    pub async fn join(mut self) -> Result<Supervisor, JoinScopeError> {
        if let Some(jobs) = self.jobs.take() {
            self = jobs.add_to(self);
            self.jobs = Some(jobs);
        }
        if let Some(error) = self.error {
            return Err(error);
        }
        for child in std::mem::take(&mut self.exclusive_with_store) {
            let child = if self.store.is_some() { child.exclusive()? } else { child };
            self.setup.children.push(child);
        }
        self.check_lists()?;
        if self.has_messages && self.store.is_none() {
            let why = "actors and durable messages need a store, and this scope has none: call ScopeBuilder::store";
            return Err(StoreError::Config(why.into()).into());
        }

        let node = self.node.clone();
        let scope = ScopeId::of(&self.setup.name);
        let joined = self.join_with_rates(scope).await;
        if joined.is_err() {
            node.rates().note_not_joined(scope);
        }
        joined
    }

    async fn join_with_rates(self, scope: ScopeId) -> Result<Supervisor, JoinScopeError> {
        // The rates come first, because start-up children may ask for them at once.
        for (name, limit) in self.rates.clone() {
            self.node.declare_rate(scope, name, limit).await?;
        }
        for pace in &self.paces {
            let Some(pool) = self.node.rates().pool(pace.rate_name) else {
                let reason =
                    "a type of task names it, and this node has not declared it: call ScopeBuilder::shared_rate";
                return Err(JoinScopeError::InvalidRate { name: pace.rate_name.into(), reason });
            };
            pace.bind(pool);
        }
        self.join_alone().await
    }

    /// Joins this scope, and not those of its rates.
    pub(super) async fn join_alone(self) -> Result<Supervisor, JoinScopeError> {
        let ScopeBuilder { node, mut setup, runners, types, store, has_messages, message_starts, .. } = self;
        setup.types = types.into_values().collect();
        let name = setup.name.clone();
        if let Some(release) = &self.release
            && let Some(store) = &store
        {
            release.bind(store, node.cluster(), &name, &setup.version);
        }
        let (events, first_events) = broadcast::channel(EVENTS_KEPT);
        let (members, members_seen) = watch::channel(Vec::new());
        let members = Arc::new(members);
        let first_members = members.clone();
        let source = events.downgrade();
        let workers = node.workers();
        let for_children = Supervisor::new(
            node.downgrade(),
            ScopeId::of(&name),
            name.clone(),
            None,
            source.clone(),
            members_seen.clone(),
        );
        let parts = ScopeParts {
            supervisor: Arc::new(for_children),
            name: name.as_str().into(),
            runners: workers.defer_drop(runners),
            store,
            has_messages,
            message_starts,
            actor_specs: self.actor_specs,
            sweeps: self.has_outside || !self.actor_kinds.is_empty(),
            key_retention: self.key_retention,
            outside: self.has_outside.then_some(OutsideSetup {
                kinds: self.actor_kinds,
                retention: self.key_retention,
                check_interval: self.outside_check_interval,
            }),
            events,
            members: workers.queue(move |infos| {
                members.send_replace(infos);
            }),
        };
        if let Some(jobs) = &self.jobs {
            jobs.announce(node.dispatcher(), ScopeId::of(&name));
        }
        let scope = match node.dispatcher().join(setup, parts).await? {
            Reply::Joined(result) => result?,
            other => return Err(unexpected(other).into()),
        };

        // The member list must contain this node when `join` returns, and the worker thread may not have delivered it yet.
        let infos = node.dispatcher().read(move |node| node.members(scope)).await?;
        first_members.send_if_modified(|known| {
            let is_first = known.is_empty();
            if is_first {
                *known = infos;
            }
            is_first
        });
        if let Some(jobs) = &self.jobs {
            jobs.watch(node.dispatcher(), scope, has_messages, members_seen.clone());
        }
        if let Some(release) = self.release {
            first_start::record(&node, release, members_seen.clone());
        }
        task_scan::begin(&node, scope, self.task_kinds, members_seen.clone());
        Ok(Supervisor::new(node, scope, name, Some(first_events), source, members_seen))
    }
}

impl fmt::Debug for ScopeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScopeBuilder").field("setup", &self.setup).finish_non_exhaustive()
    }
}
