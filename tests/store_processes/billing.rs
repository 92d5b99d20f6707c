//! The exclusive child: a job that bills numbered periods, and the checks of what it has billed.
//!
//! A run looks up the last period once and counts on in memory, so a stale run that got through would bill a period again.

use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::database;

pub(crate) const ID: &str = "billing";

/// It has no unique constraint that would reject a second invoice for a period.
pub(crate) const TABLE: &str = "CREATE TABLE invoices (line bigserial, period bigint, token bigint)";

/// How long each transaction stays open, and the pause after it. So about half of all faults hit an open transaction.
const STEP: Duration = Duration::from_millis(20);

/// Reads a clock that all processes share.
pub(crate) fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("it is positive")
}

/// A line of the journal: a run has billed this period, and was still authorised at this time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) at: Duration,
    pub(crate) period: u64,
    pub(crate) token: u64,
    pub(crate) node: String,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Billing {
    /// The servers that may have the table, as this node reaches them. Without any, the job keeps its period as saved state.
    #[serde(skip)]
    pub(crate) servers: Vec<SocketAddr>,
    #[serde(skip)]
    pub(crate) journal: PathBuf,
}

impl Child for Billing {
    const KIND: &'static str = "billing";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let token = ctx.token().ok_or("an exclusive run has a token")?;
        let mut journal = File::options().create(true).append(true).open(&self.journal)?;
        let table = if self.servers.is_empty() { None } else { Some(database::primary_of(&self.servers).await?) };
        let mut period = match &table {
            Some(table) => last_period(table).await?,
            None => ctx.load().await?.unwrap_or(0),
        };
        while !ctx.is_stopping() {
            period += 1;
            match &table {
                Some(table) => bill(table, period, token).await?,
                None => ctx.save(&period).await?,
            }
            // The clock is read first, so that a pause between these lines cannot falsify the entry.
            let entry = Entry { at: now(), period, token, node: ctx.node().to_owned() };
            if ctx.is_authorised() {
                journal.write_all((serde_json::to_string(&entry)? + "\n").as_bytes())?;
            }
            sleep(STEP).await;
        }
        Ok(())
    }
}

/// This needs no fence: a token is granted only after every transaction that has checked the previous one has ended.
async fn last_period(table: &Client) -> Result<u64, BoxError> {
    let row = table.query_one("SELECT coalesce(max(period), 0) FROM invoices", &[]).await?;
    Ok(row.get::<_, i64>(0).cast_unsigned())
}

async fn bill(table: &Client, period: u64, token: u64) -> Result<(), BoxError> {
    table.batch_execute(&format!("BEGIN; SELECT haulout.check_token('{ID}', {token})")).await?;
    sleep(STEP).await;
    table.batch_execute(&format!("INSERT INTO invoices (period, token) VALUES ({period}, {token}); COMMIT")).await?;
    Ok(())
}

/// Returns the complete lines of the journal in the order of their times.
pub(crate) fn read_journal(path: &Path) -> Vec<Entry> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let mut entries: Vec<Entry> = lines.map(|line| serde_json::from_str(line).expect(line)).collect();
    entries.sort_by_key(|entry| entry.at);
    entries
}

/// Checks that no run was authorised after a later one had begun, and that no period was billed twice.
pub(crate) fn check_journal(journal: &[Entry]) {
    for pair in journal.array_windows::<2>() {
        assert!(pair[0].token <= pair[1].token, "two authorised runs: {pair:?}");
        assert!(pair[0].token < pair[1].token || pair[0].node == pair[1].node, "two nodes share a token: {pair:?}");
        assert!(pair[0].period < pair[1].period, "a period was billed again: {pair:?}");
    }
    let runs = journal.chunk_by(|a, b| a.token == b.token).count();
    println!("{} periods in the journal, by {runs} runs", journal.len());
}

/// Checks that the table has each period once, under rising tokens, and everything that a run saw committed.
pub(crate) async fn check_table(table: &Client, journal: &[Entry]) {
    let rows = table.query("SELECT period, token FROM invoices ORDER BY line", &[]).await.expect("the table is there");
    let number = |row: &tokio_postgres::Row, column| row.get::<_, i64>(column).cast_unsigned();
    let invoices: Vec<(u64, u64)> = rows.iter().map(|row| (number(row, 0), number(row, 1))).collect();
    for pair in invoices.array_windows::<2>() {
        assert_eq!(pair[0].0 + 1, pair[1].0, "a period was skipped or billed again: {pair:?}");
        assert!(pair[0].1 <= pair[1].1, "a stale token was accepted: {pair:?}");
    }
    for entry in journal {
        assert_eq!(invoices.get(entry.period as usize - 1), Some(&(entry.period, entry.token)), "{entry:?} is lost");
    }
    println!("{} invoices, one for each period", invoices.len());
}
