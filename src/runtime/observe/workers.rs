//! Couriers bring users what users can hold up, so that the protocol loop never waits for a user.
//!
//! A borrowed value of a `watch` keeps whoever wants to change it waiting, a subscriber of `tracing` may write into a full pipe, a
//! recorder of metrics may wait for a lock, and so may whatever a user's closure has captured when it is dropped. Threads of the
//! node's own do these things, not tasks on the user's runtime: that may have one thread, which waits for this node.
//!
//! What has to arrive in its order goes by one [`DeliveryQueue`]. One courier at a time is on a route, so whoever holds up one thing holds
//! up one courier, and the other one goes on with the rest. If two things are held up at once, all others wait as well.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// How many a node has: one that is held up, and one for everything else.
const WORKERS: usize = 2;

/// The couriers of a node.
#[derive(Clone)]
pub(crate) struct Workers(Arc<Pool>);

struct Pool {
    work: Mutex<Work>,
    /// Something is to be delivered, or nothing ever will be again.
    work_available: Condvar,
    /// A courier has ended.
    ended: Condvar,
}

struct Work {
    /// Those on which something waits and nobody is.
    ready: VecDeque<Arc<dyn Deliver>>,
    workers: usize,
    is_closed: bool,
}

trait Deliver: Send + Sync {
    /// Delivers one thing; whether there is more to do.
    fn deliver(&self) -> bool;
}

impl Workers {
    /// Starts their threads. Every node that has couriers has to [`finish`](Self::finish) them.
    #[allow(clippy::disallowed_methods, reason = "nothing else may wait for users; see the module")]
    pub(crate) fn start(port: u16) -> io::Result<Self> {
        let work = Work { ready: VecDeque::new(), workers: WORKERS, is_closed: false };
        let pool = Arc::new(Pool { work: Mutex::new(work), work_available: Condvar::new(), ended: Condvar::new() });
        for number in 1..=WORKERS {
            let theirs = pool.clone();
            // 15 bytes are all that Linux keeps of a name.
            let spawned = thread::Builder::new().name(format!("haulout-{port}-{number}")).spawn(move || theirs.serve());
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

    /// A way to hand things over to users, one after the other. When the route is dropped, a courier drops the function too, after
    /// everything has been delivered.
    pub(crate) fn queue<T: Send + 'static>(&self, handler: impl FnMut(T) + Send + 'static) -> DeliveryQueue<T> {
        let waiting = Waiting { items: VecDeque::new(), is_scheduled: false, is_ending: false };
        let shared = QueueShared { waiting: Mutex::new(waiting), handler: Mutex::new(Some(Box::new(handler))) };
        DeliveryQueue { shared: Arc::new(shared), pool: self.0.clone() }
    }

    /// Keeps a value of a user's, which a courier drops.
    pub(crate) fn defer_drop<T: Send + Sync + 'static>(&self, value: T) -> DeferredDrop<T> {
        let value = Arc::new(value);
        let last = value.clone();
        let queue = self.queue(move |()| {
            let _ = &last;
        });
        DeferredDrop { value, _queue: queue }
    }

    /// Lets the couriers deliver what waits and end, and waits for that, at most `within`.
    pub(crate) fn finish(&self, within: Duration) {
        let mut work = lock(&self.0.work);
        work.is_closed = true;
        self.0.work_available.notify_all();
        // Whoever is held up longer ends when that is over.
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
        // The node has gone, so this is a thread of the user's.
        while queue.deliver() {}
    }

    /// What a courier does.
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
        f.debug_struct("Couriers").finish_non_exhaustive()
    }
}

/// See [`Workers::queue`].
pub(crate) struct DeliveryQueue<T: Send + 'static> {
    shared: Arc<QueueShared<T>>,
    pool: Arc<Pool>,
}

struct QueueShared<T> {
    waiting: Mutex<Waiting<T>>,
    /// Locked by the one courier who is here. `None` when the route has ended.
    handler: Mutex<Option<Handler<T>>>,
}

type Handler<T> = Box<dyn FnMut(T) + Send>;

struct Waiting<T> {
    items: VecDeque<T>,
    /// A courier is here, or has been called.
    is_scheduled: bool,
    is_ending: bool,
}

impl<T: Send + 'static> DeliveryQueue<T> {
    /// Delivers this after everything else.
    pub(crate) fn push(&self, item: T) {
        self.change(|waiting| waiting.items.push_back(item));
    }

    /// Delivers this instead of everything that still waits.
    pub(crate) fn replace(&self, item: T) {
        let mut old = VecDeque::from([item]);
        self.change(|waiting| std::mem::swap(&mut waiting.items, &mut old));
    }

    fn change(&self, change: impl FnOnce(&mut Waiting<T>)) {
        let mut waiting = lock(&self.shared.waiting);
        change(&mut waiting);
        if !std::mem::replace(&mut waiting.is_scheduled, true) {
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
            // A panic of the user's code has been told by its hook, and ends nothing here.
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

/// A value of a user's. Wherever this is dropped, a courier drops the value.
pub(crate) struct DeferredDrop<T> {
    /// Dropped first, so that the last one is that of the route.
    value: Arc<T>,
    _queue: DeliveryQueue<()>,
}

impl<T> Deref for DeferredDrop<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// Nothing of a user's runs while any of these is locked, but for that of `hand_over`, which nobody waits for.
fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
