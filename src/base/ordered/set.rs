//! An ordered set: a map without values.

use std::borrow::Borrow;
use std::fmt;
use std::ops::RangeBounds;

use super::{Iter, OrdMap, Parts};

/// An ordered set. Its methods behave like those of `BTreeSet`.
#[derive(Clone)]
pub(crate) struct OrdSet<K>(OrdMap<K, ()>);

impl<K> OrdSet<K> {
    pub(crate) fn new() -> Self {
        OrdSet(OrdMap::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn first(&self) -> Option<&K> {
        let (key, ()) = self.0.first_key_value()?;
        Some(key)
    }

    pub(crate) fn pop_first(&mut self) -> Option<K> {
        let (key, ()) = self.0.pop_first()?;
        Some(key)
    }

    pub(crate) fn iter(&self) -> Parts<Iter<'_, K, ()>, &K> {
        self.0.keys()
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&K) -> bool) {
        self.0.retain(|key, ()| stays(key));
    }

    pub(crate) fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.remove(key).is_some()
    }
}

impl<K: Ord> OrdSet<K> {
    pub(crate) fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    pub(crate) fn take(&mut self, key: &K) -> Option<K> {
        let position = self.0.find(key).ok()?;
        let (key, ()) = self.0.remove_at(position);
        Some(key)
    }

    pub(crate) fn range(&self, range: impl RangeBounds<K>) -> Parts<Iter<'_, K, ()>, &K> {
        self.0.range(range).map(|(key, ())| key)
    }
}

impl<K> IntoIterator for OrdSet<K> {
    type Item = K;
    type IntoIter = Parts<<OrdMap<K, ()> as IntoIterator>::IntoIter, K>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(key, ())| key)
    }
}

impl<'a, K> IntoIterator for &'a OrdSet<K> {
    type Item = &'a K;
    type IntoIter = Parts<Iter<'a, K, ()>, &'a K>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord> Extend<K> for OrdSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<K: Ord> FromIterator<K> for OrdSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = OrdSet::new();
        set.extend(keys);
        set
    }
}

impl<K> Default for OrdSet<K> {
    fn default() -> Self {
        OrdSet::new()
    }
}

impl<K: fmt::Debug> fmt::Debug for OrdSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}
