//! Starts the processes of a cluster and sends requests to them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use haulout::{BoxError, Key};
use tokio::process::Command;
use tokio::time::sleep;

use crate::clock;
use crate::node::{Answer, Request, Usage};
use crate::ports::free_ports;
use crate::process::Process;

/// The timeout for quick requests.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a million children on a slow machine, and for failure detection.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_mins(5);

/// Processes that form a cluster. Dropping it kills them.
pub(crate) struct Cluster {
    pub(crate) processes: Vec<Process>,
    /// The address of each process.
    pub(crate) addrs: Vec<std::net::SocketAddr>,
    dir: PathBuf,
}

impl Cluster {
    /// Starts `nodes` nodes that run children.
    pub(crate) async fn of(nodes: usize) -> Result<Cluster, BoxError> {
        Cluster::with_bystanders(nodes, 0).await
    }

    /// Starts a cluster with additional nodes that do not know the children's kind. They replicate all children and run none.
    pub(crate) async fn with_bystanders(runners: usize, bystanders: usize) -> Result<Cluster, BoxError> {
        Cluster::start(runners, bystanders, None).await
    }

    /// Like [`with_bystanders`](Self::with_bystanders), with an optional key.
    pub(crate) async fn start(runners: usize, bystanders: usize, key: Option<&Key>) -> Result<Cluster, BoxError> {
        Cluster::of_program(&std::env::current_exe()?, runners, bystanders, key).await
    }

    /// Like [`start`](Self::start), with nodes from any build of a benchmark.
    pub(crate) async fn of_program(
        program: &Path,
        runners: usize,
        bystanders: usize,
        key: Option<&Key>,
    ) -> Result<Cluster, BoxError> {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let number = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("haulout-bench-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        let addrs = free_ports(runners + bystanders)?;
        let mut processes = Vec::new();
        for (number, bind) in addrs.iter().enumerate() {
            let name = format!("node-{}", number + 1);
            let mut args: Vec<OsString> = vec!["node".into(), "--bind".into(), bind.to_string().into()];
            args.extend(addrs.iter().flat_map(|seed| ["--seed".into(), seed.to_string().into()]));
            args.extend((number >= runners).then(|| "--bystander".into()));
            args.extend(key.into_iter().flat_map(|key| ["--key".into(), key.to_base64().into()]));
            let mut command = Command::new(program);
            command.args(args);
            processes.push(Process::run(&name, command, &dir.join(format!("{name}.log")))?);
        }
        let pids: Vec<_> = processes.iter().map(|process| process.pid().to_string()).collect();
        eprintln!("  processes {}; logs (kept on failure): {}", pids.join(", "), dir.display());
        let mut cluster = Cluster { processes, addrs, dir };
        for process in &mut cluster.processes {
            process.receive::<Answer>(SHORT_TIMEOUT).await?;
        }
        cluster.await_members().await?;
        Ok(cluster)
    }

    /// Adds a node that also runs children.
    pub(crate) async fn grow(&mut self) -> Result<(), BoxError> {
        let name = format!("node-{}", self.processes.len() + 1);
        let bind = free_ports(1)?[0];
        let mut args: Vec<OsString> = vec!["node".into(), "--bind".into(), bind.to_string().into()];
        args.extend(self.addrs.iter().flat_map(|seed| ["--seed".into(), seed.to_string().into()]));
        let mut process = Process::spawn(&name, args, &self.dir.join(format!("{name}.log")))?;
        process.receive::<Answer>(SHORT_TIMEOUT).await?;
        self.processes.push(process);
        self.addrs.push(bind);
        self.await_members().await
    }

    async fn await_members(&mut self) -> Result<(), BoxError> {
        let deadline = clock::now() + SHORT_TIMEOUT.as_nanos() as u64;
        let nodes = self.processes.len();
        loop {
            let answers = self.ask_all(&Request::Members).await?;
            if answers.iter().all(|answer| matches!(answer, Answer::Members(count) if *count == nodes)) {
                return Ok(());
            }
            if clock::now() > deadline {
                return Err(format!("the nodes did not find each other: {answers:?}").into());
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Sends a request to all nodes at once, and returns their answers in order.
    pub(crate) async fn ask_all(&mut self, request: &Request) -> Result<Vec<Answer>, BoxError> {
        for process in &mut self.processes {
            process.send(request).await?;
        }
        let mut answers = Vec::new();
        for process in &mut self.processes {
            answers.push(accepted(process.receive(LONG_TIMEOUT).await?, process.name())?);
        }
        Ok(answers)
    }

    /// Sends a request to the first node, and returns the time at which that node called the library.
    pub(crate) async fn ask_first(&mut self, request: &Request) -> Result<u64, BoxError> {
        let first = &mut self.processes[0];
        match accepted(first.call(request, LONG_TIMEOUT).await?, first.name())? {
            Answer::Called { at } => Ok(at),
            other => Err(unexpected(&other)),
        }
    }

    /// Starts children one at a time from the first node. Returns the start latencies of those that ran on another node.
    pub(crate) async fn start_singly(
        &mut self,
        prefix: &str,
        samples: usize,
        apart: Duration,
    ) -> Result<Vec<Duration>, BoxError> {
        let mut called = BTreeMap::new();
        for number in 0..samples {
            let id = format!("{prefix}-{number}");
            called.insert(id.clone(), self.ask_first(&Request::StartOne { id }).await?);
            // Let the cluster become idle again.
            sleep(apart).await;
        }
        let mut latencies = Vec::new();
        for answer in self.ask_all(&Request::FirstLines).await?.into_iter().skip(1) {
            let Answer::FirstLines { named, .. } = answer else { return Err(unexpected(&answer)) };
            let latency = |(id, at): (String, u64)| Some(Duration::from_nanos(at.saturating_sub(*called.get(&id)?)));
            latencies.extend(named.into_iter().filter_map(latency));
        }
        match latencies.is_empty() {
            true => Err("no child ran on another node".into()),
            false => Ok(latencies),
        }
    }

    /// Starts children from the first node, and returns the time of the first command.
    pub(crate) async fn start_many(&mut self, prefix: &str, count: usize) -> Result<u64, BoxError> {
        self.ask_first(&Request::Start { prefix: prefix.into(), count }).await
    }

    /// Applies a set of `count` children, and returns the time until every node lists exactly those.
    pub(crate) async fn apply(&mut self, revision: u64, count: usize) -> Result<Duration, BoxError> {
        let called = self.ask_first(&Request::Apply { prefix: "set".into(), revision, count }).await?;
        self.all_listed(count, called).await
    }

    /// Starts children and waits until every node lists all as running.
    pub(crate) async fn populate(&mut self, count: usize) -> Result<(), BoxError> {
        let started = self.start_many("child", count).await?;
        self.all_listed(count, started).await?;
        self.first_lines().await?;
        Ok(())
    }

    /// Returns the time from `since` until every node lists `count` children, all running.
    pub(crate) async fn all_listed(&mut self, count: usize, since: u64) -> Result<Duration, BoxError> {
        let mut last = 0;
        for answer in self.ask_all(&Request::AwaitListed { count }).await? {
            let Answer::Listed { at } = answer else { return Err(unexpected(&answer)) };
            last = last.max(at);
        }
        Ok(Duration::from_nanos(last.saturating_sub(since)))
    }

    /// Returns how many children have begun to run since the previous call, and when the last one did.
    pub(crate) async fn first_lines(&mut self) -> Result<(usize, u64), BoxError> {
        let mut total = (0, 0);
        for answer in self.ask_all(&Request::FirstLines).await? {
            let Answer::FirstLines { count, last, .. } = answer else { return Err(unexpected(&answer)) };
            total = (total.0 + count, total.1.max(last));
        }
        Ok(total)
    }

    /// Waits until the `children` of a lost node run elsewhere. Returns how many runs began, and when the last one did.
    ///
    /// Listings can't be used for this, because they show the children as running until the loss is detected.
    pub(crate) async fn until_moved(&mut self, children: usize, since: u64) -> Result<(usize, u64), BoxError> {
        let mut moved = 0;
        let mut last = 0;
        while moved < children {
            if clock::now() > since + LONG_TIMEOUT.as_nanos() as u64 {
                return Err(format!("{moved} of {children} children of the lost node were restarted").into());
            }
            sleep(Duration::from_millis(20)).await;
            let (lines, at) = self.first_lines().await?;
            moved += lines;
            last = last.max(at);
        }
        Ok((moved, last))
    }

    /// Terminates the children, and returns the time from the first command until no node lists or runs any.
    pub(crate) async fn terminate_many(&mut self, prefix: &str, count: usize) -> Result<Duration, BoxError> {
        let called = self.ask_first(&Request::Terminate { prefix: prefix.into(), count }).await?;
        self.all_listed(0, called).await
    }

    pub(crate) async fn usages(&mut self) -> Result<Vec<Usage>, BoxError> {
        let answers = self.ask_all(&Request::Usage).await?;
        let usage = |answer| match answer {
            Answer::Usage(usage) => Ok(usage),
            other => Err(unexpected(&other)),
        };
        answers.into_iter().map(usage).collect()
    }

    pub(crate) async fn stop(self) -> Result<(), BoxError> {
        for process in self.processes {
            process.stop(SHORT_TIMEOUT).await?;
        }
        Ok(std::fs::remove_dir_all(self.dir)?)
    }
}

fn accepted(answer: Answer, name: &str) -> Result<Answer, BoxError> {
    match answer {
        Answer::Failed(reason) => Err(format!("{name}: {reason}").into()),
        answer => Ok(answer),
    }
}

pub(crate) fn unexpected(answer: &Answer) -> BoxError {
    format!("unexpected answer {answer:?}").into()
}
