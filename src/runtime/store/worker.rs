//! Starts the thread of a back end.

use tokio::sync::{mpsc, oneshot};

use super::{Queued, Started, thread_ended};
use crate::error::StoreError;

/// Where a back end reports the id of the store, or why it could not be opened.
pub(super) type Opened = oneshot::Sender<Result<u64, StoreError>>;

/// The jobs of a back end. The queue closes when the last clone of the store is dropped.
pub(super) type Jobs = mpsc::UnboundedReceiver<Queued>;

/// Runs `serve` on a new thread, and waits until it has opened the store.
#[allow(clippy::disallowed_methods, reason = "a store must keep working while the user's runtime is blocked")]
pub(super) async fn spawn(serve: impl FnOnce(Opened, Jobs) + Send + 'static) -> Result<Started, StoreError> {
    let ((opened, id), (sender, jobs)) = (oneshot::channel(), mpsc::unbounded_channel());
    let thread = std::thread::Builder::new().name("haulout-store".into()).spawn(|| serve(opened, jobs));
    thread.map_err(|error| StoreError::Unreachable(format!("cannot start a thread: {error}").into()))?;
    Ok((id.await.map_err(|_| thread_ended())??, sender))
}
