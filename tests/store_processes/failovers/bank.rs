//! Nodes in this process, the transfers that go through them, and the audit of the books.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::admin::{Problem, ProblemKind};
use haulout::{Config, Event, Node, Store, Supervisor};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use super::ledger::{Ledger, Statement, Transfer};
use crate::database::connect;
use crate::ports::free_addr;
use crate::waiting::{soon, until};

const NODES: usize = 3;
const ACCOUNTS: u64 = 24;
/// With one transfer in flight for each account, up to 100 a second.
const PAUSE: Duration = Duration::from_millis(240);
/// Ends a caller after ten minutes at the earliest if nobody stops it.
const ATTEMPTS_MAX: usize = 2_500;

#[derive(Default)]
struct Shared {
    next_number: AtomicU64,
    /// The account that has acknowledged each transfer, by its number.
    acknowledged: Mutex<BTreeMap<u64, u64>>,
    /// The children that nodes have named as having lost commits.
    reported: Mutex<BTreeSet<String>>,
    reports: AtomicU64,
}

pub(super) struct Bank {
    pub(super) nodes: Vec<Supervisor>,
    shared: Arc<Shared>,
    is_open: watch::Sender<bool>,
    callers: JoinSet<()>,
    _watchers: JoinSet<()>,
}

impl Bank {
    /// Returns when every account has a saved state.
    pub(super) async fn open(url: &str, lease: Duration) -> Bank {
        let shared = Arc::<Shared>::default();
        let mut nodes = Vec::new();
        let mut watchers = JoinSet::new();
        for number in 0..NODES {
            let config = Config { name: Some(format!("node-{number}")), bind: free_addr(), ..Config::default() };
            let store = Store::connect(url).await.expect("the store opens").lease(lease);
            let node = Node::builder(config).start().await.expect("a node starts");
            let scope = node.scope("bank").store(store).actor::<Ledger>().outside_messages();
            let supervisor = scope.join().await.expect("the scope is joined");
            watchers.spawn(watch_events(supervisor.events(), shared.clone()));
            soon("the node is ready", supervisor.ready()).await.expect("it runs");
            nodes.push(supervisor);
        }
        let is_open = watch::Sender::new(false);
        let mut bank = Bank { nodes, shared, is_open, callers: JoinSet::new(), _watchers: watchers };
        bank.start_transfers();
        bank.await_transfers().await;
        bank
    }

    pub(super) fn start_transfers(&mut self) {
        self.is_open.send_replace(true);
        for account in 0..ACCOUNTS {
            let node = self.nodes[account as usize % NODES].clone();
            self.callers.spawn(make_transfers(node, account, self.shared.clone(), self.is_open.subscribe()));
        }
    }

    /// Returns when each transfer that was begun is acknowledged.
    pub(super) async fn stop_transfers(&mut self) {
        self.is_open.send_replace(false);
        soon("the last transfers are acknowledged", std::mem::take(&mut self.callers).join_all()).await;
    }

    /// Waits until each account has acknowledged one more transfer, and returns how long that has taken.
    pub(super) async fn await_transfers(&self) -> Duration {
        let began = Instant::now();
        let before = self.shared.acknowledged.lock().unwrap().clone();
        until("each account acknowledges a transfer", async || {
            let acknowledged = self.shared.acknowledged.lock().unwrap();
            let new = acknowledged.iter().filter(|(number, _)| !before.contains_key(number));
            let count = BTreeSet::from_iter(new.map(|(_, account)| account)).len();
            if count as u64 == ACCOUNTS { Ok(()) } else { Err(format!("{count} have")) }
        })
        .await;
        began.elapsed()
    }

    /// Waits until each node has had the answer to a further renewal from this server, which shows in that it sends another.
    pub(super) async fn await_renewals(&self, server: SocketAddr) {
        let client = connect(server).await.expect("the server runs");
        let read = async || {
            let rows = client.query("SELECT number FROM haulout.sessions ORDER BY id", &[]).await;
            Vec::from_iter(rows.expect("it answers").iter().map(|row| row.get::<_, i64>(0)))
        };
        let before = read().await;
        assert_eq!(before.len(), self.nodes.len());
        until("each node renews its lease twice", async || {
            let now = read().await;
            let has_renewed = now.iter().zip(&before).all(|(now, before)| *now >= before + 2);
            if has_renewed { Ok(()) } else { Err(format!("the numbers are {now:?} after {before:?}")) }
        })
        .await;
    }

    /// Waits until the status has a problem of this kind whose text has all these parts.
    pub(super) async fn await_problem(&self, kind: ProblemKind, parts: &[&str]) -> Problem {
        let mut found = None;
        until(&format!("the status says {parts:?}"), async || {
            let problems = self.nodes[0].status().await.map_err(|error| error.to_string())?.problems();
            let says_it =
                |problem: &&Problem| problem.kind == kind && parts.iter().all(|part| problem.text.contains(part));
            found = problems.iter().find(says_it).cloned();
            if found.is_some() { Ok(()) } else { Err(format!("{problems:?}")) }
        })
        .await;
        found.expect("it was found")
    }

    /// Checks that no transfer is lost, and that no node has said so.
    pub(super) async fn assert_exact(&mut self, database: &Client) {
        assert_eq!(self.audit(database).await, BTreeSet::new());
        assert_eq!(self.shared.reports.load(Ordering::Relaxed), 0, "{:?}", self.shared.reported);
    }

    /// Whether a node has said that this child has lost changes.
    pub(super) fn is_reported(&self, id: &str) -> bool {
        self.shared.reported.lock().unwrap().contains(id)
    }

    /// Checks that transfers are lost, and that the nodes have named the account of each.
    pub(super) async fn assert_losses_are_reported(&mut self, database: &Client) {
        let affected = self.audit(database).await;
        assert!(!affected.is_empty());
        let reported = self.shared.reported.lock().unwrap().clone();
        assert!(affected.is_subset(&reported), "{affected:?} have lost transfers, and {reported:?} were reported");
        let problem = self.await_problem(ProblemKind::LostCommits, &["lost commits", "ledger/"]).await;
        assert!(reported.contains(&problem.child.expect("it names an actor").to_string()));
        let mut metrics = String::new();
        for supervisor in &self.nodes {
            metrics += &supervisor.node().prometheus_text().await.expect("the node runs");
        }
        assert!(
            metrics.lines().any(|line| line.starts_with("haulout_scope_store_lost_commits{") && line.ends_with(" 1"))
        );
    }

    /// Checks that each transfer is booked once on both sides or not at all, and that each actor has the state that its rows add up to.
    /// Returns the accounts that have acknowledged a transfer which is not booked.
    pub(super) async fn audit(&mut self, database: &Client) -> BTreeSet<String> {
        self.stop_transfers().await;
        until("all messages and tasks are done", async || {
            let sql = "SELECT (SELECT count(*) FROM haulout.durable_messages WHERE due >= 0) \
                       + (SELECT count(*) FROM haulout.outside_messages)";
            let pending: i64 = database.query_one(sql, &[]).await.expect("the database answers").get(0);
            if pending == 0 { Ok(()) } else { Err(format!("{pending} are pending")) }
        })
        .await;
        let sql = "SELECT actor::bigint, (value->>0)::bigint, (value->>1)::bigint FROM haulout.actor_rows";
        let mut ledgers = BTreeMap::<u64, Ledger>::new();
        let mut transfers = BTreeMap::<u64, Vec<i64>>::new();
        for row in database.query(sql, &[]).await.expect("the database answers") {
            let [account, number, cents] = [0, 1, 2].map(|column| row.get::<_, i64>(column));
            let ledger = ledgers.entry(account.cast_unsigned()).or_default();
            ledger.balance += cents;
            ledger.entries += 1;
            transfers.entry(number.cast_unsigned()).or_default().push(cents);
        }
        for (number, sides) in &transfers {
            assert!(sides.len() == 2 && sides[0] == -sides[1], "transfer {number} is booked as {sides:?}");
        }
        for (account, stored) in ledgers {
            until("the actor has the state that the store has", async || {
                match self.nodes[0].actor::<Ledger>(account).call(Statement {}).await {
                    Ok(ledger) if ledger == stored => Ok(()),
                    other => Err(format!("account {account} says {other:?}, and its rows {stored:?}")),
                }
            })
            .await;
        }
        let acknowledged = self.shared.acknowledged.lock().unwrap();
        let lost = acknowledged.iter().filter(|(number, _)| !transfers.contains_key(number));
        lost.map(|(_, account)| format!("ledger/{account}")).collect()
    }
}

/// Repeats each transfer with its key until it is acknowledged.
async fn make_transfers(node: Supervisor, account: u64, shared: Arc<Shared>, is_open: watch::Receiver<bool>) {
    let mut unacknowledged = None;
    for _ in 0..ATTEMPTS_MAX {
        if unacknowledged.is_none() && !*is_open.borrow() {
            return;
        }
        let number = unacknowledged.take().unwrap_or_else(|| shared.next_number.fetch_add(1, Ordering::Relaxed));
        let transfer = Transfer { number, to: number * 7 % ACCOUNTS, cents: 1 + (number % 97).cast_signed() };
        match node.actor::<Ledger>(account).call(transfer).key(number.to_string()).await {
            Ok(()) => _ = shared.acknowledged.lock().unwrap().insert(number, account),
            Err(_) => unacknowledged = Some(number),
        }
        sleep(PAUSE).await;
    }
}

async fn watch_events(mut events: broadcast::Receiver<Event>, shared: Arc<Shared>) {
    loop {
        match events.recv().await {
            Ok(Event::CommitsLost { affected, .. }) => {
                shared.reports.fetch_add(1, Ordering::Relaxed);
                shared.reported.lock().unwrap().extend(affected.iter().map(ToString::to_string));
            }
            Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
            Err(broadcast::error::RecvError::Closed) => return,
        }
    }
}
