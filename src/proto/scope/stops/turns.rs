//! Gives planned stops their turn to save, so that they cost no state and little downtime (P1, P2).
//!
//! A child is down from its stop until its last save is committed. If the store is away, or thousands of saves are queued, it is better for
//! the child to wait while it still runs. So a stop begins only right after a save or a probe was committed, and while the *window* of
//! stops that are saving has room. Until then it waits in a queue.
//!
//! - **P1** A stop for idleness, room, a move or a leave begins only if a save or probe was committed in the last 10 ms, and no request is
//!   failing. Otherwise the node probes, and the run continues meanwhile. This holds for every idle stop and eviction, and for the move or
//!   leave of a run that has loaded, except for a `Brutal` one on a leaving node. Without this rule, a child is stopped when it can't save.
//!   See `needs_turn` and `wait_for_turn` in `src/proto/scope/stops/waits.rs`.
//! - **P2** A stop that waits for the store (P1) begins only while fewer than 256 stopping runs, with less than 4 MiB of state, are saving
//!   or about to. A run that has not begun to save counts for 100 ms, with a size estimated from its state and its kind. Evictions may fill
//!   twice that window, because callers wait for them. Without this rule, thousands of children are down while their saves queue.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Due, Purpose, Stops, Wait};
use crate::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Run;
use crate::proto::{RunId, Time, Wakeup};
use crate::spec::Kind;

/// The most runs that may be stopping with a save ahead of them, and the size of their states. That keeps both lanes of saves busy.
const WINDOW_RUNS: usize = 256;
const WINDOW_BYTES: usize = 4 << 20;
/// For how long a run counts that has not begun to save. Children that are slow to stop are then not stopped a few at a time.
const RESERVED_FOR: Duration = Duration::from_millis(100);
/// The least size that is assumed for the state of a kind that has not saved at a stop yet.
const FIRST_GUESS: usize = 64 << 10;

/// The stops that wait for their turn, and those that have it.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The stops that wait.
    pub(super) queued: OrdMap<RunId, Purpose>,
    /// Their order. A run that has left the queue is skipped when it comes to the front.
    order: VecDeque<RunId>,
    pub(super) window: Window,
    /// A moving average of what the stops of each kind have saved, in bytes.
    sizes: OrdMap<Kind, usize>,
    has_timer: bool,
}

/// The runs that are saving or about to, each with the size of its state and, until it saves, the end of its reservation.
#[derive(Debug, Default)]
pub(super) struct Window {
    runs: OrdMap<RunId, (usize, Option<Time>)>,
    bytes: usize,
}

impl Window {
    pub(super) fn is_full(&self) -> bool {
        self.runs.len() >= WINDOW_RUNS || self.bytes >= WINDOW_BYTES
    }

    pub(super) fn is_half_full(&self) -> bool {
        self.runs.len() >= WINDOW_RUNS / 2 || self.bytes >= WINDOW_BYTES / 2
    }

    pub(super) fn runs(&self) -> Vec<RunId> {
        self.runs.keys().copied().collect()
    }

    pub(super) fn insert(&mut self, run: RunId, bytes: usize, until: Option<Time>) {
        self.remove(run);
        self.runs.insert(run, (bytes, until));
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, run: RunId) {
        if let Some((bytes, _)) = self.runs.remove(&run) {
            self.bytes -= bytes;
        }
    }

    fn expire(&mut self, now: Time) {
        self.runs.retain(|_, (_, until)| until.is_none_or(|until| until > now));
        self.bytes = self.runs.values().map(|(bytes, _)| bytes).sum();
    }

    fn has_reservations(&self) -> bool {
        self.runs.values().any(|(_, until)| until.is_some())
    }
}

impl Turns {
    /// Returns how many runs of a kind may be stopped now to make room. Callers wait for those, so they may fill the window twice.
    pub(super) fn evictions_max(&self, kind: &Kind) -> usize {
        let Window { runs, bytes } = &self.window;
        let by_bytes = match self.sizes.get(kind) {
            Some(size) => (2 * WINDOW_BYTES).saturating_sub(*bytes).div_ceil((*size).max(1)),
            None => usize::MAX,
        };
        let by_count = (2 * WINDOW_RUNS).saturating_sub(runs.len());
        by_bytes.min(by_count)
    }

    /// Learns from what a stop has saved. The estimate rises at once and falls slowly, because one that is too low overfills the window.
    pub(super) fn note_saved(&mut self, kind: &Kind, bytes: usize) {
        if let Some(size) = self.sizes.get_mut(kind) {
            *size = bytes.max((7 * *size + bytes) / 8);
        }
    }
}

impl Stops<'_> {
    /// Queues the stop of a run. One that is queued already keeps its place.
    pub(super) fn queue_for_turn(&mut self, key: &ChildKey, purpose: Purpose) {
        // Unused actors have a queue of their own, so that no other stop waits behind a million of them.
        if purpose == Purpose::Unused {
            return;
        }
        let Some(run) = self.table.run(key).map(Run::id) else { return };
        let turns = &mut self.state.turns;
        match turns.queued.get_mut(&run) {
            Some(earlier) => *earlier = earlier.renewed(purpose),
            None => {
                turns.order.push_back(run);
                turns.queued.insert(run, purpose);
            }
        }
    }

    /// Takes a stop out of the queue that has got its turn before it came to the front.
    pub(super) fn leave_queue(&mut self, cx: &Context, key: &ChildKey, purpose: Purpose) {
        let Some(run) = self.table.run(key) else { return };
        if purpose != Purpose::Unused && self.waits().needs_turn(cx, run, purpose) {
            self.state.turns.queued.remove(&run.id());
        }
    }

    /// Takes the next stop out of the queue, if its turn has come.
    pub(in super::super) fn next_turn(&mut self, cx: &Context) -> Option<Due> {
        while let Some(&run) = self.state.turns.order.front() {
            let queued = self.state.turns.queued.get(&run).copied();
            if let Some(purpose) = queued
                && let Some(wait) = self.waits().wait_for_turn(cx, run, purpose)
            {
                if wait == Wait::Store {
                    self.probe_store(cx);
                }
                return None;
            }
            self.state.turns.order.pop_front();
            self.state.turns.queued.remove(&run);
            if let Some(purpose) = queued
                && let Some(key) = self.table.child_of(run)
            {
                return Some(Due { key: key.clone(), purpose });
            }
        }
        None
    }

    /// Whether the queue of stops is not empty.
    pub(in super::super) fn has_queued_turns(&self) -> bool {
        !self.state.turns.order.is_empty()
    }

    /// Asks the store whether it takes saves. The runner goes through the queues when the answer has come.
    pub(super) fn probe_store(&mut self, cx: &Context) {
        if let Some(store) = &mut self.store {
            store.saves.health.probe_at(cx.now());
        }
    }

    /// Returns the size of the state that a run may save when it stops, or `None` if it has not loaded.
    fn state_bytes(&self, run: &Run) -> Option<usize> {
        let known = self.store.as_ref()?.saves.state_bytes(run.id())?;
        Some(match self.state.turns.sizes.get(&run.spec().kind) {
            // Runs of this kind save nothing at their stop, however large their states are.
            Some(0) => 0,
            usual => known.max(usual.copied().unwrap_or(FIRST_GUESS)),
        })
    }

    /// Counts a run that is about to be stopped, or has been. Otherwise every stop would pass before the first one has begun to save.
    pub(super) fn reserve_window(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(run) = self.table.run(key)
            && let Some(bytes) = self.state_bytes(run)
        {
            self.state.turns.sizes.entry(run.spec().kind.clone()).or_insert(bytes);
            self.state.turns.window.insert(run.id(), bytes, Some(cx.now() + RESERVED_FOR));
            self.set_window_timer(cx);
        }
    }

    /// Handles the timer: ends old reservations and logs losses. Returns the children whose claims now have to say that they wait.
    pub(in super::super) fn check_window(&mut self, cx: &mut Context) -> Vec<ChildKey> {
        self.state.turns.has_timer = false;
        self.state.turns.window.expire(cx.now());
        let (long_waits, has_short_waits) = self.take_long_saves(cx.now());
        self.log_unsaved();
        if has_short_waits || self.state.turns.window.has_reservations() {
            self.set_window_timer(cx);
        }
        long_waits
    }

    pub(super) fn set_window_timer(&mut self, cx: &mut Context) {
        if !self.state.turns.has_timer {
            self.state.turns.has_timer = true;
            cx.set_scope_timer(self.table.scope(), RESERVED_FOR, Wakeup::Store, ScopeTimer::Stops);
        }
    }
}
