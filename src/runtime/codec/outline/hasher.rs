//! Collects the hashes of a value: one for the whole, and a tree with one for each field.
//!
//! A field has one hash for all items of the lists and maps around it, so the number of fields depends on the type and not on the size of
//! the value. These hashes are stored, so they never change.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::serializer::ValueHasher;
use crate::base::ordered::{OrdMap, OrdSet};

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

/// What leads to a field from the one that contains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    /// It is the request itself, whose name has this hash.
    Request(u32),
    /// It is a field of a struct.
    Name(String),
    /// It is the content of the variant whose name has this hash. The name is not stored, because it is a part of the request's value.
    Variant(u32),
    ListItems,
    SetItems,
    MapKeys,
    MapValues,
}

/// The values at one path.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Field {
    /// The index of the field that contains it, which is lower than its own.
    pub(super) parent: usize,
    pub(super) step: Step,
    /// The sum of the hashes of its values, each with its position. It does not cover the fields that it contains.
    pub(super) hash: u32,
    /// Whether the sender has left it out, so that it has its default.
    pub(super) is_defaulted: bool,
    /// Whether `skip_serializing_if` has left out any of its values.
    pub(super) has_skips: bool,
    /// Whether each of its values is skipped, or is an empty string, list or map.
    pub(super) is_empty: bool,
    /// The hash of the steps that lead to it.
    #[serde(skip)]
    pub(super) path: u64,
    #[serde(skip)]
    pub(super) variant: Option<Variant>,
    /// It is stored after all fields. An outline that 0.1.5 has stored ends before it.
    #[serde(skip)]
    pub(super) detail: Detail,
}

/// What the hash of a field does not show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Detail {
    /// Like the field's hash, for all bits of its fractional numbers. That hash takes a number that an `f32` can hold for the shortest
    /// decimal which gives the same `f32`.
    pub(super) floats: u32,
    /// Whether any of those numbers was sent or read as an `f32`.
    pub(super) has_f32: bool,
    /// For a variant that a field of a struct names, the name of that field. A string that is serialized by hand looks the same.
    pub(super) tag: Option<String>,
}

#[derive(Clone)]
pub(super) struct Variant {
    pub(super) name: String,
    /// Whether its name is the value of a tag, beside its fields.
    pub(super) is_tagged: bool,
}

impl Field {
    fn new(parent: usize, step: Step, path: u64) -> Field {
        let detail = Detail::default();
        Field {
            parent,
            step,
            hash: 0,
            is_defaulted: false,
            has_skips: false,
            is_empty: true,
            path,
            variant: None,
            detail,
        }
    }

    pub(super) fn name(&self) -> Option<&str> {
        if let Step::Name(name) = &self.step { Some(name) } else { None }
    }
}

/// Returns the indexes of the fields that each field contains.
pub(super) fn children_of(fields: &[Field]) -> Vec<Vec<usize>> {
    let mut children = vec![Vec::new(); fields.len()];
    for (index, field) in fields.iter().enumerate() {
        if field.parent < index {
            children[field.parent].push(index);
        }
    }
    children
}

/// The hashes of a value.
pub(super) struct Hashed {
    /// Unlike the hashes of the fields, this shows which values belong to the same item of a set.
    pub(super) whole: u64,
    /// The hash of the [details](Detail) of all values. Neither `whole` nor the hashes of the fields cover those.
    pub(super) details: u64,
    /// The first is the value itself.
    pub(super) fields: Vec<Field>,
}

impl Hashed {
    pub(super) fn field_at(&self, path: u64) -> Option<&Field> {
        self.fields.iter().find(|field| field.path == path)
    }

    /// Returns the hash of the names of the outermost struct's fields.
    pub(super) fn outer_names(&self) -> u64 {
        let outer = self.fields.iter().filter(|field| field.parent == 0).filter_map(Field::name);
        outer.fold(0, |sum, name| sum.wrapping_add(hash_text(name)))
    }
}

/// The [form](crate::base::json_forms) in which the numbers of serde_json are hashed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Numbers {
    /// The one that this build gives them.
    Own,
    /// That of a build without `arbitrary_precision`.
    Plain,
    /// That of a build with it.
    Private,
}

/// Hashes one value. By default, values count as equal across the changes of a type that serde can read, such as `u32` to `f64`.
pub(crate) struct Hasher {
    /// Whether the kind of a number counts, and the order of every map that is not a `HashMap`.
    pub(super) is_exact: bool,
    pub(super) numbers: Numbers,
    /// The last name that was serialized as a string.
    pub(super) last_name: String,
    /// The bits of the numbers that the request has as `f32`, each widened to an `f64`.
    pub(super) sent_as_f32: OrdSet<u64>,
    /// The index of each field, by its path.
    indexes: OrdMap<u64, usize>,
    hashed: Hashed,
}

impl Hasher {
    /// Returns the hasher for the request with this name.
    pub(super) fn new(request: &str) -> Self {
        let whole = hash_text(request);
        let fields = vec![Field::new(0, Step::Request(whole as u32), 0)];
        let hashed = Hashed { whole, details: 0, fields };
        Hasher {
            is_exact: false,
            numbers: Numbers::Own,
            last_name: String::new(),
            sent_as_f32: OrdSet::new(),
            indexes: OrdMap::new(),
            hashed,
        }
    }

    pub(super) fn exact() -> Self {
        Hasher { is_exact: true, ..Hasher::new("") }
    }

    pub(super) fn add<T: Serialize>(&mut self, value: &T) -> Result<(), String> {
        let hash = ValueHasher::new(self, Place::default()).hash(value).map_err(|error| error.to_string())?;
        self.hashed.whole = mix(self.hashed.whole, hash);
        Ok(())
    }

    pub(super) fn finish(self) -> Hashed {
        self.hashed
    }

    /// Adds the hash of a value to the field of a place.
    pub(super) fn add_leaf(&mut self, place: Place, hash: u64, is_empty: bool) {
        let field = &mut self.hashed.fields[place.field];
        field.hash = field.hash.wrapping_add(mix(place.position, hash) as u32);
        field.is_empty &= is_empty;
    }

    /// Adds all bits of a fractional number to the details of its field.
    pub(super) fn add_float(&mut self, place: Place, value: f64, is_f32: bool) {
        let hash = mix(place.position, value.to_bits());
        let detail = &mut self.hashed.fields[place.field].detail;
        detail.floats = detail.floats.wrapping_add(hash as u32);
        detail.has_f32 |= is_f32 || self.sent_as_f32.contains(&value.to_bits());
        self.add_detail(place, hash);
    }

    /// Notes which field has named the variant at this place.
    pub(super) fn add_tag(&mut self, variant: Place, tag: &str) {
        self.hashed.fields[variant.field].detail.tag.get_or_insert_with(|| tag.to_owned());
        self.add_detail(variant, mix(variant.position, hash_text(tag)));
    }

    fn add_detail(&mut self, place: Place, hash: u64) {
        let path = self.hashed.fields[place.field].path;
        self.hashed.details = self.hashed.details.wrapping_add(mix(path, hash));
    }

    /// Adds a value that the type leaves out, and which has this hash.
    pub(super) fn add_skipped(&mut self, place: Place, hash: u64) {
        self.add_leaf(place, hash, true);
        self.hashed.fields[place.field].has_skips = true;
    }

    /// Returns the place of the items, the keys or the values of a collection.
    pub(super) fn enter(&mut self, place: Place, step: Step) -> Place {
        let number = match step {
            Step::ListItems => 1,
            Step::SetItems => 2,
            Step::MapKeys => 3,
            _ => 4,
        };
        self.enter_with(place, number, || step)
    }

    /// Returns the hash of a struct's field name, and the place of that field.
    pub(super) fn enter_field(&mut self, place: Place, name: &str) -> (u64, Place) {
        let hash = hash_text(name);
        (hash, self.enter_with(place, hash, || Step::Name(name.to_owned())))
    }

    /// Adds a variant. Returns the hash of its name, and the place of its content.
    ///
    /// The name counts for the enum like a string, so that a string equals a variant without content. The variant's own field shows its
    /// positions without the name, so that it can be renamed.
    pub(super) fn enter_variant(&mut self, place: Place, name: &str, is_tagged: bool) -> (u64, Place) {
        let hash = hash_text(name);
        self.add_leaf(place, hash, false);
        let content = self.enter_with(place, !hash, || Step::Variant(hash as u32));
        self.add_leaf(content, 0, false);
        self.hashed.fields[content.field].variant.get_or_insert_with(|| Variant { name: name.to_owned(), is_tagged });
        (hash, content)
    }

    /// `number` tells a step from the others of the same field.
    fn enter_with(&mut self, place: Place, number: u64, step: impl FnOnce() -> Step) -> Place {
        let fields = &mut self.hashed.fields;
        let path = mix(fields[place.field].path, number);
        let index = *self.indexes.entry(path).or_insert(fields.len());
        if index == fields.len() {
            fields.push(Field::new(place.field, step(), path));
        }
        Place { field: index, ..place }
    }
}
