//! A rolling upgrade and a rollback of a cluster with actors, while every node transfers money by durable messages and alarms.
//!
//! The ledger has a line for each call: `acknowledged`, `undelivered` or `in-doubt`, and the token `PID-NUMBER` of its transfer.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::ledger::{Checker, Ledger};
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// How many further transfers of each node must be acknowledged after each step. That is two for each account.
const TRANSFERS_EACH: usize = 24;
/// A child that could not be woken is tried again after up to 30 s.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(50);

#[derive(Default)]
struct Results {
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
struct Books {
    cents: i64,
    debits: BTreeSet<String>,
    credits: BTreeSet<String>,
}

impl Books {
    /// Reads the answer to `books`, and checks what must hold at every moment after these results.
    fn check(answer: &str, results: &Results) -> Result<Books, String> {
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
}

struct Story<'a> {
    cluster: &'a mut Cluster,
    database: &'a Database,
    ledger: Ledger<Results>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster, database: &Database) -> Result<(), String> {
    let ledger = Ledger::create(&cluster.journal.path().with_file_name("ledger"))?;
    cluster.startup.clear();
    cluster.store = database.url();
    let mut story = Story { cluster, database, ledger };
    story.start(&NAMES, Released)?;
    story.replace("a", Todays)?;
    // Each revision takes over what the other has fetched and locked.
    story.crash("b", Todays)?;
    story.crash("a", Todays)?;
    story.replace("c", Todays)?;
    NAMES.iter().try_for_each(|name| story.replace(name, Released))?;
    // Each revision finds only in the store what the other has left pending.
    story.restart_all(Todays)?;
    story.restart_all(Released)?;
    story.audit()
}

impl Story<'_> {
    /// The node's own callers are still at work when it leaves.
    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.leave(name)?;
        self.start(&[name], revision)
    }

    fn crash(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.cluster.kill(name)?;
        self.settle(&format!("{name} has crashed"))?;
        self.start(&[name], revision)
    }

    fn restart_all(&mut self, revision: Revision) -> Result<(), String> {
        NAMES.iter().try_for_each(|name| self.cluster.kill(name))?;
        if self.database.pending_messages()? == 0 {
            return Err("no message or alarm was pending when all nodes crashed".into());
        }
        self.start(&NAMES, revision)
    }

    fn start(&mut self, names: &[&str], revision: Revision) -> Result<(), String> {
        names.iter().try_for_each(|name| self.cluster.start(name, revision))?;
        names.iter().try_for_each(|name| self.cluster.ask_for(name, "load", ""))?;
        self.settle(&format!("{} started as {revision}", names.join(", ")))
    }

    /// Waits until every transfer so far is credited, and every node has made further ones.
    fn settle(&mut self, what: &str) -> Result<(), String> {
        self.cluster.converge(what)?;
        let (ledger, what) = (&mut self.ledger, format!("{what}: transfers go on and arrive"));
        let (debited, before) = (books(self.cluster, ledger, &what)?.debits, ledger.calls.acknowledged.len());
        self.cluster.wait_within(DELIVERY_TIMEOUT, &what, |cluster| {
            let has_arrived = books(cluster, ledger, &what)?.credits.is_superset(&debited);
            let made_by = |pid| {
                ledger.calls.acknowledged[before..].iter().filter(|it| it.starts_with(&format!("{pid}-"))).count()
            };
            Ok(has_arrived && cluster.nodes().iter().all(|node| made_by(node.pid()) >= TRANSFERS_EACH))
        })?;
        self.database.check_version()
    }

    fn audit(&mut self) -> Result<(), String> {
        NAMES.iter().try_for_each(|name| self.cluster.ask_for(name, "unload", ""))?;
        let what = "all messages have arrived";
        self.cluster.wait_within(DELIVERY_TIMEOUT, what, |_| Ok(self.database.pending_messages()? == 0))?;
        let Books { cents, debits, credits } = books(self.cluster, &mut self.ledger, what)?;
        if cents != 0 || debits != credits {
            return Err(format!(
                "the balances add up to {cents}, and {:?} was not credited",
                debits.difference(&credits).next()
            ));
        }
        let Results { acknowledged, undelivered, in_doubt } = &self.ledger.calls;
        let calls =
            format!("{} acknowledged, {} undelivered, {in_doubt} in doubt", acknowledged.len(), undelivered.len());
        self.cluster.converge(&format!("{} transfers were made once ({calls})", debits.len()))
    }
}

/// The ledger is read first, so that the books are not older than any of its lines.
fn books(cluster: &mut Cluster, ledger: &mut Ledger<Results>, what: &str) -> Result<Books, String> {
    ledger.read()?;
    let answer = cluster.ask(&cluster.names()[0], "books")?;
    Books::check(&answer, &ledger.calls).map_err(|violation| cluster.explained(what, &[violation]))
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
