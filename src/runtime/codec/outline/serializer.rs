//! The serializer that passes a value to a [`Hasher`]. Each part returns its own hash.
//!
//! Its generic methods only forward, because they are compiled again for each request of a user.

use std::any::type_name;

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

use super::hasher::{Hasher, Numbers, Place, Step, hash_text, mix};
use crate::base::json_forms::{NUMBER, PlainNumber};
use crate::runtime::codec::json_numbers;
use crate::runtime::codec::type_names;

// What a value is, so that values of different kinds have different hashes.
const NIL: u64 = 1;
const BOOL: u64 = 2;
const INTEGER: u64 = 3;
const FLOAT: u64 = 4;
const LIST: u64 = 5;
const MAP: u64 = 6;

/// Hashes one part of a value.
pub(super) struct ValueHasher<'h> {
    hasher: &'h mut Hasher,
    place: Place,
    /// How many `Some` are directly around it. They count only for a nil, so that `T` equals `Option<T>`.
    somes: u64,
    /// Whether it is a name, which is only kept in [`Hasher::last_name`].
    is_name: bool,
    /// The name of its type, or empty.
    type_name: &'static str,
}

impl<'h> ValueHasher<'h> {
    pub(super) fn new(hasher: &'h mut Hasher, place: Place) -> Self {
        ValueHasher { hasher, place, somes: 0, is_name: false, type_name: "" }
    }

    pub(super) fn hash<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        value.serialize(ValueHasher { type_name: type_name::<T>(), ..self })
    }

    fn number(self, number: PlainNumber) -> Result<u64, Error> {
        if self.hasher.numbers == Numbers::Private
            && type_names::holds_json_type(self.type_name)
            && let Some(text) = json_numbers::text_of(number)
        {
            return self.private_number(text);
        }
        match number {
            PlainNumber::Unsigned(value) => self.serialize_i128(value.into()),
            PlainNumber::Negative(value) => self.serialize_i128(value.into()),
            PlainNumber::Float(value) => self.float(value, false),
        }
    }

    fn private_number(self, text: String) -> Result<u64, Error> {
        let mut parts = self.parts(Shape::Struct);
        parts.add_field(NUMBER, &text)?;
        parts.finish()
    }

    /// Hashes the private number whose text is the last name, as a plain one if possible.
    fn converted_number(self) -> Result<u64, Error> {
        let text = std::mem::take(&mut self.hasher.last_name);
        match PlainNumber::parse(&text) {
            Some(number) => self.number(number),
            None => self.private_number(text),
        }
    }

    fn leaf(self, hash: u64) -> Result<u64, Error> {
        self.hasher.add_leaf(self.place, hash, false);
        Ok(hash)
    }

    fn float(self, mut value: f64, is_f32: bool) -> Result<u64, Error> {
        if !self.hasher.is_exact {
            let whole = value as i64;
            if whole as f64 == value {
                return self.serialize_i128(whole.into());
            }
            self.hasher.add_float(self.place, value, is_f32);
            // After a change from `f32` to `f64`, a caller sends 0.1 where the first request had 0.10000000149.
            let narrow = value as f32;
            if f64::from(narrow) == value {
                value = narrow.to_string().parse().unwrap_or(value);
            }
        }
        self.leaf(mix(FLOAT, value.to_bits()))
    }

    fn parts(self, shape: Shape) -> Parts<'h> {
        let ValueHasher { hasher, place, somes, .. } = self;
        let fields = match shape {
            Shape::List => hasher.enter(place, Step::ListItems),
            Shape::Set => hasher.enter(place, Step::SetItems),
            Shape::Map { .. } | Shape::Struct | Shape::Number => place,
        };
        Parts { hasher, place, shape, is_in_some: somes > 0, fields, variant: 0, count: 0, sum: 0, key: Key::None }
    }

    fn variant_parts(self, name: &str, shape: Shape) -> Parts<'h> {
        let (variant, place) = self.hasher.enter_variant(self.place, name, false);
        Parts { variant, ..ValueHasher::new(self.hasher, place).parts(shape) }
    }

    fn list(self, collection_type: &str) -> Parts<'h> {
        self.parts(if type_names::is_set(collection_type) { Shape::Set } else { Shape::List })
    }

    fn map(self, collection_type: &str) -> Parts<'h> {
        let is_ordered = self.hasher.is_exact && !type_names::is_like_hash_map(collection_type);
        self.parts(Shape::Map { is_ordered })
    }
}

macro_rules! integers {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Result<u64, Error> {
            self.serialize_i128(value.into())
        }
    )*};
}

impl<'h> Serializer for ValueHasher<'h> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts<'h>;
    type SerializeTuple = Parts<'h>;
    type SerializeTupleStruct = Parts<'h>;
    type SerializeTupleVariant = Parts<'h>;
    type SerializeMap = Parts<'h>;
    type SerializeStruct = Parts<'h>;
    type SerializeStructVariant = Parts<'h>;

    integers!(serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));
    integers!(serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));

    fn serialize_i64(self, value: i64) -> Result<u64, Error> {
        self.number(u64::try_from(value).map_or(PlainNumber::Negative(value), PlainNumber::Unsigned))
    }

    fn serialize_u64(self, value: u64) -> Result<u64, Error> {
        self.number(PlainNumber::Unsigned(value))
    }

    fn serialize_i128(self, value: i128) -> Result<u64, Error> {
        self.serialize_u128(value.cast_unsigned())
    }

    fn serialize_u128(self, value: u128) -> Result<u64, Error> {
        let high = mix(INTEGER, (value >> 64) as u64);
        self.leaf(mix(high, value as u64))
    }

    fn serialize_bool(self, value: bool) -> Result<u64, Error> {
        self.leaf(mix(BOOL, value.into()))
    }

    fn serialize_f32(self, value: f32) -> Result<u64, Error> {
        self.float(value.into(), true)
    }

    fn serialize_f64(self, value: f64) -> Result<u64, Error> {
        self.number(PlainNumber::Float(value))
    }

    fn serialize_char(self, value: char) -> Result<u64, Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<u64, Error> {
        if self.is_name {
            value.clone_into(&mut self.hasher.last_name);
            return Ok(0);
        }
        let hash = hash_text(value);
        self.hasher.add_leaf(self.place, hash, value.is_empty() && self.somes == 0);
        Ok(hash)
    }

    /// Bytes equal a `Vec<u8>`, because each of the two reads the other.
    fn serialize_bytes(self, value: &[u8]) -> Result<u64, Error> {
        self.collect_seq(value)
    }

    fn serialize_none(self) -> Result<u64, Error> {
        let hash = mix(NIL, self.somes);
        self.leaf(hash)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        ValueHasher { somes: self.somes + 1, ..self }.hash(value)
    }

    fn serialize_unit(self) -> Result<u64, Error> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &str) -> Result<u64, Error> {
        self.serialize_none()
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<u64, Error> {
        let (name, _) = self.hasher.enter_variant(self.place, variant, false);
        Ok(name)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<u64, Error> {
        self.hash(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<u64, Error> {
        let (name, place) = self.hasher.enter_variant(self.place, variant, false);
        let content = ValueHasher::new(self.hasher, place).hash(value)?;
        Ok(mix(name, content))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<u64, Error> {
        let mut parts = self.list(type_name::<I>());
        for item in items {
            parts.add_item(&item)?;
        }
        parts.finish()
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'h>, Error> {
        Ok(self.parts(Shape::List))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'h>, Error> {
        Ok(self.parts(Shape::List))
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Parts<'h>, Error> {
        Ok(self.parts(Shape::List))
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Parts<'h>, Error> {
        Ok(self.variant_parts(variant, Shape::List))
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Result<u64, Error> {
        let mut parts = self.map(type_name::<I>());
        for (key, value) in entries {
            ser::SerializeMap::serialize_entry(&mut parts, &key, &value)?;
        }
        parts.finish()
    }

    /// A struct with `flatten` is a map without a length.
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'h>, Error> {
        Ok(if len.is_none() { self.parts(Shape::Struct) } else { self.map("") })
    }

    fn serialize_struct(self, name: &str, _: usize) -> Result<Parts<'h>, Error> {
        let is_converted = self.hasher.numbers == Numbers::Plain && name == NUMBER;
        Ok(self.parts(if is_converted { Shape::Number } else { Shape::Struct }))
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Parts<'h>, Error> {
        Ok(self.variant_parts(variant, Shape::Struct))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    List,
    Set,
    Map {
        is_ordered: bool,
    },
    Struct,
    /// A private number that is hashed as a plain one.
    Number,
}

/// The key whose value comes next.
enum Key {
    None,
    Field(String),
    Entry(u64),
}

/// Hashes the items of a list or a set, the entries of a map, or the fields of a struct.
pub(super) struct Parts<'h> {
    hasher: &'h mut Hasher,
    place: Place,
    shape: Shape,
    is_in_some: bool,
    /// The place that contains its items or fields. After a tag, it is that of the variant.
    fields: Place,
    /// The hash of the variant whose content it is, or 0.
    variant: u64,
    /// The number of its items or entries.
    count: u64,
    /// The sum of the hashes of its parts, each with its index, key or name.
    sum: u64,
    key: Key,
}

impl Parts<'_> {
    fn add(&mut self, step: u64, hash: u64) {
        self.sum = self.sum.wrapping_add(mix(step, hash));
    }

    /// Counts an item, and returns its index from 1, or 0 if the order does not matter.
    fn next_index(&mut self) -> u64 {
        self.count += 1;
        let is_ordered = match self.shape {
            Shape::List => true,
            Shape::Set | Shape::Number => false,
            Shape::Map { is_ordered } => is_ordered,
            Shape::Struct => self.hasher.is_exact,
        };
        if is_ordered { self.count } else { 0 }
    }

    fn begin_item(&mut self) -> (u64, Place) {
        let index = self.next_index();
        (index, self.fields.item(index))
    }

    fn add_item<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), Error> {
        let (index, place) = self.begin_item();
        let hash = ValueHasher::new(self.hasher, place).hash(item)?;
        self.add(index, hash);
        Ok(())
    }

    fn name_hasher(&mut self) -> ValueHasher<'_> {
        ValueHasher { is_name: true, ..ValueHasher::new(self.hasher, self.place) }
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        if name == NUMBER && self.shape == Shape::Number {
            return value.serialize(self.name_hasher()).map(drop);
        }
        if type_names::is_str(type_name::<T>()) {
            value.serialize(self.name_hasher())?;
            self.add_tag(name);
            return Ok(());
        }
        let (name, place) = self.hasher.enter_field(self.fields, name);
        let hash = ValueHasher::new(self.hasher, place).hash(value)?;
        self.add(name, hash);
        Ok(())
    }

    /// Adds the last name as the value of the field `tag`, which names the variant of an enum. The fields that follow are its own.
    fn add_tag(&mut self, tag: &str) {
        let name = std::mem::take(&mut self.hasher.last_name);
        let (variant, fields) = self.hasher.enter_variant(self.fields, &name, true);
        self.hasher.add_tag(fields, tag);
        self.fields = fields;
        self.add(0, variant);
    }

    /// A field that is skipped equals a `None`, so `skip_serializing_if` can be added to an `Option`.
    fn add_skipped(&mut self, name: &str) {
        let (name, place) = self.hasher.enter_field(self.fields, name);
        let hash = mix(NIL, 0);
        self.hasher.add_skipped(place, hash);
        self.add(name, hash);
    }

    fn finish(self) -> Result<u64, Error> {
        let Parts { hasher, place, shape, count, .. } = self;
        if shape == Shape::Number {
            return ValueHasher::new(hasher, place).converted_number();
        }
        let head = if matches!(shape, Shape::List | Shape::Set) { mix(LIST, count) } else { MAP };
        hasher.add_leaf(place, head, count == 0 && shape != Shape::Struct && !self.is_in_some);
        // Without this, an empty map would have no field that differs from those of a full one.
        if matches!(shape, Shape::Map { .. }) || shape == Shape::Struct && count > 0 {
            let keys = hasher.enter(place, Step::MapKeys);
            hasher.add_leaf(keys, count, false);
        }
        Ok(mix(mix(self.variant, head), self.sum))
    }
}

macro_rules! lists {
    ($($trait:ident::$method:ident),*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = u64;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), Error> {
                self.add_item(item)
            }

            fn end(self) -> Result<u64, Error> {
                self.finish()
            }
        }
    )*};
}

lists!(SerializeSeq::serialize_element, SerializeTuple::serialize_element);
lists!(SerializeTupleStruct::serialize_field, SerializeTupleVariant::serialize_field);

macro_rules! structs {
    ($($trait:ident),*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = u64;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
                self.add_field(name, value)
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
                self.add_skipped(name);
                Ok(())
            }

            fn end(self) -> Result<u64, Error> {
                self.finish()
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Parts<'_> {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        if self.shape == Shape::Struct && type_names::is_str(type_name::<T>()) {
            key.serialize(self.name_hasher())?;
            self.key = Key::Field(std::mem::take(&mut self.hasher.last_name));
            return Ok(());
        }
        let index = self.next_index();
        let place = self.hasher.enter(self.place, Step::MapKeys).item(index);
        let hash = key.serialize(ValueHasher::new(self.hasher, place))?;
        self.key = Key::Entry(mix(index, hash));
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        match std::mem::replace(&mut self.key, Key::None) {
            Key::Field(name) => self.add_field(&name, value),
            Key::Entry(key) => {
                let place = self.hasher.enter(self.place, Step::MapValues).item(key);
                let hash = ValueHasher::new(self.hasher, place).hash(value)?;
                self.add(key, hash);
                Ok(())
            }
            Key::None => Err(ser::Error::custom("a map has a value without a key")),
        }
    }

    fn end(self) -> Result<u64, Error> {
        self.finish()
    }
}
