//! Encodes and decodes the values of users: arguments, requests, replies and state.

pub(crate) mod arguments;
pub(crate) mod bodies;
mod budget;
pub(crate) mod depth;
pub(crate) mod dynamic;
mod guard;
pub(crate) mod json;
mod json_numbers;
#[cfg(feature = "json")]
pub(crate) mod jsonb;
pub(crate) mod outline;
pub(crate) mod shapes;
mod stack;
pub(crate) mod stored_state;
#[cfg(all(test, feature = "json"))]
mod tests;
pub(crate) mod type_names;
pub(crate) mod unknown_fields;
pub(crate) mod values;
