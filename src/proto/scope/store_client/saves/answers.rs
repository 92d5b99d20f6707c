//! Passes the results of loads and saves to their runs, and decides which are repeated and which have failed.
//!
//! A short outage or a locked row should not fail a run. So a request that fails as a whole returns its batch to the front of the queues,
//! and a load or save that the store could not carry out is repeated alone after a delay. The run gets an error only when that has gone on
//! for the length of the lease (T3), or when the store has refused it for good.
//!
//! This code answers the runs. Anything else that a result calls for, such as stopping a run, is returned as [`Findings`].
//!
//! - **T3** A load or save fails only when the store has failed it, or all requests like it, for the length of the lease. Time in the queue
//!   does not count. T5, P3 and P4 are the exceptions. Without this rule, in a large takeover, runs fail although the store works.

use std::time::Duration;

use bytes::Bytes;

use super::verification::{self, Slots};
use super::{Action, DoneCommit, Findings, Pending, Saves, Tier};
use crate::error::{LoadError, SaveError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::channel::rescaled;
use crate::proto::scope::store_client::health::Class;
use crate::proto::scope::store_client::unexpected;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::{Committed, Fetched};
use crate::proto::store::{Answer, Loaded, SAVED_BYTES_MAX, Saved, TOKEN_MAX};
use crate::proto::{Output, Rule, Time};

/// The delay before a load or save is repeated that met a locked row.
const BUSY_RETRY: Duration = Duration::from_millis(25);
/// The delay before a save is repeated that the database has rejected. It is longer, because the back end has to split each batch with that
/// save to find it.
const REJECTED_RETRY: Duration = Duration::from_millis(250);

/// Why a request has failed. A run with work waits out an outage, but not a refusal, which may never end (T5).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    /// The store or a row is not available for now.
    Outage,
    /// The database works, and does not carry the request out.
    Refusal,
}

impl Saves {
    /// Handles the result of a request, and answers the runs. `has_lease` says whether the store answers this node's renewals.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        table: &Table,
        ticket: u64,
        result: Result<Answer, StoreError>,
        has_lease: bool,
    ) -> Findings {
        if self.verification.channel.awaits(ticket) {
            return self.handle_verified(cx, table, result);
        }

        let mut findings = Findings::default();
        let found = self.tiers.iter_mut().find_map(|Tier { lanes, scales, .. }| {
            let lane = lanes.iter_mut().find(|lane| lane.channel.awaits(ticket))?;
            Some((lane, scales))
        });
        let Some((lane, scales)) = found else { return findings };
        let batch = std::mem::take(&mut lane.batch);
        let unused_slots = std::mem::take(&mut lane.unused_slots);
        let class = lane.class.take();
        // Failures count from the last progress, because the time of a transfer is not a failure even if the request then fails.
        let sent = lane.channel.in_flight().map_or(cx.now(), |request| request.progressed);
        let verifying = std::mem::take(&mut lane.verifying);

        let result = result.and_then(|answer| {
            let is_valid =
                if verifying.is_empty() { fits(&batch, &answer) } else { verification::fits(&verifying, &answer) };
            if is_valid { Ok(answer) } else { Err(unexpected()) }
        });
        let scale = scales.of(class);
        *scale = rescaled(cx, *scale, &result);
        let Some((began, answer)) = lane.channel.finish(cx, result) else {
            let error = lane.channel.error(cx.now());
            for (key, token) in unused_slots {
                self.note_unused(key, token);
            }
            // The store may have committed the batch although the request failed, so its saves are in doubt from now on.
            for pending in batch.into_iter().rev() {
                let stuck_since = pending.stuck_since.or(Some(sent));
                self.queue_of(&pending).push_front(Pending { is_in_doubt: true, stuck_since, ..pending });
            }
            // A damaged row would fail on every node, so it does not count against this node's health.
            if let Some(class) = class
                && !matches!(error, StoreError::Corrupt(_))
            {
                self.health.note_failure(cx.now(), class, sent, &error);
            }
            // If renewals work, the content of one save may be the cause, although the store could not tell which. Repeated for ever, that
            // save would keep failing those that share its requests.
            let is_refusal = has_lease && matches!(error, StoreError::Corrupt(_) | StoreError::Database(_));
            let trouble = if is_refusal { Trouble::Refusal } else { Trouble::Outage };
            return self.expire(cx, &error, trouble);
        };

        if let Some(class) = class {
            self.health.note_answer(cx.now(), class, self.tried());
        }
        // If the database has changed since the request was sent, the old one may have answered, and the new one may lack these commits.
        // The runs are queued for verification at the end, when their entries show what this answer has confirmed (V1).
        let mut to_verify = Vec::new();
        if verifying.is_empty() && self.verification.may_predate_change(began) {
            to_verify.extend(batch.iter().map(|pending| (pending.key.clone(), pending.run)));
        }

        match answer {
            // The request was the verification that these loads had to wait for. They can be sent next.
            Answer::Slots { generation, slots } => {
                self.compare(cx, table, verifying, &Slots { sent: began, generation, slots }, &mut findings);
                for load in batch.into_iter().rev() {
                    self.queue_of(&load).push_front(load);
                }
            }
            Answer::Loaded(all) => {
                for (pending, loaded) in batch.into_iter().zip(all) {
                    self.loaded(cx, table, pending, sent, loaded, &mut findings);
                }
            }
            Answer::Saved(all) => {
                for (pending, saved) in batch.into_iter().zip(all) {
                    self.saved(cx, pending, sent, saved.into(), &mut findings);
                }
            }
            Answer::Committed { now, results } => {
                findings.clock = Some((began, now));
                self.saved_or_rejected(cx, batch, results, sent, has_lease, &mut findings);
            }
            Answer::SavedOrRejected(results) => {
                self.saved_or_rejected(cx, batch, results, sent, has_lease, &mut findings);
            }
            // A probe commits like a save, so it shows that a save would work.
            _ if class == Some(Class::Probe) => self.health.note_saved(cx.now()),
            _ => {}
        }

        for (key, run) in to_verify {
            self.verify_late(&key, run, began);
        }
        findings
    }

    /// Notes that a request has failed which loads and saves have to wait for: the first poll, or the one for the store's id. It counts as
    /// a failed probe. Otherwise they would wait for ever, because they are never sent.
    pub(crate) fn note_blocked(&mut self, cx: &mut Context, sent: Time, error: &StoreError) -> Findings {
        self.health.note_failure(cx.now(), Class::Probe, sent, error);
        self.expire(cx, error, Trouble::Outage)
    }

    /// Notes that the request of [`note_blocked`](Self::note_blocked) has succeeded. If its failure went on counting, one slow probe after
    /// it would make this node give up its children.
    pub(crate) fn note_unblocked(&mut self, cx: &Context) {
        if cx.obeys(Rule::UnblockingEndsFailure) {
            self.health.note_unblocked(cx.now());
        }
    }

    /// Fails the queued loads and saves that the store has failed for too long.
    fn expire(&mut self, cx: &mut Context, error: &StoreError, trouble: Trouble) -> Findings {
        let now = cx.now();
        self.fail_where(cx, |saves, pending| {
            // A load or save that was never sent is stuck too, for as long as all requests like it have failed since it was asked for.
            let mut since = pending.stuck_since;
            let mut error = error;
            if let Some((blocked_since, blocking_error)) = saves.health.blocked_since(pending.class()) {
                let blocked_since = blocked_since.max(pending.asked);
                since = Some(since.map_or(blocked_since, |stuck_since| stuck_since.min(blocked_since)));
                error = blocking_error;
            }
            saves.is_overdue(now, pending, since, trouble).then(|| error.clone())
        })
    }

    /// Fails all loads and saves that are not in flight, because this node must not use its store.
    pub(crate) fn refuse_all(&mut self, cx: &mut Context, error: &StoreError) -> Findings {
        for (_, pending) in std::mem::take(&mut self.delayed) {
            self.queue_of(&pending).push_back(pending);
        }
        self.fail_where(cx, |_, _| Some(error.clone()))
    }

    /// Fails each queued load or save for which `failure` returns an error, and keeps the others in their order.
    fn fail_where(&mut self, cx: &mut Context, failure: impl Fn(&Saves, &Pending) -> Option<StoreError>) -> Findings {
        let mut findings = Findings::default();
        let queued = self.tiers.iter_mut().flat_map(|tier| tier.loads.take_all().chain(tier.saves.take_all()));
        for pending in Vec::from_iter(queued) {
            match failure(self, &pending) {
                Some(error) => self.fail(cx, &pending, error, &mut findings),
                None => self.queue_of(&pending).push_back(pending),
            }
        }
        findings
    }

    /// Whether a load or save has been stuck for too long, and has to fail.
    fn is_overdue(&self, now: Time, pending: &Pending, stuck_since: Option<Time>, trouble: Trouble) -> bool {
        if stuck_since.is_none_or(|since| now.since(since) < self.timeout) {
            return false;
        }
        let Some(user) = self.users.get(&pending.run) else { return true };
        // A load has nothing to lose.
        if !user.is_saving {
            return true;
        }
        let is_outage = trouble == Trouble::Outage;
        // Failing would end the run, and repeat its tasks (T5).
        if user.outlasts_outages && is_outage {
            return false;
        }

        let is_change = !pending.action.is_bookkeeping();
        if let Some(actors) = &self.leaving_actors {
            // An actor that waited would hold the leave up for a mere fetch, or be down although another member could run it. Its callers
            // have had no reply, so they can repeat their requests there. A commit that is queued behind a fetch is sent next.
            let is_actor = pending.kind.as_ref().is_some_and(|kind| actors.contains(kind));
            if is_actor && (!is_change || self.is_cut_off) {
                return true;
            }
            // Failing would end most children before their stop signal, with that change lost (P4).
            if is_change && is_outage && !self.is_cut_off {
                return false;
            }
        }
        // Failing would lose the state of a run that is stopping (P3).
        !user.is_patient
    }

    fn fail(&mut self, cx: &mut Context, pending: &Pending, error: StoreError, findings: &mut Findings) {
        let run = pending.run;
        let may_be_saved = pending.is_in_doubt;
        self.verify_failed(&pending.key, run);
        match pending.action {
            Action::Load(_) => cx.output(Output::Loaded { run, result: Err(error.into()) }),
            Action::Save(..) => self.end_save(cx, pending, Err(SaveError::Store { error, may_be_saved }), findings),
        }
    }

    /// Answers a save, and reports its end so that a stop which waits for it can go on.
    fn end_save(
        &mut self,
        cx: &mut Context,
        pending: &Pending,
        result: Result<Fetched, SaveError>,
        findings: &mut Findings,
    ) {
        if let Some(user) = self.users.get_mut(&pending.run) {
            user.is_saving = false;
            let is_committed = if pending.action.is_bookkeeping() { None } else { Some(result.is_ok()) };
            findings.saves_ended.push((pending.run, is_committed));
        }
        cx.output(pending.action.answer(pending.run, result));
    }

    /// Repeats a load or save that the store could not carry out yet.
    fn delay(&mut self, cx: &mut Context, mut pending: Pending, sent: Time, findings: &mut Findings) {
        let stuck_since = *pending.stuck_since.get_or_insert(sent);
        if self.is_overdue(cx.now(), &pending, Some(stuck_since), Trouble::Outage) {
            self.fail(cx, &pending, StoreError::Timeout, findings);
        } else {
            self.repeat_at(cx.now() + BUSY_RETRY, pending);
        }
    }

    /// Queues an empty slot to be deleted. That needs the slot's present token, which is the highest.
    fn note_unused(&mut self, key: ChildKey, token: u64) {
        let queued = self.unused.entry(key).or_insert(token);
        *queued = token.max(*queued);
    }

    fn repeat_at(&mut self, due: Time, pending: Pending) {
        let position = self.delayed.partition_point(|(other, _)| *other <= due);
        self.delayed.insert(position, (due, pending));
    }

    /// Handles results among which some may be rejections: saves whose data the database refuses (W8). Those say nothing about this node's
    /// health, and delay no other save.
    ///
    /// A rejected commit with rows fails at once, because an index that the user has added would refuse the same value again. Any other is
    /// repeated like a failed request.
    fn saved_or_rejected(
        &mut self,
        cx: &mut Context,
        batch: Vec<Pending>,
        results: Vec<Committed>,
        sent: Time,
        has_lease: bool,
        findings: &mut Findings,
    ) {
        let trouble = if has_lease { Trouble::Refusal } else { Trouble::Outage };
        for (mut pending, mut result) in batch.into_iter().zip(results) {
            let Some(error) = result.rejection.take() else {
                self.saved(cx, pending, sent, result, findings);
                continue;
            };
            cx.count().store_failures += 1;
            let stuck_since = *pending.stuck_since.get_or_insert(sent);
            if pending.action.has_rows() || self.is_overdue(cx.now(), &pending, Some(stuck_since), trouble) {
                self.fail(cx, &pending, error, findings);
            } else {
                self.repeat_at(cx.now() + REJECTED_RETRY, pending);
            }
        }
    }

    /// Handles the result of one load.
    fn loaded(
        &mut self,
        cx: &mut Context,
        table: &Table,
        pending: Pending,
        sent: Time,
        loaded: Loaded,
        findings: &mut Findings,
    ) {
        let run = pending.run;
        let key = pending.key.clone();
        let Some(user) = self.users.get_mut(&run) else {
            // The run has ended meanwhile, and its load has left an empty slot behind.
            if let Loaded::State(token, None) = loaded {
                self.note_unused(key, token);
            }
            return;
        };

        let superseded = || Output::Loaded { run, result: Err(LoadError::Superseded) };
        match loaded {
            Loaded::State(token, state) => {
                user.token = Some(token);
                user.is_loaded = true;
                user.has_state = state.is_some();
                user.bytes = state.as_ref().map_or(0, Bytes::len);
                // A load that takes a new token leaves the slot at number 0. Only one with a token stores its own number.
                user.confirmed = if pending.token.is_some() { pending.number } else { 0 };
                user.confirmed_at = cx.now();
                findings.highest_token = findings.highest_token.max(token);
                cx.count().states_loaded += 1;
                cx.output(Output::Loaded { run, result: Ok((token, state)) });
            }
            // The store has left the state out. With a size above 0, the load is repeated in the large tier. That is progress, so its
            // timeout begins again.
            Loaded::Large(bytes) => {
                let pending = Pending { bytes: bytes.clamp(1, SAVED_BYTES_MAX), stuck_since: None, ..pending };
                self.queue_of(&pending).push_back(pending);
            }
            Loaded::Superseded => {
                self.verify_refused(&key, run);
                findings.superseded.push(key);
                cx.output(superseded());
            }
            Loaded::OtherKind => {
                findings.other_kind.push(key);
                cx.output(superseded());
            }
            // The version has ended and its run is stopping, so there is no point in trying again.
            Loaded::Over if table.is_stopping(&key, run) => cx.output(superseded()),
            // The version may only have lost to a concurrent one with the same spec, which the run then adopts.
            Loaded::Over => {
                findings.over.push(key);
                self.delay(cx, pending, sent, findings);
            }
            Loaded::Locked | Loaded::Busy => self.delay(cx, pending, sent, findings),
        }
    }

    /// Handles the result of one save or commit.
    fn saved(&mut self, cx: &mut Context, pending: Pending, sent: Time, result: Committed, findings: &mut Findings) {
        let Committed { saved, fetched, .. } = result;
        // This comes before the run is looked up, because the receivers of its messages have to be woken even if it has ended.
        if saved == Saved::Done {
            if let Some(exchange) = pending.action.exchange() {
                let without_messages = Fetched { messages: Vec::new(), ..fetched };
                let committed = Committed { fetched: without_messages, rejection: None, ..result };
                findings.commits.push(DoneCommit { key: pending.key.clone(), exchange: exchange.clone(), committed });
            }
            self.health.note_saved(cx.now());
        }

        let Some(user) = self.users.get_mut(&pending.run) else {
            // The run has ended. If this save has deleted its state, the request to delete the slot may have come first and found the state
            // still there. So the slot is queued again.
            if saved == Saved::Done
                && pending.state().is_none()
                && let Some(token) = pending.token
            {
                self.note_unused(pending.key, token);
            }
            return;
        };
        match saved {
            Saved::Done => {
                user.confirmed = pending.number;
                user.confirmed_at = cx.now();
                if !pending.action.is_bookkeeping() {
                    user.changed = pending.number;
                    user.is_unsaved = false;
                }
                if !pending.action.keeps_state() {
                    user.has_state = pending.state().is_some();
                    user.has_kind = pending.state().is_some();
                    cx.count().states_saved += 1;
                }
                let now = findings.clock.map(|(_, now)| now);
                self.end_save(cx, &pending, Ok(Fetched { number: pending.number, now, ..fetched }), findings);
            }
            Saved::Superseded => {
                self.verify_refused(&pending.key, pending.run);
                findings.superseded.push(pending.key.clone());
                self.end_save(cx, &pending, Err(SaveError::Superseded { may_be_saved: pending.is_in_doubt }), findings);
            }
            Saved::Busy => self.delay(cx, pending, sent, findings),
        }
    }
}

/// Whether an answer belongs to a batch, and is within the limits.
fn fits(batch: &[Pending], answer: &Answer) -> bool {
    let is_valid = |loaded: &Loaded| match loaded {
        Loaded::State(token, state) => {
            *token < TOKEN_MAX && state.as_ref().is_none_or(|state| state.len() <= SAVED_BYTES_MAX)
        }
        _ => true,
    };
    match (batch.first().map(Pending::class), answer) {
        (Some(Class::Load), Answer::Loaded(all)) => all.len() == batch.len() && all.iter().all(is_valid),
        (Some(Class::Save), Answer::Saved(all)) => all.len() == batch.len(),
        (Some(Class::Save), Answer::Committed { results, .. } | Answer::SavedOrRejected(results)) => {
            results.len() == batch.len()
        }
        (None, Answer::Done) => true,
        _ => false,
    }
}
