//! Collects the hashes of a value: one for the whole, and one for each field.
//!
//! A field has one hash for all items of the lists and maps around it, so the number of fields depends on the type and not on the size of
//! the value. These hashes are stored, so they never change.

use serde::Serialize;
use twox_hash::XxHash3_64;

use super::serializer::ValueHasher;
use crate::proto::base::ordered::{OrdMap, OrdSet};

/// Added to the path of a field that the sender has left out, so that its default is not compared with a value that was sent.
const DEFAULTED: u64 = 1;

/// Combines two hashes. The order of the two matters. The last three lines are the finalizer of SplitMix64.
pub(super) fn mix(first: u64, second: u64) -> u64 {
    let mut hash = first.wrapping_mul(0xff51_afd7_ed55_8ccd).rotate_left(29) ^ second;
    hash = hash.wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ hash >> 31
}

pub(super) fn hash_text(text: &str) -> u64 {
    XxHash3_64::oneshot(text.as_bytes())
}

/// Where a part of a value is.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    /// The index of its field in [`Hashed::fields`].
    field: usize,
    /// The hash of its indexes in lists and its keys in maps.
    position: u64,
}

impl Place {
    /// Returns the place of the item with this index or key.
    pub(super) fn item(self, index: u64) -> Place {
        Place { position: mix(self.position, index), ..self }
    }
}

/// The values at one path.
#[derive(Default)]
struct Field {
    /// The hash of the names that lead to it.
    path: u64,
    /// The index of the field that contains it.
    parent: usize,
    /// Its name, if it is a field of a struct.
    name: Option<String>,
    /// The sum of the hashes of its values, each with its position.
    hash: u64,
}

/// The hashes of a value.
pub(super) struct Hashed {
    pub(super) whole: u64,
    /// The names of its fields and variants.
    pub(super) names: OrdSet<String>,
    /// The first is the value itself.
    fields: Vec<Field>,
}

impl Hashed {
    /// Returns the hash of each field by its path, both shortened for the store.
    pub(super) fn fields(&self) -> OrdMap<u32, u32> {
        self.fields.iter().map(|field| (field.path as u32, field.hash as u32)).collect()
    }

    /// Returns the hash of all paths.
    pub(super) fn layout(&self) -> u64 {
        self.fields.iter().fold(0, |sum, field| sum.wrapping_add(field.path))
    }

    /// Returns the hash of the names of the outermost struct's fields.
    pub(super) fn outer_names(&self) -> u64 {
        let outer = self.fields.iter().filter(|field| field.parent == 0 && field.name.is_some());
        outer.fold(0, |sum, field| sum.wrapping_add(field.path))
    }

    /// Returns the names of the fields that `known` lacks, in the structs that it has.
    pub(super) fn names_added_to(&self, known: &OrdMap<u32, u32>) -> impl Iterator<Item = &str> {
        let is_known = |field: &Field| known.contains_key(&(field.path as u32));
        let added = self.fields.iter().filter(move |field| !is_known(field) && is_known(&self.fields[field.parent]));
        added.filter_map(|field| field.name.as_deref())
    }
}

/// Hashes one value. By default, values count as equal across the changes of a type that serde can read, such as `u32` to `f64`.
pub(crate) struct Hasher<'a> {
    /// Whether the kind of a number counts, and the order of every map that is not a `HashMap`.
    pub(super) is_exact: bool,
    /// The last name that was serialized as a string.
    pub(super) last_name: String,
    /// The hashes of the strings in the bytes that the value was read from.
    sent: Option<&'a OrdSet<u64>>,
    aliases: &'a [(String, String)],
    /// The index of each field, by its path.
    indexes: OrdMap<u64, usize>,
    hashed: Hashed,
}

impl Default for Hasher<'_> {
    fn default() -> Self {
        let hashed = Hashed { whole: 0, names: OrdSet::new(), fields: vec![Field::default()] };
        Hasher { is_exact: false, last_name: String::new(), sent: None, aliases: &[], indexes: OrdMap::new(), hashed }
    }
}

impl<'a> Hasher<'a> {
    #[cfg(feature = "json")]
    pub(super) fn exact() -> Self {
        Hasher { is_exact: true, ..Hasher::default() }
    }

    /// Returns the hasher for the request with this name.
    pub(super) fn of_request(name: &str, sent: &'a OrdSet<u64>, aliases: &'a [(String, String)]) -> Self {
        let mut hasher = Hasher { sent: Some(sent), aliases, ..Hasher::default() };
        hasher.hashed.whole = hasher.add_leaf(Place::default(), hash_text(name));
        hasher
    }

    pub(super) fn add<T: Serialize>(&mut self, value: &T) -> Result<(), String> {
        let hash = value.serialize(ValueHasher::new(self, Place::default())).map_err(|error| error.to_string())?;
        self.hashed.whole = mix(self.hashed.whole, hash);
        Ok(())
    }

    pub(super) fn finish(self) -> Hashed {
        self.hashed
    }

    /// Adds a hash to the field of a place, and returns it.
    pub(super) fn add_leaf(&mut self, place: Place, hash: u64) -> u64 {
        let field = &mut self.hashed.fields[place.field];
        field.hash = field.hash.wrapping_add(mix(place.position, hash));
        hash
    }

    /// Returns the place of a part that has a hash of its own. `step` tells it from the other parts of the same value.
    pub(super) fn enter(&mut self, place: Place, step: u64) -> Place {
        let fields = &mut self.hashed.fields;
        let path = mix(fields[place.field].path, step);
        let index = self.indexes.entry(path).or_insert(fields.len());
        if *index == fields.len() {
            fields.push(Field { path, parent: place.field, ..Field::default() });
        }
        Place { field: *index, ..place }
    }

    /// Returns the hash of a struct's field name, and the place of that field. `is_skipped` says that the type leaves it out.
    pub(super) fn enter_field(&mut self, place: Place, name: &str, is_skipped: bool) -> (u64, Place) {
        let hash = self.add_name(name);
        let is_sent = self.sent.is_none_or(|sent| sent.contains(&hash) || sent.contains(&hash_text(name)));
        let step = if is_sent || is_skipped { hash } else { mix(hash, DEFAULTED) };
        let inner = self.enter(place, step);
        let name = self.alias_of(name);
        self.hashed.fields[inner.field].name.get_or_insert_with(|| name.to_owned());
        (hash, inner)
    }

    /// Adds the name of a variant. Returns its hash, and the place of its content.
    pub(super) fn enter_variant(&mut self, place: Place, name: &str) -> (u64, Place) {
        let hash = self.add_name(name);
        self.add_leaf(place, hash);
        (hash, self.enter(place, hash))
    }

    /// Notes the name of a field or a variant, and returns its hash.
    pub(super) fn add_name(&mut self, name: &str) -> u64 {
        let name = self.alias_of(name);
        if !self.hashed.names.contains(name) {
            self.hashed.names.insert(name.to_owned());
        }
        hash_text(name)
    }

    fn alias_of<'n>(&self, name: &'n str) -> &'n str
    where
        'a: 'n,
    {
        let alias = self.aliases.iter().find(|(new, _)| new == name);
        alias.map_or(name, |(_, old)| old)
    }
}
