//! When the ticks of a periodic job are due, and what happens to those that are missed or fail.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The shortest period, so that 0 is no busy loop.
const PERIOD_MIN: Duration = Duration::from_millis(10);
const NANOS_PER_SECOND: u128 = 1_000_000_000;

#[derive(Clone)]
enum Times {
    Every(Duration),
    Function(Arc<dyn Fn(SystemTime) -> Option<SystemTime> + Send + Sync>),
}

/// The times at which a [periodic job](crate::ScopeBuilder::periodic) runs. Each of them is a *tick*.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use haulout::singletons::Schedule;
///
/// let hourly = Schedule::every(Duration::from_secs(3_600)).retries(2).catch_up(true);
/// ```
#[derive(Clone)]
#[must_use]
#[doc(alias = "cron")]
pub struct Schedule {
    times: Times,
    pub(super) catches_up: bool,
    pub(super) retries: u32,
}

impl Schedule {
    /// Returns a schedule with a tick at each multiple of `period` since 1970 in UTC. A period below 10 ms counts as 10 ms.
    ///
    /// So an hour means each full hour, and a day means midnight in UTC, whenever the service was started.
    pub fn every(period: Duration) -> Self {
        Schedule::of(Times::Every(period.max(PERIOD_MIN)))
    }

    /// Returns a schedule from a function that gives the first tick after a time, or `None` if there is no further tick.
    ///
    /// The function must give the same answer for the same time on every node. Another answer counts as a change of the schedule, so add
    /// any random delay in the job itself. The job fails if the function panics, or returns a time that is not later than its argument.
    /// After an outage, the function is called once for each tick that was missed.
    ///
    /// # Example
    /// ```
    /// use chrono::{DateTime, Utc};
    /// use haulout::singletons::Schedule;
    ///
    /// let cron: croner::Cron = "0 3 * * *".parse()?;
    /// let nightly = Schedule::from_fn(move |after| {
    ///     let after = DateTime::<Utc>::from(after).with_timezone(&chrono_tz::Europe::Berlin);
    ///     Some(cron.find_next_occurrence(&after, false).ok()?.into())
    /// });
    /// # Ok::<(), haulout::BoxError>(())
    /// ```
    pub fn from_fn(next: impl Fn(SystemTime) -> Option<SystemTime> + Send + Sync + 'static) -> Self {
        Schedule::of(Times::Function(Arc::new(next)))
    }

    fn of(times: Times) -> Self {
        Schedule { times, catches_up: false, retries: 5 }
    }

    /// Sets whether all ticks that were missed run, the oldest first. Default: `false`, so only the latest one runs.
    ///
    /// Ticks are missed in an outage, during a suspension, and while an earlier tick is still running. With `true`, a job that always takes
    /// longer than its period falls behind without limit.
    #[doc(alias = "backfill", alias = "misfire")]
    pub fn catch_up(self, catches_up: bool) -> Self {
        Schedule { catches_up, ..self }
    }

    /// Sets how often a tick that has failed or panicked is tried again. Default: 5, which outlasts an outage of five minutes.
    ///
    /// The retries wait 1 s, 4 s, 16 s, 64 s, 256 s, and then 5 minutes each. A tick is not retried once the next one is due, even with
    /// [`catch_up`](Self::catch_up). With 0, a tick still runs again if a crash or a stop has cut it off.
    pub fn retries(self, retries: u32) -> Self {
        Schedule { retries, ..self }
    }

    /// Returns the first tick after a time.
    ///
    /// # Errors
    /// The reason, if the user's function would make the job run the same tick for ever.
    pub(super) fn after(&self, time: SystemTime) -> Result<Option<SystemTime>, &'static str> {
        let next = match &self.times {
            Times::Every(period) => last_multiple(*period, time).checked_add(*period),
            Times::Function(next) => next(time),
        };
        if next.is_some_and(|next| next <= time) {
            return Err("the function of its schedule has returned a time that is not later than its argument");
        }
        Ok(next)
    }

    /// Returns a time shortly before the latest due tick, if the ticks before that need not be computed one by one.
    pub(super) fn before_latest(&self, now: SystemTime) -> Option<SystemTime> {
        match &self.times {
            Times::Every(period) => last_multiple(*period, now).checked_sub(*period),
            Times::Function(_) => None,
        }
    }
}

/// Returns the latest multiple of a period since 1970 that is not after `time`.
fn last_multiple(period: Duration, time: SystemTime) -> SystemTime {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let excess = since.as_nanos() % period.as_nanos();
    time - Duration::new((excess / NANOS_PER_SECOND) as u64, (excess % NANOS_PER_SECOND) as u32)
}

impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut schedule = f.debug_struct("Schedule");
        if let Times::Every(period) = &self.times {
            schedule.field("every", period);
        }
        schedule.field("catch_up", &self.catches_up).field("retries", &self.retries).finish_non_exhaustive()
    }
}
