//! What operators and their scripts could do with 0.1.2, they can do with every later revision. Each later release has a module.
//!
//! The tests of PostgreSQL need the server that `.ci/postgres` starts.

mod console;
mod databases;
mod program;
mod recorded;
mod service;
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
