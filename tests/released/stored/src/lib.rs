//! The services that have written the dumps of each release, and the checks of what those dumps contain. See `README.md`.
//!
//! The module of each release has two functions. `fill` writes the data to an empty store. `check` reads everything in a store that has
//! this data, first without a node and then with one.

pub mod databases;
pub mod programs;
pub mod release;
pub mod v0_1_2;
pub mod v0_1_3;
pub mod v0_1_4;
pub mod v0_1_5;
pub mod v0_1_6;
pub mod v0_1_7;
pub mod v0_1_8;
pub mod v0_1_9;
pub mod v0_2_0;
pub mod waiting;

/// The root of the repository.
pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
/// It has a folder for each release.
pub const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/files");
