//! How packets are protected, and how that is written. Whatever is wrong with it is told without the texts that are there.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::{Deserialize, Deserializer, Error};

use super::fields::unknown;
use super::value::Value;
use crate::config::key::{self, Key};
use crate::config::redact::shown;

/// The fields below `security`.
pub(super) const NAMES: [&str; 5] = ["mode", "allow_beyond_loopback", "keys", "file", "env"];

/// From here on what stands where a key belongs may be one.
const SECRET_BYTES_MIN: usize = 16;

/// How packets are protected from those who are not in the cluster.
///
/// Nodes with a keyring and nodes in plaintext refuse and count each other's packets.
///
/// In a file, `mode` may be left out where there is any of `keys`, `file` and `env`.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "mode", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Security {
    /// Nothing: whoever can send a packet to a node owns the cluster. Accepted on loopback only.
    Plaintext {
        /// Accept it on other networks too. Say yes only where every host that can reach the port is trusted.
        allow_beyond_loopback: bool,
    },
    /// Every packet is sealed with the first key and opened with any of them. Keys come from the three places in this
    /// order, at most 16 in all; the same keys on every node, but for the time of a rotation.
    ///
    /// A key is made by [`Key::generate`](crate::Key) or `head -c 32 /dev/urandom | base64`.
    Keyring {
        /// Keys themselves. Default: none.
        keys: Vec<Key>,
        /// A file with one key per line; empty lines and what follows a `#` are passed over. Read when the node starts.
        /// Default: none.
        file: Option<PathBuf>,
        /// The name of an environment variable with keys, separated by commas or white space. Read when the node starts.
        /// Default: none.
        env: Option<String>,
    },
    /// What a file or the environment says can't be used, and a key is near: [`Config::check`](crate::Config::check) refuses it with
    /// these reasons. It is read without an error, because an error would show the line of the file, with the key.
    Unusable {
        /// What is wrong and what to write, without any key.
        reasons: Vec<String>,
    },
}

impl Security {
    /// The keys that are here, without those in a file or a variable; `None` for plaintext.
    pub(crate) fn keys(&self) -> Option<&[Key]> {
        match self {
            Security::Plaintext { .. } | Security::Unusable { .. } => None,
            Security::Keyring { keys, .. } => Some(keys),
        }
    }
}

impl Default for Security {
    fn default() -> Self {
        Security::Plaintext { allow_beyond_loopback: false }
    }
}

/// Shows no key, not even one that stands in the place of a file or a variable.
impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Security::Plaintext { allow_beyond_loopback } => {
                f.debug_struct("Plaintext").field("allow_beyond_loopback", allow_beyond_loopback).finish()
            }
            Security::Keyring { keys, file, env } => {
                let file = file.as_ref().map(|file| Shown(file.to_string_lossy().into_owned()));
                let env = env.clone().map(Shown);
                f.debug_struct("Keyring").field("keys", keys).field("file", &file).field("env", &env).finish()
            }
            Security::Unusable { reasons } => f.debug_struct("Unusable").field("reasons", reasons).finish(),
        }
    }
}

/// A text whose `Debug` hides a key.
pub(super) struct Shown(pub(super) String);

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown(&self.0))
    }
}

impl<'de> Deserialize<'de> for Security {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let may_show_key = may_hold_key(&value);
        match read(value, |field| format!("security.{field}")) {
            Ok(security) => Ok(security),
            Err(reasons) if may_show_key => Ok(Security::Unusable { reasons }),
            Err(reasons) => Err(D::Error::custom(reasons.join("; "))),
        }
    }
}

/// Whether anything in it is a key, or too long to be sure that it is none.
fn may_hold_key(value: &Value) -> bool {
    let is_long = |value: &Value| matches!(value, Value::Text(text) if text.len() >= SECRET_BYTES_MIN);
    let is_near = |(name, value): &(String, Value)| match value {
        Value::List(values) => values.iter().any(is_long),
        value => !["file", "env", "mode"].contains(&name.as_str()) && is_long(value),
    };
    value.has_secret() || matches!(value, Value::Table(entries) if entries.iter().any(is_near))
}

/// What these fields mean, or everything that is wrong with them. `called` says what a field is called where it was written.
pub(super) fn read(value: Value, called: impl Fn(&str) -> String) -> Result<Security, Vec<String>> {
    let entries = match value {
        Value::Table(entries) => entries,
        Value::Nothing => return Ok(Security::default()),
        other => return Err(vec![format!("security {other}: write [security], and mode = \"keyring\" below it")]),
    };
    let (mut written, mut wrong) = (Written::default(), Vec::new());
    for (name, value) in entries {
        let taken = if NAMES.contains(&name.as_str()) || name == "reasons" {
            written.take(&name, value).map_err(|reason| format!("{} {reason}", called(&name)))
        } else {
            Err(unknown("security", &name, NAMES))
        };
        wrong.extend(taken.err());
    }
    let mode = written.mode(&called).map_err(|reason| wrong.push(reason));
    match mode {
        Ok(security) if wrong.is_empty() => Ok(security),
        _ => Err(wrong),
    }
}

/// What was written, field by field.
#[derive(Default)]
struct Written {
    mode: Option<String>,
    allow_beyond_loopback: bool,
    keys: Vec<Key>,
    file: Option<String>,
    env: Option<String>,
    /// Why an earlier reading was unusable.
    reasons: Vec<String>,
}

impl Written {
    fn take(&mut self, name: &str, value: Value) -> Result<(), String> {
        match name {
            "mode" => self.mode = value.text_if_any()?,
            "allow_beyond_loopback" => self.allow_beyond_loopback = value.truth()?,
            "file" => self.file = value.text_if_any()?,
            "env" => self.env = value.text_if_any()?,
            "reasons" => self.reasons = value.texts()?,
            _ => {
                for (entry, text) in (1..).zip(value.texts()?) {
                    self.keys.push(key::read(&text).map_err(|error| format!("has no key in entry {entry}: {error}"))?);
                }
            }
        }
        Ok(())
    }

    /// Layers of configuration leave fields of the other mode behind, with their defaults.
    fn mode(self, called: &impl Fn(&str) -> String) -> Result<Security, String> {
        let Written { mode, allow_beyond_loopback, keys, file, env, reasons } = self;
        let given = [("keys", !keys.is_empty()), ("file", file.is_some()), ("env", env.is_some())];
        let given = given.into_iter().find(|(_, is_given)| *is_given).map(|(name, _)| called(name));
        let name = called("mode");
        match (mode.as_deref().map(|mode| mode.trim().to_lowercase()).as_deref(), given) {
            (Some("keyring"), _) | (None, Some(_)) => {
                Ok(Security::Keyring { keys, file: file.map(PathBuf::from), env })
            }
            (Some("plaintext"), None) => Ok(Security::Plaintext { allow_beyond_loopback }),
            (Some("plaintext"), Some(given)) => {
                Err(format!("{name} is \"plaintext\", which has no keys: write \"keyring\", or remove {given}"))
            }
            (Some("unusable"), _) if !reasons.is_empty() => Ok(Security::Unusable { reasons }),
            (Some(_), _) => {
                let mode = shown(&mode.unwrap_or_default());
                Err(format!("{name} is {mode}: write \"keyring\" or \"plaintext\""))
            }
            (None, None) => Err(format!("{name} is missing: write \"keyring\" or \"plaintext\"")),
        }
    }
}
