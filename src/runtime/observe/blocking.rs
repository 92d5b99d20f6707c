//! Detects children that block the thread on which they are polled, without reading a clock in any poll.
//!
//! Each thread increments a counter before and after it polls a child. The protocol loop samples the counters periodically: a thread that
//! is still in the same poll is blocked. A poll thus costs two stores to memory of its own thread, 17 ns including the thread lookup
//! (measured), regardless of the number of children.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::proto::{RunId, Time};
use crate::runtime::sync::lock;

/// A poll that lasts this long is reported. It is far above any normal poll, so a report always points to a real problem.
const BLOCKING_THRESHOLD: Duration = Duration::from_secs(1);

/// The minimum interval between two samples. It needs no timer, because the loop wakes often enough.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The threads on which children of one node are polled.
#[derive(Debug, Default)]
pub(crate) struct Polls {
    /// Threads that the loop has not seen yet.
    new: Mutex<Vec<Weak<Thread>>>,
}

/// The counters of one thread. Only that thread writes them.
#[derive(Debug, Default)]
struct Thread {
    /// Incremented when a poll begins and when it ends, so it is odd during a poll.
    turn: AtomicU64,
    run: AtomicU64,
}

thread_local! {
    static LOCAL: RefCell<Vec<(Weak<Polls>, Arc<Thread>)>> = const { RefCell::new(Vec::new()) };
}

/// A guard that marks a poll in progress.
struct Poll {
    thread: Arc<Thread>,
    /// The run whose poll encloses this one: a child may poll other children.
    outer: Option<u64>,
}

impl Polls {
    /// Polls a run on this thread.
    pub(crate) fn during<T>(self: &Arc<Self>, run: RunId, poll: impl FnOnce() -> T) -> T {
        let _poll = self.begin(run);
        poll()
    }

    /// Returns the run that this thread is polling.
    pub(crate) fn current(self: &Arc<Self>) -> Option<RunId> {
        let find = |local: &RefCell<Vec<(Weak<Polls>, Arc<Thread>)>>| {
            let local = local.try_borrow().ok()?;
            let (_, thread) = local.iter().find(|(polls, _)| polls.as_ptr() == Arc::as_ptr(self))?;
            let is_polling = thread.turn.load(Ordering::Relaxed) % 2 == 1;
            is_polling.then(|| RunId(thread.run.load(Ordering::Relaxed)))
        };
        LOCAL.try_with(find).ok()?
    }

    /// Returns `None` while this thread exits.
    fn begin(self: &Arc<Self>, run: RunId) -> Option<Poll> {
        let thread = LOCAL.try_with(|local| self.thread(&mut local.borrow_mut())).ok()?;
        let turn = thread.turn.load(Ordering::Relaxed);
        let outer = (turn % 2 == 1).then(|| thread.run.load(Ordering::Relaxed));
        thread.run.store(run.0, Ordering::Relaxed);
        let step = if outer.is_some() { 2 } else { 1 };
        thread.turn.store(turn + step, Ordering::Release);
        Some(Poll { thread, outer })
    }

    fn thread(self: &Arc<Self>, local: &mut Vec<(Weak<Polls>, Arc<Thread>)>) -> Arc<Thread> {
        if let Some((_, thread)) = local.iter().find(|(polls, _)| polls.as_ptr() == Arc::as_ptr(self)) {
            return thread.clone();
        }
        local.retain(|(polls, _)| polls.strong_count() > 0);
        let thread = Arc::<Thread>::default();
        local.push((Arc::downgrade(self), thread.clone()));
        lock(&self.new).push(Arc::downgrade(&thread));
        thread
    }
}

impl Drop for Poll {
    fn drop(&mut self) {
        let turn = self.thread.turn.load(Ordering::Relaxed);
        if let Some(outer) = self.outer {
            self.thread.run.store(outer, Ordering::Relaxed);
        }
        let step = if self.outer.is_some() { 2 } else { 1 };
        self.thread.turn.store(turn + step, Ordering::Release);
    }
}

/// The protocol loop's view of the polling threads.
#[derive(Debug, Default)]
pub(crate) struct Threads {
    polls: Arc<Polls>,
    seen: Vec<Seen>,
    last_check: Time,
}

#[derive(Debug)]
struct Seen {
    thread: Weak<Thread>,
    turn: u64,
    /// When this value of `turn` was first seen.
    since: Time,
    /// The duration in the last report.
    reported: Duration,
}

impl Threads {
    pub(crate) fn new(polls: Arc<Polls>) -> Self {
        Threads { polls, ..Threads::default() }
    }

    /// Restarts all measurements after the process was paused, which is not the fault of any child.
    pub(crate) fn discount_pause(&mut self, now: Time) {
        for seen in &mut self.seen {
            seen.since = now;
        }
    }

    /// Returns a number that differs from that of the previous check if the poll of a child has begun or ended in between.
    pub(crate) fn turns(&self) -> u64 {
        self.seen.iter().map(|seen| seen.turn).fold(0, u64::wrapping_add)
    }

    /// Returns how long the longest poll that has been reported and still goes on had lasted at the last check.
    pub(crate) fn longest_block(&self) -> Duration {
        let reported = self.seen.iter().filter(|seen| !seen.reported.is_zero());
        reported.map(|seen| self.last_check.since(seen.since)).max().unwrap_or_default()
    }

    /// Returns the runs that block a thread, with a lower bound of the duration. A run is reported again each time the duration doubles.
    pub(crate) fn check(&mut self, now: Time) -> Vec<(RunId, Duration)> {
        if now.since(self.last_check) < CHECK_INTERVAL {
            return Vec::new();
        }
        self.last_check = now;
        let new = std::mem::take(&mut *lock(&self.polls.new));
        let seen = |thread| Seen { thread, turn: 0, since: now, reported: Duration::ZERO };
        self.seen.extend(new.into_iter().map(seen));

        let mut blocking = Vec::new();
        self.seen.retain_mut(|seen| {
            let Some(thread) = seen.thread.upgrade() else { return false };
            let turn = thread.turn.load(Ordering::Acquire);
            let run = thread.run.load(Ordering::Relaxed);
            if turn != seen.turn || thread.turn.load(Ordering::Acquire) != turn {
                *seen = Seen { thread: seen.thread.clone(), turn, since: now, reported: Duration::ZERO };
            }
            let lasted = now.since(seen.since);
            if turn % 2 == 1 && lasted >= BLOCKING_THRESHOLD.max(seen.reported * 2) {
                seen.reported = lasted;
                blocking.push((RunId(run), lasted));
            }
            true
        });
        blocking
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::at;

    fn seconds(blocking: Vec<(RunId, Duration)>) -> Vec<(u64, f64)> {
        blocking.into_iter().map(|(run, lasted)| (run.0, lasted.as_secs_f64())).collect()
    }

    /// Goal: a long poll is reported after a second and again when its duration doubles; short polls never are. Method: sample at chosen
    /// times, during and between polls on this thread.
    #[test]
    fn a_long_poll_is_reported_and_short_ones_are_not() {
        let mut threads = Threads::default();
        let polls = threads.polls.clone();
        for turn in 1..20 {
            polls.during(RunId(7), || assert_eq!(threads.check(at(turn * 500)), []));
        }
        polls.during(RunId(8), || {
            assert_eq!(threads.check(at(10_000)), []);
            assert_eq!(threads.check(at(10_900)), []);
            assert_eq!(seconds(threads.check(at(11_100))), [(8, 1.1)]);
            assert_eq!(threads.check(at(12_000)), [], "not again before it has doubled");
            assert_eq!(seconds(threads.check(at(12_300))), [(8, 2.3)]);
            assert_eq!(threads.check(at(13_000)), []);
            assert_eq!(threads.longest_block(), Duration::from_secs(3));
        });
        assert_eq!(threads.check(at(60_000)), [], "it is over");
        assert_eq!(threads.longest_block(), Duration::ZERO);
    }

    /// Goal: when a nested poll ends, blocking is attributed to the outer child again. Method: one poll inside another.
    #[test]
    fn blocking_after_a_nested_poll_counts_for_the_outer_run() {
        let mut threads = Threads::default();
        let polls = threads.polls.clone();
        polls.during(RunId(1), || {
            polls.during(RunId(2), || assert_eq!(threads.check(at(1_000)), []));
            assert_eq!(threads.check(at(2_000)), []);
            assert_eq!(seconds(threads.check(at(3_000))), [(1, 1.0)]);
        });
    }

    /// Goal: a process pause does not count as blocking, and threads that have exited are forgotten. Method: discount a pause during a
    /// poll; poll on a thread that exits.
    #[test]
    fn pauses_are_discounted_and_exited_threads_are_forgotten() {
        let mut threads = Threads::default();
        let polls = threads.polls.clone();
        polls.during(RunId(1), || {
            threads.check(at(1_000));
            threads.discount_pause(at(9_000));
            assert_eq!(threads.check(at(9_500)), []);
            assert_eq!(seconds(threads.check(at(10_000))), [(1, 1.0)]);
        });
        std::thread::scope(|scope| {
            // Joined explicitly, because a scope waits for the closure and not for the thread to exit.
            scope.spawn(|| polls.during(RunId(2), || {})).join().expect("it ends");
        });
        threads.check(at(20_000));
        threads.check(at(21_000));
        assert_eq!(threads.seen.len(), 1);
    }
}
