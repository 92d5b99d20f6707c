//! Two native nodes and a foreign one keep exact books through calls, kills and a leave.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use haulout::{BoxError, Client, Config, Key};
use serde::de::DeserializeOwned;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::node::{OPENING_CENTS, Payment, Request, SCOPE, WORKERS};
use crate::ports::free_addr;
use crate::process::Process;

const FOREIGN: &str = "foreign";
const NAMES: [&str; 3] = ["native-1", FOREIGN, "native-2"];
/// So many that each node has some.
const ACCOUNTS: usize = 40;
const DEADLINE: Duration = Duration::from_mins(1);

struct Cluster<'a> {
    /// The command that runs the other build.
    foreign: &'a [String],
    folder: PathBuf,
    key: Key,
    addrs: BTreeMap<&'static str, SocketAddr>,
    processes: BTreeMap<&'static str, Process>,
    starts: usize,
    /// What each account must have in the end.
    balances: [u64; ACCOUNTS],
    payments: u64,
}

impl Cluster<'_> {
    async fn start(&mut self, name: &'static str) -> Result<(), BoxError> {
        let mut command = Command::new(std::env::current_exe()?);
        if name == FOREIGN {
            command = Command::new(&self.foreign[0]);
            command.args(&self.foreign[1..]);
        }
        command.arg("node");
        command.env("HAULOUT_STORE", std::env::var_os("HAULOUT_TEST_POSTGRES").ok_or("run this in .ci/postgres")?);
        command.env("HAULOUT_NAME", name);
        command.env("HAULOUT_BIND", self.addrs[name].to_string());
        command.env("HAULOUT_SECURITY_KEYS", self.key.to_base64());
        self.starts += 1;
        let mut process = Process::run(name, command, &self.folder.join(format!("{}-{name}.log", self.starts)))?;
        let platform: String = process.receive(DEADLINE).await?;
        println!("{name} runs on {platform}");
        self.processes.insert(name, process);
        Ok(())
    }

    fn process(&mut self, name: &str) -> &mut Process {
        self.processes.get_mut(name).expect("it runs")
    }

    async fn ask<A: DeserializeOwned>(&mut self, name: &str, request: &Request) -> Result<A, BoxError> {
        let answer: Result<A, String> = self.process(name).call(request, DEADLINE).await?;
        answer.map_err(|error| format!("{name}: {error}").into())
    }

    /// Returns one new payment from each account, and enters them in the books.
    fn new_payments(&mut self) -> Request {
        let mut payments = Vec::new();
        for from in 0..ACCOUNTS {
            self.payments += 1;
            let to = (7 * self.payments as usize + 1) % ACCOUNTS;
            self.balances[from] -= self.payments;
            self.balances[to] += self.payments;
            payments.push(Payment { key: self.payments, from, to, cents: self.payments });
        }
        Request::Pay(payments)
    }

    /// Waits until every node lists an equal share of the workers, and some accounts, on each node.
    async fn wait_for_spread(&mut self) -> Result<(), BoxError> {
        let deadline = Instant::now() + DEADLINE;
        let names = Vec::from_iter(self.processes.keys().copied());
        for asked in &names {
            loop {
                let running: Vec<(String, String)> = self.ask(asked, &Request::List).await?;
                let count =
                    |kind, name| running.iter().filter(|(id, node)| id.starts_with(kind) && node == name).count();
                if names.iter().all(|name| count("worker", name) == WORKERS / names.len() && count("account", name) > 0)
                {
                    break;
                }
                if Instant::now() > deadline {
                    return Err(format!("{asked} lists {running:?}").into());
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(())
    }

    /// Makes payments through each node, and waits until each has seen them all arrive.
    async fn check(&mut self, after: &str) -> Result<(), BoxError> {
        let names = Vec::from_iter(self.processes.keys().copied());
        for name in &names {
            let payments = self.new_payments();
            self.ask::<()>(name, &payments).await?;
        }
        let deadline = Instant::now() + DEADLINE;
        for name in &names {
            for number in 0..ACCOUNTS {
                // The credits are messages, which arrive after the reply.
                while self.ask::<u64>(name, &Request::Balance(number)).await? != self.balances[number] {
                    if Instant::now() > deadline {
                        return Err(format!("after {after}, account {number} has the wrong balance").into());
                    }
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
        self.wait_for_spread().await?;
        println!("after {after}, the books of {} payments are exact", self.payments);
        Ok(())
    }

    /// Kills a node while payments are under way through it and through another, and repeats both with their keys.
    async fn kill(&mut self, victim: &str, survivor: &str) -> Result<(), BoxError> {
        let lost = self.new_payments();
        let interrupted = self.new_payments();
        self.process(victim).send(&lost).await?;
        self.process(survivor).send(&interrupted).await?;
        // Lets some of the payments get as far as their commits.
        sleep(Duration::from_millis(10)).await;
        self.processes.remove(victim).expect("it runs").kill().await?;
        let _may_be_in_doubt: Result<(), String> = self.process(survivor).receive(DEADLINE).await?;
        self.ask::<()>(survivor, &lost).await?;
        self.ask(survivor, &interrupted).await
    }

    /// Makes a node leave while payments are under way through another. None of them may fail.
    async fn leave(&mut self, leaver: &str, survivor: &str) -> Result<(), BoxError> {
        let payments = self.new_payments();
        let leaving = self.processes.remove(leaver).expect("it runs").stop(DEADLINE);
        let (left, paid) = tokio::join!(leaving, self.ask(survivor, &payments));
        left.and(paid)
    }
}

pub(crate) async fn play(foreign: &[String]) -> Result<(), BoxError> {
    let folder = std::env::temp_dir().join(format!("haulout-platforms-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    println!("the logs are in {} until the test has passed", folder.display());
    let mut cluster = Cluster {
        foreign,
        folder,
        key: Key::generate(),
        addrs: NAMES.map(|name| (name, free_addr())).into(),
        processes: BTreeMap::new(),
        starts: 0,
        balances: [OPENING_CENTS; ACCOUNTS],
        payments: 0,
    };
    for name in NAMES {
        cluster.start(name).await?;
    }
    let without_key = Config { seeds: vec![cluster.addrs[FOREIGN].to_string()], ..Config::default() };
    assert!(Client::connect(without_key, SCOPE).await.is_err(), "the cluster is not encrypted");
    for number in 0..ACCOUNTS {
        cluster.ask::<u64>(FOREIGN, &Request::Balance(number)).await?;
    }
    cluster.check("the start").await?;

    for (victim, survivor) in [(FOREIGN, NAMES[0]), (NAMES[0], FOREIGN)] {
        cluster.kill(victim, survivor).await?;
        cluster.check(&format!("a kill of {victim}")).await?;
        cluster.start(victim).await?;
        cluster.check("its return").await?;
    }
    for (leaver, survivor) in [(NAMES[2], FOREIGN), (FOREIGN, NAMES[0])] {
        cluster.leave(leaver, survivor).await?;
        cluster.check(&format!("a leave of {leaver}")).await?;
    }
    cluster.processes.remove(NAMES[0]).expect("it runs").stop(DEADLINE).await?;
    Ok(std::fs::remove_dir_all(cluster.folder)?)
}
