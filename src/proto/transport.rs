//! How messages reach another node: packets and their encryption, batching, TCP connections, and bulk transfer of state.

pub(crate) mod auth;
pub(crate) mod half_open;
pub(crate) mod handshake;
pub(crate) mod links;
pub(crate) mod outbox;
pub(crate) mod packer;
pub mod packet;
pub(crate) mod request_pacing;
pub(crate) mod source_limits;
pub mod state_transfer;
pub(crate) mod transmits;
