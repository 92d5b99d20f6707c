//! For how many members there is room: the living have their places, and the dead are remembered in those that are left.

use std::time::Duration;

use foca::Timer;

use super::{Membership, Tick};
use crate::logging::line;
use crate::proto::base::rate_limit::Allowance;
use crate::proto::{Identity, Stats, Time};

/// So many members may come within a second. More than any cluster has that starts at once or heals, up to a thousand nodes;
/// in larger ones members are told again, and come a second later. Whoever makes members up, which takes a key where there
/// is one, needs so much longer, and a node that works on them does other things in between.
const NEWCOMERS_PER_SECOND_MAX: usize = 1_024;
/// How often an operator is told that there are too few places.
const WARN_INTERVAL: Duration = Duration::from_secs(3_600);

/// The places of a node.
#[derive(Debug)]
pub(super) struct Capacity {
    max: usize,
    newcomers: Allowance,
    /// When it was told last that the dead are forgotten early, and that newcomers are kept out.
    warned: [Option<Time>; 2],
}

impl Capacity {
    pub(super) fn new(max: usize, now: Time) -> Self {
        Capacity { max, newcomers: Allowance::per_second(NEWCOMERS_PER_SECOND_MAX, now), warned: [None; 2] }
    }

    /// So many members have come.
    pub(super) fn take(&mut self, newcomers: usize) {
        self.newcomers.take(newcomers);
    }

    /// Whether this is to be told, which it then counts as.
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
    /// How many identities are kept, down ones included.
    pub(crate) fn known(&self) -> usize {
        self.foca.iter_membership_state().len()
    }

    /// How many members may come now.
    pub(super) fn room(&mut self, now: Time) -> usize {
        let capacity = self.free_capacity(now);
        self.capacity.newcomers.left(now).min(capacity)
    }

    /// How many members may come in the end. The dead make room.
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

    /// Forgets those that have been dead for longest, where there are more members than places. Whoever still speaks of them
    /// would bring them back for as long as it takes to notice that they are silent.
    pub(super) fn evict_down(&mut self, now: Time, stats: &mut Stats) {
        let before = self.known();
        while self.known() > self.capacity.max {
            let Some(timer) = self.take_oldest_down() else { break };
            self.sets.forget_sets();
            stats.swim_errors += u64::from(self.foca.handle_timer(timer, &mut self.collected).is_err());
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

    /// The timer by which whoever went first would be forgotten.
    fn take_oldest_down(&mut self) -> Option<Timer<Identity>> {
        let is_one = |tick: &Tick| matches!(tick, Tick::Swim(Timer::RemoveDown(_)));
        match self.timers.take_first(is_one) {
            Some(Tick::Swim(timer)) => Some(timer),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::config::{Config, Limits};
    use crate::proto::membership::Presence;
    use crate::proto::{InstanceId, Rules};

    fn identity(number: u16) -> Identity {
        let addr = SocketAddr::from(([10, 0, 0, 1], number));
        Identity { addr, bump: 0, instance: InstanceId::new(number.into()) }
    }

    /// Goal: those who have gone keep nobody out, and those who live do. Method: ten places, a hundred members that come and go,
    /// then as many as there are places, and one more.
    #[test]
    fn only_the_living_need_a_place() {
        let config = Config { limits: Limits { members_max: 10, ..Limits::default() }, ..Config::default() };
        let mut members = Membership::new(identity(1), &config, Rules::default(), [7; 32], Time::ZERO);
        let mut stats = Stats::default();
        for number in 2..102 {
            let now = Time::ZERO + Duration::from_secs(number.into());
            assert_eq!(members.ensure_active(now, identity(number), &mut stats), Presence::Active, "{number}");
            assert!(members.declare_down(now, identity(number), &mut stats));
            assert_eq!(members.known(), 10.min(usize::from(number) - 1));
        }
        let now = Time::ZERO + Duration::from_secs(200);
        assert_eq!(members.presence(identity(101)), Presence::Gone, "the last to go is remembered");
        assert_eq!(members.presence(identity(2)), Presence::Unknown, "the first to go is forgotten");
        for number in 202..212 {
            assert_eq!(members.ensure_active(now, identity(number), &mut stats), Presence::Active, "{number}");
        }
        assert_eq!(members.ensure_active(now, identity(212), &mut stats), Presence::Unknown);
        assert_eq!((members.known(), members.active().len()), (10, 10));
    }
}
