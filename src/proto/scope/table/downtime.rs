//! The downtime of each child, and an index that gives the longest ongoing one without a walk over the table.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::Time;

/// The start of a child's ongoing downtime, if any. Only [`Downtimes`] begins and ends it.
#[derive(Debug, Default)]
#[must_use = "a downtime is counted until it is ended"]
pub(crate) struct Downtime(Option<Time>);

impl Downtime {
    /// Returns when it began.
    pub(crate) fn since(&self) -> Option<Time> {
        self.0
    }
}

/// The number of ongoing downtimes, by start time.
#[derive(Debug, Default)]
pub(crate) struct Downtimes(OrdMap<Time, usize>);

impl Downtimes {
    /// Begins a downtime, unless it is ongoing.
    pub(crate) fn begin(&mut self, downtime: &mut Downtime, now: Time) {
        if downtime.0.is_none() {
            downtime.0 = Some(now);
            *self.0.entry(now).or_default() += 1;
        }
    }

    /// Ends a downtime, and returns its duration.
    pub(crate) fn end(&mut self, downtime: &mut Downtime, now: Time) -> Duration {
        let Some(since) = downtime.0.take() else { return Duration::ZERO };
        if let Some(count) = self.0.get_mut(&since) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&since);
            }
        }
        now.since(since)
    }

    /// Returns when the longest ongoing downtime began.
    pub(crate) fn longest_since(&self) -> Option<Time> {
        self.0.first_key_value().map(|(since, _)| *since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the longest downtime is known whichever ends first, and an ongoing one is not restarted.
    #[test]
    fn the_longest_ongoing_downtime_is_known() {
        let at = |secs| Time::ZERO + Duration::from_secs(secs);
        let mut downtimes = Downtimes::default();
        let mut all = [Downtime::default(), Downtime::default(), Downtime::default()];
        for (downtime, secs) in all.iter_mut().zip([1, 1, 3]) {
            downtimes.begin(downtime, at(secs));
            downtimes.begin(downtime, at(secs + 1));
        }
        assert_eq!(downtimes.longest_since(), Some(at(1)));
        assert_eq!(downtimes.end(&mut all[0], at(9)), Duration::from_secs(8));
        assert_eq!(downtimes.end(&mut all[0], at(9)), Duration::ZERO);
        assert_eq!(downtimes.longest_since(), Some(at(1)));
        let _ = downtimes.end(&mut all[1], at(9));
        assert_eq!(downtimes.longest_since(), Some(at(3)));
        let _ = downtimes.end(&mut all[2], at(9));
        assert_eq!(downtimes.longest_since(), None);
    }
}
