//! The limit on members. Live members come first, and down ones are remembered in the remaining capacity.

use std::time::Duration;

use foca::Timer;

use super::{Membership, Tick};
use crate::base::rate_limit::TokenBucket;
use crate::logging::line;
use crate::proto::{Stats, Time};

/// New members per second. Enough for up to a thousand nodes that start or heal at once; in larger clusters the rest is gossiped again and
/// added a second later. The limit slows down an attacker who forges members, which takes a key if the cluster has one, and lets the node
/// do other work in between.
const NEWCOMERS_PER_SECOND_MAX: usize = 1_024;
/// How often each warning about the limit is repeated.
const WARN_INTERVAL: Duration = Duration::from_hours(1);

/// The limits on the number of members and on their rate of arrival.
#[derive(Debug)]
pub(super) struct Capacity {
    max: usize,
    pub(super) newcomers: TokenBucket,
    /// When the node last warned that down members are forgotten early, and that newcomers are refused.
    warned: [Option<Time>; 2],
}

impl Capacity {
    pub(super) fn new(max: usize, now: Time) -> Self {
        Capacity { max, newcomers: TokenBucket::per_second(NEWCOMERS_PER_SECOND_MAX, now), warned: [None; 2] }
    }

    /// Returns whether a warning is due, and counts it as given if so.
    fn should_warn(&mut self, now: Time, is_full: bool) -> bool {
        let last = &mut self.warned[usize::from(is_full)];
        let is_due = last.is_none_or(|last| now.since(last) >= WARN_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

impl Membership {
    /// Returns how many identities are stored, including down ones.
    pub(crate) fn known(&self) -> usize {
        self.foca.iter_membership_state().len()
    }

    /// Returns how many members may be added now.
    pub(super) fn room(&mut self, now: Time) -> usize {
        let capacity = self.free_capacity(now);
        self.capacity.newcomers.left(now).min(capacity)
    }

    /// Returns how many members may be added in total. Down members make room.
    pub(super) fn free_capacity(&mut self, now: Time) -> usize {
        let free = self.capacity.max.saturating_sub(self.foca.num_members());
        if free == 0 && self.capacity.should_warn(now, true) {
            let members_max = self.capacity.max;
            line!(
                MEMBERSHIP,
                [members_max],
                warn!(members_max, "as many members live as limits.members_max allows, so others stay out; raise it")
            );
        }
        free
    }

    /// Evicts the members that have been down longest, while the limit is exceeded. If another node still lists one as alive, it returns
    /// until it is found silent.
    pub(super) fn evict_down(&mut self, now: Time, stats: &mut Stats) {
        let before = self.known();
        let removes_down = |tick: &Tick| matches!(tick, Tick::Swim(Timer::RemoveDown(_)));
        while self.known() > self.capacity.max {
            let Some(Tick::Swim(timer)) = self.timers.take_first(removes_down) else { break };
            self.sets.forget_sets();
            if self.foca.handle_timer(timer, &mut self.collected).is_err() {
                stats.swim_errors += 1;
            }
        }
        if self.known() < before && self.capacity.should_warn(now, false) {
            let members_max = self.capacity.max;
            line!(
                MEMBERSHIP,
                [members_max],
                warn!(
                    members_max,
                    "members come and go so fast that those which are down are forgotten within a day; raise limits.members_max"
                )
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Limits};
    use crate::proto::Rules;
    use crate::proto::membership::Presence;
    use crate::proto::testing::member;

    /// Goal: only live members count against the limit. Method: a limit of ten, a hundred members that come and go, then ten that stay, and
    /// one more.
    #[test]
    fn only_live_members_count_against_the_limit() {
        let config = Config { limits: Limits { members_max: 10, ..Limits::default() }, ..Config::default() };
        let mut members = Membership::new(member(1), &config, Rules::default(), [7; 32], Time::ZERO);
        let mut stats = Stats::default();
        for number in 2..102 {
            let now = Time::ZERO + Duration::from_secs(number);
            assert_eq!(members.ensure_active(now, member(number), &mut stats), Presence::Active, "{number}");
            assert!(members.declare_down(now, member(number), &mut stats));
            assert_eq!(members.known(), 10.min(number as usize - 1));
        }
        let now = Time::ZERO + Duration::from_secs(200);
        assert_eq!(members.presence(member(101)), Presence::Gone, "the last to go is remembered");
        assert_eq!(members.presence(member(2)), Presence::Unknown, "the first to go is forgotten");
        for number in 202..212 {
            assert_eq!(members.ensure_active(now, member(number), &mut stats), Presence::Active, "{number}");
        }
        assert_eq!(members.ensure_active(now, member(212), &mut stats), Presence::Unknown);
        assert_eq!((members.known(), members.active().len()), (10, 10));
    }
}
