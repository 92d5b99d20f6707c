//! The span around the log lines of a child.
//!
//! A subscriber keeps about 500 bytes for each open span. So the span of a parked actor is closed, and another is opened when it goes on.

use std::future::Future;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tracing::Span;

use crate::runtime::child::context::ChildContext;
use crate::runtime::rpc::Sleep;
use crate::runtime::system::simulation;

/// How long a span stays open after its actor has first parked. A busy actor would otherwise open one for each request.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// The open span of a run, and the timer that closes it once its actor has parked.
pub(in crate::runtime::child) struct ChildSpan {
    pub(in crate::runtime::child) span: Span,
    closing: Option<Sleep>,
}

impl ChildSpan {
    /// Returns `None` if the span is disabled, which then costs only a pointer.
    pub(in crate::runtime::child) fn open(ctx: &ChildContext) -> Option<Box<Self>> {
        let span = ctx.span();
        if span.is_disabled() {
            return None;
        }
        Some(Box::new(ChildSpan { span, closing: None }))
    }

    /// Whether the span is to be closed now. Call it after each poll of the child.
    pub(in crate::runtime::child) fn is_due_to_close(&mut self, ctx: &ChildContext, cx: &mut Context<'_>) -> bool {
        // In the test kit, the timer would make the run of a seed depend on whether there is a subscriber.
        if !ctx.is_parked() || simulation::current().is_some() {
            return false;
        }
        let closing = self.closing.get_or_insert_with(|| ctx.dispatcher().timers.sleep(KEPT_FOR));
        Pin::new(closing).poll(cx).is_ready()
    }
}
