//! The timeout of one attempt.
//!
//! An attempt that saves a checkpoint waits for the store, and must not time out only because that is slow or down. So the timer is
//! extended by the time that such a commit takes beyond a second. With `reset_on_checkpoint`, a new checkpoint also restarts it. The
//! commits only record this in [`Checkpoints`], and [`poll_timeout`] applies it to the timer.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use super::live_task::LiveTask;
use crate::for_actors::Sleep;

/// This much of each commit counts towards the timeout. If none did, an attempt that only saves checkpoints would never time out.
const COUNTED_MAX: Duration = Duration::from_secs(1);

/// What the checkpoints of the running attempt mean for its timeout.
#[derive(Default)]
pub(super) struct Checkpoints {
    /// How many are being committed, and since when any has been, by the store's clock.
    open: usize,
    open_since: u64,
    /// The time that does not count, and by which the timer has not been extended yet.
    stalled: Duration,
    /// Whether the timer has to be restarted.
    restarts: bool,
}

impl Checkpoints {
    /// Returns for how long the open commits have waited beyond the time that counts.
    fn stall(&self, now: u64) -> Duration {
        let waited = if self.open > 0 { now.saturating_sub(self.open_since) } else { 0 };
        Duration::from_micros(waited).saturating_sub(COUNTED_MAX)
    }
}

/// The commit of a checkpoint, until it is done or the attempt stops waiting for it.
pub(super) struct Saving<'a> {
    task: &'a LiveTask,
    restarts: bool,
}

impl<'a> Saving<'a> {
    /// With `restarts`, the timeout restarts now and again at the end, so the commit takes nothing from either step of the work.
    pub(super) fn begin(task: &'a LiveTask, restarts: bool) -> Self {
        let checkpoints = &mut task.progress().checkpoints;
        if checkpoints.open == 0 {
            checkpoints.open_since = task.shared.now();
        }
        checkpoints.open += 1;
        checkpoints.restarts |= restarts;
        Saving { task, restarts }
    }
}

impl Drop for Saving<'_> {
    fn drop(&mut self) {
        let now = self.task.shared.now();
        let checkpoints = &mut self.task.progress().checkpoints;
        checkpoints.stalled += checkpoints.stall(now);
        // The stall so far is accounted for. Other open commits must not count it again.
        checkpoints.open_since = now;
        checkpoints.open -= 1;
        checkpoints.restarts |= self.restarts;
    }
}

/// Polls the timer of an attempt. Call it after polling the attempt.
///
/// During a stall it registers no waker. The end of the commit wakes the attempt, and the timer is then polled again.
pub(super) fn poll_timeout(task: &LiveTask, mut timer: Pin<&mut Sleep>, cx: &mut Context<'_>) -> Poll<()> {
    let mut progress = task.progress();
    let checkpoints = &mut progress.checkpoints;
    let stalled = std::mem::take(&mut checkpoints.stalled);
    let restarts = std::mem::take(&mut checkpoints.restarts);
    let is_stalled = checkpoints.open > 0 && !checkpoints.stall(task.shared.now()).is_zero();
    drop(progress);

    if restarts {
        timer.set(task.shared.child.sleep(task.task_type.options.timeout));
    } else if !stalled.is_zero() {
        timer.postpone(stalled);
    }
    if is_stalled {
        return Poll::Pending;
    }
    // An attempt that is always ready uses up the cooperative budget of its tokio task, and a timer without budget never fires.
    pin!(tokio::task::unconstrained(timer)).poll(cx)
}
