//! Schedules from cron expressions, in a time zone.

use std::time::SystemTime;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::schedule::Schedule;
use crate::error::ScheduleError;

impl Schedule {
    /// Returns a schedule from a cron expression, such as `0 3 * * *`, in a time zone such as `Europe/Berlin` or `UTC`. It needs the
    /// feature `cron`.
    ///
    /// The fields are the minute, the hour, the day of the month, the month and the day of the week. A sixth field in front is the second.
    /// Names such as `MON` and `@daily` work too. If both fields for the day are restricted, either may match, as in a crontab.
    ///
    /// If the minute and the hour have no `*`, each time of day has exactly one tick on a day when daylight saving time begins or ends. A
    /// time that the change skips ticks right after the change. Other expressions, such as `0 * * * *`, keep their pace.
    ///
    /// The rules of the zone are read from the system once, in this call. Windows has none, so they are compiled in there.
    ///
    /// # Errors
    /// [`ScheduleError`] if the expression is invalid, if it names a date that does not exist, or if the system does not know the zone.
    ///
    /// # Example
    /// ```
    /// use haulout::singletons::Schedule;
    ///
    /// let on_weekdays = Schedule::cron("30 6 * * MON-FRI", "UTC")?;
    /// assert!(Schedule::cron("0 3 30 2 *", "UTC").is_err());
    /// # Ok::<(), haulout::BoxError>(())
    /// ```
    #[doc(alias = "crontab", alias = "timezone")]
    pub fn cron(expression: &str, zone: &str) -> Result<Self, ScheduleError> {
        let expression = expression.trim();
        let zone_name = zone.trim();
        // By croner's default, `0 2,14 * * *` would miss 02:00 when daylight saving time begins, and run it twice when it ends.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let cron = parser.parse(expression).map_err(|error| ScheduleError::Expression {
            expression: expression.into(),
            reason: error.to_string().into(),
        })?;
        let zone = TimeZone::get(zone_name).map_err(|_| ScheduleError::Zone(zone_name.into()))?;
        // The search begins in 1970. An expression with a year must not keep the service from starting once that year is over.
        if first_after(&cron, &zone, SystemTime::UNIX_EPOCH).is_none() {
            return Err(ScheduleError::Never(expression.into()));
        }
        let schedule = Schedule::from_fn(move |after| first_after(&cron, &zone, after));
        Ok(schedule.described_as(format!("{expression} in {zone_name}")))
    }
}

fn first_after(cron: &Cron, zone: &TimeZone, after: SystemTime) -> Option<SystemTime> {
    // Ticks are whole seconds, so that every node computes the same ones.
    let second = Timestamp::try_from(after).ok()?.as_second();
    let after = Timestamp::from_second(second).ok()?.to_zoned_datetime(zone.clone());
    let next = cron.find_next_occurrence(&after, false).ok()?;
    next.timestamp().try_into().ok()
}
