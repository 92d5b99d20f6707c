//! Encodes and decodes the values of users: arguments, requests, replies and state.

pub(crate) mod arguments;
pub(crate) mod bodies;
pub(crate) mod depth;
pub(crate) mod dynamic;
pub(crate) mod json;
#[cfg(feature = "json")]
pub(crate) mod jsonb;
pub(crate) mod outline;
pub(crate) mod shapes;
pub(crate) mod values;
