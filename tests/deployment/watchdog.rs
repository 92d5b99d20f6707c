//! The example ends its own process when its node is stuck, as `docs/systemd-and-compose.md` describes.

use std::process::Stdio;
use std::time::Duration;

use haulout::{Config, Node};
use tokio::process::Command;

/// The environment variable that marks a watched process, and says how it gets stuck.
const VARIABLE: &str = "STUCK_PROCESS";

/// The exit status that the manual gives.
const STUCK_STATUS: i32 = 70;

/// Far more than the 15 s that the checks need, so that a busy machine does not fail the tests.
const EXIT_TIMEOUT: Duration = Duration::from_mins(2);

/// Not a test: the entry point of a watched process. It blocks the only thread of its runtime, so only the watchdog can end it.
#[tokio::test]
async fn a_stuck_process() {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    let Ok(moment) = std::env::var(VARIABLE) else { return };
    let node = Node::builder(Config::default()).start().await.expect("it starts");
    crate::jobs::exit_when_stuck(node.clone());
    if moment == "after-leave" {
        node.leave().await.expect("it leaves");
    }
    loop {
        std::thread::park();
    }
}

/// Runs [`a_stuck_process`], and returns its exit status.
async fn status_of_stuck_process(moment: &str) -> Option<i32> {
    let mut process = Command::new(std::env::current_exe().expect("this executable"))
        .args(["--exact", "watchdog::a_stuck_process", "--nocapture"])
        .env(VARIABLE, moment)
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("a process starts");
    let status = tokio::time::timeout(EXIT_TIMEOUT, process.wait()).await.expect("it exits by itself");
    status.expect("it can be awaited").code()
}

/// Goal: a process whose runtime stays blocked exits, so that it is restarted. Method: it blocks while its node is a member.
#[tokio::test]
async fn a_blocked_runtime_ends_the_process() {
    assert_eq!(status_of_stuck_process("while-member").await, Some(STUCK_STATUS));
}

/// Goal: a process does not linger without a node. Method: it blocks after its node has left, when `lateness` only returns an error.
#[tokio::test]
async fn a_process_ends_after_its_node_has_left() {
    assert_eq!(status_of_stuck_process("after-leave").await, Some(STUCK_STATUS));
}
