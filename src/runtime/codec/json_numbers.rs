//! Lets builds with and without serde_json's `arbitrary_precision` read each other's [numbers](json_forms).
//!
//! Only states are converted when they are written. Stored keys and children identify a request or a child by the form that
//! the writer's build gave it, so requests and arguments keep that form.
//!
//! The conversion has one gap. If a type has a `Value`, and also a field that accepts nothing but the private form of a number, a build
//! without the feature leaves the numbers in the `Value` in that form.

#[cfg(all(test, feature = "json"))]
mod tests;

use super::json::{self, HAS_ARBITRARY_PRECISION};
use crate::base::json_forms::{self, NUMBER_HEAD, PlainNumber};

const TOO_PRECISE: &str =
    "it has a number that does not fit into 64 bits: turn on serde_json's feature `arbitrary_precision` to read it";

/// Decodes a value with its numbers in the form that its type understands.
#[inline]
pub(super) fn read<T>(bytes: &[u8], decode: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    if json_forms::may_have_numbers(bytes) { read_private(bytes, decode) } else { decode(bytes) }
}

#[cold]
fn read_private<T>(bytes: &[u8], decode: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    let mut value = Err(String::new());
    try_forms(bytes, &mut |form| {
        value = decode(form);
        value.is_ok()
    })?;
    value
}

/// Passes forms of a value to a function that returns whether it has decoded them. Its last result counts.
fn try_forms(bytes: &[u8], decodes: &mut dyn FnMut(&[u8]) -> bool) -> Result<(), &'static str> {
    let Some(plain) = json_forms::with_plain_numbers(bytes) else {
        decodes(bytes);
        return Ok(());
    };
    let is_known_to_be_off = cfg!(feature = "json") && !HAS_ARBITRARY_PRECISION;
    if is_known_to_be_off && plain.is_complete && decodes(&plain.bytes) {
        return Ok(());
    }

    // The default build has no serde_json to ask, and a type may read the private form by itself. So the type is asked: if it accepts
    // numbers without digits, it takes them for maps.
    let takes_them_for_maps = !HAS_ARBITRARY_PRECISION && without_digits(bytes).is_some_and(|trial| decodes(&trial));
    if !takes_them_for_maps && decodes(bytes) {
        return Ok(());
    }

    if !plain.is_complete && !HAS_ARBITRARY_PRECISION {
        return Err(TOO_PRECISE);
    }
    decodes(&plain.bytes);
    Ok(())
}

fn without_digits(bytes: &[u8]) -> Option<Vec<u8>> {
    const EMPTY_STRING: u8 = 0xa0;
    json_forms::replace_numbers(bytes, |_, _, to| {
        to.extend_from_slice(NUMBER_HEAD);
        to.push(EMPTY_STRING);
    })
}

/// Returns the digits that serde_json gives a plain number, if they are known.
pub(super) fn text_of(number: PlainNumber) -> Option<String> {
    match number {
        PlainNumber::Unsigned(value) => Some(value.to_string()),
        PlainNumber::Negative(value) => Some(value.to_string()),
        PlainNumber::Float(value) => String::from_utf8(json::write(&value).ok()?).ok(),
    }
}

/// If the last value, from `start` on, is a private number that would come back from the plain form with the same text, converts it.
pub(super) fn make_plain(bytes: &mut Vec<u8>, start: usize) {
    let Some(text) = json_forms::take_text(&mut &bytes[start..], NUMBER_HEAD) else { return };
    let Some(number) = PlainNumber::parse(text) else { return };
    if text_of(number).as_deref() == Some(text) {
        bytes.truncate(start);
        number.put(bytes);
    }
}

/// If the map at `start` looks like a private number, gives its key a longer head. Otherwise JSON from a stranger could change when it is
/// read, or make a state unreadable.
pub(super) fn escape_map(bytes: &mut Vec<u8>, start: usize) {
    const STRING_WITH_LENGTH: u8 = 0xd9;
    if bytes[start..].starts_with(NUMBER_HEAD) {
        bytes[start + 1] = json_forms::NUMBER.len() as u8;
        bytes.insert(start + 1, STRING_WITH_LENGTH);
    }
}
