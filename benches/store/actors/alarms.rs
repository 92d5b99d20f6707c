//! How late alarms are, and what they cost while they wait.

use std::time::Duration;

use haulout::BoxError;
use tokio::time::{Instant, sleep, timeout};

use super::account::{Account, Bank, Fired, PERIOD, Tick, Ticker, Transfer};
use crate::database::Database;
use crate::idle::Relay;
use crate::nodes::{self, TIMEOUT};
use crate::table::{Row, median};

const TICKERS: usize = 100;
const PENDING: usize = 1_000_000;
const BACKLOG: usize = 100_000;
/// Longer than the benchmark.
const DAY: Duration = Duration::from_hours(24);
/// How long statements are counted.
const WINDOW: Duration = Duration::from_secs(10);

/// Starts the tickers, spread over their period.
async fn start_tickers(bank: &Bank) -> Result<(), BoxError> {
    let began = Instant::now();
    for key in 0..TICKERS as u32 {
        let next_in = (PERIOD + PERIOD * key / TICKERS as u32).saturating_sub(began.elapsed());
        bank.scope.actor::<Ticker>(key).call(Tick { next_in }).await?;
    }
    Ok(())
}

/// Returns the next alarms, by their lateness.
async fn collect(bank: &mut Bank, count: usize) -> Result<Vec<Fired>, BoxError> {
    let mut alarms = Vec::new();
    for _ in 0..count {
        alarms.push(timeout(TIMEOUT, bank.alarms.recv()).await?.ok_or("the node is gone")?);
    }
    alarms.sort_by_key(|alarm| alarm.lateness);
    Ok(alarms)
}

pub(crate) async fn lateness(database: &Database, passes: usize) -> Result<Vec<Row>, BoxError> {
    let mut bank = Bank::start(database.store().await?).await?;
    let update = median(database.updates(300).await?);
    start_tickers(&bank).await?;
    let alarms = collect(&mut bank, 2 * passes * TICKERS).await?;
    bank.scope.node().leave().await?;
    let [middle, high] = [50, 99].map(|percent| alarms[alarms.len() * percent / 100].lateness);
    let starts = alarms.iter().filter(|alarm| alarm.has_started_actor).count();
    Ok(vec![Row {
        label: "lateness of an alarm for an idle actor: median / 99th percentile".into(),
        measured: format!("{middle:.1?} / {high:.1?}"),
        baseline: format!("UPDATE: {update:.2?}"),
        comparison: format!("{starts} of {} found their actor stopped", alarms.len()),
    }])
}

/// Returns SQL that copies the one message with this name. The expressions may use the number of the copy, `n`.
fn copies(name: &str, count: usize, target: &str, due: &str) -> String {
    format!(
        "INSERT INTO @durable_messages (scope, id, target, alarm, name, body, due, next_at)
         SELECT scope, substr(id, 1, 20) || int4send(n), {target}, alarm, name, body, {due}, {due}
         FROM @durable_messages, generate_series(1, {count}) n WHERE name = '{name}';"
    )
}

pub(crate) fn resident_kib() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}

pub(crate) async fn pending(database: &Database) -> Result<Vec<Row>, BoxError> {
    let relays = [Relay::start(database).await?, Relay::start(database).await?];
    let bank = Bank::start(relays[0].store.clone()).await?;
    let plain = nodes::join(nodes::scope("plain", None, Some(relays[1].store.clone())).await?).await?;
    bank.scope.actor::<Ticker>(0).call(Tick { next_in: DAY }).await?;
    let before = resident_kib();
    let target = format!("target || ({PENDING} + n)::text::bytea");
    let wakes = format!(
        "INSERT INTO @wakes SELECT scope, {target}, at + n, 0, spec FROM @wakes, generate_series(1, {PENDING}) n"
    );
    database.execute(&(copies("Tick", PENDING, &target, "due + n") + &wakes)).await?;
    for relay in &relays {
        relay.take_count();
    }
    sleep(WINDOW).await;
    let [with, without] = relays.each_ref().map(|relay| relay.take_count() as f64 / WINDOW.as_secs_f64());
    let growth =
        resident_kib().zip(before).map_or("unknown".into(), |(after, before)| format!("{:+} KiB", after - before));
    bank.scope.node().leave().await?;
    plain.node().leave().await?;
    Ok(vec![Row {
        label: format!("{PENDING} pending alarms: memory, statements"),
        measured: format!("{growth}, {with:.1}/s"),
        baseline: format!("without actors: {without:.1}/s"),
        comparison: String::new(),
    }])
}

pub(crate) async fn beside_backlog(database: &Database) -> Result<Vec<Row>, BoxError> {
    let mut bank = Bank::start(database.store().await?).await?;
    let update = median(database.updates(300).await?);
    bank.scope.actor::<Account>(0).call(Transfer { to: 1, delay: Some(DAY) }).await?;
    start_tickers(&bank).await?;
    let messages = copies("Credit", BACKLOG, "target", &format!("due - {}", 2 * DAY.as_micros()));
    database.execute(&format!("{messages} UPDATE @wakes SET at = 0 WHERE target = 'account/1'")).await?;
    while bank.alarms.try_recv().is_ok() {}
    let began = Instant::now();
    let drained = bank.credits.last_of(BACKLOG).await? - began;
    // Two more periods, for the alarms that the backlog has held up.
    let count = bank.alarms.len() + 2 * TICKERS;
    let latest = collect(&mut bank, count).await?[count - 1].lateness;
    bank.scope.node().leave().await?;
    Ok(vec![Row {
        label: format!("latest alarm beside {BACKLOG} overdue messages"),
        measured: format!("{latest:.1?}, of {count}"),
        baseline: format!("UPDATE: {update:.2?}"),
        comparison: format!("drained in {drained:.1?}"),
    }])
}
