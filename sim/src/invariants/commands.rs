//! Invariants about what users ask for: desired state, the order of commands, start-up lists and sets.

pub(super) mod desired_state;
pub(super) mod ordering;
pub(super) mod sets;
pub(super) mod startup_lists;
