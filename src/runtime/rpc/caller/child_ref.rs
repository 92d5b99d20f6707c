//! The handle of a child, and the calls made through it.

use std::fmt;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::detached;
use super::handle::{Access, CALL_TIMEOUT, ChildHandle};
use super::in_flight::PreparedCall;
use crate::base::message_pack::to_plain;
use crate::error::{CallError, InDoubt, SpecError, Undelivered};
use crate::proto::rpc::{self, RequestName, Target};
use crate::runtime::rpc::request::{self, Request};
use crate::runtime::rpc::wrappers;
use crate::runtime::sync::{BoxCall, erased};
use crate::spec::{ChildId, ChildSpec, Spec};

/// The default timeout of a detached send. It is longer, because no caller is waiting and none would retry.
const DETACHED_TIMEOUT: Duration = Duration::from_mins(1);

/// A handle to a child by its id, wherever it runs. Returned by [`Supervisor::child`](crate::Supervisor::child),
/// [`Supervisor::on_demand`](crate::Supervisor::on_demand) and the same methods of a client and of a child's context. Cheap to clone.
///
/// The handle stays valid when the child moves, restarts or crashes, and can be created before the child is started. It does not keep its
/// node from leaving. Calls through one handle and its clones reach the child in the order in which they were first polled, as long as the
/// child does not move.
///
/// The connections for calls are served by the tokio runtime on which you started the node. That runtime needs its I/O and time drivers,
/// which `#[tokio::main]` and `enable_all` provide. You can await a call anywhere, even outside tokio.
#[derive(Clone)]
pub struct ChildRef {
    pub(in crate::runtime::rpc) handle: Result<Arc<ChildHandle>, SpecError>,
}

impl Access {
    pub(in crate::runtime) fn child<I>(self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let handle = match id.try_into() {
            Ok(id) => {
                let to = Target::new(self.scope, id);
                Ok(self.hold(to, None))
            }
            Err(error) => Err(SpecError::from(error)),
        };
        ChildRef { handle }
    }

    pub(in crate::runtime) fn on_demand(self, spec: ChildSpec) -> ChildRef {
        let to = Target::new(self.scope, spec.id().clone());
        let handle = match spec.into_on_demand() {
            Ok(spec) => Ok(self.hold(to, Some(Arc::new(spec)))),
            Err(error) => Err(error),
        };
        ChildRef { handle }
    }

    /// Returns a handle to any target, such as a node.
    pub(in crate::runtime) fn target(self, to: Target) -> ChildRef {
        ChildRef { handle: Ok(self.hold(to, None)) }
    }
}

impl ChildRef {
    /// Returns the id of the child, or `None` if the given id or spec was invalid. In that case every call returns the error.
    pub fn id(&self) -> Option<&ChildId> {
        self.handle.as_ref().ok().map(|handle| handle.to.id())
    }

    /// Returns the child, and the spec with which it is started on demand.
    pub(in crate::runtime) fn address(&self) -> Result<(Target, Option<Arc<Spec>>), SpecError> {
        self.handle.as_ref().map(|handle| (handle.to.clone(), handle.start.clone())).map_err(Clone::clone)
    }

    /// Returns a handle whose requests are only for an actor that has a saved state.
    pub(crate) fn only_if_exists(&self) -> ChildRef {
        self.with_if_exists(true)
    }

    pub(in crate::runtime::rpc) fn with_if_exists(&self, if_exists: bool) -> ChildRef {
        let Ok(handle) = &self.handle else { return self.clone() };
        let ChildHandle { access, to, start, .. } = &**handle;
        access.dispatcher.with(|calls, _| calls.hold(to));
        let handle = ChildHandle {
            access: access.clone(),
            to: to.clone(),
            start: start.clone(),
            if_exists,
            is_counted: handle.is_counted,
        };
        ChildRef { handle: Ok(Arc::new(handle)) }
    }

    pub(in crate::runtime) fn is_only_if_exists(&self) -> bool {
        self.handle.as_ref().is_ok_and(|handle| handle.if_exists)
    }

    /// Leaves the calls of a handle out of the metrics, because they are not the user's. The handle must not have been cloned.
    pub(in crate::runtime) fn uncounted(mut self) -> ChildRef {
        if let Some(handle) = self.handle.as_mut().ok().and_then(Arc::get_mut) {
            handle.is_counted = false;
        }
        self
    }

    pub(in crate::runtime) fn access(&self) -> Result<Access, SpecError> {
        self.handle.as_ref().map(|handle| handle.access.clone()).map_err(Clone::clone)
    }

    /// Sends the child a request and waits for its reply.
    ///
    /// The call starts when it is awaited. It waits while the child starts, moves, fails over or is about to be restarted, for 5 s in total
    /// unless [`within`](CallChild::within) sets another timeout. Delivery is at most once, unless the request is
    /// [idempotent](Request::IDEMPOTENT): if the child may have received the request and there is no reply, the error says so.
    ///
    /// A call does not shorten the backoff of a child that keeps failing.
    ///
    /// # Errors
    /// [`CallError::Undelivered`] if the request had no effect, and [`CallError::InDoubt`] if that is unknown.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # use haulout::Request;
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::CallError> {
    /// let account = supervisor.child("account-7");
    /// let balance = account.call(Deposit { amount: 5 }).within(Duration::from_secs(1)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn call<R: Request>(&self, request: R) -> CallChild<R> {
        self.call_written(request::write(&request))
    }

    pub(super) fn call_written<R: Request>(&self, body: Result<Bytes, String>) -> CallChild<R> {
        CallChild { call: self.prepare::<R>(body, true), reply: PhantomData }
    }

    /// Sends the child a request and waits until the child has taken it, but not for a reply.
    ///
    /// A child that awaits a send to itself, or two that await sends to each other, would wait for the whole time limit. Use
    /// [`detach`](SendToChild::detach) there, which does not wait.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub fn send<R: Request>(&self, request: R) -> SendToChild {
        SendToChild { call: self.prepare::<R>(request::write(&request), false), within: None }
    }

    /// Calls the child with raw bytes, which it reads with [`Received::into_raw`](crate::Received::into_raw). A typed reply is returned as
    /// MessagePack with field names.
    ///
    /// # Errors
    /// As for [`call`](Self::call), and [`Undelivered::Name`] if the name is invalid.
    pub async fn call_raw(&self, name: &str, body: impl Into<Bytes>, within: Duration) -> Result<Bytes, CallError> {
        PreparedCall { within, ..self.ask(name, Ok(body.into()), true) }.run().await.map(to_plain)
    }

    /// Like [`call_raw`](Self::call_raw), with an [idempotency key](CallChild::key) of 1 to 255 bytes. The child must be an actor.
    ///
    /// # Errors
    /// Those of `call_raw` and of [`CallChild::key`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(account: haulout::ChildRef, body: Vec<u8>) -> Result<(), haulout::CallError> {
    /// let reply = account.call_raw_with_key("deposit", body, "evt_1", std::time::Duration::from_secs(5)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn call_raw_with_key(
        &self,
        name: &str,
        body: impl Into<Bytes>,
        key: &str,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let mut call = PreparedCall { within, ..self.ask(name, Ok(body.into()), true) };
        call.set_key(key);
        call.run().await.map(to_plain)
    }

    pub(super) fn prepare<R: Request>(&self, body: Result<Bytes, String>, wants_reply: bool) -> PreparedCall {
        PreparedCall { is_idempotent: R::IDEMPOTENT, ..self.ask(R::NAME, body, wants_reply) }
    }

    fn ask(&self, name: &str, body: Result<Bytes, String>, wants_reply: bool) -> PreparedCall {
        // Here and not when it is awaited, which may be in another task.
        self.note_dependency();
        let request = self.request(name, body, wants_reply);
        PreparedCall { handle: self.handle.clone(), request, within: CALL_TIMEOUT, is_idempotent: false }
    }

    /// Reports that the current task is about to wait for this child, if the task is in an `init`.
    pub(in crate::runtime::rpc) fn note_dependency(&self) {
        if let Ok(handle) = &self.handle {
            handle.access.dispatcher.note_dependency(handle.to.scope(), handle.to.id());
        }
    }

    fn request(&self, name: &str, body: Result<Bytes, String>, wants_reply: bool) -> Result<rpc::Request, Undelivered> {
        let body = body.map_err(|why| Undelivered::Unwritable(why.into()))?;
        let name = RequestName::new(name).ok_or(Undelivered::Name { bytes: name.len() })?;
        let options = self.handle.as_ref().map(|handle| handle.options()).unwrap_or_default();
        let request = rpc::Request { name, body, wants_reply, options };
        if self.is_only_if_exists() { wrappers::add_if_exists(request) } else { Ok(request) }
    }
}

impl fmt::Debug for ChildRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ChildRef").field(&self.id()).finish()
    }
}

/// A [`call`](ChildRef::call) that has not started. Await it.
#[must_use = "nothing happens until it is awaited"]
pub struct CallChild<R> {
    call: PreparedCall,
    reply: PhantomData<fn() -> R>,
}

impl<R> CallChild<R> {
    /// Sets the timeout of the whole call. Default: 5 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.call.within = time;
        self
    }

    /// Attaches a name and a value, which the child reads with [`Received::metadata`](crate::Received::metadata). Use it for what is not
    /// part of the request, such as the `traceparent` of a trace.
    ///
    /// # Errors
    /// The call fails with [`Undelivered::Unwritable`] if the names and values exceed 1,024 bytes together, counting one more for each, or
    /// contain a NUL character.
    ///
    /// # Example
    /// ```no_run
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl haulout::Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// # async fn example(account: haulout::ChildRef) -> Result<(), haulout::CallError> {
    /// account.call(Deposit { amount: 5 }).metadata("request-id", "4bf92f35").await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "header", alias = "traceparent", alias = "baggage")]
    pub fn metadata(mut self, name: &str, value: &str) -> Self {
        self.call.add_metadata(name, value);
        self
    }

    /// Replaces the metadata.
    pub(crate) fn with_all_metadata(mut self, metadata: &rpc::Metadata) -> Self {
        self.call.set_metadata(metadata);
        self
    }

    /// Gives a call to an [actor](crate::actor) an idempotency key of 1 to 255 bytes. Default: none.
    ///
    /// The handler then runs once, however often the call is made, and each repeat gets the first reply. The key and the reply are committed
    /// with the handler's changes, and are kept for the [retention period](crate::ScopeBuilder::key_retention), even if the actor is
    /// deleted. A handler that fails records nothing. A key belongs to its actor, so two actors may have the same.
    ///
    /// A request is a repeat if it equals the first in all fields that both have, so its type may change in between.
    ///
    /// haulout sends the call again by itself whenever that can help, until its time is up. It costs a read before the handler, which
    /// queued calls share, and a commit even if that changes nothing.
    ///
    /// # Repeats and conflicts
    /// | difference from the first request | result |
    /// |---|---|
    /// | The type has gained or lost a field, or one of the senders has left a field out. | a repeat |
    /// | A map, a `HashSet` or a `BTreeSet` has another order. | a repeat |
    /// | A tuple, a list or a byte string has another order. | a conflict |
    /// | A field that is in both requests has another value. | a conflict |
    /// | An enum has another variant, or the request has another `NAME`. | a conflict |
    /// | `skip_serializing_if` has left out a default that is not empty, and the other request has an empty value there. | a conflict |
    ///
    /// A field that `skip_serializing_if` leaves out is compared as if it were `None`, so it conflicts with `Some(1)`, for example. If a
    /// node can't decode the repeated request, the node refuses the call, and the error tells you to try again later with the same key.
    ///
    /// haulout stores the name and a hash of each field with the key, and not the values. The comparison therefore has these limits:
    ///
    /// - If a field is removed inside an `untagged` enum, as by a rollback, the request looks like another variant, and is a conflict.
    /// - If a `#[serde(flatten)] Option` is `Some` in the first request and `None` in the second, the second request counts as a repeat.
    /// - If either request has a number as `f32`, that field is compared only with the precision of an `f32`.
    /// - The hashes of the fields are not stored if they do not fit into 64 KiB together with the reply. A request whose type has changed
    ///   is then a conflict, and a difference in order may go unnoticed.
    ///
    /// haulout marks its own retries in the call's metadata. If you attach metadata, leave 40 of its 1,024 bytes free for that mark.
    ///
    /// # Errors
    /// [`Undelivered::Refused`] if the key was [used for another request](CallError::is_key_conflict), if the reply exceeds 64 KiB, or if
    /// the child is not an actor. Once an attempt has been [in doubt](CallError::InDoubt), only a reply
    /// ends that: a later refusal is reported as in doubt too. Make the call again with the same key.
    ///
    /// # Example
    /// ```no_run
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit { amount: u64 }
    /// # impl haulout::Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// # async fn example(account: haulout::ChildRef, request_id: String) -> Result<(), haulout::CallError> {
    /// let balance = account.call(Deposit { amount: 5 }).key(request_id).await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "idempotency_key", alias = "deduplicate")]
    pub fn key(mut self, key: impl fmt::Display) -> Self {
        self.call.set_key(&key.to_string());
        self
    }

    /// Queues the request now, and ignores its result.
    pub(in crate::runtime) fn in_background(self) {
        let Ok(handle) = &self.call.handle else { return };
        let runtime = handle.access.dispatcher.user.clone();
        let Ok(mut call) = self.call.start() else { return };
        runtime.spawn(erased(async move {
            let _ = call.finish().await;
        }));
    }
}

impl<R: Request> CallChild<R> {
    /// Queues the request at once, and not when the result is first polled.
    pub(in crate::runtime) fn begin(self) -> impl Future<Output = Result<R::Reply, CallError>> {
        let call = self.call.run();
        async move { request::read_reply(&call.await?).map_err(|why| InDoubt::Unreadable(why.into()).into()) }
    }
}

impl<R: Request> IntoFuture for CallChild<R> {
    type Output = Result<R::Reply, CallError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let reply = self.call.run().await?;
            request::read_reply(&reply).map_err(|why| InDoubt::Unreadable(why.into()).into())
        })
    }
}

impl<R> fmt::Debug for CallChild<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallChild").field("within", &self.call.within).finish_non_exhaustive()
    }
}

/// A [`send`](ChildRef::send) that has not started. Await it or [`detach`](Self::detach) it.
#[must_use = "nothing happens until it is awaited or detached"]
pub struct SendToChild {
    call: PreparedCall,
    within: Option<Duration>,
}

impl SendToChild {
    /// Sets how long the child has to take the request. Default: 5 s, or 60 s if the send is [detached](Self::detach).
    pub fn within(mut self, time: Duration) -> Self {
        self.within = Some(time);
        self
    }

    /// Attaches a name and a value, like [`CallChild::metadata`].
    pub fn metadata(mut self, name: &str, value: &str) -> Self {
        self.call.add_metadata(name, value);
        self
    }

    /// Sends without waiting: the request is queued when this returns, behind earlier requests of the handle and ahead of later ones.
    /// Needs no `await` and no tokio runtime.
    ///
    /// The request is delivered at most once, and follows a child that moves. If it fails later, the node logs a warning and counts it in
    /// [`Stats::detached_sends_failed`](crate::Stats::detached_sends_failed). A node that leaves waits for it, up to `leave_timeout`.
    ///
    /// # Errors
    /// [`Undelivered::InboxFull`] while 1,024 detached sends of this node or client to this child are pending, or 16 MiB of them. Any other
    /// [`CallError::Undelivered`] that is known at once, such as [`Undelivered::TooLarge`].
    ///
    /// # Example
    /// ```
    /// # use haulout::{CallError, ChildContext, Request};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Compact { level: u8 }
    /// # impl Request for Compact { const NAME: &'static str = "compact"; type Reply = (); }
    /// /// Queues more work for this child, behind what is in its inbox.
    /// fn compact_later(ctx: &ChildContext) -> Result<(), CallError> {
    ///     ctx.child(ctx.id()).send(Compact { level: 1 }).detach()
    /// }
    /// ```
    #[doc(alias = "cast", alias = "try_send", alias = "fire_and_forget")]
    pub fn detach(self) -> Result<(), CallError> {
        detached::send(PreparedCall { within: self.within.unwrap_or(DETACHED_TIMEOUT), ..self.call })
    }
}

impl IntoFuture for SendToChild {
    type Output = Result<(), CallError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let call = PreparedCall { within: self.within.unwrap_or(CALL_TIMEOUT), ..self.call };
        Box::pin(async move { call.run().await.map(drop) })
    }
}

impl fmt::Debug for SendToChild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendToChild").field("within", &self.within).finish_non_exhaustive()
    }
}
