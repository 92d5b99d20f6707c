//! What commits, polls and the edits of operators do to messages and wake times.
//!
//! A message is a row that the sender's save inserts and the receiver's save deletes. An alarm is a named message to oneself. Each child
//! that has messages also has a *wake row*, with a time and, if the child is on demand, its spec. PostgreSQL has a copy of these rules in
//! SQL.
//!
//! - **A1** State, new messages, cancellations and acknowledgements are one transaction, fenced by S2. Otherwise a debit could lack its
//!   credit.
//! - **A2** Messages change only if the commit's number is above the slot's, so that a retry does not recreate a consumed message. A commit
//!   is refused as superseded if the slot's number is below the run's last confirmed number, as after a restore, or if the commit is new
//!   and acknowledges a missing message. Once a run has used messages, all its saves are commits.
//! - **A6** A fetch is numbered like a save, and counts the attempt, except as in A20. A repeated fetch returns the same rows. A reported
//!   failure and each fetch but the first begin a backoff, from 1 s to 1 h. So an ordinary move does not reorder messages, and a message
//!   that kills its process does not do so without pause. Retries never end.
//! - **A7** A message whose last attempt had no result is fetched alone, and the next fetch waits for its acknowledgement or a wake call.
//!   Otherwise a message that ends its run would starve its batch. A message that was reported as failed has not ended its run, so it
//!   shares a fetch.
//! - **A8** A send to another child lowers its wake time, and a poll only postpones that time. A commit that reads or changes its own
//!   messages sets the wake time to the next due or retry time, and to at most a second from now while any message is due, fetched or not.
//!   The wake row goes with the last message. It is not part of the slot, because S4 deletes slots.
//! - **A13** Deleting a state cancels all alarms of its child, also those of the same commit, so that a deleted child does not come back.
//!   Messages from others stay, because each may be a credit. A child with an alarm therefore has a slot, whose token protects the alarm
//!   from a late erase.
//! - **O11** A message to its own sender has bit 30 of the position in its id set. A delete with keys removes those messages, so that a
//!   reminder does not bring the erased actor back. Its commit fetches nothing, and the run drops the messages that it holds.
//!
//! A sender's spec is recorded only if the wake row has none, and a child that sets an alarm records its own spec. So a sender with a wrong
//! spec can't keep a child's alarms from starting it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::{Result, Slot, Tables, Transaction, first};
use crate::base::backoff::Backoff;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{
    AlarmQuery, AlarmRange, Carried, Commit, Committed, Edit, FETCH_BYTES_TARGET, FETCH_MAX, Fetched, LOOKAHEAD_MAX,
    Lookahead, MessageId, MessageQuery, MessageRow, OVERDUE_AFTER, Outgoing, Polled, QueuePosition, SCANNED_MAX, Scan,
    Scanned, Wake, WakePosition, micros,
};
use crate::proto::store::{Answer, Saved};
use crate::proto::{Rule, Rules};
use crate::spec::Spec;

/// The delay before a message is tried again (A6).
const RETRY: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_hours(1) };
/// The delay before a child is woken again (A11).
const WAKE: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(30) };

/// A message that is due within this time is left to the node of its receiver (A17).
const SOON: Duration = Duration::from_millis(500);
/// A wake time is left alone if it is at least this long after the time of such a message (A17).
const SLACK: Duration = Duration::from_millis(250);

/// Is given rows until it returns `false`.
pub type Visit<'a, T> = &'a mut dyn FnMut(T) -> bool;

/// The tables for the messages of one scope, within one transaction.
#[allow(clippy::missing_errors_doc, reason = "every method fails only if the database does")]
pub trait MessageTables {
    /// Returns the time of the transaction (A9).
    fn now(&mut self) -> u64;
    /// Returns a message.
    fn message(&mut self, id: MessageId) -> Result<Option<MessageRow>>;
    /// Inserts, replaces or deletes a message.
    fn set_message(&mut self, id: MessageId, row: Option<&MessageRow>) -> Result<()>;
    /// Returns the alarm of a child with this name, or all its alarms.
    fn alarms(&mut self, key: &ChildKey, name: Option<&str>) -> Result<Vec<MessageId>>;
    /// Visits the alarms in a range, by their names.
    fn alarms_in(&mut self, range: &AlarmRange, visit: Visit<'_, MessageRow>) -> Result<()>;
    /// Visits the messages to a child whose `next_at` is at least `from`, by that time and their id.
    fn queue(&mut self, key: &ChildKey, from: u64, visit: Visit<'_, MessageRow>) -> Result<()>;
    /// Visits only the positions of the messages to a child, from one on. Each comes with whether it is that of an alarm.
    fn positions(&mut self, key: &ChildKey, from: QueuePosition, visit: Visit<'_, (QueuePosition, bool)>)
    -> Result<()>;
    /// Visits the messages to a child or to all, by due time and id, after the query's position. It may end after its count.
    fn by_due(&mut self, to: Option<&ChildKey>, query: &MessageQuery, visit: Visit<'_, MessageRow>) -> Result<()>;
    /// Returns how many messages were due by this time, up to `OVERDUE_MAX`, and the earliest of their due times.
    fn count_due(&mut self, by: u64) -> Result<(u64, Option<u64>)>;
    /// Returns the wake row of a child.
    fn wake(&mut self, key: &ChildKey) -> Result<Option<Wake>>;
    /// Inserts, replaces or deletes the wake row of a child.
    fn set_wake(&mut self, key: &ChildKey, wake: Option<&Wake>) -> Result<()>;
    /// Visits the wake rows, by their time and the bytes of their child's id, from a position on.
    fn wakes(&mut self, from: &WakePosition, visit: Visit<'_, (ChildKey, Wake)>) -> Result<()>;
}

/// The messages that one fetch takes.
#[derive(Default)]
struct Selection {
    rows: Vec<MessageRow>,
    bytes: usize,
    /// Whether one has not fitted.
    has_more: bool,
    /// See [`Fetched::lookahead_from`].
    lookahead_from: Option<QueuePosition>,
    /// Whether a lookahead has found the messages.
    is_ahead: bool,
}

impl Selection {
    /// Whether all messages have become due after this time and have had no attempt, so that the fetch need not count one (A20).
    fn is_new_since(&self, time: u64) -> bool {
        !self.is_ahead && self.rows.iter().all(|row| row.attempts == 0 && row.next_at > time)
    }

    /// Adds a message if it fits, and returns whether it has (A7).
    fn offer(&mut self, row: MessageRow, rules: Rules) -> bool {
        // An attempt without a result may have ended its run, so that message must not take others down with it again.
        let is_alone = |row: &MessageRow| row.fetched.is_some() && rules.obeys(Rule::InterruptedAreFetchedAlone);
        let is_full = self.rows.len() >= FETCH_MAX || self.bytes >= FETCH_BYTES_TARGET;
        self.has_more = is_full || self.rows.first().is_some_and(|first| is_alone(first) || is_alone(&row));
        if !self.has_more {
            self.bytes += row.content.body.len();
            self.rows.push(row);
        }
        !self.has_more
    }
}

// Commits.
impl<T: Tables> Transaction<'_, T> {
    /// Makes all changes before any fetch, so a message can be sent and fetched in one transaction.
    pub(super) fn commit_all(&mut self, commits: &[Commit]) -> Result<Answer> {
        let mut applied = Vec::new();
        for commit in commits {
            applied.push(self.apply(commit)?);
        }

        let mut results = Vec::new();
        for (commit, &(saved, is_new)) in commits.iter().zip(&applied) {
            let touches_own = saved == Saved::Done && commit.touches_own();
            let result = if touches_own { self.finish(commit, is_new)? } else { saved.into() };
            results.push(result);
        }

        // PostgreSQL can delete the own messages of erased children only after its function for commits.
        for (at, commit) in commits.iter().enumerate() {
            if applied[at] == (Saved::Done, true) && commit.erases() {
                self.delete_own_messages(&commit.save.key)?;
            }
        }

        // This comes last, because a receiver may have fetched the message in this transaction.
        for (at, commit) in commits.iter().enumerate() {
            if applied[at] == (Saved::Done, true) {
                results[at].carried = self.find_carried(commit)?;
            }
        }
        Ok(Answer::Committed { now: self.tables.now(), results })
    }

    /// Returns the messages of a new commit that have no counted attempt, and are the only ones due for their receivers (A19).
    fn find_carried(&mut self, commit: &Commit) -> Result<Vec<Carried>> {
        let now = self.tables.now();
        let mut carried = Vec::new();
        for (id, send) in commit.carriable() {
            let mut is_alone = false;
            self.tables.queue(&send.to, 0, &mut |row| {
                if row.next_at > now {
                    return false;
                }
                is_alone = row.id == id && row.attempts == 0;
                is_alone
            })?;
            if (is_alone || self.rules.lacks(Rule::CarriedAreNextInLine))
                && let Some(slot) = self.tables.slot(&send.to)?
            {
                carried.push(Carried::new(id, send, now, slot.token, slot.number));
            }
        }
        Ok(carried)
    }

    /// Returns the verdict on a commit, and whether it is new.
    fn apply(&mut self, commit: &Commit) -> Result<(Saved, bool)> {
        let Commit { save, exchange, .. } = commit;
        // A lower number means that a restore has undone a confirmed commit, whose effects are still in the run's state.
        let is_intact = |slot: &Slot| slot.number >= commit.confirmed;
        let slot = self.slot_for(save)?.filter(|slot| is_intact(slot) || self.rules.lacks(Rule::CommitsNoticeRestores));
        let Some(slot) = slot else {
            if self.rules.lacks(Rule::MessagesAreFenced) {
                self.change_messages(commit)?;
            }
            if self.rules.lacks(Rule::RowsAreFenced) {
                self.change_rows(commit)?;
            }
            return Ok((Saved::Superseded, false));
        };
        if self.tables.is_busy(&save.key) {
            return Ok((Saved::Busy, false));
        }

        let is_new = slot.number < save.number;
        // A message can be missing after a restore or an operator's delete, and its effect must then not be saved.
        if is_new {
            for id in &exchange.changes.done {
                if self.tables.message(*id)?.is_none() && self.rules.obeys(Rule::AcksNeedTheirMessage) {
                    return Ok((Saved::Superseded, false));
                }
            }
        }

        self.tables.set_slot(&save.key, Slot { number: save.number, ..slot })?;
        if !exchange.keeps_state {
            self.write_state(save)?;
        }
        // A repeated commit would recreate messages that their receivers have consumed since.
        if is_new || self.rules.lacks(Rule::RepeatsChangeNoMessages) {
            self.change_messages(commit)?;
        }
        if is_new {
            self.change_rows(commit)?;
        }
        Ok((Saved::Done, is_new))
    }

    fn change_messages(&mut self, commit: &Commit) -> Result<()> {
        let Commit { save, exchange, .. } = commit;
        let now = self.tables.now();
        for id in &exchange.changes.done {
            self.tables.set_message(*id, None)?;
        }
        for name in &exchange.changes.cancels {
            self.cancel(&save.key, Some(name))?;
        }
        // An alarm that remained would start the deleted child again.
        if commit.deletes() {
            self.cancel(&save.key, None)?;
        }

        for (id, error) in &exchange.failures {
            let Some(row) = self.tables.message(*id)? else { continue };
            // The attempt is not counted yet if the message was carried, or if its fetch was uncounted.
            let attempts =
                if self.rules.lacks(Rule::CarriedFailuresCount) { row.attempts } else { row.attempts.max(1) };
            let next_at = retry_at(now, &row);
            let failed = MessageRow { next_at, attempts, error: Some(error.clone()), fetched: None, ..row };
            self.tables.set_message(*id, Some(&failed))?;
        }

        // These messages never reached the handler. If their fetch counted, two moves would put them into backoff and reorder them.
        if self.rules.obeys(Rule::StopsGiveBack) {
            for id in &exchange.returns {
                let Some(row) = self.tables.message(*id)? else { continue };
                if row.fetched.is_some_and(|(token, _)| token == save.token) {
                    self.tables.set_message(*id, Some(&given_back(row)))?;
                }
            }
        }

        for (id, Outgoing { to, spec, due, content, .. }) in commit.sends() {
            let to = to.clone();
            let content = content.clone();
            let due = due.unwrap_or(now);
            let row = MessageRow { id, to, content, due, next_at: due, attempts: 0, error: None, fetched: None };
            // `finish` sets the wake row of the sender.
            if row.to == save.key {
                self.tables.set_message(id, Some(&row))?;
            } else {
                self.put(&row, spec.as_ref())?;
            }
        }
        Ok(())
    }

    /// Removes one alarm of a child, or all. Returns whether there were any.
    fn cancel(&mut self, key: &ChildKey, name: Option<&str>) -> Result<bool> {
        if name.is_none() && self.rules.lacks(Rule::DeletesCancelAlarms) {
            return Ok(false);
        }
        let ids = self.tables.alarms(key, name)?;
        for id in &ids {
            self.tables.set_message(*id, None)?;
        }
        Ok(!ids.is_empty())
    }

    /// Removes the alarms of a child whose state is deleted outside a commit.
    pub(super) fn cancel_alarms(&mut self, key: &ChildKey) -> Result<()> {
        let had_alarms = self.cancel(key, None)?;
        if had_alarms {
            self.reset_wake(key)?;
        }
        Ok(())
    }

    /// Removes the messages that an erased child has sent to itself, which would create it again (O11).
    pub(super) fn delete_own_messages(&mut self, key: &ChildKey) -> Result<()> {
        let rules = self.rules;
        let mut own = Vec::new();
        self.tables.positions(key, (0, MessageId::MIN), &mut |((_, id), is_alarm)| {
            if id.is_own() && !is_alarm && rules.obeys(Rule::ErasuresTakeOwnMessages) {
                own.push(id);
            }
            true
        })?;
        for id in &own {
            self.tables.set_message(*id, None)?;
        }
        if own.is_empty() { Ok(()) } else { self.reset_wake(key) }
    }

    /// Writes a message, and lowers the wake time of its receiver. A sender's spec replaces no other, because it may be wrong.
    pub(super) fn put(&mut self, row: &MessageRow, spec: Option<&Arc<Spec>>) -> Result<()> {
        self.tables.set_message(row.id, Some(row))?;
        let wake = self.tables.wake(&row.to)?.unwrap_or(Wake { at: row.next_at, polls: 0, spec: None });
        let at = if self.rules.lacks(Rule::SendsLowerWakes) { wake.at } else { wake.at.min(row.next_at) };
        let spec = wake.spec.or_else(|| spec.cloned());
        self.tables.set_wake(&row.to, Some(&Wake { at, polls: wake.polls, spec }))
    }

    fn finish(&mut self, commit: &Commit, is_new: bool) -> Result<Committed> {
        let Commit { save, exchange, .. } = commit;
        let key = &save.key;
        let mark = (save.token, save.number);
        let now = self.tables.now();
        // Whatever puts a message behind the cursor lowers the wake time, and only a poll raises that again (A16).
        let wake = self.tables.wake(key)?;
        let shown = match &wake {
            Some(wake) if wake.polls > 0 => 0,
            Some(wake) => wake.at.min(now),
            None => now,
        };
        let cursor = commit.cursor().min(shown);

        let mut committed = Committed::from(Saved::Done);
        let mut messages = Vec::new();
        let mut has_more = None;
        match &exchange.fetch {
            Some(held) if is_new || self.rules.lacks(Rule::RepeatedFetchesAreEqual) => {
                let lookahead = exchange.lookahead.map(|Lookahead { for_alarms, from }| {
                    // Unlike the cursor, the lookahead does not go back to the start after a poll, or a slow run would never pass its
                    // backlog.
                    let lowered = wake.map_or(from, |wake| from.min((wake.at, MessageId::MIN)));
                    Lookahead { for_alarms, from: lowered.max((cursor, MessageId::MIN)) }
                });
                let selection = self.fetch(key, cursor, lookahead, held)?;
                has_more = Some(selection.has_more);
                messages = if exchange.uncounted_after.is_some_and(|time| selection.is_new_since(time)) {
                    selection.rows.into_iter().map(|row| MessageRow { attempts: 1, ..row }).collect()
                } else {
                    self.mark_fetched(selection.rows, mark)?
                };
                committed = self.renew_wake(commit, cursor)?;
                committed.fetched.lookahead_from = selection.lookahead_from;
            }
            // The answer to the first fetch was lost. Fetching anew would count another attempt and reorder the messages. If that fetch was
            // uncounted, this finds nothing, and the run fetches again.
            Some(_) => self.tables.queue(key, 0, &mut |row| {
                if row.fetched == Some(mark) {
                    messages.push(row);
                }
                true
            })?,
            None if is_new => committed = self.renew_wake(commit, cursor)?,
            None => {}
        }

        messages.sort_by_key(|row| (row.due, row.id));
        let has_more = has_more.or(committed.fetched.has_more).or(Some(true));
        Ok(Committed { fetched: Fetched { messages, has_more, ..committed.fetched }, ..committed })
    }

    /// Selects the messages of a fetch: those that its lookahead finds, or else the next due ones.
    fn fetch(
        &mut self,
        key: &ChildKey,
        cursor: u64,
        lookahead: Option<Lookahead>,
        held: &BTreeSet<MessageId>,
    ) -> Result<Selection> {
        let mut selection = Selection::default();
        if let Some(lookahead) = lookahead {
            let next = self.select_ahead(key, lookahead, held, &mut selection)?;
            selection.lookahead_from = Some(next);
            selection.is_ahead = !selection.rows.is_empty();
        }
        if selection.rows.is_empty() {
            self.select_next(key, cursor, held, &mut selection)?;
        }
        Ok(selection)
    }

    /// Selects the next due messages from a cursor on.
    fn select_next(
        &mut self,
        key: &ChildKey,
        cursor: u64,
        held: &BTreeSet<MessageId>,
        selection: &mut Selection,
    ) -> Result<()> {
        let now = self.tables.now();
        let rules = self.rules;
        self.tables.queue(key, cursor, &mut |row| {
            if row.next_at > now && (row.attempts != 0 || rules.obeys(Rule::OnlyDueAreFetched)) {
                return false;
            }
            if held.contains(&row.id) && rules.obeys(Rule::HeldAreNotFetched) {
                return true;
            }
            selection.offer(row, rules)
        })
    }

    /// Selects the next due alarms, or the next other messages (A18). Returns where the next such search may begin.
    fn select_ahead(
        &mut self,
        key: &ChildKey,
        lookahead: Lookahead,
        held: &BTreeSet<MessageId>,
        selection: &mut Selection,
    ) -> Result<QueuePosition> {
        let now = self.tables.now();
        let mut found = Vec::new();
        let mut passed = 0;
        let mut limit = None;
        self.tables.positions(key, lookahead.from, &mut |(position @ (next_at, id), is_alarm)| {
            if next_at > now {
                return false;
            }
            if is_alarm == lookahead.for_alarms && !held.contains(&id) {
                found.push(position);
            }
            passed += 1;
            if passed >= LOOKAHEAD_MAX {
                limit = Some(position);
            }
            limit.is_none() && found.len() < FETCH_MAX
        })?;

        for (_, id) in &found {
            let Some(row) = self.tables.message(*id)? else { continue };
            if !selection.offer(row, self.rules) {
                break;
            }
        }

        // The backlog that the lookahead has passed is still due.
        selection.has_more = !selection.rows.is_empty();
        // A later message may get the same time and a lower id.
        let latest = (now, MessageId::MIN);
        let reached = found.first().copied().or(limit).unwrap_or(latest);
        Ok(reached.min(latest))
    }

    /// Counts an attempt for each of these messages (A6).
    fn mark_fetched(&mut self, mut rows: Vec<MessageRow>, mark: (u64, u64)) -> Result<Vec<MessageRow>> {
        let now = self.tables.now();
        for row in &mut rows {
            row.attempts = row.attempts.saturating_add(1);
            row.fetched = Some(mark);
            // The backoff begins now in case the message kills its process. A first attempt is exempt, or a move would reorder messages.
            if row.attempts > 1 || self.rules.lacks(Rule::FirstAttemptsKeepTheirPlace) {
                row.next_at = retry_at(now, row);
            }
            self.tables.set_message(row.id, Some(row))?;
        }
        Ok(rows)
    }

    /// Sets the wake time of a child that commits (A8, A17). The result says in `has_more` whether a message is due.
    ///
    /// A run goes on fetching by itself, and its node makes a wake call for what is due soon. The time then matters only if the run ends,
    /// so it is moved seldom: in PostgreSQL each move leaves a dead row, which later commits pass while a snapshot is open.
    fn renew_wake(&mut self, Commit { save, spec, exchange, .. }: &Commit, cursor: u64) -> Result<Committed> {
        let key = &save.key;
        let now = self.tables.now();
        let is_fetch = exchange.fetch.is_some();
        let old = self.tables.wake(key)?;
        let soon = now + micros(SOON);
        let latest = now + micros(WAKE.min);

        // The cursor is only a hint, so it never decides that nothing is to be done soon.
        let first = match self.first_from(key, cursor)? {
            Some(first) if first <= soon => Some(first),
            _ => self.first_from(key, 0)?,
        };
        let has_due = first.is_some_and(|at| at <= now);
        let next = if has_due { self.first_from(key, now + 1)? } else { first };
        let wake_call_at = next.filter(|at| *at <= soon);

        let covers_due = has_due && (!is_fetch || self.rules.obeys(Rule::WakesCoverFetched));
        let is_covered = wake_call_at.is_some() || covers_due;
        let earliest = if has_due && !is_fetch { 0 } else { wake_call_at.unwrap_or(now) + micros(SLACK) };
        let kept = old.as_ref().map(|old| old.at).filter(|at| (earliest..=latest).contains(at));
        let covering = is_covered.then_some(kept.unwrap_or(latest));
        let later = next.filter(|at| *at > soon);
        let at = covering.into_iter().chain(later).min();

        let spec = spec.clone().or_else(|| old.as_ref()?.spec.clone());
        let new = at.map(|at| Wake { at, polls: 0, spec });
        if new != old {
            self.tables.set_wake(key, new.as_ref())?;
        }
        let fetched = Fetched { has_more: Some(has_due), cursor: first.unwrap_or(now).min(now), ..Fetched::default() };
        Ok(Committed { fetched, wake_at: at, wake_call_at, ..Saved::Done.into() })
    }

    /// Sets the wake time of a child from its messages, after someone else has removed some (A8).
    fn reset_wake(&mut self, key: &ChildKey) -> Result<()> {
        let now = self.tables.now();
        let old = self.tables.wake(key)?;
        let has_due = self.first_from(key, 0)?.is_some_and(|at| at <= now);
        let old_at = old.as_ref().map_or(u64::MAX, |old| old.at);
        let again = has_due.then(|| old_at.min(now + micros(WAKE.min)));
        let next = self.first_from(key, now + 1)?;

        let at = again.into_iter().chain(next).min();
        let new = at.map(|at| Wake { at, polls: 0, spec: old.and_then(|old| old.spec) });
        self.tables.set_wake(key, new.as_ref())
    }

    fn first_from(&mut self, key: &ChildKey, from: u64) -> Result<Option<u64>> {
        Ok(first(|visit| self.tables.queue(key, from, visit))?.map(|row| row.next_at))
    }
}

/// Undoes a fetch (A15). A message that an earlier attempt has left without a result is still fetched alone.
fn given_back(row: MessageRow) -> MessageRow {
    let attempts = row.attempts.saturating_sub(1);
    let was_interrupted = attempts > 0 && row.error.is_none();
    let fetched = if was_interrupted { row.fetched } else { None };
    MessageRow { next_at: row.due, attempts, fetched, ..row }
}

/// Never before the due time, even if the clock was set back.
fn retry_at(now: u64, row: &MessageRow) -> u64 {
    let backoff = RETRY.nth(row.attempts.saturating_sub(1));
    row.due.max(now + micros(backoff))
}

// Polls and operators.
impl<T: Tables> Transaction<'_, T> {
    pub(super) fn poll(&mut self, count_max: usize, counts_overdue: bool, scan: &Scan) -> Result<Polled> {
        let now = self.tables.now();
        let mut wakes = Vec::new();
        let mut bytes = 0;
        let mut passed = 0;
        let mut scanned = if count_max == 0 { Scanned::UpTo(scan.from.clone()) } else { Scanned::All };
        self.tables.wakes(&scan.from, &mut |(key, wake)| {
            if wake.at > now || scanned != Scanned::All {
                return false;
            }
            let position = (wake.at, Some(key.id().clone()));
            passed += 1;
            if scan.groups.contains(&wake.group()) == scan.is_inverted {
                bytes += wake.spec.as_ref().map_or(0, |spec| spec.args.len());
                wakes.push((key, wake));
            }
            if wakes.len() >= count_max || bytes >= FETCH_BYTES_TARGET || passed >= SCANNED_MAX {
                scanned = Scanned::UpTo(position);
            }
            true
        })?;

        // The row is only postponed, because the answer to this poll or the wake call may be lost.
        for (key, wake) in &mut wakes {
            wake.at = now + micros(WAKE.nth(wake.polls));
            wake.polls = wake.polls.saturating_add(1);
            let postponed = if self.rules.lacks(Rule::PollsOnlyPostpone) { None } else { Some(&*wake) };
            self.tables.set_wake(key, postponed)?;
        }

        let mut next = None;
        self.tables.wakes(&(now + 1, None), &mut |(_, wake)| {
            next = Some(wake.at);
            false
        })?;
        let mut overdue = None;
        if counts_overdue {
            let (count, oldest) = self.tables.count_due(now.saturating_sub(micros(OVERDUE_AFTER)))?;
            overdue = Some((count, oldest.unwrap_or(now)));
        }
        Ok(Polled { now, wakes, scanned, next, overdue, outside: None, unmoved: None })
    }

    pub(super) fn list_messages(&mut self, query: &MessageQuery) -> Result<Answer> {
        let mut rows = Vec::new();
        if query.to.is_empty() {
            rows = self.page_of_messages(None, query)?;
        }
        for to in &query.to {
            rows.extend(self.page_of_messages(Some(to), query)?);
        }

        let mut messages = Vec::new();
        for row in rows {
            let spec = self.tables.wake(&row.to)?.and_then(|wake| wake.spec);
            messages.push((row, spec));
        }
        Ok(Answer::Messages { now: self.tables.now(), messages })
    }

    fn page_of_messages(&mut self, to: Option<&ChildKey>, query: &MessageQuery) -> Result<Vec<MessageRow>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        self.tables.by_due(to, query, &mut |row| {
            bytes += row.content.body.len();
            rows.push(row);
            rows.len() < query.count_max && bytes <= query.bytes_target()
        })?;
        Ok(rows)
    }

    pub(super) fn list_alarms(&mut self, query: &AlarmQuery) -> Result<Answer> {
        let mut messages = Vec::new();
        for range in &query.ranges {
            let mut count = 0;
            let mut bytes = 0;
            self.tables.alarms_in(range, &mut |row| {
                if query.last_scheduled_second.is_some_and(|second| row.id.is_scheduled_after(second)) {
                    return true;
                }
                count += 1;
                bytes += row.content.body.len();
                messages.push((row, None));
                count < query.count_max && bytes <= query.bytes_target()
            })?;
        }
        Ok(Answer::Messages { now: self.tables.now(), messages })
    }

    pub(super) fn edit_messages(&mut self, edit: &Edit) -> Result<Answer> {
        let mut edited = Vec::new();
        match edit {
            Edit::Retry(ids) => {
                for id in ids {
                    edited.push(self.retry_message(*id)?);
                }
            }
            Edit::Delete(ids) => {
                for id in ids {
                    edited.push(self.delete_message(*id)?);
                }
            }
            Edit::Put(rows) => {
                for (row, spec) in rows {
                    edited.push(self.import_message(row, spec.as_ref())?);
                }
            }
        }
        Ok(Answer::Edited(edited.into_iter().filter(|is_edited| *is_edited).count()))
    }

    fn retry_message(&mut self, id: MessageId) -> Result<bool> {
        let now = self.tables.now();
        let Some(row) = self.tables.message(id)?.filter(|row| row.due <= now) else { return Ok(false) };
        self.put(&MessageRow { next_at: row.due, ..row }, None)?;
        Ok(true)
    }

    fn delete_message(&mut self, id: MessageId) -> Result<bool> {
        let Some(row) = self.tables.message(id)? else { return Ok(false) };
        self.tables.set_message(id, None)?;
        self.reset_wake(&row.to)?;
        Ok(true)
    }

    fn import_message(&mut self, row: &MessageRow, spec: Option<&Arc<Spec>>) -> Result<bool> {
        let is_name_taken = match &row.content.alarm {
            Some(name) => !self.tables.alarms(&row.to, Some(name))?.is_empty(),
            None => false,
        };
        if self.tables.message(row.id)?.is_some() || is_name_taken {
            return Ok(false);
        }
        self.put(&MessageRow { fetched: None, ..row.clone() }, spec)?;
        Ok(true)
    }
}
