//! Why this node takes a new identity: others have declared it down, they still know an earlier process at its address, or another live
//! process uses that address.

use std::collections::VecDeque;
use std::time::Duration;

use super::Change;
use crate::base::backoff::Backoff;
use crate::config::Profile;
use crate::proto::{Identity, Rule, Rules, Time};

/// How many renewals within [`WINDOW`] an earlier process at this address can explain. More mean that a live one uses it.
const RENEWALS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(10);
/// How long this node is then muted before it tries again. The time doubles up to the maximum, so a conflict that has ended keeps the node
/// out for about as long again, and one that lasts disturbs the other process once a minute.
const PAUSE: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_mins(1) };

#[derive(Debug)]
struct Renewal {
    at: Time,
    /// Whether a false suspicion may be its cause.
    is_explained: bool,
}

/// The recent identity changes of this node.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    recent: VecDeque<Renewal>,
    /// The latest identity of another process at this address that a member has sent a packet to.
    rival: Option<Identity>,
    /// When that process was last seen to have taken a new identity. An earlier process can't do that any more.
    rival_renewed: Option<Time>,
    rules: Rules,
    /// When another node first treated this process as a member.
    accepted: Option<Time>,
    /// No silent member is declared down sooner than this.
    suspicion_min: Duration,
    /// Whether the next renewal is known to be because of another process at this address.
    is_for_predecessor: bool,
    muted_until: Option<Time>,
    /// How long this node was muted the last time.
    pause: Duration,
}

impl Renewals {
    pub(super) fn new(profile: Profile, rules: Rules) -> Self {
        Renewals { suspicion_min: profile.suspicion_min(), rules, ..Renewals::default() }
    }

    /// Notes that another node treats this process as a member. Before that, none can have declared it down.
    pub(super) fn note_accepted(&mut self, now: Time) {
        self.accepted.get_or_insert(now);
    }

    /// Records whether the next renewal is known to be because of another process at this address.
    pub(super) fn note_cause(&mut self, is_predecessor: bool) {
        self.is_for_predecessor = is_predecessor;
    }

    /// Notes a packet for another process at this address.
    pub(super) fn note_rival(&mut self, now: Time, rival: Identity) {
        let known = self.rival.filter(|known| known.instance == rival.instance);
        match known {
            Some(known) if known.bump >= rival.bump => return,
            Some(_) => self.rival_renewed = Some(now),
            None => {}
        }
        self.rival = Some(rival);
    }

    /// Records a new identity, and returns what it means.
    pub(super) fn note(&mut self, now: Time) -> Change {
        // Members that joined later do not remember the earlier process, and accept this one. The others reject it with the same message as
        // a member that was declared down, but sooner than that can have happened.
        let is_long_ago = |at: Time| now.since(at) >= self.suspicion_min;
        let lacks_patience = self.rules.lacks(Rule::RestartsRaiseNoAlarm);
        let may_be_down = self.accepted.is_some_and(|accepted| is_long_ago(accepted) || lacks_patience);
        let is_for_predecessor = std::mem::take(&mut self.is_for_predecessor);
        let was_declared_down = may_be_down && !is_for_predecessor;

        // Each new identity can be declared down again, if this node keeps stalling. But that takes a whole suspicion.
        let is_explained = was_declared_down && self.recent.back().is_none_or(|last| is_long_ago(last.at));
        self.recent.push_back(Renewal { at: now, is_explained });
        self.recent.retain(|renewal| now.since(renewal.at) <= WINDOW);

        // On slow links, two live processes take their turns as slowly as suspicions end.
        let has_live_rival = self.rival_renewed.is_some_and(|at| now.since(at) <= WINDOW);
        let counts_all = has_live_rival || self.rules.lacks(Rule::FalseDownsAreNoConflict);
        let counted = self.recent.iter().filter(|renewal| counts_all || !renewal.is_explained).count();
        if counted > RENEWALS_MAX {
            self.recent.clear();
            let is_same = self.muted_until.is_some_and(|until| now.since(until) < PAUSE.max);
            self.pause = if is_same { PAUSE.after(self.pause) } else { PAUSE.min };
            self.muted_until = Some(now + self.pause);
            Change::AddressConflict
        } else if was_declared_down {
            Change::Rejoined
        } else {
            Change::Succeeded
        }
    }

    /// Whether this node is silent about itself, because another process uses its address.
    pub(super) fn is_muted(&self, now: Time) -> bool {
        self.muted_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Goal: a restart, a false suspicion and two processes at one address are distinguished. Method: new identities before and after this
    /// node was accepted, and too many of them.
    #[test]
    fn the_reasons_for_a_new_identity_are_distinguished() {
        let mut renewals = Renewals::new(Profile::Lan, Rules::default());
        let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
        assert_matches!(renewals.note(at(1)), Change::Succeeded);
        renewals.note_accepted(at(1));
        assert_matches!(renewals.note(at(2)), Change::Succeeded, "too soon for a death");
        renewals.note_cause(true);
        assert_matches!(renewals.note(at(5)), Change::Succeeded);
        assert!((19..24).all(|second| matches!(renewals.note(at(second)), Change::Rejoined)));
        assert_matches!((renewals.note(at(24)), renewals.note(at(25))), (Change::Rejoined, Change::AddressConflict));
        assert!(renewals.is_muted(at(29)) && !renewals.is_muted(at(30)));
    }

    /// Goal: a node that keeps stalling is not muted. Method: it is declared down as often as suspicions allow.
    #[test]
    fn repeated_downs_are_no_conflict() {
        let mut renewals = Renewals::new(Profile::Local, Rules::default());
        renewals.note_accepted(Time::ZERO);
        for count in 1..50 {
            let now = Time::ZERO + Profile::Local.suspicion_min() * count;
            assert_eq!(renewals.note(now), Change::Rejoined);
        }
    }

    /// Goal: a conflict that lasts disturbs the other process less and less, and one that ends is soon forgotten. Method: conflicts one
    /// after the other, then one long after.
    #[test]
    fn pauses_grow_while_the_conflict_lasts() {
        let mut renewals = Renewals::default();
        let mut now = Time::ZERO;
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
