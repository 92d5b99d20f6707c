//! Checks the payments, which have tasks, rows and keys, while calls and messages from outside are repeated.
//!
//! Nodes use tokens, as `src/bin/bank/payments.rs` describes. The scenario has tokens of its own, whose deposits it sends by SQL.

use std::collections::BTreeSet;

use super::payments_ledger::Books;
use super::{DELIVERY_TIMEOUT, NAMES, Results, Story, read_ledger};
use crate::cluster::Cluster;
use crate::database::Database;
use crate::ledger::Ledger;

/// How many further tokens of each node must succeed after each step. That is one for each wallet.
const TOKENS_EACH: usize = 12;
/// Each step repeats every so many of all tokens. It has no factor in common with the number of wallets.
const SAMPLE_INTERVAL: usize = 11;
/// How many tokens a node repeats at once.
const REPEATS_MAX: usize = 48;

impl Story<'_> {
    /// Waits until every node has made progress, repeats earlier tokens, and waits until all work so far is done.
    pub(super) fn settle_payments(&mut self, what: &str) -> Result<(), String> {
        self.await_new_tokens(what)?;

        let results = &self.ledger.calls.payments;
        let mut tokens: BTreeSet<String> = results.tokens.iter().step_by(SAMPLE_INTERVAL).cloned().collect();
        tokens.extend(results.tokens.iter().filter(|token| !results.has_succeeded(token)).cloned());
        let tokens = Vec::from_iter(tokens);
        for name in self.cluster.names() {
            self.repeat(&name, &tokens)?;
            let statements = self.next_statements(&name)?;
            self.database.execute(&statements)?;
        }

        self.await_work(what)
    }

    fn await_new_tokens(&mut self, what: &str) -> Result<(), String> {
        self.ledger.read()?;
        let before = self.ledger.calls.payments.tokens.len();
        self.cluster.wait_within(DELIVERY_TIMEOUT, &format!("{what}: payments go on"), |cluster| {
            self.ledger.read()?;
            let results = &self.ledger.calls.payments;
            let succeeded_on = |pid: u32| {
                let own = results.tokens[before..].iter().filter(|token| token.starts_with(&format!("{pid}-")));
                own.filter(|token| results.has_succeeded(token)).count()
            };
            Ok(cluster.nodes().iter().all(|node| succeeded_on(node.pid()) >= TOKENS_EACH))
        })
    }

    /// Waits until every payment so far is settled, and every message so far has arrived.
    fn await_work(&mut self, what: &str) -> Result<(), String> {
        let paid = self.payment_books(what)?.paid();
        let mut sent = self.ledger.calls.payments.sent.clone();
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
    pub(super) fn repeat_all_payments(&mut self) -> Result<(), String> {
        self.ledger.read()?;
        let tokens = self.ledger.calls.payments.tokens.clone();
        self.repeat(NAMES[0], &tokens)?;
        self.cluster.converge(&format!("{} calls and messages were repeated", tokens.len()))
    }

    /// Adds a token for SQL, and returns a node's statements for it and for all earlier ones.
    pub(super) fn next_statements(&mut self, name: &str) -> Result<String, String> {
        self.sql_tokens.push(format!("0-{}", self.sql_tokens.len()));
        self.cluster.ask(name, &format!("statements {}", self.sql_tokens.join(" ")))
    }

    pub(super) fn payment_books(&mut self, what: &str) -> Result<Books, String> {
        read_books(self.cluster, self.database, &mut self.ledger, what)
    }

    /// Completes every token, and checks that each has exactly its three rows.
    pub(super) fn audit_payments(&mut self) -> Result<(), String> {
        self.repeat_all_payments()?;
        // This makes their payments, and repeats their deposits from Rust.
        self.repeat(NAMES[1], &self.sql_tokens.clone())?;
        let what = "nothing is pending";
        self.await_work(what)?;
        self.cluster.wait_within(DELIVERY_TIMEOUT, what, |_| Ok(self.database.undelivered_messages()? == 0))?;

        let books = self.payment_books(what)?;
        let tokens: BTreeSet<String> =
            self.ledger.calls.payments.tokens.iter().chain(&self.sql_tokens).cloned().collect();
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
    read_ledger(cluster, ledger, what)?;
    let rows = database.actor_rows(Books::COLUMNS)?;
    Books::check(&rows, &ledger.calls.payments).map_err(|violation| cluster.explained(what, &[violation]))
}
