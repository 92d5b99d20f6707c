//! Encodes and decodes the values of users: arguments, requests, replies and state.

pub(crate) mod arguments;
pub(crate) mod dynamic;
pub(crate) mod json;
pub(crate) mod shapes;
pub(crate) mod values;
