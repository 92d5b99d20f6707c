//! Spares most calls a timer of their own. They end within a millisecond, so only those that a periodic sweep finds pending get one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;

use super::dispatcher::{Dispatcher, Progress};
use crate::runtime::sync::{erased, lock};
use crate::runtime::system::threads;

/// Far shorter than the timeout of most calls, and long enough to cost nothing.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

impl Dispatcher {
    /// Makes sure that a sweep follows a request that is queued. Returns `false` in a simulated process, whose callers keep their own time.
    ///
    /// It helps calls with timers of their own too: tokio wakes the thread with a system call for each timer that is due before all others.
    pub(super) fn schedule_sweep(self: &Arc<Self>) -> bool {
        if !threads::are_available() {
            return false;
        }
        let is_scheduled = &self.sweeps.is_scheduled;
        if is_scheduled.load(Ordering::Relaxed) {
            return true;
        }

        let was_scheduled = is_scheduled.swap(true, Ordering::Relaxed);
        if !was_scheduled {
            let dispatcher = Arc::downgrade(self);
            self.timers.runtime().spawn(erased(async move {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                if let Some(dispatcher) = dispatcher.upgrade() {
                    dispatcher.sweep();
                }
            }));
        }
        true
    }

    fn sweep(self: &Arc<Self>) {
        // Before the lock: a call that is queued too late for this sweep then schedules the next.
        self.sweeps.is_scheduled.store(false, Ordering::Relaxed);
        let slow = self.with(|calls, _| {
            let mut slow = Vec::new();
            for caller in calls.sweep(&mut lock(&self.sweeps.swept)) {
                let (sender, receiver) = oneshot::channel();
                let waiting = std::mem::replace(caller, sender);
                slow.push((waiting, receiver));
            }
            slow
        });

        for (caller, receiver) in slow {
            let _ = caller.send(Progress::Slow(receiver));
        }
    }
}
