//! Cron expressions: what they mean when the clocks change, and which are refused.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::DateTime;
use haulout::singletons::{Schedule, ScheduleError};

const DAY: Duration = Duration::from_hours(24);

/// Zones with the days in 2027 on which their clocks change. They change at 02:00, at 01:00, at midnight, and by half an hour.
const CHANGES: [(&str, [&str; 2]); 5] = [
    ("Europe/Berlin", ["2027-03-28", "2027-10-31"]),
    ("America/New_York", ["2027-03-14", "2027-11-07"]),
    ("Europe/London", ["2027-03-28", "2027-10-31"]),
    ("America/Havana", ["2027-03-14", "2027-11-07"]),
    ("Australia/Lord_Howe", ["2027-04-04", "2027-10-03"]),
];

fn midnight(date: &str) -> SystemTime {
    DateTime::parse_from_rfc3339(&format!("{date}T00:00:00Z")).unwrap().into()
}

/// Returns the ticks after a time, up to and including the end of the span.
fn ticks(expression: &str, zone: &str, after: SystemTime, span: Duration) -> Vec<SystemTime> {
    let schedule = Schedule::cron(expression, zone).unwrap();
    let all = std::iter::successors(schedule.next_after(after), |tick| schedule.next_after(*tick));
    all.take_while(|tick| *tick <= after + span).collect()
}

fn refusal(expression: &str, zone: &str) -> String {
    Schedule::cron(expression, zone).unwrap_err().to_string()
}

/// A seeded source of numbers, so that each run has the same cases.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    /// Returns a field of values, ranges and steps below a limit, and the list that it expands to.
    fn field(&mut self, limit: u64) -> (String, String) {
        let mut items = Vec::new();
        let mut values = Vec::new();
        for _ in 0..=self.below(2) {
            // The clocks change in the first hours.
            let start = self.below(limit / 6);
            let end = start + self.below(limit - start);
            let step = 1 + self.below(limit / 2);
            let (item, end, step) = match self.below(4) {
                0 => (start.to_string(), start, 1),
                1 => (format!("{start}-{}", start + 2), start + 2, 1),
                _ => (format!("{start}-{end}/{step}"), end, step),
            };
            items.push(item);
            values.extend((start..=end).step_by(step as usize).map(|value| value.to_string()));
        }
        (items.join(","), values.join(","))
    }
}

#[test]
fn a_schedule_without_a_star_in_its_times_ticks_like_the_list_that_it_expands_to() {
    for seed in 0..100 {
        let mut numbers = Numbers(seed);
        let (minutes, minute_list) = numbers.field(60);
        let (hours, hour_list) = numbers.field(24);
        let (zone, dates) = CHANGES[seed as usize % CHANGES.len()];
        let written = format!("{minutes} {hours} * * *");
        let listed = format!("{minute_list} {hour_list} * * *");
        for date in dates {
            let around = |expression| ticks(expression, zone, midnight(date) - DAY / 2, DAY);
            assert_eq!(around(&written), around(&listed), "seed {seed}: {written} in {zone} on {date}");
        }
    }
}

#[test]
fn stepped_hours_tick_once_on_each_day_of_a_year_and_an_interval_follows_the_clock() {
    let in_2027 = |expression| ticks(expression, "Europe/Berlin", midnight("2027-01-01"), 365 * DAY).len();
    assert_eq!(in_2027("15 2-23/8 * * *"), 3 * 365);
    for (date, stepped, interval) in [("2027-03-28", 1, 0), ("2027-10-31", 1, 2)] {
        let in_the_night = |expression| ticks(expression, "Europe/Berlin", midnight(date), DAY / 16).len();
        assert_eq!((in_the_night("15 2-23/8 * * *"), in_the_night("15 */2 * * *")), (stepped, interval), "{date}");
    }
}

#[test]
fn what_schedulers_read_differently_is_refused_with_advice() {
    for (expression, advice) in [
        ("30 4 1-7 * */7", "SUN#1"),
        ("0 6 */100,1-7 * MON", "SUN#1"),
        ("0 0 6 ?/2 * MON", "1-31/2"),
        ("0 6 */2 * */2", "1-31/2"),
        ("0 6 1 * */2", "0-7/2"),
        ("0 0 9 ? * 2-6 *", "MON-FRI"),
        ("0 15 10 ? * 6L 2027-2030", "as names"),
        ("0 0 9 ? * MON,6#3 *", "as names"),
    ] {
        let error = Schedule::cron(expression, "UTC").unwrap_err();
        assert!(matches!(error, ScheduleError::Ambiguous { .. }) && error.to_string().contains(advice), "{error}");
    }
}

#[test]
fn what_has_one_reading_has_its_days() {
    for (expression, days_in_2027) in [
        ("30 4 * * SUN#1", 12),
        ("30 4 1-7 * +*/7", 12),
        ("0 9 1-7 * +MON", 12),
        ("30 4 1,15 * 5", 73),
        ("0 9 */2 * *", 186),
        ("0 9 * * */7", 52),
        ("0 9 */1 * */1", 365),
        ("0 9 * * 1-5", 261),
        ("0 0 9 ? * 1-5", 261),
        ("0 0 9 ? * MON-FRI *", 261),
        ("0 0 9 ? * FRI#3 2027", 12),
        ("0 0 9 ? * FRIL *", 12),
        ("0 9 L * *", 12),
        ("0 9 15W * *", 12),
        (" 0 3 * * sat-sun\r\n", 104),
        ("@daily", 365),
    ] {
        assert_eq!(ticks(expression, "UTC", midnight("2027-01-01"), 365 * DAY).len(), days_in_2027, "{expression}");
    }
}

#[test]
fn the_advice_for_a_backward_range_works() {
    for (template, range, advice) in [
        ("0 _ * * *", "22-2", "22-23,0-2"),
        ("0 9 * * _", "FRI-MON", "FRI-SAT,SUN-MON"),
        ("0 9 * * _", "sat-tue", "sat,SUN-tue"),
        ("0 9 1-7 * _", "+FRI-MON", "+FRI-SAT,SUN-MON"),
        ("0 9 * * _", "5-1", "5-7,0-1"),
        ("0 9 * _ *", "NOV-JAN", "NOV-DEC,JAN"),
        ("_ 0 9 * * *", "50-10", "50-59,0-10"),
    ] {
        let text = refusal(&template.replace('_', range), "UTC");
        assert!(text.ends_with(&format!("runs backwards, so write {advice}")), "{text}");
        assert!(Schedule::cron(&template.replace('_', advice), "UTC").is_ok(), "{advice}");
    }
}

#[test]
fn an_error_names_its_cause() {
    for (expression, zone, cause) in [
        ("0 25 * * *", "UTC", r#""25" is invalid in its hour, which takes 0 to 23"#),
        ("0 9 * * MON,FUN", "UTC", r#""FUN" is invalid in its day of the week, which takes 0 to 7 or SUN to SAT"#),
        ("0/5 * * * *", "UTC", "so write 0-59/5"),
        ("0 9 * * SUN#6", "UTC", "#1 to #5"),
        ("0 3 * * *", "Etc/Unknown", "is unknown"),
        ("0 8,22-6/2 * * *", "UTC", "list its values"),
        ("0 3 * *", "UTC", "between 5 and 7 fields"),
        ("", "UTC", "empty"),
        ("CRON_TZ=Asia/Tokyo 0 3 * * *", "UTC", r#"write "0 3 * * *", and choose the zone "Asia/Tokyo""#),
        ("TZ=UTC @daily", "UTC", r#"write "@daily""#),
        ("0 3 30 2 *", "Europe/Berlin", "matches no date"),
        ("0 3 * * *", "localtime", "can differ between machines"),
        ("0 3 * * *", "Europe/Munich", "is unknown"),
    ] {
        let text = refusal(expression, zone);
        assert!(text.contains(cause) && !text.contains("tzdata"), "{text}");
    }
}

#[test]
fn a_zone_may_be_written_as_people_type_it_and_a_year_may_be_over() {
    for zone in ["europe/berlin\n", "utc", "Etc/UTC"] {
        for expression in ["0 3 29 2 *", "*/5 * * * * *", "0 0 3 1 1 * 2020"] {
            assert!(
                Schedule::cron(expression, zone).unwrap().next_after(UNIX_EPOCH).is_some(),
                "{expression} in {zone}"
            );
        }
    }
}

/// Method: the test runs itself again in a mount namespace that hides the system's zones.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs permission to create mount namespaces"]
fn utc_needs_no_tzdata() {
    const HIDDEN: &str = "HAULOUT_TEST_ZONES_ARE_HIDDEN";
    if std::env::var_os(HIDDEN).is_some() {
        assert!(Schedule::cron("0 3 * * *", "UTC").is_ok());
        assert!(refusal("0 3 * * *", "Europe/Berlin").contains("install the package tzdata"));
        return;
    }
    let script = r#"mount -t tmpfs none /usr/share/zoneinfo && exec "$0" --ignored utc_needs_no_tzdata"#;
    let mut command = std::process::Command::new("unshare");
    command.args(["-rm", "sh", "-c", script]).arg(std::env::current_exe().unwrap());
    let output = command.env(HIDDEN, "1").env_remove("TZDIR").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
}
