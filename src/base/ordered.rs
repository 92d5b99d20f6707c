//! An ordered map and set with the interface and the order of `BTreeMap` and `BTreeSet`, and far less machine code.
//!
//! A B-tree compiles to about 12 kB for each pair of key and value types, and the library has well over a hundred of them. Here the
//! entries are in short sorted vectors, called chunks. A lookup is two binary searches, and a change moves the entries of one chunk. Chunks
//! get longer as their number grows, so a change moves O(√n) entries at worst: about a hundred in a map of a million.

mod set;
#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::{Bound, Index, RangeBounds};
use std::{fmt, iter, mem, vec};

pub(crate) use set::OrdSet;

/// The length at which a chunk of a small map is split.
const CHUNK_LEN: usize = 32;
/// That length grows by one for this many chunks, which balances moving entries against moving chunks.
const CHUNKS_PER_STEP: usize = 64;

/// An ordered map. Its methods behave like those of `BTreeMap`.
#[derive(Clone)]
pub struct OrdMap<K, V> {
    /// In key order. A chunk is empty only if it is the only one, which keeps its allocation.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The index of a chunk, and an index in that chunk.
type Position = (usize, usize);

impl<K, V> OrdMap<K, V> {
    pub(crate) fn new() -> Self {
        OrdMap { chunks: Vec::new(), len: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn clear(&mut self) {
        *self = OrdMap::new();
    }

    pub(crate) fn first_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.first()?.first().map(pair)
    }

    pub(crate) fn last_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.last()?.last().map(pair)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at((0, 0))) }
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        match self.chunks.split_first() {
            Some((first, middle)) => Iter { first, middle, last: &[] },
            None => Iter { first: &[], middle: &[], last: &[] },
        }
    }

    pub(crate) fn keys(&self) -> Parts<Iter<'_, K, V>, &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> Parts<Iter<'_, K, V>, &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.chunks.iter_mut().flatten().map(|(key, value)| (&*key, value))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn into_keys(self) -> impl Iterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&K, &mut V) -> bool) {
        if !self.is_empty() {
            self.retain_dyn(&mut stays);
        }
    }

    #[inline(never)]
    fn retain_dyn(&mut self, stays: &mut dyn FnMut(&K, &mut V) -> bool) {
        for chunk in &mut self.chunks {
            self.len -= chunk.len();
            chunk.retain_mut(|(key, value)| stays(key, value));
            self.len += chunk.len();
        }
        for chunk in (1..self.chunks.len()).rev() {
            self.merge_if_sparse(chunk);
        }
    }

    #[inline(never)]
    fn insert_at(&mut self, (mut chunk, mut index): Position, entry: (K, V)) -> &mut V {
        if self.chunks.is_empty() {
            self.chunks = vec![Vec::new()];
        }

        let len_max = CHUNK_LEN + self.chunks.len() / CHUNKS_PER_STEP;
        let entries = &mut self.chunks[chunk];
        let len = entries.len();
        if len >= len_max {
            // Only the last chunk is appended to. Keys that grow leave full chunks behind.
            let kept = if index == len { len } else { len / 2 };
            let rest = entries.split_off(kept);
            if kept == len {
                entries.shrink_to_fit();
            }
            self.chunks.insert(chunk + 1, rest);
            if index >= kept {
                chunk += 1;
                index -= kept;
            }
        }

        self.len += 1;
        let entries = &mut self.chunks[chunk];
        entries.insert(index, entry);
        &mut entries[index].1
    }

    #[inline(never)]
    fn remove_at(&mut self, (chunk, index): Position) -> (K, V) {
        let entry = self.chunks[chunk].remove(index);
        self.len -= 1;
        if self.chunks.len() > 1 && self.chunks[chunk].len() < CHUNK_LEN / 2 {
            self.merge_if_sparse(chunk + 1);
            self.merge_if_sparse(chunk);
        }
        entry
    }

    /// Appends a chunk to the one before it, if one of them is empty or both together are short.
    #[inline(never)]
    fn merge_if_sparse(&mut self, chunk: usize) {
        let Some([before, after]) = self.chunks.get_mut(chunk.wrapping_sub(1)..chunk + 1) else { return };
        if before.is_empty() {
            mem::swap(before, after);
        }
        if after.is_empty() || before.len() + after.len() <= CHUNK_LEN / 2 {
            before.append(after);
            self.chunks.remove(chunk);
        }
    }

    /// Returns the position of a key, or where it would be inserted.
    #[inline(never)]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        // Both searches are written out. Those of the standard library take several generic functions for each type of map.
        let chunks = self.chunks.as_slice();
        if chunks.is_empty() {
            return Err((0, 0));
        }

        // The first chunk that does not end before the key, or else the last one.
        let mut chunk = 0;
        let mut last = chunks.len() - 1;
        while chunk < last {
            let middle = (chunk + last) / 2;
            let entries = chunks[middle].as_slice();
            if entries[entries.len() - 1].0.borrow() < key {
                chunk = middle + 1;
            } else {
                last = middle;
            }
        }

        let entries = chunks[chunk].as_slice();
        let mut start = 0;
        let mut end = entries.len();
        while start < end {
            let middle = (start + end) / 2;
            match entries[middle].0.borrow().cmp(key) {
                Ordering::Less => start = middle + 1,
                Ordering::Equal => return Ok((chunk, middle)),
                Ordering::Greater => end = middle,
            }
        }
        Err((chunk, start))
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.find(key) else { return None };
        Some(&self.chunks.get(chunk)?.get(index)?.1)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.find(key) else { return None };
        Some(&mut self.chunks.get_mut(chunk)?.get_mut(index)?.1)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        Some(self.remove_at(position).1)
    }
}

impl<K: Ord, V> OrdMap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok((chunk, index)) => Some(mem::replace(&mut self.chunks[chunk][index].1, value)),
            Err(position) => {
                self.insert_at(position, (key, value));
                None
            }
        }
    }

    pub(crate) fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { found: self.find(&key), map: self, key }
    }

    /// A range that ends before its start is empty.
    pub(crate) fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        self.between(range.start_bound(), range.end_bound())
    }

    fn between<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let Some(last) = self.chunks.last() else { return self.iter() };
        let position = |key: &Q, is_after: bool| match self.find(key) {
            Ok((chunk, index)) => (chunk, index + usize::from(is_after)),
            Err(position) => position,
        };

        let start = match start {
            Bound::Included(key) => position(key, false),
            Bound::Excluded(key) => position(key, true),
            Bound::Unbounded => (0, 0),
        };
        let end = match end {
            Bound::Included(key) => position(key, true),
            Bound::Excluded(key) => position(key, false),
            Bound::Unbounded => (self.chunks.len() - 1, last.len()),
        };

        let (start_chunk, start_index) = start;
        let (end_chunk, end_index) = start.max(end);
        match &self.chunks[start_chunk..=end_chunk] {
            [first, middle @ .., last] => Iter { first: &first[start_index..], middle, last: &last[..end_index] },
            only => Iter { first: &only[0][start_index..end_index], middle: &[], last: &[] },
        }
    }
}

fn pair<K, V>((key, value): &(K, V)) -> (&K, &V) {
    (key, value)
}

/// The place of a key in a map, whether it is present or not.
pub(crate) struct Entry<'a, K, V> {
    map: &'a mut OrdMap<K, V>,
    key: K,
    found: Result<Position, Position>,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub(crate) fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self.found {
            Ok((chunk, index)) => &mut self.map.chunks[chunk][index].1,
            Err(position) => self.map.insert_at(position, (self.key, value())),
        }
    }

    pub(crate) fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub(crate) fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

/// Consecutive entries: a part of a chunk, whole chunks, and a part of another one.
pub struct Iter<'a, K, V> {
    first: &'a [(K, V)],
    middle: &'a [Vec<(K, V)>],
    last: &'a [(K, V)],
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.first.is_empty() {
            self.first = match self.middle.split_off_first() {
                Some(chunk) => chunk,
                None => mem::take(&mut self.last),
            };
        }
        self.first.split_off_first().map(pair)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.first.len(), None)
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.last.is_empty() {
            self.last = match self.middle.split_off_last() {
                Some(chunk) => chunk,
                None => mem::take(&mut self.first),
            };
        }
        self.last.split_off_last().map(pair)
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Iter { ..*self }
    }
}

/// The entries of a consumed map. `Flatten` would do the same with several times the code.
pub struct IntoIter<K, V> {
    current: vec::IntoIter<(K, V)>,
    later: vec::IntoIter<Vec<(K, V)>>,
}

impl<K, V> Iterator for IntoIter<K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.current.as_slice().is_empty() {
            self.current = self.later.next()?.into_iter();
        }
        self.current.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.current.as_slice().len(), None)
    }
}

/// An iterator that yields a part `T` of each item of `I`.
pub(crate) type Parts<I, T> = iter::Map<I, fn(<I as Iterator>::Item) -> T>;

impl<K, V> IntoIterator for OrdMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        IntoIter { current: vec::IntoIter::default(), later: self.chunks.into_iter() }
    }
}

impl<'a, K, V> IntoIterator for &'a OrdMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrdMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for OrdMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = OrdMap::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V> Index<&K> for OrdMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is present")
    }
}

impl<K, V> Default for OrdMap<K, V> {
    fn default() -> Self {
        OrdMap::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrdMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}
