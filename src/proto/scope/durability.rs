//! Keeps a scope and its store in step.
//!
//! Gossip decides which children exist and where they run, but a full stop of the cluster forgets all that. So the store is one more
//! replica of the children's records, and also grants locks and keeps saved states. The other parts only record in `store_client` what they
//! need from it. This part sends those requests, passes each answer to the code that waits for it, and applies the result to the rest of
//! the scope. Requests go out in [`Durability::flush`], after a batch of inputs, so that many changes share a transaction.
//!
//! - `commands` holds a command until its child has been read from the store, and its reply until the change is committed. `applies` does
//!   the same for a whole set of children, and `deletions` adds the erasing of a state. `lock_waits` holds the reply to a delete while a
//!   node that is cut off has the child's lock, and `lost_locks` finds out when such a node has let go of a stopped child.
//! - `first_writes` lets the store decide between two starts of one new id.
//! - `merge` takes rows from the store into the table, and `compare` does that for all children.
//! - `backfill` stores what members without a store have changed.
//! - `session` renews the lease and changes locks, and `closing` ends the session of a leaving node.
//! - `status` decides whether this node may use its store, and reports on it. `other_server` keeps it from committing to a copy of
//!   the database, and `loopback` detects a replica that other hosts can't reach.
//! - `waking` wakes the receivers of durable messages, and moves those from outside.
//!
//! Codes such as (D2) are defined in the module comments of the files that implement them. `docs/internals/store.md` explains the design.

use super::api::{Api, ApiState};
use super::delivery::DeliveryState;
use super::desired::{Declarations, Writer};
use super::placement::Placement;
use super::roster::Roster;
use super::runner::{Runner, RunnerState};
use super::state::States;
use super::stops::StopsState;
use super::store_client::{Channel, StoreState, Sweeps, Wakes};
use super::sync::SyncState;
use super::table::{OwnChange, Table, is_unawaited};
use super::waiters::Waiters;
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::store::{Answer, StoreSetup};
use crate::proto::{Rule, Time, Wakeup};

mod applies;
mod backfill;
mod closing;
mod commands;
mod compare;
mod deletions;
mod first_writes;
mod lock_waits;
mod loopback;
mod lost_locks;
mod merge;
mod other_server;
mod session;
mod status;
mod waking;

use applies::Applies;
use backfill::Backfill;
use closing::Closing;
use commands::Commands;
use compare::Comparisons;
use deletions::Deletions;
use first_writes::FirstWrites;
use lock_waits::LockWaits;
use lost_locks::LostLocks;
use status::Status;

/// The commands, comparisons and repairs that wait for the store, and this node's view of that store.
#[derive(Debug)]
pub(crate) struct DurabilityState {
    commands: Commands,
    deletions: Deletions,
    first_writes: FirstWrites,
    lock_waits: LockWaits,
    lost_locks: LostLocks,
    applies: Applies,
    comparisons: Comparisons,
    backfill: Backfill,
    status: Status,
    /// Whether the last flush has held the requests back for the proof of this node's server.
    awaits_proof: bool,
    /// `None` until this node leaves and its last run has ended.
    closing: Option<Closing>,
    /// The position in the table at which the search goes on for locks that a restore has brought back.
    locks_checked: usize,
    /// When the earliest timer that was set fires. Another is set only for an earlier time.
    timer: Option<Time>,
}

impl DurabilityState {
    pub(super) fn new(setup: StoreSetup) -> Self {
        store_only!();
        DurabilityState {
            commands: Commands::default(),
            deletions: Deletions::default(),
            first_writes: FirstWrites::default(),
            lock_waits: LockWaits::default(),
            lost_locks: LostLocks::default(),
            applies: Applies::default(),
            comparisons: Comparisons::default(),
            backfill: Backfill::default(),
            status: Status::new(setup.id),
            awaits_proof: false,
            closing: None,
            locks_checked: 0,
            timer: None,
        }
    }

    /// Returns why a message from outside must not be written to this node's store now.
    #[cfg(feature = "runtime")]
    pub(super) fn objection(&self, store: &StoreState, now: Time) -> Option<StoreError> {
        let for_proof = || self.awaits_proof.then(|| store.lease.channel.error(now));
        self.status.refusal().cloned().or_else(for_proof)
    }
}

/// [`DurabilityState`] with the parts that it uses, which are all of them.
pub(crate) struct Durability<'a> {
    pub(super) state: &'a mut DurabilityState,
    pub(super) store: &'a mut StoreState,
    pub(super) stops: &'a mut StopsState,
    pub(super) runner: &'a mut RunnerState,
    pub(super) api: &'a mut ApiState,
    pub(super) declarations: &'a mut Declarations,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a mut Roster,
    pub(super) placement: &'a mut Placement,
    pub(super) sync: &'a SyncState,
    pub(super) states: &'a mut States,
    pub(super) waiters: &'a mut Waiters,
    pub(super) delivery: &'a mut DeliveryState,
}

impl Durability<'_> {
    fn writer(&mut self) -> Writer<'_> {
        with_writer!(self, Writer {})
    }

    fn runner(&mut self) -> Runner<'_> {
        with_writer!(self, Runner { state: self.runner, stops: self.stops, store: Some(self.store) })
    }

    fn api(&mut self) -> Api<'_> {
        with_writer!(self, Api { state: self.api })
    }

    /// Returns all channels, that of the session first. Timeouts are handled in this order.
    fn channels(&self) -> impl Iterator<Item = &Channel> {
        let DurabilityState { commands, comparisons, deletions, first_writes, lock_waits, lost_locks, .. } =
            &*self.state;
        let mut store = self.store.channels();
        let own = [
            &commands.channel,
            &comparisons.channel,
            &deletions.channel,
            &lock_waits.channel,
            &lost_locks.channel,
            &first_writes.channel,
        ];
        let session = store.next();
        let journal = store.next();
        session.into_iter().chain(journal).chain(own).chain(store)
    }

    /// Restarts the timeout of a request that is making progress.
    pub(crate) fn note_progress(&mut self, cx: &Context, ticket: u64) {
        store_only!();
        let DurabilityState { commands, comparisons, deletions, first_writes, lock_waits, lost_locks, .. } =
            &mut *self.state;
        let own = [
            &mut commands.channel,
            &mut comparisons.channel,
            &mut deletions.channel,
            &mut lock_waits.channel,
            &mut lost_locks.channel,
            &mut first_writes.channel,
        ];
        for channel in self.store.channels_mut().chain(own) {
            channel.note_progress(cx, ticket);
        }
    }

    /// Moves this node's own changes of records into the journal.
    fn note_changes(&mut self, cx: &Context) {
        for OwnChange { key, replaced, was_unawaited } in self.table.take_changes() {
            // Another node may remove the new version before it is sent, while a write of that node with it is still on its way.
            let written = if cx.lacks(Rule::WrittenVersionsAreJournaled) { None } else { self.held(&key) };
            // A command that waits for such a change takes a barrier, which ends the gathering.
            let may_gather = match self.table.record(&key) {
                Some(record) => replaced.is_none() && is_unawaited(&record.value.spec),
                None => was_unawaited,
            };
            let versions = replaced.into_iter().chain(written);
            if may_gather {
                self.store.journal.mark_to_gather(&key, versions);
            } else {
                self.store.journal.mark(&key, versions);
            }
        }
    }

    /// Acts on what the last input has changed. The caller reconciles afterwards.
    pub(crate) fn advance(&mut self, cx: &mut Context) {
        store_only!();
        self.seek_proof(cx, self.sync.is_settled());
        self.check_lease(cx);
        self.note_changes(cx);
        self.take_commands(cx);
        self.advance_applies(cx);
        self.advance_backfill(cx);
        self.expire_first_writes(cx);
        self.collect_replies(cx);
        self.release_replies(cx);
        self.advance_deletions(cx);
        self.publish_loading_kinds(cx);
        self.check_ready(cx);

        // This node has the wrong store or server and sends it nothing, so its runs would otherwise wait for ever (M3, M5).
        if let Some(refusal) = self.state.status.refusal() {
            self.store.reads.refuse_all(cx, refusal);
            self.store.token_checks.refuse_all(cx, refusal);
            let findings = self.store.saves.refuse_all(cx, refusal);
            self.runner().handle_findings(cx, findings);
        }
    }

    /// Handles the result of a request. One that has timed out before is ignored, unless it is a renewal.
    pub(crate) fn handle_result(&mut self, cx: &mut Context, ticket: u64, result: Result<Answer, StoreError>) {
        store_only!();
        // The lease may have run out since the last input. That has to take effect before a renewal extends it (L6).
        self.check_lease(cx);
        self.note_changes(cx);

        let is_renewed = matches!(result, Ok(Answer::Renewed(_)));
        if self.store.lease.channel.awaits(ticket) && !self.state.status.knows_id() {
            self.handle_identity(cx, result);
        } else if self.store.lease.channel.awaits(ticket) {
            self.handle_session(cx, result);
        } else if let Some((sent, number)) = self.store.lease.take_late(cx.now(), ticket, is_renewed) {
            self.handle_late_renewal(cx, sent, number, result);
        } else if self.state.deletions.channel.awaits(ticket) {
            self.handle_erased(cx, result);
        } else if self.state.lock_waits.channel.awaits(ticket) {
            self.handle_holders(cx, result);
        } else if self.state.first_writes.channel.awaits(ticket) {
            self.handle_first_writes(cx, result);
        } else if self.state.lost_locks.channel.awaits(ticket) {
            self.handle_lost_locks(cx, result);
        } else if self.store.journal.channel.awaits(ticket) {
            self.handle_written(cx, result);
        } else if self.state.commands.channel.awaits(ticket) {
            self.handle_read(cx, result);
        } else if self.state.comparisons.channel.awaits(ticket) {
            self.handle_snapshot(cx, result);
        } else if self.store.wakes.as_ref().is_some_and(|wakes| wakes.channel.awaits(ticket)) {
            self.handle_polled(cx, result);
        } else if self.store.outside.as_ref().is_some_and(|outside| outside.channel.awaits(ticket)) {
            self.handle_moved(cx, result);
        } else if self.store.outside.as_ref().is_some_and(|outside| outside.checks.channel.awaits(ticket)) {
            self.handle_checked(cx, result);
        } else if let Some(sweeps) = self.store.sweeps.as_mut().filter(|sweeps| sweeps.channel.awaits(ticket)) {
            sweeps.handle(cx, result);
        } else if self.store.token_checks.channel.awaits(ticket) {
            let findings = self.store.token_checks.handle(cx, &mut self.store.saves, result);
            self.runner().handle_findings(cx, findings);
        } else if self.store.notices.channel.awaits(ticket) {
            self.store.notices.handle(cx, self.table, &mut self.store.saves, result);
        } else if self.store.reads.channels().any(|channel| channel.awaits(ticket)) {
            let findings = self.store.reads.handle(cx, &mut self.store.saves, ticket, result);
            self.runner().handle_findings(cx, findings);
        } else {
            // Anything else is a load or save, or the answer to a request that has timed out, which `saves` ignores.
            let has_lease = self.store.lease.is_fresh(cx.now());
            // A run whose work is given up by now would otherwise keep its save until the next request has timed out too (F5).
            if result.is_err() {
                self.runner().fitness().review_work(cx);
            }
            let findings = self.store.saves.handle(cx, self.table, ticket, result, has_lease);
            self.note_commits(cx, &findings);
            self.runner().handle_findings(cx, findings);
        }
        self.report_status(cx);
    }

    pub(crate) fn handle_timer(&mut self, cx: &mut Context) {
        store_only!();
        if self.state.timer.is_some_and(|due| due <= cx.now()) {
            self.state.timer = None;
        }

        // A timeout is handled as a failed request. A renewal is remembered first, because its answer may still extend the lease.
        let overdue: Vec<u64> = self.channels().filter_map(|channel| channel.overdue(cx.now())).collect();
        if self.store.lease.channel.overdue(cx.now()).is_some() {
            self.store.lease.keep_late(cx);
        }
        for ticket in overdue {
            self.handle_result(cx, ticket, Err(StoreError::Timeout));
        }
        self.continue_comparison(cx);
    }

    /// Sends the requests that are due, and sets the timer. Call before packets go out, so that a batch of inputs shares its requests.
    pub(crate) fn flush(&mut self, cx: &mut Context) {
        store_only!();
        self.collect_replies(cx);
        self.release_replies(cx);
        self.advance_deletions(cx);

        let mut session = None;
        if self.state.status.may_renew() {
            self.send_session(cx);
            session = self.session_deadline();
        }

        // Records must not reach a database that may turn out to be another than the cluster's.
        self.state.awaits_proof = self.awaits_proof(cx);
        let may_use_store = self.state.status.refusal().is_none() && self.state.status.knows_id();
        let may_send = may_use_store && !self.state.awaits_proof;
        let mut probe = None;
        if may_use_store && !may_send {
            self.store.saves.send_probe(cx, self.table);
            probe = self.store.saves.probe_deadline();
        }
        let may_poll = self.may_poll(cx);
        // A run that has loaded must know the store's time, so loads wait for the first poll (A9).
        let may_load = !self.store.wakes.as_ref().is_some_and(Wakes::awaits_clock);
        if may_send {
            self.send_reads(cx);
            self.send_erasures(cx);
            self.state.lock_waits.send(cx, self.table.scope());
            self.state.lost_locks.send(cx, self.table);
            self.store.journal.send(cx, self.table);
            self.state.first_writes.send(cx, self.table);
            self.send_snapshot(cx);
            if let Some(wakes) = &mut self.store.wakes {
                wakes.send(cx, self.table, may_poll);
            }
            if let Some(outside) = &mut self.store.outside {
                outside.send(cx, self.table, may_poll);
            }
            if let Some(sweeps) = &mut self.store.sweeps {
                sweeps.send(cx, self.table.scope());
            }
            self.store.reads.send(cx, self.table.scope(), &self.store.saves);
            self.store.token_checks.send(cx, self.table.scope());
            self.store.token_checks.expire(cx);
            self.store.notices.send(cx, self.table, &self.store.saves);
        }
        if may_send && may_load {
            self.store.splits.advance(cx, self.table, &mut self.store.saves);
            self.store.saves.send(cx, self.table, self.store.lease.floor(), self.store.wakes.as_ref());
        }

        // One timer serves the earliest of all deadlines. Requests that may not be sent are left out: they are due at once, so the timer
        // would fire without pause.
        let store = &self.store;
        let state = &self.state;
        let requests = [
            state.deletions.deadline(),
            state.first_writes.deadline(),
            state.lock_waits.deadline(),
            state.lost_locks.deadline(self.table),
            state.commands.read_deadline(),
            store.journal.deadline(),
            state.comparisons.deadline(),
            if may_load { store.saves.deadline() } else { None },
            store.wakes.as_ref().and_then(|wakes| wakes.deadline(cx, may_poll)),
            store.outside.as_ref().and_then(|outside| outside.deadline(may_poll)),
            store.sweeps.as_ref().and_then(Sweeps::deadline),
            store.reads.deadline(),
            store.token_checks.deadline(cx.now()),
            store.notices.channel.deadline(None),
            if may_load { store.splits.deadline(&store.saves) } else { None },
        ];
        let others = [
            session,
            probe,
            store.lease.next_phase(),
            state.commands.expiry(&store.journal),
            state.first_writes.expiry(),
            state.deletions.expiry(),
            state.applies.next_check(cx.now()),
        ];
        let next_request = if may_send { requests.into_iter().flatten().min() } else { None };
        let Some(due) = others.into_iter().flatten().chain(next_request).min() else { return };

        let due = due.max(cx.now());
        if state.timer.is_none_or(|set| due < set) {
            self.state.timer = Some(due);
            cx.set_scope_timer(self.table.scope(), due.since(cx.now()), Wakeup::Store, ScopeTimer::Store);
        }
    }
}
