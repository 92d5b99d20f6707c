//! The work of a run beside its requests. It keeps the run from being idle, and a move or a leave waits for it (K5). It also keeps the
//! run alive through an outage of the store (T5).

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::context::ChildContext;
use super::work_counts::{Counts, Urgency};
use crate::proto::ChildEvent;
use crate::runtime::rpc::Sleep;
use crate::runtime::sync::Watched;

/// Keeps a run from being idle.
pub(crate) struct Awake(ChildContext);

/// Makes a move or a leave wait.
pub(crate) struct Working {
    ctx: ChildContext,
    is_counted: bool,
}

impl ChildContext {
    fn work(&self) -> Option<&Watched<Counts>> {
        self.store_use()?.work().map(|work| &work.0)
    }

    /// Changes the counts, and reports a new workload. It does so under the lock, so that the reports keep their order.
    fn change_counts<T>(&self, change: impl FnOnce(&mut Counts) -> T) -> Option<T> {
        let result = self.work()?.update_quietly(|counts| {
            let before = counts.workload();
            let result = change(counts);
            if counts.workload() != before {
                self.send_event(ChildEvent::Work(counts.workload()));
            }
            result
        });
        Some(result)
    }

    /// Sets whether the run is an actor that only waits for a request. A leave may end such a run without a stop signal.
    pub(crate) fn set_parked(&self, is_parked: bool) {
        if let Some(store) = self.store_use() {
            store.is_parked.store(is_parked, Ordering::Relaxed);
        }
    }

    pub(super) fn is_parked(&self) -> bool {
        self.store_use().is_some_and(|store| store.is_parked.load(Ordering::Relaxed))
    }

    /// Lets this run have work, for which a move or a leave waits up to `period`. Call it once, before the first load.
    pub(crate) fn announce_grace(&self, period: Duration) {
        if let Some(store) = self.store_use() {
            store.allow_work();
        }
        self.send_event(ChildEvent::HasGrace(period));
    }

    /// Keeps the run from being idle until the result is dropped. This takes effect when the run next reads its inbox.
    pub(crate) fn keep_awake(&self) -> Awake {
        self.change_counts(|counts| counts.awake += 1);
        Awake(self.clone())
    }

    /// Returns `None` if the work has to wait for the next run.
    pub(crate) fn begin_work(&self, urgency: Urgency) -> Option<Working> {
        let has_begun = self.change_counts(|counts| {
            let may_begin = counts.admits(urgency) && !self.is_stopping();
            if may_begin {
                counts.begun += 1;
                counts.working += 1;
            }
            may_begin
        })?;
        has_begun.then(|| Working { ctx: self.clone(), is_counted: true })
    }

    /// Whether [`begin_work`](Self::begin_work) would succeed now.
    pub(crate) fn may_begin_work(&self, urgency: Urgency) -> bool {
        !self.is_stopping() && self.work().is_some_and(|work| work.read(|counts| counts.admits(urgency)))
    }

    /// Waits until [`begin_work`](Self::begin_work) is worth trying.
    pub(crate) async fn until_work_may_begin(&self, urgency: Urgency) {
        match self.work() {
            Some(work) => work.wait_for(|counts| counts.admits(urgency) && !self.is_stopping()).await,
            None => std::future::pending().await,
        }
    }

    /// Lets only awaited work begin from now on.
    pub(super) fn hold_work(&self) {
        self.change_counts(|counts| counts.is_held = true);
        if let Some(work) = self.work() {
            // This wakes the work that has a shorter grace period.
            work.update(|_| ());
        }
    }

    /// Begins or cancels the grace period.
    pub(super) fn set_grace(&self, is_in_grace: bool) {
        if let Some(work) = self.work() {
            work.update(|counts| counts.is_in_grace = is_in_grace);
        }
        self.report_if_work_has_ended();
    }

    /// Whether the run is in its grace period, and has nothing left to finish.
    pub(super) fn has_work_ended(&self) -> bool {
        self.work().is_some_and(|work| work.read(|counts| counts.is_in_grace && counts.working == 0))
    }

    fn report_if_work_has_ended(&self) {
        if self.has_work_ended() {
            self.send_event(ChildEvent::WorkEnded);
        }
    }

    /// Sleeps on the node's timers, which need no time driver in the user's runtime.
    pub(crate) fn sleep(&self, duration: Duration) -> Sleep {
        self.dispatcher().timers.sleep(duration)
    }

    /// Sleeps for this long or less, and hardly longer. Repeat it with what is left to meet a time within a fraction of a millisecond.
    pub(crate) async fn sleep_towards(&self, left: Duration) {
        let dispatcher = self.dispatcher();
        dispatcher.timers.sleep_towards(&dispatcher.clock, left).await;
    }
}

impl Drop for Awake {
    fn drop(&mut self) {
        let is_last = self.0.change_counts(|counts| {
            counts.awake -= 1;
            counts.awake == 0
        });
        if is_last == Some(true)
            && let Some(store) = self.0.store_use()
        {
            store.wake_reader();
        }
    }
}

impl Working {
    /// Lets a stop wait for this work only for `period`, which is shorter than the run's grace period.
    pub(crate) async fn limit_to(&mut self, period: Duration) -> ! {
        let ctx = self.ctx.clone();
        let Some(work) = ctx.work() else { std::future::pending::<!>().await };
        loop {
            work.wait_for(Counts::is_winding_down).await;
            let is_cancelled = |counts: &Counts| !counts.is_winding_down();
            tokio::select! {
                biased;
                () = work.wait_for(is_cancelled) => continue,
                () = ctx.sleep(period) => self.set_counted(false),
            }
            work.wait_for(is_cancelled).await;
            self.set_counted(true);
        }
    }

    fn set_counted(&mut self, is_counted: bool) {
        let was_counted = std::mem::replace(&mut self.is_counted, is_counted);
        self.ctx.change_counts(|counts| {
            if is_counted {
                counts.working += 1;
            }
            if was_counted {
                counts.working -= 1;
            }
        });
        self.ctx.report_if_work_has_ended();
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.set_counted(false);
        self.ctx.change_counts(|counts| counts.begun -= 1);
    }
}
