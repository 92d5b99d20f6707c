//! The subcommands, one per file. Each returns its exit code, or an error about its arguments.

pub(crate) mod args;
pub(crate) mod balance;
pub(crate) mod batch;
pub(crate) mod bench;
pub(crate) mod deploys;
pub(crate) mod detection;
pub(crate) mod explain;
pub(crate) mod groups;
pub(crate) mod list;
pub(crate) mod minimise;
pub(crate) mod mutants;
pub(crate) mod on_demand;
pub(crate) mod plans;
pub(crate) mod run;
pub(crate) mod scale;
pub(crate) mod sweep;

/// Why a command could not be executed.
pub(crate) type Wrong = Box<dyn std::error::Error>;

/// The exit code for two runs of one seed that differ.
pub(crate) const DIFFERS: u8 = 4;
