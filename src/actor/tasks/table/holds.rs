//! Keeps scans from starting an idle actor whose tasks can't begin, and still has it started when they can.
//!
//! Nodes scan the store, and start an actor whenever the head of one of its tasks is due. An actor whose tasks are paused, or wait for a
//! rate or an order, would so be started every minute for nothing. So before it becomes idle, it *holds* their heads: it defers them in the
//! store for up to a day.
//!
//! Rewriting all those heads when the limit ends would take as long as the backlog is. But one due head is enough to have the actor
//! started. So only the first task of a queue is kept up to date, and each other one is released when it becomes the first (K14).
//!
//! - **K14** An actor that becomes idle behind a rate, a pause or an order holds its heads. Only the first head of a queue has the exact
//!   time. A commit that ends the limit, or removes that task, also releases the next head, and the others stay held. If a crash leaves
//!   only held heads, as one during the listing or a cancel can, K15 starts the actor.

use std::sync::Arc;

use super::TaskTable;
use crate::actor::execution::effects::Effects;
use crate::actor::tasks::live_task::{Hold, LiveTask};
use crate::actor::tasks::queue::Queue;
use crate::for_actors::task_rows::HOLD_MAX;
use crate::for_actors::{LOOKAHEAD, micros};

/// Which holds the tasks of one queue need, so that its actor can stay idle.
pub(super) struct HoldPlan {
    /// The limit that holds them back.
    limit: Hold,
    /// The hold of all but the first.
    common: Hold,
    first: Arc<LiveTask>,
    now: u64,
}

impl HoldPlan {
    /// Returns `None` if no limit holds any task back.
    pub(super) fn of(queue: &Queue, now: u64) -> Option<HoldPlan> {
        let limit = queue.hold(now)?;
        let first = queue.first()?.clone();
        // New holds end together with those that the store has already. Each different end would start the actor once a day.
        let mut latest = None;
        for task in queue.tasks().skip(1) {
            let Some(stored) = task.progress().stored_hold else { continue };
            if stored.until > now {
                latest = latest.max(Some(stored.until));
            }
        }
        let longest = now + micros(HOLD_MAX);
        let common = Hold { reason: limit.reason, until: latest.unwrap_or(longest).min(longest) };
        Some(HoldPlan { limit, common, first, now })
    }

    /// Returns the hold that has to be stored for a task of the queue, or `None` if its head needs no change.
    pub(super) fn missing_hold(&self, task: &Arc<LiveTask>) -> Option<Hold> {
        let progress = task.progress();
        let earliest = Hold { until: self.limit.until.min(self.common.until), ..self.limit };
        // The task's own start time or backoff defers it for long enough.
        if progress.head.not_before >= earliest.until {
            return None;
        }
        let stored = progress.stored_hold.filter(|hold| hold.until > self.now);
        if !Arc::ptr_eq(task, &self.first) {
            return stored.is_none().then_some(self.common);
        }
        // The first task starts the actor when the limit ends, so its hold has to be exact if that is within a day. Its reason has to be
        // right in any case, because operators see it.
        let ends_soon = self.limit.until <= self.now + micros(HOLD_MAX);
        let wanted = if ends_soon { self.limit } else { self.common };
        let serves = stored.is_some_and(|hold| hold.reason == wanted.reason && (hold == wanted || !ends_soon));
        (!serves).then_some(wanted)
    }
}

impl TaskTable {
    /// Returns the rows that release each queue's first task from a hold that outlasts its limit. They must be committed no later than the
    /// change that has made them necessary. Otherwise a crash would leave an actor whose heads are all held, and no scan would start it.
    pub(super) fn release_first_tasks(&mut self) -> Vec<Effects> {
        let mut to_commit = Vec::new();
        // The first task is not known until all stored ones are listed.
        if self.listing.is_some() {
            return to_commit;
        }
        for queue in &self.schedule.queues {
            let Some(first) = queue.first() else { continue };
            let Some(stored) = first.progress().stored_hold else { continue };
            let now = self.shared.now();
            let limit = queue.hold(now);
            let not_before = first.progress().head.not_before;
            let limit_end = limit.map_or(now, |limit| limit.until);
            if stored.until <= limit_end.max(not_before) {
                continue;
            }
            // The task stays held only if the limit ends much later. Nodes read deferred heads ahead of time, and only once, so they could
            // miss one that is now deferred to a near time.
            let hold = limit.filter(|limit| limit.until > not_before.max(now + micros(2 * LOOKAHEAD)));
            let mut effects = Effects::default();
            effects.put_task_row(first.held_head_row(hold, Vec::new()));
            to_commit.push(effects);
        }
        to_commit
    }
}
