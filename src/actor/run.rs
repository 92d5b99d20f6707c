//! One run of an actor: each handler as a transaction on its state (H1, H2).

use std::pin::pin;
use std::sync::Arc;

use super::commits::Commits;
use super::effects::Effects;
use super::kind::KindState;
use super::panics::{caught, guarded};
use super::state::{State, check};
use super::{Actor, ActorContext, ActorOptions, Handle, HandleStream, Subscriber};
use crate::messages::Delivery;
use crate::{BoxError, ChildContext, HandlerMonitor, Received, Request};

pub(super) struct Run<A> {
    state: State<A>,
    ctx: ActorContext<A>,
    monitor: HandlerMonitor,
    pub(super) commits: Commits,
}

impl<A: Actor> Run<A> {
    pub(super) async fn load(
        child: &ChildContext,
        options: Arc<ActorOptions>,
        kind: Arc<KindState>,
    ) -> Result<Self, BoxError> {
        let state = State::load(child, kind).await?;
        let monitor = HandlerMonitor::new(child, A::KIND).timeout(options.handler_timeout);
        Ok(Run {
            state,
            ctx: ActorContext::new(child.clone(), options),
            monitor,
            commits: Commits::new(child.clone(), check::<A>),
        })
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
        let attempt = delivery.as_ref().map(Delivery::attempt);
        self.begin(received, delivery)?;
        let result = {
            let handler = pin!(async { self.state.value.handle(request, &mut self.ctx).await });
            self.commits.during_handler(caught(self.monitor.run(R::NAME, attempt, handler))).await?
        };
        let (result, mut effects) = self.conclude(R::NAME, result)?;
        match (reply, self.ctx.delivery.take(), result) {
            (Some(reply), _, result) => {
                effects.after_commit.push(Box::new(|_, undone| match or_undone(result, undone) {
                    Ok(value) => _ = guarded(|| reply.send(value)),
                    Err(error) => reply.refuse(error),
                }))
            }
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
        self.begin(received, None)?;
        let mut to = Subscriber::new(reply, self.ctx.earlier.clone());
        let result = {
            let handler = pin!(async { self.state.value.handle(request, &mut to, &mut self.ctx).await });
            self.commits.during_handler(caught(self.monitor.run(R::NAME, None, handler))).await?
        };
        let (result, mut effects) = self.conclude(R::NAME, result)?;
        // First, so that it gets what its own handler has published.
        effects
            .after_commit
            .insert(0, Box::new(|subscribers, undone| to.finish(or_undone(result, undone), subscribers)));
        self.push(effects);
        Ok(())
    }

    /// Prepares the state and the context for a handler.
    fn begin(&mut self, received: Received, delivery: Option<Delivery>) -> Result<(), BoxError> {
        if let Some(write) = self.state.take_drawn() {
            self.commits.push(write, Effects::default());
        }
        if let Some(snapshot) = self.commits.take_rewind() {
            self.state.undo(Some(snapshot))?;
        }
        (self.ctx.earlier, self.ctx.received, self.ctx.delivery) =
            (self.commits.confirmation(), Some(received), delivery);
        Ok(())
    }

    /// Keeps what a handler has done, or undoes it. Returns its final result, and the effects to commit.
    fn conclude<T>(
        &mut self,
        request: &'static str,
        result: Result<T, String>,
    ) -> Result<(Result<T, String>, Effects), BoxError> {
        let mut effects = std::mem::take(&mut *self.ctx.effects());
        let result = result.and_then(|value| {
            self.state.keep(&mut effects).map(|()| value).map_err(|why| self.monitor.reject(request, why))
        });
        if result.is_err() {
            self.commits.check_states();
            self.state.undo(self.commits.take_rewind())?;
            effects = Effects::default();
        }
        Ok((result, effects))
    }

    fn push(&mut self, effects: Effects) {
        self.ctx.received = None;
        self.commits.push(self.state.take_write(), effects);
    }
}

/// Returns the result of a handler, unless it was undone for this reason after it had returned.
fn or_undone<T>(result: Result<T, String>, undone: Option<&str>) -> Result<T, String> {
    undone.map_or(result, |why| Err(why.to_owned()))
}
