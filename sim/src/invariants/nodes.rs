//! Invariants about nodes: membership, admission, pauses, resource limits and convergence.

pub(super) mod admission;
pub(super) mod healing;
pub(super) mod membership;
pub(super) mod pauses;
pub(super) mod resources;
