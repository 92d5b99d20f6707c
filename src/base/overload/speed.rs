//! Measures how fast a queue is served.

use std::time::Duration;

use crate::base::time::Time;

/// The pace is the mean over about this time, and over at least this many requests.
const PACE_WINDOW: Duration = Duration::from_secs(1);
const PACE_REQUESTS_MIN: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Speed {
    /// When a request last had its turn.
    served: Option<Time>,
    /// The time that the latest requests have taken together, and their number.
    busy: Duration,
    busy_with: u32,
    /// The mean time from a request's turn to its reply.
    latency: Duration,
    /// The mean difference between that and a single request's time.
    deviation: Duration,
    /// When the latest request that has a reply had its turn.
    answered: Time,
}

impl Speed {
    pub(super) fn last_served(&self) -> Option<Time> {
        self.served
    }

    /// Returns the time from one request's turn to the next.
    pub(super) fn pace(&self) -> Duration {
        self.busy / self.busy_with.max(1)
    }

    /// Returns a time within which nearly every request has its reply, counted from its turn.
    pub(super) fn reply_time(&self) -> Duration {
        self.latency + self.latency / 8 + self.deviation * 2
    }

    /// Records the turn of a request. Only if it has waited for that has the queue been busy since the previous turn.
    pub(super) fn note_served(&mut self, now: Time, has_waited: bool) {
        let Some(previous) = self.served.replace(now) else { return };
        if !has_waited {
            return;
        }
        if self.busy >= PACE_WINDOW && self.busy_with >= PACE_REQUESTS_MIN {
            self.busy /= 2;
            self.busy_with /= 2;
        }
        self.busy += now.since(previous);
        self.busy_with = self.busy_with.saturating_add(1);
    }

    /// Records the reply to a request that had its turn at `served`.
    pub(super) fn note_reply(&mut self, now: Time, served: Time) {
        // A reply that later ones have overtaken, such as that to a long poll, says nothing about the next request.
        if served < self.answered {
            return;
        }
        self.answered = served;
        let latency = now.since(served);
        if self.latency.is_zero() {
            self.latency = latency;
        }
        self.deviation = (self.deviation * 7 + self.latency.abs_diff(latency)) / 8;
        self.latency = (self.latency * 3 + latency) / 4;
    }
}
