//! A process of the [service](crate::service): this test executable, started again behind its relays.

use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use haulout::{Client, Config};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::database;
use crate::folder::Folder;
use crate::network::{Host, Network, Relay};
use crate::ports::free_addr;
use crate::service::{Parameters, Query, Report, SCOPE, VARIABLE, ask};
use crate::waiting::{DEADLINE, soon, until};

/// The file in the test's folder to which the billing job appends.
pub(crate) const JOURNAL: &str = "journal";

pub(crate) fn signal(child: &Child, signal: Signal) {
    let id = child.id().expect("it was not waited for");
    kill_process(Pid::from_raw(id.cast_signed()).expect("a process id"), signal).expect("it is there");
}

/// It is killed when it is dropped.
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) host: Host,
    pub(crate) control: SocketAddr,
    log: PathBuf,
    child: Child,
    _relays: Vec<Relay>,
}

impl Process {
    /// Starts a node whose store is on these PostgreSQL servers or, without any, in an SQLite file in the folder.
    pub(crate) async fn start(name: String, network: &Network, servers: &[SocketAddr], folder: &Folder) -> Process {
        let bind = free_addr();
        let control = free_addr();
        let mut relays = Vec::new();
        for server in servers {
            relays.push(network.relay_to_database(bind, *server).await);
        }
        let servers: Vec<_> = relays.iter().map(|relay| relay.addr).collect();
        let url = match servers.is_empty() {
            true => format!("sqlite:{}", folder.file("store.db").display()),
            false => database::url(&servers),
        };
        relays.push(network.relay_to_node(bind).await);
        let config = Config {
            name: Some(name.clone()),
            bind,
            advertise: relays.last().map(|relay| relay.addr),
            // Unoptimised nodes on a busy machine may need longer than the default.
            leave_timeout: DEADLINE / 2,
            backoff_max: Duration::from_secs(1),
            ..Config::default()
        };
        let parameters = Parameters { config, url, servers, journal: folder.file(JOURNAL), control };
        let log = folder.file(&format!("{name}.log"));
        let child = Command::new(std::env::current_exe().expect("this executable"))
            .args(["--exact", "service::a_node_of_the_service", "--nocapture", "--test-threads=1"])
            .env(VARIABLE, serde_json::to_string(&parameters).expect("they can be written"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log).expect("a log"))
            .kill_on_drop(true)
            .spawn()
            .expect("a process starts");
        let host = Host { bind, pid: child.id().expect("it runs") };
        Process { name, host, control, log, child, _relays: relays }
    }

    pub(crate) async fn report(&self) -> Result<Report, String> {
        ask(self.control, &Query::Report).await.map_err(|error| format!("{} does not answer: {error}", self.name))
    }

    /// Waits until the node has settled, and returns a client that uses only this node and that no cut affects.
    pub(crate) async fn client(&self) -> Client {
        until("the node settles", async || {
            let report = self.report().await?;
            if report.members.contains(&self.name) { Ok(()) } else { Err(format!("{}: {report:?}", self.name)) }
        })
        .await;
        let config = Config { seeds: vec![self.host.bind.to_string()], ..Config::default() };
        Client::connect(config, SCOPE).await.expect("the client is admitted")
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).expect("the log is there")
    }

    pub(crate) fn signal(&self, sent: Signal) {
        signal(&self.child, sent);
    }

    /// Waits until the process ends by itself.
    pub(crate) async fn exit(&mut self) -> ExitStatus {
        // `wait` would close stdin.
        let _stdin = self.child.stdin.take();
        soon("a process ends", self.child.wait()).await.expect("it can be waited for")
    }

    /// Has the node leave, and checks that `leave` returned `Ok`.
    pub(crate) async fn leave(mut self) {
        drop(self.child.stdin.take());
        let status = self.exit().await;
        assert!(status.success(), "{}: {status}", self.name);
    }
}
