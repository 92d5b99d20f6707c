//! Finds the fields of a saved value that its type ignores.
//!
//! A field that is missing from what the type writes may be unknown. But the type may also read it: as an alias, or with
//! `skip_serializing`. Such a field must not come back. serde has no way to ask a type for its fields, so the type is *probed*: it gets the
//! saved value with the field a second time. A struct refuses a known field that comes twice, and ignores an unknown one.
//!
//! A field that the type writes is never unknown, although the type ignores it with `skip_deserializing`. Neither is anything inside it.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;

use super::parts::{Additions, Entry, Format, Parts, address, body, by_key, hash, hash_of_keys, whole};
use super::{Reread, Written};
use crate::base::ordered::OrdMap;
use crate::runtime::codec::values::SKIPPED;

/// The most groups of fields that are probed one by one. Each probe reads the whole value, and the fields may be the keys of a large map.
const GROUPS_MAX: usize = 64;
/// With more keys above a field, those are the keys of a map, whose values all have one type.
const PARENTS_MAX: usize = 8;

/// Returns what the type has written for a saved value, with the ignored fields at the end of their maps. `None` if there are none.
pub(super) fn restore(format: Format, saved: &[u8], written: Written<'_>, reread: Reread<'_>) -> Option<Bytes> {
    let read = &written.value[..];
    let mut search = Search { format, is_ignored: OrdMap::new(), open: Vec::new(), places: OrdMap::new() };
    let mut with_skipped = Some(written.with_skipped);
    // An answer may lead to further questions, about the fields inside a field that is read.
    loop {
        let restored = search.restore(body(saved), body(read), Position::default());
        if search.open.is_empty() {
            return (restored.len() > body(read).len()).then(|| whole(&restored, &[saved, read]));
        }
        if let Some(value) = with_skipped.take().and_then(|write| write()) {
            search.note_skipped(body(&value), 0, 0);
        }
        search.answer(&|additions| {
            let probe = whole(&format.with_additions(body(saved), additions, 0), &[saved]);
            reads_like(format, &probe, saved, read, reread)
        });
    }
}

/// Whether the type reads a candidate as it reads the original, for which it has written `expected`.
pub(super) fn reads_like(
    format: Format,
    candidate: &[u8],
    original: &[u8],
    expected: &[u8],
    reread: Reread<'_>,
) -> bool {
    let Ok(written) = reread(candidate) else { return false };
    let is_expected =
        |value: &[u8]| value == expected || format.fingerprint(body(value)) == format.fingerprint(body(expected));
    // With a random default no two readings agree. It has to be enough then that the type accepts the candidate.
    is_expected(&written) || reread(original).is_ok_and(|again| !is_expected(&again))
}

/// Stands for a field of one type of struct, by hashes of what can be seen of that type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Field {
    name: u64,
    owner: Owner,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Owner {
    /// The keys that the struct writes.
    keys: u64,
    /// The key above the struct. Two types may write the same keys.
    parent: u64,
}

/// Where a value is in the whole.
#[derive(Clone, Copy, Default)]
struct Position<'a> {
    /// A hash of the nearest key above the value.
    parent: u64,
    /// The struct that has that key, and the key in the saved value.
    holder: Option<(Owner, Place<'a>)>,
    depth: usize,
}

/// Probes fields together, and splits them further only if the type does not ignore them all. `verdicts` gets the results.
fn probe(fields: &[Field], are_ignored: &dyn Fn(&[Field]) -> bool, verdicts: &mut OrdMap<Field, bool>) {
    let is_ignored = are_ignored(fields);
    let groups = if is_ignored { Vec::new() } else { split(fields) };
    if groups.len() < 2 {
        verdicts.extend(fields.iter().map(|field| (*field, is_ignored)));
        return;
    }
    let (first, rest) = groups.split_at(groups.len().min(GROUPS_MAX));
    for group in first {
        probe(group, are_ignored, verdicts);
    }
    if !rest.is_empty() {
        let rest = rest.concat();
        let is_ignored = are_ignored(&rest);
        verdicts.extend(rest.iter().map(|field| (*field, is_ignored)));
    }
}

/// Splits fields by the first property in which they differ. The groups keep the order of the fields.
fn split(fields: &[Field]) -> Vec<Vec<Field>> {
    let by = |property: fn(&Field) -> u64| {
        let mut indices = OrdMap::new();
        let mut groups = Vec::<Vec<Field>>::new();
        for field in fields {
            let index = *indices.entry(property(field)).or_insert(groups.len());
            if index == groups.len() {
                groups.push(Vec::new());
            }
            groups[index].push(*field);
        }
        Some(groups).filter(|groups| groups.len() > 1)
    };
    let by_parent = || by(|field| field.owner.parent).filter(|groups| groups.len() <= PARENTS_MAX);
    by(|field| field.name).or_else(|| by(|field| field.owner.keys)).or_else(by_parent).unwrap_or_default()
}

/// Where a field occurs in the saved value.
#[derive(Clone, Copy)]
struct Place<'a> {
    map: &'a [u8],
    key: &'a [u8],
}

struct Search<'a> {
    format: Format,
    is_ignored: OrdMap<Field, bool>,
    /// The fields that have yet to be probed, the outer ones first, and their places.
    open: Vec<Field>,
    places: OrdMap<Field, Vec<Place<'a>>>,
}

impl<'a> Search<'a> {
    /// Returns whether the type ignores a field, or notes that this has to be found out.
    fn ask(&mut self, owner: Owner, map: &'a [u8], key: &'a [u8]) -> Option<bool> {
        let field = Field { name: hash(0, key), owner };
        if let Some(is_ignored) = self.is_ignored.get(&field) {
            return Some(*is_ignored);
        }
        let places = self.places.entry(field).or_default();
        if places.is_empty() {
            self.open.push(field);
        }
        places.push(Place { map, key });
        None
    }

    /// Notes that the fields which `skip_serializing_if` has left out of a value are known.
    fn note_skipped(&mut self, value: &[u8], parent: u64, depth: usize) {
        match self.format.split(value, depth) {
            Parts::Map(entries) => {
                let (skipped, written): (Vec<_>, Vec<_>) =
                    entries.into_iter().partition(|entry| entry.value == SKIPPED);
                let owner = Owner { keys: hash_of_keys(&written), parent };
                for entry in skipped {
                    self.is_ignored.insert(Field { name: hash(0, entry.key), owner }, false);
                }
                for entry in written {
                    self.note_skipped(entry.value, hash(0, entry.key), depth + 1);
                }
            }
            Parts::List(items) => {
                for item in items {
                    self.note_skipped(item, parent, depth + 1);
                }
            }
            Parts::Leaf => {}
        }
    }

    /// Probes the open fields. `accepts` says whether the type reads the same with these additions.
    fn answer(&mut self, accepts: &dyn Fn(&Additions<'_>) -> bool) {
        let mut open = std::mem::take(&mut self.open);
        open.retain(|field| !self.is_ignored.contains_key(field));
        let places = std::mem::take(&mut self.places);
        let value = self.format.odd_value();
        let are_ignored = |fields: &[Field]| {
            let mut additions = Additions::new();
            for Place { map, key } in fields.iter().filter_map(|field| places.get(field)).flatten() {
                additions.entry(address(map)).or_default().push(Entry { key, value });
            }
            accepts(&additions)
        };

        if !open.is_empty() {
            probe(&open, &are_ignored, &mut self.is_ignored);
        }
    }

    /// Returns what was read, with the saved fields that are known to be ignored.
    fn restore<'r>(&mut self, saved: &'a [u8], read: &'r [u8], at: Position<'a>) -> Cow<'r, [u8]> {
        if saved == read {
            return read.into();
        }
        let inside = Position { depth: at.depth + 1, ..at };
        match (self.format.split(saved, at.depth), self.format.split(read, at.depth)) {
            (Parts::Map(saved_entries), Parts::Map(read_entries)) => {
                self.restore_map(saved, &saved_entries, &read_entries, inside).map_or(read.into(), Cow::Owned)
            }
            (Parts::List(saved_items), Parts::List(read_items)) => {
                self.restore_list(&saved_items, &read_items, inside).map_or(read.into(), Cow::Owned)
            }
            _ => read.into(),
        }
    }

    fn restore_map(
        &mut self,
        map: &'a [u8],
        saved: &[Entry<'a>],
        read: &[Entry<'_>],
        at: Position<'a>,
    ) -> Option<Vec<u8>> {
        let owner = Owner { keys: hash_of_keys(read), parent: at.parent };
        let written = by_key(read);
        let mut unknown = Vec::new();
        let mut unwritten = Vec::new();
        for entry in saved.iter().filter(|entry| !written.contains_key(entry.key)) {
            match self.ask(owner, map, entry.key) {
                Some(true) => unknown.push(entry),
                Some(false) if self.is_skipped_struct(entry, at.depth) => unknown.push(entry),
                Some(false) => unwritten.push(entry),
                None => {}
            }
        }

        let common = saved.iter().filter(|entry| written.contains_key(entry.key));
        if !unknown.is_empty() && self.may_be_unread(owner, map, common, at) {
            return None;
        }

        // A field that is read and not written may be an alias of a field that is written and was not saved.
        let mut sources = OrdMap::from_iter(saved.iter().map(|entry| (entry.key, entry)));
        let added = Vec::from_iter(read.iter().filter(|entry| !sources.contains_key(entry.key)));
        let added_values = Vec::from_iter(added.iter().map(|entry| entry.value));
        let unwritten_values = Vec::from_iter(unwritten.iter().map(|entry| entry.value));
        for (entry, alias) in added.iter().zip(pair_by_content(self.format, &unwritten_values, &added_values)) {
            if let Some(alias) = alias {
                sources.insert(entry.key, unwritten[alias]);
            }
        }

        let mut entries = Vec::with_capacity(read.len() + unknown.len());
        for Entry { key, value } in read {
            let restored = sources.get(key).map_or(Cow::Borrowed(*value), |source| {
                let holder = Some((owner, Place { map, key: source.key }));
                self.restore(source.value, value, Position { parent: hash(0, key), holder, ..at })
            });
            entries.push((*key, restored));
        }
        let has_grown = !unknown.is_empty() || entries.iter().any(|(_, value)| matches!(value, Cow::Owned(_)));
        entries.extend(unknown.iter().map(|entry| (entry.key, entry.value.into())));
        has_grown.then(|| self.format.join_map(&entries))
    }

    /// Whether the type writes a map without reading it, or that has yet to be found out. `common` has the saved entries that it writes.
    ///
    /// Only the key that holds the map can confirm that. But each value of a large map has a key of its own, which would need its own
    /// probe. So the entries are tried first, and the first of them usually shows that the map is read.
    fn may_be_unread<'e>(
        &mut self,
        owner: Owner,
        map: &'a [u8],
        common: impl Iterator<Item = &'e Entry<'a>>,
        at: Position<'a>,
    ) -> bool
    where
        'a: 'e,
    {
        let Some(holder) = at.holder else { return false };
        let entries = common.map(|entry| (owner, Place { map, key: entry.key }));
        for (owner, place) in entries.chain([holder]) {
            match self.ask(owner, place.map, place.key) {
                Some(true) => {}
                Some(false) => return false,
                None => return true,
            }
        }
        true
    }

    /// Whether a struct is probably left out by `skip_serializing_if` only because its type does not see its data: it has a known field,
    /// all its known fields are zero, and an unknown field is not.
    fn is_skipped_struct(&mut self, entry: &Entry<'a>, depth: usize) -> bool {
        let value = entry.value;
        let owner = Owner { keys: 0, parent: hash(0, entry.key) };
        let Parts::Map(entries) = self.format.split(value, depth) else { return false };
        let (zeros, others): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| self.format.is_zero(entry.value));
        if zeros.is_empty() || others.is_empty() {
            return false;
        }
        let mut ask_all =
            |entries: Vec<&Entry<'a>>| Vec::from_iter(entries.iter().map(|entry| self.ask(owner, value, entry.key)));
        ask_all(zeros).contains(&Some(false)) && ask_all(others).iter().all(|is_ignored| *is_ignored == Some(true))
    }

    fn restore_list(&mut self, saved: &[&'a [u8]], read: &[&[u8]], at: Position<'a>) -> Option<Vec<u8>> {
        let mut sources = pair_by_content(self.format, saved, read);
        // The remaining items have changed when they were read, or have no fields in common. They are taken in their order.
        if saved.len() == read.len() {
            let mut is_taken = vec![false; saved.len()];
            for source in sources.iter().flatten() {
                is_taken[*source] = true;
            }
            let mut remaining = (0..saved.len()).filter(|index| !is_taken[*index]);
            for source in sources.iter_mut().filter(|source| source.is_none()) {
                *source = remaining.next();
            }
        }

        let mut items = Vec::with_capacity(read.len());
        for (item, source) in read.iter().zip(sources) {
            items.push(source.map_or(Cow::Borrowed(*item), |source| self.restore(saved[source], item, at)));
        }
        let has_grown = items.iter().any(|item| matches!(item, Cow::Owned(_)));
        has_grown.then(|| self.format.join_list(&items))
    }
}

/// Returns for each value that was read the index of the saved value that is equal in the fields that both sides have. The position would
/// not do, because a set changes its order when it is read.
fn pair_by_content(format: Format, saved: &[&[u8]], read: &[&[u8]]) -> Vec<Option<usize>> {
    let mut common = format.paths(saved);
    if !common.is_empty() {
        let read_paths = format.paths(read);
        common.retain(|path| read_paths.contains(path));
    }
    if common.is_empty() {
        return vec![None; read.len()];
    }

    let fingerprint = |value| format.fingerprint_of_paths(value, &|path| common.contains(&path), 0, 0);
    let mut candidates = OrdMap::<u64, VecDeque<usize>>::new();
    for (index, value) in saved.iter().enumerate() {
        candidates.entry(fingerprint(value)).or_default().push_back(index);
    }
    read.iter().map(|value| candidates.get_mut(&fingerprint(value))?.pop_front()).collect()
}
