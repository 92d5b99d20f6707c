//! The processes of the nodes and the clients: starts them, signals them, and notices if one ends by itself.

use std::cell::{Cell, RefCell};
use std::process::{ExitStatus, Stdio};

use haulout::BoxError;
use rustix::process::Signal;
use tokio::process::{Child, Command};

use super::directory::Directory;
use super::member::Role;
use super::network::Host;
use super::tools::{signal, until};

/// Its methods take `&self`, because several groups of faults use it at once.
pub(super) struct Cluster {
    seed: u64,
    node_count: u8,
    directory: Directory,
    /// The number of the latest process. The run itself has 0.
    last_number: Cell<u64>,
    /// The latest process of each node and client.
    processes: RefCell<Vec<Process>>,
}

struct Process {
    role: Role,
    number: u64,
    child: Child,
    /// Whether it was killed or asked to leave.
    is_stopping: bool,
}

impl Process {
    /// Returns its exit status, if it has ended.
    ///
    /// # Errors
    /// If it has ended without being asked to. Only the operator does that, after its final reads.
    fn status(&mut self) -> Result<Option<ExitStatus>, BoxError> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        if self.is_stopping || (self.role == Role::Operator && status.success()) {
            return Ok(Some(status));
        }
        Err(format!("{} has ended by itself with {status}: see its log", self.role.name()).into())
    }
}

impl Cluster {
    /// Starts the nodes and then the clients, and returns when all of them are ready.
    pub(super) async fn start(seed: u64, node_count: u8, directory: &Directory) -> Result<Cluster, BoxError> {
        let directory = directory.clone();
        let cluster = Cluster { seed, node_count, directory, last_number: Cell::new(0), processes: RefCell::default() };
        for Host(host) in Host::all(node_count) {
            cluster.add(Role::Node { host })?;
        }
        cluster.await_ready().await?;
        cluster.add(Role::Client)?;
        cluster.add(Role::Operator)?;
        cluster.await_ready().await?;
        Ok(cluster)
    }

    fn add(&self, role: Role) -> Result<(), BoxError> {
        let process = self.spawn(role)?;
        self.processes.borrow_mut().push(process);
        Ok(())
    }

    fn spawn(&self, role: Role) -> Result<Process, BoxError> {
        let number = self.last_number.get() + 1;
        self.last_number.set(number);
        let program = std::env::current_exe()?;
        let mut command = match role {
            Role::Node { host } => Host(host).command(&program),
            Role::Client | Role::Operator => Command::new(program),
        };
        command.arg("member");
        command.args(["--seed", &self.seed.to_string()]);
        command.args(["--number", &number.to_string()]);
        command.args(["--node-count", &self.node_count.to_string()]);
        command.arg("--directory").arg(&self.directory.path);
        command.args(role.arguments());
        command.stdin(Stdio::null()).stderr(self.directory.log(&role.name())?).kill_on_drop(true);
        Ok(Process { role, number, child: command.spawn()?, is_stopping: false })
    }

    /// Sends a signal to the process of a node.
    pub(super) fn signal(&self, host: Host, sent: Signal) -> Result<(), BoxError> {
        let mut processes = self.processes.borrow_mut();
        let process = processes.iter_mut().find(|process| process.role == Role::Node { host: host.0 });
        let process = process.ok_or("there is no such node")?;
        // If the node has ended by itself, the signal must not hide that.
        process.status()?;
        if sent == Signal::KILL || sent == Signal::TERM {
            process.is_stopping = true;
        }
        signal(&process.child, sent)
    }

    /// Waits until the nodes that were killed or asked to leave have ended, and starts them again.
    pub(super) async fn restart_stopped(&self) -> Result<(), BoxError> {
        until("the stopped nodes end", async || {
            let mut processes = self.processes.borrow_mut();
            for process in processes.iter_mut() {
                let status = process.status()?;
                if status.is_some() {
                    *process = self.spawn(process.role)?;
                }
            }
            Ok(!processes.iter().any(|process| process.is_stopping))
        })
        .await
    }

    /// Waits until each node has settled and each client has connected.
    pub(super) async fn await_ready(&self) -> Result<(), BoxError> {
        until("all processes are ready", async || {
            let mut are_ready = true;
            for process in self.processes.borrow_mut().iter_mut() {
                process.status()?;
                are_ready &= self.directory.is_ready(process.number);
            }
            Ok(are_ready)
        })
        .await
    }

    /// Waits until the operator has made the final reads.
    pub(super) async fn await_final_reads(&self) -> Result<(), BoxError> {
        until("the final reads are made", async || {
            let mut has_operator_ended = false;
            for process in self.processes.borrow_mut().iter_mut() {
                let status = process.status()?;
                has_operator_ended |= process.role == Role::Operator && status.is_some();
            }
            Ok(has_operator_ended)
        })
        .await
    }
}
