//! A node of the service in a process of its own: this test executable, started again.
//!
//! The first line on its stdin tells its callers to begin, and the second one to stop. It leaves and ends when its stdin does, and is
//! killed, by its own id, when its [`Process`] is dropped.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use haulout::{Client, Config, Node};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};

use crate::account::Account;
use crate::callers::Callers;
use crate::waiting::soon;

/// By which a process is told what it is.
const VARIABLE: &str = "HAULOUT_TEST_ACCOUNTS";

pub(crate) const SCOPE: &str = "bank";

#[derive(Serialize, Deserialize)]
struct Orders {
    config: Config,
    /// How many processes were started before.
    launch: u64,
    folder: PathBuf,
}

/// The notes of the callers of one process.
fn notes(folder: &Path, launch: u64) -> PathBuf {
    folder.join(format!("notes-{launch}"))
}

pub(crate) struct Process {
    launch: u64,
    folder: PathBuf,
    child: Child,
    stdin: ChildStdin,
}

impl Process {
    pub(crate) fn start(config: Config, launch: u64, folder: &Path) -> Process {
        let name = config.name.clone().expect("nodes of tests have names");
        let log = File::create(folder.join(format!("log-{launch}-{name}"))).expect("a log");
        let orders = Orders { config, launch, folder: folder.to_owned() };
        let mut child = Command::new(std::env::current_exe().expect("this executable"))
            .args(["--exact", "process::a_node_of_the_service", "--nocapture", "--test-threads=1"])
            .env(VARIABLE, serde_json::to_string(&orders).expect("orders can be written"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .expect("a process starts");
        let stdin = child.stdin.take().expect("it is piped");
        Process { launch, folder: folder.to_owned(), child, stdin }
    }

    fn signal(&self, signal: Signal) {
        let id = self.child.id().expect("it was not waited for");
        let pid = Pid::from_raw(i32::try_from(id).expect("a process id")).expect("a process id");
        kill_process(pid, signal).expect("it is there");
    }

    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// SIGKILL.
    pub(crate) async fn kill(mut self) {
        self.child.kill().await.expect("it can be killed");
    }

    /// Its callers begin as soon as it is let in, or if they have, end their last calls.
    pub(crate) async fn call_or_rest(&mut self) {
        self.stdin.write_all(b"\n").await.expect("it is there");
    }

    /// Whether its callers have begun.
    pub(crate) fn calls(&self) -> bool {
        notes(&self.folder, self.launch).exists()
    }

    /// Whether they have ended.
    pub(crate) fn rests(&self) -> bool {
        notes(&self.folder, self.launch).with_extension("complete").exists()
    }

    /// Its node leaves while its callers go on, and then it ends.
    pub(crate) async fn leave(mut self) {
        drop(self.stdin);
        let status = soon("a process leaves", self.child.wait()).await.expect("it can be waited for");
        assert!(status.success(), "process {}: {status}", self.launch);
    }
}

/// Not a test by itself: what the processes run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_the_service() {
    #[allow(clippy::disallowed_methods, reason = "the harness leaves no other way to tell the process what it is")]
    let Ok(orders) = std::env::var(VARIABLE) else { return };
    let Orders { config, launch, folder } = serde_json::from_str(&orders).expect("orders are JSON");
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let node = Node::builder(config.clone()).start().await.expect("a node starts");
    let supervisor = node.scope(SCOPE).kind::<Account>().join().await.expect("the scope is joined");
    supervisor.ready().await.expect("the cluster lets it in");
    let client = Client::connect(config, SCOPE).await.expect("a node lets it in");
    let notes = notes(&folder, launch);
    let (mut callers, mut lines) = (None, BufReader::new(tokio::io::stdin()).lines());
    while lines.next_line().await.expect("stdin can be read").is_some() {
        match callers.take() {
            None => callers = Some(Callers::start(&supervisor, &client, launch, &notes)),
            Some(callers) => {
                callers.finish().await;
                File::create(notes.with_extension("complete")).expect("the folder is there");
            }
        }
    }
    node.leave().await.expect("it leaves");
    if let Some(callers) = callers {
        callers.finish().await;
    }
}
