//! An untyped configuration value, and its conversions to the types of fields. A file has numbers, the environment has only strings, and a
//! layered configuration has both, so each conversion accepts either. Error messages are written to follow the field's name, and never show
//! a key.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::config::host_port::read_address;
use crate::config::redact::{is_secret, quoted};

/// A value whose target type is not known yet.
#[derive(Debug)]
pub(super) enum Value {
    /// `null`, or no value after the name.
    Null,
    Bool(bool),
    Number(i128),
    Float(f64),
    Text(String),
    List(Vec<Value>),
    Table(Vec<(String, Value)>),
}

impl Value {
    /// Whether the value contains a key anywhere.
    pub(super) fn has_secret(&self) -> bool {
        match self {
            Value::Text(text) => is_secret(text),
            Value::List(values) => values.iter().any(Value::has_secret),
            Value::Table(entries) => entries.iter().any(|(name, value)| is_secret(name) || value.has_secret()),
            _ => false,
        }
    }

    /// Converts to a string. Numbers are accepted, because layered configurations turn the name `7` into one.
    pub(super) fn text(self) -> Result<String, String> {
        match self {
            Value::Text(text) => Ok(text),
            Value::Number(number) => Ok(number.to_string()),
            Value::Bool(boolean) => Ok(boolean.to_string()),
            // A float has lost its original spelling: 1.10 and 1.1 are equal.
            other => Err(format!("{other}: write a string in quotes")),
        }
    }

    pub(super) fn optional_text(self) -> Result<Option<String>, String> {
        if matches!(self, Value::Null) { Ok(None) } else { self.text().map(Some) }
    }

    /// Converts a list, or one string whose entries are separated by commas or whitespace.
    pub(super) fn texts(self) -> Result<Vec<String>, String> {
        match self {
            Value::Null => Ok(Vec::new()),
            Value::Text(text) => Ok(words(&text).map(str::to_owned).collect()),
            Value::List(values) => values.into_iter().map(Value::text).collect(),
            other => Err(format!("{other}: write a list of strings, like [\"...\", \"...\"]")),
        }
    }

    pub(super) fn boolean(self) -> Result<bool, String> {
        match &self {
            Value::Bool(boolean) => Ok(*boolean),
            Value::Text(text) if text.trim().eq_ignore_ascii_case("true") => Ok(true),
            Value::Text(text) if text.trim().eq_ignore_ascii_case("false") => Ok(false),
            other => Err(format!("{other}: write true or false")),
        }
    }

    pub(super) fn number(self) -> Result<usize, String> {
        let number = match &self {
            Value::Number(number) => usize::try_from(*number).ok(),
            // Allows digit separators, as in TOML: 16_384.
            Value::Text(text) => text.trim().replace('_', "").parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| format!("{self}: write a whole number"))
    }

    pub(super) fn duration(self) -> Result<Duration, String> {
        match &self {
            // No setting is measured in months, so `5M` means minutes.
            Value::Text(text) => humantime::parse_duration(&text.trim().to_lowercase()).map_err(|error| {
                let why = if is_secret(text) { String::new() } else { format!(" ({error})") };
                format!("{self}: write a duration with its unit, like \"5s\" or \"250ms\"{why}")
            }),
            Value::Number(number) => Err(format!(
                "{self}, without a unit: write \"{number}s\" for seconds or \"{number}ms\" for milliseconds"
            )),
            other => Err(format!("{other}: write a duration with its unit, like \"5s\" or \"250ms\"")),
        }
    }

    pub(super) fn duration_or_never(self) -> Result<Option<Duration>, String> {
        match &self {
            Value::Null => Ok(None),
            Value::Text(text) if text.trim().eq_ignore_ascii_case("never") => Ok(None),
            _ => self.duration().map(Some).map_err(|reason| format!("{reason}, or \"never\"")),
        }
    }

    pub(super) fn address(self) -> Result<SocketAddr, String> {
        match self {
            Value::Text(text) => read_address(&text),
            other => Err(format!("{other}: write an address with a port, like \"10.0.0.5:7946\"")),
        }
    }

    pub(super) fn optional_address(self) -> Result<Option<SocketAddr>, String> {
        if matches!(self, Value::Null) { Ok(None) } else { self.address().map(Some) }
    }
}

/// Splits `text` at commas and whitespace.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty())
}

/// Formats the beginning of an error message, such as `is 5`.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("is empty"),
            Value::Bool(boolean) => write!(f, "is {boolean}"),
            Value::Number(number) => write!(f, "is {number}"),
            Value::Float(float) => write!(f, "is {float}"),
            Value::Text(text) => write!(f, "is {}", quoted(text)),
            Value::List(_) => f.write_str("is a list"),
            Value::Table(_) => f.write_str("is a table"),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

/// Accepts any value, so that the parser never produces its own error, which would quote the value.
pub(super) struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        Value::deserialize(deserializer)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        Value::deserialize(deserializer)
    }

    fn visit_bool<E: Error>(self, boolean: bool) -> Result<Value, E> {
        Ok(Value::Bool(boolean))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Value, E> {
        Ok(i128::try_from(number).map_or(Value::Float(number as f64), Value::Number))
    }

    fn visit_f64<E: Error>(self, float: f64) -> Result<Value, E> {
        Ok(Value::Float(float))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Value, E> {
        Ok(Value::Text(text))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Value, E> {
        Ok(Value::Text(String::from_utf8_lossy(bytes).into_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = entries.next_element()? {
            values.push(value);
        }
        Ok(Value::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((Name(name), value)) = map.next_entry()? {
            entries.push((name, value));
        }
        Ok(Value::Table(entries))
    }
}

/// A field name, or another word that some formats write without quotes.
pub(super) struct Name(pub(super) String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match deserializer.deserialize_identifier(AnyValue)? {
            Value::Text(text) => Ok(Name(text)),
            other => other.text().map(Name).map_err(|reason| D::Error::custom(format!("a name {reason}"))),
        }
    }
}
