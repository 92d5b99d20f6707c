//! Checks the transfers that every node and client makes by durable messages and alarms.
//!
//! The ledger has a line for each call: `acknowledged`, `undelivered` or `in-doubt`, and the token `PID-NUMBER` of its transfer.

use std::collections::BTreeSet;

use super::{DELIVERY_TIMEOUT, Story, read_ledger};
use crate::cluster::Cluster;
use crate::ledger::{Checker, Ledger};

/// How many further transfers of each node and client must be acknowledged after each step. That is two for each account.
const TRANSFERS_EACH: usize = 24;

#[derive(Default)]
pub(super) struct Results {
    acknowledged: Vec<String>,
    undelivered: Vec<String>,
    in_doubt: usize,
}

impl Checker for Results {
    fn record(&mut self, line: &str) -> Result<(), String> {
        match line.split_once(' ') {
            Some(("acknowledged", token)) => self.acknowledged.push(token.into()),
            Some(("undelivered", token)) => self.undelivered.push(token.into()),
            Some(("in-doubt", _)) => self.in_doubt += 1,
            _ => return Err(format!("the ledger has the line {line:?}")),
        }
        Ok(())
    }
}

/// All saved states at one moment.
pub(super) struct Books {
    cents: i64,
    debits: BTreeSet<String>,
    credits: BTreeSet<String>,
}

impl Books {
    /// Reads the answer to `books`, and checks what must hold at every moment after these results.
    pub(super) fn check(answer: &str, results: &Results) -> Result<Books, String> {
        let [cents, debits, credits] = answer.split(';').collect::<Vec<_>>()[..] else { return Err(answer.into()) };
        let once = |tokens: &str, what: &str| {
            let mut all = BTreeSet::new();
            let twice = tokens.split_whitespace().find(|token| !all.insert(String::from(*token)));
            twice.map_or(Ok(all), |token| Err(format!("{token} was {what} twice")))
        };
        let (debits, credits) = (once(debits, "debited")?, once(credits, "credited")?);
        let wrong = [
            (credits.difference(&debits).next(), "was credited and not debited"),
            (results.acknowledged.iter().find(|it| !debits.contains(*it)), "was acknowledged and not debited"),
            (results.undelivered.iter().find(|it| debits.contains(*it)), "was debited although it was undelivered"),
        ];
        if let Some(wrong) = wrong.iter().find_map(|(token, what)| Some(format!("{} {what}", (*token)?))) {
            return Err(wrong);
        }
        Ok(Books { cents: cents.parse().map_err(|_| format!("{cents} is not a sum"))?, debits, credits })
    }

    /// Checks what must hold when no transfer is under way.
    pub(super) fn check_balanced(&self) -> Result<(), String> {
        if let Some(token) = self.debits.difference(&self.credits).next() {
            return Err(format!("{token} was debited and not credited"));
        }
        if self.cents != 0 {
            return Err(format!("the balances add up to {}", self.cents));
        }
        Ok(())
    }
}

impl Story<'_> {
    /// Waits until every transfer so far is credited, and every node and client has made further ones.
    pub(super) fn settle_transfers(&mut self, what: &str) -> Result<(), String> {
        let what = format!("{what}: transfers go on and arrive");
        let debited = books(self.cluster, &mut self.ledger, &what)?.debits;
        let before = self.ledger.calls.transfers.acknowledged.len();
        self.cluster.wait_within(DELIVERY_TIMEOUT, &what, |cluster| {
            let has_arrived = books(cluster, &mut self.ledger, &what)?.credits.is_superset(&debited);
            let recent = &self.ledger.calls.transfers.acknowledged[before..];
            let made_by = |pid| recent.iter().filter(|token| token.starts_with(&format!("{pid}-"))).count();
            let mut callers = cluster.nodes().iter().chain(&self.clients);
            Ok(has_arrived && callers.all(|caller| made_by(caller.pid()) >= TRANSFERS_EACH))
        })
    }

    pub(super) fn audit_transfers(&mut self) -> Result<(), String> {
        let what = "all messages have arrived";
        let arrived = self.cluster.wait_within(DELIVERY_TIMEOUT, what, |_| Ok(self.database.pending_messages()? == 0));
        if let Err(failure) = arrived {
            return Err(format!("{failure}\n{}", self.database.describe_pending()?));
        }
        let books = books(self.cluster, &mut self.ledger, what)?;
        books.check_balanced()?;
        let Results { acknowledged, undelivered, in_doubt } = &self.ledger.calls.transfers;
        let calls =
            format!("{} acknowledged, {} undelivered, {in_doubt} in doubt", acknowledged.len(), undelivered.len());
        self.cluster.converge(&format!("{} transfers were made once ({calls})", books.debits.len()))
    }
}

/// The ledger is read first, so that the books are not older than any of its lines.
fn books(cluster: &mut Cluster, ledger: &mut Ledger<super::Results>, what: &str) -> Result<Books, String> {
    read_ledger(cluster, ledger, what)?;
    let answer = cluster.ask(&cluster.names()[0], "books")?;
    Books::check(&answer, &ledger.calls.transfers).map_err(|violation| cluster.explained(what, &[violation]))
}

#[test]
fn each_violation_is_found() {
    let results = Results { acknowledged: vec!["a".into()], undelivered: vec!["u".into()], in_doubt: 0 };
    assert!(Books::check("-1;a b;b", &results).is_ok());
    for (answer, violation) in [
        ("0;a a;a", "a was debited twice"),
        ("0;a;a a", "a was credited twice"),
        ("0;a;b", "b was credited and not debited"),
        ("0;;", "a was acknowledged and not debited"),
        ("0;a u;", "u was debited although it was undelivered"),
    ] {
        assert_eq!(Books::check(answer, &results).err().as_deref(), Some(violation));
    }
}
