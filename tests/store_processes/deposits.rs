//! Callers that make deposits, and the audit that compares the books with what they were told. No deposit is retried.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::{CallError, Client};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::account::{self, Books, Deposit};

/// The callers of each node. Each has one call in flight.
const CALLERS: usize = 8;
/// With `CALLERS`, up to 160 deposits a second for each node. Unoptimised nodes on two cores keep up with that.
const PAUSE: Duration = Duration::from_millis(50);
/// Shorter than the lease, so that callers do not sit out a fault.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Ends a caller after ten minutes at the earliest if nobody stops it.
const CALLS_MAX: usize = 12_000;

struct Call {
    account: usize,
    deposit: Deposit,
    result: Result<u64, CallError>,
}

#[derive(Default)]
struct Shared {
    next_number: AtomicU64,
    acknowledged: AtomicUsize,
    calls: Mutex<Vec<Call>>,
}

#[derive(Default)]
pub(crate) struct Deposits {
    tasks: JoinSet<()>,
    shared: Arc<Shared>,
}

impl Deposits {
    /// Makes deposits through this client, until the sender of `lifetime` is dropped.
    pub(crate) fn start(&mut self, client: &Client, accounts: usize, lifetime: &watch::Receiver<()>) {
        for _ in 0..CALLERS {
            let client = client.clone();
            let shared = self.shared.clone();
            let lifetime = lifetime.clone();
            self.tasks.spawn(async move {
                for _ in (0..CALLS_MAX).take_while(|_| lifetime.has_changed().is_ok()) {
                    let number = shared.next_number.fetch_add(1, Ordering::Relaxed);
                    // Two deposits in a row go to the same account, often through different nodes, so two runs of it compete.
                    let account = (number / 2) as usize % accounts;
                    let deposit = Deposit { number, cents: 1 + number * 7_919 % 10_000 };
                    let result = client.child(account::id(account)).call(deposit).within(CALL_TIMEOUT).await;
                    shared.acknowledged.fetch_add(result.is_ok().into(), Ordering::Relaxed);
                    shared.calls.lock().unwrap().push(Call { account, deposit, result });
                    sleep(PAUSE).await;
                }
            });
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for the callers, whose lifetimes must have ended.
    pub(crate) async fn finish(&mut self) {
        std::mem::take(&mut self.tasks).join_all().await;
    }

    /// Checks that the books have each acknowledged deposit once, those in doubt at most once, and nothing else.
    pub(crate) fn audit(&self, all_books: &[Books]) {
        let mut booked = BTreeMap::new();
        for (account, books) in all_books.iter().enumerate() {
            let mut balance = 0;
            for deposit in &books.deposits {
                balance += deposit.cents;
                assert!(booked.insert(deposit.number, (account, *deposit, balance)).is_none(), "{deposit:?} twice");
            }
            assert_eq!(books.balance, balance, "account {account}");
        }
        let mut in_doubt = 0;
        let mut in_doubt_booked = 0;
        let mut undelivered = 0;
        for Call { account, deposit, result } in self.shared.calls.lock().unwrap().iter() {
            let entry = booked.remove(&deposit.number);
            match result {
                Ok(balance) => assert_eq!(entry, Some((*account, *deposit, *balance)), "an acknowledged deposit"),
                Err(CallError::InDoubt(_)) => {
                    assert!(entry.is_none_or(|it| (it.0, it.1) == (*account, *deposit)), "{deposit:?} as {entry:?}");
                    in_doubt += 1;
                    in_doubt_booked += usize::from(entry.is_some());
                }
                Err(CallError::Undelivered(why)) => {
                    assert_eq!(entry, None, "it was reported as undelivered: {why}");
                    undelivered += 1;
                }
            }
        }
        assert!(booked.is_empty(), "nobody made these deposits: {booked:?}");
        println!(
            "deposits: {} acknowledged, {in_doubt} in doubt of which {in_doubt_booked} are booked, {undelivered} undelivered",
            self.acknowledged()
        );
    }
}
