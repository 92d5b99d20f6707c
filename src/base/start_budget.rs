//! Limits how many children a node starts at once. Without a limit, a batch start, a failover or a cold start of the cluster would run
//! thousands of slow `init`s together, and a join would stop thousands of children before their new owner can start them.
//!
//! Retries share the slots with first attempts, but never get all of them. Children that a call is waiting for have extra slots.

use std::time::Duration;

use crate::base::ids::RunId;
use crate::base::ordered::OrdSet;
use crate::base::time::Time;

/// How long a start may hold its slot. A start that hangs, usually on a dependency, must not block children with other dependencies. With
/// the default budget, at most 51 more hanging starts are admitted per second.
pub(crate) const SLOW_START: Duration = Duration::from_secs(5);

/// The number of levels of extra slots. Dependency chains can be longer, as long as they contain fewer children than there are such slots.
pub(crate) const LEVELS: u8 = 8;
/// The fewest extra slots that a level adds, so that a small budget still serves a few callers at once.
const LEVEL_SLOTS_MIN: usize = 8;

/// Which queue a start waits in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// A start, a move, or an immediate restart.
    First,
    /// A start after a backoff.
    Retry,
}

/// The slots for children that are starting here, or that are being stopped elsewhere in order to start here.
#[derive(Debug, Default)]
pub(crate) struct StartBudget {
    max: usize,
    taken: usize,
    /// The starts that hold a slot, oldest first.
    starts: OrdSet<(Time, RunId)>,
    /// The retries among those starts.
    retries: OrdSet<(Time, RunId)>,
    /// First attempts that wait for a slot, in all scopes.
    queued: usize,
    /// Retries that wait for a slot.
    retries_queued: usize,
    /// Whether a free slot is being granted to a queued start.
    is_granting: bool,
    /// Extra start slots that are taken.
    extra_taken: usize,
}

impl StartBudget {
    /// Start rounds allowed per free slot. Most children then start as soon as they are permitted. A child that has to wait for a slot must
    /// keep asking, because permissions expire.
    const ROUNDS_PER_SLOT: usize = 8;
    /// Start rounds allowed per scope even when no slot is free, so that every scope gets into the queue.
    const ROUNDS_MIN: usize = 8;

    pub(crate) fn new(max: usize) -> Self {
        StartBudget { max, ..StartBudget::default() }
    }

    /// Returns the total number of slots.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Returns the number of slots in use.
    pub(crate) fn taken(&self) -> usize {
        self.taken
    }

    /// Whether a slot is free.
    fn has_room(&self) -> bool {
        self.taken < self.max
    }

    /// Whether any start is waiting for a slot.
    pub(crate) fn is_awaited(&self) -> bool {
        self.queued + self.retries_queued > 0
    }

    /// Whether a first attempt may take a slot now: one is free, and no other first attempt has waited longer.
    pub(crate) fn may_take(&self) -> bool {
        self.has_room() && (self.queued == 0 || self.is_granting)
    }

    /// Whether a retry may take a slot now. `is_contested` says whether first attempts are about to be queued.
    pub(crate) fn may_retry(&self, is_contested: bool) -> bool {
        self.has_room() && (self.is_granting || !self.is_awaited() && self.has_retry_share(is_contested))
    }

    /// Whether retries hold less than their share: a quarter of the slots while first attempts wait, otherwise three quarters.
    fn has_retry_share(&self, is_contested: bool) -> bool {
        let share = if is_contested || self.queued > 0 { self.max / 4 } else { (self.max * 3 / 4).max(1) };
        self.retries.len() < share
    }

    /// Returns the queue that gets the next slot, if one is free.
    pub(crate) fn next_turn(&self, is_contested: bool) -> Option<Attempt> {
        if !self.has_room() {
            None
        } else if self.retries_queued > 0 && self.has_retry_share(is_contested) {
            Some(Attempt::Retry)
        } else if self.queued > 0 {
            Some(Attempt::First)
        } else {
            None
        }
    }

    fn queued_mut(&mut self, attempt: Attempt) -> &mut usize {
        match attempt {
            Attempt::First => &mut self.queued,
            Attempt::Retry => &mut self.retries_queued,
        }
    }

    /// Counts a start as queued.
    pub(crate) fn queue(&mut self, attempt: Attempt) {
        *self.queued_mut(attempt) += 1;
    }

    /// Dequeues a start and lets it take a slot, until [`granted`](Self::granted) is called.
    pub(crate) fn grant(&mut self, attempt: Attempt) {
        let queued = self.queued_mut(attempt);
        *queued = queued.saturating_sub(1);
        self.is_granting = true;
    }

    /// Ends the grant, so that new starts can't jump the queue.
    pub(crate) fn granted(&mut self) {
        self.is_granting = false;
    }

    /// Takes a slot, whether one is free or not.
    pub(crate) fn take(&mut self) {
        self.taken += 1;
    }

    /// Releases a slot.
    pub(crate) fn give_back(&mut self) {
        debug_assert!(self.taken > 0, "a slot is released twice");
        self.taken = self.taken.saturating_sub(1);
    }

    /// Takes a slot for the start of a run.
    pub(crate) fn start(&mut self, since: Time, run: RunId, attempt: Attempt) {
        self.take();
        self.starts.insert((since, run));
        if attempt == Attempt::Retry {
            self.retries.insert((since, run));
        }
    }

    /// Releases the slot of a finished start, unless the slot has already expired.
    pub(crate) fn started(&mut self, since: Time, run: RunId) {
        if self.starts.remove(&(since, run)) {
            self.retries.remove(&(since, run));
            self.give_back();
        }
    }

    /// Returns the oldest start that keeps a queued child from getting a slot.
    fn oldest_in_the_way(&self) -> Option<(Time, RunId)> {
        if self.is_awaited() && !self.has_room() {
            self.starts.first().copied()
        } else if self.retries_queued > 0 && !self.has_retry_share(false) {
            self.retries.first().copied()
        } else {
            None
        }
    }

    /// Takes slots away from slow starts while others are queued. Returns when to check again, if needed.
    pub(crate) fn expire(&mut self, now: Time) -> Option<Time> {
        while let Some((since, run)) = self.oldest_in_the_way() {
            let due = since + SLOW_START;
            if due > now {
                return Some(due);
            }
            self.started(since, run);
        }
        None
    }

    /// Returns how many start rounds a scope may have open at once.
    pub(crate) fn rounds_max(&self) -> usize {
        (Self::ROUNDS_PER_SLOT * self.max.saturating_sub(self.taken)).max(Self::ROUNDS_MIN)
    }

    /// Whether there is an extra slot for a child at this level. Each level may use more slots than the one before, so a child that waits
    /// for another can't take the last slot that the other needs.
    pub(crate) fn has_extra_slot(&self, level: u8) -> bool {
        self.extra_taken < usize::from(level.min(LEVELS)) * (self.max / 4).max(LEVEL_SLOTS_MIN)
    }

    /// Returns the number of extra slots in use.
    pub(crate) fn extra_taken(&self) -> usize {
        self.extra_taken
    }

    /// Takes an extra start slot.
    pub(crate) fn take_extra_slot(&mut self) {
        self.extra_taken += 1;
    }

    /// Releases an extra start slot.
    pub(crate) fn give_extra_slot_back(&mut self) {
        debug_assert!(self.extra_taken > 0, "an extra start slot is released twice");
        self.extra_taken = self.extra_taken.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Grants slots until none is left, and returns how many went to retries.
    fn retries_granted(budget: &mut StartBudget) -> usize {
        while let Some(attempt) = budget.next_turn(false) {
            budget.grant(attempt);
            budget.start(Time::ZERO, RunId(budget.taken() as u64), attempt);
            budget.granted();
        }
        budget.retries.len()
    }

    /// Goal: neither retries nor first attempts starve the other. Method: budgets of several sizes, with long queues of retries
    /// alone and of both.
    #[test]
    fn retries_get_a_share_of_the_slots() {
        for (max, alone, contested) in [(256, 192, 64), (4, 3, 1), (2, 1, 0), (1, 1, 0)] {
            for (first_attempts, expected) in [(0, alone), (1_000, contested)] {
                let mut budget = StartBudget::new(max);
                for _ in 0..1_000 {
                    budget.queue(Attempt::Retry);
                }
                for _ in 0..first_attempts {
                    budget.queue(Attempt::First);
                }
                assert_eq!(retries_granted(&mut budget), expected, "{max} slots, {first_attempts} first attempts");
            }
        }
    }

    /// Goal: retries that hang do not block other retries for ever. Method: they hold their whole share, and slots are free.
    #[test]
    fn a_slow_retry_gives_its_share_up() {
        let mut budget = StartBudget::new(4);
        for _ in 0..4 {
            budget.queue(Attempt::Retry);
        }
        retries_granted(&mut budget);
        assert_eq!((budget.expire(Time::ZERO), budget.next_turn(false)), (Some(Time::ZERO + SLOW_START), None));
        assert_eq!((budget.expire(Time::ZERO + SLOW_START), budget.next_turn(false)), (None, Some(Attempt::Retry)));
    }

    /// Goal: the extra slots have the documented numbers. Method: they are filled level by level.
    #[test]
    fn each_level_adds_extra_slots_up_to_the_last() {
        for (max, sizes) in [(256, [64, 128, 512, 512]), (1, [8, 16, 64, 64])] {
            let mut budget = StartBudget::new(max);
            let filled = [1, 2, LEVELS, u8::MAX].map(|level| {
                while budget.has_extra_slot(level) {
                    budget.take_extra_slot();
                }
                budget.extra_taken()
            });
            assert_eq!(filled, sizes);
        }
    }
}
