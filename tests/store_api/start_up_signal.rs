//! An example that is told to stop before it is ready.

#![cfg(unix)]

use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::support::{Database, soon};

/// Goal: a SIGTERM while `ready` is pending ends the program in order. Method: its only seed accepts a connection and never answers. An
/// exit by the signal itself would show that it had no handler yet.
#[tokio::test]
async fn a_signal_while_ready_is_pending_ends_the_program() {
    let database = Database::new().await;
    let seed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = Command::new(crate::programs::example("bank"));
    command.args(["--store", &database.url()]).env("HAULOUT_SEEDS", seed.local_addr().unwrap().to_string());
    command.env("HAULOUT_SETTLE_TIMEOUT", "never").stdout(std::process::Stdio::piped()).kill_on_drop(true);
    // It can't settle through the store either.
    let _writes = database.block_writes();
    let child = command.spawn().expect("the example is built: cargo build --features sqlite --example bank");
    let _dialled = soon(seed.accept()).await.unwrap();

    kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
    let output = soon(child.wait_with_output()).await.unwrap();
    assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
}
