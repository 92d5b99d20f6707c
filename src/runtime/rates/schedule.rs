//! When the permits of a rate are due, and what a keeper hands over to the next.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::limit::{RateLimit, TIME_MAX};
use crate::proto::Time;

/// How long before its time a permit is granted, at most. It has to cover a round trip, or a single node could not use the whole rate.
pub(super) const AHEAD_MAX: Duration = Duration::from_millis(100);

/// When permits are due.
pub(super) struct Schedule {
    pub(super) limit: RateLimit,
    /// The last permit was due `last_age` before this time, which may be before this node's clock began. Within a burst, it was due before
    /// it was granted.
    last: Time,
    last_age: Duration,
    /// No permit is due before this time, and so none collects for a burst.
    pub(super) held_until: Time,
}

/// The state that a keeper hands over.
#[derive(Serialize, Deserialize)]
pub(super) struct Handover {
    causes: Causes,
}

/// What a wait consists of, so that the next keeper can apply another limit, or end the hold. The fields are those of [`Schedule`], as
/// times from the handover.
#[derive(Default, Serialize, Deserialize)]
struct Causes {
    last: Duration,
    last_age: Duration,
    hold: Duration,
}

impl Schedule {
    /// Returns the schedule of a keeper whose predecessor has left this, or nothing.
    pub(super) fn new(limit: RateLimit, now: Time, handover: Option<Handover>) -> Self {
        let causes = match handover {
            Some(handover) => handover.causes,
            // A predecessor may have granted permits just before it crashed.
            None => Causes { last: AHEAD_MAX, ..Causes::default() },
        };
        Schedule {
            limit,
            last: now + causes.last.min(TIME_MAX),
            last_age: causes.last_age,
            held_until: now + causes.hold.min(TIME_MAX),
        }
    }

    pub(super) fn handover(&self, now: Time) -> Handover {
        let causes = Causes {
            last: self.last.since(now),
            last_age: self.last_age.saturating_add(now.since(self.last)),
            hold: self.held_until.since(now),
        };
        Handover { causes }
    }

    /// Returns when the next permit is due. It is in the past if permits have collected.
    pub(super) fn next(&self, now: Time) -> Time {
        let oldest = earlier(now, self.limit.collected_for());
        let after_last = earlier(self.last + self.limit.interval, self.last_age);
        after_last.max(oldest).max(self.held_until)
    }

    /// Takes up to `count` permits that are due within [`AHEAD_MAX`], and returns their delays.
    pub(super) fn take(&mut self, now: Time, count: usize) -> Vec<u32> {
        let mut delays = Vec::new();
        while delays.len() < count && self.next(now) <= now + AHEAD_MAX {
            self.last = self.next(now);
            self.last_age = Duration::ZERO;
            delays.push(self.last.since(now).as_micros() as u32);
        }
        delays
    }

    pub(super) fn hold(&mut self, now: Time, time: Duration) {
        if !time.is_zero() {
            self.held_until = self.held_until.max(now + time.min(TIME_MAX));
        }
    }

    /// Ends the hold. The interval after the last permit still applies.
    pub(super) fn end_hold(&mut self, now: Time) {
        self.held_until = self.held_until.min(now);
    }
}

/// Subtracts from a time, down to the beginning of the clock.
fn earlier(time: Time, by: Duration) -> Time {
    Time::ZERO + time.since(Time::ZERO).saturating_sub(by)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn a_burst_starts_empty_fills_at_the_rate_and_is_emptied_by_a_hold() {
        let limit = RateLimit::new(10, Duration::from_secs(1)).burst(3);
        let mut schedule = Schedule::new(limit, at(5_000), None);
        assert_eq!(schedule.next(at(5_000)), at(5_200));
        assert_eq!(schedule.take(at(9_000), 10), [0, 0, 0, 100_000]);
        schedule.hold(at(9_000), Duration::from_secs(2));
        assert_eq!(schedule.take(at(10_950), 10), [50_000]);
    }
}
