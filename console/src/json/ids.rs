//! The form in which operators see and give child ids. Unlike with `Display`, no two ids have the same.
//!
//! An ordinary id stands for itself. Any other is percent-encoded after a prefix, which needs no quotes in a shell. The prefix is not
//! `0x`, because hashes and addresses are ordinary ids.

use haulout::{ChildId, SpecError};

use super::from_hex;

const PREFIX: &str = "bytes:";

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

/// Returns the bytes of an encoded id, which has the prefix and at least one escape.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let (first, rest) = text.strip_prefix(PREFIX)?.split_once('%')?;
    let mut bytes = Vec::from(first);
    for part in rest.split('%') {
        let (digits, plain) = part.split_at_checked(2)?;
        bytes.extend(from_hex(digits)?);
        bytes.extend(plain.bytes());
    }
    Some(bytes)
}

/// Returns the text from which [`parse_id`] gets this id back.
pub fn id_text(id: &ChildId) -> String {
    if let Ok(text) = str::from_utf8(id.as_bytes())
        && is_ordinary(text)
    {
        return text.into();
    }

    let mut text = String::from(PREFIX);
    for (at, byte) in id.as_bytes().iter().enumerate() {
        if byte.is_ascii_alphanumeric() || at > 0 && b"-_./:@".contains(byte) {
            text.push(char::from(*byte));
        } else {
            text += &format!("%{byte:02X}");
        }
    }
    text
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
        for text in ["job-7", "0xff", "海豹", r"a\nb", "a b", "-100", "50%25", "bytes:ff", "bytes:%", "bytes:%海"] {
            let id = ChildId::new(text).unwrap();
            assert_eq!((id_text(&id), parse_id(text)), (text.into(), Ok(id)));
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
