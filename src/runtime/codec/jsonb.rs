//! What PostgreSQL's `jsonb` makes of JSON, to find the requests that it would harm.
//!
//! It sorts the keys of objects by length and then by their bytes, keeps the last of equal keys, writes numbers without an exponent, drops
//! the sign of a zero, and adds a space after each comma and colon.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{json, outline};
use crate::base::ordered::OrdMap;

/// Whether a request with this JSON comes out of `jsonb` equal.
pub(crate) fn keeps<R: Serialize + DeserializeOwned>(request: &R, json: &[u8]) -> bool {
    let Some(printed) = print(json) else { return false };
    json::read::<R>(&printed).is_ok_and(|arrived| outline::are_exactly_equal(request, &arrived))
}

/// Returns the text of the `jsonb` for JSON as serde_json writes it, or `None` for any other. It recurses once for each level.
pub(crate) fn print(mut json: &[u8]) -> Option<Vec<u8>> {
    let printed = take_value(&mut json)?;
    json.is_empty().then_some(printed)
}

/// Takes a byte from the front, if it is this one.
fn take_byte(from: &mut &[u8], expected: u8) -> bool {
    let Some(rest) = from.strip_prefix(&[expected]) else { return false };
    *from = rest;
    true
}

fn take_value(from: &mut &[u8]) -> Option<Vec<u8>> {
    if take_byte(from, b'[') {
        return take_array(from);
    }
    if take_byte(from, b'{') {
        return take_object(from);
    }
    if from.starts_with(b"\"") {
        return take_string(from).map(<[u8]>::to_vec);
    }
    let len = from.iter().position(|byte| b",]}".contains(byte)).unwrap_or(from.len());
    let word = std::str::from_utf8(from.split_off(..len)?).ok()?;
    match word {
        "null" | "true" | "false" => Some(word.into()),
        number => print_number(number).map(String::into_bytes),
    }
}

/// Returns a string with its quotes. `jsonb` escapes the same characters in the same way.
fn take_string<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut end = 1;
    loop {
        match from.get(end)? {
            b'"' => return from.split_off(..=end),
            b'\\' => end += 2,
            _ => end += 1,
        }
    }
}

fn take_array(from: &mut &[u8]) -> Option<Vec<u8>> {
    let mut items = Vec::new();
    while !take_byte(from, b']') {
        items.push(take_value(from)?);
        take_byte(from, b',');
    }
    Some([b"[", &items.join(&b", "[..])[..], b"]"].concat())
}

fn take_object(from: &mut &[u8]) -> Option<Vec<u8>> {
    let mut entries = OrdMap::new();
    while !take_byte(from, b'}') {
        let quoted = take_string(from)?;
        let key: String = json::read(quoted).ok()?;
        take_byte(from, b':');
        let value = take_value(from)?;
        entries.insert((key.len(), key), [quoted, b": ", &value].concat());
        take_byte(from, b',');
    }
    let entries = Vec::from_iter(entries.into_values());
    Some([b"{", &entries.join(&b", "[..])[..], b"}"].concat())
}

/// Moves the decimal point by the exponent. All digits are kept, also zeros at the end.
fn print_number(number: &str) -> Option<String> {
    let unsigned = number.trim_prefix('-');
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent: i16 = exponent.parse().ok()?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let decimals = fraction.len() as isize - isize::from(exponent);
    if decimals < 0 {
        digits += &"0".repeat(decimals.unsigned_abs());
    }
    let decimals = decimals.max(0).unsigned_abs();

    let significant = digits.trim_start_matches('0');
    let sign = if number.starts_with('-') && !significant.is_empty() { "-" } else { "" };
    let padded = format!("{significant:0>width$}", width = decimals + 1);
    let (whole, fraction) = padded.split_at(padded.len() - decimals);
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole}{point}{fraction}"))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// JSON, and its `jsonb` as text. A test of the store compares these with PostgreSQL.
    pub(crate) const SAMPLES: [(&str, &str); 4] = [
        (r#"{"bb":1,"c":[true,null,{}],"a":[],"c":2}"#, r#"{"a": [], "c": 2, "bb": 1}"#),
        (r#"{"é":"\"],\\\u0001\n","\n":"🙂","ab":0}"#, r#"{"\n": "🙂", "ab": 0, "é": "\"],\\\u0001\n"}"#),
        ("[1e21,1.5e+3,-1.25e1,1.50,0]", "[1000000000000000000000, 1500, -12.5, 1.50, 0]"),
        ("[-0.0,-0,5e-7,-1.5e-7,0.001]", "[0.0, 0, 0.0000005, -0.00000015, 0.001]"),
    ];

    #[test]
    fn json_is_printed_as_postgres_does() {
        for (json, printed) in SAMPLES {
            assert_eq!(print(json.as_bytes()).map(String::from_utf8), Some(Ok(printed.to_owned())));
        }
        for malformed in ["", "[", "[1", r#"{"a""#, "[,]", "1e99999"] {
            assert_eq!(print(malformed.as_bytes()), None, "{malformed}");
        }
    }
}
