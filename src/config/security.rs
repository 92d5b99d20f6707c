//! The security settings and their parser. Error messages never quote a value that may be a key.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::{Deserialize, Deserializer, Error};

use super::fields::{SECURITY, unknown};
use super::value::Value;
use crate::config::key::{self, Key};
use crate::config::redact::quoted;

/// A string of at least this length is treated as a possible key if it is written where keys belong.
const SECRET_BYTES_MIN: usize = 16;

/// How packets are encrypted and authenticated.
///
/// Nodes with a keyring and nodes in plaintext mode refuse each other's packets, and count them.
///
/// In a file, `mode` may be omitted if `keys`, `file` or `env` is set.
///
/// # Deriving the key from an existing secret
/// If your replicas already share a secret, you can derive the key from that secret instead of distributing a new key. The secret must be
/// random, and not a password. This function uses the crates `hkdf` and `sha2`:
///
/// ```rust,ignore
/// fn security(secret: &str) -> Security {
///     assert!(secret.len() >= 32, "the secret is too short");
///     let (key, _) = hkdf::Hkdf::<sha2::Sha256>::extract(Some(b"haulout key"), secret.as_bytes());
///     Security::Keyring { keys: vec![Key::new(key.into())], file: None, env: None }
/// }
/// ```
///
/// The following shell command derives the same key, for example for the program `haulout`:
///
/// ```sh
/// [ ${#APP_SECRET} -ge 32 ] && export HAULOUT_SECURITY_KEYS="$(printf %s "$APP_SECRET" |
///   openssl dgst -sha256 -hmac 'haulout key' -binary | base64)"
/// ```
///
/// Anyone who has the secret controls the cluster. Changing the secret changes the key, so it requires a key rotation.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "mode", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Security {
    /// No protection: anyone who can send a packet to a node controls the cluster. By default, this is accepted only on loopback.
    Plaintext {
        /// Accepts plaintext on other networks too. Enable this only if every host that can reach the port is trusted.
        allow_beyond_loopback: bool,
    },
    /// The first key encrypts every packet, and any key decrypts. Keys are loaded from `keys`, `file` and `env`, in that order, up to 16 in
    /// total. Every node must have the same keys, except during a rotation.
    ///
    /// Every datagram and frame is encrypted and authenticated with XChaCha20-Poly1305, which adds 36 bytes per packet.
    ///
    /// Generate a key with [`Key::generate`](crate::Key) or `head -c 32 /dev/urandom | base64`.
    Keyring {
        /// Keys that are given directly. Default: none.
        keys: Vec<Key>,
        /// A file with one key per line, read when the node starts. Empty lines and comments that begin with `#` are ignored. Default:
        /// none.
        ///
        /// The file may be UTF-8, or UTF-16 with a byte order mark, and may have up to 1 MiB. A world-readable file causes a warning.
        file: Option<PathBuf>,
        /// The name of an environment variable that contains keys, separated by commas or whitespace. It is read when the node starts.
        /// Default: none.
        env: Option<String>,
    },
    /// The configuration is invalid at a place that may contain a key. [`Config::check`](crate::Config::check) rejects it with these
    /// reasons. Deserialization succeeds, because a parse error would quote the line with the key.
    #[doc(alias = "Invalid")]
    Unusable {
        /// What is wrong and how to correct it. The messages contain no keys.
        reasons: Vec<String>,
    },
}

impl Security {
    /// Returns the keys that are given directly, without those in a file or variable. `None` if there is no keyring.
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

/// Hides keys, even one that was written in place of a file or variable name.
impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Security::Plaintext { allow_beyond_loopback } => {
                f.debug_struct("Plaintext").field("allow_beyond_loopback", allow_beyond_loopback).finish()
            }
            Security::Keyring { keys, file, env } => {
                let file = file.as_ref().map(|file| Redacted(file.to_string_lossy().into_owned()));
                let env = env.clone().map(Redacted);
                f.debug_struct("Keyring").field("keys", keys).field("file", &file).field("env", &env).finish()
            }
            Security::Unusable { reasons } => f.debug_struct("Unusable").field("reasons", reasons).finish(),
        }
    }
}

/// A string whose `Debug` output hides keys.
pub(super) struct Redacted(pub(super) String);

impl fmt::Debug for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&quoted(&self.0))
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

/// Whether `value` contains a key, or a string that is long enough to be one.
fn may_hold_key(value: &Value) -> bool {
    let is_long = |value: &Value| matches!(value, Value::Text(text) if text.len() >= SECRET_BYTES_MIN);
    let is_near = |(name, value): &(String, Value)| match value {
        Value::List(values) => values.iter().any(is_long),
        value => !["file", "env", "mode"].contains(&name.as_str()) && is_long(value),
    };
    value.has_secret() || matches!(value, Value::Table(entries) if entries.iter().any(is_near))
}

/// Parses the `security` table, or returns all of its errors. `field_name` returns a field's name as the user wrote it.
pub(super) fn read(value: Value, field_name: impl Fn(&str) -> String) -> Result<Security, Vec<String>> {
    let entries = match value {
        Value::Table(entries) => entries,
        Value::Null => return Ok(Security::default()),
        other => return Err(vec![format!("security {other}: write [security], and mode = \"keyring\" below it")]),
    };

    let mut written = RawSecurity::default();
    let mut errors = Vec::new();
    for (name, value) in entries {
        let taken = if SECURITY.contains(&name.as_str()) || name == "reasons" {
            written.take(&name, value).map_err(|reason| format!("{} {reason}", field_name(&name)))
        } else {
            Err(unknown("security", &name, SECURITY))
        };
        if let Err(reason) = taken {
            errors.push(reason);
        }
    }

    // The mode may be omitted beside keys, so it is not missing if the field that would imply it has a mistake.
    if written.mode.is_none() && !errors.is_empty() {
        return Err(errors);
    }
    match written.mode(&field_name) {
        Ok(security) if errors.is_empty() => Ok(security),
        Ok(_) => Err(errors),
        Err(reason) => {
            errors.push(reason);
            Err(errors)
        }
    }
}

/// The fields as the user wrote them.
#[derive(Default)]
struct RawSecurity {
    mode: Option<String>,
    allow_beyond_loopback: bool,
    keys: Vec<Key>,
    file: Option<String>,
    env: Option<String>,
    /// The reasons of a serialized `Security::Unusable`.
    reasons: Vec<String>,
}

impl RawSecurity {
    fn take(&mut self, name: &str, value: Value) -> Result<(), String> {
        match name {
            "mode" => self.mode = value.optional_text()?,
            "allow_beyond_loopback" => self.allow_beyond_loopback = value.boolean()?,
            "file" => self.file = value.optional_text()?,
            "env" => self.env = value.optional_text()?,
            "reasons" => self.reasons = value.texts()?,
            _ => {
                for (entry, text) in (1..).zip(value.texts()?) {
                    let key =
                        key::read(&text).map_err(|error| format!("has an invalid key in entry {entry}: {error}"))?;
                    self.keys.push(key);
                }
            }
        }
        Ok(())
    }

    /// Determines the mode. Default values of the other mode's fields are ignored, because layered configurations leave them behind.
    fn mode(self, field_name: &impl Fn(&str) -> String) -> Result<Security, String> {
        let RawSecurity { mode, allow_beyond_loopback, keys, file, env, reasons } = self;
        let given = [("keys", !keys.is_empty()), ("file", file.is_some()), ("env", env.is_some())];
        let given = given.into_iter().find(|(_, is_given)| *is_given).map(|(name, _)| field_name(name));
        let name = field_name("mode");
        let normalized = mode.as_deref().map(|mode| mode.trim().to_lowercase());
        match (normalized.as_deref(), given) {
            (Some("keyring"), _) | (None, Some(_)) => {
                Ok(Security::Keyring { keys, file: file.map(PathBuf::from), env })
            }
            (Some("plaintext"), None) => Ok(Security::Plaintext { allow_beyond_loopback }),
            (Some("plaintext"), Some(given)) => {
                Err(format!("{name} is \"plaintext\", which has no keys: write \"keyring\", or remove {given}"))
            }
            (Some("unusable"), _) if !reasons.is_empty() => Ok(Security::Unusable { reasons }),
            (Some(_), _) => {
                let mode = quoted(&mode.unwrap_or_default());
                Err(format!("{name} is {mode}: write \"keyring\" or \"plaintext\""))
            }
            (None, None) => Err(format!("{name} is missing: write \"keyring\" or \"plaintext\"")),
        }
    }
}
