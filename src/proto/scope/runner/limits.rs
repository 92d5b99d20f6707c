//! Limits the on-demand children of each kind on this node.
//!
//! A new child waits for room, which the least recently used idle children make. A child that has run elsewhere is taken even beyond the
//! limit, because it may be in use and has nowhere else to go. Idle ones are then stopped until the limit holds again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Runner;
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Room, Run, WaitingFor, has_run};
use crate::proto::{Output, Rule, Time, Wakeup};
use crate::spec::Kind;
use crate::status::reasons::StartReason;

/// The first and the longest pause before idle children are looked for again. It doubles while none is found.
const RETRY_MIN: Duration = Duration::from_millis(1);
const RETRY_MAX: Duration = Duration::from_millis(512);
/// After this wait for room, the reason is published. An idle child usually makes room sooner.
const PUBLISH_AFTER: Duration = Duration::from_millis(50);
/// After this wait a child is removed. A call that still waits starts it again.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How often a full node logs that.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Limits(BTreeMap<Kind, Limit>);

#[derive(Debug, Default)]
struct Limit {
    max: usize,
    /// The children that take room, and how many of them are stopping as idle.
    count: usize,
    stopping: usize,
    waiting: BTreeSet<(Time, ChildKey)>,
    /// Since when an eviction waits for a sign that the store is up.
    unconfirmed: Option<Time>,
    retry: Duration,
    /// When the earliest timer fires.
    timer: Option<Time>,
    warned: Option<Time>,
}

impl Limit {
    /// Returns how many more children have to be stopped.
    fn excess(&self) -> usize {
        (self.count + self.waiting.len()).saturating_sub(self.max.saturating_add(self.stopping))
    }
}

impl Limits {
    pub(super) fn new(maxima: Vec<(Kind, usize)>) -> Self {
        Limits(maxima.into_iter().map(|(kind, max)| (kind, Limit { max: max.max(1), ..Limit::default() })).collect())
    }

    /// Returns how many more children of a kind have to be stopped.
    pub(super) fn excess(&self, kind: &Kind) -> usize {
        self.0.get(kind).map_or(0, Limit::excess)
    }

    /// Records that a run is being stopped as idle.
    pub(super) fn note_stopping(&mut self, run: &Run) {
        if let Some(limit) = self.0.get_mut(&run.spec.kind).filter(|_| run.room == Room::Held) {
            (limit.stopping, limit.retry) = (limit.stopping + 1, Duration::ZERO);
        }
    }
}

impl Runner<'_> {
    /// Whether the next run of a child has to wait for room. If so, [`resume`](Self::resume) follows.
    pub(super) fn waits_for_room(&mut self, cx: &mut Context, key: &ChildKey, reason: &StartReason) -> bool {
        if self.state.limits.0.is_empty() || cx.rules.lacks(Rule::OnDemandIsLimited) {
            return false;
        }
        let is_new = self.table.record(key).is_some_and(|record| !has_run(record));
        let Some(run) = self.table.run_mut(key).filter(|run| run.spec.is_on_demand()) else { return false };
        let kind = run.spec.kind.clone();
        let Some(limit) = self.state.limits.0.get_mut(&kind).filter(|_| run.room == Room::Unlimited) else {
            return run.room == Room::Awaited;
        };
        // If the last searches have found no idle child, the next one is left to the timer, because each passes all children.
        let (must_wait, may_search) =
            (is_new && limit.count >= limit.max, limit.retry <= 4 * RETRY_MIN || limit.timer.is_none());
        if must_wait {
            run.room = Room::Awaited;
            limit.waiting.insert((run.started, key.clone()));
            self.begin_wait(cx, key, reason);
        } else {
            (run.room, limit.count) = (Room::Held, limit.count + 1);
        }
        if may_search {
            self.evict(cx, &kind);
        }
        must_wait
    }

    /// Frees the room of a run that has ended, and starts the child that has waited longest.
    pub(super) fn release_room(&mut self, cx: &mut Context, key: &ChildKey, run: &Run) {
        let limit = self.state.limits.0.get_mut(&run.spec.kind).filter(|_| run.room != Room::Unlimited);
        let Some(limit) = limit else { return };
        if run.room == Room::Awaited {
            limit.waiting.remove(&(run.started, key.clone()));
            return;
        }
        limit.count -= 1;
        limit.stopping -= usize::from(run.is_stopped_as_idle);
        if limit.count < limit.max
            && let Some((_, next)) = limit.waiting.pop_first()
            && let Some(run) = self.table.run_mut(&next)
        {
            (run.room, limit.count) = (Room::Held, limit.count + 1);
            self.resume(cx, &next);
        }
    }

    /// Has idle children of a kind stopped while there are too many, and checks again later.
    fn evict(&mut self, cx: &mut Context, kind: &Kind) {
        let Some(limit) = self.state.limits.0.get_mut(kind) else { return };
        if limit.excess() == 0 && limit.waiting.is_empty() {
            return (limit.retry, limit.unconfirmed) = (Duration::ZERO, None);
        }
        let (scope, delay, count) = (self.table.scope(), limit.retry.max(RETRY_MIN), limit.excess());
        if limit.timer.is_none_or(|due| cx.now + delay < due) {
            limit.timer = Some(cx.now + delay);
            cx.set_scope_timer(scope, delay, Wakeup::Call, ScopeTimer::Limit(kind.clone()));
        }
        let since = limit.unconfirmed.take().unwrap_or(cx.now);
        if count == 0 || !self.is_up_to_date(cx) {
            return;
        }
        if self.is_store_up(cx, since) {
            cx.outputs.push_back(Output::Evict { scope, kind: kind.clone() });
        } else {
            self.state.limits.0.entry(kind.clone()).and_modify(|limit| limit.unconfirmed = Some(since));
        }
    }

    /// Continues the evictions that have waited for the store.
    pub(super) fn continue_evictions(&mut self, cx: &mut Context) {
        let waiting = self.state.limits.0.iter().filter(|(_, limit)| limit.unconfirmed.is_some());
        for kind in waiting.map(|(kind, _)| kind.clone()).collect::<Vec<_>>() {
            self.evict(cx, &kind);
        }
    }

    /// Handles the timer of a kind that was at its limit.
    pub(crate) fn check_limit(&mut self, cx: &mut Context, kind: &Kind) {
        let Some(limit) = self.state.limits.0.get_mut(kind) else { return };
        if limit.timer.take_if(|due| *due <= cx.now).is_none() {
            return;
        }
        limit.retry = (limit.retry * 2).clamp(RETRY_MIN, RETRY_MAX);
        let slow = limit.waiting.iter().take_while(|(since, _)| cx.now.since(*since) >= PUBLISH_AFTER);
        for (since, key) in slow.cloned().collect::<Vec<_>>() {
            if cx.now.since(since) >= WAIT_MAX && self.remove_unused(cx, &key) {
                self.report_full(cx, kind);
            } else {
                self.note_wait(cx, &key, WaitingFor::Room);
            }
        }
        self.evict(cx, kind);
    }

    fn report_full(&mut self, cx: &mut Context, kind: &Kind) {
        cx.stats.starts_without_room += 1;
        let is_due = |limit: &&mut Limit| limit.warned.is_none_or(|at| cx.now.since(at) >= WARN_INTERVAL);
        let Some(limit) = self.state.limits.0.get_mut(kind).filter(is_due) else { return };
        limit.warned = Some(cx.now);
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
