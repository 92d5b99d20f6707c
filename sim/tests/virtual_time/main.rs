//! Behaviour of the whole library in virtual time: real nodes, no sockets, every run repeatable from its seed.
//!
//! One file per subject. Everything is judged from outside: from the children's own start and stop times, from
//! listings and from events.

mod any_bytes;
mod budgets;
mod chaos;
mod children;
mod crashes;
mod declines;
mod determinism;
mod early;
mod entering;
mod examining;
mod figures;
mod golden;
mod greetings;
mod groups;
mod hostile;
mod leaving;
mod listings;
mod lists;
mod lone;
mod membership;
mod mixed;
mod moves;
mod network;
mod node_wait;
#[path = "../../../benches/pair/mod.rs"]
mod pair;
mod pauses;
mod placement;
mod processes;
mod regressions;
mod restarts;
mod scarcity;
mod scopes;
mod security;
mod silence;
mod stages;
mod startup;
mod staying;
mod succession;
mod support;
mod terminate;
