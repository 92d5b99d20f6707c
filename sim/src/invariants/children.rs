//! Invariants about children: where and how often they run, how they are supervised, and what reaches them.

pub(super) mod blame;
pub(super) mod failed_starts;
pub(super) mod groups;
pub(super) mod init_calls;
pub(super) mod leave_stages;
pub(super) mod node_wait;
pub(super) mod overlap;
pub(super) mod placement;
pub(super) mod rpc;
pub(super) mod singletons;
pub(super) mod start_reasons;
pub(super) mod state_transfer;
pub(super) mod supervision;
pub(super) mod watches;
