//! Converts between a child's type and values without one, such as the JSON of an operator.
//!
//! Such a value travels as MessagePack, in the forms that serde uses for human-readable formats. It is read as JSON would be, except that
//! an unknown field is an error: it is probably misspelt.

use std::cell::OnceCell;
use std::fmt;

use serde::de::value::{Error, MapAccessDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};

use super::guard::guard;
use super::{budget, depth, json, json_numbers, values};
use crate::base::json_forms::RAW_VALUE;

/// The deepest nesting that is read. Each level takes stack.
const DEPTH_MAX: usize = 64;

/// Encodes a value in its human-readable forms.
pub(crate) fn write(value: &(impl Serialize + ?Sized)) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map().with_human_readable();
    values::with_room_for(value, |_| value.serialize(&mut serializer))?.map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// Decodes what [`write()`] has encoded, from any type. The error names the field.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    json_numbers::read(bytes, read_unconverted)
}

fn read_unconverted<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    budget::read(depth::is_deep(bytes), |budget| {
        let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
        deserializer.set_max_depth(DEPTH_MAX);
        let value = Value::deserialize(&mut deserializer).map_err(|error| error.to_string())?;

        let unknown_field = OnceCell::new();
        let input = Input { value, unknown_field: &unknown_field };
        let typed = T::deserialize(guard(input, budget)).map_err(|error| error.to_string())?;
        match unknown_field.into_inner() {
            Some(error) => Err(error.to_string()),
            None => Ok(typed),
        }
    })
}

enum Value {
    Null,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(String),
    /// The key of a map, which is text in JSON even if it stands for a number.
    Key(String),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    Map(Vec<(Value, Value)>),
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

macro_rules! scalars {
    ($($visit:ident($type:ty) $variant:ident),*) => {
        $(fn $visit<E>(self, value: $type) -> Result<Value, E> { Ok(Value::$variant(value.into())) })*
    };
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value that JSON can express")
    }

    scalars!(visit_bool(bool) Bool, visit_u64(u64) Unsigned, visit_i64(i64) Signed, visit_f64(f64) Float);
    scalars!(visit_str(&str) Text, visit_bytes(&[u8]) Bytes);

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let as_key = |key| if let Value::Text(text) = key { Value::Key(text) } else { key };
        let mut entries = Vec::new();
        while let Some((key, value)) = map.next_entry()? {
            entries.push((as_key(key), value));
        }
        Ok(Value::Map(entries))
    }
}

/// A value that a type reads.
struct Input<'a> {
    value: Value,
    /// The error for the first unknown field. A type that falls back to a default would hide it, and lose the fields beside that one.
    unknown_field: &'a OnceCell<Error>,
}

impl IntoDeserializer<'_, Error> for Input<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! parsed_from_keys {
    ($($deserialize:ident $visit:ident),*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match &self.value {
                Value::Key(text) if text.parse::<i128>().is_ok() || text.parse::<bool>().is_ok() => {
                    visitor.$visit(text.parse().map_err(Error::custom)?)
                }
                _ => self.deserialize_any(visitor),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Input<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Input { value, unknown_field } = self;
        match value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(value),
            Value::Unsigned(value) => visitor.visit_u64(value),
            Value::Signed(value) => visitor.visit_i64(value),
            Value::Float(value) => visitor.visit_f64(value),
            Value::Text(text) | Value::Key(text) => visitor.visit_string(text),
            Value::Bytes(bytes) => visitor.visit_byte_buf(bytes),
            Value::List(list) => {
                let items = list.into_iter().map(|value| Input { value, unknown_field });
                SeqDeserializer::new(items).deserialize_any(visitor)
            }
            Value::Map(map) => visitor.visit_map(Entries::new(map, unknown_field)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if matches!(self.value, Value::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        match &self.value {
            Value::List(list) if list.is_empty() => visitor.visit_unit(),
            Value::Map(map) if map.is_empty() => visitor.visit_unit(),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &str, visitor: V) -> Result<V::Value, Error> {
        if name != RAW_VALUE {
            return visitor.visit_newtype_struct(self);
        }
        // An operator gives a `RawValue` as it is shown: as a string that holds JSON. serde_json trusts that string.
        let entries = match self.value {
            Value::Map(entries) => entries,
            text => vec![(Value::Key(RAW_VALUE.into()), text)],
        };
        let [(_, Value::Text(text))] = &entries[..] else { return Err(Error::custom("expected JSON in a string")) };
        json::read::<de::IgnoredAny>(text.as_bytes()).map_err(Error::custom)?;
        visitor.visit_map(Entries::new(entries, self.unknown_field))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Value::Map(map) = &self.value {
            for (key, _) in map {
                if let Value::Key(key) = key
                    && !fields.contains(&key.as_str())
                {
                    let error = Error::unknown_field(key, fields);
                    self.unknown_field.get_or_init(|| error.clone());
                    return Err(error);
                }
            }
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Text(name) | Value::Key(name) => visitor.visit_enum(name.into_deserializer()),
            Value::Map(map) if map.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries::new(map, self.unknown_field)))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    parsed_from_keys!(deserialize_bool visit_bool, deserialize_u8 visit_u64, deserialize_u16 visit_u64, deserialize_u32 visit_u64);
    parsed_from_keys!(deserialize_u64 visit_u64, deserialize_u128 visit_u128, deserialize_i8 visit_i64, deserialize_i16 visit_i64);
    parsed_from_keys!(deserialize_i32 visit_i64, deserialize_i64 visit_i64, deserialize_i128 visit_i128);
    forward_to_deserialize_any!(f32 f64 char str string bytes byte_buf unit seq tuple tuple_struct map identifier ignored_any);
}

/// The entries of a map. An error in a value names its key.
struct Entries<'a> {
    rest: std::vec::IntoIter<(Value, Value)>,
    next: Option<(String, Value)>,
    unknown_field: &'a OnceCell<Error>,
}

impl<'a> Entries<'a> {
    fn new(map: Vec<(Value, Value)>, unknown_field: &'a OnceCell<Error>) -> Self {
        Entries { rest: map.into_iter(), next: None, unknown_field }
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        let Some((key, value)) = self.rest.next() else { return Ok(None) };
        let name = if let Value::Key(name) = &key { name.clone() } else { "?".into() };
        self.next = Some((name, value));
        seed.deserialize(Input { value: key, unknown_field: self.unknown_field }).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (name, value) = self.next.take().ok_or_else(|| de::Error::custom("a value was read before its key"))?;
        let input = Input { value, unknown_field: self.unknown_field };
        seed.deserialize(input).map_err(|error| Error::custom(format_args!("field `{name}`: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::IpAddr;
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Mode {
        Off,
        Every(Duration),
        Between { low: i8, high: f32 },
        Pair(u8, char),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job {
        host: IpAddr,
        ports: BTreeMap<u16, Option<String>>,
        modes: Vec<Mode>,
        #[serde(default, alias = "tries")]
        retries: u32,
    }

    fn from_json(json: &serde_json::Value) -> Result<Job, String> {
        read(&write(json)?)
    }

    /// Goal: arguments from JSON are what a JSON parser makes of them, and what is shown of them can be given again.
    #[test]
    fn json_is_read_as_a_json_parser_reads_it() {
        let modes =
            json!(["Off", {"Every": {"secs": 1, "nanos": 0}}, {"Between": {"low": -1, "high": 2}}, {"Pair": [1, "x"]}]);
        let json = json!({"host": "10.0.0.1", "ports": {"80": null, "443": "tls"}, "modes": modes, "tries": 3});
        let job: Job = serde_json::from_value(json.clone()).unwrap();
        assert_eq!((from_json(&json).as_ref(), read(&write(&job).unwrap()).as_ref()), (Ok(&job), Ok(&job)));
    }

    #[test]
    fn an_error_names_the_field() {
        let error = |json| from_json(&json).unwrap_err();
        assert!(error(json!({"retrys": 1})).contains("unknown field `retrys`"));
        assert!(error(json!({"ports": {"80": 1}})).starts_with("field `ports`: field `80`: invalid type"));
        assert!(error(json!({"ports": {"70000": null}})).starts_with("field `ports`: invalid value"));
        assert!(error((0..100).fold(json!(null), |inner, _| json!([inner]))).contains("depth"));
    }
}
