//! Batches the operations that wake tasks on the user's runtime: starts, stop signals and replies.
//!
//! Waking a task from another thread may cost a system call and two context switches. So the loop wakes one task, which wakes the others
//! from inside the runtime. The loop does not depend on that task: after a short time it runs the remaining actions itself.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::proto::Time;
use crate::runtime::sync::{erased, lock};

/// The number of actions in each turn of the loop that run immediately, so that a single start and its reply are not delayed.
const AT_ONCE_MAX: usize = 2;
/// Longer than a busy runtime takes to poll a new task.
const FALLBACK_AFTER: Duration = Duration::from_millis(10);

type Action = Box<dyn FnOnce(&Handle) + Send>;

fn run_all(offered: &Mutex<Vec<Action>>, user: &Handle) {
    let actions = std::mem::take(&mut *lock(offered));
    for action in actions {
        action(user);
    }
}

/// Collects actions into batches. Dropping it runs all remaining actions.
pub(crate) struct WakeBatches {
    user: Handle,
    done_at_once: usize,
    gathered: Vec<Action>,
    /// Actions that the task or the loop runs, whichever comes first. The lock is never held while an action runs.
    offered: Arc<Mutex<Vec<Action>>>,
    /// When the loop runs the actions that the task has not taken.
    due: Option<Time>,
}

impl WakeBatches {
    pub(crate) fn new(user: Handle) -> Self {
        WakeBatches { user, done_at_once: 0, gathered: Vec::new(), offered: Arc::default(), due: None }
    }

    /// Runs an action now, or soon after [`end_turn`](Self::end_turn).
    pub(crate) fn add(&mut self, action: impl FnOnce(&Handle) + Send + 'static) {
        if self.done_at_once < AT_ONCE_MAX {
            self.done_at_once += 1;
            action(&self.user);
        } else {
            self.add_after_turn(action);
        }
    }

    /// Runs an action soon after [`end_turn`](Self::end_turn).
    pub(crate) fn add_after_turn(&mut self, action: impl FnOnce(&Handle) + Send + 'static) {
        self.gathered.push(Box::new(action));
    }

    /// Submits the actions of this turn as a batch.
    pub(crate) fn end_turn(&mut self, now: Time) {
        self.done_at_once = 0;
        if self.due.is_some_and(|due| due <= now) {
            self.due = None;
            run_all(&self.offered, &self.user);
        }
        if self.gathered.is_empty() {
            return;
        }
        let mut offered = lock(&self.offered);
        let is_first = offered.is_empty();
        offered.append(&mut self.gathered);
        drop(offered);
        if is_first {
            self.due = Some(now + FALLBACK_AFTER);
            let offered = self.offered.clone();
            let user = self.user.clone();
            self.user.spawn(erased(async move { run_all(&offered, &user) }));
        }
    }

    /// Returns when [`end_turn`](Self::end_turn) must be called even if nothing else happens.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.due
    }

    /// Runs all remaining actions.
    pub(crate) fn finish(&mut self) {
        lock(&self.offered).append(&mut self.gathered);
        run_all(&self.offered, &self.user);
    }
}

impl Drop for WakeBatches {
    fn drop(&mut self) {
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Goal: each action runs once and in order, whether the user's runtime is running, blocked or gone. Method: a runtime that runs only when
    /// the test drives it.
    #[test]
    fn actions_are_done_whatever_the_runtime_does() {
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
