//! Detects that the children's runtime has stopped polling tasks, whether a child or any other code is blocking it.
//!
//! Nothing can be seen from outside a runtime that is idle, so the protocol loop gives it a trivial task, the *probe*, at every check. How
//! long a probe waits says little, because a busy runtime may poll many other tasks first. So the runtime counts as stalled only while no
//! probe has run, no child has been polled, and no task has been taken from its global queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::proto::Time;
use crate::runtime::sync::erased;

/// The minimum interval between two checks. They need no timer: an idle loop wakes about once a second, and this is a little less.
const CHECK_INTERVAL: Duration = Duration::from_millis(900);

/// The most probes that wait. Several are needed, because in a global queue that keeps growing, they are the only sign of progress.
const PROBES_WAITING_MAX: u64 = 1_024;

/// Stands for a runtime that is not stalled.
const NEVER: u64 = u64::MAX;

/// The result of the checks, which any thread can read without a lock.
#[derive(Debug)]
pub(crate) struct Stall {
    /// When the runtime stalled, in nanoseconds, or [`NEVER`].
    since: AtomicU64,
    probes_run: AtomicU64,
    /// The value of `probes_run` at the last check.
    probes_seen: AtomicU64,
}

impl Stall {
    /// Returns a lower bound of the time for which the runtime has polled no task. It is zero until a check has found that.
    pub(crate) fn duration(&self, now: Time) -> Duration {
        // A liveness probe that is answered on this runtime must not report a stall that has ended since the last check.
        if self.probes_run.load(Ordering::SeqCst) != self.probes_seen.load(Ordering::SeqCst) {
            return Duration::ZERO;
        }
        now.since(Time::from_nanos(self.since.load(Ordering::SeqCst)))
    }
}

/// The protocol loop's checks of the children's runtime.
#[derive(Debug)]
pub(crate) struct StallDetector {
    runtime: Handle,
    stall: Arc<Stall>,
    probes_sent: u64,
    last: Option<Check>,
}

/// What a check has seen.
#[derive(Clone, Copy, Debug)]
struct Check {
    at: Time,
    probes_run: u64,
    child_turns: u64,
    /// The length of the global queue, with the probe of this check.
    queued: usize,
}

impl StallDetector {
    pub(crate) fn new(runtime: Handle) -> Self {
        let stall = Stall { since: NEVER.into(), probes_run: 0.into(), probes_seen: 0.into() };
        StallDetector { runtime, stall: Arc::new(stall), probes_sent: 0, last: None }
    }

    pub(crate) fn stall(&self) -> &Arc<Stall> {
        &self.stall
    }

    /// Checks the runtime, if that is due. `child_turns` is a number that changes whenever the poll of a child begins or ends.
    pub(crate) fn check(&mut self, now: Time, child_turns: u64) {
        if self.last.is_some_and(|last| now.since(last.at) < CHECK_INTERVAL) {
            return;
        }
        let metrics = self.runtime.metrics();
        let probes_run = self.stall.probes_run.load(Ordering::SeqCst);
        let queued = metrics.global_queue_depth();
        let has_polled_nothing =
            |last: &Check| probes_run == last.probes_run && child_turns == last.child_turns && queued >= last.queued;
        if let Some(last) = self.last.filter(has_polled_nothing) {
            // An earlier check may have found the same stall.
            self.stall.since.fetch_min(last.at.as_nanos(), Ordering::SeqCst);
        } else {
            self.stall.since.store(NEVER, Ordering::SeqCst);
        }
        self.stall.probes_seen.store(probes_run, Ordering::SeqCst);

        if self.probes_sent - probes_run < PROBES_WAITING_MAX {
            self.send_probe();
        }
        self.last = Some(Check { at: now, probes_run, child_turns, queued: metrics.global_queue_depth() });
    }

    /// Returns a lower bound of the time for which the oldest probe has waited, whether the runtime is blocked or only busy.
    pub(crate) fn probe_wait(&self) -> Duration {
        let waiting = self.probes_sent - self.stall.probes_run.load(Ordering::SeqCst);
        CHECK_INTERVAL * waiting.saturating_sub(1) as u32
    }

    fn send_probe(&mut self) {
        self.probes_sent += 1;
        let stall = self.stall.clone();
        self.runtime.spawn(erased(async move {
            stall.probes_run.fetch_add(1, Ordering::SeqCst);
        }));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::runtime::{Builder, Runtime};

    use super::*;
    use crate::proto::testing::at;

    /// Returns a runtime that polls only while the test drives it, and its detector.
    fn undriven() -> (Runtime, StallDetector) {
        let runtime = Builder::new_current_thread().build().unwrap();
        let detector = StallDetector::new(runtime.handle().clone());
        (runtime, detector)
    }

    fn run_queued_tasks(runtime: &Runtime) {
        runtime.block_on(runtime.spawn(async {})).unwrap();
    }

    /// Checks at a whole second, and returns the stall in seconds.
    fn check(detector: &mut StallDetector, second: u64, child_turns: u64) -> u64 {
        detector.check(at(second * 1_000), child_turns);
        detector.stall.duration(at(second * 1_000)).as_secs()
    }

    /// Goal: an idle runtime has no stall. A stall counts from the first probe that has not run, also between checks, and ends as soon as
    /// a probe runs. Method: drive the runtime between some checks, and not between others.
    #[test]
    fn a_stall_lasts_while_no_task_is_polled() {
        let (runtime, mut detector) = undriven();
        for second in 1..5 {
            assert_eq!(check(&mut detector, second, 0), 0);
            run_queued_tasks(&runtime);
        }
        assert_eq!([5, 6, 7].map(|second| check(&mut detector, second, 0)), [0, 1, 2]);
        assert_eq!(detector.stall.duration(at(7_500)), Duration::from_millis(2_500));
        run_queued_tasks(&runtime);
        assert_eq!(detector.stall.duration(at(7_600)), Duration::ZERO);
        assert_eq!([8, 9].map(|second| check(&mut detector, second, 0)), [0, 1]);
    }

    /// Goal: a runtime that polls children is not stalled, however long the probes wait. Method: no probe ever runs.
    #[test]
    fn polls_of_children_are_progress() {
        let (_runtime, mut detector) = undriven();
        for second in 1..20 {
            assert_eq!(check(&mut detector, second, second), 0);
        }
        assert_eq!(check(&mut detector, 20, 19), 1);
    }

    /// Goal: a runtime that works through a long queue of other tasks is not stalled. Method: each task takes a second and then checks,
    /// while all probes wait behind them.
    #[test]
    fn a_shrinking_queue_is_progress() {
        let (runtime, detector) = undriven();
        let detector = Arc::new(Mutex::new(detector));
        let spawn_check = |second| {
            let detector = detector.clone();
            runtime.spawn(async move {
                let check = || check(&mut detector.lock().unwrap(), second, 0);
                // The loop has a thread of its own, so its probes go to the global queue.
                std::thread::scope(|scope| scope.spawn(check).join().unwrap())
            })
        };
        let checks: Vec<_> = (1..20).map(spawn_check).collect();
        for stall in checks {
            assert_eq!(runtime.block_on(stall).unwrap(), 0);
        }
    }

    /// Goal: a runtime that stays blocked does not collect probes without a limit.
    #[test]
    fn waiting_probes_are_bounded() {
        let (runtime, mut detector) = undriven();
        for second in 0..2 * PROBES_WAITING_MAX {
            assert_eq!(check(&mut detector, second, 0), second);
        }
        assert_eq!(runtime.metrics().num_alive_tasks() as u64, PROBES_WAITING_MAX);
    }
}
