//! How a type of task copies a prepared input for the handler of a failure.

/// How the copy is made that [`take_prepared_input`](crate::actor::ActorContext::take_prepared_input) returns: the value of
/// [`Task::PREPARED_COPY`](super::Task::PREPARED_COPY).
///
/// An attempt consumes its input, so the copy is made before each attempt, and kept in memory meanwhile. This matters only for a type that
/// implements both `prepare_attempt` and `attempt_failed`.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, Task, TaskContext};
/// use haulout::tasks::PreparedCopy;
///
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Mail {
///     #[serde(skip)]
///     server: usize,
/// }
///
/// impl<A: Actor> Task<A> for Mail {
///     const NAME: &'static str = "mail";
///     const PREPARED_COPY: PreparedCopy<Self> = PreparedCopy::With(Self::clone);
///     // ...
/// #   type Output = ();
/// #   async fn run(self, _: &TaskContext<A>) -> Result<(), haulout::BoxError> { Ok(()) }
/// }
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub enum PreparedCopy<T> {
    /// `prepare_attempt` is called a second time, with the same state. This is the default, and suits a function that only reads the state.
    PrepareAgain,
    /// This function makes the copy, usually `Self::clone`. A panic in it counts as one of `prepare_attempt`.
    With(fn(&T) -> T),
    /// No copy is made, and `take_prepared_input` returns `None`.
    None,
}
