//! Builds the [`TaskCode`] of a [`Task`]: its functions without its type, so that the code which runs tasks is compiled only once.
//!
//! `prepare_attempt` and `attempt_failed` are optional, and a call of either has to wait until no handler is running. A type that does not
//! implement them should not pay for that, but Rust has no way to ask whether a provided function was replaced. So their default bodies
//! give themselves away: that of `prepare_attempt` sets a thread-local, and that of `attempt_failed` returns a future of a type of its own.

use std::any::{Any, TypeId};
use std::cell::Cell;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::live_task::{Attempt, Input, LiveTask, TaskCode};
use super::{PreparedCopy, Task, TaskContext, TaskError};
use crate::BoxError;
use crate::actor::{Actor, ActorContext};
use crate::for_actors::{Metadata, task_rows};

const OWN_TYPES: &str = "a type of task gets only its own actor and its own input";

impl TaskCode {
    pub(in crate::actor) const fn of<A: Actor, T: Task<A>>() -> Self {
        TaskCode {
            type_id: TypeId::of::<T>,
            decode: |encoded| Ok(Box::new(task_rows::decode::<T>(encoded)?)),
            begin: begin::<A, T>,
            limits_for: |actor| T::limits_for(actor.downcast_ref().expect(OWN_TYPES)),
            prepare_attempt: prepare_attempt::<A, T>,
            copy_prepared: copy_prepared::<A, T>,
            has_attempt_failed: || future_type::<A, _>(T::attempt_failed) != TypeId::of::<NoHandler<(A, T)>>(),
        }
    }
}

fn begin<A: Actor, T: Task<A>>(input: Input, task: &Arc<LiveTask>, attached: Metadata) -> Attempt {
    let input: Box<T> = input.downcast().expect(OWN_TYPES);
    let context = TaskContext::new(task.clone(), attached);
    Box::pin(async move {
        let output = input.run(&context).await?;
        // An output that can't be stored is an outcome and not a failure, so that work which has succeeded is not repeated.
        Ok(task_rows::encode(&output).map_err(TaskError::Output))
    })
}

thread_local! {
    /// The types of the actor and the task whose default `prepare_attempt` has run last. A flag would not do, because a type's own function
    /// may call the default of another type.
    static LAST_DEFAULT: Cell<Option<TypeId>> = const { Cell::new(None) };
}

/// The body of the default [`Task::prepare_attempt`].
pub(super) fn note_default_preparation<A: 'static, T: 'static>() {
    LAST_DEFAULT.set(Some(TypeId::of::<(A, T)>()));
}

fn prepare_attempt<A: Actor, T: Task<A>>(actor: &dyn Any, input: &mut dyn Any) -> bool {
    LAST_DEFAULT.set(None);
    T::prepare_attempt(actor.downcast_ref().expect(OWN_TYPES), input.downcast_mut().expect(OWN_TYPES));
    LAST_DEFAULT.get() != Some(TypeId::of::<(A, T)>())
}

fn copy_prepared<A: Actor, T: Task<A>>(prepared: &dyn Any) -> Option<Input> {
    match T::PREPARED_COPY {
        PreparedCopy::With(copy) => Some(Box::new(copy(prepared.downcast_ref().expect(OWN_TYPES)))),
        PreparedCopy::None => None,
    }
}

/// The future of the default [`Task::attempt_failed`].
pub(super) struct NoHandler<T>(pub(super) PhantomData<fn() -> T>);

impl<T> Future for NoHandler<T> {
    type Output = Result<(), BoxError>;

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(()))
    }
}

/// Returns the type of a handler's future, without calling it.
fn future_type<A: 'static, F: 'static>(
    _: impl FnOnce(&'static mut A, &'static TaskError, &'static mut ActorContext<A>) -> F,
) -> TypeId {
    TypeId::of::<F>()
}
