//! The deserializer for values with marks, which also reports the field in which it failed.

use std::any::type_name;
use std::cell::Cell;

use rmp_serde::Deserializer as Rmp;
use rmp_serde::decode::Error;
use serde::de::value::SeqDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::scalar::Scalar;
use super::{Step, field_name, in_field};
use crate::base::json_forms::RAW_VALUE;
use crate::base::message_pack::{DEPTH_MAX, Mark, NIL, Token, take_token, take_value};
use crate::base::ordered::OrdSet;
use crate::runtime::codec::budget::{self, Budget, Level, Purpose, TOO_MANY_LEVELS};
use crate::runtime::codec::depth;
use crate::runtime::codec::type_names;

/// The limits of the search for fields that reject their marks: the number of decoding passes, and roughly their total bytes.
const ATTEMPTS_MAX: usize = 256;
const ATTEMPTED_BYTES_MAX: usize = 64 << 20;

/// What the type did with the marks.
#[derive(Default)]
pub(super) struct Report {
    /// The type read the human-readable form of some value.
    pub(super) took_readable: bool,
    /// The first field from which the type buffered an `i128` or `u128`.
    pub(super) buffered_wide: Option<String>,
}

/// Decodes a value without its prefix.
///
/// A field with `deserialize_with` may turn a plain nil into `Some(None)`, and fail if it is given a `Some`. After a failure, the marks for
/// `Some` are therefore used only in the fields that accept them.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let (result, _) = read_with_report(bytes);
    result
}

/// Like [`read`], and also returns what the type did with the marks.
pub(super) fn read_with_report<T: DeserializeOwned>(bytes: &[u8]) -> (Result<T, String>, Report) {
    let mut value = None;
    let (result, report) = search_within_budget(bytes, &mut |reader| {
        value = Some(T::deserialize(reader)?);
        Ok(())
    });
    (result.and_then(|()| value.ok_or_else(|| malformed().to_string())), report)
}

/// Decodes a value, and keeps it if that succeeds. It hides the type, so that the search is compiled only once.
type Decode<'a> = &'a mut dyn FnMut(&mut Reader<'_, '_>) -> Result<(), Error>;

fn search_within_budget(bytes: &[u8], decode: Decode<'_>) -> (Result<(), String>, Report) {
    let mut found = (Ok(()), Report::default());
    match budget::run(Purpose::ReadingWithPath, depth::is_deep(bytes), &mut |budget| {
        found = search(bytes, decode, budget)
    }) {
        Ok(()) => found,
        Err(limit) => (Err(limit.into()), Report::default()),
    }
}

fn search(bytes: &[u8], decode: Decode<'_>, budget: &Budget) -> (Result<(), String>, Report) {
    let first = attempt(bytes, decode, budget, None);
    if first.result.is_ok() || first.fields.is_empty() || budget.is_exceeded() {
        return (first.result, first.report);
    }

    let mut accepted = OrdSet::new();
    let mut best = attempt(bytes, decode, budget, Some(&accepted));
    let fields = Vec::from_iter(std::mem::take(&mut best.fields));
    let mut untried = if best.result.is_ok() && fields.len() > 1 { vec![&fields[..]] } else { Vec::new() };
    for _ in 0..(ATTEMPTED_BYTES_MAX / bytes.len()).clamp(8, ATTEMPTS_MAX) {
        let Some(some) = untried.pop() else { break };
        let more = accepted.iter().chain(some).copied().collect();
        let next = attempt(bytes, decode, budget, Some(&more));
        if next.result.is_ok() {
            best = next;
            accepted = more;
        } else if some.len() > 1 {
            untried.extend(some.chunks(some.len().div_ceil(2)));
        }
    }
    (best.result, best.report)
}

/// Encoded field names.
type Fields<'de> = OrdSet<&'de [u8]>;

struct Attempt<'de> {
    result: Result<(), String>,
    report: Report,
    /// The fields that had a mark for `Some`.
    fields: Fields<'de>,
}

fn attempt<'de>(bytes: &'de [u8], decode: Decode<'_>, budget: &Budget, accepted: Option<&Fields<'de>>) -> Attempt<'de> {
    let mut reader = Reader {
        rest: bytes,
        path: Vec::new(),
        depth: 0,
        budget,
        was_asked: Cell::new(false),
        is_readable: false,
        accepted,
        fields: Fields::new(),
        report: Report::default(),
    };
    let result = decode(&mut reader).map_err(|error| in_field(&reader.field(), error));
    Attempt { result, report: reader.report, fields: reader.fields }
}

enum Inside<'de> {
    Key(&'de [u8]),
    Index(usize),
}

struct Reader<'a, 'de> {
    rest: &'de [u8],
    /// The path to the value that is being read. An error leaves it unchanged.
    path: Vec<Inside<'de>>,
    /// The nesting depth of that value, in arrays and maps.
    depth: usize,
    budget: &'a Budget,
    /// Whether its type has called `is_human_readable`, and so expects the compact form.
    was_asked: Cell<bool>,
    /// Whether it is part of a human-readable form.
    is_readable: bool,
    /// The fields whose marks for `Some` count; `None` for all.
    accepted: Option<&'a Fields<'de>>,
    fields: Fields<'de>,
    report: Report,
}

fn malformed() -> Error {
    de::Error::custom("the bytes are malformed or end early")
}

impl<'de> Reader<'_, 'de> {
    fn field(&self) -> String {
        let step = |inside: &Inside<'_>| match inside {
            Inside::Key(key) => Step::of_key(key),
            Inside::Index(index) => Step::Index(*index),
        };
        field_name(&self.path.iter().map(step).collect::<Vec<_>>())
    }

    fn peek(&self) -> Result<Token, Error> {
        take_token(&mut { self.rest }).map(|(token, _)| token).ok_or_else(malformed)
    }

    fn take(&mut self) -> Result<(Token, &'de [u8]), Error> {
        take_token(&mut self.rest).ok_or_else(malformed)
    }

    fn skip_value(&mut self) -> Result<(), Error> {
        take_value(&mut self.rest).map(drop).ok_or_else(malformed)
    }

    /// Whether the mark for `Some` that was just taken counts.
    fn accepts_some(&mut self) -> bool {
        let key = |inside: &Inside<'de>| if let Inside::Key(key) = inside { Some(*key) } else { None };
        let field = self.path.iter().rev().find_map(key).unwrap_or_default();
        self.fields.insert(field);
        self.accepted.is_none_or(|accepted| accepted.contains(field))
    }

    /// Takes the next token for a type that knows what it expects: the compact form, and no `Some`.
    fn take_typed(&mut self) -> Result<(Token, &'de [u8]), Error> {
        self.was_asked.set(false);
        loop {
            match self.take()? {
                (Token::Mark(Mark::TwoForms), _) => self.skip_value()?,
                (Token::Mark(Mark::Some | Mark::SomeOption | Mark::Wide), _) => {}
                token => return Ok(token),
            }
        }
    }

    /// Takes the next token for a type that accepts anything. It is a mark only for a `Some` or a human-readable form that counts.
    fn take_untyped(&mut self) -> Result<(Token, &'de [u8]), Error> {
        loop {
            match self.take()? {
                (Token::Mark(Mark::Some | Mark::SomeOption), _) if !self.accepts_some() => {}
                (Token::Mark(Mark::TwoForms), _) if self.was_asked.get() => self.skip_value()?,
                (Token::Mark(Mark::Wide), _) if self.report.buffered_wide.is_some() => {}
                (Token::Mark(Mark::Wide), _) => self.report.buffered_wide = Some(self.field()),
                mark @ (Token::Mark(_), _) => return Ok(mark),
                token => {
                    self.was_asked.set(false);
                    return Ok(token);
                }
            }
        }
    }

    /// Takes a `None`, or what precedes the content of a `Some`. Returns whether it is a `Some`.
    fn take_option(&mut self, type_name: &str) -> Result<bool, Error> {
        loop {
            match self.peek()? {
                // The usual `deserialize_with` for a double option reads the inner one, and wraps the result in `Some`.
                Token::Mark(Mark::SomeOption) if type_names::is_single_option(type_name) => {
                    self.take()?;
                }
                Token::Mark(Mark::Some | Mark::SomeOption) => {
                    self.take()?;
                    if self.accepts_some() {
                        return Ok(true);
                    }
                }
                Token::Mark(Mark::TwoForms) if self.was_asked.get() => {
                    self.take()?;
                    self.skip_value()?;
                }
                Token::Scalar if self.rest.starts_with(&[NIL]) => {
                    self.take_typed()?;
                    return Ok(false);
                }
                _ => return Ok(true),
            }
        }
    }

    /// Visits an array or a map, or lets `scalar` read anything else.
    fn visit<V: Visitor<'de>>(
        &mut self,
        token: Token,
        bytes: &'de [u8],
        visitor: V,
        scalar: impl FnOnce(&'de [u8], V) -> Result<V::Value, Error>,
    ) -> Result<V::Value, Error> {
        let (Token::Array(len) | Token::Map(len)) = token else {
            return scalar(bytes, visitor);
        };
        self.deeper(|reader| {
            let mut parts = Parts { reader, len, taken: 0, key: &[] };
            let value =
                if token == Token::Array(len) { visitor.visit_seq(&mut parts) } else { visitor.visit_map(&mut parts) }?;
            if parts.taken < len { Err(Error::LengthMismatch(parts.taken as u32)) } else { Ok(value) }
        })
    }

    fn visit_untyped<V: Visitor<'de>>(
        &mut self,
        visitor: V,
        scalar: impl FnOnce(&'de [u8], V) -> Result<V::Value, Error>,
    ) -> Result<V::Value, Error> {
        match self.take_untyped()? {
            (Token::Mark(Mark::TwoForms), _) => {
                self.report.took_readable = true;
                let outer = std::mem::replace(&mut self.is_readable, true);
                let value = self.deeper(|reader| reader.visit_untyped(visitor, scalar))?;
                self.is_readable = outer;
                self.skip_value()?;
                Ok(value)
            }
            (Token::Mark(_), _) => self.deeper(|reader| visitor.visit_some(reader)),
            (token, bytes) => self.visit(token, bytes, visitor, scalar),
        }
    }

    fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth + 1 >= DEPTH_MAX {
            self.budget.exceed(TOO_MANY_LEVELS);
            return Err(Error::DepthLimitExceeded);
        }
        let outer = self.budget.enter::<Error>(Level::Collection)?;
        self.depth += 1;
        let value = read(self);
        self.depth -= 1;
        self.budget.leave(outer);
        value
    }

    /// Reads the content of a `Some`, a newtype or a variant.
    fn unwrapped<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let outer = self.budget.enter::<Error>(Level::Wrapper)?;
        let value = read(self);
        self.budget.leave(outer);
        value
    }

    fn inside<T>(&mut self, step: Inside<'de>, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let outer = self.path.len();
        self.path.push(step);
        let value = read(self)?;
        self.path.truncate(outer);
        Ok(value)
    }

    /// Reads a key, and also returns its bytes.
    fn key<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<(K::Value, &'de [u8]), Error> {
        let before = self.rest;
        let key = seed.deserialize(&mut *self)?;
        Ok((key, &before[..before.len() - self.rest.len()]))
    }
}

fn visit_scalar<'de, V: Visitor<'de>>(bytes: &'de [u8], visitor: V) -> Result<V::Value, Error> {
    Scalar::of(bytes).visit(visitor)
}

/// Numbers have few visitors, so they are left to rmp-serde.
macro_rules! numbers {
    ($($method:ident),*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let (token, bytes) = self.take_typed()?;
            self.visit(token, bytes, visitor, |bytes, visitor| Rmp::from_read_ref(bytes).$method(visitor))
        })*
    };
}

macro_rules! same_as {
    ($other:ident: $($method:ident($($unused:ty),*)),*) => {
        $(fn $method<V: Visitor<'de>>(self, $(_: $unused,)* visitor: V) -> Result<V::Value, Error> {
            self.$other(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'_, 'de> {
    type Error = Error;

    numbers!(deserialize_bool, deserialize_f32, deserialize_f64);
    numbers!(deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128);
    numbers!(deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128);
    same_as!(deserialize_map: deserialize_char(), deserialize_str(), deserialize_string());
    same_as!(deserialize_map: deserialize_bytes(), deserialize_byte_buf(), deserialize_unit());
    same_as!(deserialize_seq: deserialize_tuple(usize), deserialize_tuple_struct(&str, usize), deserialize_struct(&str, &[&str]));

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (token, bytes) = self.take_typed()?;
        self.visit(token, bytes, visitor, visit_scalar)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (token, bytes) = self.take_typed()?;
        self.visit(token, bytes, visitor, |bytes, visitor| match Scalar::of(bytes) {
            Scalar::Bytes(bytes) => visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied())),
            scalar => scalar.visit(visitor),
        })
    }

    fn is_human_readable(&self) -> bool {
        self.was_asked.set(true);
        self.is_readable
    }

    /// This is how serde fills its buffer.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.visit_untyped(visitor, |bytes, visitor| Rmp::from_read_ref(bytes).deserialize_any(visitor))
    }

    /// A struct with `flatten` buffers the keys that it doesn't know.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.visit_untyped(visitor, visit_scalar)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.was_asked.set(false);
        self.skip_value()?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.take_option(type_name::<V::Value>())? {
            return visitor.visit_none();
        }
        self.unwrapped(|reader| visitor.visit_some(reader))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _name: &'static str, visitor: V) -> Result<V::Value, Error> {
        match self.take_typed()? {
            (Token::Array(0), _) => visitor.visit_unit(),
            (token, bytes) => self.visit(token, bytes, visitor, visit_scalar),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Error> {
        if name == rmp_serde::MSGPACK_EXT_STRUCT_NAME {
            let (_, bytes) = self.take_typed()?;
            return Rmp::from_read_ref(bytes).deserialize_newtype_struct(name, visitor);
        }
        if name == RAW_VALUE {
            return self.deserialize_map(visitor);
        }
        self.unwrapped(|reader| visitor.visit_newtype_struct(reader))
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        let (len, key) = match self.take_typed()? {
            (Token::Map(1), _) => (1, &[][..]),
            (Token::Map(len), _) => return Err(Error::LengthMismatch(len as u32)),
            (_, name) => (0, name),
        };
        self.unwrapped(|reader| visitor.visit_enum(Parts { reader, len, taken: 0, key }))
    }
}

/// The elements of an array, the entries of a map, or the name and content of a variant. A variant without content has
/// the length 0, and its name is already in `key`.
struct Parts<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    len: usize,
    taken: usize,
    /// The last key.
    key: &'de [u8],
}

impl Parts<'_, '_, '_> {
    /// Every part takes at least a byte, so a wrong length can't cause an allocation larger than the input.
    fn left(&self) -> usize {
        (self.len - self.taken).min(self.reader.rest.len())
    }

    fn expect_content(&self, expected: &str) -> Result<(), Error> {
        if self.len == 0 { Err(de::Error::invalid_type(de::Unexpected::UnitVariant, &expected)) } else { Ok(()) }
    }
}

impl<'de> SeqAccess<'de> for Parts<'_, '_, 'de> {
    type Error = Error;

    #[inline(never)] // shared by all fields of one type
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.taken == self.len {
            return Ok(None);
        }
        self.taken += 1;
        self.reader.inside(Inside::Index(self.taken - 1), |reader| seed.deserialize(reader)).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left())
    }
}

impl<'de> MapAccess<'de> for Parts<'_, '_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        if self.taken == self.len {
            return Ok(None);
        }
        self.taken += 1;
        let (key, bytes) = self.reader.key(seed)?;
        self.key = bytes;
        Ok(Some(key))
    }

    #[inline(never)] // shared by all fields of one type
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        self.reader.inside(Inside::Key(self.key), |reader| seed.deserialize(reader))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left())
    }
}

impl<'de> EnumAccess<'de> for Parts<'_, '_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        if self.len == 0 {
            let rest = std::mem::replace(&mut self.reader.rest, self.key);
            let variant = seed.deserialize(&mut *self.reader);
            self.reader.rest = rest;
            return Ok((variant?, self));
        }
        let (variant, key) = self.reader.key(seed)?;
        Ok((variant, Parts { key, ..self }))
    }
}

impl<'de> VariantAccess<'de> for Parts<'_, '_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.len == 0 {
            return Ok(());
        }
        self.reader.inside(Inside::Key(self.key), |reader| de::Deserialize::deserialize(reader))
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        self.expect_content("newtype variant")?;
        self.reader.inside(Inside::Key(self.key), |reader| seed.deserialize(reader))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.expect_content("tuple variant")?;
        self.reader.inside(Inside::Key(self.key), |reader| reader.deserialize_tuple(len, visitor))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        self.expect_content("struct variant")?;
        self.tuple_variant(fields.len(), visitor)
    }
}
