//! The stops that haulout itself decides on in a scope with a store: for idleness, for room, for balance and for a leave. They cost no
//! state (P1 to P3).
//!
//! Such a stop begins only right after a save or a probe was committed, and while few others are saving. Until then it waits in a queue,
//! and the child keeps running. `save_wait` follows the stop from its signal on.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::runner::{Runner, Stops};
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Rule, RunId, Time, Wakeup};
use crate::spec::{ChildId, Kind, Shutdown};
use crate::status::reasons::StopReason;

mod save_wait;

use save_wait::SaveWait;

/// The most runs that may be stopping with a save ahead of them, and the size of their states. That keeps both lanes of saves busy.
const WINDOW_RUNS: usize = 256;
const WINDOW_BYTES: usize = 4 << 20;
/// For how long a run counts that has not begun to save. Children that are slow to stop are then not stopped a few at a time.
const RESERVED_FOR: Duration = Duration::from_millis(100);
/// The least size that is assumed for the state of a kind that has not saved at a stop yet.
const FIRST_GUESS: usize = 64 << 10;

/// Why a run is to be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Purpose {
    /// It has been idle for this timeout.
    Idle(Duration),
    /// Its asker was the owner at this time.
    Move(Time),
    /// This node leaves, and no member will ask for the child.
    Leave,
}

/// See the module.
#[derive(Debug, Default)]
pub(in super::super) struct PacedStops {
    /// The runs that wait for their turn, and their order.
    queued: OrdMap<RunId, Purpose>,
    order: VecDeque<RunId>,
    window: Window,
    /// A moving average of what the stops of each kind have saved, in bytes.
    sizes: OrdMap<Kind, usize>,
    /// The runs that have had their signal.
    waits: OrdMap<RunId, SaveWait>,
    /// Whether the leave of this node has run out of time.
    is_forced: bool,
    /// The children that have ended without their last save: those that are not logged yet, and those during the leave.
    unlogged: Vec<ChildId>,
    lost_in_leave: Vec<ChildId>,
    has_timer: bool,
}

/// The runs that are saving or about to, each with the size of its state and, until it saves, the end of its reservation.
#[derive(Debug, Default)]
struct Window {
    runs: OrdMap<RunId, (usize, Option<Time>)>,
    bytes: usize,
}

impl Window {
    fn is_full(&self) -> bool {
        self.runs.len() >= WINDOW_RUNS || self.bytes >= WINDOW_BYTES
    }

    fn insert(&mut self, run: RunId, bytes: usize, until: Option<Time>) {
        self.remove(run);
        self.runs.insert(run, (bytes, until));
        self.bytes += bytes;
    }

    fn remove(&mut self, run: RunId) {
        if let Some((bytes, _)) = self.runs.remove(&run) {
            self.bytes -= bytes;
        }
    }

    fn expire(&mut self, now: Time) {
        self.runs.retain(|_, (_, until)| until.is_none_or(|until| until > now));
        self.bytes = self.runs.values().map(|(bytes, _)| bytes).sum();
    }
}

impl PacedStops {
    /// Whether a run waits for its turn to be stopped for the leave of this node. No member will ask for it again.
    pub(in super::super) fn waits_to_leave(&self, run: RunId) -> bool {
        self.queued.get(&run) == Some(&Purpose::Leave)
    }

    /// Whether the leave of this node has run out of time.
    pub(in super::super) fn is_forced(&self) -> bool {
        self.is_forced
    }

    /// Takes a run out of the window that is not stopped after all.
    pub(super) fn cancel_reservation(&mut self, run: RunId) {
        self.window.remove(run);
    }

    /// Returns how many runs of a kind may be stopped now to make room. Callers wait for those, so they get a window of their own.
    pub(in super::super) fn evictions_max(&self, kind: &Kind) -> usize {
        let Window { runs, bytes } = &self.window;
        let by_bytes = match self.sizes.get(kind) {
            Some(size) => (2 * WINDOW_BYTES).saturating_sub(*bytes).div_ceil((*size).max(1)),
            None => usize::MAX,
        };
        let by_count = (2 * WINDOW_RUNS).saturating_sub(runs.len());
        by_bytes.min(by_count)
    }
}

impl Runner<'_> {
    /// Begins the stops whose turn has come.
    pub(crate) fn continue_stops(&mut self, cx: &mut Context) {
        self.stops().continue_evictions(cx);
        while let Some(&run) = self.state.paced_stops.order.front() {
            let queued = self.state.paced_stops.queued.get(&run).copied();
            if let Some(purpose) = queued
                && !self.stops().is_turn(cx, purpose)
            {
                return;
            }
            self.state.paced_stops.order.pop_front();
            self.state.paced_stops.queued.remove(&run);
            if let Some(purpose) = queued
                && let Some(key) = self.state.runs.get(run).cloned()
            {
                self.continue_stop(cx, &key, purpose);
            }
        }
        self.stop_unused(cx);
    }

    /// Takes up a stop that has had to wait.
    pub(in super::super) fn continue_stop(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) {
        match purpose {
            Purpose::Idle(timeout) => self.stops().handle_idle(cx, key, timeout),
            Purpose::Move(asked) if cx.now().since(asked) < cx.config().profile.ask_ttl() => {
                self.yield_to_asker(cx, key)
            }
            // The owner asks again if it still wants the child.
            Purpose::Move(_) => {}
            Purpose::Leave => self.stop_for_leave(cx, key),
        }
    }

    /// Stops a child of this leaving node for which no member will ask, when its turn has come.
    pub(in super::super) fn stop_for_leave(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.stops().waits_for_work(cx, key, Purpose::Leave) {
            return;
        }
        if self.stops().waits_for_turn(cx, key, Purpose::Leave) {
            return;
        }
        self.stop_to_save(cx, key, StopReason::Leaving { to: None });
    }

    /// Handles the timer: ends old reservations, and reports long waits and losses.
    pub(crate) fn check_stops(&mut self, cx: &mut Context) {
        self.state.paced_stops.has_timer = false;
        self.state.paced_stops.window.expire(cx.now());
        let has_unpublished = self.stops().publish_save_waits(cx);
        self.stops().log_unsaved();
        if has_unpublished || self.state.paced_stops.window.runs.values().any(|(_, until)| until.is_some()) {
            self.stops().set_stops_timer(cx);
        }
        self.continue_stops(cx);
    }
}

impl Stops<'_> {
    /// Whether a save would be committed now, as far as this node can know. If it does not know, it probes, and
    /// [`continue_stops`](Self::continue_stops) follows.
    pub(in super::super) fn can_save(&mut self, cx: &Context, rule: Rule) -> bool {
        let Some(store) = &mut self.store else { return true };
        if cx.lacks(rule) {
            return true;
        }
        let can_save = store.saves.health.can_save(cx.now());
        if !can_save {
            store.saves.health.probe_at(cx.now());
        }
        can_save
    }

    /// Returns the size of the state that a run may save when it stops, or `None` if it has not loaded.
    fn state_bytes(&self, run: &Run) -> Option<usize> {
        let known = self.store.as_ref()?.saves.state_bytes(run.id())?;
        Some(match self.state.paced_stops.sizes.get(&run.spec().kind) {
            Some(0) => 0,
            usual => known.max(usual.copied().unwrap_or(FIRST_GUESS)),
        })
    }

    /// Whether a run has to keep running for now. If so, it is queued, and its stop continues when its turn has come.
    pub(in super::super) fn waits_for_turn(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) -> bool {
        let Some(run) = self.table.run(key) else { return false };
        let is_up = matches!(run.phase(), Phase::Starting | Phase::Running);
        if !is_up || self.store.is_none() || self.state.paced_stops.is_forced {
            return false;
        }

        // An idle child also needs the store to start again.
        let is_exempt = self.state_bytes(run).is_none() || cx.is_draining() && run.spec().shutdown == Shutdown::Brutal;
        if is_exempt && !matches!(purpose, Purpose::Idle(_)) {
            return false;
        }
        let run = run.id();
        if self.is_turn(cx, purpose) {
            self.state.paced_stops.queued.remove(&run);
            return false;
        }

        let stops = &mut self.state.paced_stops;
        match stops.queued.get_mut(&run) {
            Some(Purpose::Leave) => {}
            Some(queued) => *queued = purpose,
            None => {
                stops.order.push_back(run);
                stops.queued.insert(run, purpose);
            }
        }
        true
    }

    fn is_turn(&mut self, cx: &Context, purpose: Purpose) -> bool {
        let rule = if let Purpose::Idle(_) = purpose { Rule::IdleStopsAwaitStore } else { Rule::MovesAwaitStore };
        // Without the window, thousands of children could be down while their saves queue.
        if self.state.paced_stops.window.is_full() && !cx.lacks(Rule::SavingStopsArePaced) {
            return false;
        }
        self.can_save(cx, rule)
    }

    /// Whether a stop may begin that nothing waits for. Such stops leave half of the window to the others.
    pub(super) fn has_spare_turn(&mut self, cx: &Context) -> bool {
        let Window { runs, bytes } = &self.state.paced_stops.window;
        let has_room = runs.len() < WINDOW_RUNS / 2 && *bytes < WINDOW_BYTES / 2;
        if !has_room {
            return false;
        }
        if self.state.paced_stops.is_forced {
            return true;
        }
        self.can_save(cx, Rule::IdleStopsAwaitStore)
    }

    /// Counts a run that is about to be stopped, or has been.
    pub(in super::super) fn reserve_window(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(run) = self.table.run(key)
            && let Some(bytes) = self.state_bytes(run)
        {
            self.state.paced_stops.sizes.entry(run.spec().kind.clone()).or_insert(bytes);
            self.state.paced_stops.window.insert(run.id(), bytes, Some(cx.now() + RESERVED_FOR));
            self.set_stops_timer(cx);
        }
    }

    /// Whether a stop waits for work, for its turn or for its save, so that its shutdown timeout says nothing about when it will end.
    pub(crate) fn has_waiting_stops(&self) -> bool {
        let stops = &self.state.paced_stops;
        !stops.queued.is_empty() || stops.waits.values().any(SaveWait::is_suspended) || self.state.graces.holds_leave()
    }

    /// Ends all waiting, because the leave of this node has run out of time.
    pub(crate) fn force_stops(&mut self, cx: &mut Context) {
        let stops = &mut self.state.paced_stops;
        stops.is_forced = true;
        stops.queued = OrdMap::new();
        stops.window = Window::default();
        for run in Vec::from_iter(stops.waits.keys().copied()) {
            self.end_save_wait(cx, run);
        }
    }

    fn set_stops_timer(&mut self, cx: &mut Context) {
        if !self.state.paced_stops.has_timer {
            self.state.paced_stops.has_timer = true;
            cx.set_scope_timer(self.table.scope(), RESERVED_FOR, Wakeup::Store, ScopeTimer::Stops);
        }
    }
}
