//! Registers a kind of actor with a scope: its runner, its types of task, and the specs with which it is started.

use std::sync::Arc;

use super::actor_type::ActorType;
use super::child::{Registration, Specs, run};
use super::kind::KindState;
use super::requests::are_names_unique;
use super::tasks::TaskType;
use super::{Actor, ActorOptions};
use crate::for_actors::{AcceptedKind, TaskKind};
use crate::{ChildSpec, JoinScopeError, Kind, ScopeBuilder, SpecError};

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
        let specs = specs(actor, &options).map_err(|error| scope.fail(error.into())).ok().flatten();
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

/// Returns `None` if the options do not change the spec.
fn specs(actor: &ActorType, options: &ActorOptions) -> Result<Option<Specs>, SpecError> {
    let plain = (actor.spec)(actor.kind.as_bytes())?;
    let with_options = options.spec_changes.iter().try_fold(plain.clone(), |spec, change| change(spec))?;
    let plain = Arc::new(plain.into_on_demand()?);
    let with_options = Arc::new(with_options.into_on_demand()?);
    Ok((plain != with_options).then_some(Specs { plain, with_options }))
}
