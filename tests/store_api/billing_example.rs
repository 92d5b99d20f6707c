//! `examples/billing.rs` as processes that are killed.

use std::process::Stdio;

use chrono::{DateTime, NaiveDateTime, Utc};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use crate::support::{Database, soon};

/// A line "billed period 3 until 2026-01-01 00:00:03 UTC, 1497 cents in all".
#[derive(Clone, Copy, Debug)]
struct Bill {
    process: usize,
    period: i64,
    until: DateTime<Utc>,
    cents: i64,
}

fn parse(process: usize, line: &str) -> Option<Bill> {
    let (period, rest) = line.strip_prefix("billed period ")?.split_once(" until ").unwrap();
    let (until, cents) = rest.strip_suffix(" cents in all").unwrap().split_once(" UTC, ").unwrap();
    let until = NaiveDateTime::parse_from_str(until, "%F %T%.f").unwrap().and_utc();
    Some(Bill { process, period: period.parse().unwrap(), until, cents: cents.parse().unwrap() })
}

struct Billers {
    database: Database,
    processes: Vec<Child>,
    printed: (mpsc::UnboundedSender<Bill>, mpsc::UnboundedReceiver<Bill>),
    bills: Vec<Bill>,
}

impl Billers {
    fn start_one(&mut self, flags: &[&str]) {
        let mut child = Command::new(crate::programs::example("billing"))
            .args(["--store", &self.database.url(), "--schedule", "* * * * * *", "--lease", "3"])
            .args(flags)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the example is built: cargo build --features sqlite --example billing");
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let process = self.processes.len();
        let sender = self.printed.0.clone();
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                let _ = parse(process, &line).map(|bill| sender.send(bill));
            }
        });
        self.processes.push(child);
    }

    /// Waits for a bill of a period that has not ended yet, so that all earlier ones have been caught up on.
    async fn next_bill(&mut self) -> Bill {
        let now = Utc::now();
        loop {
            let bill = soon(self.printed.1.recv()).await.unwrap();
            self.bills.push(bill);
            if bill.until > now {
                return bill;
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow, and needs the example to be built"]
async fn each_period_is_billed_once_through_a_crash_and_a_full_stop() {
    let database = Database::new().await;
    let printed = mpsc::unbounded_channel();
    let mut billers = Billers { database, processes: Vec::new(), printed, bills: Vec::new() };
    billers.start_one(&[]);
    billers.start_one(&[]);
    billers.next_bill().await;
    for _ in 0..2 {
        let biller = billers.next_bill().await.process;
        billers.processes[biller].kill().await.unwrap();
        if billers.processes.iter().all(|process| process.id().is_none()) {
            billers.start_one(&[]);
        }
    }
    assert_eq!(billers.next_bill().await.process, 2);

    let mut bills = billers.bills;
    bills.sort_by_key(|bill| bill.period);
    assert!(
        bills.array_windows().all(|[last, next]| last.period < next.period),
        "a period was billed twice: {bills:#?}"
    );
    // A process can be killed between its save and its line, so the totals show that no period was left out.
    for bill in &bills {
        assert_eq!((bill.until - bills[0].until).num_seconds(), bill.period - bills[0].period, "{bills:#?}");
        assert_eq!(bill.cents, bill.period * 499);
    }
}

/// The lease makes the outage last for more than two periods.
#[tokio::test]
#[ignore = "slow, and needs the example to be built"]
async fn missed_periods_can_be_skipped() {
    let database = Database::new().await;
    let printed = mpsc::unbounded_channel();
    let mut billers = Billers { database, processes: Vec::new(), printed, bills: Vec::new() };
    billers.start_one(&["--missed", "skip"]);
    let before = billers.next_bill().await;
    billers.processes[0].kill().await.unwrap();
    billers.start_one(&["--missed", "skip"]);
    billers.next_bill().await;
    let after = billers.next_bill().await;
    assert!((after.until - before.until).num_seconds() > after.period - before.period, "{:#?}", billers.bills);
}
