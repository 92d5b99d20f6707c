//! Finds the rows whose children are stopped by one listing after another.
//!
//! The usual causes are a column such as a heartbeat among the arguments, and a query that returns only some of its rows. Each listing
//! succeeds, so nothing else would show that the children hardly get to work.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::Time;
use crate::spec::ChildId;

/// A row is reported when its child has been stopped this often, over at least this time. A person may edit a row several times at once.
const STOPS_MIN: u32 = 5;
const LASTED_MIN: Duration = Duration::from_mins(1);
/// A row is forgotten when its child has not been stopped for this long, and for this many intervals.
const CALM_MIN: Duration = Duration::from_mins(2);
const CALM_INTERVALS: u32 = 3;
/// How many rows are watched. A fault of the query concerns most rows, so a sample is enough.
const WATCHED_MAX: usize = 10_000;

/// The recent stops of one row's child.
struct Stops {
    count: u32,
    first: Time,
    last: Time,
}

impl Stops {
    fn is_excessive(&self) -> bool {
        self.count >= STOPS_MIN && self.last.since(self.first) >= LASTED_MIN
    }
}

/// The rows of one list whose children were stopped lately.
pub(super) struct Churn {
    calm_after: Duration,
    rows: OrdMap<ChildId, Stops>,
}

impl Churn {
    pub(super) fn new(interval: Duration) -> Self {
        Churn { calm_after: CALM_MIN.max(interval.saturating_mul(CALM_INTERVALS)), rows: OrdMap::new() }
    }

    /// Records a listing that has been applied, with the children that it has restarted or terminated.
    pub(super) fn note_listing(&mut self, now: Time, stopped: Vec<ChildId>) {
        self.rows.retain(|_, stops| now.since(stops.last) <= self.calm_after);
        for id in stopped {
            if let Some(stops) = self.rows.get_mut(&id) {
                stops.count = stops.count.saturating_add(1);
                stops.last = now;
            } else if self.rows.len() < WATCHED_MAX {
                self.rows.insert(id, Stops { count: 1, first: now, last: now });
            }
        }
    }

    /// Returns a child that keeps being stopped, if there is one.
    pub(super) fn example(&self) -> Option<&ChildId> {
        self.rows.iter().find(|(_, stops)| stops.is_excessive()).map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a list with an interval of 10 s is reported, if the listings at these seconds stop these rows.
    fn reported_at(stopped: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let mut churn = Churn::new(Duration::from_secs(10));
        let mut reported = Vec::new();
        for second in (0..600).step_by(10) {
            let ids = stopped(second).map(|row| ChildId::new(row.to_string()).unwrap());
            churn.note_listing(Time::ZERO + Duration::from_secs(second), Vec::from_iter(ids));
            if churn.example().is_some() {
                reported.push(second);
            }
        }
        reported
    }

    #[test]
    fn a_row_is_reported_from_its_first_minute_of_stops_until_two_minutes_after_the_last() {
        let reported = reported_at(|second| (second <= 100).then_some(1));
        assert_eq!((reported.first(), reported.last()), (Some(&60), Some(&220)));
    }

    #[test]
    fn a_few_edits_and_stops_of_ever_new_rows_are_not_reported() {
        assert_eq!(reported_at(|second| (second <= 50).then_some(1)), [0; 0]);
        assert_eq!(reported_at(|second| (second % 150 == 0).then_some(1)), [0; 0]);
        assert_eq!(reported_at(Some), [0; 0]);
    }
}
