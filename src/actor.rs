//! Actors: you write a struct and a handler for each request, and haulout loads, saves, replies, and delivers messages and alarms.
//!
//! An actor is a child on demand with the id `KIND/key`. One handler runs at a time. Its changes to the state, its messages and its alarms
//! are committed together or not at all, and its caller gets the reply after that. Slow work goes into a [`Task`], and data that grows
//! into a [`Table`]. See [`manual::actors`](crate::manual::actors).
//!
//! # Example
//! ```no_run
//! use haulout::actor::{Actor, ActorContext, Handle};
//! use haulout::BoxError;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Account { cents: u64 }
//!
//! #[derive(Serialize, Deserialize)]
//! struct Deposit { cents: u64 }
//!
//! haulout::impl_request!(Deposit as "deposit" => u64);
//!
//! impl Actor for Account {
//!     const KIND: &'static str = "account";
//!     type Requests = (Deposit,);
//! }
//!
//! impl Handle<Deposit> for Account {
//!     async fn handle(&mut self, deposit: Deposit, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
//!         self.cents = self.cents.checked_add(deposit.cents).ok_or("too much money")?;
//!         Ok(self.cents)
//!     }
//! }
//!
//! # async fn example(node: haulout::Node, store: haulout::Store) -> Result<(), BoxError> {
//! let bank = node.scope("bank").store(store).actor::<Account>().join().await?;
//! let balance = bank.actor::<Account>("alice").call(Deposit { cents: 5 }).await?;
//! # Ok(()) }
//! ```

// This module uses only the public interface of the crate, `for_actors`, and a few hidden methods of public types. Comments cite rules by
// number: H for handlers, K for tasks, W for rows, and O for keys and messages from outside. Each rule is defined in bold in the module
// comment of the code that implements it.

mod api;
mod execution;
mod tables;
pub(crate) mod tasks;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use crate::for_actors::{SendToActor, StoredRow, StoredRows};
use crate::messages::EncodedState;
use crate::{BoxError, Request};
pub use api::actor_ref::ActorRef;
pub use api::context::ActorContext;
pub use api::options::ActorOptions;
pub use api::read_context::ReadContext;
pub use api::recipient::Recipient;
pub use api::requests::{Background, Lists, ReadOnly, Requests, Streamed};
pub use api::resources::ResourceType;
#[cfg(feature = "json")]
pub use api::sql_message::SqlMessage;
pub use api::streams::Subscriber;
pub use tables::{DeletedRows, Rows, Table, TableError, TableKey, TableReader, TableRef};
pub use tasks::{Finish, Retry, Task, TaskContext, TaskError, TaskOptions};

/// The saved state of an actor, and the list of its requests. The [module](self) has an example.
///
/// An actor without a saved state begins with its `Default`. The state is serialized after every handler that may change it, and may take up
/// to 16 MiB. Its type may change between versions of the service in the same ways as [arguments](crate::Child#how-arguments-may-change), and in any
/// way with a new [`VERSION`](Self::VERSION). Fields that serde skips are reset whenever a handler fails, so keep pools and clients in
/// [`ActorOptions::resource`].
///
/// A save [keeps the stored fields](crate::manual::actor_state#fields-that-a-version-does-not-know) that the type does not know, so that
/// they survive a rollback. To drop a field, give it `#[serde(default, skip_serializing)]`, or call
/// [`ActorContext::drop_unknown_fields`].
///
/// A default that differs each time, such as a random code, is saved before the first handler runs, even one that only reads.
/// [`ActorRef::if_exists`] avoids that. A default that changes slowly, such as the date, needs [`ActorContext::force_save`].
///
/// A changed state is deserialized before its commit. If that fails, the request is undone, and the caller gets serde's error. With a state
/// of more than 4 KiB, later requests that share the commit may be refused too. Those requests are safe to retry.
///
/// # Unknown fields
///
/// When a handler changes the state, a stored field that the type does not know is treated as follows:
///
/// - At the top level, or in a nested value that the handler leaves unchanged, the field is kept.
/// - In an item of a list or map that the handler removes, or in an `Option` that it sets to `None`, the field is removed with that value.
/// - In a nested value that the handler changes, or moves elsewhere in the state, the field is dropped if an older
///   [version](crate::ScopeBuilder::version) of the service has written it, or if it is null or an empty string, list or map. Otherwise the
///   field undoes the handler.
///
/// A field that the type writes is not unknown, even with `skip_deserializing`. serde hides two cases, whose data counts as unknown: an
/// entry that your own `Deserialize` filters out of a map, and a field with both `skip_deserializing` and `skip_serializing_if` in a struct
/// that has or is under `flatten`.
///
/// haulout sees only the state before and after a handler. So it takes a removal for a change in these cases:
///
/// - A new item stands in the place of the removed item, or has the same value in a field in which all items differ, such as an id.
/// - Another list, map or field gains a value with the same fields as the removed value.
/// - The removed item and a remaining item differ only in unknown fields.
///
/// Raise the [`VERSION`](Self::VERSION) where keeping a field is not enough:
///
/// - The new field is derived from other fields.
/// - The state itself is an enum. With `#[serde(tag)]`, the fields of a variant are at the top level, and stay when the variant changes.
///   Without a tag they are nested, so after a rollback they block every change.
/// - You add a variant to an enum with `#[serde(other)]`. The older version would save its fallback in place of that variant.
///
/// A state that haulout 0.1.9 or earlier has saved last loses all its nested unknown fields when it gains a field name or a map key that
/// it did not have.
///
/// # Replacing a plain child
/// You can replace a plain child by an actor in a rolling update, under two conditions. The child's ids must have the form `KIND/key`, and
/// its saved state must deserialize as the actor's struct. Durable messages and alarms then start the actor, including the messages and
/// alarms that were stored for the plain child.
pub trait Actor: Default + Serialize + DeserializeOwned + Send + 'static {
    /// The name under which nodes register this type, and the first part of each id. It must not change, or the saved states and messages
    /// stay behind under their old ids.
    const KIND: &'static str;

    /// Whether each actor of this kind is [exclusive](crate::ChildSpec::exclusive). Default: `false`.
    ///
    /// Saved state and messages are safe without it. Set it if a replaced run must not even answer a read or act on another system. After
    /// a crash, the actor is then down until the lease has expired.
    const EXCLUSIVE: bool = false;

    /// A tuple of the 1 to 24 requests that it handles, such as `(Deposit, Close)` or `(Deposit,)`. Each needs a [`Handle`], a
    /// [`HandleRead`] if it is listed as [`ReadOnly<R>`], or a [`HandleStream`] if it is listed as [`Streamed<R>`]. Its [tasks](Task) are
    /// listed here too, as [`Background<T>`].
    type Requests: Requests<Self>;

    /// The [resources](ActorOptions::resource) that its handlers and tasks need. Default: none.
    ///
    /// [`join`](crate::ScopeBuilder::join) fails with [`MissingResource`](crate::JoinScopeError::MissingResource) if the actor is registered
    /// without one of them. A resource that is not listed can be used too, but its absence only shows when a handler asks for it.
    ///
    /// # Example
    /// ```
    /// use haulout::actor::{Actor, ResourceType};
    /// # use haulout::actor::{ActorContext, Handle};
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Order {}
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Pay {}
    /// # haulout::impl_request!(Pay as "pay" => ());
    /// # impl Handle<Pay> for Order { async fn handle(&mut self, _: Pay, _: &mut ActorContext<Self>) -> Result<(), haulout::BoxError> { Ok(()) } }
    /// # #[derive(Clone)] struct PaymentClient;
    ///
    /// impl Actor for Order {
    ///     const KIND: &'static str = "order";
    ///     const RESOURCES: &'static [ResourceType] = &[ResourceType::of::<PaymentClient>()];
    ///     type Requests = (Pay,);
    /// }
    /// ```
    #[doc(alias = "dependencies", alias = "needs")]
    const RESOURCES: &'static [ResourceType] = &[];

    /// The version of the state's type. Default: 0. Raise it for a change that older code must not read, and write a
    /// [migration](Self::migrate).
    ///
    /// A node never loads or overwrites a state with a higher version than its own. The actor moves to a node that can read it, and its
    /// calls fail at once if there is none.
    const VERSION: u32 = 0;

    /// Converts a saved state with a lower [`VERSION`](Self::VERSION). Default: it fails.
    ///
    /// It runs at each start of such an actor, and writes nothing: the state is saved with the new version when a handler changes it. It
    /// is called twice, and saved at once if the two results differ.
    ///
    /// # Errors
    /// The state is kept, and the actor moves to a node that can read it. Its calls fail at once if there is none. A panic has the same
    /// effect.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{Actor, ActorContext, Handle};
    /// # use haulout::{BoxError, Request, messages::EncodedState};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Serialize, Deserialize)] struct Get {}
    /// # impl Request for Get { const NAME: &'static str = "get"; type Reply = (); }
    /// # impl Handle<Get> for Account { async fn handle(&mut self, _: Get, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) } }
    /// #[derive(Deserialize)]
    /// struct AccountV0 { euros: u64 }
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Account { cents: u64 }
    ///
    /// impl Actor for Account {
    ///     const KIND: &'static str = "account";
    ///     const VERSION: u32 = 1;
    ///     type Requests = (Get,);
    ///
    ///     fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
    ///         match old.version() {
    ///             0 => Ok(Account { cents: old.decode::<AccountV0>()?.euros * 100 }),
    ///             other => Err(format!("unknown version {other}").into()),
    ///         }
    ///     }
    /// }
    /// ```
    #[doc(alias = "upgrade", alias = "upcast", alias = "schema_evolution")]
    fn migrate(old: &EncodedState) -> Result<Self, BoxError> {
        let _ = old;
        Err("the actor has no `fn migrate`".into())
    }
}

/// The handler of one request, for calls, durable messages and alarms alike. The [module](self) has an example.
///
/// A caller gets the reply after the handler's commit. If the handler changes nothing or fails, the caller gets the reply when the store
/// has confirmed that this copy of the actor is the current one. That costs a round trip to the database and writes nothing. Use a
/// [`HandleRead`] for a query that may be answered from memory. See [`manual::actors`](crate::manual::actors#requests-that-only-read).
///
/// A handler that succeeds creates its actor in any of these cases:
///
/// - It changes the state.
/// - It handles a durable message.
/// - It replies with `()`, `Ok(())` or a struct without fields.
/// - Its call has a [key](crate::CallChild::key), and it replies with anything but `Err`, `None`, `Ok(Err(..))` or `Ok(None)`.
///
/// So a handler that ignores such a request for an unknown or erased actor creates that actor, unless the request uses
/// [`if_exists`](ActorRef::if_exists) or the handler calls [`delete`](ActorContext::delete). A [`HandleRead`] creates no actor, with or
/// without a key.
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` has no handler for `{R}`",
    note = "write `impl Handle<{R}> for {Self}`, or list it as `ReadOnly<{R}>` or `Streamed<{R}>` if it has a `HandleRead` or a `HandleStream`",
    note = "if `{R}` is a task, list it as `Background<{R}>`"
)]
pub trait Handle<R: Request>: Actor {
    /// Handles the request. The actor takes no other until this returns. The reply to a message or an alarm is dropped.
    ///
    /// # Errors
    /// An error or a panic undoes the handler's changes to the state and the tables, its messages and its alarms. A caller gets the text in
    /// [`Undelivered::Refused`](crate::Undelivered::Refused). A message or an alarm is [retried](crate::messages::Delivery::fail) without
    /// end, so return `Ok` to reject one for good.
    ///
    /// A handler that is aborted because its actor has to stop is undone too, and its call ends [in doubt](crate::CallError::InDoubt). A
    /// handler that outlasts the timeout of its call keeps running, and may still commit.
    fn handle(
        &mut self,
        request: R,
        ctx: &mut ActorContext<Self>,
    ) -> impl Future<Output = Result<R::Reply, BoxError>> + Send;
}

/// The handler of a request that changes nothing. List the request as [`ReadOnly<R>`], and call it like any other.
///
/// The state is not serialized after it, so it takes the same time however large the state is. Like every handler it runs alone, and its
/// reply waits for the commits of earlier ones. A request can change between this and a [`Handle`] from one version of the service to the
/// next. It must not change the state through a `Mutex` or a `Cell`: that would be neither saved nor undone with it.
///
/// It is answered from memory, so its reply [can be stale](crate::manual::guarantees#which-calls-are-linearizable) during and shortly after
/// a network partition or a pause, unless the actor is [exclusive](Actor::EXCLUSIVE). Use a `Handle` for a read that must be up to date.
///
/// # Example
/// ```
/// use haulout::actor::{Actor, HandleRead, ReadContext, ReadOnly};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Balance {}
/// # impl Request for Balance { const NAME: &'static str = "balance"; type Reply = u64; }
///
/// impl Actor for Account {
///     const KIND: &'static str = "account";
///     type Requests = (ReadOnly<Balance>,);
/// }
///
/// impl HandleRead<Balance> for Account {
///     async fn handle(&self, _: Balance, _: &ReadContext<Self>) -> Result<u64, BoxError> {
///         Ok(self.cents)
///     }
/// }
///
/// # async fn example(bank: haulout::Supervisor) -> Result<(), BoxError> {
/// let cents = bank.actor::<Account>("alice").call(Balance {}).await?;
/// # Ok(()) }
/// ```
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` has no read-only handler for `{R}`",
    note = "write `impl HandleRead<{R}> for {Self}`"
)]
#[doc(alias = "query", alias = "getter")]
pub trait HandleRead<R: Request>: Actor {
    /// Handles the request. The actor takes no other until this returns.
    ///
    /// # Errors
    /// As for [`Handle::handle`], but there is nothing to undo.
    fn handle(&self, request: R, ctx: &ReadContext<Self>) -> impl Future<Output = Result<R::Reply, BoxError>> + Send;
}

/// The handler of a request that is answered with a stream. List the request as [`Streamed<R>`].
///
/// A stream opens with the first item that its handler [sends](Subscriber::send). That item may be stale, and it does not prove that the
/// handler's changes are saved. If the handler sends no such item, the stream opens when a [`Handle`] would reply. The end of a stream
/// waits for the same commit or confirmation.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, ActorContext, HandleStream, Streamed, Subscriber};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Account { cents: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Watch {}
/// # impl Request for Watch { const NAME: &'static str = "watch"; type Reply = u64; }
/// # impl Actor for Account { const KIND: &'static str = "account"; type Requests = (Streamed<Watch>,); }
/// impl HandleStream<Watch> for Account {
///     async fn handle(&mut self, _: Watch, to: &mut Subscriber<Watch>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
///         to.send(self.cents).await?;
///         to.keep_open(); // for `ctx.publish::<Watch>(self.cents)` in other handlers
///         Ok(())
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` has no stream handler for `{R}`",
    note = "write `impl HandleStream<{R}> for {Self}`"
)]
pub trait HandleStream<R: Request<Reply: Sync>>: Actor {
    /// Handles the request, like [`Handle::handle`]. The stream ends as complete when the handler's changes are committed, unless it is
    /// [kept open](Subscriber::keep_open).
    ///
    /// # Errors
    /// As for `Handle::handle`. If an item was sent, the subscriber gets the text in [`StreamError::Failed`](crate::StreamError::Failed).
    fn handle(
        &mut self,
        request: R,
        to: &mut Subscriber<R>,
        ctx: &mut ActorContext<Self>,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;
}
