//! Turns many warnings with the same message into a few examples and one line with the count of the rest.

use std::time::Duration;

/// How many warnings of a burst are written.
const WRITTEN_MAX: u64 = 5;
/// A burst is summed up after a pause this long, or when it has lasted `LENGTH_MAX`.
const PAUSE: Duration = Duration::from_secs(1);
const LENGTH_MAX: Duration = Duration::from_secs(10);

struct Burst {
    message: &'static str,
    count: u64,
    /// The times of the first and the last warning. Code that logs has no clock, so [`Repeats::take_ended`] fills them in.
    first: Option<Duration>,
    last: Option<Duration>,
}

impl Burst {
    fn end(&self) -> Option<Duration> {
        let latest = self.first? + LENGTH_MAX;
        Some(if self.count > WRITTEN_MAX { latest.min(self.last? + PAUSE) } else { latest })
    }
}

/// The current bursts of a node, at most one for each message in the code. Times count from the start of the node.
#[derive(Default)]
pub(crate) struct Repeats(Vec<Burst>);

impl Repeats {
    /// Counts a warning, and returns whether it is written.
    pub(crate) fn admit(&mut self, message: &'static str) -> bool {
        let Some(burst) = self.0.iter_mut().find(|burst| burst.message == message) else {
            self.0.push(Burst { message, count: 1, first: None, last: None });
            return true;
        };
        burst.count += 1;
        burst.last = None;
        burst.count <= WRITTEN_MAX
    }

    /// Returns when the next summary is due.
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        self.0.iter().filter(|burst| burst.count > WRITTEN_MAX).filter_map(Burst::end).min()
    }

    /// Forgets the bursts that have ended by `now`, or all. Returns the messages that were left out, and how often.
    pub(crate) fn take_ended(&mut self, now: Option<Duration>) -> Vec<(&'static str, u64)> {
        for burst in &mut self.0 {
            burst.first = burst.first.or(now);
            burst.last = burst.last.or(now);
        }
        let ended = self.0.extract_if(.., |burst| now.is_none() || burst.end() <= now);
        ended
            .filter(|burst| burst.count > WRITTEN_MAX)
            .map(|burst| (burst.message, burst.count - WRITTEN_MAX))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_summed_up_after_a_pause_and_hides_no_other_warning() {
        let mut repeats = Repeats::default();
        assert_eq!(((0..100).filter(|_| repeats.admit("many")).count(), repeats.admit("other")), (5, true));
        assert_eq!((repeats.take_ended(Some(Duration::ZERO)), repeats.poll_timeout()), (vec![], Some(PAUSE)));
        assert_eq!((repeats.take_ended(Some(PAUSE)), repeats.poll_timeout()), (vec![("many", 95)], None));
        assert!(repeats.admit("many"));
    }

    #[test]
    fn a_flood_is_summed_up_every_ten_seconds_and_at_the_exit() {
        let mut repeats = Repeats::default();
        let mut summaries = Vec::new();
        for tenths in 0..150 {
            repeats.admit("many");
            summaries.extend(repeats.take_ended(Some(PAUSE / 10 * tenths)));
        }
        assert_eq!((summaries, repeats.take_ended(None)), (vec![("many", 96)], vec![("many", 44)]));
    }
}
