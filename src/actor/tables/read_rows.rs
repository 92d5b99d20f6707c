//! Remembers the rows that a handler has read, so that its `put` can keep the fields that the value's type does not know.
//!
//! Most rows that are read are not written back. So a row is only held here, and is examined when the handler replaces it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::for_actors::unknown_fields::{Format, Merged, Names, Saved, UnknownFields};

/// Beyond this size, only rows with unknown fields are held. A handler may read a table of any size in pages.
const HELD_BYTES_MAX: usize = 16 << 20;
/// What each row counts beside its key and its value.
const ROW_BYTES: usize = 128;

/// Deserializes a value as the type of its table, and serializes it again.
pub(super) type Reread = fn(&[u8]) -> Option<Bytes>;

/// The values of the rows that the running handler has read and not deleted, by their tables and keys.
#[derive(Default)]
pub(super) struct ReadRows {
    tables: BTreeMap<&'static str, BTreeMap<Bytes, Bytes>>,
    bytes: usize,
}

impl ReadRows {
    pub(super) fn is_full(&self) -> bool {
        self.bytes > HELD_BYTES_MAX
    }

    pub(super) fn insert(&mut self, table: &'static str, key: Bytes, value: Bytes) {
        self.bytes += key.len() + value.len() + ROW_BYTES;
        self.tables.entry(table).or_default().insert(key, value);
    }

    pub(super) fn remove(&mut self, table: &str, key: &[u8]) -> Option<Bytes> {
        self.tables.get_mut(table)?.remove(key)
    }

    pub(super) fn clear(&mut self, table: &str) {
        self.tables.remove(table);
    }
}

/// Returns the fields of a stored value that its type ignores.
pub(super) fn unknown_fields(stored: &Bytes, reread: Reread) -> Option<UnknownFields> {
    let saved = Saved::new(Format::Json, stored.clone());
    let read = reread(&saved.bytes)?;
    UnknownFields::find(Format::Json, &saved, &read, &reread)
}

/// Returns what to store for a new value, or the names of the fields that it would lose.
pub(super) fn merge(stored: Option<&Bytes>, new: Bytes, reread: Reread) -> Result<Merged, Names> {
    match stored.and_then(|stored| unknown_fields(stored, reread)) {
        Some(unknown) => unknown.carry_over(&new, &reread),
        None => Ok(Merged::without_unknown(Format::Json, new)),
    }
}
