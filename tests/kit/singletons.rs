//! Singletons, periodic jobs, and one child for each row.

mod app;
mod broken_replicas;
mod faults;
mod guide;
mod periodic;
mod periodic_copies;
mod periodic_losses;
mod periodic_operations;
mod periodic_owed;
mod releases;
mod roles;
mod rows;
mod single;
mod stopped;
#[cfg(feature = "tokio-util")]
mod tokens;
