//! The SQLite back end: one thread with one connection.
//!
//! SQLite has one writer at a time and no queue for the others, which can only poll. The thread does that polling itself, so that requests
//! time out punctually, reads go ahead, and a renewal overtakes the saves that wait.

mod database;
mod errors;
mod hazards;
mod queue;
mod tables;
#[cfg(test)]
pub(super) mod tests;

use std::time::{Duration, Instant};

use super::opening::Opening;
use super::worker::{self, Requests};
use super::{Started, now, snapshot, thread_ended};
use crate::error::StoreError;
use crate::runtime::system::random::random;
use database::{Database, Location, is_read};
use queue::Queue;

/// How long the first open waits for the locks of other processes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a blocked renewal polls. It is shorter than [`POLL_INTERVAL`], so that renewals usually get the lock first.
const SESSION_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// How often any other blocked request polls.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How often a blocked thread checks whether other processes commit. It is far below any request's timeout.
const COMMIT_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How often the write-ahead log is emptied, so that deleted data leaves the disk. A node writes every second, which makes this happen.
const CHECKPOINT_INTERVAL: Duration = Duration::from_mins(1);

/// After writing for this long, the thread pauses. Otherwise other processes would hardly ever find the lock free.
const TURN: Duration = Duration::from_millis(40);

/// The pause between two turns. It spans several polls, and costs 5 % of the throughput.
const PAUSE: Duration = Duration::from_millis(2);

/// Opens the store that the part of a URL after `sqlite:` names.
pub(super) async fn start(path: &str, opening: Opening) -> Result<Started, StoreError> {
    let location = Location::parse(path)?;
    hazards::check_spelling(path);
    let attempt = match opening {
        Opening::Any => Database::open,
        Opening::Existing => Database::open_existing,
    };
    worker::spawn(move |opened, requests| match open(&location, false, attempt) {
        Ok(database) => {
            let _ = opened.send(Ok(database.id()));
            serve(database, requests);
        }
        Err(error) => {
            let _ = opened.send(Err(error));
        }
    })
    .await
}

/// Opens the database for a snapshot, and begins the transaction that serves all requests.
pub(super) async fn start_snapshot(path: &str, opening: Opening) -> Result<Started, StoreError> {
    let location = Location::parse(path)?;
    hazards::check_spelling(path);
    worker::spawn(move |opened, requests| match open(&location, true, Database::open_snapshot) {
        Ok(database) => {
            let _ = opened.send(Ok(database.id()));
            let _ = worker::block_on(snapshot::serve(requests, async move |scope, operation| {
                database.read_snapshot(scope, operation)
            }));
        }
        Err(StoreError::NoStore(_)) if opening == Opening::Any => {
            let _ = worker::block_on(snapshot::serve_empty(opened, requests));
        }
        Err(error) => {
            let _ = opened.send(Err(error));
        }
    })
    .await
}

/// Waits on another thread, because the caller's may be driving a runtime.
pub(super) fn start_blocking(path: &str, opening: Opening) -> Result<Started, StoreError> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| worker::block_on(start(path, opening))?);
        thread.join().map_err(|_| thread_ended())?
    })
}

/// Retries as a whole, because switching to WAL does not wait for a lock.
fn open(
    location: &Location,
    is_snapshot: bool,
    attempt: fn(&Location) -> Result<Database, StoreError>,
) -> Result<Database, StoreError> {
    if let Location::File(path) = location {
        hazards::check_file(path, is_snapshot)?;
    }
    let deadline = now() + OPEN_TIMEOUT;
    loop {
        match attempt(location) {
            // The random part keeps processes that started together from colliding again.
            Err(StoreError::Timeout) if now() < deadline => {
                let jitter = random().map_or(0, u32::from_be_bytes) % 16;
                sleep(POLL_INTERVAL * (1 + jitter));
            }
            result => return result,
        }
    }
}

fn serve(mut database: Database, mut requests: Requests) {
    let mut queue = Queue::default();
    let mut turn = Turn { began: now(), last_write: now() };
    let mut next_check = now();
    let mut next_checkpoint = now() + CHECKPOINT_INTERVAL;
    loop {
        if queue.is_empty() {
            let Some(request) = requests.blocking_recv() else { return };
            queue.push(request);
        }
        while let Ok(request) = requests.try_recv() {
            queue.push(request);
        }

        let began = now();
        queue.advance(began);
        let Some((at, request)) = queue.choose() else { continue };
        let is_for_session = request.operation.is_for_session();
        let is_write = !is_read(&request.operation);
        let result = database.execute(&request.scope, &request.operation);
        if !matches!(result, Err(StoreError::Timeout)) {
            queue.complete(at, result);
            if is_write {
                if began >= next_checkpoint {
                    database.empty_log();
                    next_checkpoint = began + CHECKPOINT_INTERVAL;
                }
                turn.note_write(began);
            }
            continue;
        }

        queue.block(at);
        sleep(if is_for_session { SESSION_POLL_INTERVAL } else { POLL_INTERVAL });
        if now() >= next_check {
            next_check = now() + COMMIT_CHECK_INTERVAL;
            if database.has_new_commits() {
                queue.note_commit();
            }
        }
    }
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
