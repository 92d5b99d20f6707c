//! The error of a cron schedule.

use std::sync::Arc;

use thiserror::Error;

/// The error returned by [`Schedule::cron`](crate::singletons::Schedule::cron).
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScheduleError {
    /// The expression is invalid.
    #[error("{expression:?} is not a cron expression, such as \"0 3 * * *\" for 03:00 on each day: {reason}")]
    Expression {
        /// The expression.
        expression: Arc<str>,
        /// What is wrong with it.
        reason: Arc<str>,
    },
    /// The system has no rules for this time zone. Small container images have none at all.
    #[error("the time zone {0:?} is unknown: use a name such as Europe/Berlin or UTC, and install the package tzdata")]
    Zone(Arc<str>),
    /// This expression matches no date, such as the 30th of February.
    #[error("the cron expression {0:?} matches no date: check its day and its month")]
    Never(Arc<str>),
}
