//! The new identities that this node takes: because others had declared it down, because they still know an earlier process at its
//! address, or because another live one speaks from there.

use std::collections::VecDeque;
use std::time::Duration;

use super::Change;
use crate::proto::Time;

/// Own renewals within [`WINDOW`] that can be explained by false alarms; more means that another live process speaks from this
/// address.
const RENEWALS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(10);
/// How long this node is muted after that, before it tries again: first this long, then twice as long each time. So a conflict that
/// is over keeps it out for about as long again, and one that lasts disturbs the other process once a minute.
const PAUSE_FIRST: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    recent: VecDeque<Time>,
    is_accepted: bool,
    muted_until: Option<Time>,
    /// How long this node was muted the last time.
    pause: Duration,
}

impl Renewals {
    /// Somebody has taken this process for a member. Before that, nobody can have declared it down.
    pub(super) fn note_accepted(&mut self) {
        self.is_accepted = true;
    }

    /// This node has a new identity; says what that means.
    pub(super) fn note(&mut self, now: Time) -> Change {
        self.recent.push_back(now);
        while self.recent.front().is_some_and(|first| now.since(*first) > WINDOW) {
            self.recent.pop_front();
        }
        if self.recent.len() > RENEWALS_MAX {
            self.recent.clear();
            let is_same = self.muted_until.is_some_and(|until| now.since(until) < PAUSE_MAX);
            self.pause = if is_same { (self.pause * 2).min(PAUSE_MAX) } else { PAUSE_FIRST };
            self.muted_until = Some(now + self.pause);
            Change::AddressConflict
        } else if self.is_accepted {
            Change::Rejoined
        } else {
            Change::Succeeded
        }
    }

    /// Whether this node says nothing about itself, because another process speaks from its address.
    pub(super) fn is_muted(&self, now: Time) -> bool {
        self.muted_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a restart, a false alarm and two processes at one address are told apart. Method: new identities before and after somebody
    /// has accepted this one, and too many of them.
    #[test]
    fn the_reason_for_a_new_identity_is_told() {
        let (mut renewals, at) = (Renewals::default(), |seconds| Time::ZERO + Duration::from_secs(seconds));
        assert!(matches!(renewals.note(at(1)), Change::Succeeded));
        renewals.note_accepted();
        assert!((20..24).all(|second| matches!(renewals.note(at(second)), Change::Rejoined)));
        assert!(matches!((renewals.note(at(24)), renewals.note(at(25))), (Change::Rejoined, Change::AddressConflict)));
        assert!(renewals.is_muted(at(29)) && !renewals.is_muted(at(30)));
    }

    /// Goal: a conflict that lasts disturbs the other process less and less, and one that ends is soon forgotten. Method: conflicts one
    /// after the other, then one long after.
    #[test]
    fn pauses_grow_while_the_conflict_lasts() {
        let (mut renewals, mut now) = (Renewals::default(), Time::ZERO);
        let mut conflict = |after: u64| {
            now = now + Duration::from_secs(after);
            while !matches!(renewals.note(now), Change::AddressConflict) {}
            let from = now;
            while renewals.is_muted(now) {
                now = now + Duration::from_secs(1);
            }
            now.since(from).as_secs()
        };
        assert_eq!([0, 1, 1, 1, 1, 1, 59, 60].map(&mut conflict), [5, 10, 20, 40, 60, 60, 60, 5]);
    }
}
