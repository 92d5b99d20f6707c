//! Couriers bring users what users can hold up, so that the protocol loop never waits for a user.
//!
//! A borrowed value of a `watch` keeps whoever wants to change it waiting, a subscriber of `tracing` may write into a full pipe, a
//! recorder of metrics may wait for a lock, and so may whatever a user's closure has captured when it is dropped. Threads of the
//! node's own do these things, not tasks on the user's runtime: that may have one thread, which waits for this node.
//!
//! What has to arrive in its order goes by one [`Route`]. One courier at a time is on a route, so whoever holds up one thing holds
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
const COURIERS: usize = 2;

/// The couriers of a node.
#[derive(Clone)]
pub(crate) struct Couriers(Arc<Office>);

struct Office {
    work: Mutex<Work>,
    /// Something is to be delivered, or nothing ever will be again.
    called: Condvar,
    /// A courier has ended.
    ended: Condvar,
}

struct Work {
    /// Those on which something waits and nobody is.
    routes: VecDeque<Arc<dyn Deliver>>,
    couriers: usize,
    is_closed: bool,
}

trait Deliver: Send + Sync {
    /// Delivers one thing; whether there is more to do.
    fn deliver(&self) -> bool;
}

impl Couriers {
    /// Starts their threads. Every node that has couriers has to [`finish`](Self::finish) them.
    #[allow(clippy::disallowed_methods, reason = "nothing else may wait for users; see the module")]
    pub(crate) fn hire(port: u16) -> io::Result<Self> {
        let work = Work { routes: VecDeque::new(), couriers: COURIERS, is_closed: false };
        let office = Arc::new(Office { work: Mutex::new(work), called: Condvar::new(), ended: Condvar::new() });
        for number in 1..=COURIERS {
            let theirs = office.clone();
            // 15 bytes are all that Linux keeps of a name.
            let spawned = thread::Builder::new().name(format!("haulout-{port}-{number}")).spawn(move || theirs.serve());
            if let Err(error) = spawned {
                let mut work = lock(&office.work);
                work.couriers = number - 1;
                work.is_closed = true;
                office.called.notify_all();
                return Err(error);
            }
        }
        Ok(Couriers(office))
    }

    /// A way to hand things over to users, one after the other. When the route is dropped, a courier drops the function too, after
    /// everything has been delivered.
    pub(crate) fn route<T: Send + 'static>(&self, hand_over: impl FnMut(T) + Send + 'static) -> Route<T> {
        let waiting = Waiting { things: VecDeque::new(), is_taken: false, is_ending: false };
        let stop = Stop { waiting: Mutex::new(waiting), hand_over: Mutex::new(Some(Box::new(hand_over))) };
        Route { stop: Arc::new(stop), office: self.0.clone() }
    }

    /// Keeps a value of a user's, which a courier drops.
    pub(crate) fn keep<T: Send + Sync + 'static>(&self, value: T) -> Kept<T> {
        let value = Arc::new(value);
        let last = value.clone();
        let route = self.route(move |()| {
            let _ = &last;
        });
        Kept { value, _route: route }
    }

    /// Lets the couriers deliver what waits and end, and waits for that, at most `within`.
    pub(crate) fn finish(&self, within: Duration) {
        let mut work = lock(&self.0.work);
        work.is_closed = true;
        self.0.called.notify_all();
        // Whoever is held up longer ends when that is over.
        drop(self.0.ended.wait_timeout_while(work, within, |work| work.couriers > 0));
    }
}

impl Office {
    fn call(&self, route: Arc<dyn Deliver>) {
        let mut work = lock(&self.work);
        if work.couriers > 0 {
            work.routes.push_back(route);
            self.called.notify_one();
            return;
        }
        drop(work);
        // The node has gone, so this is a thread of the user's.
        while route.deliver() {}
    }

    /// What a courier does.
    fn serve(&self) {
        let mut work = lock(&self.work);
        loop {
            if let Some(route) = work.routes.pop_front() {
                drop(work);
                let has_more = route.deliver();
                work = lock(&self.work);
                if has_more {
                    work.routes.push_back(route);
                }
            } else if work.is_closed {
                work.couriers -= 1;
                self.ended.notify_all();
                return;
            } else {
                work = self.called.wait(work).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }
}

impl fmt::Debug for Couriers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Couriers").finish_non_exhaustive()
    }
}

/// See [`Couriers::route`].
pub(crate) struct Route<T: Send + 'static> {
    stop: Arc<Stop<T>>,
    office: Arc<Office>,
}

struct Stop<T> {
    waiting: Mutex<Waiting<T>>,
    /// Locked by the one courier who is here. `None` when the route has ended.
    hand_over: Mutex<Option<HandOver<T>>>,
}

type HandOver<T> = Box<dyn FnMut(T) + Send>;

struct Waiting<T> {
    things: VecDeque<T>,
    /// A courier is here, or has been called.
    is_taken: bool,
    is_ending: bool,
}

impl<T: Send + 'static> Route<T> {
    /// Delivers this after everything else.
    pub(crate) fn push(&self, thing: T) {
        self.change(|waiting| waiting.things.push_back(thing));
    }

    /// Delivers this instead of everything that still waits.
    pub(crate) fn replace(&self, thing: T) {
        let mut old = VecDeque::from([thing]);
        self.change(|waiting| std::mem::swap(&mut waiting.things, &mut old));
    }

    fn change(&self, change: impl FnOnce(&mut Waiting<T>)) {
        let mut waiting = lock(&self.stop.waiting);
        change(&mut waiting);
        if !std::mem::replace(&mut waiting.is_taken, true) {
            drop(waiting);
            self.office.call(self.stop.clone());
        }
    }
}

impl<T: Send + 'static> Drop for Route<T> {
    fn drop(&mut self) {
        self.change(|waiting| waiting.is_ending = true);
    }
}

impl<T: Send> Deliver for Stop<T> {
    fn deliver(&self) -> bool {
        let next = lock(&self.waiting).things.pop_front();
        if let Some(thing) = next
            && let Some(hand_over) = &mut *lock(&self.hand_over)
        {
            // A panic of the user's code has been told by its hook, and ends nothing here.
            let _ = catch_unwind(AssertUnwindSafe(|| hand_over(thing)));
        }
        let mut waiting = lock(&self.waiting);
        waiting.is_taken = !waiting.things.is_empty();
        if !waiting.is_taken && waiting.is_ending {
            drop(waiting);
            let hand_over = lock(&self.hand_over).take();
            let _ = catch_unwind(AssertUnwindSafe(|| drop(hand_over)));
            return false;
        }
        waiting.is_taken
    }
}

/// A value of a user's. Wherever this is dropped, a courier drops the value.
pub(crate) struct Kept<T> {
    /// Dropped first, so that the last one is that of the route.
    value: Arc<T>,
    _route: Route<()>,
}

impl<T> Deref for Kept<T> {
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
