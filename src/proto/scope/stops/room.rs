//! Limits the on-demand children of each kind on this node, which would otherwise fill its memory.
//!
//! A new child waits for room, which the least recently used idle children make. A child that has run elsewhere is taken even beyond the
//! limit, because it may be in use and has nowhere else to go. Idle ones are then stopped until the limit holds again. A child that backs
//! off takes no room, and its next run waits like a new child. So does a dormant actor: otherwise each crash for lack of memory would
//! leave more actors that may start beyond the limit.
//!
//! A child that a caller waits for gets room before those that only have durable messages, which still get one turn in eight.
//!
//! A child that another one waits for may exceed the limit, or children that call each other could take all room and never become idle.
//! Each step of such a chain of calls gets more room than the one before.

use std::cmp::Reverse;
use std::time::Duration;

use super::{Stops, StopsState};
use crate::base::backoff::Backoff;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::start_budget::LEVELS;
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Run, has_run};
use crate::proto::{Output, Rule, Time, Wakeup};
use crate::spec::Kind;

/// The first and the longest pause before idle children are looked for again. It doubles while none is found.
const RETRY: Backoff = Backoff { min: Duration::from_millis(1), max: Duration::from_millis(512) };
/// Among up to this many children a search is cheap, and an idle one that it misses is a notable part of the room. So the pause grows by
/// only this part of itself, and that is about the share of its time for which a child stays although it is idle.
const FEW_CHILDREN: usize = 1_024;
const RETRY_DIVISOR: u32 = 8;
/// After this wait for room, the reason is published. An idle child usually makes room sooner.
const PUBLISH_AFTER: Duration = Duration::from_millis(50);
/// After this wait a child is removed. A call that still waits starts it again.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Each step in a chain of calls may exceed the limit by this part of it.
const STEP_DIVISOR: usize = 8;
/// How many children in a row may get room before the one that has waited longest.
const OVERTAKES_MAX: u32 = 7;
/// How often a full node logs that.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// The limit of each kind that has one.
#[derive(Debug, Default)]
pub(super) struct Limits(OrdMap<Kind, Limit>);

/// What the limit of its kind means for the next run of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    /// The child has no limit, or has its room already.
    Unneeded,
    /// It has taken room, possibly beyond the limit.
    Granted,
    /// It waits for room.
    Queued,
}

/// The children of one kind that have room or wait for it, and the search for idle ones.
#[derive(Debug, Default)]
struct Limit {
    max: usize,
    /// The children that take room, and how many of them are stopping as idle.
    count: usize,
    stopping: usize,
    /// The children that wait for room, the longest wait first.
    waiting: OrdSet<(Time, ChildKey)>,
    /// The children in `waiting` that callers wait for, the highest level first, and some that no longer wait.
    awaited: OrdSet<(Reverse<u8>, Time, ChildKey)>,
    /// How many of those in a row have overtaken the child that has waited longest.
    overtakes: u32,
    /// Whether an eviction waits for the store, or for other stops.
    is_held: bool,
    /// The pause before the next search for idle children.
    retry: Duration,
    /// When the earliest timer fires.
    timer: Option<Time>,
    /// When the lack of room was last logged.
    warned: Option<Time>,
}

impl Limit {
    /// Whether a child that is wanted at this level may start.
    fn has_room(&self, level: u8) -> bool {
        let steps = usize::from(level.saturating_sub(1));
        let extra = steps * self.max.div_ceil(STEP_DIVISOR);
        self.count < self.max.saturating_add(extra)
    }

    /// Takes the child that starts next, if there is room for it, with its level.
    fn admit_next(&mut self) -> Option<(ChildKey, u8)> {
        // A child at a higher level is called by one that holds room, so it overtakes without limit.
        let may_go = |limit: &Limit, level| limit.has_room(level) && (level > 1 || limit.overtakes < OVERTAKES_MAX);
        while self.awaited.first().is_some_and(|(Reverse(level), ..)| may_go(self, *level))
            && let Some((Reverse(level), since, key)) = self.awaited.pop_first()
        {
            if let Some((_, key)) = self.waiting.take(&(since, key)) {
                let overtakes = self.waiting.first().is_some_and(|(first, _)| *first < since);
                self.overtakes = if overtakes { self.overtakes + 1 } else { 0 };
                return Some((key, level));
            }
        }

        if !self.has_room(1) {
            return None;
        }
        let (_, key) = self.waiting.pop_first()?;
        self.overtakes = 0;
        Some((key, 1))
    }

    /// Returns how many more children have to be stopped.
    fn excess(&self) -> usize {
        (self.count + self.waiting.len()).saturating_sub(self.max.saturating_add(self.stopping))
    }
}

impl Limits {
    pub(super) fn new(maxima: Vec<(Kind, usize)>) -> Self {
        Limits(maxima.into_iter().map(|(kind, max)| (kind, Limit { max: max.max(1), ..Limit::default() })).collect())
    }
}

impl StopsState {
    /// Returns how many on-demand children of a kind are to be stopped now to make room.
    pub(crate) fn excess(&self, kind: &Kind) -> usize {
        self.limits.0.get(kind).map_or(0, Limit::excess).min(self.turns.evictions_max(kind))
    }

    /// Records that a run is being stopped as idle. Its room is about to be free, so no other run is evicted for it.
    pub(crate) fn note_idle_stop(&mut self, run: &Run) {
        if let Some(limit) = self.limits.0.get_mut(&run.spec().kind)
            && run.room().is_some()
        {
            limit.stopping += 1;
            limit.retry = Duration::ZERO;
        }
    }

    /// Frees the room of a run that has ended, or its place in the queue. Returns whether there is more room now.
    pub(crate) fn release_room(&mut self, key: &ChildKey, run: &Run) -> bool {
        let Some(limit) = self.limits.0.get_mut(&run.spec().kind) else { return false };
        if run.room().is_none() {
            let was_waiting = limit.waiting.remove(&(run.started(), key.clone()));
            if was_waiting {
                for level in 1..=LEVELS {
                    limit.awaited.remove(&(Reverse(level), run.started(), key.clone()));
                }
            }
            return false;
        }
        limit.count -= 1;
        if run.is_stopped_as_idle() {
            limit.stopping -= 1;
        }
        true
    }

    /// Lets a child that waits for room go ahead, because a caller waits for it at this level.
    pub(crate) fn hurry(&mut self, cx: &Context, key: &ChildKey, run: &Run, level: u8) {
        // Higher levels may exceed the limit, or children that call each other could take all room and never become idle.
        let level = if cx.lacks(Rule::AwaitedStartsExceedLimit) { 1 } else { level };
        if let Some(limit) = self.limits.0.get_mut(&run.spec().kind) {
            limit.awaited.insert((Reverse(level), run.started(), key.clone()));
        }
    }

    /// Handles the timer of a kind. Returns the children whose wait has to be published, each with whether it has lasted too long.
    /// [`Stops::evict`] has to follow, unless the result is `None`: the timer was then replaced by an earlier one.
    pub(crate) fn begin_room_check(&mut self, now: Time, kind: &Kind) -> Option<Vec<(ChildKey, bool)>> {
        let limit = self.limits.0.get_mut(kind)?;
        limit.timer.take_if(|due| *due <= now)?;
        limit.retry = if limit.count <= FEW_CHILDREN {
            (limit.retry + limit.retry / RETRY_DIVISOR).clamp(RETRY.min, RETRY.max)
        } else {
            RETRY.after(limit.retry)
        };

        let slow = limit.waiting.iter().take_while(|(since, _)| now.since(*since) >= PUBLISH_AFTER);
        Some(slow.map(|(since, key)| (key.clone(), now.since(*since) >= WAIT_MAX)).collect())
    }
}

impl Stops<'_> {
    /// Gives the next run of a child room, or queues it. Returns whether it is queued. A dormant actor that `is_woken` counts as new.
    pub(in super::super) fn waits_for_room(&mut self, cx: &mut Context, key: &ChildKey, is_woken: bool) -> bool {
        let admission = self.admit(cx, key, is_woken);
        if admission != Admission::Unneeded
            && let Some(run) = self.table.run(key)
        {
            let kind = run.spec().kind.clone();
            self.make_room(cx, &kind);
        }
        admission == Admission::Queued
    }

    fn admit(&mut self, cx: &Context, key: &ChildKey, is_woken: bool) -> Admission {
        if self.state.limits.0.is_empty() || cx.lacks(Rule::OnDemandIsLimited) {
            return Admission::Unneeded;
        }
        let is_new = is_woken || self.table.record(key).is_some_and(|record| !has_run(record));
        let Some(run) = self.table.run_mut(key) else { return Admission::Unneeded };
        if !run.spec().is_on_demand() || run.room().is_some() {
            return Admission::Unneeded;
        }
        let Some(limit) = self.state.limits.0.get_mut(&run.spec().kind) else { return Admission::Unneeded };

        let is_new = is_new || run.past().is_some_and(|history| history.backoffs > 0);
        if is_new && limit.count >= limit.max {
            run.begin_wait_for_room(cx.now());
            limit.waiting.insert((run.started(), key.clone()));
            return Admission::Queued;
        }
        run.set_room(Some(1));
        limit.count += 1;
        Admission::Granted
    }

    /// Has idle children stopped, if a kind has too many now that a child was admitted or queued.
    pub(in super::super) fn make_room(&mut self, cx: &mut Context, kind: &Kind) {
        let Some(limit) = self.state.limits.0.get(kind) else { return };
        // A search passes all children. So if the last ones have found no idle child, the next one is left to the timer.
        if limit.retry <= RETRY.nth(2) || limit.timer.is_none() {
            self.evict(cx, kind);
        }
    }

    /// Gives room to the next waiting child of a kind, if there is any, and returns that child.
    pub(in super::super) fn admit_next(&mut self, kind: &Kind) -> Option<ChildKey> {
        let limit = self.state.limits.0.get_mut(kind)?;
        let (key, level) = limit.admit_next()?;
        self.table.run_mut(&key)?.set_room(Some(level));
        limit.count += 1;
        Some(key)
    }

    /// Frees the room of a child that has begun to back off, and returns its kind if it had any.
    pub(in super::super) fn vacate_room(&mut self, cx: &Context, key: &ChildKey) -> Option<Kind> {
        let run = self.table.run_mut(key)?;
        // Children that back off could otherwise fill the limit, and calls to healthy ones would time out.
        if run.room().is_none() || cx.lacks(Rule::FailedChildrenTakeNoRoom) {
            return None;
        }
        run.set_room(None);
        self.state.limits.0.get_mut(&run.spec().kind)?.count -= 1;
        Some(run.spec().kind.clone())
    }

    /// Has idle children of a kind stopped while there are too many, and checks again later.
    ///
    /// Only the calls know which runs are idle, so they choose them. An eviction therefore has no list of waits: the kind as a whole waits
    /// for the store and for the saves of other stops.
    pub(in super::super) fn evict(&mut self, cx: &mut Context, kind: &Kind) {
        let Some(limit) = self.state.limits.0.get_mut(kind) else { return };
        if limit.excess() == 0 && limit.waiting.is_empty() {
            limit.awaited.clear();
            limit.retry = Duration::ZERO;
            limit.is_held = false;
            return;
        }

        let scope = self.table.scope();
        let delay = limit.retry.max(RETRY.min);
        let count = limit.excess();
        if limit.timer.is_none_or(|due| cx.now() + delay < due) {
            limit.timer = Some(cx.now() + delay);
            cx.set_scope_timer(scope, delay, Wakeup::Call, ScopeTimer::Limit(kind.clone()));
        }
        limit.is_held = false;
        if count == 0 || !self.is_up_to_date(cx) {
            return;
        }

        let may_stop = self.waits().can_save(cx, Rule::IdleStopsAwaitStore);
        if !may_stop {
            self.probe_store(cx);
        } else if self.state.excess(kind) > 0 {
            cx.output(Output::Evict { scope, kind: kind.clone() });
        }
        let is_held = !may_stop || self.state.excess(kind) < count;
        if let Some(limit) = self.state.limits.0.get_mut(kind) {
            limit.is_held = is_held;
        }
    }

    /// Continues the evictions that have waited for the store, or for other stops.
    pub(in super::super) fn continue_evictions(&mut self, cx: &mut Context) {
        let waiting = self.state.limits.0.iter().filter(|(_, limit)| limit.is_held);
        for kind in waiting.map(|(kind, _)| kind.clone()).collect::<Vec<_>>() {
            self.evict(cx, &kind);
        }
    }

    /// Counts a child that was removed for lack of room, and logs that once in a while.
    pub(in super::super) fn report_full(&mut self, cx: &mut Context, kind: &Kind) {
        cx.count().starts_without_room += 1;
        let Some(limit) = self.state.limits.0.get_mut(kind) else { return };
        if limit.warned.is_some_and(|at| cx.now().since(at) < WARN_INTERVAL) {
            return;
        }

        limit.warned = Some(cx.now());
        line!(
            SCOPE,
            [scope = self.table.scope_name(), kind, max = limit.max],
            warn!(
                scope = &*scope, %kind, max,
                "an on-demand child found no room, because too few are idle; raise on_demand_max or add nodes"
            )
        );
    }
}
