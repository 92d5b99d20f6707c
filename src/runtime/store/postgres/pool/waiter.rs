//! A job in the pool, and its timeout, which counts only time without progress.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation, PROGRESS_INTERVAL, Renewal};
use crate::runtime::store::{Job, Queued, ScopeName};

/// A job whose cause of delay is known fails this long before its timeout, at which its node would give it up without a cause.
const CAUSE_LEAD: Duration = PROGRESS_INTERVAL.saturating_mul(2);

/// The part of a job that goes to the database.
pub(super) struct Request {
    pub(super) scope: Arc<ScopeName>,
    pub(super) operation: Operation,
}

impl Request {
    pub(super) fn renewal(&self) -> Option<&Renewal> {
        match &self.operation {
            Operation::Renew(renewal) => Some(renewal),
            _ => None,
        }
    }
}

pub(super) struct Waiter {
    pub(super) request: Arc<Request>,
    timeout: Duration,
    progressed_at: Instant,
    /// When the job was submitted, or last reported progress.
    reported_at: Instant,
    progress: Box<dyn Fn() + Send + Sync>,
    /// `None` once the job has its result.
    done: Option<Box<dyn FnOnce(Result<Answer>) + Send>>,
    may_retry: bool,
}

impl Waiter {
    pub(super) fn new(queued: Queued) -> Waiter {
        let (Job { scope, operation, timeout, progress, done }, submitted) = queued;
        let request = Arc::new(Request { scope, operation });
        let at = Instant::from(submitted);
        Waiter { request, timeout, progressed_at: at, reported_at: at, progress, done: Some(done), may_retry: true }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.done.is_some()
    }

    /// Does nothing if the job has timed out.
    pub(super) fn finish(&mut self, result: Result<Answer>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }

    /// Notes when the job last had progress, and fails it if that is too long ago. Returns whether it still waits.
    pub(super) fn is_in_time(&mut self, progressed_at: Instant, now: Instant) -> bool {
        self.progressed_at = self.progressed_at.max(progressed_at.min(now));
        if now >= self.progressed_at + self.timeout {
            self.finish(Err(StoreError::Timeout));
        }
        self.is_waiting()
    }

    /// The same, and reports the progress. Sending the request right after it was submitted is not worth a report.
    pub(super) fn watch(&mut self, progressed_at: Instant, now: Instant) -> bool {
        let is_waiting = self.is_in_time(progressed_at, now);
        let is_news = self.progressed_at > self.reported_at + PROGRESS_INTERVAL / 10;
        if is_waiting && is_news && now >= self.reported_at + PROGRESS_INTERVAL {
            (self.progress)();
            self.reported_at = now;
        }
        is_waiting
    }

    /// Fails the job with the reason why it waits, if it is about to time out. Returns whether it still waits.
    pub(super) fn fail_if_due(&mut self, cause: &StoreError, now: Instant) -> bool {
        if now + CAUSE_LEAD >= self.progressed_at + self.timeout {
            self.finish(Err(cause.clone()));
        }
        self.is_waiting()
    }

    /// Whether at least half of the job's remaining time would be left at `until`.
    pub(super) fn can_wait(&self, until: Instant, now: Instant) -> bool {
        until + (until - now) < self.progressed_at + self.timeout
    }

    /// Returns true once, if the job still waits.
    pub(super) fn take_retry(&mut self) -> bool {
        let may_retry = std::mem::take(&mut self.may_retry);
        may_retry && self.is_waiting()
    }
}
