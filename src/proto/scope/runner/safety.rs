//! The three decisions that keep a child from running twice, each as a pure function with a table of tests.
//!
//! | question | function | who asks it |
//! |---|---|---|
//! | May I start this child? | [`start::may_start`] | the owner, after each answer and at each attempt of its round |
//! | May I answer Free? | [`answer::respond`] | every other member, for each Ask |
//! | Which of two runs survives? | [`duplicate::resolve`] | a node that runs a child which another member claims too |
//!
//! The first two work together. An owner starts a child only with a Free from every other member, and no member answers Free from the
//! beginning of a successful round until the end of the run that follows. Of two members that know each other, only one can therefore run
//! the child at a time. `docs/internals/protocol.md` has that argument and what it assumes. The third decision is for the times when the
//! members did not know each other, as in a partition, or the owner has made an exception for a member that was silent or slow.
//!
//! The first decision ends in a [`Clearance`](clearance::Clearance), without which no run is launched.
//!
//! These functions get facts and return a verdict. They read no clock and change nothing, so a test can pass them every combination of
//! facts. `permission/asking.rs`, `permission/answering.rs` and `duplicates.rs` collect the facts and act on the verdicts. A branch on
//! [`Rules`](crate::proto::Rules) is a mistake that the simulator can make on purpose, and is compiled out of all other builds.

pub(super) mod answer;
pub(super) mod clearance;
pub(super) mod duplicate;
pub(super) mod start;
