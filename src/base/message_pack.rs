//! The encoding of requests, replies, state and named arguments: MessagePack, extended for values that it can't express.
//!
//! Most values are plain MessagePack. An extended value begins with `EXTENDED` and contains marks. A mark is the one byte
//! that MessagePack never uses, followed by the `Mark`. [`to_plain`] removes the marks, for users who read raw bytes.
//!
//! This module does not know Rust types. The runtime serializes and deserializes them (`src/runtime/codec/values.rs`). The program
//! `haulout` uses its tokens to edit a saved state.

use bytes::Bytes;

/// The prefix of an extended value. It is not valid MessagePack, so no reader of plain values can misread it, and it is long enough that a
/// user's raw bytes don't begin with it by chance.
pub const EXTENDED: [u8; 8] = [MARK, 0xff, 0x68, 0x6c, 0x9d, 0xe4, 0x17, 0x01];

/// The first byte of a mark.
pub(crate) const MARK: u8 = 0xc1;
/// `None` and `()` in MessagePack.
pub(crate) const NIL: u8 = 0xc0;

/// The nesting depth that arrays and maps must stay below, as in rmp-serde.
#[cfg(feature = "runtime")]
pub(crate) const DEPTH_MAX: usize = 1_024;

/// Information about the following value that MessagePack can't express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// It is inside a `Some`, although it is nil.
    Some = 1,
    /// It is written twice: first in its human-readable form, then in the compact one.
    TwoForms = 2,
    /// These 16 bytes are an `i128` or `u128`. Only used while a sender checks a value.
    Wide = 3,
    /// Like `Some`, and the sender's type is an `Option<Option<_>>`. A reader that asks for a single `Option` adds the outer `Some` itself.
    SomeOption = 4,
}

/// The first bytes of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token {
    /// A complete value that contains no other.
    Scalar,
    /// An array of this many values.
    Array(usize),
    /// A map of this many entries.
    Map(usize),
    /// A mark, which the value follows.
    Mark(Mark),
}

impl Token {
    /// Returns the number of values that follow as its content, or `None` if that overflows.
    pub(crate) fn values(self) -> Option<usize> {
        match self {
            Token::Scalar => Some(0),
            Token::Array(count) => Some(count),
            Token::Map(count) => count.checked_mul(2),
            Token::Mark(Mark::Some | Mark::SomeOption | Mark::Wide) => Some(1),
            Token::Mark(Mark::TwoForms) => Some(2),
        }
    }
}

/// Takes the next token and its bytes from the front. Returns `None` if the bytes end early or the mark is unknown.
pub fn take_token<'a>(from: &mut &'a [u8]) -> Option<(Token, &'a [u8])> {
    let length = |bytes: usize| Some(from.get(1..=bytes)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)));
    let scalar = |head: usize, bytes: usize| Some((Token::Scalar, length(bytes)?.checked_add(head)?));
    let marker = *from.first()?;
    let (token, len) = match marker {
        MARK => {
            let mark = [Mark::Some, Mark::TwoForms, Mark::Wide, Mark::SomeOption].get(length(1)?.checked_sub(1)?)?;
            (Token::Mark(*mark), 2)
        }
        0x80..=0x8f => (Token::Map(usize::from(marker & 0x0f)), 1),
        0xde => (Token::Map(length(2)?), 3),
        0xdf => (Token::Map(length(4)?), 5),
        0x90..=0x9f => (Token::Array(usize::from(marker & 0x0f)), 1),
        0xdc => (Token::Array(length(2)?), 3),
        0xdd => (Token::Array(length(4)?), 5),
        0xa0..=0xbf => (Token::Scalar, 1 + usize::from(marker & 0x1f)),
        0x00..=0x7f | NIL | 0xc2 | 0xc3 | 0xe0..=0xff => (Token::Scalar, 1),
        0xcc | 0xd0 => (Token::Scalar, 2),
        0xcd | 0xd1 => (Token::Scalar, 3),
        0xca | 0xce | 0xd2 => (Token::Scalar, 5),
        0xcb | 0xcf | 0xd3 => (Token::Scalar, 9),
        0xd4..=0xd8 => (Token::Scalar, 2 + (1 << (marker - 0xd4))),
        0xc4 | 0xd9 => scalar(2, 1)?,
        0xc5 | 0xda => scalar(3, 2)?,
        0xc6 | 0xdb => scalar(5, 4)?,
        0xc7 => scalar(3, 1)?,
        0xc8 => scalar(4, 2)?,
        0xc9 => scalar(6, 4)?,
    };
    let bytes = from.split_off(..len)?;
    Some((token, bytes))
}

/// Appends the shortest header of an array or a map. Other tokens have no header.
pub fn put_header(to: &mut Vec<u8>, token: Token) {
    let (fixed, wide, count) = match token {
        Token::Array(count) => (0x90, 0xdc, count),
        Token::Map(count) => (0x80, 0xde, count),
        Token::Scalar | Token::Mark(_) => return,
    };
    match u16::try_from(count) {
        Ok(count @ ..16) => to.push(fixed | count as u8),
        Ok(count) => {
            to.push(wide);
            to.extend(count.to_be_bytes());
        }
        Err(_) => {
            to.push(wide + 1);
            to.extend((count as u32).to_be_bytes());
        }
    }
}

/// Takes one whole value from the front, without recursion. Returns `None` if it is malformed.
pub fn take_value<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *from;
    let mut missing = 1_usize;
    while missing > 0 {
        let (token, _) = take_token(from)?;
        missing = (missing - 1).checked_add(token.values()?)?;
    }
    Some(&all[..all.len() - from.len()])
}

/// Converts a value to plain MessagePack, for raw requests and replies.
///
/// Anything but a well-formed extended value is returned as it is, at the cost of one comparison. An extended value costs one pass
/// and a copy, and the result is shorter.
pub fn to_plain(written: Bytes) -> Bytes {
    written.strip_prefix(&EXTENDED).and_then(without_marks).map_or(written, Bytes::from)
}

fn without_marks(mut from: &[u8]) -> Option<Vec<u8>> {
    let mut to = Vec::with_capacity(from.len());
    while !from.is_empty() {
        match take_token(&mut from)? {
            (Token::Mark(Mark::TwoForms), _) => {
                // Skip the human-readable form.
                take_value(&mut from)?;
            }
            (Token::Mark(Mark::Some | Mark::SomeOption | Mark::Wide), _) => {}
            (_, bytes) => to.extend_from_slice(bytes),
        }
    }
    Some(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extended(value: &[u8]) -> Bytes {
        [&EXTENDED[..], value].concat().into()
    }

    /// Goal: a reader of raw bytes gets plain MessagePack. Method: both marks, nested, beside a string that contains the mark byte.
    #[test]
    fn marks_are_removed_for_version_0_1_1() {
        let value = extended(b"\x93\xc1\x01\xc1\x01\xc0\xc1\x02\x92\xa1a\xa1b\x91\xc1\x02\xa1c\x07\xa2\xc1\x01");
        assert_eq!(to_plain(value), b"\x93\xc0\x91\x07\xa2\xc1\x01"[..]);
    }

    /// Goal: users' raw bytes are never changed. Method: marks without the prefix, and malformed values with it.
    #[test]
    fn other_bytes_are_left_alone() {
        let malformed =
            [&b"\xc1"[..], b"\xc1\x00", b"\xc1\x09\xc0", b"\xdb\xff\xff\xff\xff", b"\xc1\x02\xdf\xff\xff\xff\xff"];
        for raw in malformed.map(extended).into_iter().chain([Bytes::new(), Bytes::from_static(b"\xc1\x01\xc0")]) {
            assert_eq!(to_plain(raw.clone()), raw);
        }
    }
}
