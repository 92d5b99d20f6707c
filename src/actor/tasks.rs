//! Tasks: slow work that runs beside an actor's handlers, and whose result changes its state exactly once.
//!
//! An actor handles one request at a time, so a handler that waited for a slow service would keep all callers waiting. A handler starts a
//! task instead. The task is stored in that handler's commit, runs on a tokio task of its own, and is removed in the commit of the handler
//! that gets its result. Whichever run of the actor finds it in the store in between continues it.
//!
//! A task has three forms:
//!
//! - A value of a type that implements [`Task`] is the user's input and code. `code` hides its type.
//! - A `StoredTask` is its rows in the store: a *head* with the id, the counts and the times, and perhaps a large input and a checkpoint or
//!   result. `listing` reads them.
//! - A [`LiveTask`] is the task in the memory of one run, waiting or running.
//!
//! The `table` has the live tasks of a run, and is the only place that commits their rows. Each waits in a `queue` of the run's `schedule`
//! until it is due and the `limits` give it a `turn`: the permission for one attempt. A `worker` carries that attempt out. The task then
//! goes back to its queue for a retry, or its outcome goes to `finish`.
//!
//! A handler *starts* a task, and an attempt *begins*. Times of the type `u64` are microseconds of the store's clock.
//!
//! Each module imports only those before it: `options`, `task_limits`, `retry`, `prepared_copy`, `askers`, `checkpoints`, `past_usages`,
//! `listing`, `live_task`, `caller`, `timeout`, `interruption`, `failure`, `context`, `code`, `limits`, `turn`, `queue`, `schedule`,
//! `worker`, `table`.

mod askers;
mod caller;
mod checkpoints;
mod code;
mod context;
mod failure;
mod interruption;
mod limits;
mod listing;
mod live_task;
mod options;
mod past_usages;
mod prepared_copy;
mod queue;
mod retry;
mod schedule;
mod table;
mod task_limits;
mod timeout;
mod turn;
mod worker;

use std::marker::PhantomData;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Actor, ActorContext};
use crate::BoxError;
pub(super) use askers::{ASKER_NAME, Asker, REPEAT_INTERVAL};
pub(super) use caller::Caller;
pub use context::TaskContext;
pub(super) use failure::FailedAttempt;
pub use failure::TaskFailure;
pub(super) use listing::Listings;
pub(super) use live_task::{LiveTask, Outcome, TaskCode, TaskType, checked_depth};
pub use options::TaskOptions;
pub use prepared_copy::PreparedCopy;
pub use retry::Retry;
pub(super) use schedule::LimitChanges;
pub(super) use table::{Finished, NewTask, TaskRequest, TaskStep, TaskTable};
pub use task_limits::TaskLimits;

/// Slow work of the actor `A`, such as a call to a payment service or a language model. The value is its input.
///
/// A handler [starts](ActorContext::start_task) it, which is committed with the state. It then runs beside the handlers, so the actor keeps
/// answering. It runs **at least once**, and [`Finish`] applies its result **exactly once**, through any crash, deploy or full stop. List
/// it in [`Actor::Requests`] as [`Background<T>`](super::Background). [`TaskOptions`] has its retries and limits, and [`manual::tasks`](crate::manual::tasks) the
/// rest.
///
/// The input and the output may each take 64 KiB. Their types may change between versions of the service like those of a request.
///
/// # Cost
/// Starting and finishing a task each add one row change to a handler's commit, and a running attempt needs no database statements. A
/// checkpoint and a failed attempt each take an extra commit, which does not write the state. So does beginning an attempt that had to
/// wait.
///
/// # Commands on the actor
///
/// - `haulout delete` stops the tasks, and removes them with the state.
/// - `haulout restart` drops running attempts at once, and the tasks run again. A failing `finish` is retried without waiting for its
///   backoff.
/// - `haulout terminate` drops running attempts. The tasks stay in the database, and start the actor again within minutes.
/// - `haulout state delete` removes the tasks from the database. A running attempt continues until it ends, and its result is discarded.
///
/// # Example
/// ```
/// use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
/// # use haulout::{BoxError, Request};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone)] struct Payments;
/// # impl Payments { async fn charge(&self, _: u64, _: &str) -> Result<String, BoxError> { Ok(String::new()) } }
/// # #[derive(Serialize, Deserialize)] struct Place { cents: u64 }
/// # impl Request for Place { const NAME: &'static str = "place"; type Reply = (); }
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Order { payment: Option<Result<String, TaskError>> }
///
/// #[derive(Serialize, Deserialize)]
/// struct Charge { cents: u64 }
///
/// impl Actor for Order {
///     const KIND: &'static str = "order";
///     type Requests = (Place, Background<Charge>);
/// }
///
/// impl Handle<Place> for Order {
///     async fn handle(&mut self, Place { cents }: Place, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
///         ctx.start_task("payment", Charge { cents });
///         Ok(())
///     }
/// }
///
/// impl Task<Order> for Charge {
///     const NAME: &'static str = "charge";
///     type Output = String;
///
///     async fn run(self, task: &TaskContext<Order>) -> Result<String, BoxError> {
///         task.resource::<Payments>()?.charge(self.cents, task.id()).await
///     }
/// }
///
/// impl Finish<Charge> for Order {
///     async fn finish(&mut self, result: Result<String, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
///         self.payment = Some(result);
///         Ok(())
///     }
/// }
/// ```
#[doc(alias = "job", alias = "activity", alias = "background")]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a task of the actor `{A}`",
    note = "write `impl Task<{A}> for {Self}`"
)]
pub trait Task<A: Actor>: Serialize + DeserializeOwned + Send + 'static {
    /// The name of this type in the store: 1 to 255 bytes, the same in every version of the service, and not that of a request of `A`.
    const NAME: &'static str;

    /// How the prepared input is copied for [`attempt_failed`](Self::attempt_failed). By default no copy is made. Set it if
    /// that handler calls [`take_prepared_input`](ActorContext::take_prepared_input). [`PreparedCopy`] has an example.
    const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::None;

    /// What it returns. Make it a `Result` for an answer that is no failure of the task, such as a declined card.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Makes one attempt. It has no access to the actor's state.
    ///
    /// The future is dropped where it waits if the task is cancelled or replaced, if it times out, or if the actor has to stop.
    ///
    /// # Errors
    /// An error or a panic fails the attempt. After the [last one](TaskOptions::attempts_max), [`Finish`] gets the error. With a
    /// [`Retry`], the attempt chooses when the next one begins, or that none does.
    fn run(self, task: &TaskContext<A>) -> impl Future<Output = Result<Self::Output, BoxError>> + Send;

    /// Returns the actor's own limits for its tasks of this type: a rate, a pause or an order. Default: those of the [`TaskOptions`].
    ///
    /// It is called when the actor starts or wakes, and after each handler that may have changed the state. So keep it quick, and let it
    /// depend on the saved state alone. An attempt begins only when the state that has allowed it is committed. A panic holds the tasks
    /// of this type back until a state no longer causes it, and is in the log and the status.
    ///
    /// # Example
    /// ```
    /// # use haulout::BoxError;
    /// # use haulout::actor::{Actor, ActorContext, Background, Finish, Task, TaskContext, TaskError};
    /// # use serde::{Deserialize, Serialize};
    /// use haulout::tasks::TaskLimits;
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Endpoint { url: String, is_paused: bool, last_error: Option<String> }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// struct Deliver { body: String, #[serde(skip)] url: String }
    ///
    /// impl Task<Endpoint> for Deliver {
    ///     fn limits_for(endpoint: &Endpoint) -> TaskLimits {
    ///         TaskLimits::default().paused(endpoint.is_paused)
    ///     }
    ///
    ///     fn prepare_attempt(endpoint: &Endpoint, delivery: &mut Self) {
    ///         delivery.url = endpoint.url.clone();
    ///     }
    ///
    ///     async fn attempt_failed(endpoint: &mut Endpoint, error: &TaskError, _: &mut ActorContext<Endpoint>) -> Result<(), BoxError> {
    ///         endpoint.last_error = Some(error.to_string());
    ///         Ok(())
    ///     }
    ///     // ...
    /// #   const NAME: &'static str = "deliver";
    /// #   type Output = ();
    /// #   async fn run(self, _: &TaskContext<Endpoint>) -> Result<(), BoxError> { Ok(()) }
    /// }
    /// # impl Actor for Endpoint { const KIND: &'static str = "endpoint"; type Requests = (Background<Deliver>,); }
    /// # impl Finish<Deliver> for Endpoint {
    /// #     async fn finish(&mut self, _: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> { Ok(()) }
    /// # }
    /// ```
    fn limits_for(actor: &A) -> TaskLimits {
        _ = actor;
        TaskLimits::default()
    }

    /// Copies what an attempt needs of the actor's state into its input, usually into fields that have `#[serde(skip)]`. Nothing of it is
    /// stored. The default does nothing, and [`limits_for`](Self::limits_for) has an example.
    ///
    /// It is called once for each attempt, between the actor's handlers. The attempt begins when the state that it has seen is committed,
    /// and that wait does not count towards the timeout. It may also be called for an attempt that then does not begin. If the type
    /// has a limit for the node, it is not held up by a handler that awaits, and gets a deserialized copy of the state before that.
    ///
    /// With a rate limit, attempts are prepared before their time has come. On a slow database, the lead is a few seconds.
    ///
    /// A panic holds the tasks of this type back until the next handler, costs no attempt, and is in the log and the status.
    fn prepare_attempt(actor: &A, input: &mut Self) {
        _ = (actor, input);
        code::note_default_preparation::<A, Self>();
    }

    /// Handles a failed attempt, for example to log it or to pause the tasks. The default does nothing, and
    /// [`limits_for`](Self::limits_for) has an example.
    ///
    /// It is an ordinary handler, and takes effect exactly once for each failure that [counts](TaskOptions::attempts_max), also through a
    /// crash. The task's next attempt or [`Finish`] waits for it. It is not called if the task is cancelled or replaced first.
    ///
    /// [`ActorContext::task_name`] and [`task_input`](ActorContext::task_input) say which task it is,
    /// [`task_failure`](ActorContext::task_failure) what follows, and [`take_prepared_input`](ActorContext::take_prepared_input) what the
    /// attempt has seen.
    ///
    /// # Errors
    /// An error or a panic undoes it, and it is not repeated. The failure is then committed without it, and
    /// `haulout_task_failures_unhandled_total` rises. The same holds after [`crashes_max`](TaskOptions::crashes_max) crashes during it, and
    /// if it has run for 3 s and holds up an operator who restarts the actor or cancels the task.
    fn attempt_failed(
        actor: &mut A,
        error: &TaskError,
        ctx: &mut ActorContext<A>,
    ) -> impl Future<Output = Result<(), BoxError>> + Send {
        _ = (actor, error, ctx);
        code::NoHandler::<(A, Self)>(PhantomData)
    }
}

/// The handler for the result of a [`Task`], which has an example.
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` has no handler for the result of `{T}`",
    note = "write `impl Finish<{T}> for {Self}`"
)]
pub trait Finish<T: Task<Self>>: Actor {
    /// Handles the result like any request. Its commit ends the task. [`ActorContext::task_name`] says which task it is.
    ///
    /// # Errors
    /// An error or a panic undoes the handler. The result is then stored, and only this handler is retried: after a second, and then after
    /// twice as long each time, up to a minute.
    fn finish(
        &mut self,
        result: Result<T::Output, TaskError>,
        ctx: &mut ActorContext<Self>,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// Why a [`Task`] has no output. It is not tried again. Its attempts may have had effects in other systems.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TaskError {
    /// The last attempt has returned this error. The text includes its sources, and has at most 2 KiB.
    ///
    /// It is also the error of a task that [an operator](Self::is_cancelled) or [its crashes](Self::is_crashed) have ended.
    #[error("{0}")]
    Failed(String),
    /// The last attempt has panicked with this message.
    #[error("the task has panicked: {0}")]
    Panicked(String),
    /// The last attempt has exceeded this [timeout](TaskOptions::timeout).
    #[error("the task has exceeded its timeout of {}", humantime::format_duration(*.0))]
    TimedOut(Duration),
    /// The work has succeeded, but its output exceeds 64 KiB or can't be serialized, so it is lost. Store a large one elsewhere, and return
    /// its key.
    #[error("the task has succeeded, but its output {0}")]
    Output(String),
}

/// The texts are stored, and so must not change.
const CANCELLED: &str = "an operator has cancelled the task";
const CRASHED: &str = "the task was given up, because its process has crashed too often while it ran";

impl TaskError {
    /// Whether an operator has [cancelled](crate::Supervisor::cancel_tasks) the task.
    pub fn is_cancelled(&self) -> bool {
        matches!(self, TaskError::Failed(text) if text == CANCELLED)
    }

    /// Whether the task has reached [`crashes_max`](TaskOptions::crashes_max).
    pub fn is_crashed(&self) -> bool {
        matches!(self, TaskError::Failed(text) if text == CRASHED)
    }

    /// Returns the error of an attempt that has failed with this text. A task that passes on the error of another task must not count as
    /// cancelled or crashed itself, so those texts get a prefix.
    fn of_attempt(text: String) -> Self {
        match text.as_str() {
            CANCELLED | CRASHED => TaskError::Failed(format!("the attempt has failed: {text}")),
            _ => TaskError::Failed(text),
        }
    }

    fn cancelled() -> Self {
        TaskError::Failed(CANCELLED.into())
    }

    fn crashed() -> Self {
        TaskError::Failed(CRASHED.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_that_passes_on_the_error_of_another_task_is_neither_cancelled_nor_crashed() {
        for other in [TaskError::cancelled(), TaskError::crashed()] {
            let error = TaskError::of_attempt(other.to_string());
            assert!(!error.is_cancelled() && !error.is_crashed());
            assert!(error.to_string().ends_with(&other.to_string()));
        }
    }
}
