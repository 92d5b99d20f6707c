//! Deserializes a state as it is stored, for everything that reads one without running its actor.

use std::any::type_name;

use serde::de::DeserializeOwned;

use super::unknown_fields::{self, Format};
use super::values;
use crate::error::LoadError;
use crate::proto::store::state_header;

/// Deserializes a state in the form of the version that has saved it.
pub(crate) fn decode<T: DeserializeOwned>(state: &[u8]) -> Result<T, LoadError> {
    let (_, value) = state_header::split(state);
    let read = unknown_fields::read(Format::MessagePack, value, values::read);
    read.map_err(|reason| LoadError::Deserialize { type_name: type_name::<T>(), reason })
}
