//! What a run that stops leaves of its tasks: in the store for the next run, and with its node for the start of that.

use super::{Entry, TaskTable};
use crate::StopReason;
use crate::actor::effects::Effects;
use crate::actor::tasks::job::Job;
use crate::actor::tasks::queue::Pause;
use crate::for_actors::{LOOKAHEAD, Start, micros};

impl TaskTable {
    /// Drops all work. Returns what keeps the outcomes (K3), and tells the next run that this was no crash (K4).
    pub(in crate::actor) fn stop(mut self) -> Vec<Effects> {
        let reason = self.owner.child.stop_reason();
        let is_idle = reason == Some(StopReason::Idle);
        self.leave_start(is_idle);
        let continues = matches!(
            reason,
            Some(StopReason::Moved { .. } | StopReason::Leaving { .. } | StopReason::Restart | StopReason::Updated)
        );
        // After any other stop, the store would refuse the commit, or is about to delete the actor.
        if !is_idle && !continues {
            return Vec::new();
        }

        let mut to_commit = Vec::new();
        for Entry { job, worker, .. } in std::mem::take(&mut self.entries).into_values() {
            drop(worker);
            let Some(job) = job else { continue };
            job.monitor.stop();
            let mut is_head_changed = job.progress().close();
            if is_idle {
                job.monitor.outlast_run();
                is_head_changed |= self.hold_for_rate(&job);
            }

            let mut effects = Effects::default();
            if let Some(row) = job.outcome_row() {
                effects.put_task_row(row);
            }
            if is_head_changed {
                effects.put_task_row(job.head_row());
            }
            if effects.need_commit() {
                to_commit.push(effects);
            }
        }
        if is_idle {
            self.schedule.leave_tickets();
        }
        to_commit
    }

    /// Defers a job whose actor waits for its rate, so that no scan starts the actor before. Returns whether the store lacks that.
    fn hold_for_rate(&mut self, job: &Job) -> bool {
        let Pause::Rate(until) = self.schedule.queue(&job.task_type).pause else { return false };
        let progress = &mut *job.progress();
        if progress.head.not_before >= until || progress.is_unreadable {
            return false;
        }
        progress.head.held_until = until;
        progress.stored_hold != until
    }

    /// Has the node start the actor for its next task, if that is so near that the nodes may have looked past its time already (K10).
    fn leave_start(&mut self, is_idle: bool) {
        let now = self.owner.now();
        let mut next = u64::MAX;
        for Entry { job, worker, .. } in self.entries.values() {
            let Some(job) = job.as_ref().filter(|job| !job.progress().is_unreadable) else { continue };
            let not_before = job.progress().head.not_before;
            let time = match self.schedule.queue(&job.task_type).pause {
                // The ticket starts the actor.
                Pause::NodeLimit if is_idle && worker.is_none() => continue,
                Pause::Rate(until) if is_idle && worker.is_none() => not_before.max(until),
                _ => not_before,
            };
            // A task can become due just as its actor is stopped as idle. After any other stop, the next run or a scan finds those.
            if is_idle || time > now {
                next = next.min(time);
            }
        }

        if next <= now + micros(2 * LOOKAHEAD) {
            let start = Start { at: next, is_for_owner: false, misses: 0 };
            self.kind.timetable.add_start(self.owner.child.id().clone(), start);
        }
    }
}
