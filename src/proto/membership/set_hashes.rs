//! Decides from the hash of a member set whether this node knows all of its members.
//!
//! Each answer to an Ask says which members its sender knows, and counts only if the asker knows each of them, as active or as gone. While
//! many members go down at once, hardly any two nodes know the same set, and exchanging tables with every member that is asked would cost
//! the cube of the cluster size. But nearly all of these sets differ only by deaths: with the recently gone members added they are equal,
//! or equal to a set that this node knew before.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::hash::fmix64;
use crate::proto::{Identity, Time};

/// How long a member counts as recently gone. All members learn of a death within seconds, after which the active sets are equal again. It
/// must not be forever, or a newcomer that never knew the dead member would never agree with the others.
const GONE_FOR: Duration = Duration::from_mins(1);
/// Equal to the limit on newcomers per second.
const GONE_MAX: usize = 1_024;
/// The number of remembered sets (2 kB). In a cluster of a thousand, the set can change that often within a second or two.
const SETS_MAX: usize = 256;

/// The hashes that identify a set of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SetHash {
    /// The hash of the active members.
    pub(crate) active: u64,
    /// What the recently gone members add to the hash of the active ones.
    pub(crate) gone: u64,
}

/// The hashes of the current and of earlier member sets. A hash is a sum over the members, so each change updates it in constant time.
#[derive(Debug, Default)]
pub(super) struct SetHashes {
    active: u64,
    gone: VecDeque<(Time, Identity)>,
    gone_sum: u64,
    sets: VecDeque<u64>,
}

impl SetHashes {
    /// Returns the hash of the active members, including this one.
    pub(super) fn active(&self, me: Identity) -> u64 {
        self.active.wrapping_add(identity_hash(&me))
    }

    /// Returns what the recently gone members add to the hash.
    pub(super) fn gone(&self) -> u64 {
        self.gone_sum
    }

    /// Returns the number of recently gone members.
    pub(super) fn gone_len(&self) -> usize {
        self.gone.len()
    }

    pub(super) fn came(&mut self, who: &Identity) {
        self.active = self.active.wrapping_add(identity_hash(who));
    }

    pub(super) fn went(&mut self, now: Time, who: &Identity) {
        self.active = self.active.wrapping_sub(identity_hash(who));
        self.gone_sum = self.gone_sum.wrapping_add(identity_hash(who));
        self.gone.push_back((now, *who));
        self.forget_gone(now);
    }

    /// Drops the members that are no longer recently gone.
    pub(super) fn forget_gone(&mut self, now: Time) {
        while let Some(&(since, who)) = self.gone.front()
            && (now.since(since) >= GONE_FOR || self.gone.len() > GONE_MAX)
        {
            self.gone.pop_front();
            self.gone_sum = self.gone_sum.wrapping_sub(identity_hash(&who));
        }
    }

    /// Remembers the current active set, with and without the recently gone members.
    pub(super) fn note(&mut self, me: Identity) {
        let active = self.active(me);
        self.note_set(active);
        self.note_set(active.wrapping_add(self.gone_sum));
    }

    /// Remembers a set of which every member is known as active or gone.
    pub(super) fn note_set(&mut self, hash: u64) {
        if self.covers(hash) {
            return;
        }
        if self.sets.len() == SETS_MAX {
            self.sets.pop_front();
        }
        self.sets.push_back(hash);
    }

    /// Whether every member of this set is known as active or gone.
    pub(super) fn covers(&self, hash: u64) -> bool {
        self.sets.contains(&hash)
    }

    /// Forgets all sets. Needed when a down member is evicted, because it would be new again.
    pub(super) fn forget_sets(&mut self) {
        self.sets.clear();
    }
}

/// Returns what a member adds to the hash of a set. An identity never returns: a member that was falsely declared down takes another one,
/// and so makes another set.
pub(super) fn identity_hash(id: &Identity) -> u64 {
    let port = u64::from(id.addr.port());
    let ip = match id.addr.ip() {
        std::net::IpAddr::V4(ip) => u64::from(ip.to_bits()),
        std::net::IpAddr::V6(ip) => fmix64((ip.to_bits() >> 64) as u64) ^ ip.to_bits() as u64,
    };
    fmix64(fmix64(fmix64(ip ^ (port << 48)) ^ id.instance.get()) ^ u64::from(id.bump))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::InstanceId;

    fn member(number: u64, bump: u32) -> Identity {
        let addr = format!("10.0.0.{number}:7946").parse().expect("an address");
        Identity { addr, bump, instance: InstanceId::new(number) }
    }

    /// Returns the sets of member 1 after it has met members 2 to 9.
    fn nine() -> SetHashes {
        let mut known = SetHashes::default();
        for number in 2..10 {
            known.came(&member(number, 0));
        }
        known.note(member(1, 0));
        known
    }

    fn lose(known: &mut SetHashes, now: Time, numbers: &[u64]) {
        for &number in numbers {
            known.went(now, &member(number, 0));
            known.note(member(1, 0));
        }
    }

    fn covers(known: &SetHashes, reported: &SetHashes) -> bool {
        let active = reported.active(member(1, 0));
        let gone = reported.gone();
        known.covers(active) || known.covers(active.wrapping_add(gone))
    }

    /// Goal: a node that has learned of other deaths, or in another order, knows no member that this node does not. Method: two views of
    /// nine members, each with any subset of three deaths.
    #[test]
    fn sets_that_differ_by_deaths_alone_are_known() {
        let losses: [&[u64]; 8] = [&[], &[2], &[3], &[4], &[3, 2], &[2, 4], &[4, 3], &[4, 2, 3]];
        for (ours, theirs) in losses.iter().flat_map(|one| losses.iter().map(move |other| (one, other))) {
            let mut known = nine();
            let mut reported = nine();
            lose(&mut known, Time::ZERO, ours);
            lose(&mut reported, Time::ZERO, theirs);
            assert!(covers(&known, &reported), "{ours:?} and {theirs:?}");
        }
    }

    /// Goal: neither a newcomer nor a member that has rejoined counts as known. Method: the other node meets them first, then this one.
    #[test]
    fn new_and_rejoined_members_make_other_sets() {
        for newcomer in [member(10, 0), member(2, 1)] {
            let mut known = nine();
            let mut reported = nine();
            lose(&mut known, Time::ZERO, &[2]);
            lose(&mut reported, Time::ZERO, &[2]);
            reported.came(&newcomer);
            assert!(!covers(&known, &reported), "{newcomer:?}");
            known.came(&newcomer);
            known.note(member(1, 0));
            assert!(covers(&known, &reported), "{newcomer:?}");
        }
    }

    /// Goal: gone members expire, and both they and the sets are bounded. Method: two deaths half a minute apart, then more deaths than are
    /// remembered.
    #[test]
    fn the_dead_are_forgotten_and_the_sets_are_bounded() {
        let mut known = nine();
        lose(&mut known, Time::ZERO, &[2]);
        let later = Time::ZERO + GONE_FOR / 2;
        lose(&mut known, later, &[3]);
        known.forget_gone(Time::ZERO + GONE_FOR);
        assert_eq!(known.gone(), identity_hash(&member(3, 0)));
        known.forget_gone(later + GONE_FOR);
        assert_eq!(known.gone(), 0);
        for number in 0..2 * GONE_MAX as u32 {
            known.came(&member(4, number + 1));
            known.went(later, &member(4, number + 1));
            known.note(member(1, 0));
        }
        assert_eq!((known.gone.len(), known.sets.len()), (GONE_MAX, SETS_MAX));
        known.forget_sets();
        assert!(!known.covers(nine().active(member(1, 0))));
    }
}
