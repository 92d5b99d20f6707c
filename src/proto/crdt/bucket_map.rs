//! A sorted map for keys that begin with a hash. It is ordered like a `BTreeMap` and as fast as a hash map.
//!
//! Keys are ordered by their hash first, so the leading bits select a bucket, and the buckets are in key order. A lookup reads one bucket
//! and one entry. Deliberate collisions only lengthen one bucket, which uses binary search. The map also caches the last entry found,
//! because one message about a child causes about twenty lookups of the same key. In a batch, the other lookups are for the next entry.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use smallvec::SmallVec;

/// A key of a record. Keys are ordered by position first, so a span of positions is a range of keys.
pub trait Key: Ord + Clone {
    /// Returns the key's position in the trie, which is a hash.
    fn position(&self) -> u64;
    /// Returns a lower bound for all keys at this position.
    fn first_at(position: u64) -> Self;
    /// A fast check for equality. It may return `false` for equal keys.
    fn is_trivially_equal(&self, other: &Self) -> bool {
        self == other
    }
}

/// The average number of entries per bucket above which the map grows. At five, one bucket in eight overflows its cache line.
const LOAD_MAX: usize = 5;
/// The number of pointers that fit into a cache line beside the length.
const IN_PLACE: usize = 7;
/// By how many bits the number of buckets grows and shrinks at once.
const STEP_BITS: u32 = 1;
/// The most hash bits that select a bucket. Four million buckets are enough for 20 million entries.
const BITS_MAX: u32 = 22;

/// A bucket's reference to an entry.
#[derive(Clone, Copy, Debug)]
struct Pointer {
    /// The upper half of the hash, so that resizing and most comparisons need not read the key.
    fragment: u32,
    entry: u32,
}

/// One cache line.
#[derive(Clone, Debug, Default)]
#[repr(align(64))]
struct Bucket(SmallVec<Pointer, IN_PLACE>);

/// A sorted map for keys that begin with a hash.
#[derive(Debug)]
pub struct BucketMap<K, V> {
    /// The entries, densely packed in no particular order.
    entries: Vec<(K, V)>,
    /// Indexed by the leading bits of the hash. Each bucket is sorted by key.
    buckets: Vec<Bucket>,
    bits: u32,
    /// The entry that was found last.
    found: AtomicU32,
    /// The last fragment that a lookup did not find, or 0. A new key is typically missed several times before it is inserted.
    missed: AtomicU32,
    /// How many entries all walks have visited. A test watches it, so that no step begins to walk a whole table unnoticed.
    #[cfg(feature = "simulation")]
    visited: std::sync::atomic::AtomicU64,
}

impl<K, V> Default for BucketMap<K, V> {
    fn default() -> Self {
        BucketMap {
            entries: Vec::new(),
            buckets: vec![Bucket::default()],
            bits: 0,
            found: AtomicU32::new(0),
            missed: AtomicU32::new(0),
            #[cfg(feature = "simulation")]
            visited: 0.into(),
        }
    }
}

impl<K: Clone, V: Clone> Clone for BucketMap<K, V> {
    fn clone(&self) -> Self {
        BucketMap {
            entries: self.entries.clone(),
            buckets: self.buckets.clone(),
            bits: self.bits,
            found: AtomicU32::new(0),
            missed: AtomicU32::new(0),
            #[cfg(feature = "simulation")]
            visited: 0.into(),
        }
    }
}

/// Returns the bucket and the fragment of a position.
fn split(position: u64, bits: u32) -> (usize, u32) {
    let bucket = if bits == 0 { 0 } else { (position >> (64 - bits)) as usize };
    (bucket, (position >> 32) as u32)
}

impl<K: Key, V> BucketMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the value for a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(key).map(|entry| &self.entries[entry].1)
    }

    /// Returns the value for a key, mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).map(|entry| &mut self.entries[entry].1)
    }

    /// Prefetches the bucket of a key. Prefetching many keys in a row overlaps their cache misses.
    pub fn warm(&self, key: &K) {
        let (bucket, _) = split(key.position(), self.bits);
        std::hint::black_box(self.buckets[bucket].0.spilled());
    }

    /// Whether the map contains a key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_some()
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(entry) = self.find(&key) {
            return Some(std::mem::replace(&mut self.entries[entry].1, value));
        }
        self.add(key, value);
        None
    }

    /// Inserts or replaces a value and returns a reference to it.
    pub fn put(&mut self, key: K, value: V) -> &V {
        let Some(entry) = self.find(&key) else { return self.push(key, value) };
        self.entries[entry].1 = value;
        &self.entries[entry].1
    }

    /// Inserts a value for a key that must not be present.
    pub fn push(&mut self, key: K, value: V) -> &V {
        debug_assert!(!self.contains_key(&key), "pushed twice");
        let entry = self.add(key, value);
        &self.entries[entry].1
    }

    /// Returns the value for a key, inserting one if there is none.
    pub fn get_or_insert_with(&mut self, key: &K, value: impl FnOnce() -> V) -> &mut V {
        let entry = match self.find(key) {
            Some(entry) => entry,
            None => self.add(key.clone(), value()),
        };
        &mut self.entries[entry].1
    }

    /// Removes an entry.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let entry = self.find(key)?;
        // The last entry takes the place of the removed one. Both are located before any write, so that their cache misses overlap.
        let (bucket, place) = self.place_of(entry);
        let (last_bucket, last_place) = self.place_of(self.entries.len() - 1);
        self.buckets[last_bucket].0[last_place].entry = entry as u32;
        self.buckets[bucket].0.remove(place);
        let (_, value) = self.entries.swap_remove(entry);
        self.shrink();
        Some(value)
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.buckets.iter().flat_map(|bucket| &bucket.0).map(|place| self.entry(place))
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the entries in memory order, which depends only on the history of inserts and removals. For millions of entries, this
    /// is ten times faster than [`iter`](Self::iter).
    pub fn entries(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries_from(0)
    }

    /// Like [`entries`](Self::entries), starting at index `first`.
    pub fn entries_from(&self, first: usize) -> impl Iterator<Item = (&K, &V)> {
        self.entries[first.min(self.len())..].iter().map(|(key, value)| {
            #[cfg(feature = "simulation")]
            self.visited.fetch_add(1, Relaxed);
            (key, value)
        })
    }

    /// Returns how many entries [`entries`](Self::entries) and [`entries_from`](Self::entries_from) have yielded so far.
    #[cfg(feature = "simulation")]
    pub fn visited(&self) -> u64 {
        self.visited.load(Relaxed)
    }

    /// Iterates mutably over the entries, in the order of [`entries`](Self::entries).
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    /// Iterates in order over the entries from `key` on. The key need not be present.
    pub fn from<'a>(&'a self, key: &K) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (bucket, fragment) = split(key.position(), self.bits);
        let place = self.lower_bound(bucket, fragment, key);
        let rest = self.buckets[bucket].0[place..].iter();
        rest.chain(self.buckets[bucket + 1..].iter().flat_map(|bucket| &bucket.0)).map(|place| self.entry(place))
    }

    /// Iterates in order over the entries in a span of positions.
    pub fn within(&self, span: (u64, u64)) -> impl Iterator<Item = (&K, &V)> {
        let (first, last) = span;
        self.from(&K::first_at(first)).take_while(move |(key, _)| key.position() <= last)
    }

    fn entry(&self, place: &Pointer) -> (&K, &V) {
        let (key, value) = &self.entries[place.entry as usize];
        (key, value)
    }

    #[inline]
    fn find(&self, key: &K) -> Option<usize> {
        let found = self.found.load(Relaxed) as usize;
        if self.entries.get(found).is_some_and(|(last, _)| last.is_trivially_equal(key)) {
            return Some(found);
        }
        if self.entries.is_empty() { None } else { self.find_other(key, found) }
    }

    #[inline(never)]
    fn find_other(&self, key: &K, found: usize) -> Option<usize> {
        let (bucket, fragment) = split(key.position(), self.bits);
        if fragment != 0 && fragment == self.missed.load(Relaxed) {
            return None;
        }

        if self.entries.get(found).is_some_and(|(last, _)| last == key) {
            return Some(found);
        }
        let next = found + 1;
        if self.entries.get(next).is_some_and(|(other, _)| other == key) {
            self.found.store(next as u32, Relaxed);
            return Some(next);
        }

        let places = &self.buckets[bucket].0;
        if places.len() <= 2 * IN_PLACE && places.iter().all(|place| place.fragment != fragment) {
            self.missed.store(fragment, Relaxed);
            return None;
        }
        let entry = places.get(self.lower_bound(bucket, fragment, key))?.entry;
        if self.entries[entry as usize].0 != *key {
            return None;
        }
        self.found.store(entry, Relaxed);
        Some(entry as usize)
    }

    /// Returns the first index in a bucket whose key is not less than `key`.
    fn lower_bound(&self, bucket: usize, fragment: u32, key: &K) -> usize {
        self.buckets[bucket].0.partition_point(|place| {
            place.fragment < fragment || (place.fragment == fragment && self.entries[place.entry as usize].0 < *key)
        })
    }

    /// Returns the bucket of an entry and its index in that bucket.
    fn place_of(&self, entry: usize) -> (usize, usize) {
        let key = &self.entries[entry].0;
        let (bucket, fragment) = split(key.position(), self.bits);
        // Unless keys collide, this needs no key comparison.
        let near = self.buckets[bucket].0.iter().take(2 * IN_PLACE).position(|place| place.entry as usize == entry);
        (bucket, near.unwrap_or_else(|| self.lower_bound(bucket, fragment, key)))
    }

    /// Adds an entry whose key is not present.
    fn add(&mut self, key: K, value: V) -> usize {
        if self.bits < BITS_MAX && self.entries.len() >= LOAD_MAX << self.bits {
            self.rebuild(self.bits + STEP_BITS);
        }

        let (bucket, fragment) = split(key.position(), self.bits);
        let place = self.lower_bound(bucket, fragment, &key);
        let entry = self.entries.len();
        self.buckets[bucket].0.insert(place, Pointer { fragment, entry: entry as u32 });
        self.missed.store(0, Relaxed);
        self.entries.push((key, value));
        self.found.store(entry as u32, Relaxed);
        entry
    }

    /// Releases memory once the load is well below the threshold for growing.
    fn shrink(&mut self) {
        if self.bits > 0 && self.entries.len() < (LOAD_MAX << self.bits) >> (2 * STEP_BITS + 1) {
            self.rebuild(self.bits - STEP_BITS);
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    fn rebuild(&mut self, bits: u32) {
        let old = std::mem::take(&mut self.buckets);
        self.bits = bits;
        self.buckets = vec![Bucket::default(); 1 << bits];
        for place in old.iter().flat_map(|bucket| &bucket.0) {
            let (bucket, _) = split(u64::from(place.fragment) << 32, bits);
            self.buckets[bucket].0.push(*place);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::base::hash::fmix64 as mix;

    /// A hash with only `POSITIONS` distinct values, and a number.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Colliding<const POSITIONS: u64>(u64, u64);

    impl<const POSITIONS: u64> Key for Colliding<POSITIONS> {
        fn position(&self) -> u64 {
            self.0
        }

        fn first_at(position: u64) -> Self {
            Colliding(position, 0)
        }
    }

    /// Goal: the map stays ordered while it grows and shrinks, with or without collisions. Method: pseudo-random inserts and removals,
    /// compared with a `BTreeMap` after each phase.
    fn is_an_ordered_map<const POSITIONS: u64>() {
        let mut map = BucketMap::default();
        let mut model = BTreeMap::new();
        let key = |n: u64| Colliding::<POSITIONS>(mix(mix(n) % POSITIONS), n);
        for phase in 0..8u64 {
            for step in 0..4_000u64 {
                let random = mix(phase * 10_000 + step);
                let key = key(random % 6_000);
                // Growing in the even phases, shrinking in the odd ones.
                if (random >> 32) % 8 < 2 + 5 * (1 - phase % 2) {
                    assert_eq!(map.insert(key, random), model.insert(key, random));
                } else {
                    assert_eq!(map.remove(&key), model.remove(&key));
                }
                assert_eq!(map.get(&key), model.get(&key));
            }
            assert_eq!(map.len(), model.len());
            assert!(map.iter().eq(model.iter()), "phase {phase}");
            for from in (0..20).map(|n| key(mix(n) % 6_000)) {
                assert!(map.from(&from).eq(model.range(from..)), "phase {phase}, from {from:?}");
                let lowest = Colliding::first_at(from.0);
                assert!(map.from(&lowest).eq(model.range(lowest..)));
            }
        }
        for key in model.keys() {
            assert!(map.remove(key).is_some());
        }
        assert!(map.is_empty() && map.buckets.len() <= 4, "{} buckets", map.buckets.len());
    }

    #[test]
    fn a_bucket_map_is_an_ordered_map() {
        is_an_ordered_map::<{ u64::MAX }>();
    }

    #[test]
    fn a_bucket_map_of_colliding_keys_is_an_ordered_map() {
        is_an_ordered_map::<7>();
        is_an_ordered_map::<1>();
    }
}
