//! The time that a request may spend in a queue.

use std::time::Duration;

use crate::base::time::Time;

/// Callers withdraw a request this long before its timeout, or a tenth of the timeout if that is less.
const WITHDRAWN_BEFORE: Duration = Duration::from_millis(100);
/// A caller that cancels the oldest request of a queue after this long has given up waiting, although it has not declared so short a timeout.
const GIVEN_UP_AFTER: Duration = Duration::from_millis(400);

/// From when until when a request may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stay {
    pub(crate) since: Time,
    pub(crate) until: Time,
}

impl Stay {
    pub(super) fn timeout(self) -> Duration {
        self.until.since(self.since)
    }

    /// Returns when its caller withdraws it.
    pub(crate) fn withdrawn_at(self) -> Time {
        self.until - WITHDRAWN_BEFORE.min(self.timeout() / 10)
    }

    /// Whether a request that is withdrawn now has run out of time. Otherwise its caller has cancelled it.
    pub(crate) fn has_expired(self, now: Time) -> bool {
        self.until.since(now) <= (self.timeout() / 4).max(WITHDRAWN_BEFORE)
    }

    /// Whether a request that is cancelled now was probably ended by a timeout of the caller's own. `next` is the oldest that is left.
    pub(crate) fn is_given_up(self, now: Time, next: Option<Stay>) -> bool {
        now.since(self.since) >= GIVEN_UP_AFTER && next.is_some_and(|next| next.since >= self.since)
    }
}
