//! Every public item that 0.1.1 added to 0.1.0.

mod arguments;
mod calls;
mod client;
mod configuration;
mod environment;
pub(crate) mod errors;
pub(crate) mod fixture;
mod joining;
pub(crate) mod metrics;
mod moves;
mod observing;
mod options;
mod programs;
mod sets;
pub(crate) mod traits;
mod watches;
