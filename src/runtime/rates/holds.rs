//! What one node knows of the holds of a rate, and for how long they have blocked its waiters.

use std::time::Duration;

use crate::proto::Time;

/// For how long a node reports a hold after the keeper has last named it. A crash may have ended it since.
const HEARD_FOR: Duration = Duration::from_mins(10);

/// When the holds end. The node enforces only its own. It tells a keeper that follows a crash of the others too.
#[derive(Default)]
pub(super) struct Holds {
    pub(super) own: Time,
    /// The keeper's hold, while the keeper runs on this node.
    pub(super) of_own_keeper: Time,
    /// The keeper's hold according to its last answer, and when that came.
    heard: Time,
    heard_at: Time,
    /// The first and the last time at which somebody has waited during the present hold. Waiters with a timeout come and go, so the age of
    /// the oldest would not show that they are blocked.
    blocked: Option<(Time, Time)>,
}

impl Holds {
    pub(super) fn hear(&mut self, now: Time, left: Duration) {
        self.heard = now + left;
        self.heard_at = now;
    }

    /// Returns for how much longer the rate is held.
    pub(super) fn left(&self, now: Time) -> Duration {
        let heard = if now.since(self.heard_at) <= HEARD_FOR { self.heard } else { Time::ZERO };
        self.own.max(self.of_own_keeper).max(heard).since(now)
    }

    /// Brings [`blocked_for`](Self::blocked_for) up to date.
    pub(super) fn observe(&mut self, now: Time, has_waiters: bool) {
        if self.left(now).is_zero() {
            self.blocked = None;
        } else if has_waiters {
            let first = self.blocked.map_or(now, |(first, _)| first);
            self.blocked = Some((first, now));
        }
    }

    pub(super) fn blocked_for(&self) -> Duration {
        self.blocked.map_or(Duration::ZERO, |(first, last)| last.since(first))
    }
}
