//! Schedules from cron expressions, in a time zone.

mod fields;

use std::time::SystemTime;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use self::fields::Fields;
use super::schedule::Schedule;
use crate::error::ScheduleError;

impl Schedule {
    /// Returns a schedule from a cron expression, such as `0 3 * * *`, in a time zone such as `Europe/Berlin` or `UTC`. It needs the
    /// feature `cron`.
    ///
    /// # Fields
    /// An expression has five fields: the minute, the hour, the day of the month, the month and the day of the week. A sixth field in
    /// front gives the seconds, and a seventh at the end gives the year.
    ///
    /// | field | values | further signs |
    /// |---|---|---|
    /// | second, minute | 0 to 59 | |
    /// | hour | 0 to 23 | |
    /// | day of the month | 1 to 31 | `L` is the last day. `15W` is the day from Monday to Friday nearest to the 15th. |
    /// | month | 1 to 12, or `JAN` to `DEC` | |
    /// | day of the week | 0 to 7, or `SUN` to `SAT` | `FRIL` is the last Friday of the month, and `SUN#1` the first Sunday. |
    /// | year | 1970 to 5000 | |
    ///
    /// Each field takes `*`, lists such as `1,15`, ranges such as `9-17`, and steps such as `*/5` or `2-23/8`. In the two day fields, `?`
    /// means `*`. A range must not run backwards, so write `22-23,0-2` for the hours around midnight. But a range may end with `SUN`.
    /// `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly` stand for whole expressions.
    ///
    /// # Days
    /// Both 0 and 7 are Sunday, and 1 is Monday, as in a crontab. That also holds with six fields, so use names in a line from Quartz,
    /// which counts from Sunday as 1. If both fields for the day are restricted, either may match. To require both,
    /// put `+` before the day of the week, as in `0 9 1-7 * +MON`.
    ///
    /// Two forms are refused, because schedulers disagree about them:
    ///
    /// - Seven fields with a number for the day of the week. Use names.
    /// - A day field that begins with `*/` while the other day field is restricted too, as in `30 4 1-7 * */7`. Write `SUN#1`, or use `+`.
    ///
    /// # Daylight saving time
    /// If the minute and the hour have no `*`, each time of day has exactly one tick on a day when daylight saving time begins or ends.
    /// That includes steps: `15 2-23/8 * * *` ticks like `15 2,10,18 * * *`. The times that the change skips share one tick right after
    /// the change, and a time that occurs twice ticks the first time.
    ///
    /// With a `*` in the minute or the hour, as in `0 * * * *` or `0 */2 * * *`, the schedule ticks whenever the clock shows a matching
    /// time. So it has no tick in the hour that is skipped, and ticks in both passes of the hour that is repeated.
    ///
    /// The rules of the zone are read from the system once, in this call. Windows has none, so they are compiled in there. `UTC` needs no
    /// rules.
    ///
    /// # Errors
    /// [`ScheduleError`] if the expression is invalid or ambiguous, if it names a date that does not exist, or if the system does not know
    /// the zone. The zone `localtime` is refused, because it can differ between nodes.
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
        let cron = parse(expression)?;
        let zone = find_zone(zone_name)?;
        // The search begins in 1970. An expression with a year must not keep the service from starting once that year is over.
        if first_after(&cron, &zone, SystemTime::UNIX_EPOCH).is_none() {
            return Err(ScheduleError::Never(expression.into()));
        }
        let schedule = Schedule::from_fn(move |after| first_after(&cron, &zone, after));
        Ok(schedule.described_as(format!("{expression} in {zone_name}")))
    }
}

fn parse(expression: &str) -> Result<Cron, ScheduleError> {
    let invalid = |reason: String| ScheduleError::Expression { expression: expression.into(), reason: reason.into() };
    let ambiguous = |advice: String| ScheduleError::Ambiguous { expression: expression.into(), advice: advice.into() };
    if let Some(reason) = explain_zone_prefix(expression) {
        return Err(invalid(reason));
    }
    let fields = Fields::of(expression);
    if let Some(advice) = fields.explain_numbered_weekdays() {
        return Err(ambiguous(advice));
    }

    // croner's `NoWildcard` takes any step for an interval, so `15 2-23/8 * * *` would miss 02:15 when daylight saving time begins.
    let rule = if fields.has_fixed_times() { FixedTimeRule::All } else { FixedTimeRule::NoWildcard };
    let parsed = CronParser::builder().fixed_time_rule(rule).build().parse(expression);
    let cron = parsed.map_err(|error| invalid(fields.explain_error(&error)))?;
    match fields.explain_stepped_days(&cron) {
        Some(advice) => Err(ambiguous(advice)),
        None => Ok(cron),
    }
}

/// Some schedulers take the zone from a prefix of the expression.
fn explain_zone_prefix(expression: &str) -> Option<String> {
    let (name, rest) = expression.split_once('=')?;
    if !name.eq_ignore_ascii_case("CRON_TZ") && !name.eq_ignore_ascii_case("TZ") {
        return None;
    }
    let (zone, fields) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    Some(format!("the time zone is given separately, so write {:?}, and choose the zone {zone:?}", fields.trim()))
}

fn find_zone(name: &str) -> Result<TimeZone, ScheduleError> {
    let is_any_of = |names: [&str; 2]| names.iter().any(|known| name.eq_ignore_ascii_case(known));
    if is_any_of(["UTC", "Etc/UTC"]) {
        return Ok(TimeZone::UTC);
    }
    // These files among the zones are links that each system sets for itself.
    if is_any_of(["localtime", "posixrules"]) {
        return Err(ScheduleError::LocalZone(name.into()));
    }
    match TimeZone::get(name) {
        Ok(zone) if zone.is_unknown() => Err(ScheduleError::Zone(name.into())),
        Ok(zone) => Ok(zone),
        Err(_) if jiff::tz::db().is_definitively_empty() => Err(ScheduleError::NoZones(name.into())),
        Err(_) => Err(ScheduleError::Zone(name.into())),
    }
}

fn first_after(cron: &Cron, zone: &TimeZone, after: SystemTime) -> Option<SystemTime> {
    // Ticks are whole seconds, so that every node computes the same ones.
    let second = Timestamp::try_from(after).ok()?.as_second();
    let after = Timestamp::from_second(second).ok()?.to_zoned_datetime(zone.clone());
    let next = cron.find_next_occurrence(&after, false).ok()?;
    next.timestamp().try_into().ok()
}
