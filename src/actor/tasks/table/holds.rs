//! Keeps the store's record of when an actor has to run for its tasks, at a cost that does not grow with a change of the limits (K14).
//!
//! Scans start an actor whenever one of its heads is due. So while a limit holds the tasks back, an idle actor has to *hold* all their
//! heads: it defers them for up to a day. Those holds are left as they are when the limit ends. Only the first task of a queue is kept
//! up to date, because one head is enough to have the actor started, and the next task is released when it becomes the first.

use std::sync::Arc;

use super::TaskTable;
use crate::actor::effects::Effects;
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
        // New holds end with those that the store has already. Otherwise each would start the actor once a day.
        let stored = queue.tasks().skip(1).filter_map(|task| task.progress().stored_hold);
        let latest = stored.map(|hold| hold.until).filter(|until| *until > now).max();
        let longest = now + micros(HOLD_MAX);
        let common = Hold { reason: limit.reason, until: latest.unwrap_or(longest).min(longest) };
        Some(HoldPlan { limit, common, first, now })
    }

    /// Returns the hold that a task of the queue needs, unless the store has one that serves.
    pub(super) fn missing_hold(&self, task: &Arc<LiveTask>) -> Option<Hold> {
        let progress = task.progress();
        let earliest = Hold { until: self.limit.until.min(self.common.until), ..self.limit };
        if progress.head.not_before >= earliest.until {
            return None;
        }
        let stored = progress.stored_hold.filter(|hold| hold.until > self.now);
        if !Arc::ptr_eq(task, &self.first) {
            return stored.is_none().then_some(self.common);
        }
        // The first says when the limit ends, and tells operators which it is.
        let ends_soon = self.limit.until <= self.now + micros(HOLD_MAX);
        let wanted = if ends_soon { self.limit } else { self.common };
        let serves = stored.is_some_and(|hold| hold.reason == wanted.reason && (hold == wanted || !ends_soon));
        (!serves).then_some(wanted)
    }
}

impl TaskTable {
    /// Returns the rows that release each queue's first task from a hold that outlasts its limit. They must be committed no later than the
    /// change that has made them necessary. Otherwise a crash would leave an actor whose heads are all held.
    pub(super) fn release_first_tasks(&mut self) -> Vec<Effects> {
        let mut to_commit = Vec::new();
        if self.listing.is_some() {
            return to_commit;
        }
        for queue in &self.schedule.queues {
            let Some(first) = queue.first() else { continue };
            let Some(stored) = first.progress().stored_hold else { continue };
            let now = self.shared.now();
            let limit = queue.hold(now);
            let not_before = first.progress().head.not_before;
            if stored.until <= limit.map_or(now, |limit| limit.until).max(not_before) {
                continue;
            }
            // Nodes may have looked ahead past a near time already.
            let hold = limit.filter(|limit| limit.until > not_before.max(now + micros(2 * LOOKAHEAD)));
            let mut effects = Effects::default();
            effects.put_task_row(first.held_head_row(hold, Vec::new()));
            to_commit.push(effects);
        }
        to_commit
    }
}
