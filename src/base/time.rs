//! The time of the state machine: nanoseconds since an origin that the caller chose. Nothing here reads a clock.

use std::ops::{Add, Sub};
use std::time::Duration;

/// A point on the caller's clock.
///
/// The clock must be monotonic and should include suspension (`CLOCK_BOOTTIME`), so that a node knows how long its machine slept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    /// The origin of the caller's clock.
    pub const ZERO: Time = Time(0);

    /// Creates the time that is `nanos` nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Time(nanos)
    }

    /// Returns the nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub const fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// When something happened, which may be before the origin of this node's clock: another node has reported it with its age.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Past {
    noted: Time,
    before: Duration,
}

impl Past {
    pub(crate) fn at(now: Time) -> Self {
        Past::ago(now, Duration::ZERO)
    }

    pub(crate) fn ago(now: Time, age: Duration) -> Self {
        Past { noted: now, before: age }
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        now.since(self.noted).saturating_add(self.before)
    }

    /// Returns when it has this age, or a time that has passed if it had that age when it was reported.
    pub(crate) fn after(self, age: Duration) -> Time {
        self.noted + age.saturating_sub(self.before)
    }
}

impl Add<Duration> for Time {
    type Output = Time;

    fn add(self, rhs: Duration) -> Time {
        let nanos = u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX);
        Time(self.0.saturating_add(nanos))
    }
}

impl Sub<Duration> for Time {
    type Output = Time;

    fn sub(self, rhs: Duration) -> Time {
        let nanos = u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX);
        Time(self.0.saturating_sub(nanos))
    }
}
