//! The table of an account, which has its latest messages. Each commit changes it, and each handler reads it.

use std::collections::BTreeMap;
use std::sync::Arc;

use haulout::proto::store::rows::{Found, PAGE_ROWS_MAX, Query, Range, RowChanges, TableChanges};
use haulout::proto::{ChildEvent, Output};

use crate::NodeIdx;
use crate::checker::message_log::{Books, RowMap, RowRead, TABLE};
use crate::cluster::Cluster;

/// What one run knows of its rows.
#[derive(Default)]
pub(super) struct Rows {
    /// As it has loaded them, and after each commit since. There is none while it loads.
    versions: Vec<RowMap>,
    /// The latest of those that the store has confirmed.
    confirmed: usize,
    /// What `confirmed` was when each open read was sent, by its number.
    reads: BTreeMap<u64, usize>,
    last_read: u64,
    wants_read: bool,
}

impl Rows {
    pub(super) fn begin_load(&mut self) {
        *self = Rows { last_read: self.last_read, ..Rows::default() };
    }

    pub(super) fn end_load(&mut self, books: &Books) {
        self.versions = vec![books.rows()];
    }

    pub(super) fn want_read(&mut self) {
        self.wants_read = true;
    }

    pub(super) fn poll_read(&mut self) -> Option<ChildEvent> {
        let wants_read = std::mem::take(&mut self.wants_read);
        if !wants_read || self.versions.is_empty() {
            return None;
        }
        self.last_read += 1;
        self.reads.insert(self.last_read, self.confirmed);
        let query =
            Query::Rows { table: TABLE.into(), range: Range::all(), count_max: PAGE_ROWS_MAX, has_values: true };
        Some(ChildEvent::Read(self.last_read, vec![query]))
    }

    /// Returns the changes that lead to the rows of these books. A delete has none, because the store drops the table.
    pub(super) fn commit(&mut self, books: Option<&Books>) -> Option<Arc<RowChanges>> {
        let before = self.versions.last()?.clone();
        let after = books.map(Books::rows).unwrap_or_default();
        self.versions.push(after.clone());
        // Now and then, it writes all rows anew.
        let clears = books?.applied.len() % 5 == 4 && before != after;
        let keys = before.keys().chain(after.keys()).filter(|key| clears || before.get(*key) != after.get(*key));
        let rows = keys.map(|key| (key.clone(), after.get(key).cloned())).collect();
        let table = TableChanges { clears, rows, emptied: Vec::new() };
        if table.rows.is_empty() {
            return None;
        }
        let tables = [(TABLE.into(), table)].into();
        Some(RowChanges { kind: super::ACCOUNT.into(), tables, ..RowChanges::default() }.into())
    }

    pub(super) fn confirm(&mut self) {
        self.confirmed = self.versions.len().saturating_sub(1);
    }
}

impl Cluster {
    /// Records whether an [`Output::Found`] has rows that its run has had since it asked.
    pub(super) fn check_read(&mut self, at: NodeIdx, output: Output) {
        let Output::Found { run, number, result } = output else { return };
        let Some(entry) = self.entry_of(at, run) else { return };
        let Some(account) = self.accounts.runs.get_mut(&entry) else { return };
        let (Some(rows), Some(token)) = (&mut account.rows, account.token) else { return };
        let found = result.ok().and_then(|mut all| all.pop());
        let Some(from) = rows.reads.remove(&number) else { return };
        if let Some(Found::Rows { rows: found, .. }) = found {
            let is_own = rows.versions[from..].contains(&RowMap::from_iter(found));
            let of = self.journal.runs()[entry].id.clone();
            let is_restore_hidden = self.stored_messages().is_restore_hidden(token);
            self.messages.reads.push(RowRead { at: self.now, of, is_own, is_restore_hidden });
        }
    }
}
