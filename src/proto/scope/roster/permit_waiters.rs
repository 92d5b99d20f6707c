//! How many moved children wait for their first permit of a shared rate, and how long a rolling update waits for them.
//!
//! Those children are down, and have shown nothing about the new version. Each further move would only lengthen their queue.

use std::time::Duration;

use super::Roster;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::scope::table::Table;

/// How long an update waits at most while the new version is being tried. A host is blamed within this time even if its runs fail slowly.
/// What is still unclear then is a single faulty child, which must not stop the update.
const UNDECIDED_MAX: Duration = Duration::from_mins(2);
/// How much longer it waits for waiters that do not decrease, as during a hold. The sum is the default progress deadline of Kubernetes.
const STALLED_MAX: Duration = Duration::from_mins(8);

/// The time for which a node holds up a rolling update.
///
/// Time that ends with a decrease of the waiters is not counted. Time that ends with an increase is, so waiters that come and go can't
/// hold the update up for ever.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RolloutPatience {
    observed_at: Option<Time>,
    waiters: u32,
    /// The time without waiters.
    undecided: Duration,
    /// The time with waiters that has ended with an increase.
    stalled: Duration,
    /// For how long there have been as many waiters as now.
    unchanged: Duration,
}

impl RolloutPatience {
    /// Counts the time since the last call, and records the current number of waiters.
    pub(crate) fn observe(&mut self, now: Time, waiters: u32) {
        let elapsed = now.since(self.observed_at.unwrap_or(now));
        if self.waiters == 0 && waiters == 0 {
            self.undecided += elapsed;
        } else {
            self.unchanged += elapsed;
        }
        if waiters > self.waiters {
            self.stalled += self.unchanged;
        }
        if waiters != self.waiters {
            self.unchanged = Duration::ZERO;
        }
        self.observed_at = Some(now);
        self.waiters = waiters;
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        let beyond_pause = (self.stalled + self.unchanged).saturating_sub(STALLED_MAX);
        self.undecided + beyond_pause >= UNDECIDED_MAX
    }
}

impl Roster {
    /// Publishes this node's number of waiters. With a single version nobody reads it, so a failover causes no further traffic.
    pub(crate) fn publish_permit_waiters(&mut self, cx: &mut Context, table: &mut Table, count: u32) {
        let count = if self.newest_version().is_some() { count } else { 0 };
        let published = self.get(self.me).and_then(|me| me.record.permit_waiters);
        if count != published.unwrap_or(0) {
            self.change_me(cx, table, |record| record.permit_waiters = Some(count));
        }
    }

    /// Returns the waiters of all members, if this node is a step of a rolling update. Returns `None` if no member has ever published any.
    ///
    /// Only the newest of several versions counts as an update, because a rollback must not wait. A node that shares no kind with another
    /// version replaces no child's node, like a worker beside a web tier with a version of its own.
    pub(crate) fn permit_waiters(&self) -> Option<u32> {
        let is_newest = self.newest_version()? == self.get(self.me)?.record.version;
        if !is_newest || !self.shares_kind_with_other_version() {
            return None;
        }
        let present = self.members.values().filter(|member| !member.record.left);
        present.filter_map(|member| member.record.permit_waiters).reduce(u32::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many seconds the patience ends, given the waiters at each second.
    fn lasts(waiters: impl Fn(u32) -> u32) -> Option<u32> {
        let mut patience = RolloutPatience::default();
        for second in 0..10_000 {
            patience.observe(Time::ZERO + Duration::from_secs(second.into()), waiters(second));
            if patience.is_exhausted() {
                return Some(second);
            }
        }
        None
    }

    #[test]
    fn only_decreasing_waiters_pause_an_update_without_a_limit() {
        assert_eq!(lasts(|_| 0), Some(120));
        assert_eq!(lasts(|_| 7), Some(600));
        assert_eq!(lasts(|second| second + 1), Some(600));
        assert_eq!(lasts(|second| 50_u32.saturating_sub(second / 60)), Some(3_120));
        assert_eq!(lasts(|second| 7 + second % 2), Some(1_199));
    }
}
