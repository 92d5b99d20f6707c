//! Starts, queries and stops a process of the service.

use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// Longer than a command may take on a loaded machine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The revision of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Revision {
    Released,
    Todays,
    /// Today's, and the next version of the service.
    Next,
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Revision::Released => "released",
            Revision::Todays => "today's",
            Revision::Next => "next",
        })
    }
}

/// Where the executables of both revisions are.
#[derive(Clone, Debug)]
pub(crate) struct Builds {
    pub(crate) released: PathBuf,
    pub(crate) todays: PathBuf,
    pub(crate) next: PathBuf,
}

impl Builds {
    pub(crate) fn of(&self, revision: Revision) -> &Path {
        match revision {
            Revision::Released => &self.released,
            Revision::Todays => &self.todays,
            Revision::Next => &self.next,
        }
    }
}

/// A node in a separate process, which is killed on drop.
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) revision: Revision,
    log: PathBuf,
    child: Child,
    /// `None` once the node was asked to leave.
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
}

impl Process {
    /// Starts a service with these arguments and waits until its node listens.
    pub(crate) fn start(
        builds: &Builds,
        revision: Revision,
        name: &str,
        log: PathBuf,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Self, String> {
        let mut command = Command::new(builds.of(revision));
        prepare(&mut command);
        let stderr = File::create(&log).map_err(|error| format!("can't write {}: {error}", log.display()))?;
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            // Its own process group. The kernel sends SIGHUP to a paused process in the group of the checker's parent when that exits.
            .process_group(0)
            .spawn()
            .map_err(|error| format!("{name} ({revision}) can't be started: {error}"))?;
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take().expect("it is a pipe"));
        let (sender, lines) = channel();
        thread::spawn(move || {
            // Ends when the process exits or the receiver is dropped.
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        let process = Process { name: name.into(), revision, log, child, stdin, lines };
        match process.line()?.as_str() {
            "ready" => Ok(process),
            other => Err(format!("{process} said {other:?} instead of ready")),
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a request and waits for the answer. An error names the process.
    pub(crate) fn call(&mut self, request: &str) -> Result<String, String> {
        let stdin = self.stdin.as_mut().expect("it has not been asked to leave");
        stdin
            .write_all(format!("{request}\n").as_bytes())
            .map_err(|error| format!("{self} can't be asked: {error}"))?;
        let answer = self.line().map_err(|error| format!("{error} to {request:?}"))?;
        match answer.strip_prefix("ok ") {
            Some(answer) => Ok(answer.to_owned()),
            None => Err(format!("{self} answered {request:?} with {answer:?}")),
        }
    }

    fn line(&self) -> Result<String, String> {
        self.lines.recv_timeout(ANSWER_TIMEOUT).map_err(|error| match error {
            RecvTimeoutError::Timeout => format!("{self} did not answer within {ANSWER_TIMEOUT:?}"),
            RecvTimeoutError::Disconnected => format!("{self} ended without an answer"),
        })
    }

    /// SIGSTOP, or SIGCONT.
    pub(crate) fn signal(&self, signal: Signal) -> Result<(), String> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).map_err(|error| format!("{self} can't be signalled: {error}"))
    }

    /// SIGKILL; returns when it is gone.
    pub(crate) fn kill(mut self) -> Result<(), String> {
        self.child
            .kill()
            .and_then(|()| self.child.wait())
            .map_err(|error| format!("{self} can't be killed: {error}"))?;
        Ok(())
    }

    /// Asks the node to leave the cluster.
    pub(crate) fn dismiss(&mut self) {
        self.stdin = None;
    }

    /// Makes the node leave the cluster, and waits until the process has exited.
    pub(crate) fn leave(mut self) -> Result<(), String> {
        self.dismiss();
        match self.lines.recv_timeout(ANSWER_TIMEOUT) {
            Err(RecvTimeoutError::Disconnected) => {}
            Err(RecvTimeoutError::Timeout) => return Err(format!("{self} did not leave within {ANSWER_TIMEOUT:?}")),
            Ok(line) => return Err(format!("{self} said {line:?} instead of leaving")),
        }
        match self.child.wait() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{self} left with {status}")),
            Err(error) => Err(format!("{self} can't be waited for: {error}")),
        }
    }

    /// Returns the last warnings and errors in its log.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let asks = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ") || line.contains("panicked");
        let mut last: Vec<_> = log.lines().rev().filter(asks).take(3).map(str::to_owned).collect();
        last.reverse();
        last
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.revision)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if the process has already exited, which is fine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
