//! What each operation does to the tables of a store. The simulator's store and SQLite run this code. PostgreSQL has a copy in SQL, which a
//! test compares with it.
//!
//! - **S1** A run's first load takes a new token, and is refused if its version is over or a session holds the lock. A repetition gets the
//!   same token. A run that has a token, from a grant or a load, keeps it. Without this rule, an ordinary run takes the state from an
//!   exclusive one.
//! - **S2** A save applies only with the current token, and only if no later load or save of its run has applied. So it can be repeated.
//!   Without this rule, a stale run, or a late request, overwrites a newer state.
//! - **S4** A state outlives its child. A row without a state is deleted when its run has ended. One that a crash or a restore leaves
//!   behind stays until the child's next run ends. Without this rule, the table grows with every id.
//! - **S5** Tokens come from one counter for the whole store. It is never below the highest token that the asking node has seen, nor below
//!   the database's clock in microseconds since 2020. Without this rule, tokens fall after a restore.
//! - **S6** A save records its run's kind with the token, and a new token carries it over. If the slot has another token than the kind, as
//!   in stored data that has no record of kinds, the kind is unknown. An on-demand start is refused if the kind is of another type. So is
//!   the first load of an on-demand run, which removes the child. Without this rule, one kind overwrites the state of another. See
//!   `reply_without_change` in `src/proto/scope/durability/commands.rs`, and `remove_other_kind` in
//!   `src/proto/scope/runner/store_requests.rs`.

mod actor_tables;
mod commits;
mod keys;
mod sends_and_moves;

use bytes::Bytes;

pub use actor_tables::{RowTables, TableHead, TableId};
pub use commits::{MessageTables, Visit};
pub use keys::KeyTables;
pub use sends_and_moves::OutsideTables;

use super::messages::Polled;
use super::{
    ANSWER_BYTES_TARGET, Answer, Basis, Change, Difference, Erased, Grant, Load, Loaded, Operation, Renewal, Renewed,
    Row, Save, Saved, Session, SlotPosition, Snapshot,
};
use crate::error::StoreError;
use crate::proto::crdt::replica::record_hash;
use crate::proto::crdt::{ChildKey, Seen};
use crate::proto::{Dot, InstanceId, Rule, Rules, RunId};
use crate::spec::Kind;

/// The result of an access to the tables. An error rolls the transaction back.
pub type Result<T> = std::result::Result<T, StoreError>;

/// What the store keeps about a scope as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The highest logical clock seen.
    pub top: u64,
    /// See [`Renewed::checksum`].
    pub checksum: u64,
}

/// The lock and the token of a child. They share a row with its saved state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    /// The current token.
    pub token: u64,
    /// The number of the last load or save with that token.
    pub number: u64,
    /// The session that holds the lock, if it still exists.
    pub session: Option<u64>,
    /// The run whose load took the token.
    pub loader: Option<(InstanceId, RunId)>,
}

/// The tables of one scope, within one transaction.
#[allow(clippy::missing_errors_doc, reason = "every method fails only if the database does")]
pub trait Tables: MessageTables + RowTables + KeyTables + OutsideTables {
    /// Returns the id of the store.
    fn id(&mut self) -> Result<u64>;
    /// See [`Renewed::generation`]. The default is for a database that is never replaced under running nodes.
    fn generation(&mut self) -> u64 {
        0
    }
    /// Returns the header.
    fn header(&mut self) -> Result<Header>;
    /// Replaces the header.
    fn set_header(&mut self, header: Header) -> Result<()>;
    /// Returns the row of a child.
    fn row(&mut self, key: &ChildKey) -> Result<Option<Row>>;
    /// Inserts, replaces or deletes the row of a child.
    fn set_row(&mut self, key: &ChildKey, row: Option<&Row>) -> Result<()>;
    /// Returns all rows.
    fn rows(&mut self) -> Result<Vec<(ChildKey, Row)>>;
    /// Whether a version was seen.
    fn has_seen(&mut self, dot: Dot) -> Result<bool>;
    /// Adds versions to those that were seen.
    fn add_seen(&mut self, dots: &Seen) -> Result<()>;
    /// Returns all versions that were seen.
    fn seen(&mut self) -> Result<Seen>;
    /// Returns all sessions, ordered by id.
    fn sessions(&mut self) -> Result<Vec<Session>>;
    /// Inserts, replaces or deletes a session.
    fn set_session(&mut self, id: u64, session: Option<&Session>) -> Result<()>;
    /// Raises the store's counter to at least `floor` and to its clock, and returns the next number (S5).
    fn next_token(&mut self, floor: u64) -> Result<u64>;
    /// Returns the slot of a child.
    fn slot(&mut self, key: &ChildKey) -> Result<Option<Slot>>;
    /// Inserts or replaces the slot of a child, and keeps its state.
    fn set_slot(&mut self, key: &ChildKey, slot: Slot) -> Result<()>;
    /// Deletes the slot of a child if it has no state.
    fn delete_empty_slot(&mut self, key: &ChildKey) -> Result<()>;
    /// Returns the saved state of a child.
    fn state(&mut self, key: &ChildKey) -> Result<Option<Bytes>>;
    /// Replaces or deletes the state of a child that has a slot.
    fn set_state(&mut self, key: &ChildKey, state: Option<&Bytes>) -> Result<()>;
    /// Returns the kind that was recorded for the state of a child, with the token for which that holds.
    fn kind(&mut self, key: &ChildKey) -> Result<Option<(u64, Kind)>>;
    /// Replaces or deletes that record.
    fn set_kind(&mut self, key: &ChildKey, kind: Option<(u64, &Kind)>) -> Result<()>;
    /// Whether a child has a saved state.
    fn has_state(&mut self, key: &ChildKey) -> Result<bool> {
        Ok(self.state(key)?.is_some())
    }
    /// Returns the size of the saved state of a child, or 0.
    fn state_len(&mut self, key: &ChildKey) -> Result<usize> {
        Ok(self.state(key)?.map_or(0, |state| state.len()))
    }
    /// Returns one page for [`Operation::List`].
    fn states_after(&mut self, after: Option<&ChildKey>) -> Result<Vec<(ChildKey, Bytes)>>;
    /// Returns one page for [`Operation::ListIds`].
    fn ids_between(&mut self, after: &[u8], before: &[u8]) -> Result<Vec<ChildKey>>;
    /// Returns the names of the scopes of the same cluster.
    fn scope_names(&mut self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }
    /// Writes to the tables that loads and saves write to, and leaves them as they were.
    fn probe(&mut self) -> Result<()> {
        Ok(())
    }
    /// Whether another transaction has locked the slot of a child.
    fn is_busy(&mut self, _key: &ChildKey) -> bool {
        false
    }
}

/// Carries out an operation.
///
/// # Errors
/// The first error of `tables`. The caller must then roll back.
pub fn execute(tables: &mut impl Tables, rules: Rules, operation: &Operation) -> Result<Answer> {
    let mut transaction = Transaction { tables, rules };
    match operation {
        Operation::Identify => tables.id().map(Answer::Identity),
        Operation::Open { session, floor } => transaction.open(session, *floor),
        Operation::Renew(renewal) => transaction.renew(renewal),
        Operation::Close(id) => {
            tables.set_session(*id, None)?;
            Ok(Answer::Done)
        }
        Operation::Read(held) => {
            let (top, differences) = transaction.read(held)?;
            Ok(Answer::Compared { top, differences })
        }
        Operation::Inspect(held) => {
            let (top, differences) = transaction.read(held)?;
            let kinds = held.iter().map(|(key, _)| transaction.saved_kind(key)).collect::<Result<_>>()?;
            Ok(Answer::Inspected { top, differences, kinds })
        }
        Operation::Write { instance, top, changes } => transaction.write(*instance, *top, changes),
        Operation::Snapshot { unless } => {
            let Header { top, checksum } = tables.header()?;
            let rows = if *unless == Some(checksum) { None } else { Some(tables.rows()?) };
            Ok(Answer::Snapshot(Snapshot { top, seen: tables.seen()?, rows }))
        }
        Operation::Load { instance, floor, loads } => transaction.load_all(*instance, *floor, loads),
        Operation::Save(saves) => transaction.save_all(saves),
        Operation::Forget(slots) => transaction.forget(slots),
        Operation::ReadSlots(keys) => transaction.read_slots(keys),
        Operation::ReadHolders(keys) => transaction.read_holders(keys),
        Operation::ReadLocks(keys) => transaction.read_locks(keys),
        Operation::Probe => tables.probe().map(|()| Answer::Done),
        Operation::Erase { floor, slots, with_keys } => transaction.erase_all(slots, *floor, *with_keys),
        Operation::Get(keys) => transaction.read_states(keys),
        Operation::List(after) => tables.states_after(after.as_ref()).map(Answer::States),
        Operation::Commit(commits) => transaction.commit_all(commits),
        Operation::Poll { count_max, counts_overdue, reports_outside, scan } => {
            let outside = if *reports_outside { Some(transaction.outside_status()?) } else { None };
            let unmoved = if *counts_overdue { Some(transaction.tables.count_outside()?) } else { None };
            let polled = transaction.poll(*count_max, *counts_overdue, scan)?;
            Ok(Answer::Polled(Polled { outside, unmoved, ..polled }))
        }
        Operation::ListMessages(query) => transaction.list_messages(query),
        Operation::ListAlarms(query) => transaction.list_alarms(query),
        Operation::EditMessages(edit) => transaction.edit_messages(edit),
        Operation::Scopes => tables.scope_names().map(Answer::Scopes),
        Operation::Sessions => tables.sessions().map(Answer::Sessions),
        Operation::ListIds { after, before } => tables.ids_between(after, before).map(Answer::Ids),
        Operation::ReadRows(reads) => transaction.read_rows(reads),
        Operation::Sweep { .. } => transaction.sweep(),
        Operation::ListRows { of, after, count_max } => {
            transaction.list_rows(of.as_ref(), after.as_deref(), *count_max)
        }
        Operation::ListKeys(after) => transaction.list_keys(after.as_ref()),
        Operation::PutKeys(rows) => transaction.put_keys(rows),
        Operation::DeleteKeys { of, keys } => transaction.delete_named_keys(of, keys),
        Operation::Accept(kinds) => transaction.accept(kinds),
        Operation::Send { messages, admission } => transaction.send(messages, admission),
        Operation::CheckOutside => transaction.check_outside().map(Answer::Checked),
        Operation::CheckScopes(_) => Err(StoreError::Corrupt("a check of several scopes has reached only one".into())),
        Operation::Move { retention, count_max } => transaction.move_outside(*retention, *count_max),
        Operation::ListOutside(after) => transaction.list_outside(*after).map(Answer::Outside),
    }
}

/// Answers [`Operation::CheckScopes`] for a back end whose transactions have one scope. `check` carries out [`Operation::CheckOutside`].
///
/// # Errors
/// Those of `check`.
pub fn check_each(names: &[Box<str>], mut check: impl FnMut(&str) -> Result<Answer>) -> Result<Answer> {
    let mut all = Vec::new();
    for name in names {
        match check(name)? {
            Answer::Checked(checked) => all.push(checked),
            _ => return Err(StoreError::Corrupt("an answer does not fit its request".into())),
        }
    }
    Ok(Answer::CheckedScopes(all))
}

/// Returns the first row of a visit.
fn first<R>(visit: impl FnOnce(Visit<'_, R>) -> Result<()>) -> Result<Option<R>> {
    let mut first = None;
    visit(&mut |row| {
        first = Some(row);
        false
    })?;
    Ok(first)
}

struct Transaction<'a, T> {
    tables: &'a mut T,
    rules: Rules,
}

// Durable children.
impl<T: Tables> Transaction<'_, T> {
    fn is_over(&mut self, key: &ChildKey, version: Dot) -> Result<bool> {
        let is_held = self.tables.row(key)?.is_some_and(|row| row.record.dot == version);
        Ok(!is_held && self.tables.has_seen(version)?)
    }

    fn difference(&mut self, key: &ChildKey, held: Option<Dot>, row: Option<Row>) -> Result<Difference> {
        let is_over = match held {
            Some(held) => self.is_over(key, held)?,
            None => false,
        };
        Ok(Difference { key: key.clone(), row, is_over })
    }

    fn read(&mut self, held: &[(ChildKey, Option<Dot>)]) -> Result<(u64, Vec<Difference>)> {
        let mut differences = Vec::new();
        for (key, held) in held {
            let row = self.tables.row(key)?;
            if row.as_ref().map(|row| row.record.dot) != *held {
                differences.push(self.difference(key, *held, row)?);
            }
        }
        Ok((self.tables.header()?.top, differences))
    }

    /// The store decides no conflict. It keeps its row and reports it, and the node removes the loser with its next write.
    fn write(&mut self, instance: InstanceId, top: u64, changes: &[Change]) -> Result<Answer> {
        let mut header = self.tables.header()?;
        header.top = header.top.max(top);

        let mut removed = Seen::default();
        for change in changes.iter().filter(|change| !change.removed.is_empty()) {
            // A version that is removed without its successor would look like a terminated child.
            let is_refused = change.is_refused_by(self.tables.row(&change.key)?.as_ref());
            if !is_refused || self.rules.lacks(Rule::RefusedChangesRemoveNothing) {
                for dot in &change.removed {
                    removed.insert(*dot);
                }
            }
        }
        // Even a version that the store never held is remembered, or a late write would bring the child back.
        if self.rules.obeys(Rule::StoreRemembersRemovals) {
            self.tables.add_seen(&removed)?;
        }

        let mut stored = Seen::default();
        let mut differences = Vec::new();
        for change in changes {
            let key = &change.key;
            let before = self.tables.row(&change.key)?;
            let after = self.changed_row(instance, change, before.clone())?;
            if after != before {
                let hash = |row: &Option<Row>| row.as_ref().map_or(0, |row| record_hash(key.hash(), row.record.dot));
                header.checksum = header.checksum.wrapping_sub(hash(&before)).wrapping_add(hash(&after));
                if let Some(row) = &after {
                    stored.insert(row.record.dot);
                }
                self.tables.set_row(key, after.as_ref())?;
            }

            let held = change.record.as_ref().map(|record| record.dot);
            let is_refused = change.runs_here && after.as_ref().is_some_and(|row| row.runner != Some(instance));
            if after.as_ref().map(|row| row.record.dot) != held || is_refused {
                differences.push(self.difference(key, held, after)?);
            }
        }

        self.tables.add_seen(&stored)?;
        self.tables.set_header(header)?;
        Ok(Answer::Compared { top: header.top, differences })
    }

    fn changed_row(&mut self, instance: InstanceId, change: &Change, row: Option<Row>) -> Result<Option<Row>> {
        let mut row = row.filter(|row| !change.removed.contains(&row.record.dot));
        let Some(record) = &change.record else { return Ok(row) };
        if row.is_none() && !self.tables.has_seen(record.dot)? {
            row = Some(Row { record: record.clone(), runner: None });
        }
        if change.runs_here
            && let Some(row) = &mut row
            && row.record.dot == record.dot
        {
            row.runner.get_or_insert(instance);
        }
        Ok(row)
    }
}

// Sessions and locks.
impl<T: Tables> Transaction<'_, T> {
    fn next_token(&mut self, floor: u64) -> Result<u64> {
        // A restore can set the counter back, and tokens must not fall below those that nodes have already seen.
        let floor = if self.rules.lacks(Rule::TokensHaveFloor) { 0 } else { floor };
        self.tables.next_token(floor)
    }

    fn open(&mut self, session: &Session, floor: u64) -> Result<Answer> {
        let id = self.next_token(floor)?;
        self.tables.set_session(id, Some(&Session { id, number: 0, ..session.clone() }))?;
        Ok(Answer::Opened { id, sessions: self.tables.sessions()? })
    }

    fn renew(&mut self, renewal: &Renewal) -> Result<Answer> {
        let mut sessions = self.tables.sessions()?;
        let Some(own) = sessions.iter_mut().find(|session| session.id == renewal.session) else {
            return Ok(Answer::SessionGone);
        };
        // A late renewal could otherwise release a lock that has been granted again.
        if own.number >= renewal.number && self.rules.obeys(Rule::RenewalsAreOrdered) {
            return Ok(Answer::Ignored);
        }
        let previous = std::mem::replace(&mut own.number, renewal.number);
        own.is_settled = renewal.is_settled;
        self.tables.set_session(own.id, Some(own))?;

        let is_unconditional = self.rules.lacks(Rule::ExpiryIsConditional);
        let is_expired = |session: &mut Session| {
            // If the number has changed, the holder has renewed meanwhile, and its runs are still authorised.
            let is_named =
                |&(id, number): &(u64, u64)| id == session.id && (number == session.number || is_unconditional);
            session.id != renewal.session && renewal.expire.iter().any(is_named)
        };
        for expired in sessions.extract_if(.., is_expired) {
            self.tables.set_session(expired.id, None)?;
        }

        let mut released = Vec::new();
        for key in &renewal.release {
            released.push(self.release(renewal.session, key)?);
        }
        let mut grants = Vec::new();
        for (key, version) in &renewal.acquire {
            grants.push(self.acquire(renewal, &sessions, key, *version)?);
        }

        let generation = self.tables.generation();
        let checksum = self.tables.header()?.checksum;
        Ok(Answer::Renewed(Renewed { previous, generation, checksum, sessions, released, grants }))
    }

    fn release(&mut self, session: u64, key: &ChildKey) -> Result<bool> {
        let Some(slot) = self.tables.slot(key)?.filter(|slot| slot.session == Some(session)) else { return Ok(true) };
        if self.tables.is_busy(key) {
            return Ok(false);
        }
        self.tables.set_slot(key, Slot { session: None, ..slot })?;
        self.tables.delete_empty_slot(key)?;
        Ok(true)
    }

    fn acquire(&mut self, renewal: &Renewal, sessions: &[Session], key: &ChildKey, version: Dot) -> Result<Grant> {
        let is_other =
            |holder: &u64| *holder != renewal.session && sessions.iter().any(|session| session.id == *holder);
        let holder = self.tables.slot(key)?.and_then(|slot| slot.session).filter(is_other);
        if let Some(holder) = holder
            && self.rules.obeys(Rule::LockIsExclusive)
        {
            return Ok(Grant::HeldBy(holder));
        }
        // A node beyond a partition may not know that the version has ended, and would run a finished job again.
        if self.is_over(key, version)? && self.rules.obeys(Rule::GrantNeedsLiveVersion) {
            return Ok(Grant::Over);
        }
        if self.tables.is_busy(key) {
            return Ok(Grant::Busy);
        }

        let token = self.replace_token(key, renewal.floor)?;
        self.tables.set_slot(key, Slot { token, number: 0, session: Some(renewal.session), loader: None })?;
        Ok(Grant::Token(token))
    }
}

// Saved state.
impl<T: Tables> Transaction<'_, T> {
    fn load_all(&mut self, instance: InstanceId, floor: u64, loads: &[Load]) -> Result<Answer> {
        let sessions = self.tables.sessions()?;
        let mut bytes = 0;
        let mut results = Vec::new();
        for load in loads {
            let loaded = match self.take_token(&sessions, instance, floor, load)? {
                Ok(_) if bytes > ANSWER_BYTES_TARGET => Loaded::Busy,
                Ok(token) => {
                    let size = self.tables.state_len(&load.key)?;
                    if load.leaves_out(size, bytes) {
                        Loaded::Large(size)
                    } else {
                        bytes += size;
                        Loaded::State(token, self.tables.state(&load.key)?)
                    }
                }
                Err(refusal) => refusal,
            };
            results.push(loaded);
        }
        Ok(Answer::Loaded(results))
    }

    /// Returns the token with which a run may save, or why it gets none.
    fn take_token(
        &mut self,
        sessions: &[Session],
        instance: InstanceId,
        floor: u64,
        Load { key, basis, other_kinds, .. }: &Load,
    ) -> Result<std::result::Result<u64, Loaded>> {
        if self.tables.is_busy(key) {
            return Ok(Err(Loaded::Busy));
        }
        if !other_kinds.is_empty() && self.saved_kind(key)?.is_some_and(|kind| other_kinds.contains(&kind)) {
            return Ok(Err(Loaded::OtherKind));
        }

        let slot = self.tables.slot(key)?;
        let slot = match *basis {
            Basis::Token { token, number } => match slot.filter(|slot| slot.token == token) {
                Some(slot) => Slot { number: slot.number.max(number), ..slot },
                None => return Ok(Err(Loaded::Superseded)),
            },
            Basis::First { run, version } => {
                let slot = slot.unwrap_or_default();
                let is_locked = sessions.iter().any(|session| Some(session.id) == slot.session);
                match slot.loader.filter(|(loader, _)| *loader == instance) {
                    // A repeated load gets the same token, because the answer to the first may have been lost.
                    Some((_, last)) if last == run => slot,
                    Some((_, last)) if last > run => return Ok(Err(Loaded::Superseded)),
                    // A new token would take the state from the exclusive run that holds the lock.
                    _ if is_locked && self.rules.obeys(Rule::LoadRespectsLock) => return Ok(Err(Loaded::Locked)),
                    _ => {
                        if let Some(version) = version
                            && self.is_over(key, version)?
                        {
                            return Ok(Err(Loaded::Over));
                        }
                        let token = self.replace_token(key, floor)?;
                        Slot { token, number: 0, session: None, loader: Some((instance, run)) }
                    }
                }
            }
        };
        self.tables.set_slot(key, slot)?;
        Ok(Ok(slot.token))
    }

    /// Returns the kind that has saved the state of a child (S6). It is not known if a node that records no kinds has taken a token since.
    fn saved_kind(&mut self, key: &ChildKey) -> Result<Option<Kind>> {
        let Some((token, kind)) = self.tables.kind(key)? else { return Ok(None) };
        let is_current = self.tables.slot(key)?.is_some_and(|slot| slot.token == token);
        if is_current && self.tables.has_state(key)? { Ok(Some(kind)) } else { Ok(None) }
    }

    /// Returns a new token for the slot of a child, and carries the kind of its state over to it.
    fn replace_token(&mut self, key: &ChildKey, floor: u64) -> Result<u64> {
        let token = self.next_token(floor)?;
        // A kind counts only with the current token, so it has to be carried over to the new one.
        if let Some(kind) = self.saved_kind(key)? {
            self.tables.set_kind(key, Some((token, &kind)))?;
        }
        Ok(token)
    }

    /// Returns the slot to which a save applies (S2).
    fn slot_for(&mut self, Save { key, token, number, .. }: &Save) -> Result<Option<Slot>> {
        let Some(slot) = self.tables.slot(key)? else { return Ok(None) };
        // The token keeps a stale run from overwriting a newer state, and the number does the same for a late request.
        let has_token = slot.token == *token || self.rules.lacks(Rule::SavesAreFenced);
        let is_in_order = slot.number <= *number || self.rules.lacks(Rule::SavesAreOrdered);
        Ok((has_token && is_in_order).then_some(slot))
    }

    fn save_all(&mut self, saves: &[Save]) -> Result<Answer> {
        let mut results = Vec::new();
        for save in saves {
            results.push(self.save(save)?);
        }
        Ok(Answer::Saved(results))
    }

    fn save(&mut self, save: &Save) -> Result<Saved> {
        let Some(slot) = self.slot_for(save)? else { return Ok(Saved::Superseded) };
        if self.tables.is_busy(&save.key) {
            return Ok(Saved::Busy);
        }
        self.tables.set_slot(&save.key, Slot { number: save.number, ..slot })?;
        self.write_state(save)?;
        if save.state.is_none() {
            self.cancel_alarms(&save.key)?;
        }
        Ok(Saved::Done)
    }

    fn write_state(&mut self, Save { key, token, state, kind, .. }: &Save) -> Result<()> {
        self.tables.set_state(key, state.as_ref())?;
        match (state, kind) {
            (None, _) => {
                self.drop_with_state(key)?;
                self.tables.set_kind(key, None)
            }
            (Some(_), Some(kind)) => self.tables.set_kind(key, Some((*token, kind))),
            (Some(_), None) => Ok(()),
        }
    }

    fn erase_all(&mut self, slots: &[(ChildKey, u64)], floor: u64, with_keys: bool) -> Result<Answer> {
        let mut results = Vec::new();
        for (key, token) in slots {
            let erased = self.erase(key, *token, floor)?;
            if with_keys && erased == Erased::Done {
                self.erase_keys(key)?;
                self.delete_own_messages(key)?;
            }
            results.push(erased);
        }
        Ok(Answer::Erased(results))
    }

    /// A lock stays with its session, because its run may not have ended yet.
    fn erase(&mut self, key: &ChildKey, token: u64, floor: u64) -> Result<Erased> {
        let Some(slot) = self.tables.slot(key)? else {
            self.cancel_alarms(key)?;
            return Ok(Erased::Done);
        };
        // A late request must not erase a state that a later run has saved.
        if slot.token != token {
            return Ok(Erased::Token(slot.token));
        }
        if self.tables.is_busy(key) {
            return Ok(Erased::Busy);
        }

        self.cancel_alarms(key)?;
        self.drop_with_state(key)?;
        self.tables.set_state(key, None)?;
        self.tables.set_kind(key, None)?;
        if self.tables.sessions()?.iter().any(|session| Some(session.id) == slot.session) {
            let token = self.next_token(floor)?;
            self.tables.set_slot(key, Slot { token, number: 0, session: slot.session, loader: None })?;
        } else {
            self.tables.delete_empty_slot(key)?;
        }
        Ok(Erased::Done)
    }

    fn read_states(&mut self, keys: &[ChildKey]) -> Result<Answer> {
        let mut states = Vec::new();
        let mut bytes = 0;
        for key in keys {
            let state = self.tables.state(key)?;
            bytes += state.as_ref().map_or(0, Bytes::len);
            states.push(state);
            if bytes > ANSWER_BYTES_TARGET {
                break;
            }
        }
        Ok(Answer::Got(states))
    }

    fn read_slots(&mut self, keys: &[ChildKey]) -> Result<Answer> {
        let mut slots = Vec::new();
        for key in keys {
            let slot = self.tables.slot(key)?;
            slots.push(slot.map(|Slot { token, number, .. }| SlotPosition { token, number }));
        }
        Ok(Answer::Slots { generation: self.tables.generation(), slots })
    }

    fn read_holders(&mut self, keys: &[ChildKey]) -> Result<Answer> {
        let mut holders = Vec::new();
        for key in keys {
            let unused = self.tables.slot(key)?.filter(|slot| slot.number == 0);
            holders.push(unused.and_then(|slot| slot.session));
        }
        Ok(Answer::Holders(holders))
    }

    fn read_locks(&mut self, keys: &[ChildKey]) -> Result<Answer> {
        let sessions = self.tables.sessions()?;
        let mut holders = Vec::new();
        for key in keys {
            let id = self.tables.slot(key)?.and_then(|slot| slot.session);
            holders.push(sessions.iter().find(|session| Some(session.id) == id).map(|session| session.instance));
        }
        Ok(Answer::Locks(holders))
    }

    fn forget(&mut self, slots: &[(ChildKey, u64)]) -> Result<Answer> {
        for (key, token) in slots {
            // A late request must not delete the slot of a later run, which would then lose its token.
            let is_unused = self.tables.slot(key)?.is_some_and(|slot| slot.token == *token && slot.session.is_none());
            if is_unused && !self.tables.is_busy(key) {
                self.tables.delete_empty_slot(key)?;
            }
        }
        Ok(Answer::Done)
    }
}
