//! A pod: the example service in a process of its own, with the environment that its manifest gives it.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::journal::Journal;
use crate::manifests::Names;

/// The environment variable that marks a process as a pod.
const VARIABLE: &str = "POD";

/// How long a probe waits for its answer, by default.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) addr: Ipv4Addr,
    process: Child,
}

/// Not a test: the entry point of a pod's process.
#[test]
fn a_pod() {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    if std::env::var(VARIABLE).is_ok() {
        assert_eq!(crate::jobs::main(), std::process::ExitCode::SUCCESS, "it starts and leaves");
        // The harness would print "ok" and the newline separately, so another pod's line could be appended to it.
        std::process::exit(0);
    }
}

fn log(folder: &Path, name: &str, addr: Ipv4Addr) -> PathBuf {
    folder.join(format!("{name}-{addr}.log"))
}

impl Pod {
    /// Starts a pod that logs to a file in `folder`.
    pub(crate) fn start(name: String, addr: Ipv4Addr, environment: Names, journal: &Journal, folder: &Path) -> Pod {
        let log = log(folder, &name, addr);
        let process = Command::new(std::env::current_exe().expect("this executable"))
            .args(["--exact", "pod::a_pod", "--nocapture", "--test-threads=1"])
            .env_clear()
            .envs(environment)
            .env(VARIABLE, "")
            .stdin(Stdio::null())
            .stdout(journal.open())
            .stderr(File::create(log).expect("a log"))
            .kill_on_drop(true)
            .spawn()
            .expect("a process starts");
        Pod { name, addr, process }
    }

    /// The file with its log.
    pub(crate) fn log(&self, folder: &Path) -> PathBuf {
        log(folder, &self.name, self.addr)
    }

    /// Whether a probe of this path succeeds: with a status from 200 to 399.
    pub(crate) async fn probe(&self, port: u16, path: &str) -> bool {
        let ask = async {
            let mut stream = TcpStream::connect((self.addr, port)).await?;
            let request =
                format!("GET {path} HTTP/1.1\r\nHost: {}:{port}\r\nUser-Agent: kube-probe/1.34\r\n\r\n", self.addr);
            stream.write_all(request.as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            Ok::<_, std::io::Error>(answer)
        };
        let Ok(Ok(answer)) = timeout(PROBE_TIMEOUT, ask).await else { return false };
        answer
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok())
            .is_some_and(|status| (200..400).contains(&status))
    }

    /// Sends SIGTERM. The pod must exit within the grace period.
    pub(crate) async fn terminate(mut self, grace_period: Duration) {
        kill_process(self.pid(), Signal::TERM).expect("it is there");
        let Ok(status) = timeout(grace_period, self.process.wait()).await else {
            panic!("{} would be killed after {grace_period:?}", self.name)
        };
        assert!(status.as_ref().is_ok_and(std::process::ExitStatus::success), "{}: {status:?}", self.name);
    }

    /// SIGKILL.
    pub(crate) async fn kill(mut self, journal: &Journal) {
        // Pause it first, so that it writes nothing more and its jobs have not been taken over when the kill is recorded.
        kill_process(self.pid(), Signal::STOP).expect("it is there");
        journal.killed(&self.name);
        self.process.kill().await.expect("it can be killed");
    }

    fn pid(&self) -> Pid {
        let id = self.process.id().unwrap_or_else(|| panic!("{} has ended by itself", self.name));
        Pid::from_raw(i32::try_from(id).expect("a process id")).expect("a process id")
    }
}
