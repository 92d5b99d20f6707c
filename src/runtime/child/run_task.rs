//! The task of one run: it polls the child's future, catches its panics, and reports its exit exactly once.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tracing::warn;

use super::context::ChildContext;
use super::error_text::shortened;
use super::monitoring::child_span::ChildSpan;
use super::state::saved_state::failure_of;
use super::stop_signal::StopLevel;
use crate::error::{BoxError, LoadError, RateError};
use crate::logging::{Escaped, target};
use crate::proto::ChildEvent;
use crate::runtime::sync::{erased, panic_text};
use crate::status::Outcome;
use crate::status::reasons::StopReason;

/// Why a run ended without success.
pub(crate) enum Failure {
    /// Its arguments do not decode.
    Declined(String),
    /// `init` or `run` returned this error.
    Error(BoxError),
}

/// The whole task of a run. The report is dropped last, whatever happens to the child.
#[allow(
    clippy::manual_async_fn,
    reason = "an `async fn` keeps what it is given twice, and there is a task for every child"
)]
pub(crate) fn supervise<F>(
    mut report: Report,
    start: impl FnOnce(ChildContext) -> F + Send,
) -> impl Future<Output = ()> + Send
where
    F: Future<Output = Result<(), Failure>> + Send,
{
    async move {
        report.span = ChildSpan::open(&report.ctx);
        let (event, has_failed) = {
            let mut run = pin!(Some(start(report.ctx.clone())));
            let ended = caught(run.as_mut(), &mut report).await;
            let dropped = catch_unwind(AssertUnwindSafe(|| report.polled(|| run.set(None))));
            report.end(match (ended, dropped) {
                (Err(panic), _) | (Ok(_), Err(panic)) => Err(panic_text(&*panic).to_owned()),
                (Ok(result), Ok(())) => Ok(result),
            })
        };
        if report.ctx.has_last_report() {
            // Boxed, so that it adds nothing to the task of every child.
            Box::pin(report.send_after_messages(event, has_failed)).await;
        } else {
            report.send(event, has_failed);
        }
    }
}

/// Awaits a run, and returns a panic as an error.
fn caught<F>(
    mut run: Pin<&mut Option<F>>,
    report: &mut Report,
) -> impl Future<Output = std::thread::Result<Result<(), Failure>>>
where
    F: Future<Output = Result<(), Failure>>,
{
    poll_fn(move |cx| {
        report.reopen_span();
        // The future is present until it has completed.
        let poll = || run.as_mut().as_pin_mut().map_or(Poll::Ready(Ok(())), |run| run.poll(cx));
        let result = report.ctx.poll_authorised(|| match catch_unwind(AssertUnwindSafe(|| report.polled(poll))) {
            Ok(poll) => poll.map(Ok),
            Err(panic) => Poll::Ready(Err(panic)),
        });
        if result.is_pending() {
            report.close_span_if_due(cx);
        }
        result
    })
}

/// Reports the exit of a run, at the latest when it is dropped: when the task is aborted or its runtime shuts down.
pub(crate) struct Report {
    pub(super) ctx: ChildContext,
    is_sent: bool,
    /// Whether the run was aborted, and this waits for the store in a task of its own.
    is_detached: bool,
    /// The span around the child's log lines. Only the task owns it, so that it is also closed there.
    span: Option<Box<ChildSpan>>,
    /// Whether it has been closed because the run is a parked actor.
    is_span_closed: bool,
}

impl Report {
    pub(super) fn new(ctx: ChildContext) -> Self {
        Report { ctx, is_sent: false, is_detached: false, span: None, is_span_closed: false }
    }

    fn close_span_if_due(&mut self, cx: &mut Context<'_>) {
        if let Some(open) = &mut self.span
            && open.is_due_to_close(&self.ctx, cx)
        {
            self.span = None;
            self.is_span_closed = true;
        }
    }

    fn reopen_span(&mut self) {
        if self.is_span_closed {
            self.span = ChildSpan::open(&self.ctx);
            self.is_span_closed = false;
        }
    }

    /// Polls the child on this thread, within its span.
    fn polled<T>(&self, poll: impl FnOnce() -> T) -> T {
        let _entered = self.span.as_ref().map(|open| open.span.enter());
        self.ctx.polled(poll)
    }

    /// Closes the inbox. Returns the event to send, and whether the run has failed.
    fn end(&self, ended: Result<Result<(), Failure>, String>) -> (ChildEvent, bool) {
        let has_failed = !matches!(ended, Ok(Ok(())));
        self.ctx.end_inbox(has_failed);
        if has_failed {
            self.report_failed_load(load_error_of(&ended));
        }
        (self.event_of(ended), has_failed)
    }

    /// Reports why a run that has failed could not read its saved state, if it could not.
    fn report_failed_load(&self, returned: Option<&LoadError>) {
        let recorded = || self.ctx.store_use()?.failed_load();
        if let Some(failure) = returned.and_then(failure_of).or_else(recorded) {
            self.ctx.send_event(ChildEvent::LoadFailed(failure));
        }
    }

    async fn send_after_messages(&mut self, event: ChildEvent, has_failed: bool) {
        self.ctx.finish_last_report().await;
        self.send(event, has_failed);
    }

    fn event_of(&self, ended: Result<Result<(), Failure>, String>) -> ChildEvent {
        let load_error = load_error_of(&ended);
        if let Some(error @ (LoadError::NewerVersion { .. } | LoadError::Migration { .. })) = load_error {
            return ChildEvent::Declined(shortened(&error.to_string()));
        }

        // A run that could not load had nothing to lose, and the store's status has the error.
        let has_not_loaded = matches!(load_error, Some(LoadError::Store(_)));
        let has_only_waited =
            matches!(&ended, Ok(Err(Failure::Error(error))) if error.downcast_ref() == Some(&RateError::Stopping));
        let outcome = match ended {
            Ok(Err(Failure::Declined(why))) => return ChildEvent::Declined(shortened(&why)),
            Ok(Ok(())) => Outcome::Success,
            Ok(Err(Failure::Error(error))) => Outcome::Error(shortened(&error.to_string())),
            Err(panic) => Outcome::Panic(shortened(&panic)),
        };
        ChildEvent::Exited(match self.ctx.stop_level() {
            StopLevel::Run => outcome,
            StopLevel::StartTimeout => self.not_started(),
            StopLevel::Stop | StopLevel::Abort => {
                // The loads and saves of such a run fail, and it should return their errors.
                let is_replaced = matches!(self.ctx.stop_reason(), Some(StopReason::Superseded { .. }));
                if let Some(error) = outcome.error()
                    && !is_replaced
                    && !has_not_loaded
                    && !has_only_waited
                {
                    warn!(target: target::SCOPE, child = %Escaped(self.ctx.id()), error = %Escaped(&error), "child failed while it was stopping; see its error");
                }
                Outcome::Stopped
            }
        })
    }

    fn not_started(&self) -> Outcome {
        let limit = humantime::format_duration(self.ctx.services().start_timeout);
        Outcome::Error(format!("init did not return within {limit}").into())
    }

    fn send(&mut self, event: ChildEvent, has_failed: bool) {
        self.is_sent = true;
        self.ctx.report_end(event, has_failed);
    }
}

fn load_error_of(ended: &Result<Result<(), Failure>, String>) -> Option<&LoadError> {
    match ended {
        Ok(Err(Failure::Error(error))) => error.downcast_ref(),
        _ => None,
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if self.is_sent {
            return;
        }
        let event = ChildEvent::Exited(match self.ctx.stop_level() {
            StopLevel::StartTimeout => self.not_started(),
            StopLevel::Run | StopLevel::Stop | StopLevel::Abort => Outcome::Aborted,
        });
        // A message that a restart has interrupted is reported as failed, or the next run would begin with it and hang again.
        let is_restart = !self.is_detached && self.ctx.stop_reason() == Some(StopReason::Restart);
        match Handle::try_current() {
            Ok(runtime) if is_restart && self.ctx.has_last_report() => {
                self.ctx.end_inbox(true);
                let mut report = Report::new(self.ctx.clone());
                report.is_detached = true;
                runtime.spawn(erased(async move { report.send_after_messages(event, true).await }));
            }
            _ => self.send(event, true),
        }
    }
}
