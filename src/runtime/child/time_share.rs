//! Shares the time of a run between requests, whose callers wait, and background work, such as durable messages and the results of tasks.
//!
//! If they alternated one by one, a backlog of slow background work would limit even the cheapest requests to its own pace, and the other
//! way round. So each side has a *turn* whose length follows from the turn before it. A turn has at least one item, and ends early if its
//! side has nothing left.
//!
//! After a turn of background work, the waiting requests get as much time as that turn has taken. After a turn of requests, the background
//! work gets an eighth of their time, and at most 0.1 s. That cap takes effect when a request takes more than 0.8 s. From there on, the
//! slowdown of a backlog has no bound. For example, requests of 5 s alternate with two handlers of 50 ms each, which makes the backlog 51
//! times slower.
//!
//! The inbox divides the time between calls and durable messages. An actor applies the same rule once more, between its inbox and the
//! handlers of its tasks.

use std::time::Duration;

use crate::proto::Time;

/// Background work gets this fraction of the time that requests have just had. With an equal share, a backlog would halve the capacity for
/// requests, and only those can time out.
const BACKGROUND_DIVISOR: u32 = 8;
/// The most time that background work gains from one turn of requests. Behind a slow request, the others have waited long already.
const BACKGROUND_TURN_MAX: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Side {
    #[default]
    Requests,
    Background,
}

/// The current turn. Background work is due first.
#[derive(Debug, Default)]
pub(crate) struct TimeShare {
    side: Side,
    length: Duration,
    used: Duration,
    /// When the item that is being handled was taken.
    taken: Option<Time>,
}

impl TimeShare {
    /// Records that the run is ready for another item. The time until it takes one counts for neither side.
    pub(crate) fn note_ready(&mut self, now: Time) {
        if let Some(taken) = self.taken.take() {
            self.used += now.since(taken);
        }
    }

    /// Returns the side that goes next if both have an item.
    pub(crate) fn due(&self) -> Side {
        match self.side {
            side if self.used < self.length => side,
            Side::Requests => Side::Background,
            Side::Background => Side::Requests,
        }
    }

    pub(crate) fn note_taken(&mut self, now: Time, side: Side) {
        self.taken = Some(now);
        if side == self.side && self.used < self.length {
            return;
        }
        self.length = match (self.side, side) {
            (Side::Background, Side::Requests) => self.used,
            (Side::Requests, Side::Background) => BACKGROUND_TURN_MAX.min(self.used / BACKGROUND_DIVISOR),
            // The other side was due and had nothing, so it is due again after this item.
            (Side::Requests, Side::Requests) | (Side::Background, Side::Background) => Duration::ZERO,
        };
        self.side = side;
        self.used = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: cheap items are not held to the pace of costly ones. Method: both sides always have an item, with these costs in milliseconds.
    #[test]
    fn each_turn_follows_from_the_one_before() {
        let rows = [
            (10, 10, "brbrbrbrbr"),
            (0, 0, "brbrbrbrbr"),
            (25, 100, "brrrrbrrrr"),
            (240, 10, "brbbbrbbbr"),
            (9_000, 50, "brbbrbbrbb"),
        ];
        for (request_cost, background_cost, expected) in rows {
            let mut share = TimeShare::default();
            let mut now = Time::ZERO;
            let mut order = String::new();
            while order.len() < expected.len() {
                let side = share.due();
                let (letter, cost) = if side == Side::Requests { ('r', request_cost) } else { ('b', background_cost) };
                order.push(letter);
                share.note_taken(now, side);
                now = now + Duration::from_millis(cost);
                share.note_ready(now);
            }
            assert_eq!(order, expected);
        }
    }
}
