//! Decodes postcard that was written before fields were appended to its type. Postcard has no field names, so missing fields show only as
//! an early end of the bytes.

use std::cell::Cell;

use postcard::Deserializer as Postcard;
use postcard::de_flavors::Slice;
use serde::Deserialize;
use serde::de::value::U32Deserializer;
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, SeqAccess, VariantAccess, Visitor};

use super::plain::{Error, describe};
use crate::runtime::codec::budget;
use crate::runtime::codec::guard::guard;

/// Decodes a value whose last fields may be missing, if they have `#[serde(default)]`. Fails unless all bytes are consumed. Sets
/// `has_failed` if any part has failed, because the type may hide that error.
pub(super) fn read<'de, T: Deserialize<'de>>(
    bytes: &'de [u8],
    is_deep: bool,
    has_failed: &Cell<bool>,
) -> Result<T, String> {
    budget::read(is_deep, |budget| {
        let mut input = Input { bytes, has_failed: false };
        let value = T::deserialize(guard(Tail(&mut input), budget)).map_err(|error| describe(&error))?;
        has_failed.set(input.has_failed);
        if input.bytes.is_empty() { Ok(value) } else { Err(format!("{} bytes too many", input.bytes.len())) }
    })
}

struct Input<'de> {
    bytes: &'de [u8],
    has_failed: bool,
}

/// The remaining bytes, for a value in tail position: the root, or the last field of such a value. Anywhere else, the bytes of the next
/// field would be mistaken for a missing field.
struct Tail<'a, 'de>(&'a mut Input<'de>);

impl<'de> Tail<'_, 'de> {
    /// Decodes a value that must be complete.
    fn whole<T>(self, read: impl FnOnce(&mut Postcard<'de, Slice<'de>>) -> Result<T, Error>) -> Result<T, Error> {
        let mut postcard = Postcard::from_bytes(self.0.bytes);
        let value = read(&mut postcard);
        self.0.has_failed |= value.is_err();
        let value = value?;
        self.0.bytes = postcard.finalize()?;
        Ok(value)
    }

    fn fields<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_seq(Fields { input: self.0, left: count });
        self.0.has_failed |= value.is_err();
        value
    }
}

/// The fields of a struct or variant, up to the end of the bytes.
struct Fields<'a, 'de> {
    input: &'a mut Input<'de>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.left == 0 || self.input.bytes.is_empty() {
            return Ok(None);
        }
        self.left -= 1;
        let tail = Tail(self.input);
        if self.left == 0 {
            seed.deserialize(tail).map(Some)
        } else {
            tail.whole(|all| seed.deserialize(all)).map(Some)
        }
    }
}

impl<'de> EnumAccess<'de> for Tail<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        let index = Tail(&mut *self.0).whole(|all| u32::deserialize(all))?;
        let index: U32Deserializer<Error> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Tail<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.fields(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.fields(fields.len(), visitor)
    }
}

macro_rules! whole {
    ($($method:ident),*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.whole(|all| all.$method(visitor))
        })*
    };
}

impl<'de> Deserializer<'de> for Tail<'_, 'de> {
    type Error = Error;

    whole!(deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128);
    whole!(deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128);
    whole!(deserialize_bool, deserialize_f32, deserialize_f64, deserialize_unit);
    whole!(deserialize_char, deserialize_str, deserialize_string, deserialize_bytes, deserialize_byte_buf);
    whole!(deserialize_option, deserialize_seq, deserialize_map);
    whole!(deserialize_any, deserialize_identifier, deserialize_ignored_any);

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    /// A tuple never grows: it has no fields that could have a default.
    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.whole(|all| all.deserialize_tuple(len, visitor))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &str, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.fields(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, fields: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.fields(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}
