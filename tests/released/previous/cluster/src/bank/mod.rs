//! A rolling upgrade and a rollback of a bank under load. The bank has messages, alarms, tasks, keys, rows, a singleton, a child for each
//! branch and a periodic job. Clients and the program `haulout` of both revisions use it throughout.

mod branches;
mod operator;
mod payments;
mod payments_ledger;
mod ticks;
mod transfers;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use branches::Branches;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::ledger::{Checker, Ledger};
use crate::process::Process;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// A child that could not be woken is tried again after up to 30 s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(50);

/// What the ledger says so far.
#[derive(Default)]
struct Results {
    transfers: transfers::Results,
    payments: payments_ledger::Results,
    ticks: ticks::Ticks,
    /// The times at which the manual runs of the periodic job were requested. A crash may repeat a run.
    manual_runs: BTreeSet<String>,
}

impl Checker for Results {
    fn record(&mut self, line: &str) -> Result<(), String> {
        match line.split(' ').next() {
            Some("began" | "replied" | "sent") => self.payments.record(line),
            Some("tick") => self.ticks.record(line),
            Some("manual") => {
                self.manual_runs.extend(line.split(' ').nth(2).map(String::from));
                Ok(())
            }
            _ => self.transfers.record(line),
        }
    }
}

struct Story<'a> {
    cluster: &'a mut Cluster,
    database: &'a Database,
    ledger: Ledger<Results>,
    clients: Vec<Process>,
    branches: Branches,
    /// The tokens whose deposits are sent by SQL. Their payments are made at the end.
    sql_tokens: Vec<String>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster, database: &Database) -> Result<(), String> {
    let ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    cluster.startup.clear();
    cluster.store = database.url();
    cluster.want("auditor", "only");
    let branches = Branches::create(cluster)?;
    let mut story = Story { cluster, database, ledger, clients: Vec::new(), branches, sql_tokens: Vec::new() };

    story.form()?;
    story.replace("a", Todays)?;
    // Each revision takes over what the other has fetched and locked, its tasks, and the calls that it has left in doubt.
    story.crash("b", Todays)?;
    story.crash("a", Todays)?;
    story.leave_together()?;
    story.replace("c", Todays)?;
    story.repeat_all_payments()?;
    for name in NAMES {
        story.replace(name, Released)?;
    }
    // Each revision finds only in the store what the other has left pending.
    story.restart_all(Todays)?;
    story.restart_all(Released)?;
    story.audit()
}

impl Story<'_> {
    fn form(&mut self) -> Result<(), String> {
        self.launch(&NAMES, Released)?;
        self.cluster.converge("three nodes form one cluster")?;
        for revision in [Released, Todays] {
            let mut client = self.cluster.start_client(revision)?;
            client.call("load")?;
            self.clients.push(client);
        }
        self.settle("clients of both revisions have connected")
    }

    /// The node's own callers are still at work when it leaves.
    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.branches.change(self.cluster)?;
        self.cluster.leave(name)?;
        self.start(&[name], revision)
    }

    fn crash(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.branches.change(self.cluster)?;
        self.kill(name)?;
        self.settle(&format!("{name} has crashed"))?;
        self.start(&[name], revision)
    }

    /// Nodes of both revisions wait for their tasks, and have no node to give them to.
    fn leave_together(&mut self) -> Result<(), String> {
        self.cluster.leave_all()?;
        self.launch(&["c"], Released)?;
        self.start(&["a", "b"], Todays)
    }

    /// The statements of the outgoing revision are executed while no node runs.
    fn restart_all(&mut self, revision: Revision) -> Result<(), String> {
        let statements = self.next_statements(NAMES[0])?;
        for name in NAMES {
            self.kill(name)?;
        }
        if self.database.pending_messages()? == 0 {
            return Err("no message or alarm was pending when all nodes crashed".into());
        }
        self.database.execute(&statements)?;
        let books = self.payment_books("all nodes have crashed")?;
        if books.settled == books.paid() {
            return Err("no task was pending when all nodes crashed".into());
        }
        self.branches.change(self.cluster)?;
        self.start(&NAMES, revision)
    }

    fn kill(&mut self, name: &str) -> Result<(), String> {
        // The ledger is read first, so that the crash does not excuse an earlier repeat of a tick.
        self.read_ledger(&format!("before {name} crashes"))?;
        let node = self.cluster.nodes().iter().find(|node| node.name == name).expect("it runs");
        self.ledger.calls.ticks.note_kill(node.pid());
        self.cluster.kill(name)
    }

    fn start(&mut self, names: &[&str], revision: Revision) -> Result<(), String> {
        self.launch(names, revision)?;
        self.settle(&format!("{} started as {revision}", names.join(", ")))
    }

    fn launch(&mut self, names: &[&str], revision: Revision) -> Result<(), String> {
        for name in names {
            self.cluster.start(name, revision)?;
        }
        for name in names {
            self.cluster.ask_for(name, "load", "")?;
        }
        Ok(())
    }

    /// Waits until every part of the bank has made progress and finished its earlier work. Then an operator inspects the cluster.
    fn settle(&mut self, what: &str) -> Result<(), String> {
        self.cluster.converge(what)?;
        self.settle_transfers(what)?;
        self.settle_payments(what)?;
        self.await_ticks(what)?;
        for revision in [Released, Todays] {
            let inspected = self.inspect(revision);
            inspected.map_err(|wrong| self.cluster.explained(&format!("{what}: haulout ({revision})"), &[wrong]))?;
        }
        self.database.check_version()
    }

    /// Waits until the periodic job has run every tick that is due by now.
    fn await_ticks(&mut self, what: &str) -> Result<(), String> {
        let now = SystemTime::now();
        let what = format!("{what}: the periodic job catches up");
        self.cluster.wait_within(DELIVERY_TIMEOUT, &what, |cluster| {
            read_ledger(cluster, &mut self.ledger, &what)?;
            Ok(self.ledger.calls.ticks.have_reached(now))
        })
    }

    fn read_ledger(&mut self, what: &str) -> Result<(), String> {
        read_ledger(self.cluster, &mut self.ledger, what)
    }

    fn audit(&mut self) -> Result<(), String> {
        for name in NAMES {
            self.cluster.ask_for(name, "unload", "")?;
        }
        for client in &mut self.clients {
            client.call("unload")?;
        }
        self.audit_payments()?;
        self.audit_transfers()?;
        self.await_ticks("the load has ended")?;
        self.cluster.converge(&self.ledger.calls.ticks.summary())
    }
}

fn read_ledger(cluster: &mut Cluster, ledger: &mut Ledger<Results>, what: &str) -> Result<(), String> {
    ledger.read().map_err(|violation| cluster.explained(what, &[violation]))
}
