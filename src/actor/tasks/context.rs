//! What the user's code can do during an attempt.
//!
//! An attempt runs beside the actor's handlers, so it gets no access to the state. Its context only reads the task itself, and passes
//! checkpoints and published items to the actor's loop as notes.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::live_task::{LiveTask, Note, UNREADABLE_CHECKPOINT};
use super::{Caller, checked_depth};
use crate::actor::{Actor, ActorRef, HandleStream};
use crate::for_actors::{Metadata, outline, task_rows};
use crate::{BoxError, ChildContext, Request};

/// The context of one attempt at a [`Task`](super::Task) of the actor `A`.
///
/// # Example
/// ```
/// # use haulout::BoxError;
/// # use haulout::actor::{Actor, TaskContext};
/// # async fn upload_part(_: &str, _: u32) -> Result<(), BoxError> { Ok(()) }
/// /// Each attempt continues where the last one has stopped.
/// async fn upload<A: Actor>(parts: u32, task: &TaskContext<A>) -> Result<(), BoxError> {
///     for part in task.load_checkpoint()?.unwrap_or(0)..parts {
///         upload_part(task.id(), part).await?;
///         task.save_checkpoint(&(part + 1)).await?;
///     }
///     Ok(())
/// }
/// ```
pub struct TaskContext<A> {
    task: Arc<LiveTask>,
    /// The trace context of this attempt.
    attached: Metadata,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor> TaskContext<A> {
    pub(super) fn new(task: Arc<LiveTask>, attached: Metadata) -> Self {
        TaskContext { task, attached, actor: PhantomData }
    }

    /// Returns the id of the task, such as `task-220534567000001-7`. It is the same in every attempt, and no other task of the store has
    /// it, so it serves as an idempotency key.
    pub fn id(&self) -> &str {
        &self.task.id
    }

    /// Returns the name under which a handler has started the task.
    pub fn name(&self) -> &str {
        &self.task.name
    }

    /// Returns the key of the task's actor.
    pub fn key(&self) -> &str {
        &self.task.shared.key
    }

    /// Returns the number of this attempt, from 1. It also counts those that a crash or a move has cut off. After a crash it may count a
    /// first one that had not begun.
    pub fn attempt(&self) -> u32 {
        self.task.progress().head.attempts
    }

    /// Returns a clone of the value of this type that the node has [registered](crate::actor::ActorOptions::resource).
    ///
    /// # Errors
    /// If there is none.
    pub fn resource<T: Clone + 'static>(&self) -> Result<T, BoxError> {
        self.task.shared.options.get()
    }

    /// Returns a handle to an actor of this scope, whose calls carry the task's trace context. A task may call its own actor too.
    ///
    /// While a deploy waits for this attempt, a task that such a call has started may begin too, for as long as the attempt keeps calling.
    pub fn actor<B: Actor>(&self, key: impl Display) -> ActorRef<B> {
        let actor = self.task.shared.child.actor(key).with_metadata(self.attached.clone());
        actor.with_caller(Some(Caller::Attempt(Arc::downgrade(&self.task))))
    }

    /// Returns the next keys of the actors of a kind that have a saved state, like
    /// [`Supervisor::actor_keys`](crate::Supervisor::actor_keys): up to 1,000, after this key, for one statement. An empty page is the
    /// last. [`manual::reports`](crate::manual::reports) has an example.
    ///
    /// # Errors
    /// If the store fails, or has not answered for 60 s.
    pub async fn actor_keys<B: Actor>(&self, after: Option<&str>) -> Result<Vec<String>, BoxError> {
        self.task.shared.child.keys_of_kind(B::KIND, after).await
    }

    /// Sends an item to the actor's streams of the request `R` that are [kept open](crate::actor::Subscriber::keep_open), at once and also
    /// while a handler awaits. It is not stored, and another attempt may send it again. Nothing is sent once the task is cancelled.
    pub fn publish<R: Request<Reply: Sync>>(&self, item: R::Reply)
    where
        A: HandleStream<R>,
    {
        let note = Note::Publish(self.task.clone(), Box::new(|subscribers| subscribers.publish::<R>(item)));
        self.task.shared.send(note);
    }

    /// Stores a value of up to 64 KiB for later attempts, in place of the last one, and returns when it is committed. It shares a commit of
    /// the actor, does not wait for a handler, and does not write the state. With
    /// [`reset_on_checkpoint`](super::TaskOptions::reset_on_checkpoint), a new value restarts the timeout.
    ///
    /// If the store is slow or away, the wait beyond a second does not count towards the timeout. If the task is cancelled or the commit
    /// is refused, the attempt is dropped here. If this future is dropped, the value may still be stored.
    ///
    /// # Errors
    /// If the value is too large, has more than 127 levels or can't be serialized. The last checkpoint stays.
    pub fn save_checkpoint<C: Serialize + DeserializeOwned>(
        &self,
        checkpoint: &C,
    ) -> impl Future<Output = Result<(), BoxError>> + Send + use<'_, A, C> {
        let task = &self.task;
        // Encoded before the future is made, so that the future does not borrow the checkpoint.
        let encoded = task_rows::encode(checkpoint).and_then(checked_depth);
        async move {
            let encoded = encoded.map_err(|why| format!("the checkpoint {why}"))?;
            task.save_checkpoint(encoded, are_equal::<C>).await;
            Ok(())
        }
    }

    /// Returns the last checkpoint of this task, or `None` if it has none. It costs no statement.
    ///
    /// # Errors
    /// If the checkpoint is not a `C`, as after a rollback. An attempt that fails with this error does not count: the task waits until its
    /// actor runs on a version that can read the checkpoint.
    pub fn load_checkpoint<C: DeserializeOwned>(&self) -> Result<Option<C>, BoxError> {
        let encoded = self.task.progress().checkpoint.clone();
        let checkpoint = encoded.map(|encoded| task_rows::decode(&encoded)).transpose();
        // If the attempt now fails with this error, the worker does not count that as a failure.
        self.task.progress().is_checkpoint_unreadable = checkpoint.is_err();
        Ok(checkpoint.map_err(|why| format!("{UNREADABLE_CHECKPOINT}: {why}"))?)
    }

    /// Returns the names and values that were [stored](crate::actor::ActorContext::set_metadata) with the task.
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.task.metadata.iter()
    }

    /// Returns the context of the actor's run, for its node, its fencing token and calls to plain children. Do not load, save or open an
    /// inbox through it.
    pub fn child_context(&self) -> &ChildContext {
        &self.task.shared.child
    }
}

/// Whether two encoded checkpoints are equal values of their type.
fn are_equal<C: Serialize + DeserializeOwned>(one: &[u8], other: &[u8]) -> bool {
    match (task_rows::decode::<C>(one), task_rows::decode::<C>(other)) {
        (Ok(one), Ok(other)) => outline::are_exactly_equal(&one, &other),
        _ => false,
    }
}

impl<A> fmt::Debug for TaskContext<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskContext").field("name", &self.task.name).field("id", &self.task.id).finish_non_exhaustive()
    }
}
