//! How a type of task copies a prepared input for the handler of a failure.

/// How the copy is made that [`take_prepared_input`](crate::actor::ActorContext::take_prepared_input) returns: the value of
/// [`Task::PREPARED_COPY`](super::Task::PREPARED_COPY).
///
/// An attempt consumes its input, so the copy is made before each attempt, and kept in memory meanwhile. A type needs a copy only if its
/// `attempt_failed` calls `take_prepared_input`.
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
    /// This function makes the copy, usually `Self::clone`. A panic in it counts as one of `prepare_attempt`.
    With(fn(&T) -> T),
    /// No copy is made. This is the default. A call of `take_prepared_input` for such a type does not compile.
    None,
}
