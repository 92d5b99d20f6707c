//! How long a node needs to hand the children of a long list over to another process when it leaves.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use haulout::{BoxError, ChildContext, Store};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use crate::database::Database;
use crate::nodes::{self, TIMEOUT};
use crate::processes;
use crate::table::Row;

/// The commands that a host reads from its input.
const REPORT: u8 = b'?';
const LEAVE: u8 = b'!';
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The scope in which the hosts use the store.
const STORED_SCOPE: &str = "stored-rows";

/// How many children of rows run in this process.
static RUNNING: AtomicUsize = AtomicUsize::new(0);

async fn run_row(_: (usize, ()), ctx: ChildContext) -> Result<(), BoxError> {
    RUNNING.fetch_add(1, Ordering::Relaxed);
    ctx.stopping().await;
    RUNNING.fetch_sub(1, Ordering::Relaxed);
    Ok(())
}

/// Runs a node and prints its address. It answers [`REPORT`] with the number of its rows. An empty seed begins the cluster.
pub(crate) async fn host(scope: &str, seed: &str, count: usize) -> Result<(), BoxError> {
    let store = if scope == STORED_SCOPE { Some(Store::builder_from_env().connect().await?) } else { None };
    let seed = Some(seed.to_owned()).filter(|seed| !seed.is_empty());
    let list = move || async move { Ok((0..count).map(|id| (id, ())).collect()) };
    let scope = nodes::scope(scope, seed, store).await?;
    let scope = nodes::join(scope.child_per_row("rows", Duration::from_hours(1), list, run_row)).await?;
    println!("{}", scope.node().addr());
    while tokio::io::stdin().read_u8().await? == REPORT {
        println!("{}", RUNNING.load(Ordering::Relaxed));
    }
    Ok(scope.node().leave().await?)
}

async fn send(host: &mut Child, command: u8) -> Result<(), BoxError> {
    let input = host.stdin.as_mut().ok_or("stdin is piped")?;
    Ok(input.write_u8(command).await?)
}

async fn running_on(host: &mut Child) -> Result<usize, BoxError> {
    send(host, REPORT).await?;
    let line = processes::next_line(host).await?;
    Ok(line.parse()?)
}

/// Waits until the number of rows on a host is enough, and has not changed for this long. Returns that number.
async fn wait_for_rows(host: &mut Child, count_min: usize, steady_for: Duration) -> Result<usize, BoxError> {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        let before = running_on(host).await?;
        sleep(steady_for).await;
        if before >= count_min && running_on(host).await? == before {
            return Ok(before);
        }
    }
    Err(format!("{count_min} rows do not run after {TIMEOUT:?}").into())
}

async fn measure(database: &Database, scope: &str, count: usize) -> Result<String, BoxError> {
    let rows = count.to_string();
    let (mut leaving, addr) = processes::start(database, &["--row-host", scope, "", "--children", &rows]).await?;
    wait_for_rows(&mut leaving, count, POLL_INTERVAL).await?;
    let (mut staying, _) = processes::start(database, &["--row-host", scope, &addr, "--children", &rows]).await?;
    let moved_in_join = wait_for_rows(&mut staying, count / 3, Duration::from_secs(2)).await?;

    let began = Instant::now();
    send(&mut leaving, LEAVE).await?;
    wait_for_rows(&mut staying, count, POLL_INTERVAL).await?;
    let took = began.elapsed();
    let status = timeout(TIMEOUT, leaving.wait()).await??;
    if !status.success() {
        return Err("a node has failed to leave".into());
    }
    let moved = count - moved_in_join;
    let per_second = moved as f64 / took.as_secs_f64();
    Ok(format!("{took:.1?} for {moved} rows, {per_second:.0}/s"))
}

pub(crate) async fn in_a_leave(database: &Database, count: usize) -> Result<Vec<Row>, BoxError> {
    let without_store = measure(database, "rows", count).await?;
    let with_store = measure(database, STORED_SCOPE, count).await?;
    Ok(vec![Row {
        label: format!("one of two nodes with {count} rows leaves, until all run on the other"),
        measured: with_store,
        baseline: format!("without a store: {without_store}"),
        comparison: String::new(),
    }])
}
