//! An example of the repository as a service: processes on one store, which are started and ended one at a time.

use std::collections::VecDeque;
use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use haulout::{Client, Config};
use rustix::process::Signal;
use tokio::process::{Child, Command};

use crate::folder::Folder;
use crate::ports::free_addr;
use crate::process::signal;
use crate::waiting::{soon, until};

/// How many processes a test can start.
const PROCESSES_MAX: usize = 8;

pub(crate) struct ExampleService<'a> {
    folder: &'a Folder,
    /// The name of the example, which is also that of its scope.
    name: &'static str,
    arguments: Vec<String>,
    addresses: Vec<SocketAddr>,
    processes: VecDeque<Child>,
    logs: Vec<PathBuf>,
}

impl<'a> ExampleService<'a> {
    pub(crate) fn new(folder: &'a Folder, name: &'static str, arguments: &[&str]) -> Self {
        ExampleService {
            folder,
            name,
            arguments: arguments.iter().map(ToString::to_string).collect(),
            addresses: (0..PROCESSES_MAX).map(|_| free_addr()).collect(),
            processes: VecDeque::new(),
            logs: Vec::new(),
        }
    }

    pub(crate) async fn client(&self) -> Client {
        let config = Config { seeds: self.addresses.iter().map(SocketAddr::to_string).collect(), ..Config::default() };
        Client::connect(config, self.name).await.unwrap()
    }

    pub(crate) async fn start_one(&mut self) {
        let addr = self.addresses[self.logs.len()];
        let path = self.folder.file(&format!("{}.log", addr.port()));
        let log = File::create(&path).unwrap();
        let mut command = Command::new(crate::programs::example(self.name));
        command.args(&self.arguments).env("HAULOUT_BIND", addr.to_string());
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true);
        self.processes.push_back(command.spawn().unwrap());
        until("the process is ready", async || {
            let log = std::fs::read_to_string(&path).unwrap();
            if log.contains("Ready.") { Ok(()) } else { Err(log) }
        })
        .await;
        self.logs.push(path);
    }

    pub(crate) async fn end_oldest(&mut self, how: Signal) {
        let mut process = self.processes.pop_front().expect("a process");
        signal(&process, how);
        assert_eq!(soon("the process ends", process.wait()).await.unwrap().success(), how == Signal::INT);
    }

    /// Replaces every process, each after its successor is ready.
    pub(crate) async fn deploy(&mut self) {
        for _ in 0..self.processes.len() {
            self.start_one().await;
            self.end_oldest(Signal::INT).await;
        }
    }

    /// Returns the lines with this beginning that any process has printed.
    pub(crate) fn lines(&self, beginning: &str) -> Vec<String> {
        let logs: String = self.logs.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
        logs.lines().filter(|line| line.starts_with(beginning)).map(String::from).collect()
    }
}
