//! Estimates the round-trip time to members, and derives the retry interval from it.

use std::time::Duration;

use crate::base::time::Time;

/// The estimate before the first measurement.
const GUESS: Duration = Duration::from_millis(2);
/// The shortest retry interval. A shorter one would only send duplicates to a busy receiver.
const RETRY_MIN: Duration = Duration::from_millis(10);
/// The longest retry interval, unless round trips are slower. A dozen attempts fit into the lifetime of a start permission, which is enough
/// at 40 % packet loss.
const RETRY_MAX: Duration = Duration::from_millis(100);
/// The longest round trip that a link can explain. Longer ones include waiting for a CPU.
const LINK_MAX: Duration = Duration::from_millis(400);
/// How long an estimate above [`LINK_MAX`] stays valid. Only starts are measured, and the next one may be days away.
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
    /// Returns the current estimate.
    pub(crate) fn at(self, now: Time) -> Duration {
        if self.mean > LINK_MAX && now.since(self.measured) >= LOAD_LASTS { LINK_MAX } else { self.mean }
    }

    /// Records the answer to a request that was sent at `sent`.
    pub(crate) fn note(&mut self, now: Time, sent: Time) {
        *self = RoundTrip { mean: (self.at(now) * 7 + now.since(sent)) / 8, measured: now };
    }

    /// Returns how long to wait for an answer to the given attempt. `asking` is the time that sending the requests takes.
    pub(crate) fn retry(self, now: Time, attempt: u32, asking: Duration) -> Duration {
        let mean = self.at(now);
        let first = (mean * 4).max(RETRY_MIN) + asking;
        let doublings = attempt.saturating_sub(1).min(8);
        let longest = (mean * 3 / 2).max(RETRY_MAX);
        first.saturating_mul(1 << doublings).min(longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the estimate recovers from an overload, but remembers a slow link. Method: many answers with the same delay, then compare the
    /// retry interval at once and an hour later.
    #[test]
    fn an_overload_is_forgotten_and_a_slow_link_is_not() {
        let waits = |millis| {
            let mut trip = RoundTrip::default();
            let now = Time::ZERO + Duration::from_millis(millis);
            for _ in 0..200 {
                trip.note(now, Time::ZERO);
            }
            [now, now + Duration::from_hours(1)].map(|at| trip.retry(at, 1, Duration::ZERO).as_micros().div_ceil(1_000))
        };
        assert_eq!(waits(1), [10, 10]);
        assert_eq!(waits(200), [300, 300]);
        assert_eq!(waits(2_000), [3_000, 600]);
        assert_eq!(waits(13_000), [19_500, 600]);
    }
}
