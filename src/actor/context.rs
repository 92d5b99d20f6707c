//! What a handler can do beside changing the state.

use std::any::type_name;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use super::confirmation::Confirmation;
use super::effects::Effects;
use super::{Actor, ActorOptions, HandleStream, Lists, Recipient};
use crate::messages::{Delivery, Message};
use crate::{BoxError, ChildContext, ChildSpec, Received, Request};

/// The context of a handler.
///
/// Its messages, alarms, published items and its delete take effect when its state is committed, and not at all if it fails. It also
/// fails if a message is invalid or exceeds 64 KiB, or if it has more than 10,000 messages, alarms and cancellations or 16 MiB of them.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, ActorContext, Handle};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
/// # impl Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
/// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Credit,); }
/// # impl Handle<Credit> for Account {
/// #     async fn handle(&mut self, _: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) }
/// # }
/// fn pay(account: &mut Account, ctx: &mut ActorContext<Account>) {
///     account.cents -= 100;
///     ctx.actor::<Account>("shop").send(Credit { cents: 100 });
///     ctx.alarm("cashback", ctx.now() + std::time::Duration::from_secs(3_600), Credit { cents: 1 });
/// }
/// ```
pub struct ActorContext<A> {
    child: ChildContext,
    key: Box<str>,
    options: Arc<ActorOptions>,
    /// Behind a lock, so that the arguments of one method can borrow the context too.
    effects: Mutex<Effects>,
    pub(super) earlier: Confirmation,
    pub(super) received: Option<Received>,
    pub(super) delivery: Option<Delivery>,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> ActorContext<A> {
    pub(super) fn new(child: ChildContext, options: Arc<ActorOptions>) -> Self {
        let id = String::from_utf8_lossy(child.id().as_bytes()).into_owned();
        let key = id.strip_prefix(A::KIND).and_then(|rest| rest.strip_prefix('/')).unwrap_or(&id).into();
        let (effects, earlier) = Default::default();
        ActorContext { child, key, options, effects, earlier, received: None, delivery: None, actor: PhantomData }
    }

    pub(super) fn effects(&self) -> MutexGuard<'_, Effects> {
        self.effects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the key of this actor: its id without `KIND/`.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the time of the store's clock. See [`ChildContext::now`].
    pub fn now(&self) -> SystemTime {
        self.child.now()
    }

    /// Returns an actor of this scope, to send it a message or to call it.
    pub fn actor<B: Actor>(&self, key: impl Display) -> Recipient<'_, A, B> {
        Recipient::new(self, self.child.actor(key))
    }

    /// Sends a durable message to the child with this id, which need not be an actor. It starts no child, so it waits until that one runs.
    pub fn send_to_child<R: Request>(&self, id: impl AsRef<[u8]>, request: R) {
        self.effects().send(Message::to(&self.child.child(id.as_ref()), request));
    }

    /// Like [`send_to_child`](Self::send_to_child), but the message starts the child on demand.
    pub fn send_on_demand<R: Request>(&self, spec: ChildSpec, request: R) {
        self.effects().send(Message::to(&self.child.on_demand(spec), request));
    }

    /// Delivers a request to this actor at `due`, or at once if that has passed, and starts the actor for it. It replaces an alarm with
    /// the same name, of 1 to 255 bytes. An actor can have any number of alarms.
    #[doc(alias = "reminder", alias = "timer", alias = "schedule", alias = "cron")]
    pub fn alarm<R: Request, I>(&self, name: &str, due: SystemTime, request: R)
    where
        A::Requests: Lists<A, R, I>,
    {
        self.effects().set_alarm(name, Message::alarm(name, due, request).map(Some));
    }

    /// Cancels the alarm with this name, if there is one. No later handler gets it, even if it is already due.
    pub fn cancel_alarm(&self, name: &str) {
        self.effects().set_alarm(name, Ok(None));
    }

    /// Deletes the saved state and all alarms when this handler has succeeded, including what it changes or sets after this call. Its
    /// messages are sent, and open streams stay. A later request finds the actor's `Default`.
    pub fn delete(&self) {
        self.effects().deletes = true;
    }

    /// Saves the state when this handler has succeeded, even if it is unchanged.
    ///
    /// Use it before showing a default that changes slowly or in a deploy, such as the date or a price: otherwise the next start shows
    /// another value. It also stores the result of a [migration](Actor::migrate). Each call costs a write of the whole state.
    #[doc(alias = "mark_dirty", alias = "touch")]
    pub fn force_save(&self) {
        self.effects().forces_save = true;
    }

    /// Sends an item to all streams of the request `R` that are [kept open](super::Subscriber::keep_open), after the commit. A subscriber
    /// that is 4,096 items behind and does not catch up for a second is dropped, and gets an error after its queued items.
    #[doc(alias = "broadcast")]
    pub fn publish<R: Request<Reply: Sync>>(&self, item: R::Reply)
    where
        A: HandleStream<R>,
    {
        self.effects().after_commit.push(Box::new(|subscribers, undone| {
            if undone.is_none() {
                subscribers.publish::<R>(item);
            }
        }));
    }

    /// Returns a clone of the value of this type that the node has [registered](ActorOptions::resource).
    ///
    /// # Errors
    /// If there is none.
    pub fn resource<T: Clone + 'static>(&self) -> Result<T, BoxError> {
        let missing =
            || format!("there is no resource of type {}: add it with ActorOptions::resource", type_name::<T>());
        self.options.find().cloned().ok_or_else(|| missing().into())
    }

    /// Returns the id, the due time and the attempt of the message or alarm that is being handled, or `None` in a call.
    pub fn delivery(&self) -> Option<&Delivery> {
        self.delivery.as_ref()
    }

    /// Returns the names and values that the caller has [attached](crate::CallChild::metadata).
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.received.iter().flat_map(Received::metadata)
    }

    /// Waits until the state that this handler began with is committed. Await it before you tell another system about that state. If the
    /// commit fails, the handler is dropped here.
    pub async fn earlier_commits(&self) {
        if !self.earlier.is_committed().await {
            std::future::pending().await
        }
    }

    /// Returns the context of the actor's run, for its node, its fencing token, its stop signal and calls to plain children. Do not load,
    /// save or open an inbox through it.
    pub fn child_context(&self) -> &ChildContext {
        &self.child
    }
}

impl<A> fmt::Debug for ActorContext<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorContext").field("id", self.child.id()).finish_non_exhaustive()
    }
}
