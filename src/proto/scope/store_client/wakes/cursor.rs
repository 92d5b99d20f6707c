//! Where the next poll for wake rows begins.
//!
//! A poll from the start would pass the backlog of other groups each time, and in PostgreSQL the dead rows that a long snapshot keeps. So a
//! poll begins where the last one ended (A16).
//!
//! A row can appear behind that cursor: its due time was in the past, or its commit was slow. So a *sweep* from the start follows each
//! second, or less often if it takes long. A sweep may need several polls, and ends when it has caught up with the cursor.

use std::time::Duration;

use crate::proto::Time;
use crate::proto::store::messages::{WakePosition, micros};

/// How far a cursor stays behind the store's clock, so that the next poll finds the rows that were locked or not yet committed.
const MARGIN: Duration = Duration::from_millis(250);
/// The next sweep begins after this many times the duration of the last one's polls, within these limits.
const SWEEP_PAUSE_FACTOR: u32 = 10;
const SWEEP_PAUSE_MIN: Duration = Duration::from_secs(1);
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A position among the wake rows, and the state of the sweep behind it.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// Where the next poll begins that is not part of a sweep.
    position: WakePosition,
    /// How far the sweep under way has come, and how long its polls have taken.
    sweep: Option<(WakePosition, Duration)>,
    /// When the next sweep may begin.
    sweep_at: Time,
    /// Whether the last poll was part of the sweep. Such polls alternate with the others, so that a long sweep does not delay new rows.
    is_sweeping: bool,
}

impl Cursor {
    /// Returns a second cursor at the same position.
    pub(super) fn fork(&self, now: Time) -> Cursor {
        Cursor { position: self.position.clone(), sweep_at: now + SWEEP_PAUSE_MIN, ..Cursor::default() }
    }

    /// Goes back to this time of the store's clock, if it is beyond it.
    pub(super) fn rewind(&mut self, to: u64) {
        let (time, _) = self.position;
        if to <= time {
            self.position = (to, None);
        }
    }

    /// Returns where a poll begins that is sent now.
    pub(super) fn begin(&mut self, now: Time, may_sweep: bool) -> WakePosition {
        let begins_sweep = may_sweep && self.sweep.is_none() && now >= self.sweep_at;
        if begins_sweep {
            self.sweep = Some(Default::default());
        }
        self.is_sweeping = begins_sweep || self.sweep.is_some() && !self.is_sweeping;
        match &self.sweep {
            Some((position, _)) if self.is_sweeping => position.clone(),
            _ => self.position.clone(),
        }
    }

    /// Records the answer to a poll, and returns whether due rows may be left.
    ///
    /// `up_to` is where the poll has stopped at a limit, or `None` if it has seen all rows that were due at the store's time `clock`.
    pub(super) fn end(&mut self, sent: Time, now: Time, up_to: Option<WakePosition>, clock: u64) -> bool {
        let is_cut = up_to.is_some();
        let reached = up_to.unwrap_or((clock.saturating_sub(micros(MARGIN)), None));
        if self.is_sweeping
            && let Some((_, took)) = self.sweep.take()
        {
            let took = took + now.since(sent);
            // The sweep goes on until it reaches the cursor. The other polls cover the rows from there on.
            if is_cut && reached < self.position {
                self.sweep = Some((reached, took));
                return true;
            }
            self.sweep_at = sent + (took * SWEEP_PAUSE_FACTOR).clamp(SWEEP_PAUSE_MIN, SWEEP_PAUSE_MAX);
        }

        let (time, _) = self.position;
        // The cursor normally only advances. But if the store's clock was set back, all new rows would appear behind it.
        let is_clock_set_back = clock < time;
        if reached > self.position || is_clock_set_back {
            self.position = reached;
        }
        is_cut || self.sweep.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    /// Goal: polls continue where the last one ended, and a sweep that needs several polls takes every other one.
    #[test]
    fn a_long_sweep_alternates_with_polls_of_new_rows() {
        let mut cursor = Cursor::default();
        let clock = |millis: u64| 5_000_000 + millis * 1_000;
        let mut poll = |millis, up_to: Option<u64>| {
            let from = cursor.begin(at(millis), true).0;
            (from, cursor.end(at(millis), at(millis + 100), up_to.map(|time| (time, None)), clock(millis)))
        };
        assert_eq!([poll(0, Some(7)), poll(100, None)], [(0, true), (7, false)]);
        assert_eq!([poll(1_000, Some(7)), poll(1_100, None)], [(0, true), (clock(100) - 250_000, true)]);
        assert_eq!([poll(1_200, None), poll(3_100, None)], [(7, false), (clock(1_200) - 250_000, false)]);
        assert_eq!(poll(3_200, None), (0, false), "ten times the 200 ms of the last sweep have passed");
    }
}
