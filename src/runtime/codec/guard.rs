//! Puts the deserializer of another crate under a [`Budget`].
//!
//! Postcard has no limit on nesting. serde_json and rmp-serde count some kinds of levels, but not the stack that a level takes.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use super::budget::{Budget, Level};
use crate::base::json_forms::RAW_VALUE;

/// A deserializer, or anything that passes between it and a type: a visitor, a seed, or the access to the parts of a value. Each wraps what
/// it passes on, so that the visitors of all levels are guarded.
pub(super) struct Guarded<'b, T> {
    inner: T,
    budget: &'b Budget,
}

#[inline]
pub(super) fn guard<T>(inner: T, budget: &Budget) -> Guarded<'_, T> {
    Guarded { inner, budget }
}

/// A type that asks for a scalar does not recurse, so its visitor needs no guard.
macro_rules! deserialize_scalars {
    ($($method:ident),*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method(visitor)
        }
    )*};
}

macro_rules! deserialize_levels {
    ($($method:ident($($name:ident: $type:ty),*)),*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method($($name,)* guard(visitor, self.budget))
        }
    )*};
}

type Names = &'static [&'static str];

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Guarded<'_, D> {
    type Error = D::Error;

    deserialize_scalars!(deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128);
    deserialize_scalars!(deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128);
    deserialize_scalars!(deserialize_bool, deserialize_f32, deserialize_f64, deserialize_char, deserialize_unit);
    deserialize_scalars!(deserialize_str, deserialize_string, deserialize_bytes, deserialize_byte_buf);
    deserialize_scalars!(deserialize_identifier);

    deserialize_levels!(
        deserialize_any(),
        deserialize_ignored_any(),
        deserialize_option(),
        deserialize_seq(),
        deserialize_map(),
        deserialize_tuple(len: usize),
        deserialize_unit_struct(name: &'static str),
        deserialize_tuple_struct(name: &'static str, len: usize),
        deserialize_struct(name: &'static str, fields: Names),
        deserialize_enum(name: &'static str, variants: Names)
    );

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, D::Error> {
        // A `RawValue` asks for a newtype, but accepts only the map that it has written. No binary format knows that.
        if name == RAW_VALUE && !self.inner.is_human_readable() {
            return self.deserialize_any(visitor);
        }
        self.inner.deserialize_newtype_struct(name, guard(visitor, self.budget))
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

macro_rules! visit_scalars {
    ($($method:ident($($value:ident: $type:ty)?)),*) => {$(
        #[inline]
        fn $method<E: de::Error>(self $(, $value: $type)?) -> Result<V::Value, E> {
            self.inner.$method($($value)?)
        }
    )*};
}

macro_rules! visit_levels {
    ($($method:ident($content:ident) is $level:ident),*) => {$(
        #[inline]
        fn $method<C: $content<'de>>(self, content: C) -> Result<V::Value, C::Error> {
            let budget = self.budget;
            let outer = budget.enter(Level::$level)?;
            let value = self.inner.$method(guard(content, budget));
            budget.leave(outer);
            value
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Guarded<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    visit_scalars!(visit_i8(value: i8), visit_i16(value: i16), visit_i32(value: i32), visit_i64(value: i64));
    visit_scalars!(visit_u8(value: u8), visit_u16(value: u16), visit_u32(value: u32), visit_u64(value: u64));
    visit_scalars!(visit_i128(value: i128), visit_u128(value: u128), visit_f32(value: f32), visit_f64(value: f64));
    visit_scalars!(visit_bool(value: bool), visit_char(value: char), visit_none(), visit_unit());
    visit_scalars!(visit_str(value: &str), visit_borrowed_str(value: &'de str), visit_string(value: String));
    visit_scalars!(visit_bytes(value: &[u8]), visit_borrowed_bytes(value: &'de [u8]), visit_byte_buf(value: Vec<u8>));

    visit_levels!(
        visit_seq(SeqAccess) is Collection,
        visit_map(MapAccess) is Collection,
        visit_enum(EnumAccess) is Wrapper,
        visit_some(Deserializer) is Wrapper,
        visit_newtype_struct(Deserializer) is Wrapper
    );
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Guarded<'_, S> {
    type Value = S::Value;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(guard(deserializer, self.budget))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Guarded<'_, A> {
    type Error = A::Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(guard(seed, self.budget))
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Guarded<'_, A> {
    type Error = A::Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(guard(seed, self.budget))
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(guard(seed, self.budget))
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'b, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Guarded<'b, A> {
    type Error = A::Error;
    type Variant = Guarded<'b, A::Variant>;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.inner.variant_seed(guard(seed, self.budget))?;
        Ok((name, guard(content, self.budget)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Guarded<'_, A> {
    type Error = A::Error;

    #[inline]
    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.newtype_variant_seed(guard(seed, self.budget))
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.inner.tuple_variant(len, guard(visitor, self.budget))
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, A::Error> {
        self.inner.struct_variant(fields, guard(visitor, self.budget))
    }
}
