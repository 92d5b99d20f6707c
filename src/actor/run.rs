//! One run of an actor: each handler as a transaction on its state (H1, H2).

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use tracing::Span;

use super::checks::UNDONE_WITH_EARLIER;
use super::commits::Commits;
use super::effects::Effects;
use super::keyed::{self, NewCall};
use super::kind::KindState;
use super::panics::{caught, guarded};
use super::state::{State, check};
use super::tables::{Draft, Tables};
use super::tasks::{Finished, TaskTable, remove_rows};
use super::{Actor, ActorContext, ActorOptions, Finish, Handle, HandleStream, Subscriber, Task};
use crate::for_actors::request_keys::{Digest, RequestKey};
use crate::for_actors::{task_rows, write_reply};
use crate::messages::Delivery;
use crate::{BoxError, ChildContext, HandlerMonitor, Received, Request};

pub(super) struct Run<A> {
    state: State<A>,
    ctx: ActorContext<A>,
    monitor: HandlerMonitor,
    /// Set between the lookup of a call with a key and its handler.
    call: Option<Box<NewCall>>,
    pub(super) commits: Commits,
}

impl<A: Actor> Run<A> {
    pub(super) async fn load(
        child: &ChildContext,
        options: Arc<ActorOptions>,
        kind: Arc<KindState>,
    ) -> Result<Self, BoxError> {
        let grace = kind.grace_period().inspect(|period| child.announce_grace(*period));
        let state = State::load(child, kind.clone()).await?;
        let monitor = HandlerMonitor::new(child, A::KIND).timeout(options.handler_timeout);
        let tables = Arc::new(Tables::new(child.clone(), kind.clone(), state.is_stored()));
        let ctx = ActorContext::new(child.clone(), options.clone(), tables.clone());
        let tasks =
            grace.map(|_| Box::new(TaskTable::new((child, ctx.key().into()), options, kind, state.is_stored())));
        Ok(Run { state, ctx, monitor, call: None, commits: Commits::new(child.clone(), check::<A>, tables, tasks) })
    }

    /// Answers a call whose key has come before. Returns any other, which has to be served next.
    pub(super) async fn look_up(
        &mut self,
        received: Received,
        key: (RequestKey, Digest),
    ) -> Result<Option<Received>, BoxError> {
        let (received, call) = keyed::look_up((&mut self.commits, &self.ctx.tables), received, key).await?.unzip();
        self.call = call.map(Box::new);
        Ok(received)
    }

    /// Serves a call, a durable message or an alarm. An error ends the run.
    pub(super) async fn serve<R: Request>(&mut self, mut received: Received) -> Result<(), BoxError>
    where
        A: Handle<R>,
    {
        let call = self.call.take();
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
        (self.ctx.received, self.ctx.delivery) = (Some(received), delivery);
        let span = self.begin(R::NAME)?;
        let result = {
            let handler = pin!(async { self.state.value.handle(request, &mut self.ctx).await });
            self.commits.during_handler(caught(self.monitor.run(R::NAME, attempt, handler), span)).await?
        };
        let result = result.and_then(|value| self.record(R::NAME, call, &|| write_reply(&value)).map(|()| value));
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
        self.ctx.received = Some(received);
        let span = self.begin(R::NAME)?;
        let mut to = Subscriber::new(reply, self.ctx.earlier.clone());
        let result = {
            let handler = pin!(async { self.state.value.handle(request, &mut to, &mut self.ctx).await });
            self.commits.during_handler(caught(self.monitor.run(R::NAME, None, handler), span)).await?
        };
        let (result, mut effects) = self.conclude(R::NAME, result)?;
        // First, so that it gets what its own handler has published.
        effects
            .after_commit
            .insert(0, Box::new(|subscribers, undone| to.finish(or_undone(result, undone), subscribers)));
        self.push(effects);
        Ok(())
    }

    /// Passes the outcome of a task to its handler, whose commit ends the task (K1).
    pub(super) async fn finish<T: Task<A>>(
        &mut self,
        Finished { job, outcome, failed }: Finished,
    ) -> Result<(), BoxError>
    where
        A: Finish<T>,
    {
        // The handler may start another task with that name.
        self.ctx.effects().tasks.insert(job.name.clone(), None);
        self.ctx.finished = Some(job);
        let span = self.begin(T::NAME)?;
        let result = {
            let handler = pin!(async {
                let unreadable = |why| format!("cannot deserialize the task's output: {why}");
                let result = match outcome {
                    Ok(output) => Ok(task_rows::decode(&output).map_err(unreadable)?),
                    Err(error) => Err(error),
                };
                self.state.value.finish(result, &mut self.ctx).await
            });
            self.commits.during_handler(caught(self.monitor.run(T::NAME, None, handler), span)).await?
        };
        let (result, effects) = self.conclude(T::NAME, result)?;
        result.err().map(|error| failed.send(error));
        self.push(effects);
        Ok(())
    }

    /// Prepares the state and the context for a handler, and returns its span.
    fn begin(&mut self, request: &str) -> Result<Span, BoxError> {
        if let Some(write) = self.state.take_drawn() {
            self.commits.push(write, Effects::default());
        }
        if let Some(snapshot) = self.commits.take_rewind() {
            self.state.undo(Some(snapshot))?;
        }
        self.ctx.earlier = self.commits.confirmation();
        Ok(self.ctx.begin_span(request))
    }

    /// Records the reply to a call with a key, or returns why its handler fails after all.
    fn record(
        &mut self,
        request: &'static str,
        call: Option<Box<NewCall>>,
        reply: &dyn Fn() -> Result<Bytes, String>,
    ) -> Result<(), String> {
        let record = |call: Box<NewCall>| call.record(&self.ctx.tables, guarded(reply).and_then(|reply| reply));
        call.map_or(Ok(()), record).map_err(|why| self.monitor.reject(request, why))
    }

    /// Keeps what a handler has done, or undoes it. Returns its final result, and the effects to commit.
    fn conclude<T>(
        &mut self,
        request: &'static str,
        result: Result<T, String>,
    ) -> Result<(Result<T, String>, Effects), BoxError> {
        let mut effects = std::mem::take(&mut *self.ctx.effects());
        let draft = self.ctx.tables.take_draft(effects.deletes);
        let result = result.and_then(|value| self.keep(request, &mut effects, draft).map(|()| value));
        if result.is_err() {
            self.commits.check_states();
            self.state.undo(self.commits.take_rewind())?;
            effects = Effects::default();
        }
        Ok((result, effects))
    }

    /// A handler that changes tasks or rows, or that deletes, is checked at once with all before it, because those can't be undone (H8).
    fn keep(
        &mut self,
        request: &'static str,
        effects: &mut Effects,
        mut draft: Option<Box<Draft>>,
    ) -> Result<(), String> {
        let changes_tasks = !effects.tasks.is_empty() || effects.deletes && self.commits.tasks.is_some();
        let is_final = changes_tasks || effects.deletes || draft.is_some();
        if is_final {
            self.commits.check_states();
            if self.commits.must_rewind() {
                return Err(UNDONE_WITH_EARLIER.into());
            }
        }
        let changes = self.commits.tasks.as_mut().filter(|_| changes_tasks).map(|tasks| tasks.prepare(effects));
        // Only an actor without a table has any left. Another version of it may have started them.
        std::mem::take(&mut effects.tasks).keys().for_each(|name| remove_rows(effects, name));
        if let Some(draft) = &mut draft {
            effects.error = effects.error.take().or(draft.error.take());
            // W6: rows need a state, because they go with its delete.
            effects.forces_save |= !self.state.is_stored() && draft.has_puts();
        }
        self.state.keep(effects, is_final).map_err(|why| self.monitor.reject(request, why))?;
        self.ctx
            .tables
            .keep(draft, (effects.deletes, self.state.is_stored()))
            .into_iter()
            .for_each(|it| effects.add_rows(it));
        if let Some((tasks, changes)) = self.commits.tasks.as_mut().zip(changes) {
            tasks.apply(changes, effects);
        }
        Ok(())
    }

    fn push(&mut self, effects: Effects) {
        (self.ctx.received, self.ctx.finished) = (None, None);
        self.commits.push(self.state.take_write(), effects);
    }
}

/// Returns the result of a handler, unless it was undone for this reason after it had returned.
fn or_undone<T>(result: Result<T, String>, undone: Option<&str>) -> Result<T, String> {
    undone.map_or(result, |why| Err(why.to_owned()))
}
