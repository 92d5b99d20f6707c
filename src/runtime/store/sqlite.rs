//! The SQLite back end: one thread with one connection, and the order in which it takes its jobs.
//!
//! SQLite has one writer at a time and no queue for the others, which can only poll. The thread does that polling itself, so that jobs
//! time out punctually, reads go ahead, and a renewal overtakes the saves that wait.

mod database;
mod errors;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::worker::{self, Jobs};
use super::{Queued, Started, now};
use crate::error::StoreError;
use database::{Database, Location, is_read};

/// How long the first open waits for the locks of other processes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a blocked renewal polls. It is shorter than [`POLL_INTERVAL`], so that renewals usually get the lock first.
const SESSION_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// How often any other blocked job polls.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// After writing for this long, the thread pauses. Otherwise other processes would hardly ever find the lock free.
const TURN: Duration = Duration::from_millis(40);

/// The pause between two turns. It spans several polls, and costs 5 % of the throughput.
const PAUSE: Duration = Duration::from_millis(2);

/// Opens the store that the part of a URL after `sqlite:` names.
pub(super) async fn start(path: &str) -> Result<Started, StoreError> {
    let location = Location::parse(path)?;
    worker::spawn(move |opened, jobs| match open(&location) {
        Ok(database) => {
            let _ = opened.send(Ok(database.id()));
            serve(database, jobs);
        }
        Err(error) => _ = opened.send(Err(error)),
    })
    .await
}

/// Retries as a whole, because switching to WAL does not wait for a lock.
fn open(location: &Location) -> Result<Database, StoreError> {
    let deadline = now() + OPEN_TIMEOUT;
    loop {
        match Database::open(location) {
            // The random part keeps processes that started together from colliding again.
            Err(StoreError::Timeout) if now() < deadline => {
                sleep(POLL_INTERVAL * (1 + getrandom::u32().unwrap_or(0) % 16))
            }
            result => return result,
        }
    }
}

fn serve(mut database: Database, mut jobs: Jobs) {
    let (mut waiting, mut turn) = (VecDeque::new(), Turn { began: now(), last_write: now() });
    let mut is_blocked = false;
    loop {
        if waiting.is_empty() {
            let Some(job) = jobs.blocking_recv() else { return };
            waiting.push_back(job);
        }
        waiting.extend(std::iter::from_fn(|| jobs.try_recv().ok()));
        fail_expired(&mut waiting);
        let at = choose(&waiting, is_blocked);
        let Some((job, deadline)) = waiting.remove(at) else { continue };
        let began = now();
        let result = database.execute(&job.scope, &job.operation);
        is_blocked = matches!(result, Err(StoreError::Timeout));
        if is_blocked {
            sleep(if job.operation.is_for_session() { SESSION_POLL_INTERVAL } else { POLL_INTERVAL });
            waiting.insert(at, (job, deadline));
            continue;
        }
        (job.done)(result);
        if !is_read(&job.operation) {
            turn.note_write(began);
        }
    }
}

fn fail_expired(waiting: &mut VecDeque<Queued>) {
    let now = now();
    if waiting.iter().any(|(_, deadline)| *deadline <= now) {
        let expired: VecDeque<Queued>;
        (expired, *waiting) = waiting.drain(..).partition(|(_, deadline)| *deadline <= now);
        expired.into_iter().for_each(|(job, _)| (job.done)(Err(StoreError::Timeout)));
    }
}

/// Returns the position of the next job: a read if another process has the write lock, or else a session's job, or else the oldest.
fn choose(waiting: &VecDeque<Queued>, is_blocked: bool) -> usize {
    let read = is_blocked.then(|| waiting.iter().position(|(job, _)| is_read(&job.operation))).flatten();
    read.or_else(|| waiting.iter().position(|(job, _)| job.operation.is_for_session())).unwrap_or(0)
}

/// A series of writes without a pause.
struct Turn {
    began: Instant,
    last_write: Instant,
}

impl Turn {
    /// Notes a write that has just ended, and pauses if the turn is over.
    fn note_write(&mut self, began: Instant) {
        if began >= self.last_write + PAUSE {
            self.began = began;
        }
        self.last_write = now();
        if self.last_write >= self.began + TURN {
            sleep(PAUSE);
        }
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "SQLite's locks can only be polled, and this thread has nothing else to do"
)]
fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}
