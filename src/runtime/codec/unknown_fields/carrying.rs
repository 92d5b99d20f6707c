//! Carries the unknown fields of an old value over to a new one, and names those that have no certain place in it.
//!
//! Only the two encodings show what a handler has done. A value in a map is identified by its key, and an item of a list by its content.
//! Where a removal can't be told from a change, it counts as a change, because a refusal loses nothing.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;

use super::Reread;
use super::parts::{Additions, Entry, Format, Parts, address, body, by_key, hash, hash_of_keys, whole};
use crate::base::ordered::{OrdMap, OrdSet};

/// A value without and with its unknown fields. Each map of `full` begins with the entries of that map in `known`, in the same order.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) full: &'a [u8],
    pub(super) known: &'a [u8],
}

/// An unknown field at one place of a value.
pub(super) struct Unknown<'a> {
    pub(super) entry: Entry<'a>,
    /// The known form of its struct.
    owner: &'a [u8],
    /// A hash of the keys that lead to the field.
    pub(super) path: u64,
    /// 0 for a top-level field.
    depth: usize,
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

    pub(super) fn body(self) -> Self {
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

    pub(super) fn visit_unknown(self, format: Format, visit: &mut dyn FnMut(Unknown<'a>)) {
        self.visit_unknown_at(format, 0, 0, visit);
    }

    fn visit_unknown_at(self, format: Format, path: u64, depth: usize, visit: &mut dyn FnMut(Unknown<'a>)) {
        if !self.has_unknown() {
            return;
        }
        match self.split(format, depth) {
            Split::Map { known, unknown } => {
                for entry in unknown {
                    let path = hash(path, entry.key);
                    visit(Unknown { entry, owner: self.known, path, depth });
                }
                for (key, value) in known {
                    value.visit_unknown_at(format, hash(path, key), depth + 1, visit);
                }
            }
            Split::List(items) => {
                for item in items {
                    item.visit_unknown_at(format, path, depth + 1, visit);
                }
            }
            Split::Leaf => {}
        }
    }
}

/// Returns the keys of the nested unknown fields of a whole value that hold data.
pub(super) fn nested_keys(format: Format, value: Versions<'_>) -> Vec<&[u8]> {
    let mut keys = Vec::new();
    value.body().visit_unknown(format, &mut |Unknown { entry, depth, .. }| {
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

/// Leaves out the unknown fields of a whole value that its type reads after all. `is_ignored` says whether the type ignores all that a
/// candidate has beyond the known form.
pub(super) fn without_read<'a>(format: Format, value: Versions<'a>, is_ignored: &dyn Fn(&[u8]) -> bool) -> Carried<'a> {
    let known = body(value.known);
    let with = |entries: &[Entry<'a>]| {
        let additions = Additions::from_iter([(address(known), entries.to_vec())]);
        whole(&format.with_additions(known, &additions, 0), &[value.full])
    };
    // Nested fields are only carried inside unchanged values, which seldom outlast the change of a variant. So they are not tried.
    let mut lost = nested_keys(format, value);
    let mut kept = Vec::new();
    if let Split::Map { unknown, .. } = value.body().split(format, 0) {
        for entry in unknown {
            let key = entry.key;
            kept.push(entry);
            if !is_ignored(&with(&kept)) {
                kept.pop();
                lost.push(key);
            }
        }
    }
    Carried { full: (!kept.is_empty()).then(|| with(&kept)), lost }
}

pub(super) fn carry<'a>(format: Format, old: Versions<'a>, new: &'a [u8], reread: Reread<'_>) -> Carried<'a> {
    let mut carry =
        Carry { format, lost: Vec::new(), removed: Vec::new(), swapped: Vec::new(), swapped_back: Additions::new() };
    let merged = carry.value(old.body(), body(new), 0);
    carry.check_swapped(new, reread);
    carry.check_moved(body(old.known), body(new));
    carry.check_moved_and_changed(body(old.known), body(new));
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
        old.visit_unknown(format, &mut |Unknown { entry, .. }| {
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
            let is_written = new.iter().any(|written| written.key == entry.key);
            // A field that the type writes is not unknown. But a struct that was skipped has unknown fields inside, which would be lost.
            if is_written && !matches!(self.format.split(entry.value, depth), Parts::Map(_)) {
                continue;
            }
            if keeps_unknown && !is_written {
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
        if reread(&with_both).is_err() {
            for old in std::mem::take(&mut self.swapped) {
                self.lose(old);
            }
        }
    }

    /// A removed struct that appears elsewhere was probably moved. It may also be a new one, so its unknown fields can't follow it.
    fn check_moved(&mut self, old: &[u8], new: &[u8]) {
        let format = self.format;
        let mut fields = Vec::new();
        let mut lengths = OrdSet::new();
        for removed in &self.removed {
            removed.visit_unknown(format, &mut |Unknown { entry, owner, .. }| {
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
            visit_maps(format, value, 0, 0, &mut |map| {
                if lengths.contains(&map.value.len()) {
                    *counts.entry(format.fingerprint(map.value)).or_insert(0) += 1;
                }
            });
            counts
        });
        let moved = fields.iter().filter(|(owner, _)| after.get(owner) >= before.get(owner));
        self.lost.extend(moved.map(|(_, key)| *key));
    }

    /// The same for a struct that has changed on its way: another place has gained a struct with the same keys.
    fn check_moved_and_changed(&mut self, old: &[u8], new: &[u8]) {
        if self.removed.is_empty() {
            return;
        }
        let removed = OrdMap::from_iter(self.removed.iter().map(|value| (address(value.known), *value)));
        let mut gains = OrdMap::<(u64, u64), i64>::new();
        let mut departed = Vec::new();
        visit_maps(self.format, old, 0, 0, &mut |map| {
            *gains.entry((map.keys, map.place)).or_default() -= 1;
            if let Some(value) = removed.get(&address(map.value)) {
                departed.push((map.keys, map.place, *value));
            }
        });
        visit_maps(self.format, new, 0, 0, &mut |map| *gains.entry((map.keys, map.place)).or_default() += 1);
        gains.retain(|_, gain| *gain > 0);

        for (keys, place, value) in departed {
            if gains.range((keys, 0)..=(keys, u64::MAX)).any(|((_, other), _)| *other != place) {
                self.lose(value);
            }
        }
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
        let identifying = identifying_fields(self.format, old, &added);

        for Gap { vanished, appeared } in gaps(&is_kept, &sources).into_values() {
            for (position, index) in vanished.iter().enumerate() {
                let item = old[*index];
                // A list in the same place may be a part of a tuple. A struct there may be another item, which must get nothing.
                if vanished.len() == appeared.len() && matches!(self.format.split(item.known, depth), Parts::List(_)) {
                    sources[appeared[position]] = Some(*index);
                } else if !appeared.is_empty()
                    || fields_of(self.format, item.known).iter().any(|field| identifying.contains(field))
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

/// A map or a struct within a value.
struct Visited<'a> {
    value: &'a [u8],
    /// A hash of its keys.
    keys: u64,
    /// A hash of the keys that lead to the list, the map or the struct that holds it.
    place: u64,
}

/// Visits the maps and structs inside a value, which is at this path. Returns a hash of the value's own keys, if it is a map.
fn visit_maps<'a>(
    format: Format,
    value: &'a [u8],
    path: u64,
    depth: usize,
    visit: &mut dyn FnMut(Visited<'a>),
) -> Option<u64> {
    let (parts, keys): (Vec<_>, _) = match format.split(value, depth) {
        Parts::Map(entries) => {
            (entries.iter().map(|entry| (entry.value, hash(path, entry.key))).collect(), Some(hash_of_keys(&entries)))
        }
        Parts::List(items) => (items.into_iter().map(|item| (item, hash(path, b""))).collect(), None),
        Parts::Leaf => (Vec::new(), None),
    };
    for (part, inner_path) in parts {
        if let Some(keys) = visit_maps(format, part, inner_path, depth + 1, visit) {
            visit(Visited { value: part, keys, place: path });
        }
    }
    keys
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

/// Returns the fields of an item that hold a single value, each as a hash of its key and a hash of its value.
fn fields_of(format: Format, item: &[u8]) -> Vec<(u64, u64)> {
    let Parts::Map(entries) = format.split(item, 0) else { return Vec::new() };
    let single = entries.iter().filter(|entry| matches!(format.split(entry.value, 0), Parts::Leaf));
    single.map(|entry| (hash(0, entry.key), hash(0, entry.value))).collect()
}

/// Returns those fields of added items in which all old items differ, as they do in an id. An old item with the same value there has
/// probably changed and moved, as happens in a sorted list or a set.
fn identifying_fields(format: Format, old: &[Versions<'_>], added: &[&[u8]]) -> OrdSet<(u64, u64)> {
    let mut fields = OrdSet::from_iter(added.iter().flat_map(|item| fields_of(format, item)));
    if fields.is_empty() {
        return fields;
    }
    let mut seen = OrdSet::new();
    let mut with_repeats = OrdSet::new();
    for (key, value) in old.iter().flat_map(|item| fields_of(format, item.known)) {
        if !seen.insert((key, value)) {
            with_repeats.insert(key);
        }
    }
    fields.retain(|(key, _)| !with_repeats.contains(key));
    fields
}
