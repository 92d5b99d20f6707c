//! Measures how much each run has to do, for operators. Nothing here needs a timer.

use std::sync::Arc;
use std::time::Duration;

use super::Calls;
use super::wire::Target;
use crate::admin::ChildLoad;
use crate::proto::{ScopeId, ScopeStats, Time};
use crate::spec::{ChildId, Kind};

mod shed;
mod unopened;

pub(super) use shed::ShedLog;
pub(super) use unopened::Unopened;
pub use unopened::UnopenedInbox;

/// An inbox with this many requests is *long*, and is found without passing over all.
pub(super) const LONG_MIN: usize = 10;
/// A long inbox is *behind* once its first request has waited this long. Many callers of a fast child are no problem.
const BEHIND_AFTER: Duration = Duration::from_secs(1);
const WINDOW_NANOS: u64 = 10_000_000_000;

/// Counts the requests in the current and the previous window of time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rate {
    window: u32,
    current: u32,
    previous: u32,
}

impl Rate {
    fn at(self, now: Time) -> Rate {
        let window = (now.as_nanos() / WINDOW_NANOS) as u32;
        match window.saturating_sub(self.window) {
            0 => self,
            1 => Rate { window, current: 0, previous: self.current },
            _ => Rate { window, current: 0, previous: 0 },
        }
    }

    pub(super) fn count(&mut self, now: Time) {
        *self = self.at(now);
        self.current = self.current.saturating_add(1);
    }

    pub(super) fn per_minute(self, now: Time) -> u64 {
        let Rate { current, previous, .. } = self.at(now);
        let nanos = WINDOW_NANOS + now.as_nanos() % WINDOW_NANOS;
        (u64::from(current) + u64::from(previous)) * 60_000 / (nanos / 1_000_000)
    }
}

/// How much the run of a child has to do.
#[derive(Clone, Debug)]
pub struct InboxLoad {
    /// The child.
    pub id: ChildId,
    /// Its kind.
    pub kind: Kind,
    /// The rate at which it takes requests and durable messages.
    pub per_minute: u64,
    /// The number of waiting requests.
    pub len: usize,
    /// How long the first has waited.
    pub wait: Duration,
}

impl InboxLoad {
    /// Adds the kinds to the result of [`Calls::unopened_inboxes`]. Children without one are left out.
    pub fn of_unopened(unopened: &[UnopenedInbox], kind_of: impl Fn(&ChildId) -> Option<Kind>) -> Vec<InboxLoad> {
        let mut loads = Vec::new();
        for inbox in unopened {
            let id = inbox.to.id();
            if let Some(kind) = kind_of(id) {
                loads.push(InboxLoad { id: id.clone(), kind, per_minute: 0, len: inbox.len, wait: inbox.wait });
            }
        }
        loads
    }

    /// Returns the loads that are behind, and sets the gauges for inboxes.
    pub fn behind(mut loads: Vec<InboxLoad>, stats: &mut ScopeStats) -> Vec<InboxLoad> {
        loads.retain(|load| load.len >= LONG_MIN);
        stats.inbox_requests_max = loads.iter().map(|load| load.len as u64).max().unwrap_or_default();
        loads.retain(|load| load.wait >= BEHIND_AFTER);
        stats.inboxes_behind = loads.len() as u64;
        loads
    }

    /// Adds the name of this node.
    pub fn on(self, node: &Arc<str>) -> ChildLoad {
        let InboxLoad { id, kind, per_minute, len, wait } = self;
        ChildLoad { id, kind, node: node.clone(), requests_per_minute: per_minute, inbox_len: len, inbox_wait: wait }
    }
}

impl<C, W> Calls<C, W> {
    /// Counts a durable message that a run has taken.
    pub fn count_message(&mut self, now: Time, to: &Target) {
        self.inboxes.count(now, to);
    }

    /// Returns the loads other than zero among `max` inboxes from a position on, and the next position.
    pub fn loads(&self, now: Time, scope: ScopeId, first: usize, max: usize) -> (Vec<InboxLoad>, Option<usize>) {
        let loads = self.inboxes.loads(now, scope, first, max);
        let end = first + max;
        let next = (end < self.inboxes.len()).then_some(end);
        (loads, next)
    }

    /// Returns the loads of the long inboxes. It passes only over those that have been long lately.
    pub fn long_inboxes(&mut self, now: Time, scope: ScopeId) -> Vec<InboxLoad> {
        self.inboxes.long(now, scope)
    }

    /// Returns up to 16 children for which requests were refused in the last 30 s, because they are overloaded.
    pub fn overloaded(&self, now: Time, scope: ScopeId) -> Vec<ChildId> {
        self.conns.shed.overloaded(now, scope)
    }

    /// Returns the children that have not opened their inbox, with how many requests wait for that, and the longest wait.
    pub fn unopened_inboxes(&mut self, now: Time, scope: ScopeId) -> Vec<UnopenedInbox> {
        let waiting = self.inboxes.unopened.waiting(now).into_iter();
        waiting.filter(|child| child.to.scope() == scope && self.inbox_len(&child.to).is_none()).collect()
    }
}
