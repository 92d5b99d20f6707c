//! Measurements that run whole clusters. Each public module implements the subcommand of the same name.

#[cfg(feature = "cli")]
pub mod bench;
pub mod deploys;
pub mod detection;
pub mod groups;
mod markdown;
pub mod on_demand;
pub mod plans;
pub mod sweep;
