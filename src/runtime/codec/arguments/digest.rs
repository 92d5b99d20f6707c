//! Hashes the serialized form of a value, to compare values whose type has no `PartialEq`.

use std::any::type_name;
use std::fmt::Error;

use serde::Serialize;
use serde::ser::{
    SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple, SerializeTupleStruct,
    SerializeTupleVariant, Serializer,
};

use crate::base::hash::fmix64;
use crate::runtime::codec::type_names;

/// The digest of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digested {
    /// Equal for equal values. It ignores the order of maps and sequences, because two copies of a map or set may differ in that.
    hash: u64,
    /// Whether the value contains a map whose entries could have another order.
    pub(super) has_map: bool,
    /// Whether one of those is a `HashMap`, whose order differs from process to process.
    has_hash_map: bool,
    /// Whether the value contains a `HashSet` with several items, whose order differs in the same way.
    pub(super) has_hash_set: bool,
    /// If the names of fields and variants are hashed: how many more fields count.
    fields_left: Option<u64>,
    /// A hash of the order of the keys in all maps that may keep the order in which they are read; 0 if there is none.
    pub(super) order: u64,
}

impl Digested {
    /// Whether the order in which the value is serialized differs from process to process.
    pub(super) fn is_hashed(self) -> bool {
        self.has_hash_map || self.has_hash_set
    }

    /// Whether both values serialize and are equal, apart from the order of maps and sequences.
    pub(super) fn is_same(one: Option<Digested>, other: Option<Digested>) -> bool {
        match (one, other) {
            (Some(one), Some(other)) => one.hash == other.hash,
            _ => false,
        }
    }
}

/// Returns the digest of a value, or `None` if it does not serialize.
pub(super) fn digest<T: Serialize>(value: &T) -> Option<Digested> {
    let mut digest = Digested::new();
    value.serialize(&mut digest).ok()?;
    Some(digest)
}

/// Hashes a value with the names of its variants and of its first `fields_max` fields, and ignores the further fields. Returns the number
/// of hashed fields and the hash, which are a stored format.
pub(super) fn digest_with_names<T: Serialize>(value: &T, fields_max: u64) -> Option<(u64, u64)> {
    let mut digest = Digested { fields_left: Some(fields_max), ..Digested::new() };
    value.serialize(&mut digest).ok()?;
    Some((fields_max - digest.fields_left?, digest.hash))
}

/// Odd, so that multiplying by it loses nothing.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

impl Digested {
    fn new() -> Self {
        // A zero hash would ignore leading zeros.
        Digested { hash: FACTOR, has_map: false, has_hash_map: false, has_hash_set: false, fields_left: None, order: 0 }
    }

    /// One multiplication is enough here: two different values must only be unlikely to agree in all 64 bits.
    fn add(&mut self, word: u64) -> Result<(), Error> {
        self.hash = (self.hash.rotate_left(5) ^ word).wrapping_mul(FACTOR);
        Ok(())
    }

    fn add_bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.add(u64::from_le_bytes(*word))?;
        }
        let rest = rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        self.add(rest)?;
        self.add(bytes.len() as u64)
    }

    /// Begins a compound value whose order is significant.
    fn ordered(&mut self, parts: usize) -> Result<&mut Self, Error> {
        self.add(parts as u64)?;
        Ok(self)
    }

    /// Begins a struct. If names are hashed, their number does not count, because a later type may have more.
    fn fields(&mut self, len: usize) -> Result<&mut Self, Error> {
        self.ordered(if self.fields_left.is_some() { 0 } else { len })
    }

    fn add_variant(&mut self, index: u32, name: &str) -> Result<(), Error> {
        if self.fields_left.is_some() { self.add_bytes(name.as_bytes()) } else { self.add(index.into()) }
    }

    /// Begins a field, and returns whether its value counts.
    fn add_field(&mut self, name: &str) -> Result<bool, Error> {
        match &mut self.fields_left {
            None => return Ok(true),
            Some(0) => return Ok(false),
            Some(left) => *left -= 1,
        }
        self.add_bytes(name.as_bytes())?;
        Ok(true)
    }

    fn unordered(&mut self) -> Unordered<'_> {
        let item = Digested { fields_left: self.fields_left, ..Digested::new() };
        Unordered { digest: self, sum: 0, count: 0, item, keys: Some(FACTOR) }
    }
}

/// Elements or entries, whose hashes are summed.
pub(super) struct Unordered<'a> {
    digest: &'a mut Digested,
    sum: u64,
    count: u64,
    item: Digested,
    /// A hash of the keys in order, unless the map is known to choose its own order.
    keys: Option<u64>,
}

impl Unordered<'_> {
    fn end_item(&mut self) {
        // Mixed well, so that the items 1 and 4 do not collide with 2 and 3.
        self.sum = self.sum.wrapping_add(fmix64(self.item.hash));
        self.count += 1;
        self.item.hash = Digested::new().hash;
    }

    fn end_all(self) -> Result<(), Error> {
        self.digest.has_map |= self.item.has_map;
        self.digest.has_hash_map |= self.item.has_hash_map;
        self.digest.has_hash_set |= self.item.has_hash_set;
        self.digest.fields_left = self.item.fields_left;
        self.digest.order = self.digest.order.wrapping_add(self.item.order);
        self.digest.add(self.sum)?;
        self.digest.add(self.count)
    }
}

macro_rules! numbers {
    ($($method:ident: $number:ty),*) => {
        $(fn $method(self, value: $number) -> Result<(), Error> {
            self.add(value as u64)
        })*
    };
}

impl<'a> Serializer for &'a mut Digested {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Unordered<'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Unordered<'a>;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers!(
        serialize_bool: bool, serialize_char: char,
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64
    );

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        self.serialize_u128(value as u128)
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.add(value as u64)?;
        self.add((value >> 64) as u64)
    }

    /// Hashed by its bits, so that NaN equals itself.
    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.add(value.to_bits().into())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        self.add(value.to_bits())
    }

    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.add_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        self.add_bytes(value)
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.add(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.add(1)?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &str) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &str, index: u32, name: &str) -> Result<(), Error> {
        self.add_variant(index, name)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        name: &str,
        value: &T,
    ) -> Result<(), Error> {
        self.add_variant(index, name)?;
        value.serialize(self)
    }

    fn serialize_seq(self, _len: Option<usize>) -> Result<Unordered<'a>, Error> {
        Ok(self.unordered())
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        let mut sequence = self.unordered();
        for item in items {
            sequence.serialize_element(&item)?;
        }
        sequence.digest.has_hash_set |= sequence.count > 1 && type_names::is_hash_set(type_name::<I>());
        SerializeSeq::end(sequence)
    }

    fn serialize_tuple(self, len: usize) -> Result<Self, Error> {
        self.ordered(len)
    }

    fn serialize_tuple_struct(self, _: &str, len: usize) -> Result<Self, Error> {
        self.ordered(len)
    }

    fn serialize_tuple_variant(self, _: &str, index: u32, name: &str, len: usize) -> Result<Self, Error> {
        self.add_variant(index, name)?;
        self.ordered(len)
    }

    fn serialize_map(self, _len: Option<usize>) -> Result<Unordered<'a>, Error> {
        Ok(self.unordered())
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Result<(), Error> {
        // If a map type is not recognised, the only cost is that its order is stored needlessly.
        let is_hashed = type_names::is_hash_map(type_name::<I>());
        let mut map = self.unordered();
        if is_hashed || type_names::is_sorted_map(type_name::<I>()) {
            map.keys = None;
        }
        for (key, value) in entries {
            map.serialize_entry(&key, &value)?;
        }
        map.digest.has_hash_map |= is_hashed && map.count > 1;
        SerializeMap::end(map)
    }

    fn serialize_struct(self, _: &str, len: usize) -> Result<Self, Error> {
        self.fields(len)
    }

    fn serialize_struct_variant(self, _: &str, index: u32, name: &str, len: usize) -> Result<Self, Error> {
        self.add_variant(index, name)?;
        self.fields(len)
    }

    /// As in postcard: some types have a different human-readable form.
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl SerializeSeq for Unordered<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut self.item)?;
        self.end_item();
        Ok(())
    }

    fn end(self) -> Result<(), Error> {
        self.end_all()
    }
}

impl SerializeMap for Unordered<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut self.item)?;
        self.keys = self.keys.map(|keys| fmix64(keys ^ self.item.hash));
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut self.item)?;
        self.end_item();
        Ok(())
    }

    fn end(self) -> Result<(), Error> {
        if self.count > 1 {
            self.digest.has_map = true;
            self.digest.order = self.digest.order.wrapping_add(self.keys.unwrap_or(0));
        }
        self.end_all()
    }
}

/// Compound values whose parts have a fixed order.
macro_rules! ordered {
    ($($part:ident::$method:ident($($name:ident)?)),* $(,)?) => {
        $(impl $part for &mut Digested {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Error> {
                $(if !self.add_field($name)? {
                    return Ok(());
                })?
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

ordered!(
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
);
