//! The builder of a read of several rows.
//!
//! The order and the limit have to be known before the store is asked, so that it returns no more rows than are wanted. The read therefore
//! begins only when the builder is awaited.

use std::fmt;
use std::future::IntoFuture;
use std::pin::Pin;

use serde::de::DeserializeOwned;

use super::read_rows::Reread;
use super::{Table, TableError, TableKey, Tables};
use crate::for_actors::rows::Range;

/// A read of the rows in a [range](super::TableRef::range) that has not started. Await it for their keys and values.
///
/// The result has all rows of the range up to the limit, so one that is shorter than the limit is the last page. It fails with
/// [`TableError::TooLarge`] rather than take more than 16 MiB.
#[must_use = "nothing happens until it is awaited"]
pub struct Rows<'a, K, V> {
    tables: &'a Tables,
    table: Table<K, V>,
    range: Range,
    limit: usize,
    reread: Reread,
}

impl<'a, K, V> Rows<'a, K, V> {
    pub(super) fn new(tables: &'a Tables, table: Table<K, V>, range: Range, reread: Reread) -> Self {
        Rows { tables, table, range, limit: usize::MAX, reread }
    }

    /// Reverses the order, so that the highest key comes first. Default: the lowest.
    #[doc(alias = "descending")]
    pub fn rev(mut self) -> Self {
        self.range.is_reversed = !self.range.is_reversed;
        self
    }

    /// Returns only the first `rows` in that order. Default: all.
    #[doc(alias = "take")]
    pub fn limit(self, rows: usize) -> Self {
        Rows { limit: rows, ..self }
    }
}

impl<'a, K: TableKey + 'a, V: DeserializeOwned + 'a> IntoFuture for Rows<'a, K, V> {
    type Output = Result<Vec<(K, V)>, TableError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        let Rows { tables, table, range, limit, reread } = self;
        Box::pin(async move {
            let rows = tables.read(table.name, range, limit).await?;
            for (key, value) in &rows {
                tables.note_read(table.name, key, value, reread);
            }
            rows.iter().map(|(key, value)| table.decode(key, value)).collect()
        })
    }
}

impl<K, V> fmt::Debug for Rows<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("table", &self.table).field("limit", &self.limit).finish_non_exhaustive()
    }
}
