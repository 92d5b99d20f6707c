//! The callers that make deposits, and their record of the results.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use haulout::{CallError, ChildRef, Client, Supervisor, Unavailable, Undelivered};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::account::{Deposit, Find};
use crate::rng::Rng;

pub(crate) const ACCOUNTS: usize = 1_000;
/// The number of callers in each process.
const CALLERS: u64 = 10;
/// How many of them call through a client.
const CLIENTS: u64 = 3;
/// The delay between two deposits of one caller, which limits the load on the machine.
const PAUSE: Duration = Duration::from_millis(10);

pub(crate) fn account(number: usize) -> String {
    format!("account-{number}")
}

/// What a caller knows of a deposit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Known {
    /// It was sent, or is about to be.
    Asked,
    /// The account has acknowledged it.
    Made,
    /// The call has failed with `Undelivered`.
    Undelivered(String),
    /// The call has failed with `InDoubt`.
    InDoubt(String),
    /// It was in doubt, and the account reports that it was made.
    Found,
    /// It was in doubt, and the account reports that it was not made.
    NotFound,
}

#[derive(Serialize, Deserialize)]
struct Note {
    number: u64,
    account: String,
    known: Known,
}

/// The recorded results of each deposit, by account and number. A caller that was killed may have known more.
pub(crate) type Notes = BTreeMap<(String, u64), Vec<Known>>;

pub(crate) fn read_notes(path: &Path, notes: &mut Notes) {
    for line in std::fs::read_to_string(path).expect("notes").lines() {
        if let Ok(Note { number, account, known }) = serde_json::from_str(line) {
            notes.entry((account, number)).or_default().push(known);
        }
    }
}

pub(crate) struct Callers {
    tasks: JoinSet<()>,
    are_done: Arc<AtomicBool>,
}

impl Callers {
    /// Starts making deposits from this node. `launch` is the number of this process.
    pub(crate) fn start(supervisor: &Supervisor, client: &Client, launch: u64, notes: &Path) -> Callers {
        let notes = Arc::new(File::options().create(true).append(true).open(notes).expect("notes"));
        let mut tasks = JoinSet::new();
        let are_done = Arc::new(AtomicBool::new(false));
        for number in launch * CALLERS..(launch + 1) * CALLERS {
            let supervisor = supervisor.clone();
            let notes = notes.clone();
            let are_done = are_done.clone();
            let client = (number % CALLERS < CLIENTS).then(|| client.clone());
            tasks.spawn(async move {
                let mut caller = Caller { rng: Rng(number), supervisor, client, notes };
                let mut deposit = number * 1_000_000;
                while !are_done.load(Ordering::Relaxed) && caller.pay_in(deposit).await {
                    deposit += 1;
                    sleep(PAUSE).await;
                }
            });
        }
        Callers { tasks, are_done }
    }

    /// Stops making calls, and waits for those in flight.
    pub(crate) async fn finish(mut self) {
        self.are_done.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("a caller does not panic");
        }
    }
}

struct Caller {
    rng: Rng,
    supervisor: Supervisor,
    client: Option<Client>,
    notes: Arc<File>,
}

impl Caller {
    /// Makes one deposit. Returns whether the node is still running.
    async fn pay_in(&mut self, number: u64) -> bool {
        let id = account(self.rng.below(ACCOUNTS));
        let account = self.client.as_ref().map_or_else(|| self.supervisor.child(&*id), |client| client.child(&*id));
        self.note(&id, number, Known::Asked);
        let call = account.call(Deposit { number, amount: 5 });
        let ended = match self.rng.below(20) {
            // The caller abandons the call.
            0 => match timeout(Duration::from_millis(1), call.into_future()).await {
                Ok(ended) => ended,
                Err(_) => return self.resolve_doubt(&account, &id, number).await,
            },
            1..5 => call.within(Duration::from_millis(20)).await,
            _ => call.await,
        };
        match ended {
            Ok(_) => self.note(&id, number, Known::Made),
            Err(CallError::Undelivered(why)) => {
                self.note(&id, number, Known::Undelivered(why.to_string()));
                return why != Undelivered::Unavailable(Unavailable::NodeGone);
            }
            Err(CallError::InDoubt(why)) => {
                self.note(&id, number, Known::InDoubt(why.to_string()));
                return self.resolve_doubt(&account, &id, number).await;
            }
        }
        true
    }

    /// Resolves a deposit that is in doubt by asking the account through the same handle.
    async fn resolve_doubt(&self, account: &ChildRef, id: &str, number: u64) -> bool {
        // A client may have switched nodes since, and the previous node may still forward the deposit.
        if self.client.is_some() {
            return true;
        }
        match account.call(Find(number)).await {
            Ok(true) => self.note(id, number, Known::Found),
            Ok(false) => self.note(id, number, Known::NotFound),
            Err(why) => return why != Undelivered::Unavailable(Unavailable::NodeGone).into(),
        }
        true
    }

    /// Writes a note with one system call, so that lines of several callers do not interleave and survive the process.
    fn note(&self, account: &str, number: u64, known: Known) {
        let note = Note { number, account: account.to_owned(), known };
        let line = serde_json::to_string(&note).expect("notes can be written") + "\n";
        (&*self.notes).write_all(line.as_bytes()).expect("the notes are there");
    }
}
