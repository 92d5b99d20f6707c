//! `examples/bank` as processes on PostgreSQL, through `kill -9`, a pause, a deploy, a crash of the database and a full stop.

#[path = "../../examples/bank/account.rs"]
mod account;

use std::collections::VecDeque;
use std::fs::File;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use haulout::messages::{PendingMessage, PendingMessages};
use haulout::{CallError, Client, Config, Store};
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use self::account::{Account, Open, Transfer};
use crate::database::{self, Database};
use crate::folder::Folder;
use crate::ports::free_addr;
use crate::process::signal;
use crate::waiting::{soon, until};

/// Account `n` pays account `n + PAYERS`, one cent at a time.
const PAYERS: usize = 20;
const OPENING_CENTS: u64 = 10_000_000;
const MONTH: Duration = Duration::from_secs(2);

/// For each payer, its transfers that were acknowledged, and those that are in doubt.
type Counts = Arc<Mutex<[(u64, u64); PAYERS]>>;

struct Bank<'a> {
    folder: &'a Folder,
    url: String,
    unused: Vec<SocketAddr>,
    processes: VecDeque<Child>,
    counts: Counts,
}

impl Bank<'_> {
    async fn start_one(&mut self) {
        let addr = self.unused.pop().expect("an address");
        let path = self.folder.file(&format!("{}.log", addr.port()));
        let log = File::create(&path).unwrap();
        let mut command = Command::new(crate::programs::example("bank"));
        command
            .args(["--store", &self.url, "--month", &MONTH.as_secs().to_string()])
            .env("HAULOUT_BIND", addr.to_string());
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true).spawn();
        self.processes.push_back(process.expect("the example is built: cargo build --workspace --example bank"));
        until("the process makes a payment", async || {
            let log = std::fs::read_to_string(&path).unwrap();
            if log.contains(" paid ") { Ok(()) } else { Err(log) }
        })
        .await;
    }

    async fn end_oldest(&mut self, how: Signal) {
        let mut process = self.processes.pop_front().expect("a process");
        signal(&process, how);
        assert_eq!(soon("the process ends", process.wait()).await.unwrap().success(), how == Signal::INT);
    }

    async fn await_progress(&self) {
        let before = *self.counts.lock().unwrap();
        until("every payer makes ten transfers", async || {
            let now = *self.counts.lock().unwrap();
            if now.iter().zip(before).all(|(now, before)| now.0 >= before.0 + 10) {
                Ok(())
            } else {
                Err(format!("{now:?}"))
            }
        })
        .await;
    }

    async fn go_through_faults(&mut self, database: &mut Database) {
        self.await_progress().await;
        self.end_oldest(Signal::KILL).await;
        self.start_one().await;
        for sent in [Signal::STOP, Signal::CONT] {
            signal(&self.processes[0], sent);
            self.await_progress().await;
        }
        for _ in 0..3 {
            self.start_one().await;
            self.end_oldest(Signal::INT).await;
        }
        database.crash_primary().await;
        database.start_primary().await;
        self.await_progress().await;
        for process in self.processes.drain(..) {
            signal(&process, Signal::KILL);
        }
        self.start_one().await;
        self.await_progress().await;
    }
}

async fn keep_paying(client: Client, payer: usize, counts: Counts) {
    let account = client.actor::<Account>(payer);
    loop {
        counts.lock().unwrap()[payer].1 += 1;
        let result = account.call(Transfer { to: (payer + PAYERS).to_string(), cents: 1 }).await;
        counts.lock().unwrap()[payer].0 += u64::from(result.is_ok());
        counts.lock().unwrap()[payer].1 -= u64::from(!matches!(result, Err(CallError::InDoubt(_))));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn messages_to(messages: &PendingMessages, key: usize) -> Vec<PendingMessage> {
    messages.page(Some(&format!("account/{key}").try_into().unwrap()), None).await.unwrap()
}

/// Returns an account that has received all its credits, and when its first interest was due if no month was lost or doubled.
async fn settled(client: &Client, messages: &PendingMessages, key: usize) -> (Account, SystemTime) {
    let mut found = None;
    until("only the alarm is pending", async || {
        let before = messages_to(messages, key).await;
        let account = client.actor::<Account>(key).call(Open { cents: OPENING_CENTS }).await.unwrap();
        match (&before[..], &messages_to(messages, key).await[..]) {
            ([one], [same]) if one.id() == same.id() => {
                found = Some((account.clone(), one.due() - MONTH * account.months))
            }
            other => return Err(format!("{other:?}")),
        }
        Ok(())
    })
    .await;
    found.expect("it was found")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; needs .ci/postgres, and the example to be built"]
async fn the_books_of_actors_are_right_to_the_cent() {
    let folder = Folder::new("bank-example");
    let mut database = Database::start(&folder).await;
    let url = database::url(&database.servers());
    let unused = Vec::from_iter((0..8).map(|_| free_addr()));
    let config = Config { seeds: unused.iter().map(SocketAddr::to_string).collect(), ..Config::default() };
    let mut bank =
        Bank { folder: &folder, url: url.clone(), unused, processes: VecDeque::new(), counts: Counts::default() };
    for _ in 0..3 {
        bank.start_one().await;
    }
    let connect = async || Store::connect(&url).await.unwrap().messages(&config.cluster, "bank");
    let client = Client::connect(config.clone(), "bank").await.unwrap();
    let messages = connect().await;
    let mut first_dues = Vec::new();
    for key in 0..2 * PAYERS {
        first_dues.push(settled(&client, &messages, key).await.1);
    }
    let mut payers =
        JoinSet::from_iter((0..PAYERS).map(|payer| keep_paying(client.clone(), payer, bank.counts.clone())));
    bank.go_through_faults(&mut database).await;
    payers.shutdown().await;

    let messages = connect().await;
    let mut gains = Vec::new();
    for (key, first_due) in first_dues.into_iter().enumerate() {
        let (account, due) = settled(&client, &messages, key).await;
        assert!(account.months > 0 && due == first_due, "account {key}: {account:?}");
        gains.push(account.cents as i64 - OPENING_CENTS as i64 - 10_000 * i64::from(account.months));
    }
    let counts = *bank.counts.lock().unwrap();
    println!("transfers that were acknowledged, and in doubt: {counts:?}");
    for (payer, (acknowledged, in_doubt)) in counts.into_iter().enumerate() {
        assert_eq!(-gains[payer], gains[payer + PAYERS], "the debits and credits of payer {payer}");
        assert!((acknowledged..=acknowledged + in_doubt).contains(&gains[payer].unsigned_abs()), "{payer}: {gains:?}");
    }
    bank.end_oldest(Signal::INT).await;
}
