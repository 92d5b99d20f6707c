//! The timers of calls. They run on their own thread, which starts with the first call and ends with the node or client, or
//! with its last timer if that is later. tokio panics when a timer is polled after the end of its runtime.
//!
//! The caller's runtime can't run them: there may be none, it may have no time driver, or a test may have paused its clock while the other
//! nodes and the protocol loop run in real time. Only a simulated process uses the caller's runtime, which keeps virtual time.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, OnceLock, mpsc};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::sync::oneshot;
use tokio::time::error::Elapsed;

use crate::runtime::system::clock::Clock;
use crate::runtime::system::threads;

/// How late tokio's timers are on an idle machine. They round both the deadline and their wait up to a millisecond.
const ROUNDING_MAX: Duration = Duration::from_millis(2);

/// Creates timers that run in real time.
#[derive(Debug)]
pub(in crate::runtime) struct Timers {
    thread: OnceLock<Option<Arc<TimerThread>>>,
    /// Used if the thread can't be spawned.
    fallback: Handle,
}

#[derive(Debug)]
struct TimerThread {
    runtime: Handle,
    /// Ends the thread when it is dropped.
    _stop: oneshot::Sender<()>,
}

// Users may pass a `Node` or a `Supervisor` to `catch_unwind`, and both contain this type. The sender is only ever dropped, so a panic
// can't leave the sender in a broken state.
impl UnwindSafe for TimerThread {}
impl RefUnwindSafe for TimerThread {}

/// A timer that keeps its runtime alive, so it may outlive the node.
#[derive(Debug)]
#[must_use]
pub(crate) struct Sleep {
    timer: Pin<Box<tokio::time::Sleep>>,
    _thread: Option<Arc<TimerThread>>,
}

impl Sleep {
    pub(crate) fn postpone(&mut self, by: Duration) {
        let later = self.timer.deadline() + by;
        self.timer.as_mut().reset(later);
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.timer.as_mut().poll(cx)
    }
}

impl Timers {
    pub(in crate::runtime) fn new(fallback: Handle) -> Self {
        Timers { thread: OnceLock::new(), fallback }
    }

    pub(in crate::runtime) fn sleep(&self, duration: Duration) -> Sleep {
        let _entered = self.enter();
        let timer = Box::pin(tokio::time::sleep(duration));
        Sleep { timer, _thread: self.thread.get().cloned().flatten() }
    }

    /// Sleeps for this long or less, without the lateness of tokio's timers. Only the end of the wait occupies a thread.
    pub(in crate::runtime) async fn sleep_towards(&self, clock: &Clock, left: Duration) {
        if matches!(clock, Clock::Simulated(..))
            && let Ok(mut timer) = clock.timer()
        {
            timer.set(Some(clock.now() + left));
            timer.rung().await;
        } else if left > ROUNDING_MAX {
            self.sleep(left - ROUNDING_MAX).await;
        } else {
            #[allow(
                clippy::disallowed_methods,
                reason = "no portable timer is finer, and this thread has nothing else to do"
            )]
            let sleep = self.runtime().spawn_blocking(move || std::thread::sleep(left));
            _ = sleep.await;
        }
    }

    /// Limits the time of a future. The result borrows `self`, and so can't outlive the runtime.
    pub(in crate::runtime) fn timeout<F: Future>(
        &self,
        duration: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> {
        let _entered = self.enter();
        tokio::time::timeout(duration, future)
    }

    fn enter(&self) -> Option<EnterGuard<'_>> {
        self.own_runtime().map(Handle::enter)
    }

    /// Returns the runtime of the timers, which runs no child of a user. A simulated process has none.
    pub(in crate::runtime) fn own_runtime(&self) -> Option<&Handle> {
        threads::are_available().then(|| self.runtime())
    }

    pub(super) fn runtime(&self) -> &Handle {
        match self.thread.get_or_init(start) {
            Some(thread) => &thread.runtime,
            None => &self.fallback,
        }
    }
}

fn start() -> Option<Arc<TimerThread>> {
    let (started, handle) = mpsc::channel();
    let (stop, stopped) = oneshot::channel();
    // Built on the new thread, because a runtime must not be dropped in asynchronous code.
    let run = move || {
        let Ok(runtime) = Builder::new_current_thread().enable_time().build() else { return };
        if started.send(runtime.handle().clone()).is_ok() {
            let _ = runtime.block_on(stopped);
        }
    };
    threads::spawn("haulout-timers".into(), Box::new(run)).ok()?;
    let runtime = handle.recv().ok()?;
    Some(Arc::new(TimerThread { runtime, _stop: stop }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the timers do not cost `Node` and `Supervisor` their unwind safety. Method: the compiler checks the bounds. The handles
    /// themselves can't be checked here, because the tests use tokio's feature `parking_lot`, whose locks are not unwind safe.
    #[test]
    fn timers_are_unwind_safe() {
        fn require_unwind_safety<T: UnwindSafe + RefUnwindSafe>() {}
        require_unwind_safety::<Timers>();
    }
}
