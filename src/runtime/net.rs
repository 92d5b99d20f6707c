//! Datagrams, TCP connections, seeds and keys.

pub(crate) mod connections;
pub(crate) mod datagrams;
pub(crate) mod framed;
pub(crate) mod frames;
pub(crate) mod keyring;
pub(crate) mod seeds;
pub(crate) mod shortage;
