//! Carries the unknown fields of an old value over to a new one, and names those that have no certain place in it.
//!
//! Only the two encodings show what a handler has done. A value in a map is identified by its key, and an item of a list by its content.
//! Where a removal can't be told from a change, it counts as a change, because a refusal loses nothing.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;

use super::Reread;
use super::parts::{Additions, Entry, Format, Parts, address, body, by_key, hash, whole};
use crate::proto::base::ordered::{OrdMap, OrdSet};

/// A value without and with its unknown fields. Each map of `full` begins with the entries of that map in `known`, in the same order.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) full: &'a [u8],
    pub(super) known: &'a [u8],
}

/// What [`Versions`] consist of.
enum Split<'a> {
    Map { known: Vec<(&'a [u8], Versions<'a>)>, unknown: Vec<Entry<'a>> },
    List(Vec<Versions<'a>>),
    Leaf,
}

impl<'a> Versions<'a> {
    fn has_unknown(self) -> bool {
        self.full.len() != self.known.len()
    }

    fn body(self) -> Self {
        Versions { full: body(self.full), known: body(self.known) }
    }

    fn split(self, format: Format, depth: usize) -> Split<'a> {
        match (format.split(self.full, depth), format.split(self.known, depth)) {
            (Parts::Map(mut full), Parts::Map(known)) => {
                let unknown = full.split_off(known.len().min(full.len()));
                let pairs = full.iter().zip(known);
                let known = pairs.map(|(full, known)| (known.key, Versions { full: full.value, known: known.value }));
                Split::Map { known: known.collect(), unknown }
            }
            (Parts::List(full), Parts::List(known)) => {
                Split::List(full.into_iter().zip(known).map(|(full, known)| Versions { full, known }).collect())
            }
            _ => Split::Leaf,
        }
    }

    /// Visits the unknown fields, each with the known form and the depth of its struct.
    fn visit_unknown(self, format: Format, depth: usize, visit: &mut dyn FnMut(&'a [u8], usize, &Entry<'a>)) {
        if !self.has_unknown() {
            return;
        }
        let parts = match self.split(format, depth) {
            Split::Map { known, unknown } => {
                for entry in &unknown {
                    visit(self.known, depth, entry);
                }
                known.into_iter().map(|(_, value)| value).collect()
            }
            Split::List(items) => items,
            Split::Leaf => Vec::new(),
        };
        for part in parts {
            part.visit_unknown(format, depth + 1, visit);
        }
    }
}

/// Returns the keys of all unknown fields of a whole value.
pub(super) fn all_keys(format: Format, value: Versions<'_>) -> Vec<&[u8]> {
    let mut keys = Vec::new();
    value.body().visit_unknown(format, 0, &mut |_, _, entry| keys.push(entry.key));
    keys
}

/// Returns the keys of the nested unknown fields of a whole value that hold data.
pub(super) fn nested_keys(format: Format, value: Versions<'_>) -> Vec<&[u8]> {
    let mut keys = Vec::new();
    value.body().visit_unknown(format, 0, &mut |_, depth, entry| {
        if depth > 0 && format.is_data(entry.value) {
            keys.push(entry.key);
        }
    });
    keys
}

/// Returns a whole value with only the top-level ones of its unknown fields.
pub(super) fn without_nested(format: Format, value: Versions<'_>) -> Bytes {
    let known = body(value.known);
    let mut additions = Additions::new();
    if let Split::Map { unknown, .. } = value.body().split(format, 0) {
        additions.insert(address(known), unknown);
    }
    whole(&format.with_additions(known, &additions, 0), &[value.full])
}

pub(super) struct Carried<'a> {
    /// The new value with the unknown fields that it keeps, or `None` if it keeps none.
    pub(super) full: Option<Bytes>,
    /// The keys of the fields with data that a change has lost. Those of a removed value are not among them.
    pub(super) lost: Vec<&'a [u8]>,
}

pub(super) fn carry<'a>(format: Format, old: Versions<'a>, new: &'a [u8], reread: Reread<'_>) -> Carried<'a> {
    let mut carry =
        Carry { format, lost: Vec::new(), removed: Vec::new(), swapped: Vec::new(), swapped_back: Additions::new() };
    let merged = carry.value(old.body(), body(new), 0);
    carry.check_swapped(new, reread);
    carry.check_removed(body(old.known), body(new));
    let full = (merged.len() > body(new).len()).then(|| whole(&merged, &[old.full, new]));
    Carried { full, lost: carry.lost }
}

struct Carry<'a> {
    format: Format,
    lost: Vec<&'a [u8]>,
    /// The values with unknown fields that are gone.
    removed: Vec<Versions<'a>>,
    /// Those that were the only entry of a map that now has another, and what would put them back.
    swapped: Vec<Versions<'a>>,
    swapped_back: Additions<'a>,
}

impl<'a> Carry<'a> {
    /// Notes that a value has changed in a way that leaves no place for its unknown fields.
    fn lose(&mut self, old: Versions<'a>) {
        let format = self.format;
        old.visit_unknown(format, 0, &mut |_, _, entry| {
            if format.is_data(entry.value) {
                self.lost.push(entry.key);
            }
        });
    }

    /// Returns a new value with the unknown fields of the old value in its place.
    fn value(&mut self, old: Versions<'a>, new: &'a [u8], depth: usize) -> Cow<'a, [u8]> {
        if !old.has_unknown() {
            return new.into();
        }
        if old.known == new {
            return old.full.into();
        }
        let merged = match (old.split(self.format, depth), self.format.split(new, depth)) {
            (Split::Map { known, unknown }, Parts::Map(entries)) => {
                let is_unchanged = || self.format.fingerprint(old.known) == self.format.fingerprint(new);
                let keeps_unknown = depth == 0 || unknown.is_empty() || is_unchanged();
                self.note_removed_entries(&known, new, &entries);
                self.map(known, &unknown, keeps_unknown, &entries, depth + 1)
            }
            (Split::List(old_items), Parts::List(items)) => self.list(&old_items, &items, depth + 1),
            _ if self.format.is_null(new) => {
                self.removed.push(old);
                None
            }
            _ => {
                self.lose(old);
                None
            }
        };
        merged.map_or(new.into(), Cow::Owned)
    }

    fn map(
        &mut self,
        known: Vec<(&'a [u8], Versions<'a>)>,
        unknown: &[Entry<'a>],
        keeps_unknown: bool,
        new: &[Entry<'a>],
        depth: usize,
    ) -> Option<Vec<u8>> {
        let with_unknown = OrdMap::from_iter(known.into_iter().filter(|(_, old)| old.has_unknown()));
        let mut entries = Vec::with_capacity(new.len() + unknown.len());
        let mut has_grown = false;
        for Entry { key, value } in new {
            let merged = with_unknown.get(key).map_or(Cow::Borrowed(*value), |old| self.value(*old, value, depth));
            has_grown |= merged.len() > value.len();
            entries.push((*key, merged));
        }
        for entry in unknown {
            // The key is written again if it belongs to a struct that was skipped, and has changed.
            if keeps_unknown && new.iter().all(|written| written.key != entry.key) {
                entries.push((entry.key, entry.value.into()));
                has_grown = true;
            } else if self.format.is_data(entry.value) {
                self.lost.push(entry.key);
            }
        }
        has_grown.then(|| self.format.join_map(&entries))
    }

    fn note_removed_entries(&mut self, known: &[(&'a [u8], Versions<'a>)], map: &'a [u8], new: &[Entry<'a>]) {
        let remaining = by_key(new);
        for (key, old) in known.iter().filter(|(key, old)| old.has_unknown() && !remaining.contains_key(key)) {
            self.removed.push(*old);
            if known.len() == 1 && new.len() == 1 {
                self.swapped.push(*old);
                self.swapped_back.insert(address(map), vec![Entry { key, value: old.known }]);
            }
        }
    }

    /// An enum that has changed its variant looks like a map whose only entry was replaced. But only a map accepts both entries.
    fn check_swapped(&mut self, new: &[u8], reread: Reread<'_>) {
        if self.swapped.is_empty() {
            return;
        }
        let with_both = whole(&self.format.with_additions(body(new), &self.swapped_back, 0), &[new]);
        if reread(&with_both).is_none() {
            for old in std::mem::take(&mut self.swapped) {
                self.lose(old);
            }
        }
    }

    /// A removed struct that appears elsewhere was probably moved. It may also be a new one, so its unknown fields can't follow it.
    fn check_removed(&mut self, old: &[u8], new: &[u8]) {
        let format = self.format;
        let mut fields = Vec::new();
        let mut lengths = OrdSet::new();
        for removed in &self.removed {
            removed.visit_unknown(format, 0, &mut |owner, _, entry| {
                if format.is_data(entry.value) {
                    fields.push((format.fingerprint(owner), entry.key));
                    lengths.insert(owner.len());
                }
            });
        }
        if fields.is_empty() {
            return;
        }
        let [before, after] = [old, new].map(|value| {
            let mut counts = OrdMap::new();
            count_parts(format, value, &lengths, 0, &mut counts);
            counts
        });
        let moved = fields.iter().filter(|(owner, _)| after.get(owner) >= before.get(owner));
        self.lost.extend(moved.map(|(_, key)| *key));
    }

    fn list(&mut self, old: &[Versions<'a>], new: &[&'a [u8]], depth: usize) -> Option<Vec<u8>> {
        let before = Vec::from_iter(old.iter().map(|item| self.format.fingerprint(item.known)));
        let after = Vec::from_iter(new.iter().map(|item| self.format.fingerprint(item)));
        let mut sources = pair_equal_items(&before, &after);
        let mut is_kept = vec![false; old.len()];
        for source in sources.iter().flatten() {
            is_kept[*source] = true;
        }
        self.check_twins(old, &before, &is_kept);
        let added =
            Vec::from_iter(new.iter().zip(&sources).filter(|(_, source)| source.is_none()).map(|(item, _)| *item));
        let identifying = identifying_fields(self.format, old, new, &added);

        for Gap { vanished, appeared } in gaps(&is_kept, &sources).into_values() {
            for (position, index) in vanished.iter().enumerate() {
                let item = old[*index];
                if vanished.len() == appeared.len() {
                    sources[appeared[position]] = Some(*index);
                } else if !appeared.is_empty()
                    || fields_of(self.format, item.known).any(|field| identifying.contains(&field))
                {
                    self.lose(item);
                } else if item.has_unknown() {
                    self.removed.push(item);
                }
            }
        }

        let mut items = Vec::with_capacity(new.len());
        let mut has_grown = false;
        for (item, source) in new.iter().zip(sources) {
            let merged = source.map_or(Cow::Borrowed(*item), |source| self.value(old[source], item, depth));
            has_grown |= merged.len() > item.len();
            items.push(merged);
        }
        has_grown.then(|| self.format.join_list(&items))
    }

    /// Of two items that differ only in unknown fields, either may be the one that was removed.
    fn check_twins(&mut self, old: &[Versions<'a>], fingerprints: &[u64], is_kept: &[bool]) {
        let vanished = (0..old.len()).filter(|index| !is_kept[*index]);
        let vanished = OrdMap::from_iter(vanished.map(|index| (fingerprints[index], old[index])));
        for index in (0..old.len()).filter(|index| is_kept[*index]) {
            let Some(twin) = vanished.get(&fingerprints[index]) else { continue };
            if self.format.fingerprint(twin.full) != self.format.fingerprint(old[index].full) {
                self.lose(*twin);
                self.lose(old[index]);
            }
        }
    }
}

/// Counts the parts of a value that have one of these lengths, by their fingerprints.
fn count_parts(format: Format, value: &[u8], lengths: &OrdSet<usize>, depth: usize, counts: &mut OrdMap<u64, usize>) {
    if lengths.contains(&value.len()) {
        *counts.entry(format.fingerprint(value)).or_default() += 1;
    }
    let parts = match format.split(value, depth) {
        Parts::Map(entries) => entries.iter().map(|entry| entry.value).collect(),
        Parts::List(items) => items,
        Parts::Leaf => Vec::new(),
    };
    for part in parts {
        count_parts(format, part, lengths, depth + 1, counts);
    }
}

/// Returns for each new item the index of an old item with the same fingerprint. Of several, it prefers the one in the same place.
fn pair_equal_items(old: &[u64], new: &[u64]) -> Vec<Option<usize>> {
    let is_equal = |(one, other): &(&u64, &u64)| one == other;
    let front = old.iter().zip(new).take_while(is_equal).count();
    let back = old[front..].iter().rev().zip(new[front..].iter().rev()).take_while(is_equal).count();

    let mut candidates = OrdMap::<u64, VecDeque<usize>>::new();
    for (index, fingerprint) in old.iter().enumerate().take(old.len() - back).skip(front) {
        candidates.entry(*fingerprint).or_default().push_back(index);
    }
    let mut sources = Vec::from_iter((0..front).map(Some));
    for fingerprint in &new[front..new.len() - back] {
        sources.push(candidates.get_mut(fingerprint).and_then(VecDeque::pop_front));
    }
    sources.extend((old.len() - back..old.len()).map(Some));
    sources
}

/// The indices of the old and the new items without an equal that follow the same kept item.
#[derive(Default)]
struct Gap {
    vanished: Vec<usize>,
    appeared: Vec<usize>,
}

/// Returns the gaps by the old index of the item that they follow.
fn gaps(is_kept: &[bool], sources: &[Option<usize>]) -> OrdMap<Option<usize>, Gap> {
    let mut gaps = OrdMap::<_, Gap>::new();
    let mut previous = None;
    for (index, is_kept) in is_kept.iter().enumerate() {
        if *is_kept {
            previous = Some(index);
        } else {
            gaps.entry(previous).or_default().vanished.push(index);
        }
    }
    let mut previous = None;
    for (index, source) in sources.iter().enumerate() {
        if source.is_some() {
            previous = *source;
        } else {
            gaps.entry(previous).or_default().appeared.push(index);
        }
    }
    gaps
}

/// Returns a hash of each field of an item, with its value.
fn fields_of(format: Format, item: &[u8]) -> impl Iterator<Item = u64> {
    let entries = if let Parts::Map(entries) = format.split(item, 0) { entries } else { Vec::new() };
    entries.into_iter().map(|entry| hash(hash(0, entry.key), entry.value))
}

/// Returns the fields of added items whose value no other item has had or has, such as an id. An old item with such a field has probably
/// changed and moved, as happens in a sorted list or a set.
fn identifying_fields(format: Format, old: &[Versions<'_>], new: &[&[u8]], added: &[&[u8]]) -> OrdSet<u64> {
    let mut counts = OrdMap::from_iter(added.iter().flat_map(|item| fields_of(format, item)).map(|field| (field, 0)));
    if counts.is_empty() {
        return OrdSet::new();
    }
    for item in old.iter().map(|item| item.known).chain(new.iter().copied()) {
        for field in fields_of(format, item) {
            if let Some(count) = counts.get_mut(&field) {
                *count += 1;
            }
        }
    }
    // Once in the old list, and once in the new.
    counts.iter().filter(|(_, count)| **count == 2).map(|(field, _)| *field).collect()
}
