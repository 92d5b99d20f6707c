//! A start round: which members have permitted the start of a child, and whether it has a start slot.

use smallvec::SmallVec;

use super::{Downtime, PreviousRun, Run};
use crate::proto::{Dot, InstanceId, Time};

/// How many attempts keep their send times. Older ones have expired in every profile.
const ATTEMPTS_KEPT: usize = 64;

/// A round's position in the start budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Slot {
    /// It needs no slot yet.
    #[default]
    Unneeded,
    /// It waits for a slot, and sends no asks meanwhile because the permissions would expire.
    Awaited,
    /// It has a slot. The members that claim the child are asked to stop it, and expired permissions are requested again.
    Taken {
        /// The attempt at which it got the slot.
        since: u32,
    },
    /// It gave its slot back because the members that claim the child are slow to stop it.
    GivenBack,
    /// It has an extra start slot, because a call is waiting for the child.
    Extra,
}

impl Slot {
    /// Whether the round may stop the child elsewhere, and start it here, without waiting for a slot.
    pub(crate) fn was_granted(self) -> bool {
        matches!(self, Slot::Taken { .. } | Slot::GivenBack | Slot::Extra)
    }
}

/// When a round goes on without the answers of slow members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skip {
    /// No majority has answered, or the child lacks that option.
    Unplanned,
    At(Time),
    /// A member has objected to the start.
    Never,
}

impl Skip {
    pub(crate) fn is_due(self, now: Time) -> bool {
        matches!(self, Skip::At(due) if due <= now)
    }
}

/// When a round has sent its latest attempts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempts(SmallVec<(u32, Time), 2>);

impl Attempts {
    /// Returns when an attempt was sent, unless it is too old.
    pub(crate) fn sent_at(&self, attempt: u32) -> Option<Time> {
        self.0.iter().find(|(sent, _)| *sent == attempt).map(|(_, at)| *at)
    }

    /// Returns when the last one was sent.
    pub(crate) fn last(&self) -> Option<Time> {
        self.0.last().map(|(_, at)| *at)
    }
}

/// One attempt of the owner to get the permission of all members for one version of a child.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) number: u32,
    pub(crate) version: Dot,
    /// Whether it counts towards the limit of rounds that ask at once.
    pub(crate) is_counted: bool,
    /// Whether it has asked before and waits for another turn.
    pub(crate) is_requeued: bool,
    /// Whether it replaces a void round that had already asked.
    pub(crate) is_repeated: bool,
    /// How often it has asked.
    pub(crate) attempt: u32,
    attempts: Attempts,
    /// The members that have answered Free, in order, each with the expiry of its answer.
    frees: SmallVec<(InstanceId, Time), 2>,
    /// The member that ran the child until it answered Free. It waits to hear of the next run.
    pub(crate) predecessor: Option<InstanceId>,
    pub(crate) previous: Option<PreviousRun>,
    /// Lasts while no member claims the child. A Busy answer restarts it.
    pub(crate) downtime: Downtime,
    /// Whether the timer for its next attempt is set.
    pub(crate) has_timer: bool,
    pub(crate) slot: Slot,
    pub(crate) skip: Skip,
    /// Whether the members that claim the child were asked since the last attempt, because all others had answered Free.
    pub(crate) are_claimers_asked: bool,
    /// The run whose permission has expired while it waited. It keeps its claim, its room and its lock.
    pub(crate) waiting_run: Option<Box<Run>>,
}

impl Round {
    /// Returns a round that has not asked yet.
    pub(crate) fn new(number: u32, version: Dot) -> Self {
        Round {
            number,
            version,
            is_counted: false,
            is_requeued: false,
            is_repeated: false,
            attempt: 0,
            attempts: Attempts::default(),
            frees: SmallVec::new(),
            predecessor: None,
            previous: None,
            downtime: Downtime::default(),
            has_timer: false,
            slot: Slot::Unneeded,
            skip: Skip::Unplanned,
            are_claimers_asked: false,
            waiting_run: None,
        }
    }

    /// Whether it waits for its turn to ask.
    pub(crate) fn is_queued(&self) -> bool {
        !self.is_counted && (self.attempt == 0 || self.is_requeued)
    }

    /// Records that the next attempt is sent now.
    pub(crate) fn begin_attempt(&mut self, now: Time) {
        self.attempt = self.attempt.saturating_add(1);
        let Attempts(sent) = &mut self.attempts;
        sent.push((self.attempt, now));
        if sent.len() > ATTEMPTS_KEPT {
            sent.remove(0);
        }
    }

    pub(crate) fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    /// The number of members that have answered Free, including expired answers.
    pub(crate) fn frees_len(&self) -> usize {
        self.frees.len()
    }

    /// Returns when a member's Free expires.
    pub(crate) fn free_until(&self, instance: InstanceId) -> Option<Time> {
        let found = self.frees.binary_search_by_key(&instance, |(member, _)| *member).ok()?;
        let (_, until) = self.frees[found];
        Some(until)
    }

    /// Whether a member has not answered Free in this round, or its answer has expired.
    pub(crate) fn lacks_free(&self, instance: InstanceId, now: Time) -> bool {
        self.free_until(instance).is_none_or(|until| until <= now)
    }

    /// Returns when the first Free expires.
    pub(crate) fn first_expiry(&self) -> Option<Time> {
        self.frees.iter().map(|(_, until)| *until).min()
    }

    /// Returns the members whose Free is valid, in order.
    pub(crate) fn permitted(&self, now: Time) -> SmallVec<InstanceId, 8> {
        self.frees.iter().filter(|(_, until)| *until > now).map(|(member, _)| *member).collect()
    }

    /// Records a Free that expires at `until`.
    pub(crate) fn add_free(&mut self, instance: InstanceId, until: Time) {
        match self.frees.binary_search_by_key(&instance, |(member, _)| *member) {
            Ok(found) => {
                let (_, known) = &mut self.frees[found];
                *known = until.max(*known);
            }
            Err(missing) => self.frees.insert(missing, (instance, until)),
        }
    }

    /// Discards a member's Free.
    pub(crate) fn void_free(&mut self, instance: InstanceId) {
        self.frees.retain(|(member, _)| *member != instance);
    }

    /// Discards expired answers, and returns how many there were.
    pub(crate) fn expire_frees(&mut self, now: Time) -> usize {
        let before = self.frees.len();
        self.frees.retain(|(_, until)| *until > now);
        before - self.frees.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Goal: a Free counts from the sending of the Ask that it answers until it expires, once for each member, and the later
    /// one of two decides. Method: two members answer, one of them twice and out of order.
    #[test]
    fn a_free_counts_until_it_expires() {
        let at = |secs| Time::ZERO + Duration::from_secs(secs);
        let [one, two] = [1, 2].map(InstanceId::new);
        let mut round = Round::new(1, Dot { writer: one, n: 1 });
        round.begin_attempt(at(1));
        assert_eq!((round.attempt, round.attempts.sent_at(1), round.attempts.sent_at(2)), (1, Some(at(1)), None));
        round.add_free(two, at(5));
        round.add_free(one, at(3));
        round.add_free(two, at(4));
        assert_eq!((round.free_until(two), round.frees_len()), (Some(at(5)), 2));
        assert_eq!(round.permitted(at(3)).as_slice(), [two]);
        assert_eq!([2, 3].map(|secs| round.lacks_free(one, at(secs))), [false, true]);
        assert!(round.lacks_free(InstanceId::new(3), at(1)));
        assert_eq!((round.expire_frees(at(3)), round.free_until(one)), (1, None));
        round.void_free(two);
        assert_eq!(round.frees_len(), 0);
    }

    /// Goal: a round that never ends remembers only a bounded number of its latest attempts. Method: more attempts than that.
    #[test]
    fn old_attempts_are_forgotten() {
        let mut round = Round::new(1, Dot { writer: InstanceId::new(1), n: 1 });
        for n in 0..2 * ATTEMPTS_KEPT as u64 {
            round.begin_attempt(Time::from_nanos(n));
        }
        assert_eq!((round.attempts.0.len(), round.attempts.sent_at(1)), (ATTEMPTS_KEPT, None));
        assert_eq!(round.attempts.sent_at(round.attempt), Some(Time::from_nanos(2 * ATTEMPTS_KEPT as u64 - 1)));
    }
}
