//! Random numbers for identities, seeds and salts.

use std::io;

use super::simulation;
use crate::error::StartNodeError;

pub(crate) fn random<const N: usize>() -> Result<[u8; N], StartNodeError> {
    let mut bytes = [0; N];
    match simulation::current() {
        Some(system) => system.fill_random(&mut bytes),
        None => getrandom::fill(&mut bytes)
            .map_err(|error| StartNodeError::System { what: "random numbers", source: io::Error::other(error) })?,
    }
    Ok(bytes)
}
