//! The encoding of the keys of rows, whose bytes sort as the keys do in Rust (W7). Users keep these, so it never changes.
//!
//! A key is a series of parts, and no part is the beginning of another. All integers share one form, so a key's type can be widened.
//!
//! | part | bytes |
//! |---|---|
//! | bytes, text | 1 or 2, the content with a 255 after each 0, and a 0 |
//! | an integer from 0 on | 0x20 plus the number of its bytes, and those bytes, big-endian |
//! | a negative integer `n` | 0x1f minus the number of the bytes of `-1 - n`, and those bytes, inverted |

use std::fmt::Write;

const BYTES: u8 = 1;
const TEXT: u8 = 2;
const MINUS_ONE: u8 = 0x1f;
const ZERO: u8 = 0x20;

/// One part of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// Bytes.
    Bytes(Vec<u8>),
    /// Text.
    Text(String),
    /// An integer below 0.
    Negative(i128),
    /// An integer from 0 on.
    Unsigned(u128),
}

fn write_number(to: &mut Vec<u8>, number: u128, is_negative: bool) {
    let len = (128 - number.leading_zeros()).div_ceil(8) as u8;
    to.push(if is_negative { MINUS_ONE - len } else { ZERO + len });
    let bits = if is_negative { !number } else { number };
    to.extend(&bits.to_be_bytes()[16 - usize::from(len)..]);
}

fn write_escaped(to: &mut Vec<u8>, tag: u8, content: &[u8]) {
    to.push(tag);
    for &byte in content {
        to.push(byte);
        if byte == 0 {
            to.push(0xff);
        }
    }
    to.push(0);
}

/// Appends an integer.
pub fn write_unsigned(to: &mut Vec<u8>, number: u128) {
    write_number(to, number, false);
}

/// Appends an integer.
pub fn write_signed(to: &mut Vec<u8>, number: i128) {
    let is_negative = number < 0;
    let magnitude = if is_negative { !number } else { number };
    write_number(to, magnitude.cast_unsigned(), is_negative);
}

/// Appends text.
pub fn write_text(to: &mut Vec<u8>, text: &str) {
    write_escaped(to, TEXT, text.as_bytes());
}

/// Appends bytes.
pub fn write_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    write_escaped(to, BYTES, bytes);
}

/// Takes a part from the front of a key. Returns `None` at its end, and if it is damaged.
pub fn take_part(from: &mut &[u8]) -> Option<KeyPart> {
    match *from.split_off_first()? {
        BYTES => take_escaped(from).map(KeyPart::Bytes),
        TEXT => String::from_utf8(take_escaped(from)?).ok().map(KeyPart::Text),
        tag @ ZERO.. => take_number(from, tag - ZERO, 0).map(KeyPart::Unsigned),
        tag => {
            let magnitude = take_number(from, MINUS_ONE - tag, 0xff)?;
            let magnitude = i128::try_from(magnitude).ok()?;
            Some(KeyPart::Negative(!magnitude))
        }
    }
}

fn take_number(from: &mut &[u8], len: u8, inverted: u8) -> Option<u128> {
    let bytes = from.split_off(..usize::from(len))?;
    if bytes.len() > 16 || bytes.first() == Some(&inverted) {
        return None;
    }
    Some(bytes.iter().fold(0, |number, byte| number << 8 | u128::from(byte ^ inverted)))
}

fn take_escaped(from: &mut &[u8]) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    loop {
        let byte = *from.split_off_first()?;
        if byte == 0 {
            let Some(rest) = from.strip_prefix(&[0xff]) else { return Some(content) };
            *from = rest;
        }
        content.push(byte);
    }
}

/// Returns a key as the view shows it: a number, a string, or an array of those. Returns `None` if it is damaged.
///
/// Bytes are a string of hexadecimal digits. A NUL in text becomes U+FFFD, because `jsonb` has none.
pub fn to_json(mut key: &[u8]) -> Option<String> {
    let mut json = String::new();
    let mut count = 0;
    while count == 0 || !key.is_empty() {
        if count > 0 {
            json.push(',');
        }
        count += 1;
        match take_part(&mut key)? {
            KeyPart::Negative(number) => write!(json, "{number}").ok()?,
            KeyPart::Unsigned(number) => write!(json, "{number}").ok()?,
            KeyPart::Text(text) => write_string(&mut json, &text),
            KeyPart::Bytes(bytes) => {
                json.push('"');
                for byte in bytes {
                    write!(json, "{byte:02x}").ok()?;
                }
                json.push('"');
            }
        }
    }
    Some(if count > 1 { format!("[{json}]") } else { json })
}

fn write_string(json: &mut String, text: &str) {
    json.push('"');
    for character in text.chars() {
        match character {
            '\0' => json.push(char::REPLACEMENT_CHARACTER),
            '"' | '\\' => json.extend(['\\', character]),
            ..' ' => {
                let _ = write!(json, "\\u{:04x}", u32::from(character));
            }
            _ => json.push(character),
        }
    }
    json.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_stays_as_it_is() {
        let mut key = Vec::new();
        for number in [0, 258, -1, -258] {
            write_signed(&mut key, number);
        }
        write_text(&mut key, "a\0\"\n");
        write_bytes(&mut key, b"\xff\0");
        assert_eq!(key, b"\x20\x22\x01\x02\x1f\x1d\xfe\xfe\x02a\0\xff\"\n\0\x01\xff\0\xff\0");
        assert_eq!(to_json(&key).unwrap(), "[0,258,-1,-258,\"a\u{fffd}\\\"\\u000a\",\"ff00\"]");
        assert_eq!(to_json(b"\x21\x07").unwrap(), "7");
    }

    #[test]
    fn damaged_keys_are_refused() {
        let lowest = [&[0x0f][..], &[0; 16]].concat();
        for key in [&b""[..], b"\0", b"\x02a", b"\x02\xff\0", b"\x22\x01", b"\x21\0", b"\x20\xff", &lowest] {
            assert_eq!(to_json(key), None, "{key:?}");
        }
    }
}
