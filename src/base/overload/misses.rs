//! Tracks which timeouts a queue misses, and for how long it has. A request is *missed* if it expires or is refused.
//!
//! That impatient callers give up says nothing about patient ones. So a request is refused only on the evidence of requests that had about
//! as much time as it has, or more.

use std::time::Duration;

use crate::base::time::Time;

/// Misses are persistent after their own timeout, but at the latest after this time. Patient callers would otherwise keep the queue long
/// for minutes, and all other callers would time out behind them.
const PERSISTENT_AFTER_MAX: Duration = Duration::from_secs(5);

/// What the misses so far show about requests with some timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    Never,
    /// Some have expired. That also happens behind a batch, after which the queue catches up by itself.
    Briefly,
    /// They have been missed for a whole timeout or for [`PERSISTENT_AFTER_MAX`], without the queue running empty.
    Persistently,
}

#[derive(Debug, Default)]
pub(super) struct Misses {
    /// The longest timeout of the requests that were missed lately.
    timeout: Duration,
    /// When a request with about that timeout was first missed since the queue was empty, and when one was last missed.
    first: Option<Time>,
    last: Time,
    /// The longest timeout that is missed persistently. An empty queue does not reset it, because refusals may have emptied the queue.
    persistent_timeout: Duration,
}

impl Misses {
    pub(super) fn of(&self, timeout: Duration) -> Missed {
        if is_longer(timeout, self.timeout) {
            Missed::Never
        } else if is_longer(timeout, self.persistent_timeout) {
            Missed::Briefly
        } else {
            Missed::Persistently
        }
    }

    pub(super) fn are_persistent(&self) -> bool {
        !self.persistent_timeout.is_zero()
    }

    /// Records a miss. The earlier ones are forgotten if their timeout has not been missed for `remembered_for`.
    pub(super) fn note(&mut self, now: Time, timeout: Duration, remembered_for: Duration) {
        let is_outdated = now.since(self.last) >= remembered_for;
        if is_outdated || is_longer(timeout, self.timeout) {
            self.timeout = timeout;
            self.first = None;
            self.persistent_timeout = self.persistent_timeout.min(timeout);
        }
        if is_longer(self.timeout, timeout) {
            return;
        }
        self.last = now;
        let first = *self.first.get_or_insert(now);
        if now.since(first) >= self.timeout.min(PERSISTENT_AFTER_MAX) {
            self.persistent_timeout = self.timeout;
        }
    }

    pub(super) fn note_empty(&mut self) {
        self.first = None;
    }
}

/// Whether a timeout is clearly longer than another. Equal ones differ a little, because requests spend a part of them on their way.
fn is_longer(timeout: Duration, other: Duration) -> bool {
    timeout > other + other / 8
}
