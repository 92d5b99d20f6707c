//! A node of the service in a process of its own: this test executable, started again. It leaves when its stdin ends and exits as soon
//! as `leave` returns. It is killed when its [`Process`] is dropped.

use std::process::Stdio;

use haulout::{Config, Node};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use crate::room::{Room, SCOPE};
use crate::waiting::soon;

/// The environment variable with the configuration and the version of a node, as JSON.
const VARIABLE: &str = "HAULOUT_TEST_DEPLOYS";

pub(crate) struct Process {
    pub(crate) name: String,
    child: Child,
}

impl Process {
    pub(crate) fn start(config: &Config, version: u32) -> Process {
        Process::spawn(Command::new(std::env::current_exe().expect("this executable")), config, version)
    }

    /// The same, with the limit of open files that many systems have by default.
    #[cfg(unix)]
    pub(crate) fn start_with_few_descriptors(config: &Config, version: u32) -> Process {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"ulimit -n 1024 && exec "$0" "$@""#])
            .arg(std::env::current_exe().expect("this executable"));
        Process::spawn(command, config, version)
    }

    fn spawn(mut command: Command, config: &Config, version: u32) -> Process {
        let child = command
            .args(["--exact", "process::a_node_of_the_service", "--nocapture", "--test-threads=1"])
            .env(VARIABLE, serde_json::to_string(&(config, version)).expect("they can be written"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("a process starts");
        Process { name: config.name.clone().expect("it has a name"), child }
    }

    /// Has the node leave, and checks that `leave` returned `Ok`.
    pub(crate) async fn leave(mut self) {
        // `wait` closes stdin.
        let status = soon("a process leaves", self.child.wait()).await.expect("it can be waited for");
        assert!(status.success(), "{}: {status}", self.name);
    }
}

/// Not a test: the entry point of the processes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_the_service() {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    let Ok(arguments) = std::env::var(VARIABLE) else { return };
    let (config, version): (Config, u32) = serde_json::from_str(&arguments).expect("they are JSON");
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(std::io::stderr).init();
    let node = Node::builder(config).start().await.expect("a node starts");
    let _supervisor = node.scope(SCOPE).version(version.to_string()).kind::<Room>().join().await.expect("it joins");
    tokio::io::stdin().read_to_end(&mut Vec::new()).await.expect("stdin can be read");
    node.leave().await.expect("it leaves");
    std::process::exit(0);
}
