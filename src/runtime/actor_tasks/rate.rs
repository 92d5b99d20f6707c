//! Counts the attempts that begin under a rate, of one actor or of a node. All times are microseconds of the store's clock.
//!
//! An attempt gets its turn first, is then committed as open, and only then begins. If turns were given only when the rate has room, every
//! period would be longer by one commit, and "one in 10 ms" could never be reached. So a turn is given up to a *lead* before its time, and
//! *reserves* its share of the rate. The attempt waits for the rest of that time after its commit. It counts only from when it begins, so
//! the attempts that a stall of the store has held up do not all begin at once (K13).
//!
//! - **K13** A rate gives a turn ahead of its time by about two commits, and counts the attempt when it begins. Such an attempt is
//!   committed as *early*, and a crash does not count against it, unless the previous crash has cut the task off too. A planned stop leaves
//!   a summary of the period in one head, so that a move does not begin a new period.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::store::messages::micros;

/// The longest lead. It covers a store that takes a second for each statement.
pub(crate) const LEAD_MAX: u64 = 2_500_000;
/// How late the timer for a turn may fire.
const TIMER_SLACK: u64 = 10_000;
/// A lead is not used if the period is this many times as long, because it would gain less than 5 %.
const PERIODS_PER_LEAD_MAX: u64 = 20;
/// The most entries of a [summary](RateUsage::summary).
const SUMMARY_LEN_MAX: usize = 16;
/// A summary can restore this many begins beyond what the rate counts, in case that was lowered and is raised again.
const RESTORED_SURPLUS_MAX: usize = 100_000;
/// The usage of an actor's rate is kept in the store if its period is at least this long (K18).
const DURABLE_PERIOD_MIN: u64 = 60_000_000;

/// How many attempts may begin in any period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    count: usize,
    period: u64,
}

impl Rate {
    pub(crate) fn new(count: usize, period: Duration) -> Self {
        Rate { count: count.max(1), period: micros(period).max(1) }
    }

    /// Returns the period, if it is so long that the usage is kept in the store.
    pub(crate) fn durable_period(self) -> Option<u64> {
        (self.period >= DURABLE_PERIOD_MIN).then_some(self.period)
    }
}

/// The attempts that have begun within the last period, and those that are about to.
#[derive(Default)]
pub(crate) struct RateUsage {
    /// When each attempt has begun, the earliest first.
    begins: VecDeque<u64>,
    /// How many attempts have a turn and have not begun.
    reserved: usize,
    /// About the shortest time that recent attempts have taken from their turn to their commit. 0 until one is measured.
    commit_delay: u64,
}

impl RateUsage {
    /// Forgets the attempts that have begun more than a period ago. Call it before the other methods, with the same time.
    pub(crate) fn expire(&mut self, rate: Rate, now: u64) {
        while self.begins.pop_front_if(|begin| *begin + rate.period <= now).is_some() {}
        // Times in the future mean that the store's clock was set back. They would block the rate until the clock has caught up.
        for begin in self.begins.iter_mut().rev().take_while(|begin| **begin > now) {
            *begin = now;
        }
    }

    /// Returns how long before its time a turn may be given.
    fn lead(&self, rate: Rate) -> u64 {
        // An attempt may have to wait for the commit that is under way, and then for its own.
        let lead = (self.commit_delay * 5 / 2 + TIMER_SLACK).min(LEAD_MAX);
        if self.commit_delay == 0 || lead * PERIODS_PER_LEAD_MAX < rate.period { 0 } else { lead }
    }

    /// Returns how many attempts could begin from now until `ahead` later, including the reserved ones.
    fn capacity(&self, rate: Rate, now: u64, ahead: u64) -> usize {
        // Each whole period allows a full count. The rest allows what is free now, and what leaves the period during it.
        let whole_periods = (ahead / rate.period) as usize;
        let end = now + ahead % rate.period;
        let expired = self.begins.partition_point(|begin| begin + rate.period <= end);
        let in_last_period = rate.count.saturating_sub(self.begins.len() - expired);
        rate.count.saturating_mul(whole_periods).saturating_add(in_last_period)
    }

    /// Returns how many more attempts could begin at once.
    pub(crate) fn room(&self, rate: Rate, now: u64) -> usize {
        self.capacity(rate, now, 0).saturating_sub(self.reserved)
    }

    /// Returns how many more turns may be given now.
    pub(crate) fn turns(&self, rate: Rate, now: u64) -> usize {
        self.capacity(rate, now, self.lead(rate)).saturating_sub(self.reserved)
    }

    /// Whether the last turn was given before the rate has room for it.
    pub(crate) fn is_ahead(&self, rate: Rate, now: u64) -> bool {
        self.capacity(rate, now, 0) < self.reserved
    }

    /// Returns when the next turn may be given, if none may now. Returns `None` if that depends on when a reserved attempt begins.
    pub(crate) fn next_turn_at(&self, rate: Rate) -> Option<u64> {
        let first = self.begin_at(rate, self.reserved % rate.count)?;
        let periods = (self.reserved / rate.count) as u64;
        Some(first.saturating_add(periods.saturating_mul(rate.period)).saturating_sub(self.lead(rate)))
    }

    /// Returns when the next attempt may begin, or `None` if it may now.
    pub(crate) fn next_begin_at(&self, rate: Rate) -> Option<u64> {
        self.begin_at(rate, 0)
    }

    /// Returns when an attempt may begin that has `earlier` others before it: when the begin whose share it takes has left the period.
    /// Returns `None` if there is no such begin.
    fn begin_at(&self, rate: Rate, earlier: usize) -> Option<u64> {
        let replaced = (self.begins.len() + earlier).checked_sub(rate.count)?;
        Some(self.begins.get(replaced)? + rate.period)
    }

    pub(crate) fn has_reservation(&self) -> bool {
        self.reserved > 0
    }

    pub(crate) fn reserved(&self) -> usize {
        self.reserved
    }

    pub(crate) fn reserve(&mut self) {
        self.reserved += 1;
    }

    /// Ends a reservation, because its attempt begins or has given up.
    pub(crate) fn release(&mut self) {
        self.reserved -= 1;
    }

    pub(crate) fn note_begin(&mut self, now: u64) {
        self.begins.push_back(now);
    }

    /// Notes how long an attempt has taken from its turn to its commit. The estimate falls at once but grows only slowly. After one stall
    /// of the store, a long lead would otherwise commit many attempts as open long before they can begin.
    pub(crate) fn note_commit_delay(&mut self, time: u64) {
        let time = time.clamp(1, LEAD_MAX);
        self.commit_delay = if self.commit_delay == 0 { time } else { time.min(self.commit_delay * 5 / 4 + 1_000) };
    }

    /// Returns the time of the last begin, or 0.
    pub(crate) fn last_begin(&self) -> u64 {
        self.begins.back().copied().unwrap_or(0)
    }

    /// Whether a begin is still within the period.
    pub(crate) fn is_recent(&self, rate: Rate, now: u64) -> bool {
        self.begins.back().is_some_and(|last| last + rate.period > now)
    }

    /// Moves the begins into a usage of their own.
    pub(crate) fn take_begins(&mut self) -> RateUsage {
        RateUsage { begins: std::mem::take(&mut self.begins), ..RateUsage::default() }
    }

    /// Takes over the usage of an earlier run, unless this one has a later begin. In that case it has taken the earlier ones over already.
    pub(crate) fn continue_from(&mut self, earlier: RateUsage) {
        if earlier.last_begin() > self.last_begin() {
            self.begins = earlier.begins;
        }
    }

    /// Returns the begins in a few groups, so that they fit into a task's head. Each group is the time of its last begin and its size. That
    /// makes attempts seem more recent than they are, so the rate is never exceeded.
    pub(crate) fn summary(&self) -> Vec<(u64, u32)> {
        let len = self.begins.len();
        let group_len = len.div_ceil(SUMMARY_LEN_MAX).max(1);
        let mut groups = Vec::new();
        for first in (0..len).step_by(group_len) {
            let end = len.min(first + group_len);
            groups.push((self.begins[end - 1], (end - first) as u32));
        }
        groups
    }

    /// Restores a summary. It keeps only a limited number of the latest begins, so a damaged one can't fill the memory.
    pub(crate) fn of_summary(summary: &[(u64, u32)], rate: Option<Rate>, now: u64) -> Self {
        let len_max = rate.map_or(0, |rate| rate.count).saturating_add(RESTORED_SURPLUS_MAX);
        let mut begins = VecDeque::new();
        let mut latest = now;
        for &(time, count) in summary.iter().rev() {
            latest = latest.min(time);
            for _ in 0..(count as usize).min(len_max - begins.len()) {
                begins.push_front(latest);
            }
        }
        RateUsage { begins, ..RateUsage::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000;

    fn usage(begins_ms: &[u64]) -> RateUsage {
        RateUsage { begins: begins_ms.iter().map(|ms| ms * MS).collect(), ..RateUsage::default() }
    }

    /// Goal: the time that is named for the next turn is the first at which there is one. Method: for several rates, leads and numbers of
    /// reservations, each millisecond is tried.
    #[test]
    fn a_turn_comes_exactly_at_the_time_that_was_named() {
        for (count, commit_delay_ms, reserved) in [(1, 0, 0), (1, 4, 2), (3, 0, 1), (3, 4, 4), (2, 2, 2)] {
            let rate = Rate::new(count, Duration::from_millis(20));
            let mut usage = RateUsage { commit_delay: commit_delay_ms * MS, reserved, ..usage(&[90, 95, 100]) };
            assert_eq!(usage.turns(rate, 100 * MS), 0);
            let named = usage.next_turn_at(rate).unwrap();
            let first = (100..).map(|ms| ms * MS).find(|now| usage.turns(rate, *now) > 0 || *now >= 120 * MS).unwrap();
            assert_eq!(named.min(120 * MS), first, "{count} with {reserved} reserved");
            usage.expire(rate, 110 * MS);
            assert_eq!(usage.begins, [95 * MS, 100 * MS]);
        }
    }

    #[test]
    fn a_clock_that_is_set_back_holds_the_rate_up_for_one_period() {
        let rate = Rate::new(1, Duration::from_secs(1));
        let mut usage = usage(&[100_000]);
        usage.expire(rate, 40_000 * MS);
        assert_eq!(usage.next_begin_at(rate), Some(41_000 * MS));
    }

    #[test]
    fn a_summary_is_short_and_makes_no_begin_earlier() {
        let rate = Rate::new(1_000, Duration::from_secs(10));
        let exact = usage(&Vec::from_iter(0..1_000));
        let summary = exact.summary();
        let restored = RateUsage::of_summary(&summary, Some(rate), 1_000 * MS);
        assert_eq!((summary.len(), restored.begins.len(), restored.last_begin()), (16, 1_000, 999 * MS));
        assert!(restored.begins.iter().zip(&exact.begins).all(|(restored, exact)| restored >= exact));
        assert_eq!(RateUsage::of_summary(&[(u64::MAX, u32::MAX)], Some(rate), MS).begins, vec![MS; 101_000]);
    }
}
