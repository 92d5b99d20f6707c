//! The typed handle of an actor.
//!
//! An actor is a child on demand whose spec follows from its type and its key. So the handle wraps a [`ChildRef`] with that spec, and adds
//! the compiler's check that the actor handles each request.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::time::Duration;

use crate::actor::execution::actor_type::spec;
use crate::actor::tasks::{Caller, REPEAT_INTERVAL};
use crate::actor::{Actor, Lists, SendToActor, Streamed};
use crate::for_actors::Metadata;
use crate::messages::Message;
use crate::{
    AdminError, CallChild, CallError, ChildContext, ChildRef, ChildSpec, Client, Request, Subscribe, Supervisor,
};

/// A handle to an actor, wherever it runs. Its requests start the actor. Cheap to clone.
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
/// # async fn example(bank: haulout::Supervisor) -> Result<(), haulout::CallError> {
/// bank.actor::<Account>("alice").call(Credit { cents: 5 }).await?;
/// # Ok(()) }
/// ```
pub struct ActorRef<A> {
    child: ChildRef,
    /// What a handler or a task attaches to its calls.
    metadata: Metadata,
    /// The attempt of a task on whose behalf the handle calls, if there is one. Its calls name that task, so that the tasks which it waits
    /// for can begin during a deploy.
    caller: Option<Caller>,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> ActorRef<A> {
    /// An invalid id gets a plain handle, whose requests report the error.
    fn new(
        key: impl Display,
        on_demand: impl FnOnce(ChildSpec) -> ChildRef,
        plain: impl FnOnce(&str) -> ChildRef,
    ) -> Self {
        let id = format!("{}/{key}", A::KIND);
        let child = match spec(id.as_bytes(), A::KIND, A::EXCLUSIVE) {
            Ok(spec) => on_demand(spec),
            Err(_) => plain(&id),
        };
        ActorRef { child, metadata: Metadata::default(), caller: None, actor: PhantomData }
    }

    pub(in crate::actor) fn with_metadata(self, metadata: Metadata) -> Self {
        ActorRef { metadata, ..self }
    }

    pub(in crate::actor) fn with_caller(self, caller: Option<Caller>) -> Self {
        ActorRef { caller, ..self }
    }

    fn call_metadata(&self) -> Metadata {
        match &self.caller {
            Some(caller) => caller.add_to(&self.metadata),
            None => self.metadata.clone(),
        }
    }

    /// Returns a handle whose requests are only for an actor that exists: one with a saved state. They never create one.
    ///
    /// Otherwise no handler runs. A call or a subscription fails with [`Undelivered::NotFound`](crate::Undelivered::NotFound), and a
    /// message is dropped when it is due. A repeat of a call with a key still gets its first reply. The actor is started to find out, which
    /// costs what any first request does.
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::actor::{Actor, ActorContext, Handle};
    /// # use haulout::{BoxError, CallError, Undelivered};
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Balance {}
    /// # haulout::impl_request!(Balance as "balance" => u64);
    /// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Balance,); }
    /// # impl Handle<Balance> for Account {
    /// #     async fn handle(&mut self, _: Balance, _: &mut ActorContext<Self>) -> Result<u64, BoxError> { Ok(self.cents) }
    /// # }
    /// async fn balance(bank: &haulout::Supervisor, name: &str) -> Result<Option<u64>, CallError> {
    ///     match bank.actor::<Account>(name).if_exists().call(Balance {}).await {
    ///         Err(CallError::Undelivered(Undelivered::NotFound)) => Ok(None),
    ///         result => result.map(Some),
    ///     }
    /// }
    /// ```
    #[must_use]
    #[doc(alias = "existing", alias = "no_create")]
    pub fn if_exists(&self) -> Self {
        ActorRef { child: self.child.only_if_exists(), ..self.clone() }
    }

    /// Calls the actor, like [`ChildRef::call`]. The reply comes when the handler's changes are committed. With a
    /// [key](CallChild::key), the handler runs once however often the call is made, and a success
    /// [creates the actor](crate::actor::Handle) even if the state stays at its default.
    ///
    /// # Errors
    /// As for `ChildRef::call`. The error of a handler is [`Undelivered::Refused`](crate::Undelivered::Refused). If the commit fails, the
    /// call is [in doubt](crate::CallError::InDoubt).
    pub fn call<R: Request, I>(&self, request: R) -> CallChild<R>
    where
        A::Requests: Lists<A, R, I>,
    {
        self.child.call(request).with_all_metadata(&self.call_metadata())
    }

    /// Sends the actor a durable message from outside, of up to 64 KiB and 127 levels. It is in the store when this returns `Ok`, and then
    /// changes the actor's state exactly once. It does not wait for the handler, whose reply is dropped.
    ///
    /// The scope must have [opted in](crate::ScopeBuilder::outside_messages). haulout tries until the [time](SendToActor::within) is up,
    /// which never doubles the message. Give it a [key](SendToActor::key) if you may send it again yourself. Messages that are sent one
    /// after the other [usually arrive in that order](crate::manual::guarantees#messages-and-alarms). It costs a statement, shared with the
    /// other sends of the node.
    ///
    /// A handler uses [`ActorContext::actor`](crate::actor::ActorContext::actor) instead, which commits the message with its state.
    ///
    /// # Errors
    /// [`SendError`](crate::messages::SendError), which says whether the message may have been sent.
    ///
    /// # Example
    /// ```no_run
    /// # use haulout::actor::{Actor, ActorContext, Handle};
    /// # use haulout::{BoxError, Request};
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Order {}
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { cents: u64 }
    /// # impl Request for Paid { const NAME: &'static str = "paid"; type Reply = (); }
    /// # impl Actor for Order { const KIND: &'static str = "order"; type Requests = (Paid,); }
    /// # impl Handle<Paid> for Order { async fn handle(&mut self, _: Paid, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) } }
    /// # async fn example(shop: haulout::Supervisor) -> Result<(), BoxError> {
    /// shop.actor::<Order>(42).send(Paid { cents: 500 }).key("evt_1").await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "enqueue", alias = "tell")]
    pub fn send<R: Request, I>(&self, request: R) -> SendToActor
    where
        A::Requests: Lists<A, R, I>,
    {
        SendToActor::new(self.child.clone(), Message::with_digest(&self.child, request), self.metadata.clone())
    }

    /// Sends the actor a request that it answers with a stream, like [`ChildRef::subscribe`].
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub fn subscribe<R: Request, I>(&self, request: R) -> Subscribe<R>
    where
        A::Requests: Lists<A, Streamed<R>, I>,
    {
        let metadata = self.call_metadata();
        let mut subscribe = self.child.subscribe(request);
        for (name, value) in metadata.iter() {
            subscribe = subscribe.metadata(name, value);
        }
        subscribe
    }

    /// Waits until the actor has no [task](crate::actor::Task) with this name: its `finish` is committed, or it was cancelled. Then read
    /// the result from the state.
    ///
    /// The actor goes on answering meanwhile, and stays in memory. The wait outlasts moves and crashes. It returns at once if there is no
    /// such task, so start that with a call, and not with [`send`](Self::send). If `finish` starts another task with this name, it waits
    /// for that too. A waiting call counts towards the 1,024 that one node or client can have open at one actor.
    ///
    /// # Errors
    /// [`InDoubt::TimeUp`](crate::InDoubt::TimeUp) if the task has not ended `within` this time, and otherwise as for [`call`](Self::call).
    /// The task goes on in any case, and it is always safe to wait again.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # use haulout::actor::{Actor, ActorRef};
    /// async fn has_payment_ended<Order: Actor>(order: &ActorRef<Order>) -> bool {
    ///     order.wait_for_task("payment", Duration::from_secs(20)).await.is_ok()
    /// }
    /// ```
    #[doc(alias = "join", alias = "await_result")]
    pub fn wait_for_task(
        &self,
        name: &str,
        within: Duration,
    ) -> impl Future<Output = Result<(), CallError>> + Send + use<A> {
        let actor = self.clone();
        let name = name.to_owned();
        // An attempt repeats its wait often, because each call tells the actor whether a move or a leave is waiting for the attempt by now.
        let call_max = if self.caller.is_some() { REPEAT_INTERVAL } else { within };
        async move { actor.child.wait_for_task(&name, &|| actor.call_metadata(), within, call_max).await }
    }

    /// Returns the handle without its type, for example for its [id](ChildRef::id) or for a [commit](crate::messages::Commit::send).
    pub fn child(&self) -> &ChildRef {
        &self.child
    }
}

/// # Calling actors
impl Supervisor {
    /// Returns a [handle](ActorRef) to the actor with this key. This node does not need to have registered the actor's kind.
    ///
    /// The actor has the id `KIND/key`. If that id is longer than 255 bytes, every request through the handle fails.
    #[doc(alias = "grain", alias = "durable_object")]
    pub fn actor<A: Actor>(&self, key: impl Display) -> ActorRef<A> {
        ActorRef::new(key, |spec| self.on_demand(spec), |id| self.child(id))
    }

    /// Lists the keys of the actors of kind `A` that have a saved state, one page at a time, in byte order.
    ///
    /// Pass `None` for the first page, and the last key of a page for the next page. An empty page means that there are no more keys. A
    /// page has up to 1,000 keys, and costs one database statement. The pages are read at different times, so together they are not a
    /// snapshot. Call the listed actors with [`if_exists`](ActorRef::if_exists), because some may have been deleted meanwhile.
    ///
    /// # Errors
    /// - [`AdminError::Refused`] if the node has no store, or the store fails.
    /// - [`AdminError::Unanswered`] if there is no answer within 5 s.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{Actor, ActorContext, Handle};
    /// # use haulout::{BoxError, CallError, Request, Supervisor, Undelivered};
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { days: u32 }
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Accrue {}
    /// # impl Request for Accrue { const NAME: &'static str = "accrue"; type Reply = (); }
    /// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Accrue,); }
    /// # impl Handle<Accrue> for Account {
    /// #     async fn handle(&mut self, _: Accrue, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
    /// #         self.days += 1;
    /// #         // Keeps the loop at the first account while the test deletes the second.
    /// #         if ctx.key() == "ann" { tokio::time::sleep(std::time::Duration::from_secs(2)).await; }
    /// #         Ok(())
    /// #     }
    /// # }
    /// async fn accrue_interest(bank: &Supervisor, today: &str) -> Result<(), BoxError> {
    ///     let mut page = bank.actor_keys::<Account>(None).await?;
    ///     while let Some(last) = page.last() {
    ///         // One call at a time leaves room for live traffic. `manual::reports` has a version that survives a crash.
    ///         for key in &page {
    ///             // An account that was deleted since it was listed must not come back.
    ///             match bank.actor::<Account>(key).if_exists().call(Accrue {}).key(today).await {
    ///                 Ok(()) | Err(CallError::Undelivered(Undelivered::NotFound)) => {}
    ///                 Err(error) => return Err(error.into()),
    ///             }
    ///         }
    ///         page = bank.actor_keys::<Account>(Some(last)).await?;
    ///     }
    ///     Ok(())
    /// }
    /// # #[cfg(feature = "testing")]
    /// # haulout::testing::seeds(1, async |cluster| {
    /// #     let service = async |host: haulout::testing::Host| Ok(host.scope("bank").await?.actor::<Account>().join().await?);
    /// #     let bank = cluster.start(1, service).await?[0].supervisor();
    /// #     for key in ["ann", "bob", "eve"] {
    /// #         bank.actor::<Account>(key).call(Accrue {}).await?;
    /// #     }
    /// #     let delete = async {
    /// #         cluster.advance(std::time::Duration::from_secs(1)).await;
    /// #         bank.delete_child("account/bob").await
    /// #     };
    /// #     let (accrued, deleted) = tokio::join!(accrue_interest(&bank, "2026-03-01"), delete);
    /// #     accrued?;
    /// #     deleted?;
    /// #     assert_eq!(bank.actor_keys::<Account>(None).await?, ["ann", "eve"]);
    /// #     assert_eq!(cluster.store().saved::<Account>("account/eve")?.map(|account| account.days), Some(2));
    /// #     Ok(())
    /// # });
    /// ```
    #[doc(alias = "list_actors")]
    pub async fn actor_keys<A: Actor>(&self, after: Option<&str>) -> Result<Vec<String>, AdminError> {
        self.keys_of_kind(A::KIND, after).await
    }
}

impl Client {
    /// Returns a page of the keys of a kind's stored actors, like [`Supervisor::actor_keys`].
    ///
    /// # Errors
    /// The same as for [`Supervisor::actor_keys`].
    pub async fn actor_keys<A: Actor>(&self, after: Option<&str>) -> Result<Vec<String>, AdminError> {
        self.keys_of_kind(A::KIND, after).await
    }

    /// Returns a handle to the actor with this key. See [`Supervisor::actor`].
    pub fn actor<A: Actor>(&self, key: impl Display) -> ActorRef<A> {
        ActorRef::new(key, |spec| self.on_demand(spec), |id| self.child(id))
    }
}

/// # Calling actors
impl ChildContext {
    /// Returns a handle to an actor of this scope. See [`Supervisor::actor`].
    pub fn actor<A: Actor>(&self, key: impl Display) -> ActorRef<A> {
        ActorRef::new(key, |spec| self.on_demand(spec), |id| self.child(id))
    }
}

impl<A> Clone for ActorRef<A> {
    fn clone(&self) -> Self {
        ActorRef {
            child: self.child.clone(),
            metadata: self.metadata.clone(),
            caller: self.caller.clone(),
            actor: PhantomData,
        }
    }
}

impl<A> fmt::Debug for ActorRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ActorRef").field(&self.child.id()).finish()
    }
}
