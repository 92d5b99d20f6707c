//! Another actor, as a handler sees it.
//!
//! An [`ActorRef`] sends at once, although the handler may still fail. A [`Recipient`] is tied to the handler's context instead: its
//! messages are committed with the state, and its calls wait until the earlier handlers are committed.

use std::fmt;
use std::time::{Duration, SystemTime};

use crate::actor::tasks::Caller;
use crate::actor::{Actor, ActorContext, ActorRef, Lists};
use crate::for_actors::Refusal;
use crate::messages::Message;
use crate::{CallError, Request};

/// An actor `B` as a handler of `A` sees it, from [`ActorContext::actor`].
#[must_use = "nothing happens until it is sent a request"]
pub struct Recipient<'a, A, B> {
    ctx: &'a ActorContext<A>,
    to: ActorRef<B>,
    within: Option<Duration>,
}

impl<'a, A: Actor, B: Actor> Recipient<'a, A, B> {
    pub(in crate::actor) fn new(ctx: &'a ActorContext<A>, to: ActorRef<B>) -> Self {
        Recipient { ctx, to, within: None }
    }

    /// Sends a durable message. It is committed with this handler's state, and changes the receiver's state exactly once.
    #[doc(alias = "tell")]
    pub fn send<R: Request, I>(&self, request: R)
    where
        B::Requests: Lists<B, R, I>,
    {
        self.ctx.run.send(Message::to(self.to.child(), request));
    }

    /// Like [`send`](Self::send), but the message is not delivered before `due`. It can't be cancelled. A time outside the years 1970 to
    /// 9999 is clamped to that range.
    pub fn send_at<R: Request, I>(&self, due: SystemTime, request: R)
    where
        B::Requests: Lists<B, R, I>,
    {
        self.ctx.run.send(Message::to(self.to.child(), request).map(|message| message.at(due)));
    }

    /// Makes its messages and calls only for an actor that exists, like [`ActorRef::if_exists`].
    pub fn if_exists(self) -> Self {
        Recipient { to: self.to.if_exists(), ..self }
    }

    /// Sets the timeout of [`call`](Self::call). Default: 5 s.
    pub fn within(self, time: Duration) -> Self {
        Recipient { within: Some(time), ..self }
    }

    /// Calls the actor, when the [earlier commits](ActorContext::earlier_commits) are done. The call is not undone if this handler fails,
    /// so use it to read, and [`send`](Self::send) to change.
    ///
    /// # Errors
    /// As for [`ActorRef::call`]. A waiting actor takes no requests, so a call to itself is refused, and a longer cycle times out.
    #[doc(alias = "ask")]
    pub async fn call<R: Request, I>(&self, request: R) -> Result<R::Reply, CallError>
    where
        B::Requests: Lists<B, R, I>,
    {
        if self.to.child().id() == Some(self.ctx.child_context().id()) {
            return Err(Refusal::SelfCall.into_error());
        }
        self.ctx.earlier_commits().await;
        let run = &self.ctx.run;
        let to = self.to.clone().with_metadata(run.attached().clone());
        // If an attempt is waiting for this handler, it is also waiting for the tasks that this call starts.
        let call = to.with_caller(run.asker().map(Caller::Handler)).call(request);
        if let Some(time) = self.within { call.within(time).await } else { call.await }
    }
}

impl<A, B> fmt::Debug for Recipient<'_, A, B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Recipient").field(&self.to).finish()
    }
}
