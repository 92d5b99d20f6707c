//! This node's end of the network: it authenticates incoming packets, packs outgoing ones, opens connections and answers UDP checks.

pub(crate) mod auth;
pub(crate) mod handshake;
pub(crate) mod packer;
pub(crate) mod refused_hosts;
pub(crate) mod udp_check;
