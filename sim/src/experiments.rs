//! Measurements that run whole clusters. Each one implements the subcommand of the same name.

#[cfg(feature = "cli")]
pub mod bench;
pub mod deploys;
pub mod detection;
pub mod groups;
pub mod on_demand;
pub mod plans;
pub mod sweep;
