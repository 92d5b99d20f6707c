//! Calls all counters in turn, and records the result of each call. No call is retried.

use std::process;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use haulout::{BoxError, CallError, ChildRef, InDoubt};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

use crate::counter::Increment;
use crate::ledger;

/// Much longer than a move takes, even on a busy machine.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The pace of each task.
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// Ends the load after ten minutes if nobody stops it.
const CALLS_PER_TASK_MAX: usize = 12_000;

static IS_STOPPING: AtomicBool = AtomicBool::new(false);
static CALLS: AtomicU64 = AtomicU64::new(0);
static RUNNING: Mutex<Vec<JoinHandle<()>>> = Mutex::new(Vec::new());

/// Each task has one call in flight. With several, the load continues while some wait for a child that moves.
pub(crate) fn start(counters: Vec<ChildRef>, tasks: usize) {
    IS_STOPPING.store(false, Ordering::Relaxed);
    let shares = counters.chunks(counters.len().div_ceil(tasks).max(1));
    RUNNING.lock().expect("no holder panics").extend(shares.map(|share| tokio::spawn(call_in_turn(share.to_vec()))));
}

/// Returns when every call has its result in the ledger.
pub(crate) async fn stop() -> Result<(), BoxError> {
    IS_STOPPING.store(true, Ordering::Relaxed);
    let tasks = std::mem::take(&mut *RUNNING.lock().expect("no holder panics"));
    for task in tasks {
        task.await?;
    }
    Ok(())
}

async fn call_in_turn(counters: Vec<ChildRef>) {
    let mut ticks = interval(CALL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for counter in counters.iter().cycle().take(CALLS_PER_TASK_MAX) {
        ticks.tick().await;
        if IS_STOPPING.load(Ordering::Relaxed) {
            return;
        }
        let id = counter.id().expect("the id is valid");
        let token = format!("{}-{}", process::id(), CALLS.fetch_add(1, Ordering::Relaxed));
        ledger::append(match counter.call(Increment { token: token.clone() }).within(CALL_TIMEOUT).await {
            Ok(value) => format!("acknowledged {id} {token} {value}"),
            Err(CallError::InDoubt(InDoubt::Lost)) => format!("disconnected {id} {token}"),
            Err(error) => format!("failed {id} {token} {error:?}"),
        });
    }
}
