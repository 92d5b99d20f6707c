//! One run of an actor: its state, and each handler as a transaction on that (H1, H2, H6).

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use super::commits::Commits;
use super::effects::Effects;
use super::{Actor, ActorContext, ActorOptions, Handle, HandleStream, Subscriber};
use crate::messages::{Delivery, EncodedState};
use crate::{BoxError, ChildContext, Received, Request};

pub(super) struct Run<A> {
    state: A,
    /// The state after the last handler.
    encoded: EncodedState,
    /// Whether the store has it, or is about to. An actor that keeps its `Default` and sets no alarm takes no row.
    is_stored: bool,
    /// Whether the last handler has changed it.
    is_changed: bool,
    ctx: ActorContext<A>,
    pub(super) commits: Commits,
}

impl<A: Actor> Run<A> {
    pub(super) async fn load(child: &ChildContext, options: Arc<ActorOptions>) -> Result<Self, BoxError> {
        let saved = child.load::<A>().await?;
        let (is_stored, state) = (saved.is_some(), saved.unwrap_or_default());
        let (ctx, commits) = (ActorContext::new(child.clone(), options), Commits::new(child.clone()));
        Ok(Run { encoded: child.encode(&state)?, state, is_stored, is_changed: false, ctx, commits })
    }

    /// Serves a call, a durable message or an alarm. An error ends the run.
    pub(super) async fn serve<R: Request>(&mut self, mut received: Received) -> Result<(), BoxError>
    where
        A: Handle<R>,
    {
        let read = guarded(|| match received.read::<R>() {
            Some((request, reply)) => Some((request, Some(reply), None)),
            None => received.read_durable().map(|(request, delivery)| (request, None, Some(delivery))),
        });
        let (request, reply, delivery) = match read {
            Ok(Some(read)) => read,
            Ok(None) => return Ok(()),
            Err(panic) => {
                received.refuse(panic);
                return Ok(());
            }
        };
        if delivery.as_ref().and_then(Delivery::alarm).is_some_and(|name| self.commits.cancels(name)) {
            let mut effects = Effects::default();
            effects.done.extend(delivery);
            self.push(effects);
            return Ok(());
        }
        (self.ctx.earlier, self.ctx.received, self.ctx.delivery) =
            (self.commits.confirmation(), Some(received), delivery);
        let result = self.commits.during(caught(async { self.state.handle(request, &mut self.ctx).await })).await?;
        let (result, mut effects) = self.conclude(result)?;
        match (reply, self.ctx.delivery.take(), result) {
            (Some(reply), _, Ok(value)) => effects.after_commit.push(Box::new(|_| _ = guarded(|| reply.send(value)))),
            (Some(reply), _, Err(error)) => effects.after_commit.push(Box::new(|_| reply.refuse(error))),
            (None, delivery, Ok(_)) => effects.done.extend(delivery),
            (None, delivery, Err(error)) => delivery.into_iter().for_each(|it| it.fail(&error)),
        }
        self.push(effects);
        Ok(())
    }

    /// Serves a subscription.
    pub(super) async fn serve_stream<R: Request<Reply: Sync>>(&mut self, mut received: Received) -> Result<(), BoxError>
    where
        A: HandleStream<R>,
    {
        let Ok(Some((request, reply))) = guarded(|| received.read::<R>()) else { return Ok(()) };
        (self.ctx.earlier, self.ctx.received) = (self.commits.confirmation(), Some(received));
        let mut to = Subscriber::new(reply, self.ctx.earlier.clone());
        let result =
            self.commits.during(caught(async { self.state.handle(request, &mut to, &mut self.ctx).await })).await?;
        let (result, mut effects) = self.conclude(result)?;
        // First, so that it gets what its own handler has published.
        effects.after_commit.insert(0, Box::new(|subscribers| to.finish(result, subscribers)));
        self.push(effects);
        Ok(())
    }

    /// Keeps what a handler has done, or undoes it. Returns its final result, and the effects to commit.
    fn conclude<T>(&mut self, result: Result<T, String>) -> Result<(Result<T, String>, Effects), BoxError> {
        let (mut effects, child) = (std::mem::take(&mut *self.ctx.effects()), self.ctx.child_context());
        if effects.deletes {
            self.state = A::default();
        }
        let checked = result.and_then(|value| match effects.error.take() {
            Some(error) => Err(error.to_string()),
            None => Ok((value, guarded(|| child.encode(&self.state))?.map_err(|error| error.to_string())?)),
        });
        match checked {
            Ok((value, encoded)) => {
                self.is_changed = std::mem::replace(&mut self.encoded, encoded) != self.encoded;
                self.is_stored = !effects.deletes && (self.is_stored || self.is_changed || effects.set_any_alarm());
                Ok((Ok(value), effects))
            }
            Err(error) => {
                self.state = self.encoded.decode()?;
                // H6: a decoded `HashMap` has another order.
                self.encoded = child.encode(&self.state)?;
                Ok((Err(error), Effects::default()))
            }
        }
    }

    fn push(&mut self, effects: Effects) {
        self.ctx.received = None;
        self.commits.push(self.is_stored.then(|| self.encoded.clone()), std::mem::take(&mut self.is_changed), effects);
    }
}

/// Runs user code, and returns a panic as an error.
fn guarded<T>(code: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(code)).map_err(|panic| {
        let text = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
        format!("the actor has panicked: {}", text.unwrap_or("no message"))
    })
}

/// Awaits a handler, and returns the text of its error or panic.
async fn caught<T>(handler: impl Future<Output = Result<T, BoxError>>) -> Result<T, String> {
    let mut handler = pin!(handler);
    poll_fn(|cx| {
        let poll = guarded(|| handler.as_mut().poll(cx).map_err(|error| error.to_string()));
        poll.unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    })
    .await
}
