//! Decodes scalars once for all types, and visits them as rmp-serde does. Its own deserializer costs kilobytes of code for each visitor.

use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use rmp_serde::decode::{Error, ReadRefReader};
use serde::de::{Deserializer, Visitor};

use crate::proto::wire::values::NIL;

pub(super) type Rmp<'de> = rmp_serde::Deserializer<ReadRefReader<'de, [u8]>>;

/// A value that contains no other. Numbers keep their encoded width, which a visitor can see.
pub(super) enum Scalar<'de> {
    Nil,
    Bool(bool),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    F32(f32),
    F64(f64),
    Text(&'de str),
    InvalidText(&'de [u8], std::str::Utf8Error),
    Bytes(&'de [u8]),
    /// With its head.
    Extension(&'de [u8]),
}

impl<'de> Scalar<'de> {
    /// Decodes the bytes of a `Token::Scalar`, whose length `take_token` has checked.
    pub(super) fn of(bytes: &'de [u8]) -> Self {
        let number = || bytes[1..].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let text = |text| str::from_utf8(text).map_or_else(|error| Scalar::InvalidText(text, error), Scalar::Text);
        match bytes[0] {
            NIL => Scalar::Nil,
            marker @ (0xc2 | 0xc3) => Scalar::Bool(marker == 0xc3),
            marker @ 0x00..=0x7f => Scalar::U8(marker),
            marker @ 0xe0..=0xff => Scalar::I8(marker as i8),
            0xca => Scalar::F32(f32::from_bits(number() as u32)),
            0xcb => Scalar::F64(f64::from_bits(number())),
            0xcc => Scalar::U8(number() as u8),
            0xcd => Scalar::U16(number() as u16),
            0xce => Scalar::U32(number() as u32),
            0xcf => Scalar::U64(number()),
            0xd0 => Scalar::I8(number() as i8),
            0xd1 => Scalar::I16(number() as i16),
            0xd2 => Scalar::I32(number() as i32),
            0xd3 => Scalar::I64(number() as i64),
            0xa0..=0xbf => text(&bytes[1..]),
            // A length of 1, 2 or 4 bytes comes first.
            marker @ 0xd9..=0xdb => text(&bytes[1 + (1 << (marker - 0xd9))..]),
            marker @ 0xc4..=0xc6 => Scalar::Bytes(&bytes[1 + (1 << (marker - 0xc4))..]),
            _ => Scalar::Extension(bytes),
        }
    }

    pub(super) fn visit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Scalar::Nil => visitor.visit_unit(),
            Scalar::Bool(value) => visitor.visit_bool(value),
            Scalar::U8(value) => visitor.visit_u8(value),
            Scalar::U16(value) => visitor.visit_u16(value),
            Scalar::U32(value) => visitor.visit_u32(value),
            Scalar::U64(value) => visitor.visit_u64(value),
            Scalar::I8(value) => visitor.visit_i8(value),
            Scalar::I16(value) => visitor.visit_i16(value),
            Scalar::I32(value) => visitor.visit_i32(value),
            Scalar::I64(value) => visitor.visit_i64(value),
            Scalar::F32(value) => visitor.visit_f32(value),
            Scalar::F64(value) => visitor.visit_f64(value),
            Scalar::Text(text) => visitor.visit_borrowed_str(text),
            Scalar::InvalidText(bytes, error) => visitor.visit_borrowed_bytes(bytes).map_err(|_: Error| error.into()),
            Scalar::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Scalar::Extension(bytes) => {
                Rmp::from_read_ref(bytes).deserialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, visitor)
            }
        }
    }
}
