//! Measurements that run many clusters. Each is behind the command of the same name.

#[cfg(feature = "cli")]
pub mod bench;
pub mod deploys;
pub mod detection;
pub mod groups;
pub mod sweep;
