//! What wakes tasks of the user's runtime, when there is much of it at once: starts, orders to stop, and answers.
//!
//! Each task that is woken from outside may cost a system call and two changes of thread. So one task is woken, which wakes the others
//! from within. The loop does not depend on it: what that task has not taken after a moment, the loop does itself.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::proto::Time;

/// So much of each turn of the loop is done at once: a single start and its answer wait for nothing.
const AT_ONCE_MAX: usize = 2;
/// Longer than a busy runtime takes to get to a new task.
const FALLBACK_AFTER: Duration = Duration::from_millis(10);

type Job = Box<dyn FnOnce(&Handle) + Send>;

/// Jobs for whoever takes them first. The lock is never held while one is done.
#[derive(Default)]
struct Offered(Mutex<Vec<Job>>);

impl Offered {
    fn jobs(&self) -> MutexGuard<'_, Vec<Job>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run_all(&self, user: &Handle) {
        let jobs = std::mem::take(&mut *self.jobs());
        jobs.into_iter().for_each(|job| job(user));
    }
}

/// See the module. Dropped, it does all that is left.
pub(crate) struct WakeBatches {
    user: Handle,
    done_at_once: usize,
    gathered: Vec<Job>,
    offered: Arc<Offered>,
    /// When the loop does what is still offered.
    due: Option<Time>,
}

impl WakeBatches {
    pub(crate) fn new(user: Handle) -> Self {
        WakeBatches { user, done_at_once: 0, gathered: Vec::new(), offered: Arc::default(), due: None }
    }

    /// Does something now, or soon after [`end_turn`](Self::end_turn).
    pub(crate) fn add(&mut self, job: impl FnOnce(&Handle) + Send + 'static) {
        if self.done_at_once < AT_ONCE_MAX {
            self.done_at_once += 1;
            job(&self.user);
        } else {
            self.gathered.push(Box::new(job));
        }
    }

    /// Nothing more is added for now.
    pub(crate) fn end_turn(&mut self, now: Time) {
        self.done_at_once = 0;
        if self.due.take_if(|due| *due <= now).is_some() {
            self.offered.run_all(&self.user);
        }
        if self.gathered.is_empty() {
            return;
        }
        let mut offered = self.offered.jobs();
        let is_first = offered.is_empty();
        offered.append(&mut self.gathered);
        drop(offered);
        if is_first {
            self.due = Some(now + FALLBACK_AFTER);
            let (offered, user) = (self.offered.clone(), self.user.clone());
            self.user.spawn(async move { offered.run_all(&user) });
        }
    }

    /// When a turn has to end, whether anything else happens or not.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.due
    }

    /// Does all that is left.
    pub(crate) fn finish(&mut self) {
        self.offered.jobs().append(&mut self.gathered);
        self.offered.run_all(&self.user);
    }
}

impl Drop for WakeBatches {
    fn drop(&mut self) {
        self.finish();
    }
}

impl fmt::Debug for WakeBatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bursts").field("due", &self.due).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Goal: each job is done once and in order, whether the user's runtime runs, stands still or is gone. Method: a runtime that
    /// runs only when the test lets it.
    #[test]
    fn jobs_are_done_whatever_the_runtime_does() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut wake_batches = WakeBatches::new(runtime.handle().clone());
        let (sender, receiver) = mpsc::channel();
        let done = || receiver.try_iter().collect::<Vec<_>>();
        let add_five = |wake_batches: &mut WakeBatches, now| {
            for (n, sender) in (0..5).map(|n| (n, sender.clone())) {
                wake_batches.add(move |_| sender.send(n).unwrap());
            }
            wake_batches.end_turn(now);
            assert_eq!(done(), [0, 1]);
        };
        add_five(&mut wake_batches, Time::ZERO);
        runtime.block_on(runtime.spawn(async {})).unwrap();
        assert_eq!(done(), [2, 3, 4]);

        add_five(&mut wake_batches, Time::ZERO);
        add_five(&mut wake_batches, Time::ZERO + FALLBACK_AFTER / 2);
        assert_eq!(wake_batches.poll_timeout(), Some(Time::ZERO + FALLBACK_AFTER));
        wake_batches.end_turn(Time::ZERO + FALLBACK_AFTER);
        assert_eq!((done(), wake_batches.poll_timeout()), (vec![2, 3, 4, 2, 3, 4], None));

        drop(runtime);
        add_five(&mut wake_batches, Time::ZERO + FALLBACK_AFTER);
        drop(wake_batches);
        assert_eq!(done(), [2, 3, 4]);
    }
}
