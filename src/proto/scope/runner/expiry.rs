//! Finds the expired records of on-demand children that nothing runs: dormant actors, and children of a kind that no member has any more.
//!
//! Nothing else would remove them, and they would fill `limits.children_max`. A record may go early, because the saved state, the messages
//! and the tasks stay, and the next call writes a new one. So each node counts by its own clock, and no age is replicated.
//!
//! A crash leaves hundreds of thousands with the same time. So a sweep goes through the table a page at a time, and then sleeps until the
//! earliest time that it has seen. That takes no memory beside the table.

use std::time::Duration;

use super::Expiry;
use crate::base::ordered::OrdMap;
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Child, Entry, Local};
use crate::proto::{Rule, Time, Wakeup};
use crate::spec::{Kind, Spec};

/// A step visits this many entries and removes at most this many, which is 2,000 a second.
const STEP_INTERVAL: Duration = Duration::from_millis(50);
const VISITS_MAX: usize = 4_096;
const REMOVALS_MAX: usize = 100;
/// The shortest and the longest pause between two sweeps.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_hours(1);
/// The least time that a record stays. A member to which this node has permitted the start has claimed the child by then.
const KEPT_MIN: Duration = Duration::from_secs(5);
/// An actor that was dormant before this node owned it stays for this part of its idle timeout, within these bounds. If each owner counted
/// the whole timeout, frequent deploys would keep it for ever.
const INHERITED_DIVISOR: u32 = 16;
const INHERITED_MIN: Duration = Duration::from_secs(30);
const INHERITED_MAX: Duration = Duration::from_mins(4);
/// How long no member must have had a kind before its records go. A deploy that stops all old nodes first takes less. Each node
/// counts this time by itself, so a node that joins begins anew.
const KIND_GONE_AFTER: Duration = Duration::from_mins(10);
/// The records of a kind that no member has are without an owner, so any member may remove them. Each member waits this much longer than
/// the one before it.
const TURN_INTERVAL: Duration = Duration::from_secs(5);
/// The start of an actor that has been dormant for this long is no longer reported as a move or a takeover.
const TAKEOVER_WITHIN: Duration = Duration::from_secs(5);

/// When records expire, and how far the sweep for them has come.
#[derive(Debug, Default)]
pub(super) struct ExpiryState {
    idle_timeouts: Vec<(Kind, Duration)>,
    /// The kinds of the unplaced on-demand children. One that no member has comes with the time at which its records expire.
    unplaced_kinds: OrdMap<Kind, Option<Time>>,
    /// Whether the scope has more than half of the records that it may have. Dormant actors then stay for the least time.
    is_crowded: bool,
    /// The position before which the sweep continues, or `None` between sweeps.
    end: Option<usize>,
    /// The earliest expiry that is known for the next sweep.
    earliest: Option<Time>,
    /// The time of the next step.
    due: Option<Time>,
}

impl ExpiryState {
    pub(super) fn new(idle_timeouts: Vec<(Kind, Duration)>) -> Self {
        ExpiryState { idle_timeouts, ..ExpiryState::default() }
    }

    /// Records that no member can run a child, so that its kind is watched.
    pub(super) fn note_unplaced(&mut self, spec: &Spec) {
        if spec.is_on_demand() && !self.unplaced_kinds.contains_key(&spec.kind) {
            self.unplaced_kinds.insert(spec.kind.clone(), None);
        }
    }

    /// Returns when a record is removed, if it expires.
    fn time_of(&self, cx: &Context, entry: &Entry) -> Option<Time> {
        let child = entry.child()?;
        let spec = &entry.live()?.value.spec;
        if let Some(since) = child.dormant_since() {
            return Some(since + KEPT_MIN.max(self.time_kept(cx, child, &spec.kind)?));
        }
        let is_unclaimed = child.owner().is_none() && entry.claims().next().is_none();
        if is_unclaimed && spec.is_on_demand() { *self.unplaced_kinds.get(&spec.kind)? } else { None }
    }

    /// Returns how long this node keeps a dormant actor.
    fn time_kept(&self, cx: &Context, child: &Child, kind: &Kind) -> Option<Duration> {
        let &(_, timeout) = self.idle_timeouts.iter().find(|(other, _)| other == kind)?;
        let has_seen_run_end = matches!(child.local(), Local::Idle(Some(_)));
        if cx.lacks(Rule::DormantActorsDoNotPileUp) {
            Some(timeout)
        } else if self.is_crowded {
            Some(Duration::ZERO)
        } else if has_seen_run_end {
            Some(timeout)
        } else {
            Some((timeout / INHERITED_DIVISOR).clamp(INHERITED_MIN, INHERITED_MAX).min(timeout))
        }
    }

    fn note(&mut self, time: Time) {
        self.earliest = Some(self.earliest.map_or(time, |earliest| earliest.min(time)));
    }
}

impl Expiry<'_> {
    /// Begins the time for which this node leaves a child dormant, or begins it again.
    pub(super) fn begin_dormancy(&mut self, cx: &mut Context, key: &ChildKey) {
        self.table.set_dormant(key, Some(cx.now()));
        if let Some(time) = self.table.entry(key).and_then(|entry| self.state.time_of(cx, entry)) {
            self.state.note(time);
            self.schedule_expiry(cx, time);
        }
    }

    /// Ends that time, for a child that this node no longer leaves dormant.
    pub(super) fn end_dormancy(&mut self, cx: &Context, key: &ChildKey) {
        let since = self.table.child(key).and_then(Child::dormant_since);
        if since.is_some_and(|since| cx.now() >= since + TAKEOVER_WITHIN) {
            self.table.forget_previous_run(key);
        }
        self.table.set_dormant(key, None);
    }

    /// Begins a sweep if the scope is crowded or a kind is gone. Call it periodically.
    pub(crate) fn review_expiry(&mut self, cx: &mut Context) {
        let now = cx.now();
        self.state.is_crowded = self.table.records_len() > cx.config().limits.children_max / 2;
        self.review_unplaced_kinds(cx);

        let expiry = &*self.state;
        let needs_room = expiry.is_crowded && self.table.dormant_len() > 0;
        let is_any_kind_gone = expiry.unplaced_kinds.values().flatten().any(|time| *time <= now);
        if (needs_room || is_any_kind_gone) && expiry.end.is_none() {
            self.schedule_expiry(cx, now);
        }
    }

    /// Begins or ends the wait for each kind that has unplaced children.
    fn review_unplaced_kinds(&mut self, cx: &Context) {
        let kinds = &mut self.state.unplaced_kinds;
        if self.table.unplaced_len() == 0 || cx.lacks(Rule::RemovedKindsAreForgotten) {
            kinds.clear();
        }
        for (kind, expiry) in kinds.iter_mut() {
            if self.roster.iter().any(|(_, member)| member.record.kinds.contains(kind)) {
                *expiry = None;
            } else if expiry.is_none() {
                let turn = self.roster.iter().filter(|(member, _)| *member < self.table.me()).count();
                *expiry = Some(cx.now() + KIND_GONE_AFTER + TURN_INTERVAL * turn as u32);
                line!(
                    SCOPE,
                    [scope = self.table.scope_name(), kind],
                    info!(
                        scope = &*scope, %kind,
                        "no member has this kind; unless one joins within 10 minutes, its on-demand children leave the listing"
                    )
                );
            }
        }
    }

    fn schedule_expiry(&mut self, cx: &mut Context, time: Time) {
        let time = time.min(cx.now() + PAUSE_MAX);
        if self.state.due.is_none_or(|due| time < due) && cx.obeys(Rule::DormantActorsExpire) {
            self.state.due = Some(time);
            cx.set_scope_timer(self.table.scope(), time.since(cx.now()), Wakeup::Ask, ScopeTimer::Expiry);
        }
    }

    /// Handles the timer. Returns whether a step of the sweep is due, and there are records that may expire.
    pub(crate) fn begin_step(&mut self, cx: &Context) -> bool {
        // A timer can't be cancelled, so this may be one that an earlier timer has replaced.
        if self.state.due.is_none_or(|due| due > cx.now()) {
            return false;
        }
        self.state.due = None;

        // A member with one of those kinds may have joined since the last review.
        self.review_unplaced_kinds(cx);
        if self.table.dormant_len() == 0 && self.state.unplaced_kinds.is_empty() {
            self.state.end = None;
            self.state.earliest = None;
            return false;
        }
        true
    }

    /// Repeats a step later, because records may not be removed now.
    pub(crate) fn postpone_step(&mut self, cx: &mut Context) {
        self.schedule_expiry(cx, cx.now() + PAUSE_MIN);
    }

    /// Sets the timer for the next page or, after the last one, for the next sweep.
    pub(crate) fn end_step(&mut self, cx: &mut Context) {
        let now = cx.now();
        if self.state.end.is_some() {
            self.schedule_expiry(cx, now + STEP_INTERVAL);
        } else if let Some(earliest) = self.state.earliest.take() {
            self.schedule_expiry(cx, earliest.max(now + PAUSE_MIN));
        }
    }

    /// Returns the expired children of the next page, and moves on unless it has more of them.
    pub(crate) fn take_expired(&mut self, cx: &Context) -> Vec<ChildKey> {
        let expiry = &mut *self.state;
        // A removal moves the last entry into the gap, so a sweep from the end misses none.
        let end = expiry.end.unwrap_or(usize::MAX).min(self.table.len());
        let first = end.saturating_sub(VISITS_MAX);
        let mut expired = Vec::new();
        for (key, entry) in self.table.iter_from(first).take(end - first) {
            match expiry.time_of(cx, entry) {
                Some(time) if time > cx.now() => expiry.note(time),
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
