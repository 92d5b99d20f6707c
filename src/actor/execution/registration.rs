//! Registers a kind of actor with a scope.
//!
//! A scope only knows kinds of children. So an actor is registered as such a kind, and the scope is told what else it needs: the types of
//! task to scan for, the requests that may come from outside, and the specs with which a message starts an actor. A builder's methods can't
//! fail, so errors are recorded for `join` to return.

use std::sync::Arc;

use super::actor_type::{ActorType, ListedTask};
use super::child::{Registration, Specs, run};
use super::kind::KindState;
use crate::actor::api::requests::are_names_unique;
use crate::actor::tasks::TaskType;
use crate::actor::{Actor, ActorOptions};
use crate::for_actors::{AcceptedKind, CAN_HAVE_STORE, TaskKind, Timetable};
use crate::{ChildSpec, JoinScopeError, Kind, ScopeBuilder, SpecError};

impl ScopeBuilder {
    /// Registers a kind of [actor](crate::actor), so that this node can run such actors. This also turns
    /// [durable messages](Self::durable_messages) on.
    ///
    /// You can replace a plain child by an actor in a rolling update, under two conditions. The child's ids must have the form `KIND/key`,
    /// and its saved state must deserialize as the actor's struct. Durable messages and alarms then start the actor, including the messages
    /// and alarms that were stored for the plain child.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the scope has no [store](Self::store). If two requests of the actor have the same name, the program
    /// does not compile.
    pub fn actor<A: Actor>(self) -> Self {
        self.actor_with::<A>(ActorOptions::default())
    }

    /// Like [`actor`](Self::actor), but with options: local resources, timeouts, placement, and the options of the actor's tasks.
    /// [`ActorOptions`] has an example.
    ///
    /// # Errors
    /// [`join`](Self::join) fails in the same cases as for `actor`, and also if an option is invalid.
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

        let timetable = Arc::default();
        let task_types = match task_types(actor, &options, &timetable) {
            Ok(task_types) => task_types,
            Err(error) => {
                scope.fail(error);
                Vec::new()
            }
        };
        for pace in task_types.iter().filter_map(|task_type| task_type.pace.clone()) {
            scope = scope.pace(pace);
        }
        let kind = Arc::new(KindState::new(actor, task_types, timetable, scope.release()));
        if let Ok(name) = Kind::new(actor.kind) {
            let types =
                kind.task_types.iter().map(|task_type| (task_type.name, task_type.options.grace_period)).collect();
            let timetable = kind.timetable.clone();
            scope = scope.task_kind(TaskKind { kind: name, types, spec, timetable, tickets: kind.tickets.clone() });
        }

        let specs = match specs(actor, &options) {
            Ok(specs) => Some(specs),
            Err(error) => {
                scope.fail(error.into());
                None
            }
        };
        if let Some(specs) = specs.as_ref().filter(|specs| specs.has_options()) {
            scope = scope.actor_spec(specs.with_options.clone());
        }

        let idle_timeout = options.idle_timeout;
        let skips_slow_members = options.skips_slow_members;
        if CAN_HAVE_STORE && let Some(specs) = specs {
            let registration = Arc::new(Registration { options: Arc::new(options), kind, specs });
            scope = scope.kind_fn(actor.kind, move |ctx, _| run(ctx, registration.clone()));
        } else {
            // It never runs, because `join` fails without a store or a spec. An invalid or duplicate kind is still reported first.
            scope = scope.kind_fn(actor.kind, |_, _| std::future::pending());
        }
        scope = scope.check_states(actor.kind, actor.check_saved);
        if let Ok(spec) = spec(actor.kind.as_bytes()).and_then(ChildSpec::into_on_demand) {
            let accepted = AcceptedKind { spec: Arc::new(spec), requests: actor.message_names() };
            scope = scope.actor_kind(accepted, idle_timeout, skips_slow_members);
        }

        // An actor that was started as a plain child leaves no spec with its alarms, so the node needs one for all ids of the kind. An
        // invalid kind has been reported above.
        match spec(format!("{}/", actor.kind).as_bytes()) {
            Ok(spec) => scope.start_for_messages(spec),
            Err(_) => scope.durable_messages(),
        }
    }
}

/// Returns the actor's types of task with their options. Options for a type that the actor does not list are an error, and not ignored.
fn task_types(
    actor: &ActorType,
    options: &ActorOptions,
    timetable: &Arc<Timetable>,
) -> Result<Vec<Arc<TaskType>>, JoinScopeError> {
    for &(type_id, type_name, _) in &options.tasks {
        if actor.tasks().all(|task| (task.code.type_id)() != type_id) {
            return Err(JoinScopeError::UnknownTask { kind: actor.kind.into(), task_type: type_name.into() });
        }
    }

    let mut task_types = Vec::new();
    for ListedTask { name, code } in actor.tasks() {
        let task_type = TaskType::new(actor.kind, name, options.of_task((code.type_id)()), code, timetable);
        task_types.push(Arc::new(task_type));
    }
    Ok(task_types)
}

/// Returns the kind's spec without and with the options of this node.
fn specs(actor: &ActorType, options: &ActorOptions) -> Result<Specs, SpecError> {
    let plain = (actor.spec)(actor.kind.as_bytes())?;
    let mut with_options = plain.clone();
    for change in &options.spec_changes {
        with_options = change(with_options)?;
    }

    let plain = Arc::new(plain.into_on_demand()?);
    let with_options = Arc::new(with_options.into_on_demand()?);
    Ok(Specs { plain, with_options })
}
