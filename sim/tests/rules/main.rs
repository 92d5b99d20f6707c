//! A small counterexample in virtual time for each protocol rule, which shows why the rule exists.
//!
//! Each script runs twice: with the rule, where a guarantee must hold, and without it, where the guarantee must be violated. The checks use
//! only the children's start and stop times, listings, and the results of commands and calls. A test therefore fails if its rule is lost
//! from the code. Where two rules cover for each other, the test disables both and says so.

mod entries;
mod support;

/// Calls to children, and watches.
mod calls {
    pub(crate) mod delivery;
    pub(crate) mod dormant_actors;
    pub(crate) mod kinds_and_room;
    pub(crate) mod moves;
    pub(crate) mod on_demand;
    pub(crate) mod overload;
    pub(crate) mod parked_actors;
    pub(crate) mod watches;
}

/// Membership, failure detection and authentication.
mod cluster {
    pub(crate) mod crashes;
    pub(crate) mod evidence;
    pub(crate) mod joining;
    pub(crate) mod large;
    pub(crate) mod long_steps;
    pub(crate) mod membership;
    pub(crate) mod outdated_members;
    pub(crate) mod overload;
    pub(crate) mod pauses;
    pub(crate) mod security;
}

/// Placement, state transfer and draining.
mod moves {
    pub(crate) mod balance;
    pub(crate) mod changing_loads;
    pub(crate) mod declines;
    pub(crate) mod groups;
    pub(crate) mod handed_over_state;
    pub(crate) mod leave_stages;
    pub(crate) mod operators;
    pub(crate) mod overrides;
    pub(crate) mod singletons;
    pub(crate) mod state_transfer;
    pub(crate) mod succession;
}

/// Replicated state, and the commands that write it.
mod replication {
    pub(crate) mod bookkeeping;
    pub(crate) mod command_order;
    pub(crate) mod desired_state;
    pub(crate) mod scopes;
    pub(crate) mod sets;
    pub(crate) mod singletons;
    pub(crate) mod startup_lists;
}

/// Durable children, saved state, exclusive children and durable messages.
mod store {
    pub(crate) mod backfill;
    pub(crate) mod durable_children;
    pub(crate) mod gathered_records;
    pub(crate) mod half_working;
    pub(crate) mod leases;
    pub(crate) mod locks;
    pub(crate) mod membership;
    pub(crate) mod messages;
    pub(crate) mod other_servers;
    pub(crate) mod outdated_runs;
    pub(crate) mod saved_state;
    mod support;
    pub(crate) mod timeouts;
}

/// When an owner may start a child.
mod starts {
    pub(crate) mod argument_decoding;
    pub(crate) mod slow_members;
    pub(crate) mod start_budget;
    pub(crate) mod start_permission;
}
