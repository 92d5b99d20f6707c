//! A bank with a store goes through crashes, pauses, partitions, failures of its database and a full stop, on real processes.
//!
//! ```sh
//! .ci/postgres cargo test --workspace --test store_processes -- --ignored --nocapture
//! ```
//!
//! A test that fails keeps the logs of its processes, and prints where they are.

// The relays look up the owner of a connection in /proc.
#![cfg(target_os = "linux")]

mod account;
mod assistant_example;
mod bank;
mod bank_example;
mod billing;
mod commands;
mod database;
mod deposits;
mod example_service;
mod failovers;
mod folder;
mod network;
mod overrun;
#[path = "../sockets/ports.rs"]
mod ports;
mod process;
#[path = "../store_api/programs.rs"]
mod programs;
mod scenarios;
mod service;
#[path = "../accounts/waiting.rs"]
mod waiting;
mod webhooks_example;
