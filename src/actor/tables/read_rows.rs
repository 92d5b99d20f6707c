//! Remembers the rows that a handler has read, so that its `put` can keep the fields that the value's type does not know.
//!
//! Most rows that are read are not written back. So a row is only held here, and is examined when the handler replaces it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::for_actors::unknown_fields::{Format, Names, Saved, UnknownFields, Written};

/// Beyond this size, only rows with unknown fields are held. A handler may read a table of any size in pages.
const HELD_BYTES_MAX: usize = 16 << 20;
/// What each row counts beside its key and its value.
const ROW_BYTES: usize = 128;

/// Deserializes a value as the type of its table, and serializes it again.
pub(super) type Reread = fn(&[u8]) -> Result<Bytes, String>;

/// The values of the rows that the running handler has read and not deleted, by their tables and keys.
#[derive(Default)]
pub(super) struct ReadRows {
    tables: BTreeMap<&'static str, BTreeMap<Bytes, Bytes>>,
    bytes: usize,
    /// The puts that would be different if the handler dropped its unknown fields, by their tables and keys.
    pub(super) merged_puts: BTreeMap<(&'static str, Bytes), MergedPut>,
    /// Whether the handler has dropped its unknown fields.
    pub(super) drops_unknown: bool,
}

/// The put of a row that has had unknown fields.
pub(super) struct MergedPut {
    /// The value to store without those fields.
    pub(super) plain: Bytes,
    /// The fields that the new value has no place for. They fail the handler.
    pub(super) blocking: Names,
}

impl ReadRows {
    pub(super) fn is_full(&self) -> bool {
        self.bytes > HELD_BYTES_MAX
    }

    pub(super) fn has_table(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    /// Whether the handler has put this row over one with unknown fields. The row that it would read now may lack those fields.
    pub(super) fn has_merged_put(&self, table: &'static str, key: &Bytes) -> bool {
        !self.merged_puts.is_empty() && self.merged_puts.contains_key(&(table, key.clone()))
    }

    pub(super) fn insert(&mut self, table: &'static str, key: Bytes, value: Bytes) {
        self.bytes += key.len() + value.len() + ROW_BYTES;
        self.tables.entry(table).or_default().insert(key, value);
    }

    /// Forgets a row, and returns its value as it was read.
    pub(super) fn remove(&mut self, table: &'static str, key: &Bytes) -> Option<Bytes> {
        if !self.merged_puts.is_empty() {
            self.merged_puts.remove(&(table, key.clone()));
        }
        self.tables.get_mut(table)?.remove(key)
    }

    pub(super) fn clear(&mut self, table: &str) {
        self.tables.remove(table);
        self.merged_puts.retain(|(other, _), _| *other != table);
    }
}

/// Returns the fields of a stored value that its type ignores.
pub(super) fn unknown_fields(stored: &Bytes, reread: Reread) -> Option<UnknownFields> {
    let mut saved = Saved::new(Format::Json, stored);
    let value = saved.read(reread).ok()?;
    // A row with a field that is written and not read is never stored, so the skipped fields are not needed.
    UnknownFields::find(&saved, Written { value: &value, with_skipped: &|| None }, &reread)
}
