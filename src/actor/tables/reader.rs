//! A table as a handler sees it that may not write.
//!
//! A read-only handler must not change rows. It gets this wrapper of [`TableRef`], which lacks the writes, so that the compiler enforces
//! that.

use std::borrow::Borrow;
use std::fmt;
use std::ops::RangeBounds;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys::Prefixed;
use super::{Rows, TableError, TableKey, TableRef};

/// The rows of this actor in one [`Table`](super::Table), from [`ReadContext::table`](crate::actor::ReadContext::table). It has the reads of
/// a [`TableRef`], at the same cost.
#[must_use = "nothing happens until it is read"]
pub struct TableReader<'a, K, V>(pub(in crate::actor) TableRef<'a, K, V>);

impl<'a, K: TableKey, V: Serialize + DeserializeOwned> TableReader<'a, K, V> {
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
        self.0.get(key)
    }

    /// Returns the value of each key, like [`TableRef::get_many`].
    ///
    /// # Errors
    /// [`TableError`] if a stored value is not a `V`, or if the rows take more than 16 MiB together.
    pub fn get_many<'q, Q: TableKey + ?Sized + 'q, I: IntoIterator<Item = &'q Q>>(
        &self,
        keys: I,
    ) -> impl Future<Output = Result<Vec<Option<V>>, TableError>> + Send + use<'a, K, V, Q, I>
    where
        K: Borrow<Q>,
    {
        self.0.get_many(keys)
    }

    /// Returns the rows whose keys are in a range, like [`TableRef::range`].
    pub fn range(&self, keys: impl RangeBounds<K>) -> Rows<'a, K, V> {
        self.0.range(keys)
    }

    /// Returns the rows of a table with tuples as keys whose first part is this one.
    pub fn with_prefix<Q: TableKey + ?Sized>(&self, first: &Q) -> Rows<'a, K, V>
    where
        K: Prefixed<First: Borrow<Q>>,
    {
        self.0.with_prefix(first)
    }
}

impl<K, V> fmt::Debug for TableReader<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableReader").field(&self.0.table.name).finish()
    }
}
