//! The handle of a child, and calls on their way.

use std::fmt;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::exchange::Exchange;
use super::gateway::Gateway;
use super::request::{self, Request};
use crate::child::ChildId;
use crate::error::{CallError, InDoubt, SpecError, Unavailable, Undelivered};
use crate::proto::ScopeId;
use crate::proto::calls::{self, CallNo, RequestName, Target};
use crate::runtime::supervisor::BoxCall;

/// How long a call waits for its reply if nothing is said.
pub(in crate::runtime) const WITHIN: Duration = Duration::from_secs(5);

/// So much before the time of a call is up, at most a tenth of it, the node of the child is asked whether it has taken the request: so
/// that the error can say it.
const WITHDRAWN_BEFORE: Duration = Duration::from_millis(100);

/// A child by its id, wherever it runs; from [`Supervisor::child`](crate::Supervisor::child) or
/// [`Client::child`](crate::Client::child). Cheap to clone.
///
/// It stays good when the child moves, restarts or crashes, and also if it is started only later. It does not keep its node from
/// leaving. Calls of one handle and its clones reach the child in the order in which they were first polled, as long as it stays where
/// it is.
#[derive(Clone)]
pub struct ChildRef {
    pub(super) held: Result<Arc<Held>, SpecError>,
}

/// How the children of a scope are reached.
#[derive(Clone, Debug)]
pub(in crate::runtime) struct Access {
    pub(in crate::runtime) exchange: Arc<Exchange>,
    pub(in crate::runtime) scope: ScopeId,
    /// For a client.
    pub(in crate::runtime) gateway: Option<Arc<Gateway>>,
}

impl Access {
    pub(in crate::runtime) fn of_node(exchange: &Arc<Exchange>, scope: ScopeId) -> Self {
        Access { exchange: exchange.clone(), scope, gateway: None }
    }

    pub(in crate::runtime) fn child<I>(self, id: I) -> ChildRef
    where
        I: TryInto<ChildId>,
        SpecError: From<I::Error>,
    {
        let hold = |id| {
            let to = Target::new(self.scope, id);
            self.exchange.with(|calls, _| calls.hold(&to));
            Arc::new(Held { access: self, to })
        };
        ChildRef { held: id.try_into().map(hold).map_err(SpecError::from) }
    }
}

/// What is known of a child is kept for as long as there are handles of it.
pub(super) struct Held {
    pub(super) access: Access,
    pub(super) to: Target,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.access.exchange.with(|calls, _| calls.release(&self.to));
    }
}

impl ChildRef {
    /// The id of the child; `None` if what was given can't be one, which every call says.
    pub fn id(&self) -> Option<&ChildId> {
        self.held.as_ref().ok().map(|held| held.to.id())
    }

    /// Asks the child something and waits for its reply.
    ///
    /// Await it. While the child starts, moves, is taken over from a node that died, or waits to be restarted, the call waits, for 5 s
    /// in all unless [`within`](CallChild::within) says otherwise. Nothing is sent twice: if a child may have got the request and there
    /// is no reply, the error says so.
    ///
    /// # Errors
    /// [`CallError::Undelivered`] if nothing was done, and [`CallError::InDoubt`] if that is not known.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # use haulout::Request;
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Deposit(u64);
    /// # impl Request for Deposit { const NAME: &'static str = "deposit"; type Reply = u64; }
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::CallError> {
    /// let account = supervisor.child("account-7");
    /// let balance = account.call(Deposit(5)).within(Duration::from_secs(1)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn call<R: Request>(&self, request: R) -> CallChild<R> {
        self.call_written(request::write(&request))
    }

    pub(super) fn call_written<R: Request>(&self, body: Result<Bytes, String>) -> CallChild<R> {
        CallChild { call: self.ask(R::NAME, body, true), reply: PhantomData }
    }

    /// Tells the child something and waits until it has taken it, but for no reply.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub fn send<R: Request>(&self, request: R) -> SendToChild {
        SendToChild { call: self.ask(R::NAME, request::write(&request), false) }
    }

    /// Asks a child something in bytes of your own, for children that read them by [`Received::into_raw`](crate::Received::into_raw).
    ///
    /// # Errors
    /// As for [`call`](Self::call), and [`Undelivered::Name`] if the name can't be one.
    pub async fn call_raw(&self, name: &str, body: impl Into<Bytes>, within: Duration) -> Result<Bytes, CallError> {
        Asked { within, ..self.ask(name, Ok(body.into()), true) }.run().await
    }

    fn ask(&self, name: &str, body: Result<Bytes, String>, wants_reply: bool) -> Asked {
        let request = ask(name, body, wants_reply);
        Asked { held: self.held.clone(), request, within: WITHIN }
    }
}

impl fmt::Debug for ChildRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ChildRef").field(&self.id()).finish()
    }
}

/// A request as it travels.
fn ask(name: &str, body: Result<Bytes, String>, wants_reply: bool) -> Result<calls::Request, Undelivered> {
    let body = body.map_err(|why| Undelivered::Unwritable(why.into()))?;
    let name = RequestName::new(name).ok_or(Undelivered::Name { bytes: name.len() })?;
    Ok(calls::Request { name, body, wants_reply })
}

struct Asked {
    held: Result<Arc<Held>, SpecError>,
    request: Result<calls::Request, Undelivered>,
    within: Duration,
}

impl Asked {
    async fn run(self) -> Result<Bytes, CallError> {
        let (held, request) = (self.held?, self.request?);
        let exchange = &held.access.exchange;
        if request.body.len() > exchange.body_bytes_max {
            return Err(Undelivered::TooLarge { bytes: request.body.len(), max: exchange.body_bytes_max }.into());
        }
        let (caller, mut reply) = oneshot::channel();
        let is_over = exchange.is_over();
        let call =
            exchange.with(|calls, now| calls.call((now, now + self.within), &held.to, request, caller, &is_over));
        let mut on_its_way = OnItsWay { exchange, call, has_ended: false };
        exchange.keep_early_timer();
        let last = WITHDRAWN_BEFORE.min(self.within / 10);
        let mut ended = timeout(self.within - last, &mut reply).await;
        if ended.is_err() {
            exchange.with(|calls, now| calls.withdraw(now, call));
            ended = timeout(last, &mut reply).await;
        }
        on_its_way.has_ended = true;
        let ended = match ended {
            Ok(ended) => ended,
            Err(_) => {
                exchange.with(|calls, now| calls.give_up(now, call));
                reply.await
            }
        };
        ended.map_err(|_| Unavailable::NodeGone)?.map_err(|error| held.explain(error))
    }
}

impl Held {
    /// Says why a child was not reached, if that is known.
    fn explain(&self, error: CallError) -> CallError {
        match self.access.gateway.as_ref().and_then(|gateway| gateway.outage()) {
            Some(why) if error == Undelivered::NotReached.into() => Undelivered::NoNode(why).into(),
            _ => self.access.exchange.explain(&self.to, error),
        }
    }
}

/// A call that nobody may wait for any more, if its future is dropped.
struct OnItsWay<'a> {
    exchange: &'a Arc<Exchange>,
    call: CallNo,
    has_ended: bool,
}

impl Drop for OnItsWay<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.exchange.with(|calls, now| calls.give_up(now, self.call));
        }
    }
}

/// A [`call`](ChildRef::call) on its way; await it.
#[must_use = "nothing happens until it is awaited"]
pub struct CallChild<R> {
    call: Asked,
    reply: PhantomData<fn() -> R>,
}

impl<R> CallChild<R> {
    /// Waits for so long at most, for everything together. Default: 5 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.call.within = time;
        self
    }
}

impl<R: Request> IntoFuture for CallChild<R> {
    type Output = Result<R::Reply, CallError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let reply = self.call.run().await?;
            request::read(&reply).map_err(|why| InDoubt::Unreadable(why.into()).into())
        })
    }
}

impl<R> fmt::Debug for CallChild<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallChild").field("within", &self.call.within).finish_non_exhaustive()
    }
}

/// A [`send`](ChildRef::send) on its way; await it.
#[must_use = "nothing happens until it is awaited"]
pub struct SendToChild {
    call: Asked,
}

impl SendToChild {
    /// Waits for so long at most until the child has taken it. Default: 5 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.call.within = time;
        self
    }
}

impl IntoFuture for SendToChild {
    type Output = Result<(), CallError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.call.run().await.map(drop) })
    }
}

impl fmt::Debug for SendToChild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendToChild").field("within", &self.call.within).finish_non_exhaustive()
    }
}
