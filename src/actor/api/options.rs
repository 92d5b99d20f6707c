//! The settings with which a node runs one kind of actor.
//!
//! Most are read by the actor's run on this node. Those that every child has, such as its placement, belong in its spec. They are kept as
//! changes to a spec, which the registration of the kind applies and checks.

use std::any::{Any, TypeId, type_name};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tracing::Span;

use crate::actor::execution::trace::Link;
use crate::actor::{ResourceType, TaskOptions};
use crate::{BoxError, ChildSpec, Shutdown, SpecError};

/// The settings of a kind of actor on one node, for [`ScopeBuilder::actor_with`](crate::ScopeBuilder::actor_with).
///
/// An actor gets the options of a plain child, such as `shutdown` and those for placement, when it starts. It keeps them until it is
/// stopped as idle. Configure the same options on all nodes.
///
/// # Example
/// ```no_run
/// # use haulout::actor::{Actor, ActorContext, Handle};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
/// # impl Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
/// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Credit,); }
/// # impl Handle<Credit> for Account {
/// #     async fn handle(&mut self, _: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) }
/// # }
/// # #[derive(Clone)] struct Pool;
/// # fn example(scope: haulout::ScopeBuilder, pool: Pool) {
/// use haulout::actor::ActorOptions;
///
/// let options = ActorOptions::default().resource(pool).idle_timeout(std::time::Duration::from_secs(10));
/// let scope = scope.actor_with::<Account>(options);
/// # }
/// ```
#[derive(Clone)]
#[must_use]
pub struct ActorOptions {
    pub(in crate::actor) idle_timeout: Duration,
    pub(in crate::actor) handler_timeout: Option<Duration>,
    pub(in crate::actor) skips_slow_members: bool,
    resources: Vec<Arc<dyn Any + Send + Sync>>,
    /// The options of each type of task, with the id and the name of its Rust type.
    pub(in crate::actor) tasks: Vec<(TypeId, &'static str, TaskOptions)>,
    pub(in crate::actor) spec_changes: Vec<SpecChange>,
    pub(in crate::actor) link: Option<Link>,
}

type SpecChange = Arc<dyn Fn(ChildSpec) -> Result<ChildSpec, SpecError> + Send + Sync>;

impl Default for ActorOptions {
    fn default() -> Self {
        ActorOptions {
            idle_timeout: Duration::from_mins(2),
            handler_timeout: None,
            skips_slow_members: false,
            resources: Vec::new(),
            tasks: Vec::new(),
            spec_changes: Vec::new(),
            link: None,
        }
    }
}

impl ActorOptions {
    /// Sets after how long without a request, a subscriber or a task an actor stops. Default: 2 minutes. Its state and alarms stay in the store.
    ///
    /// A [dormant](crate::manual::actors#dormant-actors) actor stays listed for this long too. If the node that would run it has joined
    /// since the actor stopped, it stays for a sixteenth of this time, but at least 30 s, at most 4 minutes, and never longer than the
    /// timeout. It stays for 5 s if the scope has more than half of `limits.children_max` children, and for 10 minutes if no member has
    /// registered its kind.
    ///
    /// # Memory
    /// Allow about 3 kB for each idle actor, plus twice the size of its state. That is the total for a cluster of three nodes, and each
    /// further node adds 250 bytes. An actor needs more memory while it has tasks, subscribers or commits. A dormant actor takes only
    /// 250 bytes on each node. After a stop of all nodes, it takes 750 bytes on the first node that starts.
    pub fn idle_timeout(self, idle_timeout: Duration) -> Self {
        ActorOptions { idle_timeout, ..self }
    }

    /// Sets how long a handler may run, for calls, streams, messages and alarms alike. Default: no limit.
    ///
    /// A handler that exceeds it is dropped where it waits, and is undone as if it had returned an error: its caller gets
    /// [`Undelivered::Refused`](crate::Undelivered::Refused), and a message is retried. What it has done in other systems stays. A handler
    /// that blocks its thread can't be interrupted, and fails when it returns.
    ///
    /// Callers have [timeouts](crate::CallChild::within) of their own, 5 s by default, and are in doubt if those pass first.
    pub fn handler_timeout(self, timeout: Duration) -> Self {
        ActorOptions { handler_timeout: Some(timeout), ..self }
    }

    /// Starts the actors on this node without waiting for slow members. Default: a start needs the answer of every node of the cluster, so
    /// one that stalls delays first calls on all others.
    ///
    /// Once most nodes have answered, the rest get three times as long as that took, and at least 20 ms, whatever
    /// [`confirm_timeout`](crate::Config::confirm_timeout) is. `haulout_starts_with_skips` counts such starts.
    ///
    /// **The price** is one more way to a stale read. A node that was cut off may have started the actor unnoticed. If it is skipped, the
    /// actor runs twice until the two nodes hear from each other, and no [`StartedUnconfirmed`](crate::Event::StartedUnconfirmed) reports
    /// it. The store still refuses the commits of the older run. An [exclusive](crate::actor::Actor::EXCLUSIVE) actor never runs twice.
    ///
    /// Even with the option, a start waits for slow members in these cases:
    ///
    /// - A member of the scope has joined, left or been drained in the last 10 s, as happens during a deploy.
    /// - The slow node knows members that the starting node does not know, or has just returned after being declared down.
    /// - The actor is moving from another node.
    /// - The slow node would own the actor if it were not for the actor's node selector, its group, a move or its failures.
    ///
    /// # Example
    /// ```
    /// let options = haulout::actor::ActorOptions::default().skip_slow_members();
    /// ```
    pub fn skip_slow_members(self) -> Self {
        ActorOptions { skips_slow_members: true, ..self }
    }

    /// Adds a local value, such as a pool or a client, that handlers [get](crate::actor::ActorContext::resource) by its type. It replaces
    /// an earlier one of that type. List the type in [`Actor::RESOURCES`](crate::actor::Actor::RESOURCES), and a node that lacks it fails
    /// to join.
    #[doc(alias = "inject", alias = "extension")]
    pub fn resource<T: Clone + Send + Sync + 'static>(mut self, value: T) -> Self {
        self.resources.retain(|other| !other.is::<T>());
        self.resources.push(Arc::new(value));
        self
    }

    /// Sets the retries, the timeout, the grace period and the limit of the [task](crate::actor::Task) `T`. [`TaskOptions`] has the
    /// defaults and an example. [`join`](crate::ScopeBuilder::join) fails if `T` is not one of the actor's tasks.
    pub fn task<T: 'static>(mut self, options: TaskOptions) -> Self {
        self.tasks.push((TypeId::of::<T>(), type_name::<T>(), options));
        self
    }

    /// Sets a function that joins the span of each handler and task to its trace. Default: none, and the trace context of a request is
    /// passed on unchanged.
    ///
    /// It is called before the span is entered, unless that is disabled. It gets the `traceparent` and `tracestate` of the request, and
    /// should replace them by those of the span. What it leaves is stored with the handler's messages, alarms and tasks, and sent with its
    /// calls. [`manual::monitoring`](crate::manual::monitoring) has the function for OpenTelemetry.
    #[doc(alias = "opentelemetry", alias = "propagator")]
    #[allow(clippy::disallowed_types, reason = "OpenTelemetry's propagators take a HashMap")]
    pub fn link_spans(
        self,
        link: impl Fn(&Span, &mut std::collections::HashMap<String, String>) + Send + Sync + 'static,
    ) -> Self {
        ActorOptions { link: Some(Arc::new(link)), ..self }
    }

    /// Returns the options that were set last for a type of task, or the defaults.
    pub(in crate::actor) fn of_task(&self, task_type: TypeId) -> TaskOptions {
        match self.tasks.iter().rfind(|(type_id, ..)| *type_id == task_type) {
            Some((.., options)) => *options,
            None => TaskOptions::default(),
        }
    }

    pub(in crate::actor) fn has(&self, resource: &ResourceType) -> bool {
        self.resources.iter().any(|value| (**value).type_id() == (resource.id)())
    }

    pub(in crate::actor) fn get<T: Clone + 'static>(&self) -> Result<T, BoxError> {
        let missing =
            || format!("there is no resource of type {}: add it with ActorOptions::resource", type_name::<T>());
        self.resources.iter().find_map(|value| value.downcast_ref()).cloned().ok_or_else(|| missing().into())
    }
}

/// The options of a plain child. An actor gets them when it is started, and keeps them until it has been idle, so give all nodes the same.
/// One that a node without its kind has started is restarted once, before its first request. [`join`](crate::ScopeBuilder::join) fails
/// where the method of [`ChildSpec`] would.
impl ActorOptions {
    fn change_spec(
        mut self,
        change: impl Fn(ChildSpec) -> Result<ChildSpec, SpecError> + Send + Sync + 'static,
    ) -> Self {
        self.spec_changes.push(Arc::new(change));
        self
    }

    /// Sets how long a handler may go on when its actor has to stop, like [`ChildSpec::shutdown`]. Default: 5 s. The actor takes no other
    /// request meanwhile, so put slow work into a [task](crate::actor::Task).
    pub fn shutdown(self, shutdown: Shutdown) -> Self {
        self.change_spec(move |spec| Ok(spec.shutdown(shutdown)))
    }

    /// Runs the actors only on nodes with these labels, like [`ChildSpec::node_selector`]. Default: any node that has the kind.
    pub fn node_selector<K: Into<Box<str>>, V: Into<Box<str>>>(self, labels: impl IntoIterator<Item = (K, V)>) -> Self {
        let labels: Vec<(Box<str>, Box<str>)> =
            labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        self.change_spec(move |spec| spec.node_selector(labels.clone()))
    }

    /// Keeps each actor on its node when others join, like [`ChildSpec::staying`]. Default: it moves to its new owner.
    pub fn staying(self) -> Self {
        self.change_spec(ChildSpec::staying)
    }

    /// Spreads the actors evenly, like [`ChildSpec::in_group`]. Default: no group. At most 256 of them can then run at once.
    pub fn in_group(self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.change_spec(move |spec| spec.in_group(&name))
    }

    /// Lets each actor wait this long for its node to return, like [`ChildSpec::wait_for_node`]. Default: it moves at once.
    pub fn wait_for_node(self, wait_max: Duration) -> Self {
        self.change_spec(move |spec| spec.wait_for_node(wait_max))
    }

    /// Sets the stage in which a leaving node moves the actors, like [`ChildSpec::leave_stage`]. Default: 0.
    pub fn leave_stage(self, stage: i8) -> Self {
        self.change_spec(move |spec| spec.leave_stage(stage))
    }
}

impl fmt::Debug for ActorOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorOptions")
            .field("idle_timeout", &self.idle_timeout)
            .field("handler_timeout", &self.handler_timeout)
            .field("skips_slow_members", &self.skips_slow_members)
            .field("tasks", &self.tasks)
            .finish_non_exhaustive()
    }
}
