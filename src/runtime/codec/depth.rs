//! Measures the nesting of encoded values, without recursion and without their types.
//!
//! Bodies of messages, inputs and checkpoints of tasks, and rows have a fixed limit of [`LEVELS_MAX`]. Any other value may be as deep as its
//! [budget](super::budget) allows.

use smallvec::SmallVec;

use crate::base::message_pack::{EXTENDED, MARK, NIL, Token, take_token};

/// The most arrays and maps around a value. serde_json reads no more.
pub(crate) const LEVELS_MAX: usize = 127;

/// A value with more levels than this is *deep*, and is read on a [deep stack](super::stack). A level of a large struct takes 25 kB in a
/// debug build.
const SHALLOW_LEVELS: usize = 16;

fn too_deep() -> String {
    format!("it has more than {LEVELS_MAX} levels of nested lists and maps")
}

/// Checks a value in MessagePack.
pub(crate) fn check(value: &[u8]) -> Result<(), String> {
    let is_collection = |token| matches!(token, Token::Array(_) | Token::Map(_));
    if has_more_levels(value, LEVELS_MAX, is_collection) { Err(too_deep()) } else { Ok(()) }
}

/// Whether a value in MessagePack is deep.
pub(super) fn is_deep(value: &[u8]) -> bool {
    // Counting the bytes that can begin a level is much faster than parsing, and is enough for most requests.
    let begins_level = |byte: u8| matches!(byte, 0x80..=0x9f | 0xdc..=0xdf | MARK);
    has_many(value, begins_level) && exceeds(value, SHALLOW_LEVELS)
}

/// Whether a value in JSON is deep.
#[cfg(feature = "json")]
pub(super) fn is_deep_json(json: &[u8]) -> bool {
    has_many(json, |byte| matches!(byte, b'[' | b'{')) && json_exceeds(json, SHALLOW_LEVELS)
}

/// Whether a value in postcard may be deep. Only its type could tell, but each turn of a recursive type takes a byte.
pub(super) fn may_be_deep_postcard(value: &[u8]) -> bool {
    value.len() > SHALLOW_LEVELS
}

/// Whether there are enough bytes of a kind for a deep value.
fn has_many(bytes: &[u8], is_of_kind: impl Fn(u8) -> bool) -> bool {
    let mut count = 0;
    // The sum of a chunk fits into a byte, which lets the compiler add many at once.
    for chunk in bytes.chunks(128) {
        let in_chunk: u8 = chunk.iter().map(|byte| u8::from(is_of_kind(*byte))).sum();
        count += usize::from(in_chunk);
        if count > SHALLOW_LEVELS {
            return true;
        }
    }
    false
}

/// Whether a value in MessagePack has more than so many arrays, maps and marks in each other.
pub(super) fn exceeds(value: &[u8], levels: usize) -> bool {
    has_more_levels(value, levels, |token| token != Token::Scalar)
}

fn has_more_levels(value: &[u8], levels: usize, is_level: impl Fn(Token) -> bool) -> bool {
    // Each level takes a byte.
    if value.len() <= levels {
        return false;
    }

    let mut rest = value.trim_prefix(&EXTENDED);
    // How many values the innermost level still has, and the same for each level around it.
    let mut left: usize = 1;
    let mut outer = SmallVec::<usize, SHALLOW_LEVELS>::new();
    while let Some(token) = skip_token(&mut rest) {
        let values = token.values().unwrap_or(usize::MAX);
        left -= 1;
        if is_level(token) {
            outer.push(left);
            left = values;
            if outer.len() > levels {
                return true;
            }
        } else {
            left = left.saturating_add(values);
        }
        while left == 0 {
            let Some(next) = outer.pop() else { return false };
            left = next;
        }
    }
    false
}

/// Like [`take_token`], but faster for names and small numbers. Most tokens are those, and each large value is scanned before it is read.
#[inline]
fn skip_token(from: &mut &[u8]) -> Option<Token> {
    let len = match *from.first()? {
        marker @ 0xa0..=0xbf => 1 + usize::from(marker & 0x1f),
        0x00..=0x7f | NIL => 1,
        _ => return take_token(from).map(|(token, _)| token),
    };
    *from = from.get(len..)?;
    Some(Token::Scalar)
}

/// Checks a value in JSON.
pub(crate) fn check_json(json: &[u8]) -> Result<(), String> {
    if json_exceeds(json, LEVELS_MAX) { Err(too_deep()) } else { Ok(()) }
}

fn json_exceeds(json: &[u8], levels_max: usize) -> bool {
    let mut levels: usize = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => {
                // Skips the escaped character.
                bytes.next();
            }
            b'[' | b'{' if !is_in_string => levels += 1,
            b']' | b'}' if !is_in_string => levels = levels.saturating_sub(1),
            _ => {}
        }
        if levels > levels_max {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::runtime::codec::values;

    /// Arrays and maps alternate, and each has a sibling with brackets in a string.
    fn nested(levels: usize) -> Value {
        let wrap = |inner: Value, level: usize| match level % 2 {
            0 => Value::Array(vec![inner, json!("[{\\\"[")]),
            _ => Value::Object([("a".to_owned(), json!(1)), ("b".to_owned(), inner)].into_iter().collect()),
        };
        (1..levels).fold(json!([]), wrap)
    }

    #[test]
    fn both_encodings_have_the_limit_of_the_json_parser() {
        for (levels, fits) in [(LEVELS_MAX, true), (LEVELS_MAX + 1, false)] {
            let value = json!([nested(levels - 1), nested(levels - 1)]);
            let json = serde_json::to_vec(&value).unwrap();
            assert_eq!(check(&values::write(&value).unwrap()).is_ok(), fits);
            assert_eq!(check_json(&json).is_ok(), fits);
            assert_eq!(serde_json::from_slice::<Value>(&json).is_ok(), fits);
        }
    }

    #[test]
    fn a_value_is_deep_by_its_levels_and_not_by_its_size() {
        for (levels, expected) in [(SHALLOW_LEVELS, false), (SHALLOW_LEVELS + 1, true)] {
            let value = Value::Array(vec![nested(levels - 1); 100]);
            assert_eq!(is_deep(&values::write(&value).unwrap()), expected);
            #[cfg(feature = "json")]
            assert_eq!(is_deep_json(&serde_json::to_vec(&value).unwrap()), expected);
        }
    }
}
