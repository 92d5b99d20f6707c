//! Hides the types of an actor and its requests from the code that runs it.
//!
//! Generic code is compiled again in the user's crate, for each actor and request. So only these few lines are generic.

use std::any::{Any, type_name};
use std::pin::Pin;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::confirmation::Confirmation;
use super::panics::guarded;
use super::run_context::RunContext;
use crate::actor::api::streams::{AnySubscriber, Subscriber};
use crate::actor::tasks::Outcome;
use crate::actor::{Actor, ActorContext, Finish, Handle, HandleRead, HandleStream, ReadContext, Task, TaskError};
use crate::for_actors::{bodies, read_request, shapes, task_rows, type_names, write_reply};
use crate::messages::EncodedState;
use crate::{BoxError, ChildContext, ReplyTo, Request, SaveError};

/// The state of an actor.
pub(in crate::actor) trait AnyState: Any + Send {
    fn encode(&self, child: &ChildContext) -> Result<EncodedState, SaveError>;
}

impl<A: Actor> AnyState for A {
    fn encode(&self, child: &ChildContext) -> Result<EncodedState, SaveError> {
        child.encode(self)
    }
}

/// A [`ReadContext`], which contains the [`ActorContext`].
pub(in crate::actor) trait AnyContext: Any + Send {
    fn run(&mut self) -> &mut RunContext;
}

impl<A: Actor> AnyContext for ReadContext<A> {
    fn run(&mut self) -> &mut RunContext {
        &mut self.0.run
    }
}

/// What a handler has returned.
pub(in crate::actor) trait AnyReply: Send {
    fn encode(&self) -> Result<Bytes, String>;

    fn type_name(&self) -> &'static str;
}

impl dyn AnyReply {
    /// Whether the reply says nothing but that its handler has succeeded: `()`, another type without data, or `Ok(())`.
    pub(in crate::actor) fn is_bare_success(&self) -> bool {
        // The type is needed too, because the `Ok(None)` of a lookup has the same encoding.
        let is_ok = || guarded(|| self.encode()).is_ok_and(|encoded| encoded.is_ok_and(|bytes| bytes == ENCODED_OK));
        size_of_val(self) == 0 || (type_names::is_unit_result(self.type_name()) && is_ok())
    }

    /// Whether the reply is an `Err` or a `None`, also inside an `Ok` or a `Box`. Such a reply turns a request down, or has found nothing.
    pub(in crate::actor) fn is_err_or_none(&self) -> bool {
        let Ok(Ok(encoded)) = guarded(|| self.encode()) else { return false };
        // The type is needed too, because `()` is encoded like `None`, and a map with the key "Err" like an `Err`.
        let mut type_name = self.type_name();
        let mut value = shapes::tokens_of(&encoded);
        loop {
            if let Some(content) = type_names::inside_pointer(type_name) {
                type_name = content;
            } else if let Some(content) = type_names::inside_result(type_name) {
                let Some(success) = value.strip_prefix(OK_HEADER) else { return true };
                type_name = content;
                value = success;
            } else {
                return type_names::is_option(type_name) && value == ENCODED_NONE;
            }
        }
    }
}

/// The encoding of `Ok(())`.
const ENCODED_OK: &[u8] = b"\x81\xa2Ok\xc0";
/// What precedes the encoding of the value in an `Ok`.
const OK_HEADER: &[u8] = b"\x81\xa2Ok";
/// The encoding of `None`. `Some(())` and `Some(None)` have a mark before this byte.
const ENCODED_NONE: &[u8] = b"\xc0";

impl<T: Serialize + DeserializeOwned + Send> AnyReply for T {
    fn encode(&self) -> Result<Bytes, String> {
        write_reply(self)
    }

    fn type_name(&self) -> &'static str {
        type_name::<T>()
    }
}

/// A request, or the outcome of a task.
pub(in crate::actor) type AnyRequest = Box<dyn Any + Send>;

/// Deserializes the body of a call, or with `true` that of a durable message.
pub(in crate::actor) type Decode = fn(&[u8], bool) -> Result<AnyRequest, String>;

pub(in crate::actor) fn decode<R: Request>(body: &[u8], is_message: bool) -> Result<AnyRequest, String> {
    let request: R = if is_message { bodies::read(body) } else { read_request(body) }?;
    Ok(Box::new(request))
}

pub(in crate::actor) type Subscribe = fn(ReplyTo<()>, Confirmation) -> Box<dyn AnySubscriber>;

pub(in crate::actor) fn subscribe<R: Request<Reply: Sync>>(
    to: ReplyTo<()>,
    earlier: Confirmation,
) -> Box<dyn AnySubscriber> {
    Box::new(Subscriber::<R>::new(to.with_type(), earlier))
}

/// The arguments of a handler.
pub(in crate::actor) struct Arguments<'a> {
    pub(in crate::actor) state: &'a mut dyn AnyState,
    pub(in crate::actor) ctx: &'a mut dyn AnyContext,
    pub(in crate::actor) request: AnyRequest,
    pub(in crate::actor) subscriber: Option<&'a mut dyn AnySubscriber>,
}

pub(in crate::actor) type Handling<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn AnyReply>, BoxError>> + Send + 'a>>;

/// Returns the future of a handler. No user code runs before it is polled.
pub(in crate::actor) type Start = for<'a> fn(Arguments<'a>) -> Handling<'a>;

const OWN_TYPES: &str = "a route gets only the values that its own functions have made";

fn typed<T: 'static>(value: &mut dyn Any) -> &mut T {
    value.downcast_mut().expect(OWN_TYPES)
}

impl<'a> Arguments<'a> {
    fn typed<A: Actor, R: 'static>(self) -> (&'a mut A, R, &'a mut ReadContext<A>) {
        (typed(self.state), *self.request.downcast().expect(OWN_TYPES), typed(self.ctx))
    }
}

fn boxed(reply: impl AnyReply + 'static) -> Box<dyn AnyReply> {
    Box::new(reply)
}

pub(in crate::actor) fn handle<A: Handle<R>, R: Request>(arguments: Arguments<'_>) -> Handling<'_> {
    let (actor, request, ReadContext(ctx)) = arguments.typed::<A, R>();
    Box::pin(async move { actor.handle(request, ctx).await.map(boxed) })
}

pub(in crate::actor) fn handle_read<A: HandleRead<R>, R: Request>(arguments: Arguments<'_>) -> Handling<'_> {
    let (actor, request, ctx) = arguments.typed::<A, R>();
    Box::pin(async move {
        // In a statement of its own, so that the actor need not be `Sync`.
        let handler = A::handle(actor, request, ctx);
        handler.await.map(boxed)
    })
}

pub(in crate::actor) fn handle_stream<A: HandleStream<R>, R: Request<Reply: Sync>>(
    mut arguments: Arguments<'_>,
) -> Handling<'_> {
    let to = typed(arguments.subscriber.take().expect(OWN_TYPES));
    let (actor, request, ReadContext(ctx)) = arguments.typed::<A, R>();
    Box::pin(async move { actor.handle(request, to, ctx).await.map(boxed) })
}

pub(in crate::actor) fn finish<A: Finish<T>, T: Task<A>>(arguments: Arguments<'_>) -> Handling<'_> {
    let (actor, outcome, ReadContext(ctx)) = arguments.typed::<A, Outcome>();
    Box::pin(async move {
        let unreadable = |why| format!("cannot deserialize the task's output: {why}");
        let result = match outcome {
            Ok(output) => Ok(task_rows::decode(&output).map_err(unreadable)?),
            Err(error) => Err(error),
        };
        actor.finish(result, ctx).await.map(boxed)
    })
}

pub(in crate::actor) fn attempt_failed<A: Actor, T: Task<A>>(arguments: Arguments<'_>) -> Handling<'_> {
    let (actor, error, ReadContext(ctx)) = arguments.typed::<A, TaskError>();
    Box::pin(async move { T::attempt_failed(actor, &error, ctx).await.map(boxed) })
}

pub(in crate::actor) fn context<A: Actor>(run: RunContext) -> Box<dyn AnyContext> {
    Box::new(ReadContext(ActorContext::<A>::new(run)))
}
