//! The private forms of serde_json in an [encoded value](super::values).
//!
//! With its feature `arbitrary_precision`, serde_json serializes a number as a struct whose only field holds the digits. A build without
//! the feature would take that for an object. Any dependency of a service can turn it on, so two versions of the service may differ in it.

use std::io::BufRead;

use super::message_pack::{EXTENDED, take_token};

/// The name of the struct for a number, and of its field.
pub const NUMBER: &str = "$serde_json::private::Number";
/// The same for a `RawValue`, whose field holds JSON.
pub const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// What precedes the string in an encoded number.
pub const NUMBER_HEAD: &[u8] = b"\x81\xbc$serde_json::private::Number";
/// What precedes the string in an encoded `RawValue`.
pub const RAW_VALUE_HEAD: &[u8] = b"\x81\xbe$serde_json::private::RawValue";

/// A number as serde_json holds it without `arbitrary_precision`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PlainNumber {
    /// An integer from 0.
    Unsigned(u64),
    /// An integer below 0.
    Negative(i64),
    /// A finite number with a fraction or an exponent.
    Float(f64),
}

impl PlainNumber {
    /// Returns `None` unless the result would be printed with the same value. Zeros at the end of a fraction don't count.
    pub fn parse(text: &str) -> Option<Self> {
        if !text.contains(['.', 'e', 'E']) && text != "-0" {
            return text.parse().map(Self::Unsigned).or_else(|_| text.parse().map(Self::Negative)).ok();
        }
        let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
        let digits = significant_digits(text);
        let shortest = significant_digits(&format!("{float:e}"));
        // If two decimals are equally near, the shortest form of Rust has the larger one, and that of serde_json the even one.
        let even = || significant_digits(&format!("{float:.*e}", shortest.len().saturating_sub(1)));
        (digits == shortest || digits == even()).then_some(Self::Float(float))
    }

    /// Appends the bytes that rmp-serde writes for it.
    pub(crate) fn put(self, to: &mut Vec<u8>) {
        let (marker, bits, len) = match self {
            Self::Unsigned(value @ ..=0x7f) => (value as u8, 0, 0),
            Self::Unsigned(value @ ..=0xff) => (0xcc, value, 1),
            Self::Unsigned(value @ ..=0xffff) => (0xcd, value, 2),
            Self::Unsigned(value @ ..=0xffff_ffff) => (0xce, value, 4),
            Self::Unsigned(value) => (0xcf, value, 8),
            Self::Negative(value @ -0x20..) => (value as u8, 0, 0),
            Self::Negative(value @ -0x80..) => (0xd0, value.cast_unsigned(), 1),
            Self::Negative(value @ -0x8000..) => (0xd1, value.cast_unsigned(), 2),
            Self::Negative(value @ -0x8000_0000..) => (0xd2, value.cast_unsigned(), 4),
            Self::Negative(value) => (0xd3, value.cast_unsigned(), 8),
            Self::Float(value) => (0xcb, value.to_bits(), 8),
        };
        to.push(marker);
        to.extend_from_slice(&bits.to_be_bytes()[8 - len..]);
    }
}

impl serde::Serialize for PlainNumber {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::Unsigned(value) => serializer.serialize_u64(value),
            Self::Negative(value) => serializer.serialize_i64(value),
            Self::Float(value) => serializer.serialize_f64(value),
        }
    }
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

/// Takes a private form with this head from the front, and returns its text. Takes nothing if another value is there.
pub fn take_text<'a>(from: &mut &'a [u8], head: &[u8]) -> Option<&'a str> {
    let mut rest = from.strip_prefix(head)?;
    let (_, string) = take_token(&mut rest)?;
    let start = match string[0] {
        0xa0..=0xbf => 1,
        0xd9 => 2,
        0xda => 3,
        0xdb => 5,
        _ => return None,
    };
    let text = str::from_utf8(&string[start..]).ok()?;
    *from = rest;
    Some(text)
}

/// Whether a value may have private numbers. Every value that is read passes here, so this searches without parsing.
pub(crate) fn may_have_numbers(mut value: &[u8]) -> bool {
    while value.len() > NUMBER.len() {
        // This is the standard library's fast search for a byte.
        if value.skip_until(NUMBER_HEAD[1]).is_ok() && value.starts_with(NUMBER.as_bytes()) {
            return true;
        }
    }
    false
}

/// Returns a value with each private number replaced by what a function appends, which gets its text and its bytes. Returns `None` if the
/// value has none, or is malformed.
pub(crate) fn replace_numbers(value: &[u8], mut replace: impl FnMut(&str, &[u8], &mut Vec<u8>)) -> Option<Vec<u8>> {
    if !may_have_numbers(value) {
        return None;
    }
    let mut rest = value.trim_prefix(&EXTENDED);
    let mut replaced = Vec::new();
    let mut copied = 0;
    // A trailer may follow the value, so the walk counts its parts.
    let mut missing = 1_usize;
    while missing > 0 {
        missing -= 1;
        let start = value.len() - rest.len();
        if let Some(text) = take_text(&mut rest, NUMBER_HEAD) {
            replaced.extend_from_slice(&value[copied..start]);
            copied = value.len() - rest.len();
            replace(text, &value[start..copied], &mut replaced);
        } else {
            let (token, _) = take_token(&mut rest)?;
            missing = missing.checked_add(token.values()?)?;
        }
    }
    if copied == 0 {
        return None;
    }
    replaced.extend_from_slice(&value[copied..]);
    Some(replaced)
}

/// A value as a build without `arbitrary_precision` writes it.
pub(crate) struct Converted {
    pub(crate) bytes: Vec<u8>,
    /// Whether every number has a plain form. The others are unchanged.
    pub(crate) is_complete: bool,
}

/// Converts the private numbers of a value. Returns `None` if it has none.
pub(crate) fn with_plain_numbers(value: &[u8]) -> Option<Converted> {
    let mut is_complete = true;
    let bytes = replace_numbers(value, |text, private, to| match PlainNumber::parse(text) {
        Some(number) => number.put(to),
        None => {
            // Other text is in an object that only looks like a number, which releases up to 0.1.7 have stored as it came.
            let is_number = text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok();
            is_complete &= !is_number;
            to.extend_from_slice(private);
        }
    })?;
    Some(Converted { bytes, is_complete })
}

/// Whether two encodings are those of one value, from a build with `arbitrary_precision` and from one without.
pub(crate) fn differ_only_in_form(one: &[u8], other: &[u8]) -> bool {
    let (private, plain) = if one.len() > other.len() { (one, other) } else { (other, one) };
    with_plain_numbers(private).is_some_and(|converted| converted.is_complete && converted.bytes == plain)
}
