//! Helpers for locks, futures and panics.

use std::any::Any;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A boxed future.
pub(crate) type BoxCall<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Ignores poisoning: only a bug panics while one of the library's locks is held.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Hides the type of a future before it is spawned. tokio compiles its task machinery again for each type and scheduler.
pub(super) fn erased(task: impl Future<Output = ()> + Send + 'static) -> BoxCall<()> {
    Box::pin(task)
}

/// Returns the message of a panic, if it has one.
pub(super) fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&'static str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("a panic without a message")
}
