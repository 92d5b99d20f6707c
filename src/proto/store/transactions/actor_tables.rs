//! What commits, reads and sweeps do to the tables of actors.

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
    /// The kind of that.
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
    /// W6: drops one table of an actor, or all. Their rows stay until they are swept.
    fn drop_tables(&mut self, of: &ChildKey, name: Option<&str>) -> Result<()>;
    /// Visits the tables by the bytes of their actor's id and of their name, from this id and name on.
    fn tables_from(&mut self, from: (&[u8], &str), visit: Visit<'_, TableHead>) -> Result<()>;
    /// Inserts, replaces or deletes a row of the table with this id and name.
    fn set_table_row(&mut self, table: (TableId, &str), key: &Bytes, value: Option<&Bytes>) -> Result<()>;
    /// Visits the rows in a range.
    fn scan(&mut self, table: TableId, range: &Range, visit: Visit<'_, (Bytes, Bytes)>) -> Result<()>;
    /// Removes up to this many rows of dropped tables, and such tables that are empty. Returns whether it has found a dropped table.
    fn remove_dropped(&mut self, count_max: usize) -> Result<bool>;
}

impl<T: Tables> Transaction<'_, T> {
    /// W1, O4: carries out the part of a commit that is new and has passed the fence.
    pub(super) fn change_rows(&mut self, Commit { save, exchange, .. }: &Commit) -> Result<()> {
        let (Some(changes), of) = (&exchange.changes.rows, &save.key) else { return Ok(()) };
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
            let id =
                self.tables.table(of, name)?.map_or_else(|| self.tables.create_table(of, &changes.kind, name), Ok)?;
            table
                .rows
                .iter()
                .try_for_each(|(key, value)| self.tables.set_table_row((id, name), key, value.as_ref()))?;
        }
        self.change_keys(of, changes)
    }

    /// W6: drops the tables of a child whose state is deleted.
    pub(super) fn drop_with_state(&mut self, of: &ChildKey) -> Result<()> {
        // The next child with this id would otherwise inherit the rows.
        if self.rules.lacks(Rule::DeletesDropTables) { Ok(()) } else { self.tables.drop_tables(of, None) }
    }

    pub(super) fn read_rows(&mut self, reads: &[RowRead]) -> Result<Answer> {
        let mut bytes = 0;
        let read = |read: &RowRead| self.is_current(read)?.then(|| self.query(read, &mut bytes)).transpose();
        reads.iter().map(read).collect::<Result<_>>().map(Answer::Found)
    }

    /// W4: whether the run has the token, and the store has all that it has confirmed to the run.
    fn is_current(&mut self, RowRead { key, token, confirmed, .. }: &RowRead) -> Result<bool> {
        // Otherwise a replaced run would mix its state with newer rows, or a run after a restore with older ones.
        Ok(self.tables.slot(key)?.is_some_and(|slot| {
            (slot.token == *token || self.rules.lacks(Rule::ReadsAreFenced))
                && (slot.number >= *confirmed || self.rules.lacks(Rule::ReadsNoticeRestores))
        }))
    }

    /// `total` is the size of the values in the answer so far.
    fn query(&mut self, RowRead { key: of, query, .. }: &RowRead, total: &mut usize) -> Result<Found> {
        let (table, range, count_max) = match query {
            Query::Call(key) => {
                let row = self.tables.request_key(of, key)?;
                let now = self.tables.now();
                return Ok(Found::Call(row.filter(|row| row.expires >= now).map(|row| row.call)));
            }
            Query::Rows { table, range, count_max } => (self.tables.table(of, table)?, range, *count_max),
        };
        let mut rows = Vec::new();
        let mut bytes = 0;
        match table {
            Some(_) if *total >= ANSWER_BYTES_TARGET => return Ok(Found::Rows { rows, has_more: true }),
            Some(table) if range.from < range.to => self.tables.scan(table, range, &mut |row| {
                bytes += row.1.len();
                rows.push(row);
                rows.len() < count_max && bytes < PAGE_BYTES_TARGET
            })?,
            _ => {}
        }
        *total += bytes;
        Ok(Found::page(rows, count_max))
    }

    /// W6, O5: one bounded step.
    pub(super) fn sweep(&mut self) -> Result<Answer> {
        let keys = self.remove_expired_keys()?;
        let has_more = self.tables.remove_dropped(SWEPT_MAX)? || keys == SWEPT_MAX;
        let mut is_needed = has_more;
        is_needed |= first(|visit| self.tables.tables_from((&[], ""), visit))?.is_some();
        is_needed |= first(|visit| self.tables.request_keys((&[], &[]), visit))?.is_some();
        Ok(Answer::Swept(Swept { has_more, is_needed }))
    }
}

// Operators.
impl<T: Tables> Transaction<'_, T> {
    pub(super) fn list_rows(
        &mut self,
        (of, after): (Option<&ChildKey>, Option<&RowPosition>),
        count_max: usize,
    ) -> Result<Answer> {
        let lowest = of.map_or(&[][..], |of| of.id().as_bytes());
        let (id, name) = after.map_or((lowest, ""), |it| (it.of.id().as_bytes(), &it.table));
        let mut from = (id.to_vec(), name.to_owned());
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < count_max && bytes < ANSWER_BYTES_TARGET {
            let next = first(|visit| self.tables.tables_from((&from.0, &from.1), visit))?;
            let Some(head) = next.filter(|head| of.is_none_or(|of| *of == head.of)) else { break };
            let mut range = Range::all();
            after.filter(|it| it.of == head.of && it.table == head.name).inspect(|it| range.continue_after(&it.key));
            range.from = range.from.min(range.to.clone());
            self.tables.scan(head.id, &range, &mut |(key, value)| {
                bytes += value.len();
                let position = RowPosition { of: head.of.clone(), table: head.name.clone(), key };
                rows.push(ListedRow { position, kind: head.kind.clone(), value });
                rows.len() < count_max && bytes < ANSWER_BYTES_TARGET
            })?;
            // No name has a NUL.
            from = (head.of.id().as_bytes().to_vec(), format!("{}\u{1}", head.name));
        }
        Ok(Answer::Rows(rows))
    }
}
