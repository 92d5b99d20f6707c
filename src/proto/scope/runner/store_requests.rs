//! What runs need from the store, and what its answers mean for them.
//!
//! The permission of all members does not reach across a partition or a full stop. So before it starts, an exclusive child also needs its
//! lock, and a temporary one the record that it runs here. Afterwards a run loads and saves with a token, and is stopped if the store
//! reports that a later run has taken over its state.
//!
//! - **S3** A run whose token is outdated is stopped as superseded. If its node still owns the child, it restarts after a backoff, unless
//!   it is a job that had returned `Ok` before the signal. The signal precedes the error. Without this rule, two sides of a partition take
//!   the state from each other without pause, or a finished job runs again.

use std::time::Duration;

use super::{Runner, StoreRequests};
use crate::base::store_gate::store_only;
use crate::error::{LoadError, SaveError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::delivery::Notice;
use crate::proto::scope::store_client::{Action, Findings};
use crate::proto::scope::table::{Phase, Run, Table};
use crate::proto::{Loss, Output, Rule, RunId, ScopeId};
use crate::spec::{Restart, Shutdown};
use crate::status::reasons::StopReason;
use crate::status::{Event, Outcome};

/// The most children in one report of lost commits, which becomes one line of the log.
const REPORTED_MAX: usize = 100;

impl Runner<'_> {
    /// Removes a temporary child whose only run the store has recorded for another node.
    pub(crate) fn end_temporary(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.table.run(key).is_some_and(|run| run.waiting_start().is_some()) {
            cx.count().temporaries_ended += 1;
            cx.note_loss(self.table.scope(), key.id(), Loss::Child("temporary, and has run on another node".into()));
            self.writer().remove(cx, key, None);
            self.end_run(cx, key);
        }
    }

    /// Stops an exclusive child within the time that is left of the lease (L6).
    pub(crate) fn stop_for_lease(&mut self, cx: &mut Context, key: &ChildKey, left: Duration) {
        // A run that is stopping keeps waiting for its save, because a renewal may still succeed. It is aborted if the lease does end.
        let is_stopping = self.table.run(key).is_some_and(|run| run.phase() == Phase::Stopping);
        if is_stopping && cx.obeys(Rule::SavesOutlastLateRenewals) {
            return;
        }
        let shutdown = match self.table.run(key).map(|run| run.spec().shutdown) {
            // The child has no run because its start is asking for permission again. The lock that it has kept is about to be void.
            None => {
                self.stop_waiting(cx, key);
                self.table.mark(key);
                return;
            }
            Some(Shutdown::Brutal) => Shutdown::Brutal,
            Some(Shutdown::Timeout(timeout)) => Shutdown::Timeout(timeout.min(left)),
            Some(Shutdown::Infinity) => Shutdown::Timeout(left),
        };
        self.stop_run_within(cx, key, StopReason::LeaseEnding, Some(shutdown));
    }

    /// Stops a run whose token is outdated (S3).
    fn supersede(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.table.run_mut(key).filter(|run| run.phase() != Phase::Stopping) else { return };
        run.history().is_superseded = true;
        cx.count().runs_superseded += 1;
        let by = self.table.up_elsewhere(key).map(|instance| self.roster.display_name(instance));
        self.stop_run(cx, key, StopReason::Superseded { by });
    }

    /// Acts on what the loads and saves that have just ended mean for their runs.
    pub(crate) fn handle_findings(&mut self, cx: &mut Context, findings: Findings) {
        if let Some(store) = &mut self.store {
            store.lease.note_token(findings.highest_token);
            for key in &findings.over {
                store.journal.mark(key, None);
            }
        }
        for (run, is_committed) in findings.saves_ended {
            self.stops().save_ended(cx, run, is_committed);
        }
        report_lost_commits(cx, self.table.scope(), &findings.lost, &findings.maybe_lost);
        for key in &findings.superseded {
            self.supersede(cx, key);
        }
        for key in &findings.other_kind {
            self.remove_other_kind(cx, key);
        }
        // Each result also says whether the store works, which this node's fitness and the queued stops depend on.
        self.review_store(cx);
        self.continue_stops(cx);
    }

    /// Removes an on-demand child whose id has the state of another kind (S6). Its callers try to start it again, and learn why they
    /// can't.
    fn remove_other_kind(&mut self, cx: &mut Context, key: &ChildKey) {
        self.stop_run(cx, key, StopReason::Superseded { by: None });
        if self.table.live(key).map(|record| record.dot) == self.table.run(key).map(|run| run.version()) {
            cx.note_loss(self.table.scope(), key.id(), Loss::Child("the saved state belongs to another kind".into()));
            self.writer().remove(cx, key, Some(Notice::Idle));
        }
    }
}

impl StoreRequests<'_> {
    /// Whether the next run of a child has to wait for the store. If so, the store has been asked, and [`Runner::continue_start`] follows.
    pub(super) fn waits_for_store(&mut self, cx: &Context, key: &ChildKey) -> bool {
        let (Some(store), Some(record)) = (&mut self.store, self.table.record(key)) else { return false };
        store_only!();
        let spec = &record.value.spec;
        let version = record.dot;
        // Only the store can keep a temporary child from running a second time after a full stop.
        let needs_record = spec.restart == Restart::Temporary && cx.obeys(Rule::TemporaryRunsAreRecorded);

        // The lock comes first, because a temporary child that is recorded can start nowhere else.
        let mut may_start = true;
        if spec.is_exclusive() {
            let has_lock = store.locks.acquire(cx.now(), key, version);
            may_start = has_lock && store.lease.is_valid(cx.now());
        }
        if may_start && needs_record {
            may_start = store.journal.record_runner(key, version);
        }

        if may_start {
            store.journal.forget_runner(key);
        }
        !may_start
    }

    /// Gives up what a child that has become idle holds in the store.
    pub(super) fn release(&mut self, cx: &Context, key: &ChildKey) {
        if let Some(store) = &mut self.store {
            store.locks.release(cx.now(), key);
            store.journal.forget_runner(key);
        }
    }

    /// Passes a run's check of its token to the store (V5). With `may_fail`, the check does not wait for a store that is away.
    pub(super) fn check_token(&mut self, cx: &mut Context, key: &ChildKey, run: RunId, may_fail: bool) {
        match &mut self.store {
            Some(store) => store.token_checks.push(cx, &store.saves, run, key, may_fail),
            None => cx.output(Output::TokenChecked { run, result: Err(SaveError::NotLoaded) }),
        }
    }

    /// Passes a load of a run to the store. Returns `false` if it has failed at once.
    pub(super) fn load(&mut self, cx: &mut Context, key: &ChildKey, run: RunId) -> bool {
        let active = self.table.run(key).filter(|active| active.id() == run);
        // An early `init` overlaps the previous run, and a load would take the token from that run before it has saved.
        let active = active.filter(|run| !run.spec().inits_first() || run.phase() != Phase::Starting);
        let (Some(store), Some(spec)) = (&mut self.store, active.map(Run::spec)) else {
            let error = if self.store.is_some() { LoadError::InInit } else { LoadError::NoStore };
            cx.output(Output::Loaded { run, result: Err(error) });
            return false;
        };
        store_only!();

        // The member record lists these kinds, so that their children are kept away from a node whose store fails.
        if !store.loading_kinds.contains(&spec.kind) {
            store.loading_kinds.insert(spec.kind.clone());
        }
        // The first load checks which kind has saved the state, so that a child of another type does not overwrite it.
        let is_checked = spec.is_on_demand() && store.saves.state_bytes(run).is_none() && cx.obeys(Rule::KindsDoNotMix);
        let other_kinds = if is_checked { self.roster.kinds().others().get(&spec.kind).cloned() } else { None };
        let load = Action::Load(other_kinds.unwrap_or_default());
        store.saves.push(cx, self.table, run, key, store.locks.token_of(key, run), load);
        true
    }
}

/// Whether a run that has stopped was superseded, and its child is to restart here. It then backs off, or the two sides of a partition
/// would take the state from each other as fast as they can.
pub(super) fn restarts_after_superseded(cx: &Context, table: &mut Table, key: &ChildKey) -> bool {
    let spec = match table.live(key) {
        Some(record) if table.is_owner(key) && !table.is_suspended(key) => Some(record.value.spec.clone()),
        _ => None,
    };
    let Some(run) = table.run_mut(key) else { return false };
    let has_lasted = cx.now().since(run.started()) > run.spec().max_restart_window;
    let Some(history) = run.past_mut().filter(|history| history.is_superseded) else { return false };
    history.is_superseded = false;
    history.last_exit = Some(Outcome::Stopped);
    if has_lasted {
        history.backoffs = 0;
    }
    run.asker().is_none() && spec.is_some_and(|spec| spec.is_same(run.spec()) && spec.restart != Restart::Temporary)
}

/// Reports the children of which the database has lost commits.
fn report_lost_commits(cx: &mut Context, scope: ScopeId, lost: &[ChildKey], maybe_lost: &[ChildKey]) {
    cx.count().children_with_lost_commits += lost.len() as u64;
    for key in lost {
        cx.note_loss(scope, key.id(), Loss::State("the database has lost its latest commits"));
    }
    let ids = |keys: &[ChildKey]| Vec::from_iter(keys.iter().map(|key| key.id().clone()));
    for keys in lost.chunks(REPORTED_MAX) {
        cx.event(scope, Event::CommitsLost { affected: ids(keys), maybe_affected: Vec::new() });
    }
    for keys in maybe_lost.chunks(REPORTED_MAX) {
        cx.event(scope, Event::CommitsLost { affected: Vec::new(), maybe_affected: ids(keys) });
    }
}
