//! The line of an export for a saved state, in both directions.

use base64ct::{Base64, Encoding};
use haulout::SavedState;
use haulout::proto::store::{state_header, state_mark};
use serde_json::Value;

use crate::values::edits::encode;
use crate::values::stored::{StoredState, is_untouched, show};
use crate::values::to_message_pack;

/// The type of the line for a state with a version. It differs from that of a plain state, so the version is kept if the line is edited.
pub(super) const VERSIONED: &str = "versioned_state";

const STATE_BYTES_MAX: usize = 16 << 20;

/// Adds everything but the scope, the id and the bytes.
pub(super) fn complete(line: &mut Value, state: &SavedState) {
    let StoredState { version, value: bytes, stamp } = StoredState::split(state.bytes());
    if version > 0 {
        line["type"] = VERSIONED.into();
        line["version"] = version.into();
    }
    let Some(value) = show(bytes) else { return };
    // An edit removes `base64`, so what JSON loses needs a field of its own.
    if stamp.is_some() || to_message_pack(&value) != bytes || is_rounded_by_tools(&value) {
        line["original"] = line["base64"].clone();
    }
    line["value"] = value;
}

fn is_rounded_by_tools(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.as_i128().is_none_or(|integer| integer.abs() >= 10_i128.pow(15)),
        Value::Array(list) => list.iter().any(is_rounded_by_tools),
        Value::Object(map) => map.values().any(is_rounded_by_tools),
        _ => false,
    }
}

/// A state that is to be imported.
pub(super) struct ImportedState {
    pub(super) bytes: Vec<u8>,
    /// Why the state's type may not be able to read `bytes`.
    pub(super) doubt: Option<String>,
    /// The line's value and version, if it has nothing that shows their encoding.
    bare: Option<(Value, Option<u32>)>,
}

impl ImportedState {
    /// Reads a line with its decoded `base64`. The error continues a sentence.
    pub(super) fn read(line: &Value, bytes: Option<Vec<u8>>) -> Result<Self, &'static str> {
        let number = |version: &Value| u32::try_from(version.as_u64()?).ok();
        let version = line.get("version").map(|version| number(version).ok_or("has an invalid version")).transpose()?;
        let original = line["original"].as_str().map(Base64::decode_vec).transpose();
        let original = original.map_err(|_| "has an original that is not base64")?;

        let state = match (bytes, line.get("value"), original) {
            (Some(bytes), value, _) => {
                check_unedited(&bytes, value, version)?;
                ImportedState { bytes, doubt: None, bare: None }
            }
            (None, None, _) => return Err("has a state without base64 or a value"),
            (None, Some(value), Some(original)) => {
                let original = StoredState::split(&original);
                Self::encoded(value, version.unwrap_or(original.version), &original)
            }
            (None, Some(_), None) if version.is_none() && line["type"] == VERSIONED => return Err("has no version"),
            (None, Some(value), None) => ImportedState {
                bare: Some((value.clone(), version)),
                ..Self::encoded(value, version.unwrap_or(0), &StoredState::split(&[]))
            },
        };
        if state.bytes.len() > STATE_BYTES_MAX { Err("has a state of more than 16 MiB") } else { Ok(state) }
    }

    fn encoded(value: &Value, version: u32, original: &StoredState<'_>) -> Self {
        let encoded = encode(value, original.value);
        let mut bytes = encoded.bytes.into();
        // Without its mark and its stamp, the state's nested fields would lose their protection in a rollback.
        if state_mark::remove(original.value).is_some() {
            bytes = state_mark::add(bytes);
        }
        if let Some(stamp) = original.stamp {
            bytes = state_mark::add_stamp(&bytes, stamp);
        }
        let bytes = state_header::join(version, bytes).into();
        ImportedState { bytes, doubt: encoded.doubt, bare: None }
    }

    /// Gives a bare value the encoding of the state that it replaces. That is all there is for the edited export of an earlier release.
    ///
    /// The error says why it must be left out.
    pub(super) fn replacing(self, stored: &SavedState) -> Result<Self, &'static str> {
        let original = StoredState::split(stored.bytes());
        match &self.bare {
            // A migration would run on a value that may have had it.
            Some((_, None)) if original.version > 0 => {
                Err("the stored state has a version: add \"version\" to the line")
            }
            Some((value, version)) if version.unwrap_or(0) == original.version => {
                Ok(Self::encoded(value, original.version, &original))
            }
            _ => Ok(self),
        }
    }
}

/// Refuses an edit that would be ignored, because `base64` is what is imported.
fn check_unedited(bytes: &[u8], value: Option<&Value>, version: Option<u32>) -> Result<(), &'static str> {
    let StoredState { version: stored_version, value: bytes, .. } = StoredState::split(bytes);
    if version.is_some_and(|version| version != stored_version) {
        Err("has a version that differs from its base64: remove base64 to import the value with that version")
    } else if let Some(value) = value
        && let Some(stored) = show(bytes)
        && !is_untouched(&stored, value)
    {
        Err("has a value that differs from its base64: remove base64 to import the value. \
             If the line has no field original, rename base64 to original instead, which keeps the encoding")
    } else {
        Ok(())
    }
}
