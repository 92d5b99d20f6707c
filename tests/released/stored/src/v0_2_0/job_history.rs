//! The history of two periodic jobs. Their next tick is in 2096, so the same work is due on whichever day the tests run.
//!
//! | job | its attempts | what a node does with the dump |
//! |---|---|---|
//! | `report` | Two ticks and two manual runs. A leave has interrupted the last run. | It finishes that run. |
//! | `sync` | An operator has aborted a manual run. The closure of this job never returns. | It reports the job as failing. |

use std::future::pending;
use std::time::{Duration, SystemTime};

use haulout::admin::{AttemptOutcome, JobAttempt};
use haulout::singletons::Schedule;
use haulout::{BoxError, ChildContext, ScopeBuilder, Store, Supervisor};
use serde::Deserialize;

use super::node::{self, CLUSTER, future};
use crate::waiting::until;

const SCOPE: &str = "agency";
const ERROR: &str = "the ledger is down";
/// Long enough for a node to leave before the attempt that it interrupts has timed out.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether an attempt was a manual run, and how it has ended.
type Summary = (bool, AttemptOutcome);

const REPORTS: [Summary; 4] = [
    (false, AttemptOutcome::Succeeded),
    (false, AttemptOutcome::Failed),
    (true, AttemptOutcome::TimedOut),
    (true, AttemptOutcome::Interrupted),
];
const SYNCS: [Summary; 1] = [(true, AttemptOutcome::Aborted)];
const MANUAL_SUCCESS: Summary = (true, AttemptOutcome::Succeeded);

/// Returns a schedule with these ticks, and then the one in 2096.
fn schedule(ticks: Vec<SystemTime>) -> Schedule {
    let next = move |after| ticks.iter().copied().chain([future()]).find(|tick| *tick > after);
    Schedule::from_fn(next).catch_up(true).retries(0)
}

fn declare_sync(scope: ScopeBuilder) -> ScopeBuilder {
    scope.periodic("sync", schedule(Vec::new()), |_, _| pending::<Result<(), BoxError>>())
}

/// The closure of `report` while the dumps are written.
async fn troubled_report(is_failing_tick: bool, ctx: ChildContext) -> Result<(), BoxError> {
    if is_failing_tick {
        return Err(ERROR.into());
    }
    if ctx.is_manual_run() {
        ctx.stopping().await;
    }
    Ok(())
}

/// The part of a job's saved state that holds its history.
#[derive(Deserialize)]
struct SavedHistory {
    attempts: Vec<JobAttempt>,
}

async fn saved_attempts(store: &Store, job: &str) -> Vec<JobAttempt> {
    let state = store.saved_states(CLUSTER, SCOPE).get(job).await.unwrap();
    state.map_or_default(|state| state.decode::<SavedHistory>().unwrap().attempts)
}

fn summaries(attempts: &[JobAttempt]) -> Vec<Summary> {
    attempts.iter().map(|attempt| (attempt.is_manual, attempt.outcome)).collect()
}

/// Waits until both the store and the job's run have this history.
async fn await_history(supervisor: &Supervisor, store: &Store, job: &str, expected: &[Summary]) {
    let what = format!("{job} has the history {expected:?}");
    until(&what, async || summaries(&saved_attempts(store, job).await) == expected).await;
    until(&what, async || {
        let status = supervisor.describe(job).await.unwrap().periodic;
        status.is_some_and(|status| summaries(&status.attempts) == expected)
    })
    .await;
}

/// Requests a manual run that does not end by itself, and waits until its closure has been called.
pub async fn begin_manual_run(supervisor: &Supervisor, job: &str) {
    supervisor.run_job(job).await.unwrap();
    until("the manual run has begun", async || {
        let status = supervisor.describe(job).await.unwrap().periodic;
        status.is_some_and(|status| status.running().is_some())
    })
    .await;
}

pub(super) async fn fill(store: &Store) {
    // A job runs no tick from before its start, so the node gets time to start.
    let first_tick = SystemTime::now() + Duration::from_secs(10);
    let failing_tick = first_tick + Duration::from_secs(1);
    let reports = schedule(vec![first_tick, failing_tick]).timeout(TIMEOUT);
    let report = move |tick, ctx| troubled_report(tick == failing_tick, ctx);
    let supervisor = node::start(store, SCOPE, |scope| declare_sync(scope).periodic("report", reports, report)).await;
    await_history(&supervisor, store, "report", &REPORTS[..2]).await;

    begin_manual_run(&supervisor, "sync").await;
    assert_eq!(supervisor.abort_attempt("sync").await, Ok(true));
    await_history(&supervisor, store, "sync", &SYNCS).await;

    begin_manual_run(&supervisor, "report").await;
    await_history(&supervisor, store, "report", &REPORTS[..3]).await;
    begin_manual_run(&supervisor, "report").await;
    node::leave(supervisor).await;
}

pub(super) async fn check_stored(store: &Store) {
    assert_eq!(summaries(&saved_attempts(store, "sync").await), SYNCS);

    let reports = saved_attempts(store, "report").await;
    assert_eq!(summaries(&reports), REPORTS);
    assert!(reports.iter().all(|attempt| &*attempt.node == "node-a" && attempt.started >= attempt.tick));
    assert_eq!(reports[1].tick, reports[0].tick + Duration::from_secs(1));
    assert_eq!(reports[1].error.as_deref(), Some(ERROR));
    assert!(reports[2].duration >= Some(TIMEOUT), "{reports:?}");
}

/// Starts a node whose reports succeed, and waits until it has finished the interrupted run. The store must have the dump.
pub async fn resume(store: &Store) -> Supervisor {
    let report = |_, _| async { Ok::<_, BoxError>(()) };
    let declare = |scope| declare_sync(scope).periodic("report", schedule(Vec::new()), report);
    let supervisor = node::start(store, SCOPE, declare).await;
    await_history(&supervisor, store, "report", &[&REPORTS[..], &[MANUAL_SUCCESS]].concat()).await;
    await_history(&supervisor, store, "sync", &SYNCS).await;
    supervisor
}

pub(super) async fn check_with_a_node(store: &Store) {
    let dumped = saved_attempts(store, "report").await;
    let failed_tick = dumped[1].tick;
    let interrupted_tick = dumped[3].tick;

    let supervisor = resume(store).await;
    assert!(supervisor.describe("sync").await.unwrap().periodic.unwrap().is_failing());
    supervisor.repeat_tick("report", failed_tick).await.unwrap();
    await_history(&supervisor, store, "report", &[&REPORTS[..], &[MANUAL_SUCCESS; 2]].concat()).await;

    let status = supervisor.describe("report").await.unwrap().periodic.unwrap();
    let (earlier, added) = status.attempts.split_at(dumped.len());
    assert_eq!(earlier, dumped);
    assert_eq!([added[0].tick, added[1].tick], [interrupted_tick, failed_tick]);
    assert_eq!((status.next_tick, status.manual_runs), (Some(future()), 0));
    node::leave(supervisor).await;
}
