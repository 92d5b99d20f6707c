//! The periodic jobs in the dumps.
//!
//! The node that wrote the dumps had its clock set to 2024, and the schedules have no tick between that year and 2096. So the same ticks
//! are due on whichever day the tests run.
//!
//! | job | its history | what a node does with the dump |
//! |---|---|---|
//! | `audit` | It has had no tick. | nothing |
//! | `backup` | Its only tick has failed, and was given up. | It reports the job as failing. |
//! | `cleanup` | It is not exclusive, and has finished a tick. | It runs the later of two missed ticks. |
//! | `digest` | It has finished a tick, and was then suspended. | It runs the missed tick once the job is resumed. |
//! | `invoice` | It has finished a tick. The next has failed twice, and waits for a retry. | It retries that tick. |
//! | `report` | It is staying. It has given up a tick between two finished ones. | It catches up on two missed ticks. |

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use haulout::singletons::{ChildOptions, Schedule};
use haulout::{BoxError, ChildContext, ChildState, ScopeBuilder, Shutdown, Store, Supervisor, Which};
use serde::Deserialize;

use super::node::{CLUSTER, SCOPE};
use crate::waiting::until;

/// 2024-01-01 00:00:00 UTC. All times in this file are in seconds since 1970.
pub const START: u64 = 1_704_067_200;
/// The ticks that were due while the dumps were written. A job runs no tick from before its start, so the node gets time to start.
const FIRST: u64 = START + 20;
const SECOND: u64 = START + 21;
const THIRD: u64 = START + 22;
/// The ticks that were missed after the dumps were written.
const MISSED_EARLY: u64 = START + 86_400;
const MISSED_LATE: u64 = START + 2 * 86_400;
/// A time in 2096.
const FUTURE: u64 = 4_000_000_000;

const ERROR: &str = "the ledger is down";

/// While it is down, some ticks fail.
#[derive(Clone, Copy, PartialEq)]
pub enum Ledger {
    Up,
    Down,
}

/// The job and the tick of each attempt that a node has begun, in order.
#[derive(Clone, Default)]
pub struct Attempts(Arc<Mutex<Vec<(&'static str, u64)>>>);

impl Attempts {
    fn of(&self, job: &str) -> Vec<u64> {
        let attempts = self.0.lock().unwrap();
        attempts.iter().filter(|(name, _)| *name == job).map(|(_, tick)| *tick).collect()
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

fn schedule(ticks: &'static [u64]) -> Schedule {
    Schedule::from_fn(move |after| {
        let mut times = ticks.iter().map(|tick| SystemTime::UNIX_EPOCH + Duration::from_secs(*tick));
        times.find(|time| *time > after)
    })
}

pub(super) fn declare(mut scope: ScopeBuilder, ledger: Ledger, attempts: &Attempts) -> ScopeBuilder {
    let default = ChildOptions::default;
    let staying = default().staying(true).shutdown(Shutdown::Timeout(Duration::from_secs(60)));
    let reports = schedule(&[FIRST, SECOND, THIRD, MISSED_EARLY, MISSED_LATE, FUTURE]);
    let jobs = [
        ("audit", Schedule::every(Duration::from_secs(FUTURE)), default()),
        ("backup", schedule(&[SECOND, FUTURE]).retries(0), default()),
        ("cleanup", schedule(&[FIRST, MISSED_EARLY, MISSED_LATE, FUTURE]), default().exclusive(false)),
        ("digest", schedule(&[FIRST, MISSED_EARLY, FUTURE]), default()),
        ("invoice", schedule(&[FIRST, SECOND, FUTURE]).catch_up(true), default()),
        ("report", reports.catch_up(true).retries(0), staying),
    ];
    for (job, schedule, options) in jobs {
        let attempts = attempts.clone();
        let run = move |tick, ctx| attempt(job, seconds(tick), ledger, attempts.clone(), ctx);
        scope = scope.periodic_with(job, schedule, options, run);
    }
    scope
}

async fn attempt(
    job: &'static str,
    tick: u64,
    ledger: Ledger,
    attempts: Attempts,
    ctx: ChildContext,
) -> Result<(), BoxError> {
    let earlier_attempts = attempts.of(job).into_iter().filter(|earlier| *earlier == tick).count();
    attempts.0.lock().unwrap().push((job, tick));
    if ledger == Ledger::Up || tick != SECOND {
        return Ok(());
    }
    // An error after the stop signal is not counted. So the dumps have two failed attempts, however long the node takes to leave.
    if earlier_attempts == 2 {
        ctx.stopping().await;
    }
    Err(ERROR.into())
}

/// The saved state of a job, with the fields that 0.1.9 has stored.
#[derive(Deserialize)]
struct SavedTicks {
    next_tick: Option<SystemTime>,
    finished_tick: Option<SystemTime>,
    failure: Option<SavedFailure>,
}

#[derive(Deserialize)]
struct SavedFailure {
    tick: SystemTime,
    attempts: u32,
    error: String,
}

/// How far a job has come.
#[derive(Debug, PartialEq)]
struct Progress {
    finished: Option<u64>,
    /// The last tick that has failed, the number of its failed attempts, and its error.
    failed: Option<(u64, u32, String)>,
    next: Option<u64>,
}

fn progress(finished: Option<u64>, failed_attempts: u32, next: u64) -> Progress {
    let failed = (failed_attempts > 0).then(|| (SECOND, failed_attempts, ERROR.into()));
    Progress { finished, failed, next: Some(next) }
}

fn dumped() -> [(&'static str, Progress); 6] {
    [
        ("audit", progress(None, 0, FUTURE)),
        ("backup", progress(None, 1, FUTURE)),
        ("cleanup", progress(Some(FIRST), 0, MISSED_EARLY)),
        ("digest", progress(Some(FIRST), 0, MISSED_EARLY)),
        ("invoice", progress(Some(FIRST), 2, SECOND)),
        ("report", progress(Some(THIRD), 1, MISSED_EARLY)),
    ]
}

async fn saved(store: &Store, job: &str) -> Option<Progress> {
    let state = store.saved_states(CLUSTER, SCOPE).get(job).await.unwrap()?;
    let ticks: SavedTicks = state.decode().unwrap();
    Some(Progress {
        finished: ticks.finished_tick.map(seconds),
        failed: ticks.failure.map(|failure| (seconds(failure.tick), failure.attempts, failure.error)),
        next: ticks.next_tick.map(seconds),
    })
}

async fn described(supervisor: &Supervisor, job: &str) -> Option<Progress> {
    let status = supervisor.describe(job).await.unwrap().periodic?;
    let failure = status.failed_tick.zip(status.last_error);
    Some(Progress {
        finished: status.finished_tick.map(seconds),
        failed: failure.map(|(tick, error)| (seconds(tick), status.failed_attempts, error.to_string())),
        next: status.next_tick.map(seconds),
    })
}

/// Waits until both the store and the job's run have this progress.
async fn await_progress(supervisor: &Supervisor, store: &Store, job: &str, expected: Progress) {
    let what = format!("{job} has {expected:?}");
    let expected = Some(expected);
    until(&what, async || saved(store, job).await == expected).await;
    until(&what, async || described(supervisor, job).await == expected).await;
}

async fn is_suspended(supervisor: &Supervisor, job: &str) -> bool {
    let children = supervisor.which_children(Which::Global).await.unwrap();
    children.iter().any(|child| child.id.to_string() == job && matches!(child.state, ChildState::Suspended(_)))
}

/// Needs a node whose ledger is down.
pub(super) async fn fill(supervisor: &Supervisor, store: &Store) {
    assert!((START..FIRST).contains(&seconds(SystemTime::now())), "the clock must start at 2024-01-01 00:00:00 UTC");
    for (job, expected) in dumped() {
        await_progress(supervisor, store, job, expected).await;
    }
    assert_eq!(supervisor.suspend_child("digest").await, Ok(true));
    until("its run has ended", async || is_suspended(supervisor, "digest").await).await;
}

pub(super) async fn check_stored(store: &Store) {
    let children = store.export_children(CLUSTER, SCOPE).await.unwrap();
    for (job, expected) in dumped() {
        assert_eq!(saved(store, job).await, Some(expected), "{job}");

        let child = children.iter().find(|child| child.id().to_string() == job).expect(job);
        let child_spec = child.spec().unwrap();
        let spec = child_spec.spec();
        let timeout = Duration::from_secs(if job == "report" { 60 } else { 5 });
        assert_eq!(spec.kind.to_string(), format!("haulout:singleton:{job}"));
        assert_eq!(spec.is_exclusive(), job != "cleanup", "{job}");
        assert_eq!(spec.stays(), job == "report", "{job}");
        assert_eq!(spec.shutdown, Shutdown::Timeout(timeout), "{job}");
    }
}

/// Needs a node whose ledger is up. Checks that each job continues its history, and repeats no tick that it has finished or given up.
pub async fn check_with_a_node(supervisor: &Supervisor, store: &Store, attempts: &Attempts) {
    await_progress(supervisor, store, "audit", progress(None, 0, FUTURE)).await;
    await_progress(supervisor, store, "backup", progress(None, 1, FUTURE)).await;
    await_progress(supervisor, store, "cleanup", progress(Some(MISSED_LATE), 0, FUTURE)).await;
    await_progress(supervisor, store, "invoice", progress(Some(SECOND), 2, FUTURE)).await;
    await_progress(supervisor, store, "report", progress(Some(MISSED_LATE), 1, FUTURE)).await;
    assert!(supervisor.describe("backup").await.unwrap().periodic.unwrap().is_failing());

    assert!(is_suspended(supervisor, "digest").await);
    assert!(attempts.of("digest").is_empty());
    assert_eq!(supervisor.resume_child("digest").await, Ok(true));
    await_progress(supervisor, store, "digest", progress(Some(MISSED_EARLY), 0, FUTURE)).await;

    assert!(attempts.of("audit").is_empty());
    assert!(attempts.of("backup").is_empty());
    assert_eq!(attempts.of("cleanup"), [MISSED_LATE]);
    assert_eq!(attempts.of("digest"), [MISSED_EARLY]);
    assert_eq!(attempts.of("invoice"), [SECOND]);
    assert_eq!(attempts.of("report"), [MISSED_EARLY, MISSED_LATE]);
}
