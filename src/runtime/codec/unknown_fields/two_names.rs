//! Makes a value readable that has one field under two names.
//!
//! A release renames a field, and gives it an `alias`. After a rollback, the older release keeps the new name as an unknown field, and
//! writes the old name beside it. The newer release reads both names as one field, and serde refuses that.
//!
//! serde's error has only the field's current name. So the other keys of its struct are hidden in turn, until the error goes. The later of
//! the two keys is the kept field, and its value is read. The release that has written the other key has not seen that value, and has
//! usually written a default. If it has written data, that stays in the value under another name.

use std::borrow::Cow;
use std::cell::Cell;

use bytes::Bytes;

use super::parts::{Entry, Format, Parts, body, hash_of_keys, whole};
use crate::base::ordered::OrdSet;
use crate::base::store_gate::store_only;

/// The most readings of one value. Its keys may be those of a large map.
const READINGS_MAX: usize = 1_024;
/// Follows the name of a field whose data is set aside.
const ASIDE: char = '~';

/// Deserializes a value as the running type.
type Read<'a> = &'a dyn Fn(&[u8]) -> Result<(), String>;

/// The entries of a map, while it is rewritten.
type Entries<'a> = Vec<(Cow<'a, [u8]>, Cow<'a, [u8]>)>;

/// Stands for the structs of one type, which all get the same treatment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    keys: u64,
    /// A type may contain itself. Hiding the keys that lead to both levels would change the error too.
    depth: usize,
}

/// One struct of a shape.
struct Struct<'a> {
    shape: Shape,
    entries: Vec<Entry<'a>>,
}

impl Struct<'_> {
    fn has(&self, key: &[u8]) -> bool {
        self.entries.iter().any(|entry| entry.key == key)
    }
}

/// Two keys that are names of one field in the structs of these shapes.
struct Pair {
    shapes: Vec<Shape>,
    keys: [Vec<u8>; 2],
}

/// Returns a value that the type reads, if two names of one field were the only cause of this error.
pub(super) fn merge(format: Format, value: &[u8], error: &str, read: Read<'_>) -> Option<Bytes> {
    store_only!();
    duplicate_in(error)?;
    // An error in JSON has a column, which must not change because white space goes.
    let mut value = rewritten(format, value, &|_, _| {});
    let readings = Cell::new(0);
    while let Err(error) = read(&value) {
        let pair = Search { format, value: &value, error: &error, read, readings: &readings }.find_pair()?;
        value = rewritten(format, &value, &|shape, entries| {
            if pair.shapes.contains(&shape) {
                merge_entries(format, entries, &pair);
            }
        });
    }
    Some(value)
}

/// Returns the field that an error calls a duplicate. The formats offer this cause only as serde's text. That text merely guides a search,
/// whose result the type has to read.
fn duplicate_in(error: &str) -> Option<&str> {
    let (_, rest) = error.rsplit_once("duplicate field `")?;
    rest.split('`').next()
}

/// The search for the two keys that cause one error.
struct Search<'a> {
    format: Format,
    value: &'a [u8],
    error: &'a str,
    read: Read<'a>,
    readings: &'a Cell<usize>,
}

impl Search<'_> {
    fn find_pair(&self) -> Option<Pair> {
        let field = self.format.key(duplicate_in(self.error)?);
        let mut structs = Vec::new();
        add_structs(self.format, body(self.value), 0, &mut OrdSet::new(), &mut structs);
        // Otherwise both keys are aliases, and may be in any struct.
        if structs.iter().any(|one| one.has(&field)) {
            structs.retain(|one| one.has(&field));
        }
        self.find_in_all(&structs, &field).or_else(|| structs.iter().find_map(|one| self.find_in(one)))
    }

    /// Looks for one former name of the field in all its structs, whose shapes differ if they skip empty fields.
    fn find_in_all(&self, structs: &[Struct<'_>], field: &[u8]) -> Option<Pair> {
        let ends_error = |shapes: &[Shape], key: &[u8]| match self.read_without(shapes, key) {
            Some(Ok(())) => true,
            Some(Err(next)) => duplicate_in(&next).is_some_and(|name| self.format.key(name) != field),
            None => false,
        };
        for key in self.siblings(structs, field).iter().copied() {
            let with_both = structs.iter().filter(|one| one.has(field) && one.has(key));
            let mut shapes = Vec::from_iter(with_both.map(|one| one.shape));
            if !ends_error(&shapes, key) {
                continue;
            }
            // Another type may have two fields with these names.
            for shape in shapes.clone() {
                let others = Vec::from_iter(shapes.iter().copied().filter(|other| *other != shape));
                if !others.is_empty() && ends_error(&others, key) {
                    shapes = others;
                }
            }
            let is_complete = self.readings.get() <= READINGS_MAX;
            return is_complete.then(|| Pair { shapes, keys: [field.to_vec(), key.to_vec()] });
        }
        None
    }

    /// Returns the other keys of the structs with this field. A key that leads to the field is left out, because hiding that key would
    /// end the error too.
    fn siblings<'s>(&self, structs: &[Struct<'s>], field: &[u8]) -> OrdSet<&'s [u8]> {
        let mut siblings = OrdSet::new();
        for one in structs.iter().filter(|one| one.has(field)) {
            siblings.extend(one.entries.iter().map(|entry| entry.key).filter(|key| *key != field));
        }
        self.format.visit_entries(body(self.value), 0, 0, &mut |_, entry| {
            if siblings.contains(entry.key) && self.has_inside(entry.value, field) {
                siblings.remove(entry.key);
            }
        });
        siblings
    }

    fn has_inside(&self, value: &[u8], key: &[u8]) -> bool {
        let mut is_found = false;
        self.format.visit_entries(value, 0, 0, &mut |_, entry| is_found |= entry.key == key);
        is_found
    }

    /// Looks for the two keys in the structs of one shape. That needs an error which changes with its place in the value.
    fn find_in(&self, one: &Struct<'_>) -> Option<Pair> {
        let changes_error = |key: &&[u8]| match self.read_without(&[one.shape], key) {
            Some(Ok(())) => true,
            Some(Err(next)) => next != self.error && duplicate_in(&next).is_some(),
            None => false,
        };
        // A single key is the way to a struct further inside. No save of haulout has written one key twice.
        match Vec::from_iter(one.entries.iter().map(|entry| entry.key).filter(changes_error))[..] {
            [first, second] if first != second => {
                Some(Pair { shapes: vec![one.shape], keys: [first.to_vec(), second.to_vec()] })
            }
            _ => None,
        }
    }

    /// Reads the value while a key is hidden in the structs of these shapes. Returns `None` if the search has taken too long.
    fn read_without(&self, shapes: &[Shape], key: &[u8]) -> Option<Result<(), String>> {
        self.readings.update(|readings| readings + 1);
        if self.readings.get() > READINGS_MAX {
            return None;
        }
        // In JSON this key is as long as the real key with its quotes, so the column of an error stays the same.
        let hidden = self.format.key(&"?".repeat(key.len().saturating_sub(2)));
        let without_key = rewritten(self.format, self.value, &|shape, entries| {
            if shapes.contains(&shape)
                && let Some(entry) = entries.iter_mut().find(|(other, _)| **other == *key)
            {
                entry.0 = hidden.clone().into();
            }
        });
        Some((self.read)(&without_key))
    }
}

/// Leaves one of the two names in a struct.
fn merge_entries(format: Format, entries: &mut Entries<'_>, pair: &Pair) {
    let position = |key: &[u8]| entries.iter().position(|(other, _)| **other == *key);
    let (Some(one), Some(other)) = (position(&pair.keys[0]), position(&pair.keys[1])) else { return };
    let written = one.min(other);
    let kept = one.max(other);
    if !format.is_data(&entries[kept].1) {
        entries.remove(kept);
    } else if format.is_zero(&entries[written].1) || entries[written].1 == entries[kept].1 {
        entries.remove(written);
    } else {
        let mut name = format.name(&entries[written].0);
        while position(&format.key(&name)).is_some() {
            name.push(ASIDE);
        }
        entries[written].0 = format.key(&name).into();
    }
}

/// Adds one struct of each shape in a value.
fn add_structs<'a>(
    format: Format,
    value: &'a [u8],
    depth: usize,
    seen: &mut OrdSet<Shape>,
    structs: &mut Vec<Struct<'a>>,
) {
    let parts = match format.split(value, depth) {
        Parts::Map(entries) => {
            let values = entries.iter().map(|entry| entry.value).collect();
            let shape = Shape { keys: hash_of_keys(&entries), depth };
            if entries.len() > 1 && seen.insert(shape) {
                structs.push(Struct { shape, entries });
            }
            values
        }
        Parts::List(items) => items,
        Parts::Leaf => Vec::new(),
    };
    for part in parts {
        add_structs(format, part, depth + 1, seen, structs);
    }
}

/// Returns a whole value after an edit of each of its maps.
fn rewritten(format: Format, value: &[u8], edit: &dyn Fn(Shape, &mut Entries<'_>)) -> Bytes {
    whole(&rewritten_part(format, body(value), 0, edit), &[value])
}

fn rewritten_part<'a>(
    format: Format,
    value: &'a [u8],
    depth: usize,
    edit: &dyn Fn(Shape, &mut Entries<'_>),
) -> Cow<'a, [u8]> {
    let rewrite = |part| rewritten_part(format, part, depth + 1, edit);
    match format.split(value, depth) {
        Parts::Map(entries) => {
            let mut edited = Entries::from_iter(entries.iter().map(|entry| (entry.key.into(), rewrite(entry.value))));
            edit(Shape { keys: hash_of_keys(&entries), depth }, &mut edited);
            let borrowed = edited.iter().map(|(key, value)| (&**key, Cow::Borrowed(&**value)));
            format.join_map(&Vec::from_iter(borrowed)).into()
        }
        Parts::List(items) => format.join_list(&Vec::from_iter(items.into_iter().map(rewrite))).into(),
        Parts::Leaf => value.into(),
    }
}
