//! Removes the dormant actors that this node owns, after their idle timeout.
//!
//! A crash leaves hundreds of thousands with the same time. So a sweep goes through the table a page at a time, and then sleeps until the
//! earliest time that it has seen. That takes no memory beside the table.

use std::time::Duration;

use super::Runner;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::delivery::Notice;
use crate::proto::scope::table::{Child, Entry};
use crate::proto::{Rule, Time, Wakeup};
use crate::spec::Kind;

/// A step visits this many entries and removes at most this many, which is 2,000 a second.
const STEP_INTERVAL: Duration = Duration::from_millis(50);
const VISITS_MAX: usize = 4_096;
const REMOVALS_MAX: usize = 100;
/// The shortest and the longest pause between two sweeps.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// The least time that a record stays. A member to which this node has permitted the start has claimed the child by then.
const KEPT_MIN: Duration = Duration::from_secs(5);
/// The start of an actor that has been dormant for this long is no longer reported as a move or a takeover.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    idle_timeouts: Vec<(Kind, Duration)>,
    /// The position before which the sweep continues, or `None` between sweeps.
    end: Option<usize>,
    /// The earliest expiry that is known for the next sweep.
    earliest: Option<Time>,
    /// The time of the next step.
    due: Option<Time>,
}

impl Expiry {
    pub(super) fn new(idle_timeouts: Vec<(Kind, Duration)>) -> Self {
        Expiry { idle_timeouts, ..Expiry::default() }
    }

    /// Returns when a child is removed, if it is dormant.
    fn time_of(&self, entry: &Entry) -> Option<Time> {
        let since = entry.child()?.dormant_since()?;
        let spec = &entry.record()?.value.spec;
        let (_, timeout) = self.idle_timeouts.iter().find(|(kind, _)| *kind == spec.kind)?;
        Some(since + KEPT_MIN.max(*timeout))
    }

    fn note(&mut self, time: Time) {
        self.earliest = Some(self.earliest.map_or(time, |earliest| earliest.min(time)));
    }
}

impl Runner<'_> {
    /// Begins the idle timeout of a child that this node leaves dormant, or begins it again.
    pub(super) fn begin_dormancy(&mut self, cx: &mut Context, key: &ChildKey) {
        self.table.set_dormant(key, Some(cx.now()));
        if let Some(time) = self.table.entry(key).and_then(|entry| self.state.expiry.time_of(entry)) {
            self.state.expiry.note(time);
            self.schedule_expiry(cx, time);
        }
    }

    /// Ends the idle timeout of a child that this node no longer leaves dormant.
    pub(super) fn end_dormancy(&mut self, cx: &Context, key: &ChildKey) {
        let since = self.table.child(key).and_then(Child::dormant_since);
        if since.is_some_and(|since| cx.now() >= since + TAKEOVER_WITHIN) {
            self.table.forget_previous_run(key);
        }
        self.table.set_dormant(key, None);
    }

    fn schedule_expiry(&mut self, cx: &mut Context, time: Time) {
        let time = time.min(cx.now() + PAUSE_MAX);
        if self.state.expiry.due.is_none_or(|due| time < due) && !cx.lacks(Rule::DormantActorsExpire) {
            self.state.expiry.due = Some(time);
            cx.set_scope_timer(self.table.scope(), time.since(cx.now()), Wakeup::Ask, ScopeTimer::Expiry);
        }
    }

    /// Handles the timer: takes the next step of the sweep.
    pub(crate) fn expire_dormant(&mut self, cx: &mut Context) {
        let now = cx.now();
        if self.state.expiry.due.is_none_or(|due| due > now) {
            return;
        }
        self.state.expiry.due = None;

        if self.table.dormant_len() == 0 {
            self.state.expiry.end = None;
            self.state.expiry.earliest = None;
            return;
        }
        if !self.may_remove_dormant(cx) {
            self.schedule_expiry(cx, now + PAUSE_MIN);
            return;
        }

        for key in self.take_expired(now) {
            self.writer().remove(cx, &key, Some(Notice::Idle));
        }
        if self.state.expiry.end.is_some() {
            self.schedule_expiry(cx, now + STEP_INTERVAL);
        } else if let Some(earliest) = self.state.expiry.earliest.take() {
            self.schedule_expiry(cx, earliest.max(now + PAUSE_MIN));
        }
    }

    /// The conditions of an idle stop: no other node may run the child unnoticed, and the store can give it a new record.
    fn may_remove_dormant(&mut self, cx: &Context) -> bool {
        let is_store_away = self
            .store
            .as_ref()
            .is_some_and(|store| !store.lease.is_fresh(cx.now()) || store.saves.health.has_failure());
        !is_store_away && self.stops().is_up_to_date(cx)
    }

    /// Returns the expired children of the next page, and moves on unless it has more of them.
    fn take_expired(&mut self, now: Time) -> Vec<ChildKey> {
        let expiry = &mut self.state.expiry;
        // A removal moves the last entry into the gap, so a sweep from the end misses none.
        let end = expiry.end.unwrap_or(usize::MAX).min(self.table.len());
        let first = end.saturating_sub(VISITS_MAX);
        let mut expired = Vec::new();
        for (key, entry) in self.table.iter_from(first).take(end - first) {
            match expiry.time_of(entry) {
                Some(time) if time > now => expiry.note(time),
                Some(_) if expired.len() == REMOVALS_MAX => {
                    expiry.end = Some(end);
                    return expired;
                }
                Some(_) => expired.push(key.clone()),
                None => {}
            }
        }
        expiry.end = Some(first).filter(|first| *first > 0);
        expired
    }
}
