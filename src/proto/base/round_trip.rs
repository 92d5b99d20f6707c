//! How long members take to answer, and from that how soon they are asked again.

use std::time::Duration;

use crate::proto::Time;

/// What a question and its answer are taken to need before one was measured.
const GUESS: Duration = Duration::from_millis(2);
/// The shortest time after which a question is repeated: below it, a busy receiver would only be asked twice.
const RETRY_MIN: Duration = Duration::from_millis(10);
/// The longest where answers come sooner: if four of ten datagrams are lost, a dozen attempts fit into the life of a permission.
const RETRY_MAX: Duration = Duration::from_millis(100);
/// No link is slower. What takes longer has waited for a processor.
const LINK_MAX: Duration = Duration::from_millis(400);
/// So long after the last answer that says nothing any more. Only starts are measured, and the next one may be days away.
const LOAD_LASTS: Duration = Duration::from_secs(30);

/// The smoothed time from an Ask to its answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundTrip {
    mean: Duration,
    measured: Time,
}

impl Default for RoundTrip {
    fn default() -> Self {
        RoundTrip { mean: GUESS, measured: Time::ZERO }
    }
}

impl RoundTrip {
    /// What is to be expected now.
    pub(crate) fn at(self, now: Time) -> Duration {
        if self.mean > LINK_MAX && now.since(self.measured) >= LOAD_LASTS { LINK_MAX } else { self.mean }
    }

    /// The answer to a question has come that was sent then.
    pub(crate) fn note(&mut self, now: Time, sent: Time) {
        *self = RoundTrip { mean: (self.at(now) * 7 + now.since(sent)) / 8, measured: now };
    }

    /// How long to wait for an answer after the `attempt`th question, which takes `asking` to leave.
    pub(crate) fn retry(self, now: Time, attempt: u32, asking: Duration) -> Duration {
        let mean = self.at(now);
        let first = (mean * 4).max(RETRY_MIN) + asking;
        first.saturating_mul(1 << attempt.saturating_sub(1).min(8)).min((mean * 3 / 2).max(RETRY_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: an overload does not make lost datagrams costly for ever, and a slow link stays known. Method: many
    /// answers that take the same time; the wait right after them, and an hour later.
    #[test]
    fn an_overload_is_forgotten_and_a_slow_link_is_not() {
        let waits = |millis| {
            let (mut trip, now) = (RoundTrip::default(), Time::ZERO + Duration::from_millis(millis));
            (0..200).for_each(|_| trip.note(now, Time::ZERO));
            [now, now + Duration::from_secs(3_600)]
                .map(|at| trip.retry(at, 1, Duration::ZERO).as_micros().div_ceil(1_000))
        };
        assert_eq!(waits(1), [10, 10]);
        assert_eq!(waits(200), [300, 300]);
        assert_eq!(waits(2_000), [3_000, 600]);
        assert_eq!(waits(13_000), [19_500, 600]);
    }
}
