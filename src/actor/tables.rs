//! The tables of an actor: typed, ordered rows beside its state.
//!
//! The state is loaded and saved as a whole, so it is no place for data that keeps growing. Rows stay in the store, are read on demand, and
//! are written in the same commit as the state (W1 to W8). The types here encode keys and values. `uncommitted` holds the writes until they
//! are committed, and merges them into reads. `read_rows` keeps the fields of a row that its type does not know.
//!
//! - **W7** The bytes of keys sort as the keys do in Rust (`src/proto/store/row_keys.rs`). `put` refuses a value that would not come back
//!   equal from JSON, or that `jsonb` rejects. Otherwise one user's text could fail a shared commit, or everyone's query.

mod keys;
mod range_read;
mod read_rows;
mod reader;
mod uncommitted;

use std::any::type_name;
use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;

use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::StoreError;
use crate::for_actors::json;
use crate::for_actors::rows::{KEY_BYTES_MAX, Range};
use crate::for_actors::unknown_fields::{self, Format};
pub use keys::TableKey;
use keys::{Prefixed, encode};
pub use range_read::Rows;
pub use reader::TableReader;
pub(super) use uncommitted::{Draft, Tables};

/// The name and the types of a table. Each actor has its own rows in it, in the order of their keys. Use it through
/// [`ActorContext::table`](super::ActorContext::table).
///
/// Rows stay in the store until they are read, so an actor starts as fast with a million as with none. They are committed and undone with
/// the handler's other changes. SQL can read them in the view `actor_rows`: see [`manual::tables`](crate::manual::tables).
///
/// A value is stored as JSON, so its type may change in any way that still reads the old JSON. A [key](TableKey) may take 1 KiB, and a value
/// 1 MiB and 127 levels. One handler may make 10,000 puts, deletes and clears, with 16 MiB in all.
///
/// # Example
/// ```
/// # use haulout::actor::{Actor, ActorContext, Handle};
/// # use haulout::{BoxError, Request};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)] struct Chat { count: u64 }
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Post { text: String }
/// # impl Request for Post { const NAME: &'static str = "post"; type Reply = Vec<(u64, String)>; }
/// # impl Actor for Chat { const KIND: &'static str = "chat"; type Requests = (Post,); }
/// use haulout::actor::Table;
///
/// const LINES: Table<u64, String> = Table::new("lines");
///
/// impl Handle<Post> for Chat {
///     async fn handle(&mut self, post: Post, ctx: &mut ActorContext<Self>) -> Result<Vec<(u64, String)>, BoxError> {
///         self.count += 1;
///         ctx.table(LINES).put(&self.count, &post.text);
///         Ok(ctx.table(LINES).range(..).rev().limit(50).await?)
///     }
/// }
/// ```
#[doc(alias = "collection", alias = "storage")]
pub struct Table<K, V> {
    name: &'static str,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Table<K, V> {
    /// Names a table. The name must not change, or the rows stay behind under the old one.
    ///
    /// # Panics
    /// Unless the name has 1 to 255 bytes and no NUL. In a constant, that is a compile error.
    pub const fn new(name: &'static str) -> Self {
        assert!(matches!(name.len(), 1..=255), "the name of a table must have 1 to 255 bytes");
        let mut rest = name.as_bytes();
        while let [first, others @ ..] = rest {
            assert!(*first != 0, "the name of a table must not contain a NUL");
            rest = others;
        }
        Table { name, types: PhantomData }
    }

    /// Returns its name.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn decode(&self, key: &[u8], value: &[u8]) -> Result<(K, V), TableError>
    where
        K: TableKey,
        V: DeserializeOwned,
    {
        let other_type = || unreadable(self.name, key, type_name::<K>(), "its key has another type".into());
        let typed_key = keys::decode(key).ok_or_else(other_type)?;
        let value = read_value(self.name, key, value)?;
        Ok((typed_key, value))
    }
}

/// The error returned when a handler cannot read rows. A handler that returns it is undone, as after any error.
///
/// A failure of the store is not among them. A read is repeated for the length of the lease, and then the actor restarts as it does
/// after a failed commit.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableError {
    /// A stored key or value does not have the table's type. The row is kept.
    #[error(
        "cannot deserialize the row {key} of the table {table} as {type_name}: {reason}; it is kept, so deploy a version that reads it"
    )]
    Deserialize {
        /// The name of the table.
        table: &'static str,
        /// The key, as JSON.
        key: String,
        /// The name of the requested type.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// The rows of one read take more than 16 MiB, counting 64 bytes more for each.
    #[error("a read of the table {table} has more than 16 MiB: read it in pages, with a limit or with fewer keys")]
    TooLarge {
        /// The name of the table.
        table: &'static str,
    },
    /// The database lacks the tables for rows, or the role lacks the rights on them. The handler fails, whatever it returns.
    #[error("cannot read rows: {0}")]
    Forbidden(StoreError),
}

/// The result of [`TableRef::delete_range`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "rows may remain in the range"]
pub struct DeletedRows {
    /// How many rows it has removed.
    pub count: usize,
    /// Whether rows may remain in the range. Set an alarm for those, because this handler has no room for them.
    pub has_more: bool,
}

/// The rows of this actor in one [`Table`], from [`ActorContext::table`](super::ActorContext::table).
///
/// Writes cost no statement of their own, and reads see them. A write that is refused makes the handler fail, whatever that returns. A read
/// costs a statement for each 1,000 rows or 1 MiB, shared with other actors, unless the key was just written.
#[must_use = "nothing happens until it is read or written"]
pub struct TableRef<'a, K, V> {
    tables: &'a Tables,
    table: Table<K, V>,
}

impl<'a, K, V> TableRef<'a, K, V> {
    pub(super) fn new(tables: &'a Tables, table: Table<K, V>) -> Self {
        TableRef { tables, table }
    }
}

impl<'a, K: TableKey, V: Serialize + DeserializeOwned> TableRef<'a, K, V> {
    /// Returns the value of a key, or `None` if it has none.
    ///
    /// # Errors
    /// [`TableError`] if the stored value is not a `V`.
    pub fn get<Q: TableKey + ?Sized>(
        &self,
        key: &Q,
    ) -> impl Future<Output = Result<Option<V>, TableError>> + Send + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let tables = self.tables;
        let table = self.table.name;
        let range = Range::only(encode(key));
        async move {
            let mut rows = tables.read(table, range, 1).await?;
            let Some((key, value)) = rows.pop() else { return Ok(None) };
            tables.note_read(table, &key, &value, json::reread::<V>);
            read_value(table, &key, &value).map(Some)
        }
    }

    /// Returns the value of each key, in the order of the keys, and `None` for one that has none. It takes a statement for each 1,000 keys.
    ///
    /// # Errors
    /// [`TableError`] if a stored value is not a `V`, or if the rows take more than 16 MiB together.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{TableError, TableRef};
    /// async fn total(prices: TableRef<'_, String, u64>) -> Result<u64, TableError> {
    ///     let found = prices.get_many(["tea", "milk"]).await?;
    ///     Ok(found.into_iter().flatten().sum())
    /// }
    /// ```
    #[doc(alias = "multi_get", alias = "get_all")]
    pub fn get_many<'q, Q: TableKey + ?Sized + 'q, I: IntoIterator<Item = &'q Q>>(
        &self,
        keys: I,
    ) -> impl Future<Output = Result<Vec<Option<V>>, TableError>> + Send + use<'a, K, V, Q, I>
    where
        K: Borrow<Q>,
    {
        let tables = self.tables;
        let table = self.table.name;
        let keys = Vec::from_iter(keys.into_iter().map(encode));
        async move {
            let encoded = tables.read_each(table, &keys).await?;
            let mut values = Vec::with_capacity(keys.len());
            for (key, value) in keys.iter().zip(encoded) {
                if let Some(value) = &value {
                    tables.note_read(table, key, value, json::reread::<V>);
                }
                values.push(value.map(|value| read_value(table, key, &value)).transpose()?);
            }
            Ok(values)
        }
    }

    /// Inserts or replaces a row.
    ///
    /// If this handler has read the row, the new value [keeps the stored fields](crate::manual::tables#changing-the-types) that `V` does
    /// not know. The handler fails if it has changed a nested value with such a field.
    ///
    /// The new value replaces the whole row if this handler has not read the row with that key, or has deleted the row first.
    ///
    /// The handler fails if a limit is exceeded, or if the value would not come back equal from JSON: if it contains a NaN, an infinity,
    /// `Some(None)` or a NUL character, or a map whose keys are neither text nor numbers.
    #[doc(alias = "insert")]
    pub fn put<Q: TableKey + ?Sized>(&self, key: &Q, value: &V)
    where
        K: Borrow<Q>,
    {
        self.tables.put(self.table.name, encode(key), json::write_exact(value), json::reread::<V>);
    }

    /// Removes the row with a key, if there is one.
    #[doc(alias = "remove")]
    pub fn delete<Q: TableKey + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let key = encode(key);
        // No row can have a longer key, so there would be nothing to delete.
        if key.len() <= KEY_BYTES_MAX {
            self.tables.delete(self.table.name, key);
        }
    }

    /// Removes the first rows whose keys are in a range, and returns how many, and whether more remain.
    ///
    /// Each row counts as a write. It stops when the handler has made 9,000, which leaves 1,000 for its other writes. It
    /// reads the keys first, with a statement for each 1,000. It does not read the values, so they need not be a `V`.
    ///
    /// # Errors
    /// [`TableError::Forbidden`] if the role may not read rows.
    ///
    /// # Example
    /// ```
    /// # use haulout::actor::{TableError, TableRef};
    /// /// Returns whether it has to be called again, in another handler.
    /// async fn expire(log: TableRef<'_, u64, String>, oldest_kept: u64) -> Result<bool, TableError> {
    ///     Ok(log.delete_range(..oldest_kept).await?.has_more)
    /// }
    /// ```
    #[doc(alias = "expire", alias = "trim", alias = "ttl")]
    pub fn delete_range<R: RangeBounds<K>>(
        &self,
        keys: R,
    ) -> impl Future<Output = Result<DeletedRows, TableError>> + Send + use<'a, K, V, R> {
        let range = keys::range(keys.start_bound().map(encode), keys.end_bound().map(encode));
        self.tables.delete_range(self.table.name, range)
    }

    /// Removes all rows. It counts as one write however many there are, because they are hidden at once and removed in the background.
    pub fn clear(&self) {
        self.tables.clear(self.table.name);
    }

    /// Returns the rows whose keys are in a range, such as `..`, `7..` or `1..=5`. One that ends before it begins is empty.
    #[doc(alias = "scan", alias = "list")]
    pub fn range(&self, keys: impl RangeBounds<K>) -> Rows<'a, K, V> {
        let range = keys::range(keys.start_bound().map(encode), keys.end_bound().map(encode));
        Rows::new(self.tables, self.table, range, json::reread::<V>)
    }

    /// Returns the rows of a table with tuples as keys whose first part is this one.
    pub fn with_prefix<Q: TableKey + ?Sized>(&self, first: &Q) -> Rows<'a, K, V>
    where
        K: Prefixed<First: Borrow<Q>>,
    {
        Rows::new(self.tables, self.table, keys::prefixed(encode(first)), json::reread::<V>)
    }
}

fn read_value<V: DeserializeOwned>(table: &'static str, key: &[u8], value: &[u8]) -> Result<V, TableError> {
    unknown_fields::read(Format::Json, value, json::read)
        .map_err(|reason| unreadable(table, key, type_name::<V>(), reason))
}

fn unreadable(table: &'static str, key: &[u8], type_name: &'static str, reason: String) -> TableError {
    let key = crate::for_actors::row_keys::to_json(key).unwrap_or_default();
    TableError::Deserialize { table, key, type_name, reason }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for Table<K, V> {}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.name).finish()
    }
}

impl<K, V> fmt::Debug for TableRef<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableRef").field(&self.table.name).finish()
    }
}
