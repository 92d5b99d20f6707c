//! The open wake calls of a node. A wake call makes a child fetch its durable messages, and starts it if needed.
//!
//! Without a limit, a backlog of messages would flood the cluster with such calls. With a single limit, receivers that do not answer would
//! take all of its places. So each group of receivers has a limit of its own, and a child has at most one open call (A11, A14).
//!
//! A call that fails or finds no place is not lost, because the child's wake row stays in the store for a later poll.
//!
//! - **A11** A node has at most 512 open wake calls for a kind, and 64 for its children that were polled before. A wake call times out
//!   after 2 s, and one that fails sooner keeps its place for a second. Polls of a child that does not fetch back off from 1 s to 30 s, so
//!   a run fetches once without a wake call. Otherwise a child that takes 2 s to start would never get its messages. The first run of an
//!   on-demand child makes that fetch only if it is exclusive, or finds no request in its inbox.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::base::log_throttle::LogThrottle;
use crate::base::ordered::OrdMap;
use crate::error::CallError;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::{Carried, WakeGroup};
use crate::proto::{Output, Rule, Time};
use crate::spec::Spec;

/// The most open wake calls of a group.
const WAKE_CALLS_MAX: usize = 512;
/// The limit for children that were polled before. It is lower, because they have failed before and cost a start each time.
const REPEATS_MAX: usize = 64;
/// The most polled children of a group that wait for their wake call. One poll brings fewer, and the next ones pass over the group.
const WAITING_MAX: usize = 1_024;
/// The most groups. Further kinds share one.
const GROUPS_MAX: usize = 256;
/// Enough for a start or a move. A child that can't start takes one of the open wake calls for this long.
const WAKE_CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A wake call that fails at once keeps its place for this long, or a backlog for a missing kind would keep the node busy.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// A failed wake call is logged from this poll on, 15 s after the first. A failover takes less.
const POLLS_REPORTED: u32 = 5;

/// A wake call that is to be made.
#[derive(Debug)]
pub(super) struct WakeCall {
    /// The spec with which to start the child, if it is on demand.
    pub(super) start: Option<Arc<Spec>>,
    /// How often the child was polled since it last handled its messages.
    pub(super) polls: u32,
    /// A message that the call carries, which saves the run a fetch (A19).
    pub(super) carried: Option<Box<Carried>>,
}

/// A wake call that has no result yet.
#[derive(Debug)]
struct Open {
    wake_call: WakeCall,
    /// The group in which it takes a place.
    group: WakeGroup,
    sent: Time,
    /// Whether another message has become due since it was sent. The fetch that it causes may miss that one.
    must_call_again: bool,
}

/// The places of one group. It exists only while one is taken.
#[derive(Debug, Default)]
struct Group {
    /// The number of its open wake calls, and of the failed ones that keep their place.
    taken: usize,
    /// The wake calls that get the next free places.
    waiting: VecDeque<(ChildKey, WakeCall)>,
}

/// The wake calls that are open or wait for a place, and the places that each group has taken.
#[derive(Debug)]
pub(super) struct WakeCalls {
    open: OrdMap<ChildKey, Open>,
    groups: OrdMap<WakeGroup, Group>,
    /// Until when each failed wake call keeps its place.
    failed: VecDeque<(Time, WakeGroup)>,
    /// Whether polls can pass over a group. If not, all wake calls are in one.
    pub(super) has_groups: bool,
    warnings: LogThrottle<ChildKey>,
}

fn limit(group: &WakeGroup) -> usize {
    if group.is_repeat { REPEATS_MAX } else { WAKE_CALLS_MAX }
}

impl WakeCalls {
    pub(super) fn new(warnings: LogThrottle<ChildKey>) -> Self {
        WakeCalls { open: OrdMap::new(), groups: OrdMap::new(), failed: VecDeque::new(), has_groups: true, warnings }
    }

    /// Returns the group whose limit applies to a wake call of this group. That is the shared default group if the store does not support
    /// groups, or if there are too many.
    pub(super) fn counted_in(&self, group: WakeGroup) -> WakeGroup {
        let fits = self.groups.len() < GROUPS_MAX || self.groups.contains_key(&group);
        if self.has_groups && fits { group } else { WakeGroup::default() }
    }

    /// Returns how many more wake calls a group may open.
    pub(super) fn room(&self, cx: &Context, group: &WakeGroup) -> usize {
        // Without a bound, a backlog of messages would flood the cluster with wake calls.
        if cx.lacks(Rule::WakeCallsAreBounded) {
            return limit(group);
        }
        let taken = self.groups.get(group).map_or(0, |calls| calls.taken);
        limit(group).saturating_sub(taken)
    }

    /// Whether a group has enough room to be worth a poll. Otherwise each call that ends would cause a poll for one child.
    pub(super) fn wants_more(&self, cx: &Context, group: &WakeGroup) -> bool {
        self.room(cx, group) >= limit(group) / 8
    }

    pub(super) fn is_open(&self, key: &ChildKey) -> bool {
        self.open.contains_key(key)
    }

    /// Makes a wake call, or notes that an open wake call has to be repeated. Returns the wake call if its group has no room.
    pub(super) fn try_wake(
        &mut self,
        cx: &mut Context,
        table: &Table,
        key: &ChildKey,
        group: &WakeGroup,
        mut wake_call: WakeCall,
    ) -> Result<(), WakeCall> {
        // Only a call that is made at once carries its message. After one that is queued or repeated, the run fetches it.
        let carried = wake_call.carried.take();
        // A child has one open call at a time. The new one is merged into that, and follows when it has succeeded.
        if let Some(Open { wake_call: open, must_call_again, .. }) = self.open.get_mut(key) {
            if wake_call.start.is_some() {
                open.start = wake_call.start;
            }
            open.polls = wake_call.polls.max(open.polls);
            *must_call_again = true;
        } else if self.room(cx, group) == 0 {
            return Err(wake_call);
        } else {
            let id = key.id().clone();
            let start = wake_call.start.clone();
            let body = carried.map(|carried| carried.encode()).unwrap_or_default();
            cx.output(Output::WakeCall { scope: table.scope(), id, start, body, timeout: WAKE_CALL_TIMEOUT });
            self.groups.entry(group.clone()).or_default().taken += 1;
            self.open
                .insert(key.clone(), Open { wake_call, group: group.clone(), sent: cx.now(), must_call_again: false });
        }
        Ok(())
    }

    /// Keeps a wake call until its group has room. If too many wait, a later poll brings it again.
    pub(super) fn queue(&mut self, key: ChildKey, group: &WakeGroup, wake_call: WakeCall) {
        if let Some(group) = self.groups.get_mut(group).filter(|group| group.waiting.len() < WAITING_MAX) {
            group.waiting.push_back((key, wake_call));
        }
    }

    /// Handles the result of a wake call. A later poll repeats one that has failed.
    pub(super) fn end(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, result: Result<(), CallError>) {
        let Some(Open { wake_call, group, sent, must_call_again }) = self.open.remove(key) else { return };
        let Err(error) = result else {
            // At the front of the queue, it gets the place that is freed next.
            if must_call_again && let Some(calls) = self.groups.get_mut(&group) {
                calls.waiting.push_front((key.clone(), wake_call));
            }
            self.release(cx, table, &group);
            return;
        };

        cx.count().knocks_failed += 1;
        if wake_call.polls >= POLLS_REPORTED && self.warnings.note(cx.now(), key.clone()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), child = key.id().clone(), error],
                warn!(scope = &*scope, %child, %error, "durable messages wait for a child that can't be reached; see the error")
            );
        }

        // Without groups, a place that is kept would be missing for the receivers of all other kinds.
        if self.has_groups && cx.now().since(sent) < FAILURE_PAUSE {
            self.failed.push_back((cx.now() + FAILURE_PAUSE, group));
        } else {
            self.release(cx, table, &group);
        }
    }

    /// Returns when [`expire`](Self::expire) is due.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.failed.front().map(|(until, _)| *until)
    }

    /// Frees the places of failed wake calls.
    pub(super) fn expire(&mut self, cx: &mut Context, table: &Table) {
        while self.deadline().is_some_and(|until| until <= cx.now())
            && let Some((_, group)) = self.failed.pop_front()
        {
            self.release(cx, table, &group);
        }
    }

    /// Frees a place in a group, and gives it to the next wake call that waits.
    fn release(&mut self, cx: &mut Context, table: &Table, group: &WakeGroup) {
        if let Some(calls) = self.groups.get_mut(group) {
            calls.taken -= 1;
        }
        // A wake call takes no place if its child has an open one, so it may take several to fill the place.
        while self.room(cx, group) > 0
            && let Some(calls) = self.groups.get_mut(group)
            && let Some((key, wake_call)) = calls.waiting.pop_front()
        {
            _ = self.try_wake(cx, table, &key, group, wake_call);
        }
        if self.groups.get(group).is_some_and(|calls| calls.taken == 0) {
            self.groups.remove(group);
        }
    }
}
