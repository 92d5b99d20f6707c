//! The store as a service uses it: nodes in one process, over real sockets and an SQLite file.

mod billing_example;
mod durable;
mod erased_bytes;
mod exclusive;
mod on_demand;
mod programs;
mod reports;
mod saved_state;
mod sql;
#[cfg(feature = "postgres")]
mod sql_bodies;
mod start_up_signal;
mod stops;
mod support;
#[cfg(feature = "postgres")]
mod task_faults;
