//! One call from its start to its result: its timeout, and the retries of an idempotent request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;

use super::handle::ChildHandle;
use crate::base::backoff::Backoff;
use crate::error::{CallError, InDoubt, SpecError, StreamError, Unavailable, Undelivered};
use crate::proto::rpc::{self, CallNo};
use crate::proto::{ScopeId, Time};
use crate::runtime::observe::handlers::running::Calling;
use crate::runtime::rpc::clients::recording::{Recording, describe_call_error};
use crate::runtime::rpc::dispatcher::Progress;
use crate::runtime::rpc::sweeps::SWEEP_INTERVAL;
use crate::runtime::rpc::wrappers;
use crate::runtime::system::simulation::{Trace, trace};
use crate::spec::ChildId;

/// This long before a call times out (at most a tenth of the timeout), the request is withdrawn from the child's node, so that the error
/// can say whether the child has taken it.
const WITHDRAWN_BEFORE: Duration = Duration::from_millis(100);

/// A call with a shorter timeout can't wait for a sweep.
const SWEPT_WITHIN_MIN: Duration = SWEEP_INTERVAL.saturating_mul(5);

/// The pauses before an idempotent request is sent again.
const RETRY_PAUSE: Backoff = Backoff { min: Duration::from_millis(5), max: Duration::from_millis(500) };
/// The longest timeout of one retry. The time that a request has left is sent in 32 bits of milliseconds, and must be exact.
const RETRY_TIMEOUT_MAX: Duration = Duration::from_hours(24);
/// How often an idempotent request is sent again after the child has panicked or dropped it. The request may be the cause, and would keep
/// the child down.
const RETRIES_AFTER_FAILURE: u32 = 2;

pub(super) struct PreparedCall {
    pub(super) handle: Result<Arc<ChildHandle>, SpecError>,
    pub(super) request: Result<rpc::Request, Undelivered>,
    pub(super) within: Duration,
    pub(super) is_idempotent: bool,
}

impl PreparedCall {
    /// Queues the request now, so that the future need not hold it.
    pub(super) fn run(self) -> impl Future<Output = Result<Bytes, CallError>> {
        let recording = self.recording();
        let mut started = self.start();
        async move {
            match &mut started {
                Ok(call) => match recording {
                    Some(recording) => Box::pin(recording.around(call.finish(), describe_call_error)).await,
                    None => call.finish().await,
                },
                Err(error) => {
                    consume_budget().await;
                    Err(error.clone())
                }
            }
        }
    }

    /// Returns the recording of this call, if an operator makes it to a child. haulout's own requests change nothing by themselves.
    pub(super) fn recording(&self) -> Option<Box<Recording>> {
        let ChildHandle { access, to, .. } = &**self.handle.as_ref().ok()?;
        if access.gateway.as_ref()?.operator.get().is_none() || to.scope() == ScopeId::none() || to.node().is_some() {
            return None;
        }
        let mut request = self.request.as_ref().ok()?.clone();
        wrappers::take_key(&mut request);
        wrappers::take_if_exists(&mut request);
        let name = String::from_utf8_lossy(request.name.as_bytes());
        if name.starts_with("haulout:") {
            return None;
        }
        let verb = if request.wants_reply { "call" } else { "send" };
        access.recording(format_args!("{verb} {name}"), to.id())
    }

    /// Attaches a name and a value to the request. If they are invalid, the call fails.
    pub(super) fn add_metadata(&mut self, name: &str, value: &str) {
        if let Ok(request) = &mut self.request
            && let Err(why) = request.options.metadata.push(name, value)
        {
            self.request = Err(Undelivered::Unwritable(why.into()));
        }
    }

    pub(super) fn set_metadata(&mut self, metadata: &rpc::Metadata) {
        if let Ok(request) = &mut self.request {
            request.options.metadata.clone_from(metadata);
        }
    }

    /// Sets or replaces the idempotency key. If it is invalid, the call fails.
    pub(super) fn set_key(&mut self, key: &str) {
        self.is_idempotent = true;
        let request = std::mem::replace(&mut self.request, Err(Undelivered::NotFound));
        self.request = match request {
            Ok(mut request) => {
                wrappers::take_key(&mut request);
                wrappers::add_key(request, key)
            }
            Err(why) => Err(why),
        };
    }

    /// Queues the request.
    pub(super) fn start(self) -> Result<InFlight, CallError> {
        let handle = self.handle?;
        let within = self.within;
        let dispatcher = &handle.access.dispatcher;
        let max = dispatcher.body_bytes_max;
        let request = self.request.and_then(|request| match request.body.len() {
            bytes if bytes > max && handle.to.node().is_none() => Err(Undelivered::TooLarge { bytes, max }),
            _ => Ok(request),
        });
        let request = match request {
            Ok(request) => request,
            Err(why) => {
                let error = CallError::from(why);
                dispatcher.outcomes.record(Duration::ZERO, Some(&error));
                return Err(error);
            }
        };

        let retry = if self.is_idempotent {
            Some(Box::new(Retry { request: request.clone(), until: dispatcher.clock.now() + within }))
        } else {
            None
        };
        let (caller, reply) = oneshot::channel();
        let (call, began) = dispatcher.with(|calls, now| {
            let call = calls.call(now, now + within, &handle.to, request, caller, &dispatcher.check_mark());
            (call, now)
        });
        Ok(InFlight { handle, call, began, reply, within, retry, has_ended: false })
    }
}

/// What is needed to send an idempotent request again.
struct Retry {
    request: rpc::Request,
    /// The deadline of the whole call.
    until: Time,
}

/// A call whose request is queued. Dropping it cancels the call.
pub(super) struct InFlight {
    handle: Arc<ChildHandle>,
    call: CallNo,
    began: Time,
    reply: oneshot::Receiver<Progress>,
    within: Duration,
    /// Set if the request is idempotent.
    retry: Option<Box<Retry>>,
    has_ended: bool,
}

impl InFlight {
    pub(super) async fn finish(&mut self) -> Result<Bytes, CallError> {
        let began = self.began;
        let _calling = self.child().and_then(Calling::begin);
        let result = match (self.wait().await, self.retry.take()) {
            (Err(CallError::InDoubt(doubt)), Some(retry)) => Box::pin(self.retry(doubt, *retry)).await,
            (Err(error), Some(retry)) if wrappers::is_keyed(&retry.request) => Err(wrappers::explain_keyed(error)),
            (result, _) => result,
        };
        self.count(began, &result);
        result
    }

    fn count(&self, began: Time, result: &Result<Bytes, CallError>) {
        let dispatcher = &self.handle.access.dispatcher;
        if self.handle.is_counted && self.handle.to.node().is_none() {
            dispatcher.outcomes.record(dispatcher.clock.now().since(began), result.as_ref().err());
        }
        if let Err(error) = result {
            self.trace("failed", error);
        }
    }

    /// Returns the child that is called, or `None` if it is a request to a node.
    fn child(&self) -> Option<&ChildId> {
        let to = &self.handle.to;
        let is_child = to.scope() != ScopeId::none() && to.node().is_none();
        is_child.then(|| to.id())
    }

    fn trace(&self, what: &str, error: &CallError) {
        if let Some(child) = self.child() {
            trace(Trace::Call(child, format_args!("{what}: {error}")));
        }
    }

    pub(super) async fn wait(&mut self) -> Result<Bytes, CallError> {
        let has_sweep = self.handle.access.dispatcher.schedule_sweep();
        let ended = if has_sweep && self.within >= SWEPT_WITHIN_MIN { self.next_progress().await } else { None };
        let ended = match ended {
            Some(ended) => ended,
            // Boxed, because it is large and seldom needed.
            None => Box::pin(self.wait_with_timer()).await,
        };
        self.has_ended = true;
        ended.map_err(|error| self.handle.explain(error))
    }

    /// Returns the result, or `None` when a sweep has found the call.
    async fn next_progress(&mut self) -> Option<Result<Bytes, CallError>> {
        let progress = (&mut self.reply).await.unwrap_or(Progress::Ended(Err(Unavailable::NodeGone.into())));
        self.note(progress)
    }

    fn note(&mut self, progress: Progress) -> Option<Result<Bytes, CallError>> {
        match progress {
            Progress::Ended(result) => Some(result),
            Progress::Slow(reply) => {
                self.reply = reply;
                None
            }
        }
    }

    async fn result(&mut self) -> Result<Bytes, CallError> {
        loop {
            if let Some(result) = self.next_progress().await {
                return result;
            }
        }
    }

    async fn wait_with_timer(&mut self) -> Result<Bytes, CallError> {
        let dispatcher = self.handle.access.dispatcher.clone();
        let last = WITHDRAWN_BEFORE.min(self.within / 10);
        let left = (self.within - last).saturating_sub(dispatcher.clock.now().since(self.began));
        if let Ok(result) = dispatcher.timers.timeout(left, self.result()).await {
            return result;
        }

        self.withdraw();
        if let Ok(result) = dispatcher.timers.timeout(last, self.result()).await {
            return result;
        }

        self.give_up();
        self.result().await
    }

    /// Not part of `wait`: an `async fn` is compiled in the crate that awaits it, with all the generic code that it calls.
    fn withdraw(&self) {
        self.handle.access.dispatcher.with(|calls, now| calls.withdraw(now, self.call));
    }

    fn give_up(&self) {
        self.handle.access.dispatcher.with(|calls, now| calls.give_up(now, self.call));
    }

    /// Sends a request again until it is answered or that can't help. The call stays in doubt even if the later attempts are undelivered.
    async fn retry(&mut self, mut doubt: InDoubt, Retry { request, until }: Retry) -> Result<Bytes, CallError> {
        let began = self.began;
        let dispatcher = self.handle.access.dispatcher.clone();
        let mut error = CallError::from(doubt.clone());
        let mut pause = RETRY_PAUSE.min;
        let mut failures = 0;
        loop {
            // A request can't end the run of an actor, so with a key the cause is its store.
            let may_be_cause = matches!(error, CallError::InDoubt(InDoubt::Crashed | InDoubt::Dropped));
            if may_be_cause && !wrappers::is_keyed(&request) {
                failures += 1;
            }
            let within = until.since(dispatcher.clock.now()).saturating_sub(pause);
            if !error.is_temporary() || failures > RETRIES_AFTER_FAILURE || within < RETRY_PAUSE.min {
                return Err(doubt.into());
            }

            self.trace("is sent again", &error);
            dispatcher.timers.sleep(pause).await;
            dispatcher.outcomes.retried.fetch_add(1, Ordering::Relaxed);
            pause = RETRY_PAUSE.after(pause);

            let handle = Ok(self.handle.clone());
            let within = within.min(RETRY_TIMEOUT_MAX);
            let mut attempt = request.clone();
            // The actor may have been erased with its keys since the first attempt. It needs the age of the call to notice that (O10).
            let age_at_timeout = dispatcher.clock.now().since(began) + within;
            if wrappers::is_keyed(&attempt) && !wrappers::mark_retry(&mut attempt, age_at_timeout) {
                return Err(doubt.into());
            }
            *self = PreparedCall { handle, request: Ok(attempt), within, is_idempotent: false }.start()?;
            error = match self.wait().await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            if let CallError::InDoubt(later) = &error {
                doubt = later.clone();
            }
        }
    }

    /// Returns the result if the call has already ended.
    pub(super) fn try_finish(&mut self) -> Option<Result<Bytes, CallError>> {
        let progress = self.reply.try_recv().ok()?;
        let ended = self.note(progress)?;
        self.has_ended = true;
        self.count(self.began, &ended);
        Some(ended)
    }

    /// Keeps a call that has opened a stream, so that dropping it drops the stream.
    pub(super) fn into_stream(mut self) -> Self {
        self.has_ended = false;
        self
    }

    pub(super) fn poll_item(&self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, StreamError>>> {
        self.handle.access.dispatcher.with(|calls, now| calls.next_item(now, self.call, || cx.waker().clone()))
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if !self.has_ended {
            self.give_up();
        }
    }
}
