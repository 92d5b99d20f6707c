//! Turns a panic of the user's closure into an error.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

use crate::runtime::sync::panic_text;

/// Returns a panic as an error. It would otherwise end the run, which then answers no request during its backoff, and counts no attempt.
pub(super) async fn caught<T>(attempt: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let mut attempt = pin!(attempt);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| attempt.as_mut().poll(cx))) {
        Ok(poll) => poll,
        Err(panic) => Poll::Ready(Err(format!("it panicked: {}", panic_text(&*panic)))),
    })
    .await
}
