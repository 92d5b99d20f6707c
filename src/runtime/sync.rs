//! Helpers for locks, futures and panics.
//!
//! tokio's `select!` and `watch` choose at random what they poll or wake first, so a test of the kit would not repeat. A node uses
//! `biased` selects, [`first_of`] and [`Watched`] instead.

use std::any::Any;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use tokio::sync::Notify;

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

/// Returns the result of the future that completes first. They take turns at being polled first, so none can starve the others.
pub(super) async fn first_of<T, const N: usize>(mut futures: [Pin<&mut (dyn Future<Output = T> + Send)>; N]) -> T {
    poll_fn(|cx| {
        let mut result = Poll::Pending;
        for future in &mut futures {
            result = future.as_mut().poll(cx);
            if result.is_ready() {
                break;
            }
        }
        futures.rotate_left(1);
        result
    })
    .await
}

/// A value for whose changes tasks can wait.
#[derive(Debug, Default)]
pub(super) struct Watched<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    pub(super) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&lock(&self.value))
    }

    /// Changes the value, and wakes all waiters.
    pub(super) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut lock(&self.value));
        self.changed.notify_waiters();
        result
    }

    /// Changes a part of the value that nobody waits for.
    pub(super) fn update_quietly<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        change(&mut lock(&self.value))
    }

    pub(super) async fn wait_for(&self, holds: impl Fn(&T) -> bool) {
        loop {
            // Created first, so that it gets a change which follows the check.
            let changed = self.changed.notified();
            if self.read(&holds) {
                return;
            }
            changed.await;
        }
    }
}
