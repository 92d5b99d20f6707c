//! Converts handed-over state between the user's types and the bytes that the protocol carries.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::StateError;
use crate::runtime::codec::type_names;
use crate::runtime::codec::values::{self, Check};

/// The type as which a run reads its state. `hand_over` requires no `Deserialize`, so this is the only way to check what it writes.
#[derive(Debug)]
pub(crate) struct StateType {
    name: fn() -> &'static str,
    check: fn() -> Check,
}

impl StateType {
    pub(crate) fn of<S: DeserializeOwned>() -> &'static StateType {
        &const { StateType { name: type_name::<S>, check: Check::of_reader::<S> } }
    }

    /// Returns the check that decodes a value of type `S`, if `S` is this type or a reference to it.
    fn check_of<S: ?Sized>(&self) -> Option<Check> {
        let name = type_names::without_reference(type_name::<S>());
        (name == (self.name)()).then(self.check)
    }
}

/// Encodes a state. If it has the type that the run has read, a value that the next run could not decode is rejected.
pub(crate) fn write<S: Serialize + ?Sized>(
    state: &S,
    read_as: Option<&StateType>,
    max: usize,
) -> Result<Bytes, StateError> {
    let unwritable = |reason| StateError::Serialize { type_name: type_name::<S>(), reason };
    let check = read_as.and_then(StateType::check_of::<S>);
    let mut written = values::write_for(state, check).map_err(unwritable)?;
    // Unchecked state has second forms that it may not need. They must not make it too large.
    if written.len() > max && check.is_none() {
        written = values::write_compact(state).map_err(unwritable)?;
    }
    if written.len() > max {
        return Err(StateError::TooLarge { type_name: type_name::<S>(), len: written.len(), max });
    }
    Ok(without_spare_capacity(written))
}

/// An actor keeps its encoded state for as long as it runs. A short one is copied, because shrinking it would leave a tiny free block.
fn without_spare_capacity(written: Vec<u8>) -> Bytes {
    const COPIED_BYTES_MAX: usize = 1_024;
    if written.len() <= COPIED_BYTES_MAX { Bytes::copy_from_slice(&written) } else { written.into_boxed_slice().into() }
}

/// Decodes a state, which another version of the service may have written.
pub(crate) fn read<S: DeserializeOwned>(state: &[u8]) -> Result<S, StateError> {
    values::read(state).map_err(|reason| StateError::Deserialize { type_name: type_name::<S>(), reason })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    /// Goal: a later version of a service decodes the state of an earlier one. Method: a type with one field added and one removed, and an
    /// incompatible type.
    #[test]
    fn another_version_decodes_the_state() {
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
        let written = write(&Before { offset: 7, retries: 2 }, None, 100).expect("it is small");
        assert_eq!(read::<After>(&written), Ok(After { offset: 7, paused: false }));
        let error = read::<BTreeMap<u8, u8>>(&written).expect_err("other keys").to_string();
        assert!(error.contains("BTreeMap<u8, u8>"), "{error}");
    }

    /// Goal: a state that fits under the limit in its plain form is handed over. Method: addresses, with and without their type, and a
    /// limit that has no room for their second forms.
    #[test]
    fn second_forms_do_not_make_a_state_too_large() {
        let state = vec![std::net::IpAddr::from([10, 0, 0, 1]); 100];
        let released = rmp_serde::to_vec_named(&state).unwrap();
        assert_eq!(write(&state[..], None, released.len()).unwrap(), released);
        assert_eq!(write(&&state, Some(StateType::of::<Vec<std::net::IpAddr>>()), usize::MAX).unwrap(), released);
    }

    /// Goal: a run learns that the state it hands over can't be decoded. Method: a field that is never written and has no default.
    #[test]
    fn unreadable_state_is_refused_by_its_field() {
        #[derive(Serialize, Deserialize)]
        struct Cursor {
            #[serde(skip_serializing)]
            _offset: u64,
        }
        let error = write(&Cursor { _offset: 7 }, Some(StateType::of::<Cursor>()), 100).unwrap_err().to_string();
        assert!(error.contains("`_offset`"), "{error}");
    }

    /// Goal: state keeps all three values of a double option. Method: the usual `deserialize_with`, around a type that accepts nil.
    #[test]
    fn a_double_option_with_its_own_reader_arrives() {
        use serde_json::Value;
        fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Option<Value>>, D::Error> {
            Option::deserialize(from).map(Some)
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Pending {
            #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
            extra: Option<Option<Value>>,
        }
        for read_as in [None, Some(StateType::of::<Pending>())] {
            for extra in [None, Some(None), Some(Some(Value::Null)), Some(Some(Value::from(7)))] {
                let state = Pending { extra };
                assert_eq!(read(&write(&state, read_as, 100).unwrap()), Ok(state));
            }
        }
    }

    #[test]
    fn what_is_too_large_is_refused_by_name() {
        let error = write(&vec!['x'; 100], None, 100).expect_err("it is too large").to_string();
        assert!(error.contains("Vec<char>") && error.contains("at most 100 "), "{error}");
    }
}
