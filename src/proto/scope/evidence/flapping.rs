//! Decides whether this node keeps going down, and should be a reserve until it is steady.
//!
//! Each node judges itself and says so in its member record, so that all members compute the same owners. It learns of the downs of
//! earlier processes with its name from the other members. Of its own downs, only those after a pause count: without one it was running,
//! and the network or the member that declared it down is to blame.
//!
//! The other members carry the share of a reserve, and may not be able to. So it stops being one when any of them crashes.
//!
//! These downs do not count either:
//!
//! - a leave
//! - a crash of a process that ran another version of the service
//! - a crash that is attributed to a child
//! - a down that the node learns of long after it has joined (`BEGINS_WITHIN`), for example because of a partition
//! - a down that half of the nodes share, and therefore any down in a cluster of two
//!
//! If more than half of the members are flapping, no member is a reserve.

use std::time::Duration;

use super::Evidence;
use super::downs::hash;
use crate::base::backoff::Backoff;
use crate::base::sort::sort_by;
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::wire::evidence::DownCause;
use crate::proto::{Rule, Time, Wakeup};

/// Downs that are at most this far apart form a series.
const SERIES_GAP_MAX: Duration = Duration::from_mins(5);
/// The shortest series that makes a reserve. Two downs in a row happen on ordinary bad days.
const SERIES_MIN: u32 = 3;
/// For how long a node must be steady: after the shortest series, and after a long one.
const STEADY_FOR: Backoff = Backoff { min: Duration::from_mins(1), max: Duration::from_mins(5) };
/// For how long after it has settled a node may still become a reserve. The reports of its earlier downs arrive with its first pull or just
/// after it, unless a partition has kept them away.
const BEGINS_WITHIN: Duration = Duration::from_secs(5);
/// How many of its own downs a process remembers. More would not make it wait longer.
const STALLS_MAX: usize = 8;

/// What this process knows about its own downs.
#[derive(Debug)]
pub(super) struct Flapping {
    /// Whether the user lets it become a reserve.
    is_enabled: bool,
    /// When it has learnt that it was declared down during a pause, the oldest first.
    stalls: Vec<Time>,
    /// When it has settled or last come back.
    steady_since: Time,
    /// Until when it is a reserve.
    until: Option<Time>,
}

impl Flapping {
    pub(super) fn new(is_enabled: bool) -> Self {
        Flapping { is_enabled, stalls: Vec::new(), steady_since: Time::ZERO, until: None }
    }

    pub(super) fn is_on(&self) -> bool {
        self.until.is_some()
    }

    /// Returns how long ago this process has settled or last come back.
    pub(super) fn steady_for(&self, now: Time) -> Duration {
        now.since(self.steady_since)
    }

    /// Forgets the stalls since this time, because the other members have stalled too.
    pub(super) fn forget_stalls_since(&mut self, since: Time) {
        self.stalls.retain(|stall| *stall < since);
    }
}

/// Returns the length of the series of downs that ends now, given their ages.
fn series_len(mut ages: Vec<Duration>) -> u32 {
    sort_by(&mut ages, Ord::cmp);
    let mut previous = Duration::ZERO;
    let mut count = 0;
    for age in ages {
        if age - previous > SERIES_GAP_MAX {
            break;
        }
        previous = age;
        count += 1;
    }
    count
}

impl Evidence<'_> {
    /// Handles the news that this node was declared down during a pause.
    pub(crate) fn note_stall(&mut self, cx: &mut Context) {
        let flapping = &mut self.state.flapping;
        if flapping.stalls.len() == STALLS_MAX {
            flapping.stalls.remove(0);
        }
        // One of two members is half of them. Neither can know whether the other is better off.
        if self.roster.len() > 2 {
            flapping.stalls.push(cx.now());
        }
        self.begin_steady_period(cx);
    }

    /// Begins the time for which this node has to be steady, because it is about to settle or has just come back.
    pub(crate) fn begin_steady_period(&mut self, cx: &mut Context) {
        self.state.flapping.steady_since = cx.now();
        self.review_flapping(cx);
    }

    /// Publishes whether this node is flapping, if that has changed.
    pub(crate) fn review_flapping(&mut self, cx: &mut Context) {
        let downs = self.own_series_len(cx.now());
        let is_needed = self.has_other_gone_down(cx.now()) && cx.obeys(Rule::CrashesEndReserves);
        let flapping = &mut self.state.flapping;
        let is_enabled = flapping.is_enabled && cx.obeys(Rule::FlappingNodesAreReserves);
        let steady_for = STEADY_FOR.nth(downs.saturating_sub(SERIES_MIN));
        let end = flapping.steady_since + steady_for;
        // By then it has taken its share. As a reserve it would move those children away and back, which is what a reserve should avoid.
        let is_too_late = !flapping.is_on() && flapping.steady_for(cx.now()) > BEGINS_WITHIN;
        let is_flapping = is_enabled && downs >= SERIES_MIN && cx.now() < end && !is_too_late && !is_needed;
        let until = is_flapping.then_some(end);
        let before = std::mem::replace(&mut flapping.until, until);
        if is_flapping && before != until {
            cx.set_scope_timer(self.table.scope(), end.since(cx.now()), Wakeup::Settle, ScopeTimer::Steady);
        }
        if is_flapping == before.is_some() {
            return;
        }

        self.roster.change_me(cx, self.table, |record| record.is_flapping = is_flapping);
        if is_flapping {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), downs, steady_for],
                warn!(
                    scope = &*scope,
                    downs,
                    ?steady_for,
                    "this node keeps going down, so it is a reserve until it is steady; check its host and earlier logs"
                )
            );
        } else {
            line!(
                SCOPE,
                [scope = self.table.scope_name()],
                info!(scope = &*scope, "this node is no reserve any more, so it takes its share")
            );
        }
    }

    /// Whether a member that had its share has gone down without leaving, since this node's name last did. One that keeps going down
    /// itself does not count, or two such nodes would release each other in turn.
    fn has_other_gone_down(&self, now: Time) -> bool {
        let Some(me) = self.roster.get(self.table.me()) else { return false };
        let name = hash(&me.record.name);
        let downs = &self.state.downs;
        let crashes = downs.iter().filter(|noted| noted.down.name == name).map(|noted| noted.at.age(now));
        let stalls = self.state.flapping.stalls.iter().map(|at| now.since(*at));
        let Some(last_own) = crashes.chain(stalls).min() else { return false };
        let keeps_going_down = |other: u64| {
            let its_own = downs.iter().filter(|noted| noted.down.name == other && noted.down.cause != DownCause::Leave);
            series_len(its_own.map(|noted| noted.at.age(now)).collect()) >= SERIES_MIN
        };
        let mut later = downs.iter().filter(|noted| noted.had_share && noted.at.age(now) <= last_own);
        later.any(|noted| noted.down.name != name && !keeps_going_down(noted.down.name))
    }

    /// Returns how many downs in a row count against this node's name, up to the time since which it has been steady.
    fn own_series_len(&self, now: Time) -> u32 {
        let Some(me) = self.roster.get(self.table.me()) else { return 0 };
        let name = hash(&me.record.name);
        // A deploy that kills its processes says nothing about the new ones.
        let service = hash(&me.record.version);
        let flapping = &self.state.flapping;
        let steady_for = flapping.steady_for(now);

        let mut ages: Vec<Duration> = flapping.stalls.iter().map(|at| flapping.steady_since.since(*at)).collect();
        for noted in self.state.downs.iter() {
            let down = &noted.down;
            let is_predecessor = down.name == name && down.service == service && down.instance != self.table.me();
            if is_predecessor && down.cause == DownCause::Node {
                ages.push(noted.at.age(now).saturating_sub(steady_for));
            }
        }
        series_len(ages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_ends_at_the_first_long_gap() {
        let len = |ages: &[u64]| series_len(ages.iter().copied().map(Duration::from_secs).collect());
        assert_eq!(len(&[]), 0);
        assert_eq!(len(&[590, 10, 300]), 3);
        assert_eq!(len(&[10, 311, 320]), 1);
        assert_eq!(len(&[301, 310]), 0);
    }
}
