//! Tests of the whole library over real sockets, with small clusters in one process or in several.
//!
//! The checks use what the children themselves record (see [`support::journal`]), not the library's own state. Tests wait for conditions,
//! with a deadline.

mod support;

/// Calls to children, watches and clients.
mod calls {
    pub(crate) mod admin;
    pub(crate) mod caller_tasks;
    pub(crate) mod clients;
    pub(crate) mod connection_faults;
    pub(crate) mod connections;
    pub(crate) mod delivery;
    pub(crate) mod on_demand;
    pub(crate) mod paused_time;
    pub(crate) mod retries;
    pub(crate) mod streams;
    pub(crate) mod values;
    pub(crate) mod watches;
}

/// The life cycle of a child.
mod children {
    pub(crate) mod dependencies;
    pub(crate) mod listings;
    pub(crate) mod reasons;
    pub(crate) mod sets;
    pub(crate) mod start_and_update;
    pub(crate) mod termination;
}

/// Nodes that join, leave and fail.
mod cluster {
    pub(crate) mod chaos;
    pub(crate) mod crashes;
    pub(crate) mod leaving;
    pub(crate) mod processes;
    pub(crate) mod security;
}

/// Children that move between nodes.
mod moves {
    pub(crate) mod preparing;
    pub(crate) mod rebalancing;
    pub(crate) mod state_transfer;
}

/// Invalid input, and user code that blocks.
mod misuse {
    pub(crate) mod bad_input;
    pub(crate) mod blocked_keepers;
    pub(crate) mod blocking_children;
    pub(crate) mod blocking_users;
}
