//! The tables of actors as the store sees them: their limits, and the parts of the operations on them (W1 to W8).
//!
//! A key is in the encoding of [`row_keys`](super::row_keys), and a value is JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::request_keys::{ERASURE_RETENTION, KeyDeletion, RecordedCall, RequestKey};
use crate::base::store_gate::store_only;
use crate::base::store_time::micros;
use crate::proto::crdt::ChildKey;

/// The largest key of a row, in bytes of its encoding.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// The largest value of a row, in bytes of JSON.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// The most puts, deletes and clears in one commit.
pub const COMMIT_WRITES_MAX: usize = 10_000;
/// The most bytes of keys and values in one commit.
pub const COMMIT_ROW_BYTES_MAX: usize = 16 << 20;
/// An upper bound for the white space after a value, which holds its stamp.
const STAMP_BYTES_MAX: usize = 8 << 10;

/// Returns the length of a value that counts for [`VALUE_BYTES_MAX`]. The stamp does not count, because a value without its stamp would
/// lose its newer fields after a rollback.
pub fn counted_length(value: &[u8]) -> usize {
    value.trim_ascii_end().len().max(value.len().saturating_sub(STAMP_BYTES_MAX))
}

/// The most rows on one page of a range.
pub const PAGE_ROWS_MAX: usize = 1_000;
/// A page ends at this size of its values.
pub const PAGE_BYTES_TARGET: usize = 1 << 20;

/// The most rows, and the most keys of requests, that one sweep removes (W6).
pub const SWEPT_MAX: usize = 5_000;

/// What a commit does to one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableChanges {
    /// Whether it first removes all rows.
    pub clears: bool,
    /// The rows to write, or with `None` to delete.
    pub rows: BTreeMap<Bytes, Option<Bytes>>,
    /// Ranges in which `rows` has the key of every stored row. A store may delete such a range first, and then skip the deletes in it.
    pub emptied: Vec<Range>,
}

/// What a commit does to the tables of its actor, and the calls that it records.
#[derive(Clone, Debug, Default)]
pub struct RowChanges {
    /// The kind of the actor, with which its id begins.
    pub kind: Arc<str>,
    /// Whether it first removes all tables.
    pub drops_all: bool,
    /// By the name of the table. They need a saved state, so a commit that deletes the state has none.
    pub tables: BTreeMap<Arc<str>, TableChanges>,
    /// Whether it deletes the keys of its actor, before it records calls (O8).
    pub key_deletion: Option<KeyDeletion>,
    /// The calls with a key that it has handled (O4).
    pub calls: BTreeMap<RequestKey, RecordedCall>,
    /// How long those are kept, in microseconds.
    pub retention: u64,
}

impl TableChanges {
    /// Adds later changes to the rows with keys in a range.
    pub fn extend(&mut self, later: &TableChanges, Range { from, to, .. }: &Range) {
        store_only!();
        if later.clears {
            *self = TableChanges { clears: true, ..TableChanges::default() };
        }
        let rows = later.rows.range(from.clone()..to.max(from).clone());
        self.rows.extend(rows.map(|(key, value)| (key.clone(), value.clone())));
    }
}

impl RowChanges {
    /// Adds the changes of a later handler.
    pub fn extend(&mut self, later: &RowChanges) {
        store_only!();
        if later.drops_all {
            self.drops_all = true;
            self.tables = BTreeMap::new();
        }
        for (name, table) in &later.tables {
            self.kind.clone_from(&later.kind);
            let own = self.tables.entry(name.clone()).or_default();
            own.extend(table, &Range::all());
            own.emptied.extend_from_slice(&table.emptied);
        }
        if later.key_deletion.is_some() {
            self.key_deletion.clone_from(&later.key_deletion);
            self.calls.clear();
        }
        self.calls.extend(later.calls.iter().map(|(key, call)| (key.clone(), call.clone())));
        self.retention = self.retention.max(later.retention);
    }

    /// Returns how long one of its keys is kept, in microseconds.
    pub fn retention_of(&self, key: &RequestKey) -> u64 {
        if *key == RequestKey::erasure_mark() { micros(ERASURE_RETENTION) } else { self.retention }
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        !self.drops_all && self.tables.is_empty() && self.key_deletion.is_none() && self.calls.is_empty()
    }

    /// Whether it leaves rows to sweep.
    pub fn hides_rows(&self) -> bool {
        self.drops_all || self.tables.values().any(|table| table.clears)
    }

    /// Returns the number of its writes, and their bytes.
    pub fn size(&self) -> (usize, usize) {
        let mut count = self.calls.len();
        let mut bytes = self.calls.values().map(|call| call.reply.len()).sum();
        for table in self.tables.values() {
            if table.clears {
                count += 1;
            }
            for (key, value) in &table.rows {
                count += 1;
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            }
        }
        (count, bytes)
    }
}

/// The keys from one on, up to but without another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The lowest key.
    pub from: Bytes,
    /// The key after the highest.
    pub to: Bytes,
    /// Whether the highest comes first.
    pub is_reversed: bool,
}

impl Range {
    /// Returns the range of all keys. None begins with the byte 255.
    pub fn all() -> Range {
        Range { from: Bytes::new(), to: Bytes::from_static(&[0xff]), is_reversed: false }
    }

    /// Returns the range with only this key.
    pub fn only(key: Bytes) -> Range {
        Range { to: successor(&key), from: key, is_reversed: false }
    }

    /// Leaves out a key and all that come before it, in the order of the range.
    pub fn continue_after(&mut self, key: &Bytes) {
        if self.is_reversed {
            self.to = key.clone();
        } else {
            self.from = successor(key);
        }
    }
}

/// Returns the lowest bytes that are above a key.
pub fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// What a run asks of its tables or its recorded calls.
#[derive(Clone, Debug)]
pub enum Query {
    /// One page of a range.
    Rows {
        /// The name of the table.
        table: Arc<str>,
        /// The keys.
        range: Range,
        /// The most rows, from 1 to [`PAGE_ROWS_MAX`].
        count_max: usize,
        /// Whether it needs the values. Otherwise they are empty in the answer, and the range must not be reversed.
        has_values: bool,
    },
    /// The call with this key, unless its record has expired.
    Call(RequestKey),
}

/// A query with what fences it (W4).
#[derive(Clone, Debug)]
pub struct RowRead {
    /// The actor.
    pub key: ChildKey,
    /// The token of the run.
    pub token: u64,
    /// The last number of this run that the store has confirmed.
    pub confirmed: u64,
    /// What it asks.
    pub query: Query,
}

/// The result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The keys and values, in the order of the range.
    Rows {
        /// It is empty although there are more, if the answer had no room.
        rows: Vec<(Bytes, Bytes)>,
        /// Whether the page has reached one of its limits, so that more may follow.
        has_more: bool,
    },
    /// The call, if there is one.
    Call(Option<RecordedCall>),
}

impl Found {
    /// Returns a page of a query for `count_max` rows.
    pub fn page(rows: Vec<(Bytes, Bytes)>, count_max: usize) -> Found {
        let bytes: usize = rows.iter().map(|(_, value)| value.len()).sum();
        Found::Rows { has_more: rows.len() >= count_max || bytes >= PAGE_BYTES_TARGET, rows }
    }
}

/// Identifies a row, in the order in which operators list them: by the bytes of the actor's id, the table's name and the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowPosition {
    /// The actor.
    pub of: ChildKey,
    /// The name of the table.
    pub table: Arc<str>,
    /// The key.
    pub key: Bytes,
}

/// A row as an operator gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedRow {
    /// Which it is.
    pub position: RowPosition,
    /// The kind of its actor.
    pub kind: Arc<str>,
    /// Its value.
    pub value: Bytes,
}

/// The answer to a sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// Whether another sweep may find more right now.
    pub has_more: bool,
    /// Whether the scope has any table or any key of a request, so that a later sweep may find more.
    pub is_needed: bool,
}
