//! How messages reach another node: batching, TCP connections, and bulk transfer of state.

pub(crate) mod half_open;
pub(crate) mod links;
pub(crate) mod outbox;
pub(crate) mod request_pacing;
pub(crate) mod source_limits;
pub mod state_transfer;
pub(crate) mod transmits;
