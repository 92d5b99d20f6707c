//! One collection of permissions to start a child: who has given one, and where the start stands with the budget.
//!
//! May not: send anything, or decide whom to ask. That is done in `handover`.

use smallvec::SmallVec;

use super::local::EarlierRun;
use crate::proto::scope::gaps::Gap;
use crate::proto::{Dot, InstanceId, Time};

/// Attempts whose sending times are kept; older ones have expired in every profile.
const ATTEMPTS_KEPT: usize = 64;

/// How a round stands with the budget of starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Slot {
    /// It needs no slot yet.
    #[default]
    Unneeded,
    /// It waits for one, and asks for nothing meanwhile: permissions would only expire.
    Awaited,
    /// It has one since this attempt. Those that claim the child are asked to stop it, or permissions that expired while it
    /// waited are asked for again.
    Taken {
        /// The attempt.
        since: u32,
    },
    /// It had one, and gave it back because those that claim the child take long to stop.
    GivenBack,
    /// A call waits for the child, so it was given a slot of the reserve.
    Reserved,
}

impl Slot {
    /// Whether the child may start, and those that claim it be asked to stop, without waiting for a slot.
    pub(crate) fn was_granted(self) -> bool {
        matches!(self, Slot::Taken { .. } | Slot::GivenBack | Slot::Reserved)
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) number: u32,
    pub(crate) life: Dot,
    /// Whether it counts among those that ask at once.
    pub(crate) is_counted: bool,
    /// Whether it did, and has to wait for its turn again.
    pub(crate) is_set_back: bool,
    /// Whether it takes the place of one that had asked and was void.
    pub(crate) is_repeated: bool,
    /// How often it has asked.
    pub(crate) attempt: u32,
    sent: SmallVec<[(u32, Time); 2]>,
    /// Who has answered Free, and until when that counts; ordered by member.
    frees: SmallVec<[(InstanceId, Time); 2]>,
    /// Who ran the child until it answered Free: it waits to hear who runs it next.
    pub(crate) predecessor: Option<InstanceId>,
    /// The last run that is known to have ended.
    pub(crate) earlier: Option<EarlierRun>,
    /// Since when nobody is known to run the child: nobody claims it, and nobody has answered Busy since.
    pub(crate) gap: Gap,
    /// Whether it will be looked at again by itself.
    pub(crate) is_alarmed: bool,
    pub(crate) slot: Slot,
    /// Whether those that claim the child were asked since the last attempt, because all others had permitted it.
    pub(crate) are_claimers_asked: bool,
}

impl Round {
    /// One that has not asked anybody.
    pub(crate) fn new(number: u32, life: Dot) -> Self {
        Round {
            number,
            life,
            is_counted: false,
            is_set_back: false,
            is_repeated: false,
            attempt: 0,
            sent: SmallVec::new(),
            frees: SmallVec::new(),
            predecessor: None,
            earlier: None,
            gap: Gap::default(),
            is_alarmed: false,
            slot: Slot::Unneeded,
            are_claimers_asked: false,
        }
    }

    /// Whether it waits for its turn to ask.
    pub(crate) fn is_queued(&self) -> bool {
        !self.is_counted && (self.attempt == 0 || self.is_set_back)
    }

    /// Asks once more, at this time.
    pub(crate) fn begin_attempt(&mut self, now: Time) {
        self.attempt = self.attempt.saturating_add(1);
        self.sent.push((self.attempt, now));
        if self.sent.len() > ATTEMPTS_KEPT {
            self.sent.remove(0);
        }
    }

    /// When an attempt was sent, if that is still known.
    pub(crate) fn sent_at(&self, attempt: u32) -> Option<Time> {
        self.sent.iter().find(|(sent, _)| *sent == attempt).map(|(_, at)| *at)
    }

    /// How many members have answered Free, whether that still counts or not.
    pub(crate) fn frees_len(&self) -> usize {
        self.frees.len()
    }

    /// Until when a member's Free counts.
    pub(crate) fn free_until(&self, instance: InstanceId) -> Option<Time> {
        let found = self.frees.binary_search_by_key(&instance, |(member, _)| *member).ok()?;
        Some(self.frees[found].1)
    }

    /// Whose Free counts now, in order.
    pub(crate) fn permitted(&self, now: Time) -> SmallVec<[InstanceId; 8]> {
        self.frees.iter().filter(|(_, until)| *until > now).map(|(member, _)| *member).collect()
    }

    /// A member has answered Free, which counts until then.
    pub(crate) fn take_free(&mut self, instance: InstanceId, until: Time) {
        match self.frees.binary_search_by_key(&instance, |(member, _)| *member) {
            Ok(found) => self.frees[found].1 = self.frees[found].1.max(until),
            Err(missing) => self.frees.insert(missing, (instance, until)),
        }
    }

    /// A member's Free counts no more.
    pub(crate) fn void_free(&mut self, instance: InstanceId) {
        self.frees.retain(|(member, _)| *member != instance);
    }

    /// Forgets each Free that has expired; how many there were.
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
        assert_eq!((round.attempt, round.sent_at(1), round.sent_at(2)), (1, Some(at(1)), None));
        round.take_free(two, at(5));
        round.take_free(one, at(3));
        round.take_free(two, at(4));
        assert_eq!((round.free_until(two), round.frees_len()), (Some(at(5)), 2));
        assert_eq!(round.permitted(at(3)).as_slice(), [two]);
        assert_eq!((round.expire_frees(at(3)), round.free_until(one)), (1, None));
        round.void_free(two);
        assert_eq!(round.frees_len(), 0);
    }

    /// Goal: a round that asks for ever remembers a bounded number of attempts, the latest. Method: more attempts than that.
    #[test]
    fn old_attempts_are_forgotten() {
        let mut round = Round::new(1, Dot { writer: InstanceId::new(1), n: 1 });
        (0..2 * ATTEMPTS_KEPT as u64).for_each(|n| round.begin_attempt(Time::from_nanos(n)));
        assert_eq!((round.sent.len(), round.sent_at(1)), (ATTEMPTS_KEPT, None));
        assert_eq!(round.sent_at(round.attempt), Some(Time::from_nanos(2 * ATTEMPTS_KEPT as u64 - 1)));
    }
}
