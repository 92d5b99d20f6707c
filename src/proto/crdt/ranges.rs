//! A set of serial numbers, stored as ranges.

use std::collections::BTreeMap;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::hash::fmix64 as mix;
use crate::proto::InstanceId;

/// Disjoint, non-adjacent inclusive ranges of serial numbers.
///
/// There is nearly always one range, which is stored inline. While a batch arrives over several paths there may be one per record, so every
/// operation takes at most logarithmic time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    /// The lowest range.
    head: Option<(u64, u64)>,
    /// The other ranges, by their first number.
    rest: BTreeMap<u64, u64>,
    /// The sum of the hashes of all ranges.
    sum: u64,
}

fn range_hash(first: u64, last: u64) -> u64 {
    mix(mix(first).wrapping_add(last))
}

impl Ranges {
    /// Whether the set contains `n`.
    pub fn contains(&self, n: u64) -> bool {
        self.before(n).is_some_and(|(_, last)| last >= n)
    }

    /// Adds `n`. Returns whether it was new.
    pub fn insert(&mut self, n: u64) -> bool {
        // Fast path: the writer's next number.
        if let Some((first, end)) = self.highest()
            && end.checked_add(1) == Some(n)
        {
            self.extend(first, end, n);
            return true;
        }
        // Fast path: the first gap is filled from below.
        if let Some((first, end)) = self.head
            && let Some((&second, _)) = self.rest.first_key_value()
            && end + 1 == n
            && n + 1 < second
        {
            self.extend(first, end, n);
            return true;
        }
        self.insert_range(n, n)
    }

    /// Adds all numbers of `other`. Returns whether any was new.
    pub fn union(&mut self, other: &Ranges) -> bool {
        let mut has_grown = false;
        for (first, last) in other.iter() {
            has_grown |= self.insert_range(first, last);
        }
        has_grown
    }

    /// Adds the numbers from `first` to `last`, which must not be less than `first`. Returns whether any was new.
    pub fn insert_range(&mut self, first: u64, last: u64) -> bool {
        let before = self.before(first);
        if before.is_some_and(|(_, end)| end >= last) {
            return false;
        }

        let follows = |(_, end): &(u64, u64)| end.checked_add(1).is_none_or(|next| next >= first);
        let grown = before.filter(follows);
        let mut reaches = last;
        while let Some((start, end)) = self.after(first)
            && reaches.checked_add(1).is_none_or(|next| next >= start)
        {
            self.take(start);
            reaches = reaches.max(end);
        }

        match grown {
            Some((start, end)) => self.extend(start, end, reaches),
            None => self.put(first, reaches),
        }
        true
    }

    /// Extends the range `first..=end` to `last`, which must be before the next range.
    fn extend(&mut self, first: u64, end: u64, last: u64) {
        self.sum = self.sum.wrapping_sub(range_hash(first, end)).wrapping_add(range_hash(first, last));
        if let Some((start, end)) = &mut self.head
            && *start == first
        {
            *end = last;
        } else if let Some(end) = self.rest.get_mut(&first) {
            *end = last;
        }
    }

    /// Returns the last range that begins at or before `n`.
    fn before(&self, n: u64) -> Option<(u64, u64)> {
        if self.rest.first_key_value().is_none_or(|(first, _)| *first > n) {
            return self.head.filter(|(first, _)| *first <= n);
        }
        let highest = self.highest().filter(|(first, _)| *first <= n);
        highest.or_else(|| self.rest.range(..=n).next_back().map(|(&first, &last)| (first, last)))
    }

    fn highest(&self) -> Option<(u64, u64)> {
        self.rest.last_key_value().map(|(&first, &last)| (first, last)).or(self.head)
    }

    /// Returns the first range that begins after `n`.
    fn after(&self, n: u64) -> Option<(u64, u64)> {
        let second = self.rest.first_key_value().map(|(&first, &last)| (first, last));
        let low = self.head.into_iter().chain(second).find(|(first, _)| *first > n);
        low.or_else(|| self.rest.range(n.checked_add(1)?..).next().map(|(&first, &last)| (first, last)))
    }

    fn take(&mut self, first: u64) {
        let last = match self.head {
            Some((start, last)) if start == first => {
                self.head = self.rest.pop_first();
                Some(last)
            }
            _ => self.rest.remove(&first),
        };
        if let Some(last) = last {
            self.sum = self.sum.wrapping_sub(range_hash(first, last));
        }
    }

    fn put(&mut self, first: u64, last: u64) {
        self.sum = self.sum.wrapping_add(range_hash(first, last));
        let higher = match self.head {
            Some((start, _)) if start <= first => Some((first, last)),
            _ => self.head.replace((first, last)),
        };
        if let Some((first, last)) = higher {
            self.rest.insert(first, last);
        }
    }

    /// Iterates over the ranges in order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.head.into_iter().chain(self.rest.iter().map(|(&first, &last)| (first, last)))
    }

    /// Returns the number of ranges.
    pub fn len(&self) -> usize {
        usize::from(self.head.is_some()) + self.rest.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.head.is_none()
    }

    /// Returns the greatest number in the set.
    pub fn last(&self) -> Option<u64> {
        self.highest().map(|(_, last)| last)
    }

    /// Returns a hash of the ranges and their writer, or 0 if the set is empty.
    pub(super) fn hash(&self, writer: InstanceId) -> u64 {
        if self.is_empty() { 0 } else { mix(mix(writer.get() ^ 0x5eed_5eed_5eed_5eed).wrapping_add(self.sum)) }
    }

    /// Returns the lowest ranges, as many as fit into a message.
    pub(super) fn truncated(&self) -> Ranges {
        if self.len() <= RANGES_SENT_MAX {
            return self.clone();
        }
        let mut truncated = Ranges::default();
        for (first, last) in self.iter().take(RANGES_SENT_MAX) {
            truncated.put(first, last);
        }
        truncated
    }
}

/// The most ranges of one writer in a message, at most 100 kB. There are more only in the middle of a batch. Truncation costs one more
/// exchange: until then, a node that appears to have seen less than it has is sent too much, or its peer keeps too much.
const RANGES_SENT_MAX: usize = 16_384;

/// The smallest distance between two ranges.
const GAP_MIN: u64 = 2;

impl Serialize for Ranges {
    /// Writes each range as its distance from the previous one and its length minus one. Each usually takes one byte.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut from = 0;
        let mut steps = Vec::with_capacity(self.len());
        for (first, last) in self.iter() {
            steps.push((first - from, last - first));
            from = last.saturating_add(GAP_MIN);
        }
        serializer.collect_seq(steps)
    }
}

impl<'de> Deserialize<'de> for Ranges {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let overflow = || D::Error::custom("ranges beyond the last number");
        let mut ranges = Ranges::default();
        let mut from = Some(0u64);
        for (skipped, more) in Vec::<(u64, u64)>::deserialize(deserializer)? {
            let first = from.and_then(|from| from.checked_add(skipped)).ok_or_else(overflow)?;
            let last = first.checked_add(more).ok_or_else(overflow)?;
            ranges.put(first, last);
            from = last.checked_add(GAP_MIN);
        }
        Ok(ranges)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Goal: ranges behave like a set of numbers. Method: pseudo-random inserts compared with a `BTreeSet`.
    #[test]
    fn ranges_are_a_set() {
        for round in 0..200u64 {
            let mut ranges = Ranges::default();
            let mut model = BTreeSet::new();
            for step in 0..60u64 {
                let n = mix(round * 1_000 + step) % 40 + 1;
                assert_eq!(ranges.insert(n), model.insert(n));
            }
            for n in 0..45 {
                assert_eq!(ranges.contains(n), model.contains(&n), "{ranges:?} {n}");
            }
        }
    }

    /// Goal: a union contains exactly the numbers of both sides, and reports whether it grew. Method: pseudo-random sets.
    #[test]
    fn union_is_a_set_union() {
        for round in 0..200u64 {
            let pick = |side: u64| {
                let mut ranges = Ranges::default();
                for step in 0..12 {
                    ranges.insert(mix(round * 7_919 + side * 131 + step) % 30);
                }
                ranges
            };
            let mut left = pick(0);
            let right = pick(1);
            let before = left.clone();
            assert_eq!(left.union(&right), left != before);
            for n in 0..32 {
                assert_eq!(left.contains(n), before.contains(n) || right.contains(n));
            }
        }
    }

    /// Goal: invalid ranges are refused and valid ones survive encoding. Method: offsets that overflow, then a round trip.
    #[test]
    fn ranges_beyond_the_last_number_are_refused() {
        for bad in [vec![(1, u64::MAX)], vec![(u64::MAX, 0), (0, 0)], vec![(5, u64::MAX - 6), (0, 0)]] {
            let bytes = postcard::to_vec(&bad).unwrap();
            assert!(postcard::from_bytes::<Ranges>(&bytes).is_err(), "{bad:?}");
        }
        let mut honest = Ranges::default();
        for n in [9, 1, 2, 5, u64::MAX, 4] {
            assert!(honest.insert(n));
        }
        assert_eq!(honest.iter().collect::<Vec<_>>(), [(1, 2), (4, 5), (9, 9), (u64::MAX, u64::MAX)]);
        let bytes = postcard::to_vec(&honest).unwrap();
        assert_eq!(postcard::from_bytes::<Ranges>(&bytes).unwrap(), honest);
    }

    /// Goal: the ranges sent for a writer are bounded. Method: one range too many.
    #[test]
    fn no_more_ranges_are_sent_than_fit_into_a_message() {
        let mut ranges = Ranges::default();
        for n in 0..=RANGES_SENT_MAX as u64 {
            assert!(ranges.insert(3 * n));
        }
        assert_eq!(ranges.truncated().len(), RANGES_SENT_MAX);
        assert!(ranges.truncated().contains(0));
    }
}
