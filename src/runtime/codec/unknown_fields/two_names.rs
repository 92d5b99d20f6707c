//! Makes a value readable that has one field under two names.
//!
//! A release renames a field, and gives it an `alias`. After a rollback, the older release keeps the new name as an unknown field, and
//! writes the old name beside it. The newer release reads both names as one field, and serde refuses that.
//!
//! serde does not say which two keys they are. So each key of a struct is hidden in turn: only hiding one of those two changes the error.
//! The later of the two is the kept field, which holds what the newer release has saved. That value is read. The older release has not
//! seen it, and has usually written a default. If it has written data, that stays in the value under another name.

use std::borrow::Cow;

use bytes::Bytes;

use super::parts::{Entry, Format, Parts, body, hash_of_keys, whole};
use crate::base::ordered::OrdSet;
use crate::base::sort::sort_by;
use crate::base::store_gate::store_only;

/// The most readings of one value. Its keys may be those of a large map.
const READINGS_MAX: usize = 4_096;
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

/// Two keys of a struct that are names of one field.
struct Pair<'a> {
    shape: Shape,
    written: &'a [u8],
    kept: &'a [u8],
}

/// Returns a value that the type reads, if two names of one field were the only cause of this error.
pub(super) fn merge(format: Format, value: &[u8], error: &str, read: Read<'_>) -> Option<Bytes> {
    store_only!();
    if !is_duplicate(error) {
        return None;
    }
    // An error in JSON has a column, which must not change because white space goes.
    let mut value = rewritten(format, value, &|_, _| {});
    let mut search = Search { format, read, readings: 0 };
    while let Err(error) = read(&value) {
        let pair = search.find_pair(&value, &error)?;
        value = rewritten(format, &value, &|shape, entries| {
            if shape == pair.shape {
                merge_entries(format, entries, &pair);
            }
        });
    }
    Some(value)
}

/// The formats offer this cause only as serde's text. It merely starts a search, whose result the type has to read.
fn is_duplicate(error: &str) -> bool {
    error.contains("duplicate field")
}

struct Search<'a> {
    format: Format,
    read: Read<'a>,
    readings: usize,
}

impl Search<'_> {
    /// Returns the two keys that cause this error.
    fn find_pair<'v>(&mut self, value: &'v [u8], error: &str) -> Option<Pair<'v>> {
        if !is_duplicate(error) {
            return None;
        }
        let mut structs = Vec::new();
        add_structs(self.format, body(value), 0, &mut OrdSet::new(), &mut structs);
        // The largest are usually maps, which have no fields.
        sort_by(&mut structs, |(_, a), (_, b)| a.len().cmp(&b.len()));
        for (shape, entries) in structs {
            self.readings += entries.len();
            if self.readings > READINGS_MAX {
                return None;
            }
            let causes = entries.iter().filter(|entry| self.is_cause(value, error, shape, entry.key));
            // A single key is the way to a struct further inside. No save of haulout has written one key twice.
            if let [written, kept] = Vec::from_iter(causes)[..]
                && written.key != kept.key
            {
                return Some(Pair { shape, written: written.key, kept: kept.key });
            }
        }
        None
    }

    /// Whether the type gets past the error if it does not see this key.
    fn is_cause(&self, value: &[u8], error: &str, shape: Shape, key: &[u8]) -> bool {
        // In JSON this key is as long as the real key with its quotes, so the column of an error stays the same.
        let hidden = self.format.key(&"?".repeat(key.len().saturating_sub(2)));
        let without_key = rewritten(self.format, value, &|other, entries| {
            if other == shape
                && let Some(entry) = entries.iter_mut().find(|(other, _)| **other == *key)
            {
                entry.0 = hidden.clone().into();
            }
        });
        match (self.read)(&without_key) {
            Ok(()) => true,
            Err(next) => next != error && is_duplicate(&next),
        }
    }
}

/// Leaves one of the two names in a struct.
fn merge_entries(format: Format, entries: &mut Entries<'_>, pair: &Pair<'_>) {
    let position = |key: &[u8]| entries.iter().position(|(other, _)| **other == *key);
    let (Some(one), Some(other)) = (position(pair.written), position(pair.kept)) else { return };
    // Another struct of this type may have the two in the other order.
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
    structs: &mut Vec<(Shape, Vec<Entry<'a>>)>,
) {
    let parts = match format.split(value, depth) {
        Parts::Map(entries) => {
            let values = entries.iter().map(|entry| entry.value).collect();
            let shape = Shape { keys: hash_of_keys(&entries), depth };
            if entries.len() > 1 && seen.insert(shape) {
                structs.push((shape, entries));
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
