//! Starts the thread of a back end.

use tokio::sync::{mpsc, oneshot};

use super::{Queued, Started, thread_ended};
use crate::error::StoreError;
use crate::runtime::system::threads;

/// Where a back end reports the id of the store, or why it could not be opened.
pub(super) type Opened = oneshot::Sender<Result<u64, StoreError>>;

/// The requests of a back end. The queue closes when the last clone of the store is dropped.
pub(super) type Requests = mpsc::UnboundedReceiver<Queued>;

/// Runs `serve` on a new thread, and waits until it has opened the store.
pub(super) async fn spawn(serve: impl FnOnce(Opened, Requests) + Send + 'static) -> Result<Started, StoreError> {
    let (opened, id) = oneshot::channel();
    let sender = spawn_lazy(|requests| serve(opened, requests))?;
    let id = id.await.map_err(|_| thread_ended())??;
    Ok((id, sender))
}

/// Runs `serve` on a new thread, which keeps working while the user's runtime is blocked, and returns its queue.
pub(super) fn spawn_lazy(
    serve: impl FnOnce(Requests) + Send + 'static,
) -> Result<mpsc::UnboundedSender<Queued>, StoreError> {
    let (sender, requests) = mpsc::unbounded_channel();
    let thread = threads::spawn("haulout-store".into(), Box::new(|| serve(requests)));
    thread.map_err(|error| StoreError::Unreachable(format!("cannot start a thread: {error}").into()))?;
    Ok(sender)
}

/// Runs a future on this thread, in a new runtime.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> Result<T, StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| StoreError::Unreachable(format!("cannot start a runtime: {error}").into()))?;
    let output = runtime.block_on(future);
    // Neither a name lookup nor a password function that blocks can be cancelled.
    runtime.shutdown_background();
    Ok(output)
}
