//! A request in the pool, and its timeout.
//!
//! A fixed timeout would fail a large transfer, or a request behind one, although the database works. So the timeout counts only time
//! without progress. The node has a timer of its own for the request, so the progress is reported to it too (T1).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation, PROGRESS_INTERVAL, Renewal, Scale};
use crate::runtime::store::{Queued, Request, ScopeName};

/// A request whose cause of delay is known fails this long before its timeout, at which its node would give it up without a cause.
const CAUSE_LEAD: Duration = PROGRESS_INTERVAL.saturating_mul(2);

/// The part of a request that goes to the database. The task that sends it shares it with the waiter.
pub(super) struct Payload {
    pub(super) scope: Arc<ScopeName>,
    pub(super) operation: Operation,
    pub(super) scale: Scale,
}

impl Payload {
    pub(super) fn renewal(&self) -> Option<&Renewal> {
        match &self.operation {
            Operation::Renew(renewal) => Some(renewal),
            _ => None,
        }
    }
}

/// A request from its arrival in the pool until its transaction has ended, which may be after its timeout.
pub(super) struct Waiter {
    pub(super) payload: Arc<Payload>,
    timeout: Duration,
    progressed_at: Instant,
    /// When the request was submitted, or last reported progress.
    reported_at: Instant,
    progress: Box<dyn Fn() + Send + Sync>,
    /// `None` once the request has its result.
    done: Option<Box<dyn FnOnce(Result<Answer>) + Send>>,
    may_retry: bool,
}

impl Waiter {
    pub(super) fn new(queued: Queued) -> Waiter {
        let (Request { scope, operation, timeout, scale, progress, done }, submitted) = queued;
        let payload = Arc::new(Payload { scope, operation, scale });
        let at = Instant::from(submitted);
        Waiter { payload, timeout, progressed_at: at, reported_at: at, progress, done: Some(done), may_retry: true }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.done.is_some()
    }

    /// Does nothing if the request has timed out.
    pub(super) fn finish(&mut self, result: Result<Answer>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }

    /// Notes when the request last had progress, and fails it if that is too long ago. Returns whether it still waits.
    pub(super) fn is_in_time(&mut self, progressed_at: Instant, now: Instant) -> bool {
        self.progressed_at = self.progressed_at.max(progressed_at.min(now));
        if now >= self.progressed_at + self.timeout {
            self.finish(Err(StoreError::Timeout));
        }
        self.is_waiting()
    }

    /// Like [`is_in_time`](Self::is_in_time), and reports the progress. Sending the request right after it was submitted is not worth a
    /// report.
    pub(super) fn watch(&mut self, progressed_at: Instant, now: Instant) -> bool {
        let is_waiting = self.is_in_time(progressed_at, now);
        let is_news = self.progressed_at > self.reported_at + PROGRESS_INTERVAL / 10;
        if is_waiting && is_news && now >= self.reported_at + PROGRESS_INTERVAL {
            (self.progress)();
            self.reported_at = now;
        }
        is_waiting
    }

    /// Fails the request with the reason why it waits, if it is about to time out. Returns whether it still waits.
    pub(super) fn fail_if_due(&mut self, cause: &StoreError, now: Instant) -> bool {
        if now + CAUSE_LEAD >= self.progressed_at + self.timeout {
            self.finish(Err(cause.clone()));
        }
        self.is_waiting()
    }

    /// Whether at least half of the request's remaining time would be left at `until`.
    pub(super) fn can_wait(&self, until: Instant, now: Instant) -> bool {
        until + (until - now) < self.progressed_at + self.timeout
    }

    /// Uses up the one retry of a request. Returns whether it had that, and still waits.
    pub(super) fn take_retry(&mut self) -> bool {
        let may_retry = std::mem::take(&mut self.may_retry);
        may_retry && self.is_waiting()
    }
}
