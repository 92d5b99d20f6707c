//! What commits, reads and sweeps do to the tables of actors.
//!
//! - **W1** Rows change in the fenced commit of the state, and only if that commit is new. Otherwise a replaced run would overwrite newer
//!   rows.
//! - **W4** A read checks the token and the last confirmed commit in the snapshot that reads the rows. Otherwise a replaced run would mix
//!   its state with newer rows, or after a restore with older ones.
//! - **W6** An actor with rows has a state. Deleting the state drops its tables, so that the next actor with that key inherits no rows, and
//!   `clear` drops one table. A dropped table is hidden, and sweeps remove 5,000 of its rows at a time, so that one delete does not block a
//!   batch.
//!
//! A node with actors sweeps 10 s after its start. It goes on once a minute only while the scope has tables or keys.

use std::sync::Arc;

use bytes::Bytes;

use super::{Result, Tables, Transaction, Visit, first};
use crate::proto::Rule;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::Commit;
use crate::proto::store::rows::{
    Found, ListedRow, PAGE_BYTES_TARGET, Query, Range, RowPosition, RowRead, SWEPT_MAX, Swept,
};
use crate::proto::store::{ANSWER_BYTES_TARGET, Answer};

/// Identifies a table from its creation until it is dropped. An id is not used again while it has rows.
pub type TableId = u64;

/// A table that is not dropped.
#[derive(Clone, Debug)]
pub struct TableHead {
    /// Its id.
    pub id: TableId,
    /// Its actor.
    pub of: ChildKey,
    /// The kind of its actor.
    pub kind: Arc<str>,
    /// Its name.
    pub name: Arc<str>,
}

/// The database's tables for the rows of one scope, within one transaction.
#[allow(clippy::missing_errors_doc, reason = "every method fails only if the database does")]
pub trait RowTables {
    /// Returns the table of an actor with this name.
    fn table(&mut self, of: &ChildKey, name: &str) -> Result<Option<TableId>>;
    /// Creates an empty table.
    fn create_table(&mut self, of: &ChildKey, kind: &Arc<str>, name: &Arc<str>) -> Result<TableId>;
    /// Drops one table of an actor, or all (W6). Their rows stay until they are swept.
    fn drop_tables(&mut self, of: &ChildKey, name: Option<&str>) -> Result<()>;
    /// Visits the tables by the bytes of their actor's id and of their name, from this id and name on.
    fn tables_from(&mut self, id: &[u8], name: &str, visit: Visit<'_, TableHead>) -> Result<()>;
    /// Inserts, replaces or deletes a row of the table with this id and name.
    fn set_table_row(&mut self, table: TableId, name: &str, key: &Bytes, value: Option<&Bytes>) -> Result<()>;
    /// Visits the rows in a range.
    fn scan(&mut self, table: TableId, range: &Range, visit: Visit<'_, (Bytes, Bytes)>) -> Result<()>;
    /// Removes up to this many rows of dropped tables, and such tables that are empty. Returns whether it has found a dropped table.
    fn remove_dropped(&mut self, count_max: usize) -> Result<bool>;
}

impl<T: Tables> Transaction<'_, T> {
    /// Carries out the part of a commit that is new and has passed the fence (W1, O4).
    pub(super) fn change_rows(&mut self, Commit { save, exchange, .. }: &Commit) -> Result<()> {
        let Some(changes) = &exchange.changes.rows else { return Ok(()) };
        let of = &save.key;
        if changes.drops_all {
            self.tables.drop_tables(of, None)?;
        }
        for (name, table) in &changes.tables {
            if table.clears {
                self.tables.drop_tables(of, Some(name))?;
            }
            if table.rows.is_empty() {
                continue;
            }
            let id = match self.tables.table(of, name)? {
                Some(id) => id,
                None => self.tables.create_table(of, &changes.kind, name)?,
            };
            for (key, value) in &table.rows {
                self.tables.set_table_row(id, name, key, value.as_ref())?;
            }
        }
        self.change_keys(of, changes)
    }

    /// Drops the tables of a child whose state is deleted (W6).
    pub(super) fn drop_with_state(&mut self, of: &ChildKey) -> Result<()> {
        // The next child with this id would otherwise inherit the rows.
        if self.rules.lacks(Rule::DeletesDropTables) { Ok(()) } else { self.tables.drop_tables(of, None) }
    }

    pub(super) fn read_rows(&mut self, reads: &[RowRead]) -> Result<Answer> {
        let mut bytes = 0;
        let mut results = Vec::new();
        for read in reads {
            let found = if self.is_current(read)? { Some(self.query(read, &mut bytes)?) } else { None };
            results.push(found);
        }
        Ok(Answer::Found(results))
    }

    /// Whether the run has the token, and the store has all that it has confirmed to the run (W4).
    fn is_current(&mut self, RowRead { key, token, confirmed, .. }: &RowRead) -> Result<bool> {
        let Some(slot) = self.tables.slot(key)? else { return Ok(false) };
        // Otherwise a replaced run would mix its state with newer rows, or a run after a restore with older ones.
        let has_token = slot.token == *token || self.rules.lacks(Rule::ReadsAreFenced);
        let is_intact = slot.number >= *confirmed || self.rules.lacks(Rule::ReadsNoticeRestores);
        Ok(has_token && is_intact)
    }

    /// `total` is the size of the values in the answer so far.
    fn query(&mut self, RowRead { key: of, query, .. }: &RowRead, total: &mut usize) -> Result<Found> {
        let (table, range, count_max, has_values) = match query {
            Query::Call(key) => {
                let row = self.tables.request_key(of, key)?;
                let now = self.tables.now();
                return Ok(Found::Call(row.filter(|row| row.expires >= now).map(|row| row.call)));
            }
            Query::Rows { table, range, count_max, has_values } => {
                (self.tables.table(of, table)?, range, *count_max, *has_values)
            }
        };

        let mut rows = Vec::new();
        let mut bytes = 0;
        match table {
            Some(_) if *total >= ANSWER_BYTES_TARGET => return Ok(Found::Rows { rows, has_more: true }),
            Some(table) if range.from < range.to => self.tables.scan(table, range, &mut |(key, value)| {
                let value = if has_values { value } else { Bytes::new() };
                bytes += value.len();
                rows.push((key, value));
                rows.len() < count_max && bytes < PAGE_BYTES_TARGET
            })?,
            _ => {}
        }
        *total += bytes;
        Ok(Found::page(rows, count_max))
    }

    /// Removes a bounded number of expired keys, and of rows of dropped tables (W6, O5).
    pub(super) fn sweep(&mut self) -> Result<Answer> {
        let keys = self.remove_expired_keys()?;
        let has_found_dropped = self.tables.remove_dropped(SWEPT_MAX)?;
        let has_more = has_found_dropped || keys == SWEPT_MAX;

        let has_tables = first(|visit| self.tables.tables_from(&[], "", visit))?.is_some();
        let has_keys = first(|visit| self.tables.request_keys(&[], &[], visit))?.is_some();
        let is_needed = has_more || has_tables || has_keys;
        Ok(Answer::Swept(Swept { has_more, is_needed }))
    }
}

// Operators.
impl<T: Tables> Transaction<'_, T> {
    pub(super) fn list_rows(
        &mut self,
        of: Option<&ChildKey>,
        after: Option<&RowPosition>,
        count_max: usize,
    ) -> Result<Answer> {
        let lowest = of.map_or(&[][..], |of| of.id().as_bytes());
        let (id, name) = after.map_or((lowest, ""), |after| (after.of.id().as_bytes(), &after.table));

        let mut from_id = id.to_vec();
        let mut from_name = name.to_owned();
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < count_max && bytes < ANSWER_BYTES_TARGET {
            let next = first(|visit| self.tables.tables_from(&from_id, &from_name, visit))?;
            let Some(head) = next.filter(|head| of.is_none_or(|of| *of == head.of)) else { break };
            let mut range = Range::all();
            if let Some(after) = after
                && after.of == head.of
                && after.table == head.name
            {
                range.continue_after(&after.key);
            }
            range.from = range.from.min(range.to.clone());
            self.tables.scan(head.id, &range, &mut |(key, value)| {
                bytes += value.len();
                let position = RowPosition { of: head.of.clone(), table: head.name.clone(), key };
                rows.push(ListedRow { position, kind: head.kind.clone(), value });
                rows.len() < count_max && bytes < ANSWER_BYTES_TARGET
            })?;
            from_id = head.of.id().as_bytes().to_vec();
            // No name has a NUL.
            from_name = format!("{}\u{1}", head.name);
        }
        Ok(Answer::Rows(rows))
    }
}
