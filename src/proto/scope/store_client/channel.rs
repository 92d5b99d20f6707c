//! One request to the store at a time, with its timeout and the delay before a retry.
//!
//! A request may never be answered, and a fixed timeout would fail every request to a slow database. So a channel adapts its timeout to the
//! recent ones that expired and to the last latency, and backs off after failures. It does not keep the request: its owner builds a new one
//! from what is still to be done, and a smaller one after a timeout (T6). Each request has a new ticket, so a late answer is never taken
//! for that of a retry.
//!
//! - **T1** A back end reports progress every 100 ms during a transfer, a login, or a wait behind requests that make progress. Each report
//!   restarts the request's timeout. Without this rule, a large state never loads.
//! - **T2** The timeout of a request is 2 s. It doubles after each timeout, and is at least twice the last latency, up to 8 s. A batch of
//!   saves gets a second more for each megabyte. Renewals follow L8. A back end that knows why a request waits fails it with that cause
//!   just before. Without this rule, a slow database answers nothing in time.

use std::time::Duration;

use crate::base::backoff::Backoff;
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::store::{Operation, Scale, StoreRequest};
use crate::proto::{Output, Rule, ScopeId, Time};

/// The timeout of an ordinary request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a timeout may be doubled for a slow database.
const DOUBLINGS_MAX: u32 = 2;
/// The delay before a retry.
const RETRY: Backoff = Backoff { min: Duration::from_millis(10), max: Duration::from_millis(250) };
/// A failure that no request has followed for this long says nothing about the store any more.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(1);

/// The error for an answer that does not fit its request.
pub(crate) fn unexpected() -> StoreError {
    StoreError::Corrupt("an answer does not fit its request".into())
}

/// Returns the scale for the request after one with this result (T6).
pub(super) fn rescaled<T>(cx: &Context, scale: Scale, result: &Result<T, StoreError>) -> Scale {
    if cx.obeys(Rule::TimeoutsShrinkRequests) { scale.after(result) } else { scale }
}

/// A request that has no result yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(crate) ticket: u64,
    pub(crate) sent: Time,
    /// When it was sent or last made progress.
    pub(crate) progressed: Time,
    timeout: Duration,
}

impl InFlight {
    fn until(self) -> Time {
        self.progressed + self.timeout
    }
}

/// The request in flight, if there is one, and how the last requests have ended.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    in_flight: Option<InFlight>,
    /// The next request is not sent before this time.
    ready_at: Time,
    /// The number of failures since the last success, which sets the backoff.
    failures: u32,
    /// How many of those were timeouts. Each doubles the next timeout.
    timeouts: u32,
    /// How long the last successful request waited for its answer, counted from its last progress.
    latency: Duration,
    /// When the first of the consecutive failed requests was sent, and the last error.
    failing: Option<(Time, StoreError)>,
    /// When a request last succeeded.
    succeeded: Time,
    /// The share of its limits that the next request may use.
    scale: Scale,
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

    pub(crate) fn in_flight(&self) -> Option<InFlight> {
        self.in_flight
    }

    pub(crate) fn latency(&self) -> Duration {
        self.latency
    }

    pub(crate) fn scale(&self) -> Scale {
        self.scale
    }

    /// Sets the scale of the next request, for an owner that judges its results by itself.
    pub(super) fn set_scale(&mut self, scale: Scale) {
        self.scale = scale;
    }

    /// Lengthens a timeout if earlier ones have expired or the last answer was slow. Otherwise a slow database would answer nothing in time
    /// (T2).
    pub(crate) fn stretched(&self, timeout: Duration) -> Duration {
        let doubled = timeout * (1 << self.timeouts.min(DOUBLINGS_MAX));
        let longest = timeout * (1 << DOUBLINGS_MAX);
        doubled.max(self.latency * 2).min(longest)
    }

    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId, timeout: Duration, operation: Operation) {
        self.send_outliving(cx, scope, timeout, timeout, operation);
    }

    /// Sends a request that the back end works on for up to `lifetime`, although this channel is free again after `timeout`. That is for
    /// requests which are still useful when they succeed late.
    pub(crate) fn send_outliving(
        &mut self,
        cx: &mut Context,
        scope: ScopeId,
        timeout: Duration,
        lifetime: Duration,
        operation: Operation,
    ) {
        let ticket = cx.next_store_ticket();
        self.in_flight = Some(InFlight { ticket, sent: cx.now(), progressed: cx.now(), timeout });
        let request = StoreRequest { scope, ticket, timeout: lifetime, scale: self.scale, operation };
        cx.output(Output::Store(Box::new(request)));
    }

    /// Restarts the timeout of the request in flight, if it has this ticket.
    pub(crate) fn note_progress(&mut self, cx: &Context, ticket: u64) {
        // A large state may take longer than any timeout, and would otherwise never load.
        if let Some(request) = &mut self.in_flight
            && request.ticket == ticket
            && cx.obeys(Rule::ProgressIsNoTimeout)
        {
            request.progressed = cx.now();
        }
    }

    /// Notes that a request has succeeded after its timeout. The database is slow, so the request in flight gets twice as long from now.
    pub(crate) fn note_late_success(&mut self, now: Time, late: InFlight, timeout_max: Duration) {
        let latency = now.since(late.progressed);
        let timeout = (latency * 2).min(timeout_max);
        let in_flight = self.in_flight.map(|request| InFlight { progressed: now, timeout, ..request });
        *self = Channel { in_flight, latency, succeeded: now, ..Channel::default() };
    }

    /// Ends the request in flight. If it has succeeded, returns when it was sent, and its answer.
    pub(crate) fn finish<T>(&mut self, cx: &mut Context, result: Result<T, StoreError>) -> Option<(Time, T)> {
        let InFlight { sent, progressed, timeout, .. } = self.in_flight.take()?;
        self.scale = rescaled(cx, self.scale, &result);
        match result {
            Ok(answer) => {
                // An answer is handled after its timeout only if this process was paused, which says nothing about the store.
                let silence = cx.now().since(progressed);
                let latency = if silence <= timeout { silence } else { self.latency };
                *self = Channel { succeeded: cx.now(), latency, scale: self.scale, ..Channel::default() };
                Some((sent, answer))
            }
            Err(error) => {
                cx.count().store_failures += 1;
                self.ready_at = cx.now() + RETRY.nth(self.failures);
                self.failures = self.failures.saturating_add(1);
                if matches!(error, StoreError::Timeout | StoreError::NoStandby) {
                    self.timeouts = self.timeouts.saturating_add(1);
                }
                let since = self.failing.as_ref().map_or(sent, |(since, _)| *since);
                self.failing = Some((since, error));
                None
            }
        }
    }

    /// Like [`finish`](Self::finish), for background work whose size depends on a backlog.
    ///
    /// Its timeout may only mean that the request was too large for a slow database. So that is not reported as a failure of the store
    /// until the smallest request has timed out too. The renewals report an outage meanwhile.
    pub(super) fn finish_sized<T>(&mut self, cx: &mut Context, result: Result<T, StoreError>) -> Option<(Time, T)> {
        let may_be_too_large = matches!(result, Err(StoreError::Timeout)) && !self.scale.is_smallest();
        let finished = self.finish(cx, result);
        if may_be_too_large {
            self.failing = None;
        }
        finished
    }

    /// Ends the request in flight without a result. Its answer is ignored.
    pub(crate) fn abandon(&mut self) {
        self.in_flight = None;
    }

    /// Delays the next request, because it could not make progress now.
    pub(crate) fn pause(&mut self, now: Time) {
        self.ready_at = now + RETRY.min;
    }

    /// Returns the ticket of a request that has timed out.
    pub(crate) fn overdue(&self, now: Time) -> Option<u64> {
        self.in_flight.filter(|request| request.until() <= now).map(|request| request.ticket)
    }

    /// Returns when the request in flight times out, or else when the next one can be sent. `due` is when the owner wants to send it:
    /// `Time::ZERO` for at once, and `None` if there is nothing to send.
    pub(crate) fn deadline(&self, due: Option<Time>) -> Option<Time> {
        match self.in_flight {
            Some(request) => Some(request.until()),
            None => due.map(|due| due.max(self.ready_at)),
        }
    }

    /// When a request last succeeded.
    pub(crate) fn succeeded(&self) -> Time {
        self.succeeded
    }

    /// Returns since when requests have been failing, and the last error.
    pub(crate) fn failing(&self, now: Time) -> Option<(Time, &StoreError)> {
        let (since, error) = self.failing.as_ref()?;
        // If nothing was retried, the failure would otherwise be reported until the channel is next used, which may be never.
        let is_recent = self.is_busy() || now.since(self.ready_at) < FAILURE_AGE_MAX;
        is_recent.then_some((*since, error))
    }

    /// Returns the last error if requests have kept failing for `duration`.
    ///
    /// The time after a failure counts only until the retry is due, or while that is in flight, because another channel may have taken the
    /// work over. A request that is sent much later is not a retry, and does not revive the old failure.
    pub(crate) fn failing_for(&self, now: Time, duration: Duration) -> Option<&StoreError> {
        let (since, error) = self.failing.as_ref()?;
        let next = self.in_flight.map_or(now, |request| request.sent);
        let until = if self.is_busy() { now } else { now.min(self.ready_at) };
        let is_recent = next.since(self.ready_at) < FAILURE_AGE_MAX;
        let has_lasted = until.since(*since) >= duration;
        (is_recent && has_lasted).then_some(error)
    }

    /// Returns the error for something that has waited too long for this channel.
    pub(crate) fn error(&self, now: Time) -> StoreError {
        self.failing(now).map_or(StoreError::Timeout, |(_, error)| error.clone())
    }
}
