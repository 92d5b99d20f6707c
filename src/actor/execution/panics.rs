//! Turns the panics of user code into errors.
//!
//! A panic would otherwise end the actor's run, and leave the callers of all its uncommitted handlers in doubt. As an error, it fails only
//! the one request or attempt. A half-changed state is no danger, because it is restored after any failure.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

use tracing::Span;

use crate::BoxError;
use crate::for_actors::Refusal;

/// Runs user code, and returns the message of its panic.
pub(in crate::actor) fn catch<T>(code: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(code)).map_err(|panic| {
        if let Some(text) = panic.downcast_ref::<&str>() {
            (*text).to_owned()
        } else if let Some(text) = panic.downcast_ref::<String>() {
            text.clone()
        } else {
            "no message".to_owned()
        }
    })
}

/// Runs code of an actor, and returns a panic as an error.
pub(in crate::actor) fn guarded<T>(code: impl FnOnce() -> T) -> Result<T, String> {
    catch(code).map_err(|text| Refusal::Panic(text).to_string())
}

/// Awaits a handler within its span, and returns its error or panic as a refusal.
pub(super) async fn caught<T>(handler: impl Future<Output = Result<T, BoxError>>, span: Span) -> Result<T, Refusal> {
    let mut handler = pin!(handler);
    poll_fn(|cx| {
        let poll = catch(|| span.in_scope(|| handler.as_mut().poll(cx)).map_err(refusal_for));
        poll.unwrap_or_else(|panic| Poll::Ready(Err(Refusal::Panic(panic))))
    })
    .await
}

/// The monitor of a handler reports a timeout as a refusal. Every other error is the handler's own.
fn refusal_for(error: BoxError) -> Refusal {
    match error.downcast() {
        Ok(refusal) => *refusal,
        Err(error) => Refusal::ByUser(error.to_string()),
    }
}
