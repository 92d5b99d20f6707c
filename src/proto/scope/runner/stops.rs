//! The stops that haulout decides on by itself: for idleness, for the limit of a kind, for a move and for a leave. They wait for the run's
//! work and for its save.

pub(super) mod grace;
mod idle;
mod leaving;
pub(super) mod limits;
pub(super) mod misplaced;
pub(super) mod paced_stops;
