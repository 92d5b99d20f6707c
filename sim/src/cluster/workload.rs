//! Simulated users: the commands that they give to nodes, their calls to children, and their watches.

pub(super) mod commands;
pub(super) mod init_calls;
pub(super) mod loads;
pub(super) mod operator;
pub(super) mod rpc;
mod stalls;
pub(super) mod watches;
