//! Rate limiting for repeated reports, so that a flood of packets can't fill a node's log or event queue.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::base::time::Time;

/// Tracks when each cause was last reported.
#[derive(Debug)]
pub(crate) struct LogThrottle<C> {
    /// How often a recurring cause is reported.
    interval: Duration,
    /// The most causes that are tracked. Further causes are not reported.
    causes_max: usize,
    /// For each cause, the time of its last report and the number of occurrences since.
    reported: OrdMap<C, (Time, u64)>,
}

impl<C: Ord> LogThrottle<C> {
    pub(crate) fn new(interval: Duration, causes_max: usize) -> Self {
        LogThrottle { interval, causes_max, reported: OrdMap::new() }
    }

    /// Records an occurrence. If a report is due, returns the number of occurrences since the last report, including this one.
    pub(crate) fn note(&mut self, now: Time, cause: C) -> Option<u64> {
        if let Some((last, count)) = self.reported.get_mut(&cause) {
            *count += 1;
            if now.since(*last) < self.interval {
                return None;
            }
            *last = now;
            return Some(std::mem::take(count));
        }

        if self.reported.len() >= self.causes_max {
            self.reported.retain(|_, (last, _)| now.since(*last) < self.interval);
        }
        if self.reported.len() >= self.causes_max {
            return None;
        }
        self.reported.insert(cause, (now, 0));
        Some(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Time {
        Time::ZERO + Duration::from_secs(secs)
    }

    /// Goal: each cause is reported at once, and then once per interval with a count. Method: one cause occurs a thousand times within a
    /// minute, another once.
    #[test]
    fn each_cause_is_reported_at_once_and_then_once_per_interval() {
        let mut throttle = LogThrottle::new(Duration::from_mins(1), 9);
        assert_eq!(throttle.note(at(0), "forged"), Some(1));
        for _ in 0..1_000 {
            assert_eq!(throttle.note(at(59), "forged"), None);
        }
        assert_eq!(throttle.note(at(59), "corrupt"), Some(1));
        assert_eq!(throttle.note(at(60), "forged"), Some(1_001));
        assert_eq!(throttle.note(at(61), "forged"), None);
    }

    /// Goal: arbitrary causes can't exhaust memory, and old ones expire. Method: twice as many causes as the limit, within an interval and
    /// after it.
    #[test]
    fn causes_are_bounded() {
        const MAX: u64 = 256;
        let mut throttle = LogThrottle::new(Duration::from_hours(1), MAX as usize);
        for cause in 0..2 * MAX {
            assert_eq!(throttle.note(at(0), cause).is_some(), cause < MAX);
        }
        assert!((0..2 * MAX).all(|cause| throttle.note(at(3_599), cause).is_none()));
        assert!(throttle.note(at(3_600), 0).is_some() && throttle.note(at(3_600), MAX).is_some());
    }
}
