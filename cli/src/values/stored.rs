//! Shows a stored value as JSON, without its Rust type.
//!
//! Unlike [`Lenient`], it shows every well-formed value, so that the rest of a state can be edited beside a NaN or a tuple as a key.

use haulout::proto::json_forms::{NUMBER_HEAD, RAW_VALUE_HEAD, take_text};
use haulout::proto::message_pack::{EXTENDED, Mark, Token, take_token, take_value};
use haulout::proto::store::{state_header, state_mark};
use haulout_console::json::{self, Lenient};
use serde_json::Value;

/// The JSON parser reads 127 levels, and the line of an export is one of them.
const DEPTH_MAX: usize = 126;
/// The library stores up to 1,023 levels, and each may have a mark.
const STORED_DEPTH_MAX: usize = 2_048;
/// A key that is a map is shown as text, so its quotes double with each key around it.
const KEY_DEPTH_MAX: usize = 4;

/// The parts of a saved state.
pub(crate) struct StoredState<'a> {
    pub(crate) version: u32,
    pub(crate) value: &'a [u8],
    /// Says which releases of the service have written its fields.
    pub(crate) stamp: Option<&'a [u8]>,
}

impl<'a> StoredState<'a> {
    pub(crate) fn split(state: &'a [u8]) -> Self {
        let (version, rest) = state_header::split(state);
        let (value, stamp) = state_mark::split_stamp(rest);
        StoredState { version, value, stamp }
    }
}

/// The outermost level of an encoded value. Each part is a whole value.
pub(super) enum Shape<'a> {
    Scalar,
    List(Vec<&'a [u8]>),
    Map(Vec<(&'a [u8], &'a [u8])>),
    /// A mark that JSON does not show, such as the one for `Some(None)`, and the value after it.
    Marked(&'a [u8]),
    /// A value that is stored in two forms, of which this is the human-readable one.
    TwoForms(&'a [u8]),
    /// A number from a service with serde_json's `arbitrary_precision`. It is shown as text if it would be rounded.
    Digits,
    /// A `RawValue` of serde_json, which is shown as text.
    RawJson,
}

impl Shape<'_> {
    pub(super) fn of(mut bytes: &[u8]) -> Option<Shape<'_>> {
        if take_text(&mut bytes, NUMBER_HEAD).is_some() {
            return Some(Shape::Digits);
        }
        if take_text(&mut bytes, RAW_VALUE_HEAD).is_some() {
            return Some(Shape::RawJson);
        }
        let (token, _) = take_token(&mut bytes)?;
        let mut next = || take_value(&mut bytes);
        Some(match token {
            Token::Scalar => Shape::Scalar,
            Token::Array(len) => Shape::List((0..len).map(|_| next()).collect::<Option<_>>()?),
            Token::Map(len) => Shape::Map((0..len).map(|_| Some((next()?, next()?))).collect::<Option<_>>()?),
            Token::Mark(Mark::TwoForms) => Shape::TwoForms(next()?),
            Token::Mark(_) => Shape::Marked(next()?),
        })
    }
}

/// Splits an encoded value into its prefix, which may be empty, and the rest.
pub(super) fn split_prefix(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(if bytes.starts_with(&EXTENDED) { EXTENDED.len() } else { 0 })
}

/// Returns the value that these bytes are as a whole, or `None` if they are malformed or nested too deeply.
pub(crate) fn show(bytes: &[u8]) -> Option<Value> {
    show_to_depth(bytes, DEPTH_MAX)
}

/// Returns a value only if it is too deep for [`show`]. It needs the large stack of the thread that runs the command.
pub(crate) fn show_if_deep(bytes: &[u8]) -> Option<Value> {
    if show(bytes).is_some() {
        return None;
    }
    show_to_depth(bytes, STORED_DEPTH_MAX)
}

fn show_to_depth(bytes: &[u8], depth: usize) -> Option<Value> {
    let (_, mut rest) = split_prefix(bytes);
    let value = take(&mut rest, depth, KEY_DEPTH_MAX)?;
    rest.is_empty().then_some(value)
}

/// Returns the text of a key.
pub(super) fn show_key(bytes: &[u8]) -> Option<String> {
    show(bytes).map(key_text)
}

fn key_text(key: Value) -> String {
    if let Value::String(text) = key { text } else { key.to_string() }
}

fn take(from: &mut &[u8], depth: usize, key_depth: usize) -> Option<Value> {
    if let Some(digits) = take_text(from, NUMBER_HEAD) {
        return Some(json::number(digits));
    }
    if let Some(text) = take_text(from, RAW_VALUE_HEAD) {
        return Some(text.into());
    }
    let (token, bytes) = take_token(from)?;
    if token == Token::Scalar {
        return Some(scalar(bytes));
    }
    // Bytes are shown as a list, which takes a level too.
    let depth = depth.checked_sub(1).filter(|depth| *depth > 0)?;
    match token {
        Token::Array(len) => (0..len).map(|_| take(from, depth, key_depth)).collect(),
        Token::Map(len) => {
            let entry = |_| {
                let key = key_text(take(from, depth, key_depth.checked_sub(1)?)?);
                Some((key, take(from, depth, key_depth)?))
            };
            (0..len).map(entry).collect::<Option<_>>().map(Value::Object)
        }
        Token::Mark(Mark::TwoForms) => {
            let readable = take(from, depth, key_depth)?;
            let _compact = take_value(from)?;
            Some(readable)
        }
        _ => take(from, depth, key_depth),
    }
}

fn scalar(bytes: &[u8]) -> Value {
    match (rmp_serde::from_slice(bytes), rmp_serde::from_slice::<f64>(bytes)) {
        (Ok(Lenient(value)), _) => value,
        // NaN, inf or -inf.
        (_, Ok(number)) => number.to_string().into(),
        // An extension type of MessagePack.
        _ => bytes.into(),
    }
}

/// Whether `edited` is `stored`, or what a tool that holds all numbers as `f64` makes of it, as jq 1.6 and JavaScript do.
pub(crate) fn is_untouched(stored: &Value, edited: &Value) -> bool {
    match (stored, edited) {
        (Value::Number(stored), Value::Number(edited)) => {
            let (Some(near), Some(other)) = (stored.as_f64(), edited.as_f64()) else { return false };
            match (stored.as_i128(), edited.as_i128()) {
                // Tools print the shortest digits that identify the `f64`, 17 digits, or all.
                (Some(exact), Some(edited)) => {
                    let is_printed = || {
                        edited == near as i128
                            || near.to_string() == edited.to_string()
                            || from_scientific(&format!("{near:.16e}")) == Some(edited)
                    };
                    edited == exact || near == other && is_printed()
                }
                (Some(_), None) if near.abs() < 1e15 => near == other,
                // The parser's last digit is not exact.
                _ => (near - other).abs() <= near.abs() * 1e-15,
            }
        }
        (Value::Array(stored), Value::Array(edited)) => {
            stored.len() == edited.len() && stored.iter().zip(edited).all(|(a, b)| is_untouched(a, b))
        }
        (Value::Object(stored), Value::Object(edited)) => {
            stored.len() == edited.len()
                && stored.iter().all(|(key, a)| edited.get(key).is_some_and(|b| is_untouched(a, b)))
        }
        // An export of 0.1.7 shows the private forms of serde_json.
        (Value::Number(_) | Value::String(_), Value::Object(edited)) => {
            json::without_private_form(edited.clone()).as_ref() == Ok(stored)
        }
        _ => stored == edited,
    }
}

/// Returns the integer that 17 digits and an exponent of 16 or more stand for.
fn from_scientific(text: &str) -> Option<i128> {
    let (digits, exponent) = text.split_once('e')?;
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(16)?;
    Some(digits.replace('.', "").parse::<i128>().ok()? * 10_i128.pow(zeros))
}
