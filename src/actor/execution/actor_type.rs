//! What the runtime has to know of a type that implements [`Actor`].
//!
//! The code that runs actors is not generic, so that users do not compile it again for each of theirs. It reaches an actor's type through
//! this table of constants and function pointers, which is built at compile time.

use std::any::{Any, type_name};
use std::sync::Arc;

use super::erased::{self, AnyContext, AnyState};
use super::panics::guarded;
use super::run_context::RunContext;
use crate::actor::api::requests::{Handler, Route};
use crate::actor::tasks::TaskCode;
use crate::actor::{Actor, Requests, ResourceType};
use crate::for_actors::{StateType, read_request, write_with_skipped};
use crate::messages::EncodedState;
use crate::{BoxError, ChildSpec, LoadError, SpecError};

/// A state, or why it does not deserialize.
type Decoded = Result<Box<dyn AnyState>, String>;

/// The constants and functions of an actor, without its type. See [`erased`].
pub(in crate::actor) struct ActorType {
    pub(in crate::actor) kind: &'static str,
    pub(in crate::actor) is_exclusive: bool,
    pub(in crate::actor) version: u32,
    pub(in crate::actor) resources: &'static [ResourceType],
    routes: &'static [Route],
    pub(in crate::actor) spec: fn(&[u8]) -> Result<ChildSpec, SpecError>,
    pub(in crate::actor) state_type: fn() -> &'static StateType,
    pub(in crate::actor) default: fn() -> Box<dyn AnyState>,
    pub(in crate::actor) type_name: fn() -> &'static str,
    /// Deserializes an encoded value as the current type.
    pub(in crate::actor) decode: fn(&[u8]) -> Decoded,
    /// Calls [`write_with_skipped`].
    pub(in crate::actor) with_skipped: fn(&dyn Any) -> Option<Vec<u8>>,
    pub(in crate::actor) migrate: fn(&EncodedState) -> Result<Box<dyn AnyState>, BoxError>,
    /// Calls [`read`](Self::read), for operators.
    pub(in crate::actor) check_saved: fn(&EncodedState) -> Result<(), String>,
    pub(in crate::actor) context: fn(RunContext) -> Box<dyn AnyContext>,
}

/// A type of task among the requests of an actor.
pub(in crate::actor) struct ListedTask {
    pub(in crate::actor) name: &'static str,
    pub(in crate::actor) code: TaskCode,
}

impl ActorType {
    pub(in crate::actor) fn of<A: Actor>() -> &'static ActorType {
        &const {
            ActorType {
                kind: A::KIND,
                is_exclusive: A::EXCLUSIVE,
                version: A::VERSION,
                resources: A::RESOURCES,
                routes: A::Requests::ROUTES,
                spec: |id| spec(id, A::KIND, A::EXCLUSIVE),
                state_type: StateType::of::<A>,
                default: || Box::new(A::default()),
                type_name: type_name::<A>,
                decode: |value| Ok(Box::new(read_request::<A>(value)?)),
                with_skipped: |state| write_with_skipped(state.downcast_ref::<A>()?),
                migrate: |old| Ok(Box::new(A::migrate(old)?)),
                check_saved: |saved| ActorType::of::<A>().read(saved).map(drop).map_err(|error| error.to_string()),
                context: erased::context::<A>,
            }
        }
    }

    /// Deserializes a state, and fails with the reason if the next run could not load it (H8).
    pub(in crate::actor) fn check(&self, state: &EncodedState) -> Result<(), String> {
        match guarded(|| (self.decode)(&state.value()).map(drop)) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(why)) | Err(why) => {
                Err(format!("the request was undone, because its state could not be loaded again: {why}"))
            }
        }
    }

    /// Returns the error for a state that does not deserialize as the current type.
    pub(in crate::actor) fn unreadable(&self, reason: String) -> LoadError {
        LoadError::Deserialize { type_name: (self.type_name)(), reason }
    }

    /// Returns the route of the request or task with this name.
    pub(in crate::actor) fn route(&self, name: &str) -> Option<&'static Route> {
        self.routes.iter().find(|route| route.name == name)
    }

    /// Returns its types of task.
    pub(in crate::actor) fn tasks(&self) -> impl Iterator<Item = ListedTask> {
        self.routes.iter().filter_map(|route| match route.handler {
            Handler::Task(code, _) => Some(ListedTask { name: route.name, code: *code }),
            _ => None,
        })
    }

    /// Returns the names of the requests that can come as a message.
    pub(super) fn message_names(&self) -> Vec<Arc<str>> {
        let requests =
            self.routes.iter().filter(|route| matches!(route.handler, Handler::Request(..) | Handler::Read(..)));
        requests.map(|route| route.name.into()).collect()
    }
}

/// Returns the spec of the actor with this id. It has no arguments, so any caller can build it from the id alone.
pub(in crate::actor) fn spec(id: &[u8], kind: &str, is_exclusive: bool) -> Result<ChildSpec, SpecError> {
    let spec = ChildSpec::raw(id, kind, "")?;
    if is_exclusive { spec.exclusive() } else { Ok(spec) }
}
