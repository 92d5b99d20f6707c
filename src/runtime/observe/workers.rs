//! Worker threads for operations that user code can block, so that the protocol loop never waits for it.
//!
//! A borrowed `watch` value blocks the sender, a `tracing` subscriber may write to a full pipe, and a metrics recorder or the `Drop` of a
//! value captured by a user's closure may wait for a lock. The node's own threads do this work, not tasks on the user's runtime, which may
//! have a single thread that is waiting for this node.
//!
//! Items that must stay in order share a [`DeliveryQueue`]. One worker at a time serves a queue, so a blocked queue occupies one worker and
//! the other serves the rest. If two queues block at once, all others wait too.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use crate::runtime::sync::lock;
use crate::runtime::system::threads;

/// The workers of a node: one that may be blocked, and one for everything else.
const WORKERS: usize = 2;

/// The worker threads of a node.
#[derive(Clone)]
pub(crate) struct Workers(Arc<Pool>);

struct Pool {
    work: Mutex<Work>,
    /// Notified when a queue is ready or the pool closes.
    work_available: Condvar,
    /// Notified when a worker exits.
    ended: Condvar,
}

struct Work {
    /// Queues that have items and that no worker is serving.
    ready: VecDeque<Arc<dyn Deliver>>,
    workers: usize,
    is_closed: bool,
}

trait Deliver: Send + Sync {
    /// Delivers one item, and returns whether there is more to do.
    fn deliver(&self) -> bool;
}

impl Workers {
    /// Starts the threads. The caller must end them with [`finish`](Self::finish).
    pub(crate) fn start(port: u16) -> io::Result<Self> {
        let workers = if threads::are_available() { WORKERS } else { 0 };
        let work = Work { ready: VecDeque::new(), workers, is_closed: false };
        let pool = Arc::new(Pool { work: Mutex::new(work), work_available: Condvar::new(), ended: Condvar::new() });
        for number in 1..=workers {
            let theirs = pool.clone();
            let spawned = threads::spawn(format!("haulout-{port}-{number}"), Box::new(move || theirs.serve()));
            if let Err(error) = spawned {
                let mut work = lock(&pool.work);
                work.workers = number - 1;
                work.is_closed = true;
                pool.work_available.notify_all();
                return Err(error);
            }
        }
        Ok(Workers(pool))
    }

    /// Creates a queue whose items are passed to `handler` in order. After the queue is dropped and all items are delivered, a worker drops
    /// `handler` too.
    pub(crate) fn queue<T: Send + 'static>(&self, handler: impl FnMut(T) + Send + 'static) -> DeliveryQueue<T> {
        let waiting = Waiting { items: VecDeque::new(), is_scheduled: false, is_ending: false };
        let shared = QueueShared { waiting: Mutex::new(waiting), handler: Mutex::new(Some(Box::new(handler))) };
        DeliveryQueue { shared: Arc::new(shared), pool: self.0.clone() }
    }

    /// Wraps a user's value so that a worker drops it.
    pub(crate) fn defer_drop<T: Send + Sync + 'static>(&self, value: T) -> DeferredDrop<T> {
        let value = Arc::new(value);
        let last = value.clone();
        let queue = self.queue(move |()| {
            let _ = &last;
        });
        DeferredDrop { value, _queue: queue }
    }

    /// Lets the workers deliver the remaining items and exit, and waits for them, at most `within`.
    pub(crate) fn finish(&self, within: Duration) {
        let mut work = lock(&self.0.work);
        work.is_closed = true;
        self.0.work_available.notify_all();
        // A worker that is blocked for longer exits when it is unblocked.
        drop(self.0.ended.wait_timeout_while(work, within, |work| work.workers > 0));
    }
}

impl Pool {
    fn schedule(&self, queue: Arc<dyn Deliver>) {
        let mut work = lock(&self.work);
        if work.workers > 0 {
            work.ready.push_back(queue);
            self.work_available.notify_one();
            return;
        }
        drop(work);
        // The node is gone or simulated, so this is a user's thread.
        while queue.deliver() {}
    }

    /// Runs a worker until the pool closes.
    fn serve(&self) {
        let mut work = lock(&self.work);
        loop {
            if let Some(queue) = work.ready.pop_front() {
                drop(work);
                let has_more = queue.deliver();
                work = lock(&self.work);
                if has_more {
                    work.ready.push_back(queue);
                }
            } else if work.is_closed {
                work.workers -= 1;
                self.ended.notify_all();
                return;
            } else {
                work = self.work_available.wait(work).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").finish_non_exhaustive()
    }
}

/// See [`Workers::queue`].
pub(crate) struct DeliveryQueue<T: Send + 'static> {
    shared: Arc<QueueShared<T>>,
    pool: Arc<Pool>,
}

/// No user code runs under these locks, except under that of `handler`, for which nobody waits.
struct QueueShared<T> {
    waiting: Mutex<Waiting<T>>,
    /// Locked only by the worker that serves this queue. `None` after the queue has ended.
    handler: Mutex<Option<Handler<T>>>,
}

type Handler<T> = Box<dyn FnMut(T) + Send>;

struct Waiting<T> {
    items: VecDeque<T>,
    /// Whether the queue is ready or being served.
    is_scheduled: bool,
    is_ending: bool,
}

impl<T: Send + 'static> DeliveryQueue<T> {
    /// Appends an item.
    pub(crate) fn push(&self, item: T) {
        self.change(|waiting| waiting.items.push_back(item));
    }

    /// Replaces all waiting items with this one.
    pub(crate) fn replace(&self, item: T) {
        let mut old = VecDeque::from([item]);
        self.change(|waiting| std::mem::swap(&mut waiting.items, &mut old));
    }

    fn change(&self, change: impl FnOnce(&mut Waiting<T>)) {
        let mut waiting = lock(&self.shared.waiting);
        change(&mut waiting);
        if !waiting.is_scheduled {
            waiting.is_scheduled = true;
            drop(waiting);
            self.pool.schedule(self.shared.clone());
        }
    }
}

impl<T: Send + 'static> Drop for DeliveryQueue<T> {
    fn drop(&mut self) {
        self.change(|waiting| waiting.is_ending = true);
    }
}

impl<T: Send> Deliver for QueueShared<T> {
    fn deliver(&self) -> bool {
        let next = lock(&self.waiting).items.pop_front();
        if let Some(item) = next
            && let Some(handler) = &mut *lock(&self.handler)
        {
            // The panic hook has reported a panic in user code, and the worker continues.
            let _ = catch_unwind(AssertUnwindSafe(|| handler(item)));
        }

        let mut waiting = lock(&self.waiting);
        waiting.is_scheduled = !waiting.items.is_empty();
        if !waiting.is_scheduled && waiting.is_ending {
            drop(waiting);
            let handler = lock(&self.handler).take();
            let _ = catch_unwind(AssertUnwindSafe(|| drop(handler)));
            return false;
        }
        waiting.is_scheduled
    }
}

/// A user's value that is dropped on a worker thread, wherever this wrapper is dropped.
pub(crate) struct DeferredDrop<T> {
    /// Dropped first, so that the queue holds the last reference.
    value: Arc<T>,
    _queue: DeliveryQueue<()>,
}

impl<T> Deref for DeferredDrop<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

#[cfg(test)]
mod tests;
