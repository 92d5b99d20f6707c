//! Runs other programs, signals them, and waits with a deadline.

use std::process::Stdio;
use std::time::Duration;

use haulout::BoxError;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// How long anything may take that is expected to end. Most of it takes a second, but the final reads may take minutes if they fail.
const DEADLINE: Duration = Duration::from_mins(4);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs a command to its end.
///
/// # Errors
/// With its output, if it fails.
pub(super) async fn run(command: &mut Command) -> Result<(), BoxError> {
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(DEADLINE, command.output()).await??;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!("{:?} has failed: {}", command.as_std(), said.trim()).into())
}

/// Runs a command whose arguments are separated by spaces.
pub(super) async fn run_line(line: &str) -> Result<(), BoxError> {
    let mut words = line.split(' ');
    let program = words.next().ok_or("the command is empty")?;
    run(Command::new(program).args(words)).await
}

/// Sends a signal, unless the process is known to have ended.
pub(super) fn signal(process: &Child, signal: Signal) -> Result<(), BoxError> {
    let Some(id) = process.id() else { return Ok(()) };
    let pid = Pid::from_raw(id.cast_signed()).ok_or("a process has the id 0")?;
    Ok(kill_process(pid, signal)?)
}

/// Waits until a condition holds.
///
/// # Errors
/// That of the condition, or one with `what` after the deadline.
pub(super) async fn until(
    what: &str,
    mut condition: impl AsyncFnMut() -> Result<bool, BoxError>,
) -> Result<(), BoxError> {
    let polling = async {
        while !condition().await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    timeout(DEADLINE, polling).await.map_err(|_| format!("waited in vain until {what}"))?
}
