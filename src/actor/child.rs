//! An actor as a kind of child: its registration and its loop.

use std::sync::Arc;
use std::time::Duration;

use super::actor_type::ActorType;
use super::commits::Next;
use super::kind::KindState;
use super::requests::are_names_unique;
use super::run::{Parked, Run};
use super::tasks::{TaskRequest, TaskType};
use super::{Actor, ActorOptions};
use crate::for_actors::{AcceptedKind, StartActor, TaskKind};
use crate::{
    BoxError, ChildContext, ChildSpec, Inbox, JoinScopeError, Kind, Received, ScopeBuilder, Spec, SpecError, StopReason,
};

impl ScopeBuilder {
    /// Registers a kind of [actor](crate::actor), so that this node can run it, and turns [durable messages](Self::durable_messages) on.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the scope has no [store](Self::store). Two requests with the same name are a compile error.
    pub fn actor<A: Actor>(self) -> Self {
        self.actor_with::<A>(ActorOptions::default())
    }

    /// Like [`actor`](Self::actor), with local resources, timeouts, placement or the options of its tasks. [`ActorOptions`] has an example.
    ///
    /// # Errors
    /// As for `actor`. `join` also fails if an option is invalid.
    pub fn actor_with<A: Actor>(self, options: ActorOptions) -> Self {
        const { assert!(are_names_unique::<A>(), "two requests of this actor have the same NAME") };
        self.register_actor(ActorType::of::<A>(), options)
    }

    fn register_actor(self, actor: &'static ActorType, options: ActorOptions) -> Self {
        let mut scope = self;
        let spec = actor.spec;
        if let Some(missing) = actor.resources.iter().find(|resource| !options.has(resource)) {
            scope.fail(JoinScopeError::MissingResource { kind: actor.kind.into(), resource: (missing.name)().into() });
        }
        let task_types = task_types(actor, &options).map_err(|error| scope.fail(error)).unwrap_or_default();
        let kind = Arc::new(KindState::new(actor, task_types));
        if let Ok(name) = Kind::new(actor.kind) {
            let types =
                kind.task_types.iter().map(|task_type| (task_type.name, task_type.options.grace_period)).collect();
            let timetable = kind.timetable.clone();
            scope = scope.task_kind(TaskKind { kind: name, types, spec, timetable, tickets: kind.tickets.clone() });
        }
        let specs = Specs::new(actor, &options).map_err(|error| scope.fail(error.into())).ok().flatten();
        if let Some(specs) = &specs {
            scope = scope.actor_spec(specs.with_options.clone());
        }
        let idle_timeout = options.idle_timeout;
        let registration = Arc::new(Registration { options: Arc::new(options), kind, specs });
        let scope = scope.kind_fn(actor.kind, move |ctx, _| run(ctx, registration.clone()));
        let scope = scope.check_states(actor.kind, actor.check_saved);
        let scope = match spec(actor.kind.as_bytes()).and_then(ChildSpec::into_on_demand) {
            Ok(spec) => {
                scope.actor_kind(AcceptedKind { spec: Arc::new(spec), requests: actor.message_names() }, idle_timeout)
            }
            Err(_) => scope,
        };
        // An actor that was started as a plain child leaves no spec with its alarms. An invalid kind is reported above.
        match spec(format!("{}/", actor.kind).as_bytes()) {
            Ok(spec) => scope.start_for_messages(spec),
            Err(_) => scope.durable_messages(),
        }
    }
}

fn task_types(actor: &ActorType, options: &ActorOptions) -> Result<Vec<Arc<TaskType>>, JoinScopeError> {
    if let Some((_, name, _)) = options.tasks.iter().find(|(id, ..)| actor.tasks().all(|(_, listed, _)| listed != *id))
    {
        return Err(JoinScopeError::UnknownTask { kind: actor.kind.into(), task_type: (*name).into() });
    }
    let options_of = |id| options.tasks.iter().rfind(|it| it.0 == id).map(|it| it.2).unwrap_or_default();
    Ok(actor
        .tasks()
        .map(|(name, id, begin)| Arc::new(TaskType::new(actor.kind, name, options_of(id), begin)))
        .collect())
}

/// What every run of a kind starts with.
struct Registration {
    options: Arc<ActorOptions>,
    kind: Arc<KindState>,
    specs: Option<Specs>,
}

/// The spec with which callers start an actor, and the one that this node gives it.
struct Specs {
    plain: Arc<Spec>,
    with_options: Arc<Spec>,
}

impl Specs {
    /// Returns `None` if the two are the same.
    fn new(actor: &ActorType, options: &ActorOptions) -> Result<Option<Specs>, SpecError> {
        let plain = (actor.spec)(actor.kind.as_bytes())?;
        let with_options = options.spec_changes.iter().try_fold(plain.clone(), |spec, change| change(spec))?;
        let plain = Arc::new(plain.into_on_demand()?);
        let with_options = Arc::new(with_options.into_on_demand()?);
        Ok((plain != with_options).then_some(Specs { plain, with_options }))
    }
}

/// Runs an actor. After a failed commit it returns, and everything that waits ends in doubt (H5).
///
/// This future is most of the memory of an idle actor. So it only waits for a request, and all other steps are boxed.
async fn run(ctx: ChildContext, registration: Arc<Registration>) -> Result<(), BoxError> {
    let Some(mut parked) = Box::pin(start(&ctx, &registration)).await? else { return Ok(()) };
    let mut inbox = ctx.inbox().idle_timeout(registration.options.idle_timeout);
    let mut first = None;
    loop {
        match Box::pin(serve(parked, first, &mut inbox, &registration.options)).await? {
            Some(next) => parked = next,
            None => return Ok(()),
        }
        ctx.set_parked(true);
        match inbox.next().await {
            Some(received) => first = Some(Box::new(received)),
            None => return Ok(()),
        }
        ctx.set_parked(false);
    }
}

/// Loads the actor. Returns `None` if this run has ended, so that one with another spec can follow.
async fn start(ctx: &ChildContext, registration: &Registration) -> Result<Option<Parked>, BoxError> {
    let Registration { kind, specs, .. } = registration;
    if kind.actor.is_exclusive && ctx.token().is_none() {
        restart_as_exclusive(ctx, kind.actor).await?;
        return Ok(None);
    }
    if let Some(specs) = specs
        && ctx.adopt_options(&specs.plain, &specs.with_options).await?
    {
        // The waiting requests go to the next run.
        ctx.stopping().await;
        return Ok(None);
    }
    Parked::load(ctx, kind.clone()).await.map(Some)
}

/// Handles requests and the outcomes of tasks until nothing is left to do. Returns `None` if the actor has stopped.
async fn serve(
    parked: Parked,
    first: Option<Box<Received>>,
    inbox: &mut Inbox,
    options: &Arc<ActorOptions>,
) -> Result<Option<Parked>, BoxError> {
    let mut run = Run::resume(parked, options.clone());
    let mut next = match first {
        Some(received) => Next::Request(Some(*received)),
        None => run.commits.next(inbox).await?,
    };
    loop {
        // The handlers are boxed too, because an actor with tasks or subscribers waits here.
        match next {
            Next::Nothing => return Ok(Some(run.park())),
            Next::Request(None) => break,
            Next::Request(Some(mut received)) => {
                if let Some(tasks) = &run.commits.tasks {
                    tasks.note_request(&received);
                }
                if let Some(request) = TaskRequest::read(&mut received) {
                    run.handle_task_request(request);
                } else if received.read::<StartActor>().is_none() {
                    Box::pin(run.route(received)).await?;
                }
            }
            Next::Finished(finished) => Box::pin(run.finish(finished)).await?,
        }
        // One batch is being committed, and one is filled (H7).
        run.commits.reduce_to(2).await?;
        next = run.commits.next(inbox).await?;
    }
    run.commits.stop_tasks();
    run.commits.reduce_to(0).await?;
    Ok(None)
}

/// Replaces a child whose spec lacks the option: that of an older version, of its alarms, or of a caller without the actor's type.
async fn restart_as_exclusive(ctx: &ChildContext, actor: &ActorType) -> Result<(), BoxError> {
    let mut inbox = ctx.inbox().idle_timeout(Duration::ZERO);
    while let Some(received) = inbox.next().await {
        received.refuse("this actor is exclusive, but its spec was not: it restarts now, so try again");
    }
    if ctx.stop_reason() == Some(StopReason::Idle) {
        ctx.on_demand((actor.spec)(ctx.id().as_bytes())?).send(StartActor {}).detach()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: an idle actor stays small. tokio rounds a task up to 128 bytes, and with a larger future it takes 768 in place of 640.
    #[test]
    fn the_future_of_a_parked_actor_is_small() {
        fn future_bytes<F>(_: fn(ChildContext, Arc<Registration>) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = future_bytes(run);
        assert!(bytes <= 424, "{bytes}");
    }
}
