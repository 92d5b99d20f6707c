//! A chat service whose rooms exist only in memory goes through rolling deploys on real processes, under calls.

mod callers;
#[cfg(unix)]
mod fifty;
#[path = "../sockets/ports.rs"]
mod ports;
mod process;
mod room;
mod story;
#[path = "../accounts/waiting.rs"]
mod waiting;
