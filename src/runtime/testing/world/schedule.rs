//! The virtual clock, and the events that are due later. Times are in milliseconds since the test began, the resolution of tokio's timers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::{HostId, TEST_HOST};
use crate::proto::Time;
use crate::runtime::sync::lock;
use crate::runtime::system::simulation;

/// The time of an event, and its order among those of the same time.
type Key = (u64, u64);

pub(crate) struct Event {
    /// The host for which it is an input.
    pub(crate) host: Option<HostId>,
    pub(crate) action: Box<dyn FnOnce() + Send>,
}

#[derive(Default)]
pub(crate) struct Schedule {
    now: AtomicU64,
    added: AtomicU64,
    events: Mutex<BTreeMap<Key, Event>>,
}

/// Rounds up, and saturates at centuries, so that sums can't overflow.
pub(crate) fn millis(duration: Duration) -> u64 {
    (Time::ZERO + duration).as_nanos().div_ceil(1_000_000)
}

impl Schedule {
    pub(crate) fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, at: u64, host: Option<HostId>, action: impl FnOnce() + Send + 'static) -> Key {
        let key = (at, self.added.fetch_add(1, Ordering::Relaxed));
        lock(&self.events).insert(key, Event { host, action: Box::new(action) });
        key
    }

    /// Moves the clock by at least 1 ms, to the next event or to `limit`. Returns whether an event is due.
    pub(crate) fn advance(&self, limit: u64) -> bool {
        let next = lock(&self.events).first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
        let now = next.min(limit).max(self.now() + 1);
        self.now.store(now, Ordering::Relaxed);
        next <= now
    }

    pub(crate) fn pop_due(&self) -> Option<Event> {
        let mut events = lock(&self.events);
        let first = events.first_entry()?;
        let (at, _) = *first.key();
        if at > self.now() {
            return None;
        }
        Some(first.remove())
    }

    /// Drops all events, which hold the parts that have scheduled them.
    pub(crate) fn clear(&self) {
        let events = std::mem::take(&mut *lock(&self.events));
        drop(events);
    }

    /// Waits in the body of the test.
    pub(crate) async fn sleep(self: &Arc<Self>, millis: u64) {
        let timer = Timer::new(self.clone(), TEST_HOST);
        timer.arm(Some(self.now() + millis));
        poll_fn(|cx| simulation::Timer::poll_due(&timer, cx)).await;
    }
}

/// A timer that the executor knows of, unlike tokio's. So it is exact.
pub(crate) struct Timer {
    schedule: Arc<Schedule>,
    host: HostId,
    event: Mutex<Option<Key>>,
    waker: Arc<Mutex<Option<Waker>>>,
}

impl Timer {
    pub(crate) fn new(schedule: Arc<Schedule>, host: HostId) -> Self {
        Timer { schedule, host, event: Mutex::default(), waker: Arc::default() }
    }

    fn arm(&self, due: Option<u64>) {
        let mut event = lock(&self.event);
        if event.map(|(at, _)| at) == due {
            return;
        }
        if let Some(key) = event.take() {
            lock(&self.schedule.events).remove(&key);
        }
        if let Some(due) = due {
            let waker = self.waker.clone();
            let key = self.schedule.add(due, Some(self.host), move || wake(&mut lock(&waker)));
            *event = Some(key);
        }
    }
}

impl simulation::Timer for Timer {
    fn set(&self, due: Option<Time>) {
        self.arm(due.map(|due| due.as_nanos().div_ceil(1_000_000)));
    }

    fn poll_due(&self, cx: &Context<'_>) -> Poll<()> {
        let is_due = lock(&self.event).is_some_and(|(at, _)| at <= self.schedule.now());
        if is_due { Poll::Ready(()) } else { pending(&mut lock(&self.waker), cx) }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.arm(None);
    }
}

/// Stores the waker of a task that has to wait.
pub(super) fn pending<T>(waker: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    *waker = Some(cx.waker().clone());
    Poll::Pending
}

pub(super) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
