//! The claims on one child. There is nearly always exactly one.

use crate::proto::InstanceId;
use crate::proto::crdt::{Owned, Record};

/// The claims, ordered by the member that wrote each.
///
/// A single claim is stored inline at no extra size. A small vector would add a length field to every child.
#[derive(Debug, Default)]
pub(super) enum Claims {
    #[default]
    None,
    One(Record<Owned>),
    /// At least two.
    Many(Vec<Record<Owned>>),
}

impl Claims {
    pub(super) fn as_slice(&self) -> &[Record<Owned>] {
        match self {
            Claims::None => &[],
            Claims::One(record) => std::slice::from_ref(record),
            Claims::Many(records) => records,
        }
    }

    fn as_mut_slice(&mut self) -> &mut [Record<Owned>] {
        match self {
            Claims::None => &mut [],
            Claims::One(record) => std::slice::from_mut(record),
            Claims::Many(records) => records,
        }
    }

    fn index_of(&self, instance: InstanceId) -> Result<usize, usize> {
        self.as_slice().binary_search_by_key(&instance, |record| record.dot.writer)
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Claims::None)
    }

    /// Returns a member's claim.
    pub(super) fn of(&self, instance: InstanceId) -> Option<&Record<Owned>> {
        Some(&self.as_slice()[self.index_of(instance).ok()?])
    }

    /// Returns a member's claim. The caller must not change its writer.
    pub(super) fn of_mut(&mut self, instance: InstanceId) -> Option<&mut Record<Owned>> {
        let index = self.index_of(instance).ok()?;
        Some(&mut self.as_mut_slice()[index])
    }

    /// Stores a member's claim in place of its previous one. Also returns whether it had none.
    pub(super) fn put(&mut self, record: Record<Owned>) -> (&Record<Owned>, bool) {
        let found = self.index_of(record.dot.writer);
        let (Ok(index) | Err(index)) = found;
        match found {
            Ok(_) => self.as_mut_slice()[index] = record,
            Err(_) => self.insert(index, record),
        }
        (&self.as_slice()[index], found.is_err())
    }

    fn insert(&mut self, index: usize, record: Record<Owned>) {
        *self = match std::mem::take(self) {
            Claims::None => Claims::One(record),
            Claims::One(other) if index == 0 => Claims::Many(vec![record, other]),
            Claims::One(other) => Claims::Many(vec![other, record]),
            Claims::Many(mut records) => {
                records.insert(index, record);
                Claims::Many(records)
            }
        };
    }

    /// Removes a member's claim.
    pub(super) fn remove(&mut self, instance: InstanceId) -> Option<Record<Owned>> {
        let index = self.index_of(instance).ok()?;
        let (removed, rest) = match std::mem::take(self) {
            Claims::None => return None,
            Claims::One(record) => (record, Claims::None),
            Claims::Many(mut records) => {
                let removed = records.remove(index);
                let last = if records.len() == 1 { records.pop() } else { None };
                (removed, last.map_or(Claims::Many(records), Claims::One))
            }
        };
        *self = rest;
        Some(removed)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::base::hash::fmix64 as mix;
    use crate::proto::Dot;
    use crate::proto::testing::claim;

    fn record(writer: InstanceId, n: u64) -> Record<Owned> {
        let dot = Dot { writer, n };
        Record { dot, birth: 0, over: None, value: claim(dot) }
    }

    /// Goal: the last claim of each member is found, in order. Method: pseudo-random puts and
    /// removals of up to five members, compared with a `BTreeMap` after each.
    #[test]
    fn claims_are_a_map_by_member() {
        let mut claims = Claims::default();
        let mut model = BTreeMap::new();
        for n in 0..2_000 {
            let instance = InstanceId::new(1 + mix(n) % 5);
            if mix(n ^ 1 << 40).is_multiple_of(2) {
                let (stored, is_new) = claims.put(record(instance, n));
                assert_eq!(*stored, record(instance, n));
                assert_eq!(is_new, model.insert(instance, record(instance, n)).is_none());
            } else {
                assert_eq!(claims.remove(instance), model.remove(&instance));
            }
            assert!(claims.as_slice().iter().eq(model.values()), "after step {n}");
            assert_eq!(claims.is_empty(), model.is_empty());
            assert!((1..6).map(InstanceId::new).all(|one| claims.of(one) == model.get(&one)));
            assert_eq!(claims.of_mut(instance).is_some(), model.contains_key(&instance));
        }
    }

    /// Goal: the claims on a child are no larger than a single record. Method: their sizes.
    #[test]
    fn one_claim_costs_its_record_alone() {
        assert_eq!(size_of::<Claims>(), size_of::<Record<Owned>>());
    }
}
