//! Why each rule of the protocols is there: for each one a small counterexample in virtual time.
//!
//! A script is played twice, as it is and with the rule taken out. With the rule the promise holds; without it the
//! promise is broken, which is judged from the children's own start and stop times, from listings and from users'
//! calls. So a rule that gets lost from the code makes its test fail. Where two rules cover each other, both are taken
//! out, and the test says so.

mod support;

/// Calls to children, and watches.
mod calls {
    pub(crate) mod delivery;
    pub(crate) mod watches;
}

/// Membership, failure detection and authentication.
mod cluster {
    pub(crate) mod crashes;
    pub(crate) mod joining;
    pub(crate) mod membership;
    pub(crate) mod overload;
    pub(crate) mod pauses;
    pub(crate) mod security;
}

/// Placement, state transfer and draining.
mod moves {
    pub(crate) mod declines;
    pub(crate) mod groups;
    pub(crate) mod handed_over_state;
    pub(crate) mod leave_stages;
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
    pub(crate) mod startup_lists;
}

/// When an owner may start a child.
mod starts {
    pub(crate) mod argument_decoding;
    pub(crate) mod start_budget;
    pub(crate) mod start_permission;
}
