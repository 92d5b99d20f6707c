//! The mark and the stamp of an actor's state, which tell a field that the service has removed from the field of a newer version.
//!
//! The mark is a longer header than the outermost map or list needs. That is valid MessagePack, so every release reads a marked state.
//! haulout 0.2.0 protects the unknown fields of a state only if the state has the mark.
//!
//! The stamp says which releases of the service have written the fields. It follows the value, where no deserializer gets to.

use bytes::Bytes;

use crate::base::json_forms::{NUMBER_HEAD, RAW_VALUE_HEAD};
use crate::base::message_pack::{EXTENDED, Token, put_header, take_token, take_value};

const MAP_16: u8 = 0xde;
const MAP_32: u8 = 0xdf;
const ARRAY_32: u8 = 0xdd;
/// Begins a stamp. It is neither a value nor the mark of an extended value, so code that walks over values stops there.
const STAMP_PREFIX: [u8; 3] = [0xc1, 0x00, b'r'];

/// An encoded value, split around its first token.
struct Outermost<'a> {
    prefix: &'a [u8],
    token: Token,
    header: &'a [u8],
    content: &'a [u8],
}

impl<'a> Outermost<'a> {
    fn of(value: &'a [u8]) -> Option<Self> {
        let mut content = value.trim_prefix(&EXTENDED);
        let prefix = &value[..value.len() - content.len()];
        // The private forms of serde_json are recognised by their bytes.
        if content.starts_with(NUMBER_HEAD) || content.starts_with(RAW_VALUE_HEAD) {
            return None;
        }
        let (token, header) = take_token(&mut content)?;
        Some(Outermost { prefix, token, header, content })
    }

    /// Returns the header that is the mark. An empty value has no fields to protect, and some readers accept only its shortest form.
    fn marked_header(&self) -> Option<Vec<u8>> {
        let long = |marker: u8, count: usize| Some([&[marker][..], &u32::try_from(count).ok()?.to_be_bytes()].concat());
        match self.token {
            // A state that 0.1.9 has saved with a random default has `MAP_32` even if its map is small.
            Token::Map(count @ 1..16) => Some(vec![MAP_16, 0, count as u8]),
            Token::Map(count @ 16..) => long(MAP_32, count),
            Token::Array(count @ 1..) => long(ARRAY_32, count),
            _ => None,
        }
    }

    fn with_header(&self, header: &[u8]) -> Bytes {
        [self.prefix, header, self.content].concat().into()
    }
}

/// Returns an encoded value with the mark. A value that is empty, or is neither a map nor a list, is returned as it is.
pub fn add(value: Bytes) -> Bytes {
    let marked = Outermost::of(&value).and_then(|outermost| Some(outermost.with_header(&outermost.marked_header()?)));
    marked.unwrap_or(value)
}

/// Returns an encoded value without the mark, or `None` if the value has no mark.
pub fn remove(value: &[u8]) -> Option<Bytes> {
    let outermost = Outermost::of(value)?;
    if outermost.marked_header()? != outermost.header {
        return None;
    }
    let mut header = Vec::new();
    put_header(&mut header, outermost.token);
    Some(outermost.with_header(&header))
}

/// Returns an encoded value that is followed by this stamp.
pub fn add_stamp(value: &[u8], stamp: &[u8]) -> Bytes {
    [value, &STAMP_PREFIX, stamp].concat().into()
}

/// Reverses [`add_stamp`]. It walks over the whole value, because the value itself may end like a stamp.
pub fn split_stamp(state: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut rest = state.trim_prefix(&EXTENDED);
    match take_value(&mut rest).and_then(|_| rest.strip_prefix(&STAMP_PREFIX)) {
        Some(stamp) => (&state[..state.len() - rest.len()], Some(stamp)),
        None => (state, None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;

    /// Goal: the stored form is fixed.
    #[test]
    fn the_mark_is_a_long_header() {
        assert_eq!(add(Bytes::from_static(b"\x81\xa1a\x07")), b"\xde\x00\x01\xa1a\x07"[..]);
        assert_eq!(add(Bytes::from_static(b"\x91\x07")), b"\xdd\x00\x00\x00\x01\x07"[..]);
        assert_eq!(remove(b"\xdf\x00\x00\x00\x01\xa1a\x07"), None);
        for value in [&b"\x80"[..], b"\x90", b"\xc0", b"\x07", b""] {
            assert_eq!(add(Bytes::from_static(value)), value);
            assert_eq!(remove(value), None);
        }
    }

    /// Goal: the stored form is fixed, and a user's bytes can't imitate it.
    #[test]
    fn the_stamp_follows_the_value() {
        let stamped = b"\x91\x07\xc1\x00r\x05";
        assert_eq!(add_stamp(b"\x91\x07", &[5]), stamped[..]);
        assert_eq!(split_stamp(stamped), (&b"\x91\x07"[..], Some(&[5][..])));
        let imitation = b"\x91\xc4\x04\xc1\x00r\x05";
        assert_eq!(split_stamp(imitation), (&imitation[..], None));
    }

    #[test]
    fn a_marked_value_is_the_same_value() {
        for count in [1, 15, 16, 300] {
            let map = Value::Object(Map::from_iter((0..count).map(|key| (key.to_string(), json!(key)))));
            for value in [map, json!(vec![1; count])] {
                let plain = Bytes::from(rmp_serde::to_vec(&value).unwrap());
                let marked = add(plain.clone());
                assert_eq!(rmp_serde::from_slice::<Value>(&marked).unwrap(), value);
                assert_eq!(remove(&plain), None);
                assert_eq!(remove(&marked), Some(plain));
            }
        }
    }
}
