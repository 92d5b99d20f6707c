//! The processes of the bank with their load, what a scenario can wait for, and the final audit.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::{ChildSpec, Client};
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::account::{self, Account, Books, Statement};
use crate::billing::{self, Billing, Entry, now};
use crate::commands::Commands;
use crate::deposits::Deposits;
use crate::folder::Folder;
use crate::network::Network;
use crate::process::{JOURNAL, Process};
use crate::service::{Query, ask};
use crate::waiting::{DEADLINE, until};

pub(crate) const NODES: usize = 3;
/// A client's request times out after 5 s, which a busy machine may need for all accounts at once.
const STARTED_AT_ONCE: usize = 50;

pub(crate) struct Bank {
    pub(crate) processes: BTreeMap<String, Process>,
    pub(crate) network: Network,
    pub(crate) commands: Commands,
    deposits: Deposits,
    /// The load on a node ends when its entry is removed.
    loads: BTreeMap<String, watch::Sender<()>>,
    accounts: usize,
    servers: Vec<SocketAddr>,
    launches: usize,
    began: Duration,
    folder: Folder,
}

impl Bank {
    /// Starts the nodes, the children and the load. Without PostgreSQL servers, the store is an SQLite file.
    pub(crate) async fn open(folder: Folder, servers: Vec<SocketAddr>, accounts: usize) -> Bank {
        let (processes, network, commands, deposits, loads) = Default::default();
        let mut bank = Bank {
            processes,
            network,
            commands,
            deposits,
            loads,
            accounts,
            servers,
            launches: 0,
            began: now(),
            folder,
        };
        let names = bank.launch(NODES).await;
        let client = bank.processes[&names[0]].client().await;
        for numbers in Vec::from_iter(0..accounts).chunks(STARTED_AT_ONCE) {
            let specs = numbers.iter().map(|number| ChildSpec::new(account::id(*number), &Account {}).expect("a spec"));
            let start =
                |spec, client: Client| async move { client.start_child(spec).await.expect("an account starts") };
            JoinSet::from_iter(specs.map(|spec| start(spec, client.clone()))).join_all().await;
        }
        let job = ChildSpec::new(billing::ID, &Billing::default()).and_then(ChildSpec::exclusive).expect("a spec");
        client.start_child(job).await.expect("the job starts");
        for name in names {
            bank.load(&name).await;
        }
        bank.recovers("the start").await;
        bank
    }

    pub(crate) fn say(&self, text: &str) {
        println!("{:6.2} s: {text}", (now() - self.began).as_secs_f64());
    }

    /// Starts processes at the same time, and returns their names.
    pub(crate) async fn launch(&mut self, count: usize) -> Vec<String> {
        let names = Vec::from_iter((self.launches..self.launches + count).map(|launch| format!("node-{launch:02}")));
        self.launches += count;
        for name in &names {
            let process = Process::start(name.clone(), &self.network, &self.servers, &self.folder).await;
            self.processes.insert(name.clone(), process);
        }
        names
    }

    /// Starts a process, and its load once it has settled.
    pub(crate) async fn add(&mut self) {
        let name = self.launch(1).await.remove(0);
        self.load(&name).await;
    }

    async fn load(&mut self, name: &str) {
        let process = &self.processes[name];
        let (sender, lifetime) = watch::channel(());
        let client = process.client().await;
        self.deposits.start(&client, self.accounts, &lifetime);
        self.commands.start(name, process.control, &client, &lifetime);
        self.loads.insert(name.to_owned(), sender);
    }

    /// Sends SIGKILL to these processes at the same time.
    pub(crate) async fn kill(&mut self, names: &[String]) {
        for name in names.iter() {
            self.processes[name].signal(Signal::KILL);
        }
        for name in names {
            self.processes.remove(name).expect("it runs").exit().await;
            self.loads.remove(name);
        }
    }

    /// Has a node leave under its load.
    pub(crate) async fn leave(&mut self, name: &str) {
        self.processes.remove(name).expect("it runs").leave().await;
        self.loads.remove(name);
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.processes.keys().cloned().collect()
    }

    pub(crate) fn journal(&self) -> Vec<Entry> {
        billing::read_journal(&self.folder.file(JOURNAL))
    }

    /// Waits for the first entry of the journal after `since` that is wanted.
    pub(crate) async fn billed(&self, since: Duration, is_wanted: impl Fn(&Entry) -> bool) -> Entry {
        let mut found = None;
        until("the job bills a period", async || {
            let journal = self.journal();
            found = journal.iter().find(|entry| entry.at > since && is_wanted(entry)).cloned();
            found.as_ref().map(drop).ok_or_else(|| format!("the last is {:?}", journal.last()))
        })
        .await;
        found.expect("it was found")
    }

    /// Returns the name of the node that runs the job.
    pub(crate) async fn job_node(&self) -> String {
        self.billed(now(), |_| true).await.node
    }

    /// Waits until these nodes are each other's only members, use the store, and run as many accounts as there are.
    pub(crate) async fn form_a_cluster(&self, names: &[String]) {
        until(&format!("{names:?} form a cluster that runs all accounts"), async || {
            let mut reports = Vec::new();
            for name in names {
                reports.push(self.processes[name].report().await?);
            }
            let agree = reports.iter().all(|report| report.members == names && report.store_problem.is_none());
            let accounts: usize = reports.iter().map(|report| report.accounts).sum();
            if agree && accounts == self.accounts { Ok(()) } else { Err(format!("{reports:?}")) }
        })
        .await;
    }

    /// Waits until more deposits and commands were acknowledged.
    pub(crate) async fn serves(&self) {
        let progress = || (self.deposits.acknowledged(), self.commands.acknowledged());
        let before = progress();
        until("deposits and commands succeed", async || match progress() {
            (deposits, commands) if deposits >= before.0 + 300 && commands >= before.1 + 10 => Ok(()),
            after => Err(format!("their numbers rose from {before:?} to {after:?}")),
        })
        .await;
    }

    /// Waits until all nodes form one cluster in which everything works.
    pub(crate) async fn recovers(&self, from: &str) {
        self.form_a_cluster(&self.names()).await;
        self.job_node().await;
        self.serves().await;
        self.say(&format!("everything works after {from}"));
    }

    /// Waits until the load on the nodes that are gone has ended. There must be no others.
    pub(crate) async fn finish_load(&mut self) {
        self.deposits.finish().await;
        self.commands.finish().await;
    }

    /// Checks the books, the children and the journal, and then has all nodes leave. Returns the journal.
    pub(crate) async fn audit(&mut self) -> Vec<Entry> {
        for process in self.processes.values() {
            self.commands.audit(ask(process.control, &Query::Customers).await.expect("the node answers"));
        }
        println!("commands: {}", self.commands.summary());
        let client = self.processes.values().next().expect("a node runs").client().await;
        let mut all_books: Vec<Books> = Vec::new();
        for number in 0..self.accounts {
            let statement = client.child(account::id(number)).call(Statement {}).within(DEADLINE).await;
            all_books.push(statement.expect("the account replies"));
        }
        self.deposits.audit(&all_books);
        JoinSet::from_iter(std::mem::take(&mut self.processes).into_values().map(Process::leave)).join_all().await;
        let journal = self.journal();
        billing::check_journal(&journal);
        journal
    }
}
