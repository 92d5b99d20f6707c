//! The `Deserialize` implementations of the configuration, which use the tables of its fields.
//!
//! File parsers quote the offending line in their errors, which end up in logs. So a value that contains a key never causes an error here.
//! It produces [`Security::Unusable`] instead, which `Config::check` rejects.

use std::fmt;
use std::net::SocketAddr;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::fields::{Field, LIMITS, NODE, unknown};
use super::value::{AnyValue, Name, Value};
use super::{Config, Limits, Profile, Security};
use crate::config::redact::is_secret;

/// The field names given to serde, which passes on only these under `#[serde(flatten)]`.
const NAMES: &[&str] = &{
    let mut names = ["security"; NODE.len() + 2];
    let mut at = 0;
    while at < NODE.len() {
        names[at] = NODE[at].name;
        at += 1;
    }
    names[at] = "limits";
    names
};

/// Deserializes the value of one field whose name has already been read.
struct FieldSeed<'a, T: 'static> {
    /// `security`, `limits`, or empty for the top level.
    table: &'static str,
    fields: &'static [Field<T>],
    name: &'a str,
    target: &'a mut T,
    /// The errors of values that contain a key.
    hidden: &'a mut Vec<String>,
}

impl<'de, T> DeserializeSeed<'de> for FieldSeed<'_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let value = match self.name {
            // Some formats write it without quotes, and accept that only when an identifier is requested.
            "profile" => deserializer.deserialize_identifier(AnyValue)?,
            "bind" | "advertise" if !deserializer.is_human_readable() => {
                let addr = Option::<SocketAddr>::deserialize(deserializer)?;
                addr.map_or(Value::Null, |addr| Value::Text(addr.to_string()))
            }
            _ => Value::deserialize(deserializer)?,
        };

        let has_secret = is_secret(self.name) || value.has_secret();
        let set = match self.fields.iter().find(|field| field.name == self.name) {
            Some(field) => (field.set)(self.target, value).map_err(|reason| {
                let dot = if self.table.is_empty() { "" } else { "." };
                format!("{}{dot}{} {reason}", self.table, self.name)
            }),
            None if self.table.is_empty() => Err(unknown("", self.name, NAMES.iter().copied())),
            None => Err(unknown(self.table, self.name, self.fields.iter().map(|field| field.name))),
        };
        match set {
            Err(reason) if has_secret => self.hidden.push(reason),
            Err(reason) => return Err(D::Error::custom(reason)),
            Ok(()) => {}
        }
        Ok(())
    }
}

/// Rejects a value that should have been a table. If the value contains a key, the error goes to `hidden` instead.
fn reject_non_table<E: Error>(name: &str, value: &Value, hidden: &mut Vec<String>) -> Result<(), E> {
    let reason = format!("{name} {value}: write a table of fields");
    if !value.has_secret() {
        return Err(E::custom(reason));
    }
    hidden.push(reason);
    Ok(())
}

/// Rejects a duplicate field, which some formats allow. A name that may be a key is reported later, as unknown.
fn reject_duplicate<E: Error>(seen: &mut Vec<String>, name: &str) -> Result<(), E> {
    if seen.iter().any(|before| before == name) && !is_secret(name) {
        return Err(E::custom(format!("duplicate field `{name}`: remove one")));
    }
    seen.push(name.to_owned());
    Ok(())
}

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields;

        impl<'de> Visitor<'de> for Fields {
            type Value = Config;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the configuration of a haulout node")
            }

            fn visit_unit<E: Error>(self) -> Result<Config, E> {
                Ok(Config::default())
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Config, E> {
                let mut hidden = Vec::new();
                reject_non_table("the configuration", &Value::Text(text.into()), &mut hidden)?;
                Ok(Config { security: Security::Unusable { reasons: hidden }, ..Config::default() })
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Config, A::Error> {
                let mut hidden = Vec::new();
                reject_non_table("the configuration", &AnyValue.visit_seq(list)?, &mut hidden)?;
                Ok(Config { security: Security::Unusable { reasons: hidden }, ..Config::default() })
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Config, A::Error> {
                let mut config = Config::default();
                let mut hidden = Vec::new();
                let mut seen = Vec::new();
                while let Some(Name(name)) = map.next_key()? {
                    reject_duplicate(&mut seen, &name)?;
                    let target = &mut config;
                    let hidden = &mut hidden;
                    match name.as_str() {
                        "security" => target.security = map.next_value()?,
                        "limits" => map.next_value_seed(LimitsTable { limits: &mut target.limits, hidden })?,
                        name => map.next_value_seed(FieldSeed { table: "", fields: NODE, name, target, hidden })?,
                    }
                }

                if !hidden.is_empty() {
                    if let Security::Unusable { reasons } = config.security {
                        hidden.extend(reasons);
                    }
                    config.security = Security::Unusable { reasons: hidden };
                }
                Ok(config)
            }
        }
        deserializer.deserialize_struct("Config", NAMES, Fields)
    }
}

/// Deserializes the `limits` table.
struct LimitsTable<'a> {
    limits: &'a mut Limits,
    hidden: &'a mut Vec<String>,
}

impl<'de> DeserializeSeed<'de> for LimitsTable<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for LimitsTable<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the table `limits`")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        reject_non_table("limits", &Value::Text(text.into()), self.hidden)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<(), A::Error> {
        reject_non_table("limits", &AnyValue.visit_seq(list)?, self.hidden)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut seen = Vec::new();
        while let Some(Name(name)) = map.next_key()? {
            reject_duplicate(&mut seen, &name)?;
            let target = &mut *self.limits;
            let hidden = &mut *self.hidden;
            map.next_value_seed(FieldSeed { table: "limits", fields: LIMITS, name: &name, target, hidden })?;
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Limits {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut limits = Limits::default();
        let mut hidden = Vec::new();
        LimitsTable { limits: &mut limits, hidden: &mut hidden }.deserialize(deserializer)?;
        if hidden.is_empty() { Ok(limits) } else { Err(D::Error::custom(hidden.join("; "))) }
    }
}

impl<'de> Deserialize<'de> for Profile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = deserializer.deserialize_identifier(AnyValue)?;
        value.profile().map_err(|reason| D::Error::custom(format!("profile {reason}")))
    }
}
