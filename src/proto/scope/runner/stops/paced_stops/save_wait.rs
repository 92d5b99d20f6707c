//! Lets a stop wait for its save: the shutdown timeout stands still while the run saves, and the save is repeated without limit. A save
//! that is lost all the same is logged and counted.

use std::time::Duration;

use crate::logging::{Escaped, line};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::runner::{Claims, Runner, Stops};
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Loss, Output, Rule, RunId, Time};
use crate::spec::{ChildId, Shutdown};
use crate::status::reasons::StopReason;

/// After this wait for a save, the run's claim says so.
const PUBLISH_AFTER: Duration = Duration::from_millis(500);
/// A save uses up at most this part of the shutdown timeout. If it used up none, a child that keeps saving would never be aborted.
const SAVES_MIN: u32 = 10;

/// A run from its stop signal on.
#[derive(Debug)]
pub(super) struct SaveWait {
    /// Whether its timeout still stands still during a save.
    is_patient: bool,
    /// Its shutdown timeout, and what was left of that at `since`. `None` if it has none.
    timeout: Option<(Duration, Duration)>,
    /// When its timeout last began to run or to stand still.
    since: Time,
    is_saving: bool,
    /// Whether its last save has failed, or began after the signal and is not committed yet.
    is_unsaved: bool,
    saved_bytes: usize,
    is_published: bool,
}

impl SaveWait {
    pub(super) fn is_suspended(&self) -> bool {
        self.is_patient && self.is_saving
    }

    /// Lets the timeout run again after a save, or during one that is no longer waited for.
    fn resume(&mut self, cx: &mut Context, run: RunId) {
        if let Some((timeout, left)) = &mut self.timeout {
            *left = left.saturating_sub(cx.now().since(self.since).min(*timeout / SAVES_MIN));
            cx.output(Output::SetShutdownTimeout { run, timeout: Some(*left) });
        }
        self.since = cx.now();
    }
}

impl Runner<'_> {
    /// Stops a run on haulout's own decision. In a scope with a store, the stop waits for the run's save.
    pub(in crate::proto::scope::runner) fn stop_to_save(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        reason: StopReason,
    ) {
        let Some(run) = self.table.run(key).filter(|run| run.phase() != Phase::Stopping) else { return };
        let shutdown = run.spec().shutdown;
        let is_up = !run.phase().is_waiting();
        let run = run.id();
        self.stop_run(cx, key, reason);
        let Some(store) = &mut self.store else { return };
        if !is_up || shutdown == Shutdown::Brutal {
            return;
        }

        // If the database fails just after the stop signal, the state would be lost when the shutdown timeout expires.
        let is_patient = !self.state.paced_stops.is_forced && !cx.lacks(Rule::StopsAwaitSaves);
        let timeout = if let Shutdown::Timeout(timeout) = shutdown { Some((timeout, timeout)) } else { None };
        let wait = SaveWait {
            is_patient,
            timeout,
            since: cx.now(),
            is_saving: false,
            is_unsaved: false,
            saved_bytes: 0,
            is_published: false,
        };
        store.saves.set_patient(run, is_patient);
        self.state.paced_stops.waits.insert(run, wait);
        match store.saves.state_bytes(run) {
            Some(bytes) if store.saves.is_saving(run) => self.stops().suspend_timeout(cx, run, bytes),
            _ => self.stops().reserve_window(cx, key),
        }
    }

    /// Whether a stop waits for a save although a later run is up elsewhere, which is about to make that save fail.
    pub(in crate::proto::scope::runner) fn is_save_outdated(&self, key: &ChildKey, run: &Run) -> bool {
        self.state.paced_stops.waits.get(&run.id()).is_some_and(|wait| wait.is_patient)
            && self
                .table
                .foreign_claims(key)
                .any(|(_, claim)| claim.state == ClaimState::Running && claim.epoch > run.epoch())
    }
}

impl Stops<'_> {
    /// Notes that a run has begun to save a state of this size. `None` is a fetch, behind which a save may have to wait.
    pub(in crate::proto::scope::runner) fn save_began(&mut self, cx: &mut Context, run: RunId, bytes: Option<usize>) {
        if let Some(wait) = self.state.paced_stops.waits.get_mut(&run)
            && let Some(bytes) = bytes
        {
            wait.is_unsaved = true;
            wait.saved_bytes = bytes;
        }
        self.suspend_timeout(cx, run, bytes.unwrap_or(0));
    }

    fn suspend_timeout(&mut self, cx: &mut Context, run: RunId, bytes: usize) {
        let Some(wait) = self.state.paced_stops.waits.get_mut(&run) else { return };
        if wait.is_patient
            && let Some((_, left)) = &mut wait.timeout
        {
            *left = left.saturating_sub(cx.now().since(wait.since));
            cx.output(Output::SetShutdownTimeout { run, timeout: None });
        }
        wait.is_saving = true;
        wait.since = cx.now();
        // After the timeout of a leave, the window only paces idle actors. They must not wait for saves that may never end.
        if !self.state.paced_stops.is_forced {
            self.state.paced_stops.window.insert(run, bytes, None);
        }
        self.set_stops_timer(cx);
    }

    /// Notes that the save of a run has ended, or with `None` its fetch.
    pub(crate) fn save_ended(&mut self, cx: &mut Context, run: RunId, is_committed: Option<bool>) {
        let Some(wait) = self.state.paced_stops.waits.get_mut(&run) else { return };
        if wait.is_suspended() {
            wait.resume(cx, run);
        }
        wait.is_saving = false;
        if let Some(is_committed) = is_committed {
            wait.is_unsaved = !is_committed;
        }
        self.state.paced_stops.window.remove(run);
    }

    /// Gives a stopping run only the rest of its shutdown timeout, because it now has to end for another reason too.
    pub(in crate::proto::scope::runner) fn end_save_wait(&mut self, cx: &mut Context, run: RunId) {
        let Some(wait) = self.state.paced_stops.waits.get_mut(&run).filter(|wait| wait.is_patient) else { return };
        if wait.is_saving {
            wait.resume(cx, run);
        }
        wait.is_patient = false;
        if let Some(store) = &mut self.store {
            store.saves.set_patient(run, false);
        }
    }

    /// Publishes the saves that have waited long. Returns whether there are others.
    pub(super) fn publish_save_waits(&mut self, cx: &mut Context) -> bool {
        let mut has_others = false;
        for run in Vec::from_iter(self.state.paced_stops.window.runs.keys().copied()) {
            let wait = self.state.paced_stops.waits.get_mut(&run);
            let Some(wait) = wait.filter(|wait| wait.is_suspended() && !wait.is_published) else { continue };
            wait.is_published = cx.now().since(wait.since) >= PUBLISH_AFTER;
            if wait.is_published
                && let Some(key) = self.state.runs.get(run).cloned()
            {
                self.claims().reassert_claim(cx, &key);
            } else {
                has_others = true;
            }
        }
        has_others
    }

    /// Forgets a run that has ended, and counts it if its last save is not known to be committed.
    pub(in crate::proto::scope::runner) fn end_paced_stop(
        &mut self,
        cx: &mut Context,
        run: RunId,
        key: &ChildKey,
        is_aborted: bool,
    ) {
        let stops = &mut self.state.paced_stops;
        stops.queued.remove(&run);
        stops.window.remove(run);
        let Some(wait) = stops.waits.remove(&run) else { return };
        if let Some(size) = self.table.run(key).and_then(|run| stops.sizes.get_mut(&run.spec().kind)) {
            *size = wait.saved_bytes.max((7 * *size + wait.saved_bytes) / 8);
        }
        if wait.is_unsaved || wait.is_saving && is_aborted {
            cx.count().stops_unsaved += 1;
            cx.note_loss(self.table.scope(), key.id(), Loss::State("stopped before the store confirmed the last save"));
            stops.unlogged.push(key.id().clone());
            if cx.is_draining() {
                stops.lost_in_leave.push(key.id().clone());
            }
            self.set_stops_timer(cx);
        }
    }

    pub(super) fn log_unsaved(&mut self) {
        let children = std::mem::take(&mut self.state.paced_stops.unlogged);
        if let Some(first) = children.first() {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), id = first.clone(), children = children.len()],
                warn!(
                    scope = &*scope, child = %Escaped(&id), children,
                    "child has stopped before its last save was committed, so that state may be lost; check the store"
                )
            );
        }
    }

    /// Returns the children that have ended without their last save since this node began to leave.
    pub(crate) fn take_unsaved(&mut self) -> Vec<ChildId> {
        self.log_unsaved();
        std::mem::take(&mut self.state.paced_stops.lost_in_leave)
    }
}

impl Claims<'_> {
    /// Whether the claim on a run has to say that it waits for its save.
    pub(in crate::proto::scope::runner) fn is_waiting_for_save(&self, run: RunId) -> bool {
        self.state.paced_stops.waits.get(&run).is_some_and(|wait| wait.is_published)
    }
}
