//! Makes payments, remembers what their callers were told, and compares that with the books.

use std::sync::{Arc, Mutex, MutexGuard};

use haulout::{CallError, ChildRef, ChildSpec};
use tokio::time::sleep;

use super::children::{ACCOUNTS, Deposit, Fee, account};
use crate::millis;

/// Shared by all processes of a run, and so outlives their crashes.
#[derive(Clone, Default)]
pub(crate) struct Audit(Arc<Mutex<Records>>);

#[derive(Default)]
pub(crate) struct Records {
    /// The position of a payment is its key.
    payments: Vec<Payment>,
    /// The token of the clerk at each of its ticks.
    pub(crate) ticks: Vec<u64>,
    pub(crate) is_closed: bool,
    pub(crate) random: u64,
}

struct Payment {
    account: &'static str,
    /// `None` if its caller has died.
    result: Option<Result<usize, CallError>>,
}

impl Audit {
    pub(crate) fn records(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap()
    }

    pub(crate) fn note_clerk(&self, token: u64) {
        self.records().ticks.push(token);
    }

    fn random(&self, below: u64) -> u64 {
        let state = &mut self.records().random;
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (*state >> 33) % below
    }

    /// Pays into random accounts until the bank closes. Some pauses are long enough for accounts to stop as idle.
    pub(crate) async fn make_payments(&self, handle: impl Fn(ChildSpec) -> ChildRef) {
        let handles = ACCOUNTS.map(|id| handle(account(id)));
        while !self.records().is_closed {
            let at = self.random(ACCOUNTS.len() as u64) as usize;
            let _ = self.pay(ACCOUNTS[at], &handles[at]).await;
            sleep(millis(1 + self.random([10, 500, 6_000][self.random(3) as usize]))).await;
        }
    }

    pub(crate) async fn pay(&self, account: &'static str, handle: &ChildRef) -> Result<usize, CallError> {
        let key = self.records().payments.len() as u64;
        self.records().payments.push(Payment { account, result: None });
        let result =
            if self.random(2) == 0 { handle.call(Deposit { key }).await } else { handle.call(Fee { key }).await };
        self.records().payments[key as usize].result = Some(result.clone());
        result
    }

    /// An acknowledged payment is booked once, an undelivered one never, and any other at most once.
    pub(crate) fn check_books(&self, id: &str, entries: &[u64]) {
        for (key, Payment { account, result }) in (0..).zip(&self.records().payments) {
            let allowed = match result {
                _ if *account != id => 0..=0,
                Some(Ok(_)) => 1..=1,
                Some(Err(CallError::Undelivered(_))) => 0..=0,
                _ => 0..=1,
            };
            let times = entries.iter().filter(|entry| **entry == key).count();
            assert!(
                allowed.contains(&times),
                "{id} has booked {key} {times} times, and its call ended with {result:?}"
            );
        }
    }
}
