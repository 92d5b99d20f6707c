//! Measures what each type of request costs. Refusing a cheap one would fail its caller, and free no time for the others.

use std::time::Duration;

use crate::base::time::Time;

/// Callers choose the names, so their number is bounded. Further types count as costly.
const TYPES_MAX: usize = 32;
/// A type is cheap if its requests take less than this fraction of the mean. All cheap ones together thus take less than that of the time.
const CHEAP_DIVISOR: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Costs {
    types: Vec<RequestType>,
    /// The position of the type that has had the latest turn.
    latest: Option<usize>,
    latest_turn: Time,
}

#[derive(Debug)]
struct RequestType {
    name: Box<[u8]>,
    /// The mean time from its turn to the next. `None` until a request has waited behind one.
    cost: Option<Duration>,
}

impl Costs {
    /// Records how long the latest request has taken.
    fn note_cost(&mut self, took: Duration) {
        let Some(latest) = self.latest else { return };
        let cost = self.types[latest].cost.get_or_insert(took);
        *cost = (*cost * 15 + took) / 16;
    }

    /// Records the turn of a request that came at `since`.
    pub(super) fn note_turn(&mut self, now: Time, name: &[u8], since: Time) {
        // A child with an empty inbox turns to other work, such as its tasks. That time is no cost of its latest request.
        if since <= self.latest_turn {
            self.note_cost(now.since(self.latest_turn));
        }
        self.latest_turn = now;
        self.latest = self.position(name);
        if self.latest.is_none() && self.types.len() < TYPES_MAX {
            self.latest = Some(self.types.len());
            self.types.push(RequestType { name: name.into(), cost: None });
        }
    }

    /// A type that has not been measured yet is not costly, so that it gets a turn.
    pub(super) fn is_costly(&self, name: &[u8], mean: Duration) -> bool {
        match self.position(name) {
            Some(at) => self.types[at].cost.is_some_and(|cost| cost >= mean / CHEAP_DIVISOR),
            None => self.types.len() == TYPES_MAX,
        }
    }

    fn position(&self, name: &[u8]) -> Option<usize> {
        self.types.iter().position(|known| *known.name == *name)
    }
}
