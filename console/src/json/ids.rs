//! The form in which operators see and give child ids. Unlike with `Display`, no two ids have the same.
//!
//! An ordinary id stands for itself. Any other is percent-encoded after a prefix, which needs no quotes in a shell. The prefix is not
//! `0x`, because hashes and addresses are ordinary ids.

use haulout::{ChildId, SpecError};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

const PREFIX: &str = "bytes:";

/// The bytes that are escaped after the first byte of an encoded id.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/').remove(b':').remove(b'@');

/// Whether a character could drive a terminal, or reorder the text around it.
pub fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Whether a text survives being printed, copied and given as an argument.
fn is_ordinary(text: &str) -> bool {
    let is_flag = text.strip_prefix('-').is_some_and(|rest| !rest.bytes().all(|byte| byte.is_ascii_digit()));
    !is_flag && text.trim() == text && !text.contains(is_unsafe) && decoded(text).is_none()
}

/// Returns the bytes of an encoded id. Such an id has the prefix and at least one escape, and each `%` in it begins an escape.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let encoded = text.strip_prefix(PREFIX)?;
    let bytes: Vec<u8> = percent_decode_str(encoded).collect();
    // Each escape turns three characters into one byte.
    let escapes = (encoded.len() - bytes.len()) / 2;
    let is_encoded = escapes > 0 && escapes == encoded.matches('%').count();
    is_encoded.then_some(bytes)
}

/// Returns the text from which [`parse_id`] gets this id back.
pub fn id_text(id: &ChildId) -> String {
    if let Ok(text) = str::from_utf8(id.as_bytes())
        && is_ordinary(text)
    {
        return text.into();
    }

    // Punctuation is escaped in the first byte, so that an id such as `-x` has the one escape that marks it as encoded.
    let (first, rest) = id.as_bytes().split_at(1);
    format!("{PREFIX}{}{}", percent_encode(first, NON_ALPHANUMERIC), percent_encode(rest, ESCAPED))
}

/// Like [`id_text`] for JSON, in which scripts compare ids with their own. It encodes only those that no argument could carry as they are.
pub fn id_json(id: &ChildId) -> String {
    match str::from_utf8(id.as_bytes()) {
        Ok(text) if !text.contains('\0') && decoded(text).is_none() => text.to_owned(),
        _ => id_text(id),
    }
}

/// Reads what [`id_text`] or [`id_json`] has returned. A text that is not encoded stands for itself.
///
/// # Errors
/// [`SpecError`] if the id is empty or too long.
pub fn parse_id(text: &str) -> Result<ChildId, SpecError> {
    ChildId::new(decoded(text).unwrap_or_else(|| text.into()))
}

/// Replaces the id with which a sentence of the library begins by another form.
pub fn with_id(sentence: &str, id: Option<&ChildId>, form: fn(&ChildId) -> String) -> String {
    if let Some(id) = id
        && let Some(rest) = sentence.strip_prefix(&id.to_string())
    {
        return form(id) + rest;
    }
    sentence.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_ids_stand_for_themselves() {
        for text in
            ["job-7", "0xff", "海豹", r"a\nb", "a b", "-100", "50%25", "bytes:ff", "bytes:%", "bytes:%海", "bytes:%FF%"]
        {
            let id = ChildId::new(text).unwrap();
            assert_eq!((id_text(&id), parse_id(text)), (text.into(), Ok(id)));
        }
    }

    #[test]
    fn other_ids_have_a_fixed_form() {
        let forms: [(&[u8], &str); 5] = [
            (b"\xff", "bytes:%FF"),
            (b"a\nb", "bytes:a%0Ab"),
            (b"-x", "bytes:%2Dx"),
            (b"bytes:%FF", "bytes:bytes:%25FF"),
            ("/-_./:@~+é ".as_bytes(), "bytes:%2F-_./:@%7E%2B%C3%A9%20"),
        ];
        for (bytes, text) in forms {
            assert_eq!(id_text(&ChildId::new(bytes).unwrap()), text);
        }
    }

    /// Method: every sequence of four awkward parts.
    #[test]
    fn every_id_is_read_back() {
        let parts: [&[u8]; 10] =
            [b"", b"bytes:", b"%", b"FF", b"\xff", b"\0", b"-", b" ", b"\\", "\u{202e}".as_bytes()];
        for number in 1..10_000 {
            let id = ChildId::new([1, 10, 100, 1000].map(|unit| parts[number / unit % 10]).concat()).unwrap();
            let text = id_text(&id);
            assert!(!text.contains(is_unsafe) && text.trim() == text && !text.starts_with("--"), "{text:?}");
            assert_eq!((parse_id(&text), parse_id(&id_json(&id))), (Ok(id.clone()), Ok(id)));
        }
    }
}
