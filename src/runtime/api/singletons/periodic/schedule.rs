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
/// let hourly = Schedule::every(Duration::from_hours(1)).retries(2).catch_up(true);
/// ```
#[derive(Clone)]
#[must_use]
pub struct Schedule {
    times: Times,
    /// How operators see the times.
    pub(super) description: Arc<str>,
    pub(super) catches_up: bool,
    pub(super) retries: u32,
    pub(super) timeout: Option<Duration>,
}

impl Schedule {
    /// Returns a schedule with a tick at each multiple of `period` since 1970 in UTC. A period below 10 ms counts as 10 ms.
    ///
    /// So an hour means each full hour, and a day means midnight in UTC, whenever the service was started.
    pub fn every(period: Duration) -> Self {
        let period = period.max(PERIOD_MIN);
        Schedule::of(Times::Every(period)).described_as(format!("every {}", humantime::format_duration(period)))
    }

    /// Returns a schedule from a function that gives the first tick after a time, or `None` if there is no further tick.
    ///
    /// The function should give the same answer for the same time on every node. Another answer counts as a change of the schedule, so it
    /// is better to add a random delay in the job itself. The job fails if the function panics, or returns a time that is not later than its
    /// argument. After an outage, the function is called once for each tick that was missed.
    ///
    /// # Example
    /// ```
    /// use std::time::Duration;
    /// use haulout::singletons::Schedule;
    ///
    /// // At ten past each hour.
    /// let offset = Duration::from_mins(10);
    /// let hours = Schedule::every(Duration::from_hours(1));
    /// let schedule = Schedule::from_fn(move |after| Some(hours.next_after(after - offset)? + offset));
    /// ```
    pub fn from_fn(next: impl Fn(SystemTime) -> Option<SystemTime> + Send + Sync + 'static) -> Self {
        Schedule::of(Times::Function(Arc::new(next)))
    }

    fn of(times: Times) -> Self {
        Schedule { times, description: "a function".into(), catches_up: false, retries: 5, timeout: None }
    }

    pub(super) fn described_as(self, description: String) -> Self {
        Schedule { description: description.into(), ..self }
    }

    /// Sets whether all ticks that were missed run, the oldest first. Default: `false`, so only the latest one runs.
    ///
    /// Ticks are missed in an outage, during a suspension, and while an earlier tick is still running. With `true`, each of them gets its
    /// retries, so a job that always takes longer than its period, or keeps failing, falls behind without limit.
    #[doc(alias = "backfill", alias = "misfire")]
    pub fn catch_up(self, catches_up: bool) -> Self {
        Schedule { catches_up, ..self }
    }

    /// Sets how often a tick that has failed or panicked is tried again. Default: 5, which outlasts an outage of five minutes.
    ///
    /// The retries wait 1 s, 4 s, 16 s, 64 s, 256 s, and then 5 minutes each. A tick is not retried once the next one is due, unless the
    /// job [catches up](Self::catch_up). With 0, a tick still runs again if a crash or a stop has cut it off.
    pub fn retries(self, retries: u32) -> Self {
        Schedule { retries, ..self }
    }

    /// Sets how long an attempt may take. Default: no limit.
    ///
    /// An attempt that takes longer is dropped at its next `await`, and counts as a failure. A task or a thread that it has started goes on.
    ///
    /// # Example
    /// ```
    /// use std::time::Duration;
    /// use haulout::singletons::Schedule;
    ///
    /// let schedule = Schedule::every(Duration::from_mins(1)).timeout(Duration::from_secs(30));
    /// ```
    #[doc(alias = "deadline")]
    pub fn timeout(self, timeout: Duration) -> Self {
        Schedule { timeout: Some(timeout), ..self }
    }

    /// Returns the first tick that is later than `time`, or `None` if there is none. Use it to set the next
    /// [alarm](crate::manual::messages) of an actor.
    ///
    /// # Example
    /// ```
    /// use std::time::{Duration, UNIX_EPOCH};
    /// use haulout::singletons::Schedule;
    ///
    /// let minute = Duration::from_mins(1);
    /// assert_eq!(Schedule::every(minute).next_after(UNIX_EPOCH), Some(UNIX_EPOCH + minute));
    /// ```
    pub fn next_after(&self, time: SystemTime) -> Option<SystemTime> {
        self.after(time).ok()?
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

    /// Returns the last tick that can be passed over in one step, if `tick` is followed by another that is due, and how many ticks that
    /// passes over. The ticks of a function have to be computed one by one.
    pub(super) fn skip_from(&self, tick: SystemTime, now: SystemTime) -> (SystemTime, u64) {
        let Times::Every(period) = self.times else { return (tick, 1) };
        let last = last_multiple(period, now).checked_sub(period).map_or(tick, |before_latest| before_latest.max(tick));
        let between = last.duration_since(tick).unwrap_or_default().as_nanos().div_ceil(period.as_nanos());
        (last, between as u64 + 1)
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
        let Schedule { description, catches_up, retries, timeout, .. } = self;
        let mut schedule = f.debug_struct("Schedule");
        schedule.field("times", description).field("catch_up", catches_up);
        schedule.field("retries", retries).field("timeout", timeout).finish()
    }
}
