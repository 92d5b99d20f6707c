//! Records what the database does to accounts and their messages, so that the checker can tell whether a message was lost or applied
//! twice. It reads the tables before and after each request that may change them. It also edits messages as an operator would.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::messages::{Commit, Edit, MessageId, MessageRow, micros};
use haulout::proto::store::{Answer, Basis, Erased, Operation, Save, Saved};
use haulout::proto::{InstanceId, ScopeId, Time};

use super::database::DatabaseView;
use crate::checker::message_log::{Books, Fetch, MessageLog, Sent, TABLE, Transaction, index_in, index_of};
use crate::cluster::Cluster;

/// The longest time between two polls of a child.
const WAKE_MAX: Duration = Duration::from_secs(30);
/// The end of a run does not wait for messages that are due later than this.
const HORIZON: Duration = Duration::from_hours(24);

/// Returns the saves of a request, with or without messages.
pub(super) fn saves_of(operation: &Operation) -> Vec<&Save> {
    match operation {
        Operation::Save(saves) => saves.iter().collect(),
        Operation::Commit(commits) => commits.iter().map(|commit| &commit.save).collect(),
        _ => Vec::new(),
    }
}

/// The messages in the database, with the log of what happens to each of them.
pub(crate) struct StoredMessages<'a> {
    database: DatabaseView<'a>,
    messages: &'a mut MessageLog,
}

impl StoredMessages<'_> {
    /// Returns the stored messages in ascending order.
    fn pending_messages(&mut self) -> Vec<usize> {
        let mut pending: Vec<usize> = self.database.main_tables().messages.rows().values().map(index_of).collect();
        pending.sort_unstable();
        pending
    }

    /// Returns the stored messages, and the states that a request saves.
    fn read_accounts(&mut self, operation: &Operation) -> (Vec<usize>, Vec<Books>) {
        let pending = self.pending_messages();
        let tables = self.database.main_tables();
        let books = |save: &Save| {
            let (_, state) = tables.slots.get(&save.key)?;
            Books::decode(state.as_ref()?)
        };
        (pending, saves_of(operation).into_iter().map(|save| books(save).unwrap_or_default()).collect())
    }

    /// Carries out a request that an instance has sent at `sent`, and records what it does to accounts.
    pub(super) fn execute(
        &mut self,
        instance: InstanceId,
        sent: Time,
        scope: ScopeId,
        operation: &Operation,
    ) -> Answer {
        use Operation::{Commit, Erase, Forget, Load, Move, Poll, Save, Sweep};
        if self.messages.sent.is_empty() || scope != self.database.main_scope {
            return self.database.execute(instance, sent, scope, operation);
        }

        if let Load { loads, .. } = operation
            && self.database.log.restores.iter().any(|restore| sent <= restore.at)
        {
            let token = |basis| if let Basis::Token { token, .. } = basis { Some(token) } else { None };
            self.messages.late_loads.extend(loads.iter().filter_map(|load| token(load.basis)));
        }
        if !matches!(
            operation,
            Commit(_) | Save(_) | Erase { .. } | Forget(_) | Poll { .. } | Move { .. } | Sweep { .. }
        ) {
            return self.database.execute(instance, sent, scope, operation);
        }

        let waiting = self.waiting_outside();
        let whole = self.accounts_with_right_rows(operation);
        let (pending_before, books_before) = self.read_accounts(operation);
        let answer = self.database.execute(instance, sent, scope, operation);
        let (pending_after, books_after) = self.read_accounts(operation);
        let left = self.waiting_outside();
        let still_whole = self.accounts_with_right_rows(operation);

        let released = self.record_answer(&pending_before, operation, &answer);
        let erased = self.erased_messages(&pending_before, operation, &answer);
        let moved = waiting.iter().filter(|(number, _)| !left.contains_key(number));
        let transaction = Transaction {
            moved: moved.map(|(_, index)| *index).collect(),
            unmoved: if left.len() < waiting.len() { left.into_values().collect() } else { Vec::new() },
            with_right_rows: whole.len(),
            wrong_rows: whole.into_iter().find(|id| !still_whole.contains(id)),
            at: self.database.now,
            released,
            erased,
            pending: [pending_before, pending_after],
            books: books_before.into_iter().zip(books_after).map(Into::into).collect(),
            without_wake: self.message_without_wake(),
            is_restore_hidden: saves_of(operation).iter().any(|save| self.is_restore_hidden(save.token)),
        };
        self.messages.transactions.push(transaction);
        answer
    }

    /// Returns the messages from outside that are not moved yet, by their number in the store.
    fn waiting_outside(&mut self) -> BTreeMap<u64, usize> {
        let rows = self.database.main_tables().actors.outside();
        rows.iter().map(|(number, row)| (*number, index_in(&row.body))).collect()
    }

    /// Returns the accounts that a request may change, and whose stored rows are those of their stored state.
    fn accounts_with_right_rows(&mut self, operation: &Operation) -> Vec<ChildId> {
        let mut ids = match operation {
            Operation::Sweep { .. } | Operation::Erase { .. } => {
                Vec::from_iter(self.messages.with_rows.iter().cloned())
            }
            _ => saves_of(operation).iter().map(|save| save.key.id().clone()).collect(),
        };
        ids.retain(|id| self.messages.with_rows.contains(id));
        let tables = self.database.main_tables();
        ids.retain(|id| {
            let key = ChildKey::new(id.clone());
            let books = tables.slots.get(&key).and_then(|(_, state)| Books::decode(state.as_ref()?));
            tables.actors.of(&key, TABLE).cloned().unwrap_or_default() == books.unwrap_or_default().rows()
        });
        ids
    }

    /// Whether the run with this token could not notice a restore, because the restore overtook its load or the token was issued twice.
    pub(in crate::cluster) fn is_restore_hidden(&self, token: u64) -> bool {
        let log = &*self.database.log;
        self.messages.late_loads.contains(&token)
            || !log.restores.is_empty() && log.issues.iter().filter(|issue| issue.token == token).count() > 1
    }

    /// Records the fetches and cancellations that the store has confirmed. Returns the messages that may go without a trace.
    fn record_answer(&mut self, pending: &[usize], operation: &Operation, answer: &Answer) -> Vec<usize> {
        let mut released = Vec::new();
        match (operation, answer) {
            (Operation::Commit(commits), Answer::Committed { results, .. }) => {
                for (commit, result) in commits.iter().zip(results).filter(|(_, result)| result.saved == Saved::Done) {
                    self.record_failures(commit);
                    self.record_fetch(&commit.save, &result.fetched.messages);
                    self.record_returns(commit);
                    released.extend(self.record_changes(pending, commit));
                }
            }
            (Operation::Save(saves), Answer::Saved(results)) => {
                for (save, _) in saves.iter().zip(results).filter(|(_, saved)| **saved == Saved::Done) {
                    released.extend(self.record_cancels(pending, &save.key, |_, _| save.state.is_none()));
                }
            }
            (Operation::Erase { slots, .. }, Answer::Erased(results)) => {
                for ((key, _), _) in slots.iter().zip(results).filter(|(_, erased)| **erased == Erased::Done) {
                    released.extend(self.record_cancels(pending, key, |_, _| true));
                }
            }
            _ => {}
        }
        released
    }

    /// Returns the pending messages that accounts have sent to themselves, if the operation has erased those with their keys.
    fn erased_messages(&self, pending: &[usize], operation: &Operation, answer: &Answer) -> Vec<usize> {
        let (Operation::Erase { slots, with_keys: true, .. }, Answer::Erased(results)) = (operation, answer) else {
            return Vec::new();
        };
        let mut own = Vec::new();
        for ((key, _), _) in slots.iter().zip(results).filter(|(_, erased)| **erased == Erased::Done) {
            let is_own = |sent: &Sent| sent.from == *key.id() && sent.to == *key.id() && sent.alarm.is_none();
            own.extend(pending.iter().filter(|index| is_own(&self.messages.sent[**index])));
        }
        own
    }

    fn record_changes(&mut self, pending: &[usize], commit: &Commit) -> Vec<usize> {
        let changes = &commit.exchange.changes;
        // A repeated commit finds its own alarms.
        let is_own =
            |index: usize| changes.sends.iter().any(|send| send.content.body[..] == (index as u64).to_le_bytes());
        let cancels = |index, name: &str| commit.deletes() || changes.cancels.contains(name) && !is_own(index);
        let mut released = self.record_cancels(pending, &commit.save.key, cancels);
        let is_handled = |index: &&usize| {
            let sent = &self.messages.sent[**index];
            commit.deletes() && sent.to == *commit.save.key.id() && !sent.fate.deliveries.is_empty()
        };
        released.extend(pending.iter().filter(is_handled));
        released
    }

    fn record_cancels(
        &mut self,
        pending: &[usize],
        of: &ChildKey,
        cancels: impl Fn(usize, &str) -> bool,
    ) -> Vec<usize> {
        let sent = &mut self.messages.sent;
        let is_named = |&index: &usize| {
            sent[index].to == *of.id() && sent[index].alarm.as_ref().is_some_and(|name| cancels(index, name))
        };
        let cancelled: Vec<usize> = pending.iter().copied().filter(is_named).collect();
        for index in &cancelled {
            sent[*index].fate.cancelled = Some(self.database.now);
        }
        cancelled
    }

    fn record_fetch(&mut self, save: &Save, rows: &[MessageRow]) {
        let request = (save.token, save.number);
        let store_clock = self.database.clock();
        for row in rows {
            let fetches = &mut self.messages.sent[index_of(row)].fate.fetches;
            if fetches.iter().all(|fetch| fetch.request != request) {
                let is_alone = rows.len() == 1;
                let attempt = row.attempts;
                fetches.push(Fetch {
                    at: self.database.now,
                    request,
                    store_clock,
                    is_alone,
                    attempt,
                    awaits_uncounted_delivery: row.fetched.is_none(),
                    is_returned: false,
                });
            }
        }
    }

    fn record_failures(&mut self, commit: &Commit) {
        for (id, _) in &commit.exchange.failures {
            let Some(index) = self.database.main_tables().messages.rows().get(id).map(index_of) else { continue };
            let fate = &mut self.messages.sent[index].fate;
            fate.reported.get_or_insert((self.database.now, fate.fetches.len()));
        }
    }

    fn record_returns(&mut self, commit: &Commit) {
        for id in &commit.exchange.returns {
            let Some(index) = self.database.main_tables().messages.rows().get(id).map(index_of) else { continue };
            let Some(last) = self.messages.sent[index].fate.fetches.last_mut() else { continue };
            let (token, _) = last.request;
            if token == commit.save.token {
                last.is_returned = true;
            }
        }
    }

    fn message_without_wake(&mut self) -> Option<usize> {
        let latest = self.database.clock() + self.database.clock_lag_us() + micros(WAKE_MAX);
        let messages = &self.database.main_tables().messages;
        let is_late =
            |row: &&MessageRow| messages.wakes().get(&row.to).is_none_or(|wake| wake.at > row.next_at.max(latest));
        messages.rows().values().find(is_late).map(index_of)
    }

    /// Retries or deletes all messages to a child.
    pub(crate) fn edit(&mut self, to: &ChildId, edit: fn(Vec<MessageId>) -> Edit) {
        let rows = self.database.main_tables().messages.rows().values();
        let edit = edit(rows.filter(|row| row.to.id() == to).map(|row| row.id).collect());
        if matches!(&edit, Edit::Delete(ids) if !ids.is_empty()) {
            self.messages.deletions.push((self.database.now, to.clone()));
        } else if matches!(&edit, Edit::Retry(ids) if !ids.is_empty()) {
            self.messages.retries.push((self.database.now, to.clone()));
        }
        self.database.execute_for_operator(&Operation::EditMessages(edit));
    }

    /// Returns the messages that are due within the horizon: those that have a receiver, and the others.
    fn upcoming_messages(&mut self) -> (Vec<MessageRow>, Vec<MessageRow>) {
        let until = self.database.clock() + micros(HORIZON);
        let tables = self.database.main_tables();
        let exists = |row: &MessageRow| tables.rows.get(&row.to).is_some_and(|child| !child.record.is_ended());
        let rows = tables.messages.rows().values().filter(|row| row.due <= until);
        let (mut awaited, mut others): (Vec<_>, Vec<_>) = rows.cloned().partition(exists);
        awaited.extend(others.extract_if(.., |row| self.messages.sent[index_of(row)].spec.is_some()));
        (awaited, others)
    }
}

impl Cluster {
    pub(crate) fn stored_messages(&mut self) -> StoredMessages<'_> {
        StoredMessages { database: self.stores.database(self.now, &self.options), messages: &mut self.messages }
    }

    /// Runs a healed cluster until its messages are delivered, and records those that are not. `healing` is the time that its nodes may
    /// need. Messages to children that do not exist are then deleted, because a cluster with due messages is never idle.
    pub(crate) fn await_messages(&mut self, healing: Duration) {
        /// Ends the wait for a message that is tried again and again.
        const ATTEMPTS_MAX: u32 = 20;
        let from = self.database().clock();
        loop {
            let (awaited, others) = self.stored_messages().upcoming_messages();
            let now = self.database().clock();
            let is_late = |row: &&MessageRow| {
                now > row.next_at.max(from) + micros(healing + WAKE_MAX) || row.attempts > ATTEMPTS_MAX
            };

            let mut late: Vec<usize> = awaited.iter().filter(is_late).map(index_of).collect();
            let waiting = self.stored_messages().waiting_outside();
            if now > from + micros(healing + WAKE_MAX) {
                late.extend(waiting.values());
            }

            let are_delivered = awaited.is_empty() && waiting.is_empty();
            if are_delivered || !late.is_empty() {
                self.messages.undelivered = Some(late);
                for row in &others {
                    self.stored_messages().edit(row.to.id(), Edit::Delete);
                }
                return;
            }
            self.run_for(Duration::from_millis(500));
        }
    }
}
