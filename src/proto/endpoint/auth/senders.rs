//! The trusted senders of an encrypted cluster, and the replay window of each.
//!
//! An encrypted packet proves that a holder of the key made it, but not when: it may have been recorded hours ago from a process that has
//! since ended. Only the members remember that process, and none does once all have restarted. So a sender is trusted when a trusted member
//! vouches for it, or when it has answered a challenge: over TCP with the handshake, over UDP by returning a number.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::packet::{Sender, Stamp};
use crate::proto::{InstanceId, Time};

/// How many counters below a sender's highest are remembered. A sender has one counter for all receivers, so each of a hundred members sees
/// every hundredth value. A packet that is overtaken by more than this is dropped.
const WINDOW: u64 = (WORDS as u64 - 1) * 64;
const WORDS: usize = 33;

/// How long a challenge can be answered: a slow round trip.
const CHALLENGE_MAX: Duration = Duration::from_secs(2);
/// After this time, a sender that keeps sending is challenged again, since the first challenge may have been lost.
const CHALLENGE_RETRY: Duration = Duration::from_millis(100);
/// The limit on outstanding challenges. Nodes that start together first shake hands over TCP, and only a sender that is first heard over
/// UDP is challenged.
pub(crate) const CHALLENGES_MAX: usize = 4_096;

/// The counters received from one sender, exact for the `WINDOW` values below the highest, as in RFC 6479.
#[derive(Debug)]
struct Window {
    top: u64,
    seen: [u64; WORDS],
}

impl Window {
    fn starting_with(counter: u64) -> Self {
        let mut window = Window { top: 0, seen: [0; WORDS] };
        window.enter(counter);
        window
    }

    /// Records a packet. Returns `false` if it is a duplicate or too old to tell.
    fn enter(&mut self, counter: u64) -> bool {
        let is_new = self.is_new(counter);
        if counter > self.top {
            let skipped = (counter / 64 - self.top / 64).min(WORDS as u64);
            for back in 0..skipped {
                self.seen[word_of(counter - back * 64)] = 0;
            }
            self.top = counter;
        }
        if is_new {
            self.seen[word_of(counter)] |= 1 << (counter % 64);
        }
        is_new
    }

    fn is_new(&self, counter: u64) -> bool {
        match self.top.checked_sub(counter) {
            None => true,
            Some(back) => back < WINDOW && self.seen[word_of(counter)] & (1 << (counter % 64)) == 0,
        }
    }
}

fn word_of(counter: u64) -> usize {
    (counter / 64 % WORDS as u64) as usize
}

#[derive(Debug)]
struct Known {
    salt: [u8; 8],
    window: Window,
}

#[derive(Debug)]
struct Challenge {
    number: u64,
    first: Time,
    last: Time,
}

/// The verdict on a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Its sender is trusted, and it is new.
    Trusted,
    /// It is a duplicate, or too old to tell.
    Replayed,
    /// Nothing shows that its sender is alive.
    Unproven,
}

/// The trusted senders and the outstanding challenges.
#[derive(Debug)]
pub(crate) struct Senders {
    known: OrdMap<InstanceId, Known>,
    challenges: OrdMap<Sender, Challenge>,
    known_max: usize,
}

impl Senders {
    pub(crate) fn new(known_max: usize) -> Self {
        Senders { known: OrdMap::new(), challenges: OrdMap::new(), known_max }
    }

    /// Returns the verdict on a packet without recording it. `is_vouched_for`: whether its instance is an active member. That
    /// lookup is made only for an unknown sender.
    pub(crate) fn peek(&self, stamp: Stamp, is_vouched_for: impl FnOnce() -> bool) -> Trust {
        match self.known.get(&stamp.sender.instance) {
            Some(known) if known.salt == stamp.sender.salt => {
                if known.window.is_new(stamp.counter) {
                    Trust::Trusted
                } else {
                    Trust::Replayed
                }
            }
            None if is_vouched_for() => Trust::Trusted,
            Some(_) | None => Trust::Unproven,
        }
    }

    /// Returns the verdict on an authenticated packet, and records it.
    pub(crate) fn enter(&mut self, stamp: Stamp, is_vouched_for: bool) -> Trust {
        let trust = self.peek(stamp, || is_vouched_for);
        if trust != Trust::Trusted {
            return trust;
        }
        let has_room = self.admit(stamp);
        if has_room { Trust::Trusted } else { Trust::Unproven }
    }

    /// Trusts the sender of this packet. Returns whether there is room for it.
    pub(crate) fn admit(&mut self, stamp: Stamp) -> bool {
        let Sender { instance, salt } = stamp.sender;
        if self.is_full() && !self.known.contains_key(&instance) {
            return false;
        }
        if let Some(known) = self.known.get_mut(&instance)
            && known.salt == salt
        {
            known.window.enter(stamp.counter);
        } else {
            self.known.insert(instance, Known { salt, window: Window::starting_with(stamp.counter) });
        }
        true
    }

    /// Returns the number that a sender must send back, or `None` if it was just challenged or too many others are.
    pub(crate) fn challenge(&mut self, now: Time, sender: Sender, number: impl FnOnce() -> u64) -> Option<u64> {
        if let Some(open) = self.challenges.get_mut(&sender).filter(|open| now.since(open.first) < CHALLENGE_MAX) {
            if now.since(open.last) < CHALLENGE_RETRY {
                return None;
            }
            open.last = now;
            return Some(open.number);
        }

        if self.challenges.len() >= CHALLENGES_MAX {
            self.challenges.retain(|_, open| now.since(open.first) < CHALLENGE_MAX);
        }
        if self.challenges.len() >= CHALLENGES_MAX {
            return None;
        }
        let number = number();
        self.challenges.insert(sender, Challenge { number, first: now, last: now });
        Some(number)
    }

    /// Whether a number answers the challenge to this sender in time. The right number ends the challenge.
    pub(crate) fn is_proof(&mut self, now: Time, sender: Sender, number: u64) -> bool {
        let Some(open) = self.challenges.get(&sender) else { return false };
        if open.number != number {
            return false;
        }
        let is_in_time = now.since(open.first) < CHALLENGE_MAX;
        self.challenges.remove(&sender);
        is_in_time
    }

    /// Stops trusting a member that is down, which makes its replay window unnecessary.
    pub(crate) fn forget(&mut self, instance: InstanceId) {
        self.known.remove(&instance);
    }

    /// Forgets the senders that proved to be alive but never became members.
    pub(crate) fn forget_all_but(&mut self, is_member: impl Fn(InstanceId) -> bool) {
        self.known.retain(|instance, _| is_member(*instance));
    }

    /// Whether there is no room for another sender.
    pub(crate) fn is_full(&self) -> bool {
        self.known.len() >= self.known_max
    }

    /// Returns the number of trusted senders and of outstanding challenges.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.known.len(), self.challenges.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::at;

    fn sender(instance: u64, salt: u8) -> Sender {
        Sender { instance: InstanceId::new(instance), salt: [salt; 8] }
    }

    fn stamp(counter: u64) -> Stamp {
        Stamp { sender: sender(1, 1), counter }
    }

    /// Goal: every counter passes once, in any order within the window, and none that is older. Method: counters that rise
    /// by steps of every size around the edges of words and window, each with those before it, against a plain set.
    #[test]
    fn a_counter_passes_once_and_not_at_all_below_the_window() {
        for step in [1, 2, 63, 64, 65, WINDOW - 1, WINDOW, WINDOW + 1, 2 * WINDOW + 63] {
            let mut window = Window::starting_with(1);
            let mut passed = std::collections::BTreeSet::from([1]);
            let mut top = 1;
            for _ in 0..50 {
                top += step;
                let late = [0, 1, 62, 63, 64, 65, WINDOW - 1, WINDOW, WINDOW + 1];
                for counter in late.into_iter().filter_map(|back: u64| top.checked_sub(back)) {
                    let expected = top - counter < WINDOW && !passed.contains(&counter);
                    assert_eq!(window.enter(counter), expected, "step {step}, {counter} of {top}");
                    if expected {
                        passed.insert(counter);
                    }
                }
            }
        }
    }

    /// Goal: a sender is trusted when it is vouched for or has proved to be alive, and each packet passes once. Method: both ways, and
    /// another sender with the same instance.
    #[test]
    fn a_sender_is_trusted_when_vouched_for_or_proven() {
        let mut senders = Senders::new(8);
        assert_eq!(senders.enter(stamp(5), false), Trust::Unproven);
        assert_eq!(senders.enter(stamp(5), true), Trust::Trusted);
        assert_eq!(senders.enter(stamp(5), true), Trust::Replayed);
        assert_eq!(senders.enter(stamp(4), false), Trust::Trusted, "it was overtaken");
        let other = Stamp { sender: sender(1, 2), counter: 9 };
        assert_eq!(senders.enter(other, true), Trust::Unproven, "two processes share an instance");
        assert!(senders.admit(other));
        assert_eq!(senders.enter(other, true), Trust::Replayed);
        senders.forget(InstanceId::new(1));
        assert_eq!(senders.enter(stamp(6), false), Trust::Unproven);
    }

    /// Goal: only the number that a sender was asked for proves it, once and in time.
    #[test]
    fn only_the_number_asked_for_is_a_proof_and_only_in_time() {
        let mut senders = Senders::new(8);
        assert_eq!(senders.challenge(at(0), sender(1, 1), || 7), Some(7));
        assert_eq!(senders.challenge(at(99), sender(1, 1), || 8), None, "just asked");
        assert_eq!(senders.challenge(at(100), sender(1, 1), || 8), Some(7), "asked again");
        assert!(!senders.is_proof(at(101), sender(1, 1), 8) && !senders.is_proof(at(101), sender(2, 1), 7));
        assert!(senders.is_proof(at(101), sender(1, 1), 7));
        assert!(!senders.is_proof(at(102), sender(1, 1), 7), "a proof that is sent again proves nothing");
        assert_eq!(senders.challenge(at(200), sender(1, 1), || 9), Some(9));
        assert!(!senders.is_proof(at(2_200), sender(1, 1), 9), "too late");
    }

    /// Goal: neither table grows beyond its limit. Method: more senders than either holds.
    #[test]
    fn tables_are_bounded() {
        let mut senders = Senders::new(8);
        for instance in 0..=CHALLENGES_MAX as u64 {
            let asked = senders.challenge(at(0), sender(instance, 0), || instance).is_some();
            assert_eq!(asked, instance < CHALLENGES_MAX as u64);
            let stamp = Stamp { sender: sender(instance, 0), counter: 1 };
            assert_eq!(senders.enter(stamp, true) == Trust::Trusted, instance < 8);
        }
        assert!(senders.challenge(at(2_000), sender(9_999, 0), || 1).is_some(), "expired challenges make room");
        senders.forget_all_but(|instance| instance.get() == 3);
        assert_eq!(senders.sizes(), (1, 1));
    }
}
