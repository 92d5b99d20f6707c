//! The work that must run once in the whole cluster: a singleton, a child for each branch, and a periodic job.

use std::path::{Path, PathBuf};
use std::process;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use haulout::singletons::Schedule;
use haulout::{BoxError, ScopeBuilder};
use serde::{Deserialize, Serialize};

use crate::{ledger, serving};

const LISTING_INTERVAL: Duration = Duration::from_millis(500);
/// `src/bank/ticks.rs` expects this period.
const TICK_PERIOD: Duration = Duration::from_millis(500);
/// Long enough that some ticks are running when their node leaves.
const TICK_TIME: Duration = Duration::from_millis(100);

/// The file next to the journal in which the scenario lists the branches, one `ID TEXT` on each line.
static BRANCHES: OnceLock<PathBuf> = OnceLock::new();

#[derive(Serialize, Deserialize)]
struct Branch {
    text: String,
}

pub(crate) fn find_branches(journal: &Path) {
    BRANCHES.get_or_init(|| journal.with_file_name("branches"));
}

pub(crate) fn register(scope: ScopeBuilder) -> ScopeBuilder {
    // With `catch_up`, no tick may be missing, however long a step takes.
    let schedule = Schedule::every(TICK_PERIOD).catch_up(true);
    scope
        .singleton("auditor", |ctx| serving::work(ctx, "only".into()))
        .child_per_row("branches", LISTING_INTERVAL, list_branches, |(_, branch), ctx| serving::work(ctx, branch.text))
        .periodic("interest", schedule, |tick, ctx| record_tick(tick, ctx.is_manual_run()))
}

pub(crate) fn is_in_journal(id: &str) -> bool {
    id == "auditor" || id.starts_with("branches/")
}

async fn list_branches() -> Result<Vec<(u64, Branch)>, BoxError> {
    let file = tokio::fs::read_to_string(BRANCHES.get().expect("it is found first")).await?;
    let mut branches = Vec::new();
    for line in file.lines() {
        let (id, text) = line.split_once(' ').ok_or("a branch is ID TEXT")?;
        branches.push((id.parse()?, Branch { text: text.into() }));
    }
    Ok(branches)
}

async fn record_tick(tick: SystemTime, is_manual: bool) -> Result<(), BoxError> {
    let what = if is_manual { "manual" } else { "tick" };
    ledger::append(format!("{what} {} {}", process::id(), tick.duration_since(UNIX_EPOCH)?.as_millis()));
    tokio::time::sleep(TICK_TIME).await;
    Ok(())
}
