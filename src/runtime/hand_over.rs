//! What runs leave to the next ones of their children: typed values on the side of users, bytes on that of the protocol.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::StateError;

/// A value as it travels: with the names of its fields, so that its type may change as that of arguments may.
pub(super) fn write<S: Serialize + ?Sized>(state: &S, max: usize) -> Result<Bytes, StateError> {
    let written = rmp_serde::to_vec_named(state);
    let written =
        written.map_err(|error| StateError::Serialize { type_name: type_name::<S>(), reason: error.to_string() })?;
    if written.len() > max {
        return Err(StateError::TooLarge { type_name: type_name::<S>(), len: written.len(), max });
    }
    Ok(written.into())
}

/// The value that was written, maybe by another version of the service.
pub(super) fn read<S: DeserializeOwned>(state: &[u8]) -> Result<S, StateError> {
    rmp_serde::from_slice(state)
        .map_err(|error| StateError::Deserialize { type_name: type_name::<S>(), reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    /// Goal: a later version of a service reads what an earlier one has left. Method: a type with one field more and one less, and one
    /// that does not fit.
    #[test]
    fn another_version_reads_what_was_left() {
        #[derive(Serialize)]
        struct Before {
            offset: u64,
            retries: u32,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        struct After {
            offset: u64,
            #[serde(default)]
            paused: bool,
        }
        let written = write(&Before { offset: 7, retries: 2 }, 100).expect("it is small");
        assert_eq!(read::<After>(&written), Ok(After { offset: 7, paused: false }));
        let error = read::<BTreeMap<u8, u8>>(&written).expect_err("other keys").to_string();
        assert!(error.contains("BTreeMap<u8, u8>"), "{error}");
    }

    #[test]
    fn what_is_too_large_is_refused_by_name() {
        let error = write(&vec!['x'; 100], 100).expect_err("it is too large").to_string();
        assert!(error.contains("Vec<char>") && error.contains("at most 100 "), "{error}");
    }
}
