//! Decodes scalars once for all types. rmp-serde's deserializer costs kilobytes of code for each visitor.

use rmp_serde::decode::Error;
use serde::de::{Error as _, Unexpected, Visitor};

use crate::base::message_pack::NIL;

/// A value that contains no other, for a visitor that has not asked for a number. Numbers are widened, as serde does by default.
pub(super) enum Scalar<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    InvalidText(&'de [u8], std::str::Utf8Error),
    Bytes(&'de [u8]),
    Extension,
}

impl<'de> Scalar<'de> {
    /// Decodes the bytes of a `Token::Scalar`, whose length `take_token` has checked.
    pub(super) fn of(bytes: &'de [u8]) -> Self {
        let number = |sign: u64| bytes[1..].iter().fold(sign, |number, byte| number << 8 | u64::from(*byte));
        let text = |text| str::from_utf8(text).map_or_else(|error| Scalar::InvalidText(text, error), Scalar::Text);
        match bytes[0] {
            NIL => Scalar::Nil,
            marker @ (0xc2 | 0xc3) => Scalar::Bool(marker == 0xc3),
            marker @ 0x00..=0x7f => Scalar::Unsigned(marker.into()),
            marker @ 0xe0..=0xff => Scalar::Signed(marker.cast_signed().into()),
            0xca => Scalar::Float(f32::from_bits(number(0) as u32).into()),
            0xcb => Scalar::Float(f64::from_bits(number(0))),
            0xcc..=0xcf => Scalar::Unsigned(number(0)),
            0xd0..=0xd3 => Scalar::Signed(number(if bytes[1] < 0x80 { 0 } else { u64::MAX }).cast_signed()),
            0xa0..=0xbf => text(&bytes[1..]),
            // A length of 1, 2 or 4 bytes comes first.
            marker @ 0xd9..=0xdb => text(&bytes[1 + (1 << (marker - 0xd9))..]),
            marker @ 0xc4..=0xc6 => Scalar::Bytes(&bytes[1 + (1 << (marker - 0xc4))..]),
            _ => Scalar::Extension,
        }
    }

    pub(super) fn visit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Scalar::Nil => visitor.visit_unit(),
            Scalar::Bool(value) => visitor.visit_bool(value),
            Scalar::Unsigned(value) => visitor.visit_u64(value),
            Scalar::Signed(value) => visitor.visit_i64(value),
            Scalar::Float(value) => visitor.visit_f64(value),
            Scalar::Text(text) => visitor.visit_borrowed_str(text),
            Scalar::InvalidText(bytes, error) => visitor.visit_borrowed_bytes(bytes).map_err(|_: Error| error.into()),
            Scalar::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Scalar::Extension => Err(Error::invalid_type(Unexpected::NewtypeStruct, &visitor)),
        }
    }
}
