//! The limits that an actor chooses for its own tasks of one type.
//!
//! The options of a type are the same for all actors, but one actor may need its own rate, or a pause. Such limits are derived from its
//! state and are not stored themselves, so they are committed and undone with that state.

use std::time::{Duration, SystemTime};

use super::options::TIME_MAX;
use crate::for_actors::{Rate, from_system_time};

/// The limits of one actor for one type of task, which [`Task::limits_for`](crate::actor::Task::limits_for) derives from its state.
///
/// The default changes nothing: the type's [`TaskOptions`](crate::actor::TaskOptions) apply. The limits of the node always do. A change
/// takes effect with the commit of the handler that causes it, and writes at most one more row however many tasks wait.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use haulout::tasks::TaskLimits;
///
/// # let (per_second, is_disabled) = (20, false);
/// let limits = TaskLimits::default().rate_max(per_second, Duration::from_secs(1)).paused(is_disabled);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct TaskLimits {
    pub(super) running_max: Option<usize>,
    pub(super) rate: Option<Rate>,
    is_paused: bool,
    paused_until: u64,
    pub(super) is_in_order: bool,
}

impl TaskLimits {
    /// Sets how many attempts the actor runs at once, in place of [`running_max_per_actor`](crate::actor::TaskOptions::running_max_per_actor).
    /// 0 counts as 1. Attempts above a lowered limit run to their end.
    #[doc(alias = "concurrency")]
    pub fn running_max(self, attempts: usize) -> Self {
        TaskLimits { running_max: Some(attempts.max(1)), ..self }
    }

    /// Sets how many attempts the actor begins in any `period`, of up to a year, in place of
    /// [`rate_max_per_actor`](crate::actor::TaskOptions::rate_max_per_actor). 0 counts as 1: [pause](Self::paused) the tasks for none.
    ///
    /// After a change, the attempts within the last period of the old rate count towards the new one.
    #[doc(alias = "rate_limit", alias = "throttle")]
    pub fn rate_max(self, attempts: usize, period: Duration) -> Self {
        TaskLimits { rate: Some(Rate::new(attempts, period.min(TIME_MAX))), ..self }
    }

    /// With `true`, no attempt begins. Those that are running go on, and their results are handled. Default: `false`.
    ///
    /// Handlers can still start and cancel tasks. The actor can become idle, and is then started once a day and after a deploy.
    #[doc(alias = "suspend")]
    pub fn paused(self, is_paused: bool) -> Self {
        TaskLimits { is_paused, ..self }
    }

    /// Like [`paused`](Self::paused), until this time of the store's clock. A time that has passed changes nothing. The pause ends on
    /// time without a handler, also if the actor is idle.
    pub fn paused_until(self, time: SystemTime) -> Self {
        TaskLimits { paused_until: from_system_time(time), ..self }
    }

    /// With `true`, the tasks run one at a time, in the order in which they have first become due. The next begins when
    /// [`finish`](crate::actor::Finish) is committed. Default: `false`.
    ///
    /// A task that is retried, is postponed or can't be read holds up the others until it ends or is cancelled. One whose start time has
    /// not come holds up none. While a partition or a pause gives the actor two runs, the replaced one can only go on with its attempt.
    #[doc(alias = "fifo", alias = "serial", alias = "ordered")]
    pub fn in_order(self, is_in_order: bool) -> Self {
        TaskLimits { is_in_order, ..self }
    }

    /// Returns the time before which no attempt begins.
    pub(super) fn pause_end(&self) -> u64 {
        if self.is_paused { u64::MAX } else { self.paused_until }
    }
}
