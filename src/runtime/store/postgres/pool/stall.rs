//! What the pool knows of a time in which nothing is committed.
//!
//! A primary whose synchronous standby has been promoted still answers, and its connections stay open, so nothing but a new login leads
//! away from it. A primary that is slow or has lost its standby looks the same, and must not be left for a copy.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::StoreError;

/// A node commits a renewal at least once a second.
const STALLED_AFTER: Duration = Duration::from_millis(1_500);

/// A server that has committed nothing for this long is more than slow, whatever the cause.
const HOPELESS_AFTER: Duration = Duration::from_secs(10);

/// The interval of the pings and of the logins in a stall.
const INTERVAL: Duration = Duration::from_secs(1);

/// A check that has found commits waiting for a standby explains timeouts for this long.
const STANDBY_KNOWN_FOR: Duration = Duration::from_secs(5);

/// A server whose connections are open is taken for dead after this much silence.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// The time since a session was last opened or renewed, and what the pool has tried and learnt in it.
pub(super) struct Stall {
    began: Instant,
    /// Whether a request of a session has failed.
    has_failed: bool,
    /// When the server first and last answered such a request with an error that is not a timeout.
    rejected_at: Option<(Instant, Instant)>,
    ping_at: Instant,
    search_at: Instant,
    /// When the server last answered a check. A search may have closed that connection since.
    checked_at: Option<Instant>,
    lacks_standby_until: Instant,
}

impl Stall {
    pub(super) fn new(now: Instant) -> Stall {
        Stall {
            began: now,
            has_failed: false,
            rejected_at: None,
            ping_at: now,
            search_at: now,
            checked_at: None,
            lacks_standby_until: now,
        }
    }

    pub(super) fn has_lasted(&self, now: Instant) -> bool {
        now >= self.began + STALLED_AFTER
    }

    pub(super) fn note_failure(&mut self, error: &StoreError, now: Instant) {
        self.has_failed = true;
        if matches!(error, StoreError::DiskFull(_) | StoreError::Corrupt(_) | StoreError::Database(_)) {
            let first = self.rejected_at.map_or(now, |(first, _)| first);
            self.rejected_at = Some((first, now));
        }
    }

    /// For how long the server has rejected the requests of sessions. Waiting for a lock or a standby does not count.
    pub(super) fn failing_for(&self) -> Duration {
        self.rejected_at.map_or(Duration::ZERO, |(first, last)| last - first)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(super) fn is_ping_due(&self, now: Instant) -> bool {
        now >= self.ping_at
    }

    pub(super) fn note_ping(&mut self, now: Instant) {
        self.ping_at = now + INTERVAL;
    }

    pub(super) fn is_search_due(&self, now: Instant) -> bool {
        now >= self.search_at
    }

    pub(super) fn note_search(&mut self, now: Instant) {
        self.search_at = now + INTERVAL;
    }

    /// Notes that the server has answered a ping or an inspection.
    pub(super) fn note_check(&mut self, lacks_standby: bool, now: Instant) {
        // The last search may have ended at this server, because it was not yet known to be stuck. So search again at once.
        if lacks_standby && !self.lacks_standby(now) {
            self.search_at = now;
        }
        self.checked_at = Some(now);
        self.lacks_standby_until = if lacks_standby { now + STANDBY_KNOWN_FOR } else { now };
    }

    pub(super) fn lacks_standby(&self, now: Instant) -> bool {
        now < self.lacks_standby_until
    }

    pub(super) fn cannot_commit(&self, now: Instant) -> bool {
        self.lacks_standby(now) || now >= self.began + HOPELESS_AFTER
    }

    /// Returns when the server last answered, or `None` if it is taken for dead. `heard_at` is the last byte on its open connections.
    pub(super) fn last_answer(&self, heard_at: Instant, now: Instant) -> Option<Instant> {
        let last = self.checked_at.map_or(heard_at, |checked_at| checked_at.max(heard_at));
        (now < last + SILENCE_MAX).then_some(last)
    }
}
