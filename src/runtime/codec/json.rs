//! JSON, for what the user's SQL reads and writes: the values of rows, and the bodies of messages from outside.
//!
//! Both need a store, and each store turns the feature `json` on. So the default build has no parser.

use bytes::Bytes;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{depth, shapes, values};

#[cfg(feature = "json")]
mod parser {
    use serde_json::Value;

    use super::{DeserializeOwned, IgnoredAny, Serialize};
    use crate::base::json_forms::PlainNumber;
    use crate::runtime::codec::guard::guard;
    use crate::runtime::codec::{budget, depth};

    /// Whether serde_json is known to have that feature, with which a number owns a string.
    pub(crate) const HAS_ARBITRARY_PRECISION: bool = std::mem::needs_drop::<serde_json::Number>();

    pub(crate) fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
        let parsed = parse(json);
        if HAS_ARBITRARY_PRECISION { parsed.or_else(|why| read_through_value(json).ok_or(why)) } else { parsed }
    }

    /// With `arbitrary_precision`, the parser can't read an `f64` under `tag`, `untagged` or `flatten`. A `Value` can pass one on, if its
    /// text is the shortest one.
    fn read_through_value<T: DeserializeOwned>(json: &[u8]) -> Option<T> {
        let convert = |value: &Value| {
            budget::read(depth::is_deep_json(json), |budget| {
                T::deserialize(guard(value, budget)).map_err(|error| error.to_string())
            })
        };
        let mut value = parse(json).ok()?;
        if let Ok(typed) = convert(&value) {
            return Some(typed);
        }
        shorten_floats(&mut value);
        convert(&value).ok()
    }

    fn shorten_floats(value: &mut Value) {
        let mut parts = vec![value];
        while let Some(part) = parts.pop() {
            match part {
                Value::Array(items) => parts.extend(items),
                Value::Object(entries) => parts.extend(entries.values_mut()),
                Value::Number(number) => {
                    if let Some(PlainNumber::Float(float)) = PlainNumber::parse(&number.to_string())
                        && let Some(shortest) = serde_json::Number::from_f64(float)
                    {
                        *number = shortest;
                    }
                }
                _ => {}
            }
        }
    }

    fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
        budget::read(depth::is_deep_json(json), |budget| {
            let mut parser = serde_json::Deserializer::from_slice(json);
            let value = T::deserialize(guard(&mut parser, budget)).map_err(|error| error.to_string())?;
            parser.end().map_err(|error| error.to_string())?;
            Ok(value)
        })
    }

    pub(crate) fn write<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, String> {
        serde_json::to_vec(value).map_err(|error| error.to_string())
    }

    /// Takes the next key or value from the content of a valid object or array. Returns `None` at its end.
    pub(crate) fn take_value<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
        let start = from.iter().position(|byte| !b" \t\r\n,:".contains(byte))?;
        *from = &from[start..];
        if let [b'}' | b']', ..] = from {
            return None;
        }
        let mut values = serde_json::Deserializer::from_slice(from).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        from.split_off(..values.byte_offset())
    }
}

#[cfg(not(feature = "json"))]
mod parser {
    pub(crate) const HAS_ARBITRARY_PRECISION: bool = false;

    const OFF: &str = "haulout was built without its feature `json`";

    pub(crate) fn read<T>(_: &[u8]) -> Result<T, String> {
        Err(OFF.into())
    }

    pub(crate) fn write<T: ?Sized>(_: &T) -> Result<Vec<u8>, String> {
        Err(OFF.into())
    }

    pub(crate) fn take_value<'a>(_: &mut &'a [u8]) -> Option<&'a [u8]> {
        None
    }
}

pub(crate) use parser::{HAS_ARBITRARY_PRECISION, read, take_value, write};

/// Encodes a value, unless it would not come back equal or PostgreSQL would refuse it (W7).
pub(crate) fn write_exact<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    const EXAMPLES: &str = "JSON has no NaN, no infinity, and no Some(None)";
    // serde_json writes any depth, until its stack overflows.
    let json = values::with_room_for(value, |_| write(value))??;
    depth::check_json(&json)?;
    if has_nul(&json) {
        return Err("it contains a NUL character, which PostgreSQL's jsonb refuses".into());
    }

    let before = Bytes::from(values::write(value)?);
    let again: T = read(&json).map_err(|why| format!("it would not be read back ({why}); {EXAMPLES}"))?;
    let after = Bytes::from(values::write(&again)?);
    if shapes::are_identical(&before, &after) {
        Ok(json)
    } else {
        Err(format!("it would come back changed; {EXAMPLES}"))
    }
}

/// Decodes a value as a `T`, and encodes it again.
pub(crate) fn reread<T: Serialize + DeserializeOwned>(json: &[u8]) -> Result<Bytes, String> {
    let value: T = read(json)?;
    let written = values::with_room_for(&value, |_| write(&value))?;
    written.map(Bytes::from)
}

/// Whether text is JSON that both databases take.
pub(crate) fn is_storable(json: &[u8]) -> bool {
    !has_nul(json) && read::<IgnoredAny>(json).is_ok()
}

fn has_nul(mut json: &[u8]) -> bool {
    while let Some(at) = json.iter().position(|byte| *byte == b'\\') {
        if json[at..].starts_with(b"\\u0000") {
            return true;
        }
        json = json.get(at + 2..).unwrap_or_default();
    }
    false
}

#[cfg(all(test, feature = "json"))]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_would_change_or_that_jsonb_lacks_is_refused() {
        assert!(write_exact(&f64::NAN).is_err() && write_exact(&Some(f64::INFINITY)).is_err());
        assert!(write_exact(&Some(None::<u8>)).is_err() && write_exact(&Some(())).is_err());
        assert!(write_exact(&"a\\\0".to_owned()).unwrap_err().contains("NUL"));
        assert_eq!(write_exact(&"\\u0000".to_owned()).unwrap(), br#""\\u0000""#);
        assert!(write_exact(&(0.1 + 0.2, 1e-310, -0.0, f32::MAX, u128::MAX, Some(Some(1)))).is_ok());
    }
}
