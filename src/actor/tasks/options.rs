//! The settings with which a node runs one type of task.

use std::time::Duration;

/// The settings of a type of [task](super::Task) on one node, for [`ActorOptions::task`](crate::actor::ActorOptions::task). The defaults suit
/// a call that takes up to a minute.
///
/// # Example
/// ```
/// # use std::time::Duration;
/// # struct Charge;
/// use haulout::actor::{ActorOptions, TaskOptions};
///
/// let charges = TaskOptions::default().attempts_max(20).timeout(Duration::from_secs(30)).running_max(50);
/// let options = ActorOptions::default().task::<Charge>(charges);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct TaskOptions {
    pub(super) attempts_max: u32,
    pub(super) backoff: (Duration, Duration),
    pub(super) timeout: Duration,
    pub(in crate::actor) grace_period: Duration,
    pub(super) running_max: Option<usize>,
}

/// Longer times are cut to this, which no timer overflows with.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

impl Default for TaskOptions {
    fn default() -> Self {
        let [second, minute] = [1, 60].map(Duration::from_secs);
        TaskOptions {
            attempts_max: 5,
            backoff: (second, minute),
            timeout: 5 * minute,
            grace_period: 90 * second,
            running_max: None,
        }
    }
}

impl TaskOptions {
    /// Sets how many attempts may fail before [`Finish`](super::Finish) gets the error. Default: 5. 0 counts as 1.
    ///
    /// Errors, panics and timeouts count. An attempt that a crash or a move has cut off does not, so even a limit of 1 does not keep a task
    /// from running twice.
    #[doc(alias = "retries")]
    pub fn attempts_max(self, attempts: u32) -> Self {
        TaskOptions { attempts_max: attempts.max(1), ..self }
    }

    /// Sets the wait after the first failed attempt, which doubles after each further one, and the longest wait. Default: 1 s and 1 minute.
    /// Jitter lengthens each wait by up to half, but not beyond the longest.
    ///
    /// The actor stays in memory meanwhile, so wait for hours with an alarm instead.
    pub fn backoff(self, first: Duration, longest: Duration) -> Self {
        TaskOptions { backoff: (first.min(TIME_MAX), longest.max(first).min(TIME_MAX)), ..self }
    }

    /// Sets how long one attempt may take, up to a year. Default: 5 minutes. It is then dropped where it waits, and has failed.
    pub fn timeout(self, timeout: Duration) -> Self {
        TaskOptions { timeout: timeout.min(TIME_MAX), ..self }
    }

    /// Sets how long a move of the actor, or the leave of its node, waits for a running attempt. Default: 90 s.
    ///
    /// The actor answers meanwhile, and tasks that have not begun wait for its next node. An attempt that takes longer is dropped, and runs
    /// again there. A leave waits no longer than a [`leave_timeout`](crate::Config::leave_timeout) that you have set, and `join` warns if
    /// that is too short. Give the process enough time to terminate too.
    #[doc(alias = "drain")]
    pub fn grace_period(self, period: Duration) -> Self {
        TaskOptions { grace_period: period.min(TIME_MAX), ..self }
    }

    /// Sets how many attempts of this type run at once on the node, for all actors of the kind. Default: no limit. 0 counts as 1. The
    /// others wait in the order of their arrival, which does not count towards their timeout.
    #[doc(alias = "concurrency")]
    pub fn running_max(self, attempts: usize) -> Self {
        TaskOptions { running_max: Some(attempts.max(1)), ..self }
    }
}
