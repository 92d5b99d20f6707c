//! Keeps the usage of an actor's long rates in the store, so that neither a crash nor a move begins a new period (K18).
//!
//! Each type of task with such a rate has one record. The table adds it to the commit that opens an attempt. A worker could not do that,
//! because the records of two workers might reach the table in the wrong order.
//!
//! - **K18** For an actor's rate with a period of a minute or more, the commit that opens an attempt also writes a *record* of the period.
//!   The record counts all attempts that have a turn, as if they began 2.5 s later, and is written again if one of them does not begin. A
//!   listing continues from the record, unless the node or a head knows better, and removes it if it has expired.

use std::sync::Arc;

use super::TaskTable;
use crate::actor::execution::effects::Effects;
use crate::actor::tasks::live_task::LiveTask;
use crate::for_actors::task_rows::{Part, RateRecord, Row};

impl TaskTable {
    /// Adds the record of a task's type to the effects that open its attempt, or that close one which has not begun.
    pub(super) fn add_rate_record(&mut self, task: &LiveTask, effects: &mut Effects) {
        let now = self.shared.now();
        let opens_attempt = task.progress().is_attempt_pending;
        let limits = &self.schedule.queue(&task.task_type).limits;
        if (opens_attempt || limits.is_record_outdated(false))
            && let Some(record) = limits.record(now, false)
        {
            effects.put_task_row(Row::rate(&record));
        }
    }

    /// Returns the effects that take the attempts out of the records which the stop of the run keeps from beginning.
    pub(super) fn last_rate_records(&self) -> Option<Effects> {
        let mut effects = Effects::default();
        for queue in self.schedule.queues.iter().filter(|queue| queue.limits.is_record_outdated(true)) {
            if let Some(record) = queue.limits.record(self.shared.now(), true) {
                effects.put_task_row(Row::rate(&record));
            }
        }
        effects.need_commit().then_some(effects)
    }

    /// Continues the periods in the records that a listing has found, and returns the effects that remove the expired ones.
    ///
    /// Call it after the heads are taken over, because the usage that a planned stop leaves there is more exact.
    pub(super) fn resume_rates(&mut self, records: Vec<(Arc<str>, RateRecord)>) -> Option<Effects> {
        let now = self.shared.now();
        let mut effects = Effects::default();
        for (name, record) in records {
            if record.expires <= now {
                effects.remove_task_row(&name, Part::Progress);
            } else if let Some(task_type) = self.task_type(&record.task_type) {
                self.schedule.queue(&task_type).limits.continue_from_record(&record, now);
            }
        }
        effects.need_commit().then_some(effects)
    }
}
