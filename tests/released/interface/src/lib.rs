//! What a service could do with the released revision of haulout, it can do with every later one.
//!
//! The tests use each public item as that revision has it: an enum that it lets users match to the end is matched to the
//! end, a struct that it lets them build is built field by field, except for `Config` and `Limits`, which are documented to
//! be made with `..Config::default()`. So this crate must compile unchanged against that revision and against today's tree.
//!
//! The top-level modules cover 0.1.0. Each later release has a module of its own, behind the feature of the same name.
#![cfg(test)]

mod children;
mod configuration;
mod data;
mod errors;
mod examination;
mod figures;
mod logging;
mod observing;
mod programs;
mod publishing;
mod service;
mod traits;
#[cfg(feature = "v0_1_1")]
mod v0_1_1;
#[cfg(feature = "v0_1_2")]
mod v0_1_2;
#[cfg(feature = "v0_1_3")]
mod v0_1_3;
#[cfg(feature = "v0_1_4")]
mod v0_1_4;
#[cfg(feature = "v0_1_5")]
mod v0_1_5;
#[cfg(feature = "v0_1_6")]
mod v0_1_6;
#[cfg(feature = "v0_1_7")]
mod v0_1_7;
#[cfg(feature = "v0_1_8")]
mod v0_1_8;
