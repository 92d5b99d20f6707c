//! The error with which an attempt chooses its own retry.
//!
//! `Task::run` returns a boxed error, which the user may have wrapped in others. So the choice travels inside the error, and the worker
//! looks for it along the chain of sources.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use super::options::TIME_MAX;
use crate::BoxError;

/// An error that says when a [`Task`](super::Task) runs again, in place of its [backoff](super::TaskOptions::backoff).
///
/// Return it from [`Task::run`](super::Task::run), also inside `anyhow::Error` or as the source of another error. A delay counts from the
/// end of the attempt, has no jitter, and is cut to a year. The task costs no memory meanwhile, because its actor may become idle.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use haulout::BoxError;
/// use haulout::actor::Retry;
///
/// fn check(status: u16, retry_after: Duration) -> Result<(), BoxError> {
///     match status {
///         200 => Ok(()),
///         202 => Err(Retry::postpone(Duration::from_secs(30)).into()),
///         410 => Err(Retry::never("the endpoint is gone").into()),
///         429 => Err(Retry::after(retry_after, "too many requests").into()),
///         _ => Err(format!("status {status}").into()), // with the usual backoff
///     }
/// }
/// ```
#[derive(Debug)]
#[doc(alias = "snooze", alias = "discard", alias = "retry_after", alias = "permanent")]
pub struct Retry(Chosen);

/// The content of a [`Retry`], which is also its source. A transparent wrapper, such as `anyhow::Error`, hides the error that it holds and
/// shows only the sources of that. So the `Retry` itself could not be found there, but this can.
#[derive(Debug)]
struct Chosen {
    choice: Choice,
    cause: BoxError,
}

/// What follows an attempt that has returned an error.
#[derive(Clone, Copy, Debug)]
pub(super) enum Choice {
    /// It has failed, and the type's backoff applies.
    Backoff,
    After(Duration),
    Postpone(Duration),
    Never,
}

impl Retry {
    /// The attempt has failed with this error, and the next begins after `delay`. It counts towards
    /// [`attempts_max`](super::TaskOptions::attempts_max), so it may be the last.
    pub fn after(delay: Duration, error: impl Into<BoxError>) -> Self {
        Retry(Chosen { choice: Choice::After(delay.min(TIME_MAX)), cause: error.into() })
    }

    /// The attempt has not failed, and the next begins after `delay`. Nothing limits how often a task does that, and the status does not
    /// report it. Use it to poll, or to wait for a rate limit.
    pub fn postpone(delay: Duration) -> Self {
        Retry(Chosen { choice: Choice::Postpone(delay.min(TIME_MAX)), cause: "the task has postponed itself".into() })
    }

    /// The attempt has failed with this error, and is the last. [`Finish`](super::Finish) gets
    /// [`TaskError::Failed`](super::TaskError::Failed).
    pub fn never(error: impl Into<BoxError>) -> Self {
        Retry(Chosen { choice: Choice::Never, cause: error.into() })
    }
}

impl Choice {
    /// Returns the choice of the outermost [`Retry`] among an error and its sources.
    pub(super) fn of(error: &(dyn Error + 'static)) -> Choice {
        // A chain of sources may be a cycle.
        let mut chain = std::iter::successors(Some(error), |error| (*error).source()).take(64);
        chain.find_map(|error| error.downcast_ref::<Chosen>()).map_or(Choice::Backoff, |chosen| chosen.choice)
    }
}

impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for Retry {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

impl fmt::Display for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.fmt(f)
    }
}

impl Error for Chosen {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.cause.source()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::for_actors::with_sources;

    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error(transparent)]
        Transparent(Retry),
        #[error("posting")]
        WithContext(#[source] Retry),
    }

    #[test]
    fn a_choice_is_found_through_wrappers_and_its_text_is_shown_once() {
        let errors: [(BoxError, &str); 3] = [
            (Retry::never("gone").into(), "gone"),
            (Wrapper::Transparent(Retry::never("gone")).into(), "gone"),
            (Wrapper::WithContext(Retry::never("gone")).into(), "posting: gone"),
        ];
        for (error, text) in errors {
            assert_matches!(Choice::of(&*error), Choice::Never);
            assert_eq!(with_sources(&*error), text);
        }
    }
}
