//! Every public item that 0.1.1 added to 0.1.0.

mod arguments;
mod calls;
mod client;
mod configuration;
mod environment;
mod errors;
mod fixture;
mod joining;
mod metrics;
mod moves;
mod observing;
mod options;
mod programs;
mod sets;
mod traits;
mod watches;
