//! Follows a planned stop from its signal until the run has ended, so that its last save is not lost (P3).
//!
//! The store may fail just after the signal, and the run would then be aborted with its state at the end of its shutdown timeout. So that
//! timeout stands still while the run saves, and the save is repeated without limit. A save that is lost all the same is logged and
//! counted.
//!
//! - **P3** In a stop that haulout has decided on, the run's shutdown timeout is suspended while it saves, and the save is retried without
//!   limit. Each save uses up at most a tenth of the timeout, so that a child that keeps saving is still aborted. A `Brutal` run is aborted
//!   at once. After 500 ms the claim says that the run waits, which `explain` shows. Without this rule, the state is lost if the database
//!   fails just after the signal.
//!
//! Any other reason to stop ends the wait, and leaves the run the rest of its timeout: a terminate, an update, a restart, or a later run
//! elsewhere. An exclusive run waits until L6 aborts it, because a renewal may still succeed. A newer token fails the save. When
//! `leave_timeout` expires, P1 to P4 no longer apply.

use std::time::Duration;

use super::state::{Input, Signal, Stop};
use super::{Stops, StopsState, Wait};
use crate::base::ordered::OrdSet;
use crate::base::store_gate::store_only;
use crate::error::SaveError;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::store_client::{Action, Wakes};
use crate::proto::scope::table::{Run, Table};
use crate::proto::{Loss, Output, Rule, RunId, Time};
use crate::spec::{ChildId, Shutdown};

/// After this wait for a save, the run's claim says so, and every member can explain why the child is down.
const PUBLISH_AFTER: Duration = Duration::from_millis(500);

/// The children that have ended without their last save.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The children whose loss is not logged yet. One line reports all that a tick of the timer has collected.
    unlogged: Vec<ChildId>,
    /// The children that the result of this node's leave has to name.
    in_leave: OrdSet<ChildId>,
}

impl StopsState {
    /// Whether the claim on a run has to say that it waits for its save.
    pub(crate) fn is_waiting_for_save(&self, run: RunId) -> bool {
        self.stops.get(&run).and_then(Stop::signal).is_some_and(|signal| signal.is_published)
    }

    /// Whether a stop waits for a save although a later run is up elsewhere, which is about to make that save fail.
    pub(crate) fn is_save_outdated(&self, table: &Table, key: &ChildKey, run: &Run) -> bool {
        self.stops.get(&run.id()).is_some_and(Stop::awaits_saves)
            && table
                .foreign_claims(key)
                .any(|(_, claim)| claim.state == ClaimState::Running && claim.epoch > run.epoch())
    }
}

impl Stops<'_> {
    /// Moves the stop of a run to its next state, and keeps the runtime's timer for its abort in step.
    pub(super) fn advance(&mut self, cx: &mut Context, run: RunId, input: Input) {
        let Some(before) = self.state.apply(run, input) else { return };
        let Some(stop) = self.state.stops.get(&run) else { return };

        let has_timeout = stop.signal().is_some_and(|signal| signal.left().is_some());
        if has_timeout && (matches!(before, Stop::Saving(_)) || matches!(stop, Stop::Saving(_))) {
            let timeout = self.waits().deadline(run, Wait::Exit).map(|deadline| deadline.since(cx.now()));
            cx.output(Output::SetShutdownTimeout { run, timeout });
        }
    }

    /// Records that a run has just had the signal of a planned stop.
    pub(crate) fn note_signal(&mut self, cx: &mut Context, key: &ChildKey) {
        let (Some(store), Some(run)) = (&mut self.store, self.table.run(key)) else { return };
        let timeout = match run.spec().shutdown {
            // It is aborted at once, so there is no save to wait for.
            Shutdown::Brutal => return,
            Shutdown::Timeout(timeout) => Some(timeout),
            Shutdown::Infinity => None,
        };
        let run = run.id();
        let signal = Signal::new(cx.now(), timeout);
        let awaits_saves = !self.state.is_overdue() && cx.obeys(Rule::StopsAwaitSaves);
        self.state.apply(run, Input::Signalled { signal, awaits_saves });
        store.saves.set_patient(run, awaits_saves);

        match store.saves.state_bytes(run) {
            Some(bytes) if store.saves.is_saving(run) => self.begin_save(cx, run, bytes),
            _ => self.reserve_window(cx, key),
        }
    }

    /// Passes a save or commit of a run to the store. If the run is stopping, its stop waits for the result.
    pub(crate) fn request_save(&mut self, cx: &mut Context, key: &ChildKey, run: RunId, action: Action) {
        let Some(store) = &mut self.store else {
            cx.output(action.answer(run, Err(SaveError::NoStore)));
            return;
        };
        store_only!();
        if let Some(error) = store.wakes.as_ref().and_then(Wakes::refusal)
            && action.needs_messages()
        {
            cx.output(action.answer(run, Err(SaveError::Store { error: error.clone(), may_be_saved: false })));
            return;
        }
        // A fetch of messages has nothing to lose. The stop still waits for it, because a save may be queued behind it.
        let has_changes = !action.is_bookkeeping();
        let bytes = if has_changes { action.bytes() } else { 0 };
        let is_accepted = store.saves.push(cx, self.table, run, key, store.locks.token_of(key, run), action);
        if is_accepted && let Some(signal) = self.state.stops.get_mut(&run).and_then(Stop::signal_mut) {
            if has_changes {
                signal.is_unsaved = true;
                signal.saved_bytes = bytes;
            }
            self.begin_save(cx, run, bytes);
        }
    }

    fn begin_save(&mut self, cx: &mut Context, run: RunId, bytes: usize) {
        self.advance(cx, run, Input::SaveBegan(cx.now()));
        // After the timeout of a leave, the window only paces unused actors. They must not wait for saves that may never end.
        if !self.state.is_overdue() {
            self.state.turns.window.insert(run, bytes, None);
        }
        self.set_window_timer(cx);
    }

    /// Notes that the save of a run has ended, or with `None` its fetch.
    pub(crate) fn save_ended(&mut self, cx: &mut Context, run: RunId, is_committed: Option<bool>) {
        let Some(signal) = self.state.stops.get_mut(&run).and_then(Stop::signal_mut) else { return };
        if let Some(is_committed) = is_committed {
            signal.is_unsaved = !is_committed;
        }
        self.advance(cx, run, Input::SaveEnded(cx.now()));
        self.state.turns.window.remove(run);
    }

    /// Gives a stopping run only the rest of its shutdown timeout, because it now has to end for another reason too.
    pub(crate) fn demand(&mut self, cx: &mut Context, run: RunId) {
        if !self.state.stops.get(&run).is_some_and(Stop::awaits_saves) {
            return;
        }
        self.advance(cx, run, Input::Demanded(cx.now()));
        if let Some(store) = &mut self.store {
            store.saves.set_patient(run, false);
        }
    }

    /// Returns the children whose saves have just become long waits, and whether there are others that may still become so.
    pub(super) fn take_long_saves(&mut self, now: Time) -> (Vec<ChildKey>, bool) {
        let mut long = Vec::new();
        let mut has_others = false;
        for run in self.state.turns.window.runs() {
            let Some(Stop::Saving(signal)) = self.state.stops.get_mut(&run) else { continue };
            if signal.is_published {
                continue;
            }
            signal.is_published = now.since(signal.since) >= PUBLISH_AFTER;
            match self.table.child_of(run) {
                Some(key) if signal.is_published => long.push(key.clone()),
                _ => has_others = true,
            }
        }
        (long, has_others)
    }

    /// Forgets a run that has ended, and counts it if its last save is not known to be committed. Call it before the store's client
    /// forgets the run.
    pub(crate) fn note_end(&mut self, cx: &mut Context, run: RunId, key: &ChildKey, is_aborted: bool) {
        self.state.forget_work(run);
        self.state.unpark(run);
        self.state.turns.queued.remove(&run);
        self.state.turns.window.remove(run);
        let mut is_unsaved = self.loses_commit_in_leave(run, key, is_aborted);
        if let Some(stop) = self.state.apply(run, Input::Ended)
            && let Some(signal) = stop.signal()
        {
            if let Some(ended) = self.table.run(key) {
                self.state.turns.note_saved(&ended.spec().kind, signal.saved_bytes);
            }
            // The request of an aborted run may be a save from before the signal, or a fetch with a save queued behind it.
            is_unsaved |= signal.is_unsaved || stop.is_saving() && is_aborted;
        }
        if is_unsaved {
            self.count_unsaved(cx, key);
        }
    }

    /// Whether a run that ends during the leave has an unconfirmed save. It may have ended before any planned stop: because the store has
    /// refused the save, or with its lease. The state of a child that was terminated is not missed.
    fn loses_commit_in_leave(&self, run: RunId, key: &ChildKey, is_aborted: bool) -> bool {
        let Some(store) = &self.store else { return false };
        if self.state.leave.began.is_none() || self.table.live(key).is_none() {
            return false;
        }
        // An aborted run may have had a save queued behind its fetch.
        store.saves.is_unsaved(run) || is_aborted && store.saves.is_saving(run)
    }

    fn count_unsaved(&mut self, cx: &mut Context, key: &ChildKey) {
        cx.count().stops_unsaved += 1;
        cx.note_loss(self.table.scope(), key.id(), Loss::State("stopped before the store confirmed the last save"));
        self.state.losses.unlogged.push(key.id().clone());
        if cx.is_draining() || self.state.leave.began.is_some() {
            self.state.losses.in_leave.insert(key.id().clone());
        }
        self.set_window_timer(cx);
    }

    pub(super) fn log_unsaved(&mut self) {
        let children = std::mem::take(&mut self.state.losses.unlogged);
        if let Some(first) = children.first() {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), id = first.clone(), children = children.len()],
                warn!(
                    scope = &*scope, child = %id, children,
                    "child has stopped before its last save was committed, so that state may be lost; check the store"
                )
            );
        }
    }

    /// Returns the children that have ended without their last save since this node began to leave.
    pub(crate) fn take_unsaved(&mut self) -> Vec<ChildId> {
        // The node is about to exit, so the timer would not log them any more.
        self.log_unsaved();
        Vec::from_iter(std::mem::take(&mut self.state.losses.in_leave))
    }
}
