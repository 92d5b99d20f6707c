//! The requests that a client makes of its node, from both sides, and the record of the changes among them.

pub(super) mod client_requests;
pub(super) mod client_server;
pub(super) mod gateway;
mod gateway_requests;
pub(in crate::runtime) mod recording;
