//! Makes the handlers of a child visible to operators, and limits their time.

use std::error::Error;
use std::fmt::{self, Display};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tracing::warn;

use crate::error::BoxError;
use crate::error::causes::Refusal;
use crate::logging::{Escaped, target};
use crate::proto::Time;
use crate::runtime::child::context::ChildContext;
use crate::runtime::observe::handlers::counters::{Cause, Failure};
use crate::runtime::observe::handlers::running::{CURRENT, Slot};
use crate::runtime::rpc::Sleep;
use crate::runtime::sync::panic_text;
use crate::runtime::system::simulation::{Trace, trace};
use crate::spec::ChildId;

/// The most of an error and its sources that is kept.
const TEXT_BYTES_MAX: usize = 2_048;
/// A faulty error can be its own source.
const SOURCES_MAX: usize = 32;

/// Runs the handlers of a child so that operators see them. [Actors](crate::actor) have one built in, and a plain child can use one too.
///
/// It counts and times handlers by kind and request, for [`Supervisor::handlers`](crate::Supervisor::handlers) and the metrics. It logs
/// their errors and panics. A handler that has run for 30 s is named in the status and the log, with the child that it is calling. For a
/// handler that succeeds, that costs two readings of the clock and no allocation.
///
/// # Example
/// ```
/// # use haulout::{BoxError, ChildContext, HandlerMonitor, Request};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Fetch { url: String }
/// # impl Request for Fetch { const NAME: &'static str = "fetch"; type Reply = String; }
/// # async fn download(url: String) -> Result<String, BoxError> { Ok(url) }
/// async fn run(ctx: ChildContext) -> Result<(), BoxError> {
///     let mut monitor = HandlerMonitor::new(&ctx, "fetcher");
///     let mut inbox = ctx.inbox();
///     while let Some(mut received) = inbox.next().await {
///         let Some((Fetch { url }, reply)) = received.read() else { continue };
///         match monitor.run(Fetch::NAME, None, download(url)).await {
///             Ok(page) => reply.send(page),
///             Err(error) => reply.refuse(error),
///         }
///     }
///     Ok(())
/// }
/// ```
pub struct HandlerMonitor {
    ctx: ChildContext,
    slot: Arc<Slot>,
    timeout: Option<Duration>,
}

/// A handler that is running. If this is dropped before it has ended, the handler was aborted.
struct Handling<'a> {
    monitor: &'a HandlerMonitor,
    request: &'static str,
    began: Time,
    /// Created only if the handler has to wait.
    timer: Option<Sleep>,
    has_ended: bool,
}

impl HandlerMonitor {
    /// Creates the monitor of a run. `kind` is the label of its metrics, and should be the kind of the child.
    pub fn new(ctx: &ChildContext, kind: &'static str) -> Self {
        let slot = Slot::new(ctx.dispatcher().handlers.kind(ctx.scope(), kind), ctx.id().clone());
        HandlerMonitor { ctx: ctx.clone(), slot, timeout: None }
    }

    /// Sets how long a handler may run. Default: `None`, for no limit.
    #[must_use]
    pub fn timeout(self, timeout: Option<Duration>) -> Self {
        HandlerMonitor { timeout, ..self }
    }

    /// Awaits the handler of a request, and passes its result or its panic on. `attempt` is [that](crate::messages::Delivery::attempt) of
    /// a durable message, and `None` in a call. If this future is dropped, the handler counts as aborted.
    ///
    /// The first 64 requests of a kind have their own totals, and further ones share those of `(other)`.
    ///
    /// # Errors
    /// The handler's own, or one for the [timeout](Self::timeout). The handler is then dropped where it waits. One that has blocked its
    /// thread for too long fails when it returns.
    pub async fn run<T>(
        &mut self,
        request: &'static str,
        attempt: Option<u32>,
        handler: impl Future<Output = Result<T, BoxError>>,
    ) -> Result<T, BoxError> {
        // In this order, so that an abort is noted while the handler's calls are still open.
        let mut handler = pin!(handler);
        let mut handling = self.begin(request, attempt);
        let polled = poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| handler.as_mut().poll(cx))) {
            Ok(Poll::Pending) => handling.poll_timeout(cx).map(Err),
            Ok(Poll::Ready(Ok(value))) => Poll::Ready(handling.succeed().map(|()| value)),
            Ok(Poll::Ready(Err(error))) => Poll::Ready(Err(handling.fail(error))),
            Err(panic) => {
                handling.panic(panic_text(&*panic));
                resume_unwind(panic)
            }
        });
        CURRENT.scope(self.slot.clone(), polled).await
    }

    /// Counts an error for a handler that has returned `Ok`, but whose result can't be kept, for example because it exceeds a limit.
    ///
    /// Returns the text with which to [refuse](crate::ReplyTo::refuse) the request. The caller does not take that for a
    /// [handler's error](crate::CallError::handler_error), if you pass the text on unchanged.
    pub fn reject(&mut self, request: &'static str, why: impl Display) -> String {
        let text = self.fail(request, why.to_string()).encode();
        self.ctx.dispatcher().handlers.note_worded(self.ctx.id(), &text);
        text
    }

    /// Counts an error that haulout has found in the work of a handler, and returns the refusal.
    pub(crate) fn fail(&self, request: &'static str, why: String) -> Refusal {
        self.note_failure(Cause::Error, request, &why);
        Refusal::Other(why)
    }

    fn begin(&self, request: &'static str, attempt: Option<u32>) -> Handling<'_> {
        let began = self.now();
        // Creates the request's counters, so that its series are at zero before the first failure.
        self.slot.kind.of(request);
        self.slot.begin(&self.ctx.dispatcher().handlers.running, began, request, attempt);
        Handling { monitor: self, request, began, timer: None, has_ended: false }
    }

    fn now(&self) -> Time {
        self.ctx.services().clock.now()
    }

    fn note_failure(&self, cause: Cause, request: &'static str, text: &str) {
        let child = self.ctx.id();
        let kind = &self.slot.kind;
        let failure = Failure { child: child.clone(), request, at: self.now(), text: abridged(text) };
        self.ctx.dispatcher().handlers.note_failure(kind.scope, failure.clone());
        let error = Escaped(failure.text.clone());
        let Some(failures) = kind.of(request).note_failure(cause, failure) else { return };
        let scope = self.ctx.scope();
        let child = Escaped(child);
        match cause {
            Cause::Error | Cause::Panic => {
                warn!(target: target::SCOPE, scope, %child, request, %error, failures, "a handler has failed; see the error")
            }
            Cause::Abort => {
                warn!(target: target::SCOPE, scope, %child, request, %error, failures, "a handler was aborted; let it end sooner")
            }
        }
    }
}

impl Handling<'_> {
    /// Returns how long the handler has run, and the child that it was calling.
    fn end(&mut self) -> (Duration, Option<ChildId>) {
        let lasted = self.monitor.now().since(self.began);
        let slot = &self.monitor.slot;
        self.has_ended = true;
        slot.kind.of(self.request).note_end(lasted);
        (lasted, slot.end())
    }

    fn succeed(&mut self) -> Result<(), BoxError> {
        let (lasted, _) = self.end();
        match self.monitor.timeout {
            Some(timeout) if lasted > timeout => Err(self.time_out(timeout, None)),
            _ => Ok(()),
        }
    }

    fn fail(&mut self, error: BoxError) -> BoxError {
        self.end();
        self.monitor.note_failure(Cause::Error, self.request, &with_sources(&*error));
        error
    }

    fn panic(&mut self, text: &str) {
        self.end();
        self.monitor.note_failure(Cause::Panic, self.request, &format!("the handler has panicked: {text}"));
    }

    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<BoxError> {
        let Some(timeout) = self.monitor.timeout else { return Poll::Pending };
        // The clock decides too, because a timer stays pending for a handler that uses up its task's budget in every poll.
        let left = timeout.saturating_sub(self.monitor.now().since(self.began));
        if !left.is_zero() {
            let timer = self.timer.get_or_insert_with(|| self.monitor.ctx.dispatcher().timers.sleep(left));
            if Pin::new(timer).poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
        let (_, calling) = self.end();
        Poll::Ready(self.time_out(timeout, calling))
    }

    fn time_out(&self, timeout: Duration, calling: Option<ChildId>) -> BoxError {
        let timeout = humantime::format_duration(timeout);
        let calling = while_calling(calling);
        let why = format!("the handler has exceeded its timeout of {timeout}{calling}");
        let refusal = self.monitor.fail(self.request, why);
        let ctx = &self.monitor.ctx;
        ctx.dispatcher().handlers.note_worded(ctx.id(), &refusal.encode());
        refusal.into()
    }
}

impl Drop for Handling<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            let (lasted, calling) = self.end();
            let what = format!("was aborted after {:.1}s{}", lasted.as_secs_f64(), while_calling(calling));
            trace(Trace::Aborted(self.monitor.ctx.id(), format_args!("the handler of \"{}\" {what}", self.request)));
            self.monitor.note_failure(Cause::Abort, self.request, &format!("the handler {what}"));
        }
    }
}

fn while_calling(child: Option<ChildId>) -> String {
    child.map(|child| format!(", while it was calling {child}")).unwrap_or_default()
}

/// Returns the text of an error and of its sources. Many errors repeat their source, which is then left out.
pub(crate) fn with_sources(error: &(dyn Error + 'static)) -> String {
    let mut all = String::new();
    let mut last = String::new();
    for error in std::iter::successors(Some(error), |&error| error.source()).take(SOURCES_MAX) {
        let text = error.to_string();
        if !last.ends_with(&text) {
            if !all.is_empty() {
                all.push_str(": ");
            }
            all.push_str(&text);
        }
        last = text;
    }
    all
}

/// Cuts the middle out of a long text, because the root cause is at its end.
pub(crate) fn abridged(text: &str) -> Arc<str> {
    abridged_to(text, TEXT_BYTES_MAX)
}

/// Like [`abridged`], with another limit.
pub(crate) fn abridged_to(text: &str, bytes_max: usize) -> Arc<str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let half = bytes_max / 2 - 3;
    let head = text.floor_char_boundary(half);
    let tail = text.ceil_char_boundary(text.len() - half);
    format!("{} ... {}", &text[..head], &text[tail..]).into()
}

impl fmt::Debug for HandlerMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerMonitor").field("of", self.ctx.id()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{CallError, InDoubt};

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Wrapped(String, #[source] BoxError);

    #[test]
    fn each_source_appears_once_and_a_long_text_keeps_the_last() {
        let error = Wrapped("no quote".into(), CallError::from(InDoubt::TimeUp).into());
        assert_eq!(with_sources(&error), format!("no quote: {}", CallError::from(InDoubt::TimeUp)));
        let text = abridged(&with_sources(&Wrapped("é".repeat(5_000), "the disk is full".into())));
        assert!(text.len() <= TEXT_BYTES_MAX && text.ends_with("é: the disk is full"), "{text}");
    }
}
