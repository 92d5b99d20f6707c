//! Pre-shared keys and their text form. `proto::packet` encrypts with them.

use std::fmt;
use std::str::FromStr;

use base64ct::{Base64, Base64Unpadded, Base64UrlUnpadded, Encoding};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;
use zeroize::Zeroize;

use crate::config::redact::hide;
use crate::debug_with_message::debug_with_message;

/// The length of a key in bytes.
const BYTES: usize = 32;

/// The length of a key in base64.
const TEXT_BYTES: usize = 44;

/// The maximum number of keys in a keyring. Rotation needs two. Each further key with the same short id costs one more decryption attempt
/// for every packet that is not for this cluster.
pub(crate) const KEYS_MAX: usize = 16;

/// The command that generates a key, for error messages.
pub(crate) const HOW_TO_MAKE: &str = "head -c 32 /dev/urandom | base64";

/// A secret shared by the nodes of a cluster: 32 random bytes, written as 44 characters of base64.
///
/// Anyone who has the key has full control of the cluster. `Debug` hides it, but serializing a [`Config`](crate::Config) that contains it
/// does not.
///
/// # Example
/// ```
/// let key: haulout::Key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=".parse()?;
/// assert_eq!(format!("{key:?}"), "Key(..)");
/// assert!("password".parse::<haulout::Key>().is_err());
/// # Ok::<(), haulout::KeyError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; BYTES]);

impl Key {
    /// Creates a key from bytes. They must be random: a password or its hash can be guessed.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Key(bytes)
    }

    /// Generates a key with the operating system's random number generator.
    ///
    /// # Panics
    /// If the operating system cannot provide random numbers, which does not happen on a supported system once it has booted.
    #[cfg(feature = "runtime")]
    pub fn generate() -> Self {
        let mut key = Key([0; BYTES]);
        getrandom::fill(&mut key.0).expect("the operating system should provide random numbers");
        key
    }

    /// Returns the key in base64. Store it where only the nodes can read it.
    pub fn to_base64(&self) -> String {
        let mut text = [0; TEXT_BYTES];
        Base64::encode(&self.0, &mut text).map(str::to_owned).unwrap_or_default()
    }

    /// Returns `text` with everything that looks like a key replaced by `(hidden)`.
    ///
    /// File parsers quote the offending line in their errors. Pass such an error through this function if the file may contain keys. It
    /// hides keys in base64 or hexadecimal, and any random-looking word of 32 characters or more, including long random names.
    ///
    /// # Example
    /// ```
    /// let error = "line 7: expected a quote: keys = AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    /// assert_eq!(haulout::Key::hide_in(error), "line 7: expected a quote: keys = (hidden)");
    /// ```
    #[doc(alias = "redact")]
    pub fn hide_in(text: &str) -> String {
        hide(text)
    }

    /// Returns 8 hexadecimal digits that tell keys apart and reveal nothing else. The status shows them for the keys of each member.
    ///
    /// # Example
    /// ```
    /// assert_eq!(haulout::Key::new([0; 32]).fingerprint(), "746e986c");
    /// ```
    pub fn fingerprint(&self) -> String {
        format!("{:08x}", self.fingerprint_number())
    }

    pub(crate) fn fingerprint_number(&self) -> u32 {
        let derived = chacha20::hchacha::<chacha20::R20>(&self.0.into(), &(*b"key fingerprint ").into());
        u32::from_be_bytes([derived[0], derived[1], derived[2], derived[3]])
    }

    pub(crate) fn bytes(&self) -> &[u8; BYTES] {
        &self.0
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

/// The error returned when a string is not a valid key. It does not include the string, which may be a key with a typo.
#[derive(Clone, Copy, Error, PartialEq, Eq)]
#[error(
    "a key is 32 bytes written as 44 characters of base64, but this value of {len} characters is not: generate one \
     with `{HOW_TO_MAKE}`"
)]
pub struct KeyError {
    /// The length of the string in characters.
    pub len: usize,
}

debug_with_message!(struct KeyError);

impl FromStr for Key {
    type Err = KeyError;

    /// Ignores whitespace and quotes around the key, which an environment file may keep.
    fn from_str(text: &str) -> Result<Self, KeyError> {
        let text = bare(text);
        let mut key = Key([0; BYTES]);
        match Base64::decode(text, &mut key.0) {
            Ok(bytes) if bytes.len() == BYTES => Ok(key),
            _ => Err(KeyError { len: text.chars().count() }),
        }
    }
}

/// Strips what editors, spreadsheets and environment files leave around a value: a byte-order mark, whitespace and quotes.
pub(crate) fn bare(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    let inner = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    inner.unwrap_or(text).trim()
}

/// Parses a key. The error says what the string is instead and how to correct it.
pub(crate) fn read(text: &str) -> Result<Key, String> {
    text.parse().map_err(|error: KeyError| match encoding_error(text) {
        Some(advice) => advice.to_owned(),
        None => error.to_string(),
    })
}

/// Returns a specific error message if `text` is 32 bytes in another encoding than standard base64.
pub(crate) fn encoding_error(text: &str) -> Option<&'static str> {
    let text = bare(text);
    let is_key = |text: &str| Base64UrlUnpadded::decode(text, &mut [0; BYTES]).is_ok_and(|bytes| bytes.len() == BYTES);
    if text.len() == 2 * BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Some("a key must be base64, but this is hexadecimal: convert it with `xxd -r -p | base64`")
    } else if is_key(text.trim_suffix('=')) && text.contains(['-', '_']) {
        Some(
            "a key must be standard base64, but this is URL-safe base64: replace - with + and _ with /, and end it with =",
        )
    } else if Base64Unpadded::decode(text, &mut [0; BYTES]).is_ok_and(|bytes| bytes.len() == BYTES) {
        Some("a key must end with =: add it")
    } else {
        None
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_base64())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl de::Visitor<'_> for Text {
            type Value = Key;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a key as 44 characters of base64")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Key, E> {
                read(text).map_err(E::custom)
            }
        }
        deserializer.deserialize_str(Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a key survives serialization, and `Debug` hides it. Method: round trips through base64 and serde.
    #[test]
    fn a_key_round_trips_and_is_hidden_from_debug() {
        let key = Key::new(std::array::from_fn(|n| n as u8 * 7));
        let text = key.to_base64();
        assert_eq!(text.len(), TEXT_BYTES);
        assert_eq!(text.parse(), Ok(key.clone()));
        let json = serde_json::to_string(&key).expect("it can be written");
        assert_eq!(serde_json::from_str::<Key>(&json).expect("it can be read"), key);
        assert!(!format!("{key:?}").contains(&text[..4]));
    }

    /// Goal: the error for an invalid key says how to generate one, and does not show the input.
    #[test]
    fn an_invalid_key_is_refused_without_being_shown() {
        let text = Key::new([1; 32]).to_base64();
        let short = Base64::encode(&[1; 31], &mut [0; TEXT_BYTES]).expect("there is room").to_owned();
        for wrong in ["", "secret", &text[1..], &format!("{text}="), &format!("{}!", &text[..43]), &short] {
            let error = wrong.parse::<Key>().expect_err("it is not a key").to_string();
            assert!(error.contains("/dev/urandom") && (wrong.is_empty() || !error.contains(wrong)), "{error}");
        }
    }

    #[cfg(feature = "runtime")]
    #[test]
    fn generated_keys_differ() {
        assert_ne!(Key::generate(), Key::generate());
    }
}
