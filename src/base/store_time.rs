//! The times of a store, which are microseconds since 1970.

use std::time::{Duration, SystemTime};

/// The latest time: the last second of the year 9999.
pub const TIME_MAX: u64 = 253_402_300_799_000_000;

/// Converts a duration to the unit of the store's clock.
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(TIME_MAX).min(TIME_MAX)
}

/// Converts a due time to that of the store. It rounds up, so that nothing is early.
pub fn from_system_time(time: SystemTime) -> u64 {
    let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    micros(since_epoch.saturating_add(Duration::from_nanos(999)))
}

/// Returns the second since 1970 in which a time lies.
pub fn second_of(time: u64) -> u64 {
    time.min(TIME_MAX) / 1_000_000
}

/// Reverses [`from_system_time`].
pub fn to_system_time(time: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_micros(time.min(TIME_MAX))
}
