//! Behaviour of the whole library in virtual time: real nodes, no sockets, and every run reproducible from its seed.
//!
//! The checks use only observable behaviour: the children's start and stop times, listings and events.

mod determinism;
mod golden;
#[path = "../../../benches/pair/mod.rs"]
mod pair;
mod regressions;
mod single_node;
mod support;

/// The life cycle of a child.
mod children {
    pub(crate) mod listings;
    pub(crate) mod on_demand;
    pub(crate) mod restarts;
    pub(crate) mod scopes;
    pub(crate) mod start_and_update;
    pub(crate) mod start_budget;
    pub(crate) mod startup;
    pub(crate) mod startup_lists;
    pub(crate) mod terminate;
}

/// Joining, leaving and observing a cluster.
mod cluster {
    pub(crate) mod joining;
    pub(crate) mod leave_stages;
    pub(crate) mod leaving;
    pub(crate) mod membership;
    pub(crate) mod metrics;
    pub(crate) mod reachability;
}

/// Faults of processes and of the network.
mod failures {
    pub(crate) mod chaos;
    pub(crate) mod crashes;
    pub(crate) mod network;
    pub(crate) mod overload;
    pub(crate) mod pauses;
    pub(crate) mod processes;
    pub(crate) mod silence;
}

/// Malformed, forged and replayed input.
mod input {
    pub(crate) mod arbitrary_bytes;
    pub(crate) mod invalid_messages;
    pub(crate) mod security;
}

/// Scopes with a store.
mod store {
    pub(crate) mod durable_children;
    pub(crate) mod exclusive_children;
    pub(crate) mod membership;
    mod support;
}

/// Where children run, and when they move.
mod moves {
    pub(crate) mod declines;
    pub(crate) mod groups;
    pub(crate) mod node_wait;
    pub(crate) mod placement;
    pub(crate) mod preparing;
    pub(crate) mod rebalancing;
    pub(crate) mod staying;
    pub(crate) mod succession;
}
