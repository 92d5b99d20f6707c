//! The totals of a node for each minute of the last hour. It needs no timer, because even an idle node wakes often enough.

use std::time::{Duration, SystemTime};

use super::histogram::Durations;
use crate::admin::Minute;
use crate::base::sort::sort_by;
use crate::proto::{Stats, Time};

const MINUTE: Duration = Duration::from_mins(1);
/// An hour, and the minute that has begun.
const MINUTES_MAX: usize = 61;

/// Calls, errors, nanoseconds of calls, starts and saves since the node has started.
type Totals = [u64; 5];

pub(crate) struct ActivityLog {
    wall_at_zero: SystemTime,
    minutes: Vec<Minute>,
    totals: Totals,
    /// When the totals were read, and when that minute ends.
    read: Time,
    due: Time,
}

impl ActivityLog {
    pub(crate) fn new(wall_at_zero: SystemTime) -> Self {
        ActivityLog { wall_at_zero, minutes: Vec::new(), totals: Totals::default(), read: Time::ZERO, due: Time::ZERO }
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.due <= now
    }

    /// Returns the beginning of the minute of a time, and how much of it has passed.
    fn minute_of(&self, time: Time) -> (SystemTime, Duration) {
        let wall =
            (self.wall_at_zero + time.since(Time::ZERO)).duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let begin = Duration::from_secs(wall.as_secs() / 60 * 60);
        (SystemTime::UNIX_EPOCH + begin, wall - begin)
    }

    /// Adds what has been counted since the last reading to the minute of that reading.
    pub(crate) fn record(&mut self, now: Time, stats: &Stats, durations: &Durations) {
        let errors = stats.calls_undelivered + stats.calls_in_doubt + stats.client_calls_failed;
        let calls = stats.calls_succeeded + stats.client_calls_succeeded + errors;
        let totals = [
            calls,
            errors,
            durations.sum_nanos().wrapping_add(stats.client_call_nanos),
            stats.starts,
            stats.states_saved,
        ];

        let [calls, errors, nanos, starts, saves] = std::array::from_fn(|at| totals[at].wrapping_sub(self.totals[at]));
        let (at, _) = self.minute_of(self.read);
        let call_time = Duration::from_nanos(nanos);
        merge(&mut self.minutes, &[Minute { at, calls, errors, call_time, starts, saves }]);

        let (_, passed) = self.minute_of(now);
        self.totals = totals;
        self.read = now;
        self.due = now + (MINUTE - passed);
    }

    /// Adds the minutes of a leaving node, except those that a wrong clock has put into the future.
    pub(crate) fn inherit(&mut self, mut minutes: Vec<Minute>) {
        let (latest, _) = self.minute_of(self.due);
        minutes.retain(|minute| minute.at <= latest);
        merge(&mut self.minutes, &minutes);
    }

    pub(crate) fn minutes(&self) -> Vec<Minute> {
        self.minutes.clone()
    }

    /// Removes the minutes, so that they are not counted both here and on the node that inherits them.
    pub(crate) fn take(&mut self) -> Vec<Minute> {
        std::mem::take(&mut self.minutes)
    }
}

/// Adds minutes to a list, and keeps the latest.
pub(crate) fn merge(minutes: &mut Vec<Minute>, others: &[Minute]) {
    minutes.extend(others.iter().take(MINUTES_MAX));
    sort_by(minutes, |a, b| a.at.cmp(&b.at));
    minutes.dedup_by(|next, sum| {
        if next.at != sum.at {
            return false;
        }
        sum.calls = sum.calls.saturating_add(next.calls);
        sum.errors = sum.errors.saturating_add(next.errors);
        sum.starts = sum.starts.saturating_add(next.starts);
        sum.saves = sum.saves.saturating_add(next.saves);
        sum.call_time = sum.call_time.saturating_add(next.call_time);
        true
    });
    minutes.drain(..minutes.len().saturating_sub(MINUTES_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_follow_the_wall_clock_and_cover_an_hour() {
        let mut log = ActivityLog::new(SystemTime::UNIX_EPOCH + Duration::from_secs(45));
        for starts in 0..7_200 {
            let now = Time::ZERO + Duration::from_secs(starts);
            if log.is_due(now) {
                log.record(now, &Stats { starts, ..Stats::default() }, &Durations::default());
            }
        }
        let expected = (59..120).map(|minute| (SystemTime::UNIX_EPOCH + MINUTE * minute, 60));
        assert_eq!(
            Vec::from_iter(log.minutes().iter().map(|minute| (minute.at, minute.starts))),
            Vec::from_iter(expected)
        );
    }
}
