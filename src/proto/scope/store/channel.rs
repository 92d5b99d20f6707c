//! One request to the store at a time, with its timeout and the delay before a retry.

use std::time::Duration;

use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::store::{Operation, StoreRequest};
use crate::proto::{Output, ScopeId, Time};

/// The timeout of an ordinary request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout doubles this often after consecutive timeouts, so that a slow database still makes progress.
const DOUBLINGS_MAX: u32 = 2;
/// The delay before the first retry. It doubles with each failure.
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(250);
/// A failure that no request has followed for this long says nothing about the store any more.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(1);

/// The error for an answer that does not fit its request.
pub(crate) fn unexpected() -> StoreError {
    StoreError::Corrupt("an answer does not fit its request".into())
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    ticket: u64,
    sent: Time,
    until: Time,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    in_flight: Option<InFlight>,
    ready_at: Time,
    failures: u32,
    timeouts: u32,
    /// When the first of the consecutive failed requests was sent, and the last error.
    failing: Option<(Time, StoreError)>,
    succeeded: Time,
}

impl Channel {
    pub(crate) fn is_ready(&self, now: Time) -> bool {
        self.in_flight.is_none() && self.ready_at <= now
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(crate) fn awaits(&self, ticket: u64) -> bool {
        self.in_flight.is_some_and(|request| request.ticket == ticket)
    }

    /// Returns a timeout, lengthened after earlier ones have expired.
    pub(crate) fn stretched(&self, timeout: Duration) -> Duration {
        timeout * (1 << self.timeouts.min(DOUBLINGS_MAX))
    }

    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId, timeout: Duration, operation: Operation) {
        let ticket = cx.next_store_ticket();
        self.in_flight = Some(InFlight { ticket, sent: cx.now, until: cx.now + timeout });
        cx.outputs.push_back(Output::Store(Box::new(StoreRequest { scope, ticket, timeout, operation })));
    }

    /// Ends the request in flight. If it has succeeded, returns when it was sent, and its answer.
    pub(crate) fn finish<T>(&mut self, cx: &mut Context, result: Result<T, StoreError>) -> Option<(Time, T)> {
        let sent = self.in_flight.take()?.sent;
        match result {
            Ok(answer) => {
                *self = Channel { succeeded: cx.now, ..Channel::default() };
                Some((sent, answer))
            }
            Err(error) => {
                cx.stats.store_failures += 1;
                self.ready_at = cx.now + (RETRY_MIN * (1 << self.failures.min(8))).min(RETRY_MAX);
                self.failures = self.failures.saturating_add(1);
                self.timeouts = self.timeouts.saturating_add(u32::from(error == StoreError::Timeout));
                self.failing = Some((self.failing.take().map_or(sent, |(since, _)| since), error));
                None
            }
        }
    }

    /// Delays the next request, because it could not make progress now.
    pub(crate) fn pause(&mut self, now: Time) {
        self.ready_at = now + RETRY_MIN;
    }

    /// Returns the ticket of a request that has timed out.
    pub(crate) fn overdue(&self, now: Time) -> Option<u64> {
        self.in_flight.filter(|request| request.until <= now).map(|request| request.ticket)
    }

    /// Returns when to look at the channel again, if its next request is due at `due`.
    pub(crate) fn deadline(&self, due: Option<Time>) -> Option<Time> {
        self.in_flight.map(|request| request.until).or(due.map(|due| due.max(self.ready_at)))
    }

    /// When a request last succeeded.
    pub(crate) fn succeeded(&self) -> Time {
        self.succeeded
    }

    /// Returns since when requests have been failing, and the last error.
    pub(crate) fn failing(&self, now: Time) -> Option<(Time, &StoreError)> {
        let is_recent = self.is_busy() || now.since(self.ready_at) < FAILURE_AGE_MAX;
        self.failing.as_ref().filter(|_| is_recent).map(|(since, error)| (*since, error))
    }

    /// Returns the error for something that has waited too long for this channel.
    pub(crate) fn error(&self, now: Time) -> StoreError {
        self.failing(now).map_or(StoreError::Timeout, |(_, error)| error.clone())
    }
}
