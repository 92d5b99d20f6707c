//! Opens, renews and closes this node's session, passes grants to the runner, and ends exclusive runs with the lease.
//!
//! An exclusive child must never run twice, even on a node that is cut off. So it runs only while the node's session holds its lock and the
//! session's lease lasts (L1 to L7). `Lease` and `Locks` in `store_client` keep the times and the wanted changes. This file turns them into
//! requests, one at a time, and acts on the answers.
//!
//! A renewal also shows whether the database has lost commits. Its locks can't be trusted then, so the node aborts its exclusive runs and
//! opens a new session.
//!
//! - **L1** The store chooses a session's id, from the counter of tokens, and never re-creates a session. Without this rule, a late request
//!   revives a dead session.
//! - **L2** Each renewal has a higher number than the last, or the store ignores it. Changes of locks are repeated until they are
//!   acknowledged. A node whose session is gone aborts its exclusive runs and opens a new one. Without this rule, a late release frees a
//!   lock that was granted again.
//! - **L6** A run is told to stop a fifth of the lease before its end, and is aborted at the end. A later renewal does not authorise it
//!   again. The runtime also checks the clock before each poll, request and reply. Without this rule, two runs can be authorised at once.
//!   See `is_authorised` in `src/runtime/child/state/store_use.rs`.

use std::net::SocketAddr;
use std::time::Duration;

use super::Durability;
use super::closing::CloseStep;
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimWait};
use crate::proto::scope::store_client::{Strangers, unexpected};
use crate::proto::scope::table::PublishedWait;
use crate::proto::store::{Answer, Grant, LEASE_RANGE, Operation, Renewal, Renewed, Session, TOKEN_MAX};
use crate::proto::{Output, Rule, Time};
use crate::status::Event;

/// After this wait for a lock, the child's claim names its holder. In a planned move the lock is free sooner.
const HOLDER_DELAY: Duration = Duration::from_millis(50);

/// Whether the ids and leases of sessions are within their limits. A damaged row must not reach the floor of tokens or the times of expiry.
fn are_valid(sessions: &[Session]) -> bool {
    sessions.iter().all(|session| session.id < TOKEN_MAX && LEASE_RANGE.contains(&session.lease))
}

impl Durability<'_> {
    /// Stops and aborts the exclusive children as the lease runs out, and publishes whether this node has one (L6, L7).
    pub(super) fn check_lease(&mut self, cx: &mut Context) {
        let is_ending = self.store.lease.begins_to_end(cx.now());
        // Without a lease this node can't get a lock, so exclusive children must be placed on other members.
        let is_usable = self.store.lease.is_valid(cx.now()) && self.state.status.other_server.is_on_server_of_scope(cx);
        let has_lease = is_usable || cx.lacks(Rule::OwnersNeedLease);
        self.roster.change_store(cx, self.table, |store| store.has_lease = has_lease);

        let voids = cx.obeys(Rule::LapsedGrantsAreVoid);
        // A leaving node ends its lease on purpose, after its last run, so that does not count as a lost lease.
        if is_ending && self.state.closing.is_none() && voids {
            let children = self.store.locks.children();
            let left = self.store.lease.until().since(cx.now());
            cx.count().leases_lost += 1;
            if let Some(first) = children.first() {
                line!(
                    SCOPE,
                    [scope = self.table.scope_name(), id = first.id().clone(), children = children.len()],
                    warn!(scope = &*scope, child = %id, children, "the lease was not renewed in time, so exclusive children stop; check the store")
                );
            }
            for key in &children {
                self.runner().stop_for_lease(cx, key, left);
            }
        }

        // Another node may get the locks from now on, so even a later renewal must not authorise these runs again.
        let has_lapsed = self.store.lease.lapses(cx.now());
        if has_lapsed && voids {
            let revoked = self.store.locks.void(cx.now());
            cx.output_all(revoked.into_iter().map(|run| Output::RevokeChild { run }));
        }
    }

    fn close_step(&self) -> Option<CloseStep> {
        self.state.closing.as_ref().map(|closing| closing.step)
    }

    /// Returns when the next request of the session is due, or when the one in flight times out. A change of a lock brings a renewal
    /// forward.
    pub(super) fn session_deadline(&self) -> Option<Time> {
        let lease = &self.store.lease;
        if self.close_step() == Some(CloseStep::Done) {
            return lease.channel.deadline(None);
        }
        let due = match self.store.locks.next_due() {
            Some(lock_due) if lease.id().is_some() => lock_due.min(lease.due()),
            _ => lease.due(),
        };
        lease.channel.deadline(Some(due))
    }

    /// Sends the request that the session needs next, if it is due.
    pub(super) fn send_session(&mut self, cx: &mut Context) {
        if self.store.lease.channel.is_busy() || self.session_deadline().is_none_or(|due| due > cx.now()) {
            return;
        }

        let operation = match (self.close_step(), self.store.lease.id()) {
            _ if !self.state.status.knows_id() => Some(Operation::Identify),
            (Some(CloseStep::Delete(id)), _) => Some(Operation::Close(id)),
            (_, Some(_)) => self.renewal(cx).map(Operation::Renew),
            // This node has renewed another node's session by mistake. That may hold its locks, and is deleted before a new one is opened.
            (_, None) if self.store.lease.shared.is_some() => self.store.lease.shared.map(Operation::Close),
            (_, None) => {
                let me = cx.me();
                let lease = self.store.lease.length();
                let is_settled = self.sync.is_settled();
                let name = cx.name().clone();
                let session =
                    Session { id: 0, number: 0, lease, instance: me.instance, name, addr: me.addr, is_settled };
                Some(Operation::Open { session, floor: self.store.lease.floor() })
            }
        };

        let lease = &mut self.store.lease;
        let scope = self.table.scope();
        match operation {
            // The back end keeps a renewal for a whole lease, because a late answer still extends that (L8).
            Some(renewal @ Operation::Renew(_)) => {
                lease.channel.send_outliving(cx, scope, lease.timeout(), lease.length(), renewal);
            }
            Some(other) => lease.channel.send(cx, scope, lease.single_timeout(), other),
            None => {}
        }
    }

    /// Returns the next renewal, unless it is not due and all changes of locks have to wait.
    fn renewal(&mut self, cx: &Context) -> Option<Renewal> {
        let lease = &mut self.store.lease;
        let locks = &mut self.store.locks;
        let journal = &self.store.journal;
        let expire = lease.expired(cx.now());
        // The store expires sessions before it grants locks, so this renewal can get the locks that they held.
        if !expire.is_empty() {
            locks.hurry(cx.now());
        }

        let version_of = |key: &ChildKey| self.table.run(key).map(|run| run.version());
        // If the lock were released before the completion is committed, another node could run the finished job again.
        let must_wait = |key: &ChildKey| journal.contains(key) && cx.obeys(Rule::ReleaseAwaitsCommit);
        // While a renewal is overdue, the next ones change no locks. An acquisition waits for the counter of tokens, which may be what
        // holds up that renewal (L8).
        let is_at_risk = lease.is_at_risk(cx.now());
        let changes = if is_at_risk { &[] } else { locks.take_due(cx.now(), lease.interval(), version_of, must_wait) };
        if changes.is_empty() && lease.due() > cx.now() && !is_at_risk {
            return None;
        }

        let mut release = Vec::new();
        let mut acquire = Vec::new();
        for change in changes {
            match change.version {
                None => release.push(change.key.clone()),
                Some(version) => acquire.push((change.key.clone(), version)),
            }
        }
        let (session, number) = lease.next_request()?;
        let is_settled = self.sync.is_settled();
        Some(Renewal { session, number, is_settled, floor: lease.floor(), expire, release, acquire })
    }

    /// Checks that an answer belongs to the request in flight, and is within the limits.
    fn checked(&self, cx: &Context, answer: Answer) -> Result<Answer, StoreError> {
        let is_valid = match (&answer, self.store.lease.id()) {
            (Answer::Done, None) => {
                matches!(self.close_step(), Some(CloseStep::Delete(_))) || self.store.lease.shared.is_some()
            }
            (Answer::Opened { id, sessions }, None) => *id < TOKEN_MAX && are_valid(sessions),
            (Answer::SessionGone, Some(_)) => true,
            // The lease has run out, and the store ignores this renewal. A restored store may have given the id to another node, whose
            // numbers are higher, so this node needs a new session.
            (Answer::Ignored, Some(_)) if cx.now() >= self.store.lease.until() => return Ok(Answer::SessionGone),
            // The request was repeated on its way, and the first answer is lost.
            (Answer::Ignored, Some(_)) => return Err(StoreError::Timeout),
            (Answer::Renewed(Renewed { sessions, released, grants, .. }), Some(_)) => {
                let is_too_high = |grant: &Grant| matches!(grant, Grant::Token(TOKEN_MAX..));
                (released.len(), grants.len()) == self.store.locks.sent_len()
                    && are_valid(sessions)
                    && !grants.iter().any(is_too_high)
            }
            _ => false,
        };
        if is_valid { Ok(answer) } else { Err(unexpected()) }
    }

    pub(super) fn handle_session(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let result = result.and_then(|answer| self.checked(cx, answer));
        // Writes may be lost during an outage, so the next checksums that differ cause a comparison at once.
        if result.is_err() {
            self.state.comparisons.is_suspicious = true;
        }
        // The session has failed or is new. Loads and saves use other connections, so only a probe shows whether they work.
        if !matches!(result, Ok(Answer::Renewed(_) | Answer::Done)) {
            // Loads and saves use other connections, and may or may not be affected.
            self.store.saves.health.probe_at(cx.now());
        }

        self.state.status.note_cluster_check(&result);
        if matches!(result, Err(StoreError::Timeout)) {
            self.state.status.other_server.note_session_request();
        }

        match self.store.lease.channel.finish(cx, result) {
            Some((sent, Answer::Opened { id, sessions })) => {
                self.store.lease.open(id);
                self.state.status.other_server.note_new_session(cx.now(), self.store.lease.length());
                self.extend_lease(cx, sent, 0, sessions);
            }
            // The store may have lost grants too, and given those locks to others. The old session is not deleted but left to expire,
            // because its runs may not have ended yet.
            Some((_, Answer::Renewed(renewed))) if self.store.lease.has_lost_commits(cx, &renewed) => {
                cx.event(self.table.scope(), Event::CommitsLost { affected: Vec::new(), maybe_affected: Vec::new() });
                self.note_generation(cx, &renewed);
                self.store.saves.verify_all(cx, self.table, Time::ZERO);
                let lease = &mut self.store.lease;
                lease.shared = if lease.is_taken(cx, &renewed) { lease.id() } else { None };
                self.abandon_session(cx);
            }
            Some((sent, Answer::Renewed(renewed))) => {
                self.handle_renewed(cx, sent, renewed);
                return;
            }
            Some((_, Answer::SessionGone)) => {
                // The session has probably expired. But a backup from before it was opened lacks it too.
                self.store.saves.verify_all(cx, self.table, cx.now());
                self.abandon_session(cx);
            }
            // Any other answer is that to a `Close`: of a session that was shared by mistake, or else of this node's own.
            Some(_) if self.store.lease.shared.is_some() => self.store.lease.shared = None,
            Some(_) => {
                if let Some(closing) = &mut self.state.closing {
                    closing.step = CloseStep::Done;
                }
            }
            None => {}
        }

        // The request has brought no usable results for its changes of locks, so they go out again with the next renewal.
        for sent in self.store.locks.take_sent() {
            self.store.locks.retry(cx.now(), Duration::ZERO, &sent);
        }
    }

    /// Extends the lease with the answer to a renewal that had timed out (L8). Its changes of locks are repeated, and what is wrong with
    /// the session is left to the next answer.
    pub(super) fn handle_late_renewal(
        &mut self,
        cx: &mut Context,
        sent: Time,
        number: u64,
        result: Result<Answer, StoreError>,
    ) {
        let Ok(Answer::Renewed(renewed)) = result else { return };
        if self.store.lease.has_lost_commits(cx, &renewed) {
            self.store.lease.note_lost_commits();
        } else if are_valid(&renewed.sessions) {
            self.note_generation(cx, &renewed);
            self.extend_lease(cx, sent, number, renewed.sessions);
        }
    }

    /// Verifies the runs if the database has changed. Call it before the renewal extends the lease, which overwrites the number and the
    /// time of the previous renewal that this needs.
    fn note_generation(&mut self, cx: &Context, renewed: &Renewed) {
        let intact_until = self.store.lease.intact_until(renewed);
        self.store.saves.note_generation(cx, self.table, renewed.generation, intact_until);
    }

    /// Ends the lease at once, which aborts the exclusive runs. The next request opens a new session.
    fn abandon_session(&mut self, cx: &mut Context) {
        self.store.lease.abandon(cx.now());
        self.state.comparisons.is_suspicious = true;
        self.publish_lease(cx);
    }

    fn extend_lease(&mut self, cx: &mut Context, sent: Time, number: u64, sessions: Vec<Session>) {
        let has_other_ended = self.store.lease.extend(cx, sent, number, sessions);
        self.check_sessions(cx, sent);
        // A node that has not settled has no runs, and does not know all members yet.
        if self.sync.is_settled() {
            let ignores_them = cx.lacks(Rule::StrangersProlongSplits);
            let strangers = if ignores_them { Strangers::None } else { self.store.lease.settled_strangers(cx.now()) };
            self.store.splits.note_strangers(cx.now(), strangers);
        }
        // The locks of a session that has ended are free now.
        if has_other_ended {
            self.store.locks.hurry(cx.now());
        }
        self.publish_lease(cx);
    }

    /// Tells the runtime until when exclusive runs are authorised, and acts on the new state of the lease.
    pub(super) fn publish_lease(&mut self, cx: &mut Context) {
        cx.output(Output::Lease { scope: self.table.scope(), until: self.store.lease.until() });
        self.check_lease(cx);
    }

    fn handle_renewed(&mut self, cx: &mut Context, sent: Time, renewed: Renewed) {
        self.note_generation(cx, &renewed);
        let Renewed { checksum, sessions, released, grants, .. } = renewed;
        self.extend_lease(cx, sent, self.store.lease.last_number(), sessions);

        let retry_max = self.store.lease.interval();
        // The changes are in the order of their results: first the releases, then the acquisitions.
        let mut changes = self.store.locks.take_sent().into_iter();
        for (is_released, change) in released.into_iter().zip(changes.by_ref()) {
            if is_released {
                self.store.locks.released(cx.now(), &change);
            } else {
                self.store.locks.retry(cx.now(), retry_max, &change);
            }
        }

        for (grant, change) in grants.into_iter().zip(changes) {
            let is_slow = self.store.locks.waited(cx.now(), &change).is_some_and(|waited| waited >= HOLDER_DELAY);
            let mut is_granted = false;
            match grant {
                Grant::Token(token) => {
                    self.store.lease.note_token(token);
                    // Without a valid lease no run could use the grant, and the session may expire with it. So the lock is asked for again.
                    if self.store.lease.is_valid(cx.now()) {
                        is_granted = self.store.locks.granted(cx.now(), &change, token);
                    }
                }
                Grant::HeldBy(session) => {
                    if is_slow && let Some(holder) = self.store.lease.peer(session) {
                        let waiting_for = PublishedWait::Lock(holder.name.clone());
                        self.runner().claims().note_wait(cx, &change.key, waiting_for);
                    }
                }
                // The store has removed this version. The answer to a write says what has become of the child.
                Grant::Over => self.store.journal.mark(&change.key, None),
                Grant::Busy => {}
            }
            if is_granted {
                self.runner().continue_start(cx, &change.key);
            } else {
                self.store.locks.retry(cx.now(), retry_max, &change);
            }
        }

        // Only one member compares, or each difference would cost a snapshot for every node.
        if self.sync.is_settled() && self.state.status.compares() {
            self.state.comparisons.note_checksums(cx, checksum, self.table.desired().checksum());
        }
    }

    /// Releases the locks that other members wait for, and that only the store believes this node to hold.
    ///
    /// A restore brings released locks back, and goes unnoticed if the answer to the next renewal is lost. Nobody would ever release them,
    /// but the claim of a waiting member names the holder. Each call checks the next few children.
    pub(crate) fn release_restored_locks(&mut self, cx: &Context) {
        store_only!();
        const CHECKED_MAX: usize = 1_024;
        let first = if self.state.locks_checked < self.table.records_len() { self.state.locks_checked } else { 0 };
        self.state.locks_checked = first + CHECKED_MAX;
        let waits_for_me = |claim: &Claim| matches!(claim.wait(), Some(ClaimWait::Lock(holder)) if holder == cx.name());
        for (key, entry) in self.table.iter_from(first).take(CHECKED_MAX) {
            if entry.record().is_some_and(|record| record.value.spec.is_exclusive())
                && self.table.foreign_claims(key).any(|(_, claim)| waits_for_me(claim))
            {
                self.store.locks.release_unknown(cx.now(), key);
            }
        }
    }

    /// Returns the addresses of the nodes in the store that are not members here (M1).
    pub(crate) fn seeds(&self, cx: &Context) -> Vec<SocketAddr> {
        self.store.lease.seeds(cx).map(|session| session.addr).collect()
    }

    /// Tells the store at once that this node has settled.
    pub(crate) fn settled(&mut self, cx: &mut Context) {
        self.store.lease.renew_soon();
        self.members_changed(cx);
    }
}
