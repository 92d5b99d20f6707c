//! Answers the requests about tasks, which reach no handler: those of callers that wait for a task, and those of operators.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Spawned, TaskTable};
use crate::actor::effects::Effects;
use crate::actor::tasks::live_task::{LiveTask, Progress};
use crate::actor::tasks::{Asker, TaskError, worker};
use crate::for_actors::task_rows::{Part, REPORTED_CRASHES_MIN};
use crate::for_actors::{ChangeTasks, GetChangeProgress, TaskChange, WaitForTask, store_only};
use crate::{Received, ReplyTo};

/// A request that the table answers.
pub(in crate::actor) enum TaskRequest {
    Wait { name: Arc<str>, asker: Option<Asker>, reply: ReplyTo<WaitForTask> },
    Change(ChangeTasks, ReplyTo<ChangeTasks>),
    Progress(GetChangeProgress, ReplyTo<GetChangeProgress>),
}

impl TaskRequest {
    /// Takes the request if it is one of these.
    pub(in crate::actor) fn read(received: &mut Received) -> Option<Self> {
        store_only!();
        if let Some((WaitForTask { name }, reply)) = received.read() {
            return Some(TaskRequest::Wait { name, asker: Asker::of(received), reply });
        }
        if let Some((request, reply)) = received.read() {
            return Some(TaskRequest::Progress(request, reply));
        }
        let (changes, reply) = received.read()?;
        Some(TaskRequest::Change(changes, reply))
    }

    /// Answers for an actor without tasks, when these effects are committed.
    pub(super) fn answer_without_tasks(self, effects: &mut Effects) {
        effects.after_commit.push(Box::new(|_, _| match self {
            TaskRequest::Wait { reply, .. } => reply.send(()),
            TaskRequest::Change(_, reply) => reply.send(0),
            TaskRequest::Progress(_, reply) => reply.send(None),
        }));
    }
}

/// The callers that wait for the end of a task, by its name.
#[derive(Default)]
pub(super) struct Waiters(BTreeMap<Arc<str>, Vec<ReplyTo<WaitForTask>>>);

impl Waiters {
    fn add(&mut self, name: Arc<str>, reply: ReplyTo<WaitForTask>) {
        let replies = self.0.entry(name).or_default();
        // Callers that have given up are dropped before the list grows, so that polling a long task fills no memory.
        if replies.len() == replies.capacity() {
            replies.retain(|reply| !reply.is_closed());
        }
        replies.push(reply);
    }

    /// Answers those that wait for this name, when these effects are committed.
    pub(super) fn answer(&mut self, name: &str, effects: &mut Effects) {
        for reply in self.0.remove(name).unwrap_or_default() {
            effects.after_commit.push(Box::new(|_, _| reply.send(())));
        }
    }

    pub(super) fn answer_all(&mut self, effects: &mut Effects) {
        for name in Vec::from_iter(self.0.keys().cloned()) {
            self.answer(&name, effects);
        }
    }
}

impl TaskTable {
    /// Returns what has to be committed for a request. That must follow at once, before any handler.
    pub(in crate::actor) fn handle(&mut self, request: TaskRequest) -> Vec<Effects> {
        match request {
            TaskRequest::Progress(GetChangeProgress { number }, reply) => {
                reply.send(self.sweeps.as_ref().and_then(|sweeps| sweeps.progress_of(number)));
                Vec::new()
            }
            TaskRequest::Change(request @ ChangeTasks { name: None, .. }, reply) => self.change_all(&request, reply),
            request if self.listing.is_some() => {
                if let Some(listing) = &mut self.listing {
                    listing.requests.push(request);
                }
                Vec::new()
            }
            TaskRequest::Wait { name, asker, reply } if self.entries.contains_key(&name) => {
                if let Some(asker) = asker {
                    self.set_asker(&name, asker);
                }
                self.waiters.add(name, reply);
                Vec::new()
            }
            request @ TaskRequest::Wait { .. } => {
                // The reply waits for earlier commits, one of which may be the end of this task.
                let mut effects = Effects::default();
                request.answer_without_tasks(&mut effects);
                vec![effects]
            }
            TaskRequest::Change(ChangeTasks { name: Some(name), change, .. }, reply) => {
                let changed = self.change(&name, change, true);
                let count = usize::from(changed.is_some());
                let mut effects = changed.unwrap_or_default();
                effects.after_commit.push(Box::new(move |_, _| reply.send(count)));
                let mut to_commit = self.release_first_tasks();
                to_commit.push(effects);
                to_commit
            }
        }
    }

    fn task_named(&self, name: &str) -> Option<Arc<LiveTask>> {
        self.entries.get(name)?.task.clone()
    }

    /// A pressed asker is kept, so that the waits of other attempts do not hide it.
    fn set_asker(&mut self, name: &str, asker: Asker) {
        let Some(task) = self.task_named(name).filter(|task| !task.is_awaited()) else { return };
        let was_queued = self.dequeue(&task);
        task.progress().asker = Some(asker.id);
        if was_queued {
            self.enqueue(task);
        }
    }

    /// Returns `None` if it does not change the task.
    pub(super) fn change(&mut self, name: &Arc<str>, change: TaskChange, is_named: bool) -> Option<Effects> {
        match change {
            TaskChange::Retry => self.retry(name, is_named),
            TaskChange::Cancel => self.cancel(name),
        }
    }

    fn retry(&mut self, name: &str, ends_start_time: bool) -> Option<Effects> {
        let task = self.task_named(name)?;
        let head = task.progress().head.clone();
        let is_waiting = head.wait_at(self.shared.now()).is_some() && (head.attempts > 0 || ends_start_time);
        if !is_waiting {
            return None;
        }
        let was_queued = self.dequeue(&task);
        if !was_queued {
            return None;
        }

        let now = self.shared.now();
        {
            let head = &mut task.progress().head;
            head.not_before = now;
            head.start_time = head.start_time.min(now);
        }
        let start_delay = task.progress().head.start_delay();
        task.monitor.set_start_delay(start_delay);
        task.show_wait();
        self.enqueue(task.clone());
        self.row_effects(&task, vec![task.head_row()])
    }

    fn cancel(&mut self, name: &Arc<str>) -> Option<Effects> {
        let Some(task) = self.task_named(name) else { return self.discard(name) };
        let progress = task.progress();
        let has_outcome = progress.outcome.is_some();
        let has_finish_crashed = has_outcome && progress.head.crashes >= REPORTED_CRASHES_MIN;
        let is_finish_broken = progress.has_finish_failed || has_finish_crashed;
        let mut replacement = Progress { head: progress.head.clone(), is_committed: true, ..Progress::default() };
        replacement.is_attempt_pending = progress.is_attempt_pending;
        replacement.input = progress.input.clone();
        drop(progress);
        if is_finish_broken {
            return self.discard(name);
        } else if has_outcome {
            return None;
        }

        // A new task takes its place, so the table ignores whatever the dropped attempt still sends.
        replacement.close();
        replacement.head.not_before = 0;
        // `finish` follows at once, so this commit opens it too (K4).
        replacement.head.is_open = true;
        replacement.outcome = Some(Err(TaskError::cancelled()));
        let mut entry = self.remove(name)?;
        let cancelled = self.new_live_task(name, task.task_type.clone(), replacement);
        let awake = self.shared.child.keep_awake();
        entry.task = Some(cancelled.clone());
        entry.worker = Some(Spawned::new(worker::finish_cancelled(cancelled.clone(), awake)));
        entry.is_cancelling = false;
        self.entries.insert(name.clone(), entry);

        let mut rows = vec![cancelled.head_row()];
        if let Some(outcome) = cancelled.outcome_row() {
            rows.push(outcome);
        }
        self.row_effects(&cancelled, rows)
    }

    /// Removes a task without a handler.
    fn discard(&mut self, name: &Arc<str>) -> Option<Effects> {
        self.remove(name)?;
        let mut effects = Effects::default();
        for part in Part::ALL {
            effects.remove_task_row(name, part);
        }
        self.waiters.answer(name, &mut effects);
        self.shared.child.forget_reported_tasks();
        Some(effects)
    }
}
