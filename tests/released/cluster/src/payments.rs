//! A rolling upgrade and a rollback of a cluster with tasks, rows and keys, while calls and messages from outside are repeated.
//!
//! Nodes use tokens, as `src/bin/wallets` describes. The scenario has tokens of its own, whose deposits it sends by SQL.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::ledger::Ledger;
use crate::payments_ledger::{Books, Results};
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// How many further tokens of each node must succeed after each step. That is one for each wallet.
const TOKENS_EACH: usize = 12;
/// Each step repeats every so many of all tokens. It has no factor in common with the number of wallets.
const SAMPLE_INTERVAL: usize = 11;
/// How many tokens a node repeats at once.
const REPEATS_MAX: usize = 48;
/// A child that could not be woken is tried again after up to 30 s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(50);

struct Story<'a> {
    cluster: &'a mut Cluster,
    database: &'a Database,
    ledger: Ledger<Results>,
    /// The tokens whose deposits are sent by SQL. Their payments are made at the end.
    sql_tokens: Vec<String>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster, database: &Database) -> Result<(), String> {
    let ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    cluster.startup.clear();
    cluster.store = database.url();
    let mut story = Story { cluster, database, ledger, sql_tokens: Vec::new() };
    story.start(&NAMES, Released)?;
    story.replace("a", Todays)?;
    // Each revision takes over the tasks of the other, and the calls that it has left in doubt.
    story.crash("b", Todays)?;
    story.crash("a", Todays)?;
    // Today's nodes wait for their tasks, beside one that does not know such a leave.
    story.cluster.leave_all()?;
    story.cluster.start("c", Released)?;
    story.cluster.ask_for("c", "load", "")?;
    story.start(&["a", "b"], Todays)?;
    story.replace("c", Todays)?;
    story.repeat_all()?;
    for name in NAMES {
        story.replace(name, Released)?;
    }
    // Each revision finds only in the store what the other has left pending.
    story.restart_all(Todays)?;
    story.restart_all(Released)?;
    story.audit()
}

impl Story<'_> {
    /// The node's own caller is still at work when it leaves.
    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.leave(name)?;
        self.start(&[name], revision)
    }

    fn crash(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.kill(name)?;
        self.settle(&format!("{name} has crashed"))?;
        self.start(&[name], revision)
    }

    /// The statements of the outgoing revision are executed while no node runs.
    fn restart_all(&mut self, revision: Revision) -> Result<(), String> {
        let statements = self.next_statements(NAMES[0])?;
        for name in NAMES {
            self.cluster.kill(name)?;
        }
        self.database.execute(&statements)?;
        let books = self.books("all nodes have crashed")?;
        if books.settled == books.paid() {
            return Err("no task was pending when all nodes crashed".into());
        }
        self.start(&NAMES, revision)
    }

    fn start(&mut self, names: &[&str], revision: Revision) -> Result<(), String> {
        for name in names {
            self.cluster.start(name, revision)?;
        }
        for name in names {
            self.cluster.ask_for(name, "load", "")?;
        }
        self.settle(&format!("{} started as {revision}", names.join(", ")))
    }

    /// Waits until every node has made progress, repeats earlier tokens, and waits until all work so far is done.
    fn settle(&mut self, what: &str) -> Result<(), String> {
        self.cluster.converge(what)?;
        self.await_new_tokens(what)?;

        let results = &self.ledger.calls;
        let mut tokens: BTreeSet<String> = results.tokens.iter().step_by(SAMPLE_INTERVAL).cloned().collect();
        tokens.extend(results.tokens.iter().filter(|token| !results.has_succeeded(token)).cloned());
        let tokens = Vec::from_iter(tokens);
        for name in self.cluster.names() {
            self.repeat(&name, &tokens)?;
            let statements = self.next_statements(&name)?;
            self.database.execute(&statements)?;
        }

        self.await_work(what)?;
        self.database.check_version()
    }

    fn await_new_tokens(&mut self, what: &str) -> Result<(), String> {
        self.ledger.read()?;
        let before = self.ledger.calls.tokens.len();
        self.cluster.wait_within(DELIVERY_TIMEOUT, &format!("{what}: payments go on"), |cluster| {
            self.ledger.read()?;
            let results = &self.ledger.calls;
            let succeeded_on = |pid: u32| {
                let own = results.tokens[before..].iter().filter(|token| token.starts_with(&format!("{pid}-")));
                own.filter(|token| results.has_succeeded(token)).count()
            };
            Ok(cluster.nodes().iter().all(|node| succeeded_on(node.pid()) >= TOKENS_EACH))
        })
    }

    /// Waits until every payment so far is settled, and every message so far has arrived.
    fn await_work(&mut self, what: &str) -> Result<(), String> {
        let paid = self.books(what)?.paid();
        let mut sent = self.ledger.calls.sent.clone();
        sent.extend(self.sql_tokens.iter().cloned());
        let what = format!("{what}: tasks finish and messages arrive");
        self.cluster.wait_within(DELIVERY_TIMEOUT, &what, |cluster| {
            let books = read_books(cluster, self.database, &mut self.ledger, &what)?;
            Ok(books.settled.is_superset(&paid) && books.deposited.is_superset(&sent))
        })
    }

    fn repeat(&mut self, name: &str, tokens: &[String]) -> Result<(), String> {
        for tokens in tokens.chunks(REPEATS_MAX) {
            self.cluster.ask_for(name, &format!("repeat {}", tokens.join(" ")), "")?;
        }
        Ok(())
    }

    /// Repeats every token of the nodes so far.
    fn repeat_all(&mut self) -> Result<(), String> {
        self.ledger.read()?;
        let tokens = self.ledger.calls.tokens.clone();
        self.repeat(NAMES[0], &tokens)?;
        self.cluster.converge(&format!("{} calls and messages were repeated", tokens.len()))
    }

    /// Adds a token for SQL, and returns a node's statements for it and for all earlier ones.
    fn next_statements(&mut self, name: &str) -> Result<String, String> {
        self.sql_tokens.push(format!("0-{}", self.sql_tokens.len()));
        self.cluster.ask(name, &format!("statements {}", self.sql_tokens.join(" ")))
    }

    fn books(&mut self, what: &str) -> Result<Books, String> {
        read_books(self.cluster, self.database, &mut self.ledger, what)
    }

    /// Completes every token, and checks that each has exactly its three rows.
    fn audit(&mut self) -> Result<(), String> {
        for name in NAMES {
            self.cluster.ask_for(name, "unload", "")?;
        }
        self.repeat_all()?;
        // This makes their payments, and repeats their deposits from Rust.
        self.repeat(NAMES[1], &self.sql_tokens.clone())?;
        let what = "nothing is pending";
        self.await_work(what)?;
        self.cluster.wait_within(DELIVERY_TIMEOUT, what, |_| Ok(self.database.undelivered_messages()? == 0))?;

        let books = self.books(what)?;
        let tokens: BTreeSet<String> = self.ledger.calls.tokens.iter().chain(&self.sql_tokens).cloned().collect();
        for (what, booked) in [("paid", books.paid()), ("deposited", books.deposited), ("settled", books.settled)] {
            if let Some(token) = tokens.symmetric_difference(&booked).next() {
                return Err(format!("the ledger and the rows disagree on whether {token} was {what}"));
            }
        }
        self.cluster.ask_for(NAMES[2], "balance", "0")?;
        self.cluster.converge(&format!("{} tokens were paid, deposited and settled once", tokens.len()))
    }
}

/// The ledger is read first, so that the books are not older than any of its lines.
fn read_books(
    cluster: &mut Cluster,
    database: &Database,
    ledger: &mut Ledger<Results>,
    what: &str,
) -> Result<Books, String> {
    ledger.read()?;
    let rows = database.actor_rows(Books::COLUMNS)?;
    Books::check(&rows, &ledger.calls).map_err(|violation| cluster.explained(what, &[violation]))
}
