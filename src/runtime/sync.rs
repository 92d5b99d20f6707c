//! Locks that ignore poisoning, and one future type for the library's own tasks.

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning: only a bug panics while one of the library's locks is held.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Hides the type of a future before it is spawned. tokio compiles its task machinery again for each type and scheduler.
pub(super) fn erased(task: impl Future<Output = ()> + Send + 'static) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(task)
}
