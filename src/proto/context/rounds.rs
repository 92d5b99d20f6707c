//! Lets the scopes of a node do their periodic work at the same moments, so that they can share a statement.

use std::time::Duration;

use super::Context;
use crate::proto::Time;

/// For each interval, the time of its latest round. Scopes use only one or two different intervals.
#[derive(Debug, Default)]
pub(super) struct Rounds(Vec<(Duration, Time)>);

impl Context {
    /// Returns the time of the next round with this interval, if a scope waits for one.
    pub(crate) fn planned_round(&self, interval: Duration) -> Option<Time> {
        let (_, time) = self.rounds.0.iter().find(|(other, _)| *other == interval)?;
        (*time > self.now()).then_some(*time)
    }

    /// Returns the time of the next round with this interval. The first scope that asks plans the round, for an interval from now.
    pub(crate) fn join_round(&mut self, interval: Duration) -> Time {
        if let Some(time) = self.planned_round(interval) {
            return time;
        }
        let now = self.now();
        self.rounds.0.retain(|(_, time)| *time > now);
        self.rounds.0.push((interval, now + interval));
        now + interval
    }
}
