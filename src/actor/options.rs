//! The settings with which a node runs one kind of actor.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The settings of a kind of actor on one node, for [`ScopeBuilder::actor_with`](crate::ScopeBuilder::actor_with).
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
#[derive(Clone, Debug)]
#[must_use]
pub struct ActorOptions {
    pub(super) idle_timeout: Duration,
    pub(super) handler_timeout: Option<Duration>,
    resources: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Default for ActorOptions {
    fn default() -> Self {
        ActorOptions { idle_timeout: Duration::from_secs(120), handler_timeout: None, resources: Vec::new() }
    }
}

impl ActorOptions {
    /// Sets after how long without a request or a subscriber an actor stops. Default: 2 minutes. Its state and alarms stay in the store.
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

    /// Adds a local value, such as a pool or a client, that handlers [get](super::ActorContext::resource) by its type. It replaces an
    /// earlier one of that type.
    #[doc(alias = "inject", alias = "extension")]
    pub fn resource<T: Clone + Send + Sync + 'static>(mut self, value: T) -> Self {
        self.resources.retain(|other| !other.is::<T>());
        self.resources.push(Arc::new(value));
        self
    }

    pub(super) fn find<T: 'static>(&self) -> Option<&T> {
        self.resources.iter().find_map(|value| value.downcast_ref())
    }
}
