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
    /// Schedulers disagree about the days that the expression means.
    #[error("the cron expression {expression:?} is ambiguous: {advice}")]
    Ambiguous {
        /// The expression.
        expression: Arc<str>,
        /// What is ambiguous, and what to write instead.
        advice: Arc<str>,
    },
    /// The system has rules for time zones, but not for this one.
    #[error("the time zone {0:?} is unknown: use a name such as Europe/Berlin, America/New_York or UTC")]
    Zone(Arc<str>),
    /// The system has no rules for any time zone, as in a small container image.
    #[error(
        "the time zone {0:?} can't be found, because the system has no time zones: install the package tzdata, or use UTC"
    )]
    NoZones(Arc<str>),
    /// This name stands for a setting of the system, so two nodes could disagree about the ticks.
    #[error(
        "the time zone {0:?} can differ between machines: use a name such as Europe/Berlin, America/New_York or UTC"
    )]
    LocalZone(Arc<str>),
    /// This expression matches no date, such as the 30th of February.
    #[error("the cron expression {0:?} matches no date: check its day, its month and its year")]
    Never(Arc<str>),
}
