//! Answers the requests about tasks: those of callers that wait for a task to end, and those of operators who retry or cancel tasks.
//!
//! Every actor has to understand them, so they reach no handler. They wait until the stored tasks are listed, because the table can't tell
//! before whether a task exists. Replies wait for the actor's commits, so that no caller learns of an end or a change that a crash then
//! undoes. Without a commit they wait for a check of the run's token, because an outdated copy of the actor may lack the task (H10).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Entry, Spawned, TaskTable};
use crate::actor::execution::effects::{Act, Effects, Release};
use crate::actor::tasks::live_task::{LiveTask, Progress};
use crate::actor::tasks::{Asker, TaskError, worker};
use crate::for_actors::task_rows::{Part, REPORTED_CRASHES_MIN};
use crate::for_actors::{ChangeTasks, GetChangeProgress, TaskChange, Time, WaitForTask, store_only};
use crate::{Received, ReplyTo, Request};

/// A request that the table answers. `Progress` asks how far a change of all tasks has come.
pub(in crate::actor) enum TaskRequest {
    Wait { name: Arc<str>, asker: Option<Asker>, reply: CheckedReply<WaitForTask> },
    Change(ChangeTasks, CheckedReply<ChangeTasks>),
    Progress(GetChangeProgress, ReplyTo<GetChangeProgress>),
}

/// The handle for a reply that must not come from an outdated copy of the actor.
pub(in crate::actor) struct CheckedReply<R> {
    to: ReplyTo<R>,
    acknowledges_until: Option<Time>,
}

impl<R: Request> CheckedReply<R> {
    /// Sends the reply when these effects are committed, or else when the run's token is checked.
    pub(super) fn send_after(self, effects: &mut Effects, reply: R::Reply) {
        let send: Act = Box::new(move |_, release| match release {
            Release::Unconfirmed => self.to.withhold(),
            Release::Confirmed | Release::Undone(_) => self.to.send(reply),
        });
        effects.reply(self.acknowledges_until, send);
    }
}

impl TaskRequest {
    /// Takes the request if it is one of these. `acknowledges_until` is that of [`Effects::reply`].
    pub(in crate::actor) fn read(received: &mut Received, acknowledges_until: Option<Time>) -> Option<Self> {
        store_only!();
        if let Some((WaitForTask { name }, to)) = received.read() {
            let reply = CheckedReply { to, acknowledges_until };
            return Some(TaskRequest::Wait { name, asker: Asker::of(received), reply });
        }
        if let Some((request, reply)) = received.read() {
            return Some(TaskRequest::Progress(request, reply));
        }
        let (changes, to) = received.read()?;
        Some(TaskRequest::Change(changes, CheckedReply { to, acknowledges_until }))
    }

    fn names_any_of(&self, entries: &BTreeMap<Arc<str>, Entry>) -> bool {
        match self {
            TaskRequest::Wait { name, .. } | TaskRequest::Change(ChangeTasks { name: Some(name), .. }, _) => {
                entries.contains_key(name)
            }
            TaskRequest::Change(..) | TaskRequest::Progress(..) => false,
        }
    }

    /// Answers for an actor without tasks, when these effects are committed.
    pub(super) fn answer_without_tasks(self, effects: &mut Effects) {
        match self {
            TaskRequest::Wait { reply, .. } => reply.send_after(effects, ()),
            TaskRequest::Change(_, reply) => reply.send_after(effects, 0),
            TaskRequest::Progress(_, reply) => effects.on_commit(Box::new(|_, _| reply.send(None))),
        }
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

    /// Answers the callers that wait for the task with this name, when these effects are committed.
    pub(super) fn answer(&mut self, name: &str, effects: &mut Effects) {
        for reply in self.0.remove(name).unwrap_or_default() {
            effects.on_commit(Box::new(|_, _| reply.send(())));
        }
    }

    pub(super) fn answer_all(&mut self, effects: &mut Effects) {
        for name in Vec::from_iter(self.0.keys().cloned()) {
            self.answer(&name, effects);
        }
    }
}

impl TaskTable {
    /// Handles a request, and returns its effects. The caller must queue those before any handler's.
    pub(in crate::actor) fn handle(&mut self, request: TaskRequest) -> Vec<Effects> {
        match request {
            TaskRequest::Progress(GetChangeProgress { number }, reply) => {
                reply.send(self.sweeps.as_ref().and_then(|sweeps| sweeps.progress_of(number)));
                Vec::new()
            }
            // A change of all tasks is noted at once, so that it does not cover tasks that are started during the listing.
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
                // The end of the task is a commit, so this reply needs no check.
                self.waiters.add(name, reply.to);
                Vec::new()
            }
            request if self.distant.is_some() && !request.names_any_of(&self.entries) => {
                self.list_distant(Some(request))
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
                reply.send_after(&mut effects, count);
                // The change may have put another task in front, which may still be held in the store.
                let mut to_commit = self.release_first_tasks();
                to_commit.push(effects);
                to_commit
            }
        }
    }

    fn task_named(&self, name: &str) -> Option<Arc<LiveTask>> {
        self.entries.get(name)?.task.clone()
    }

    /// Records that an attempt waits for this task. A task has room for one asker, and keeps one for which a move or a leave is waiting. It
    /// would otherwise lose its right to begin during a grace period as soon as another attempt waits for it too.
    fn set_asker(&mut self, name: &str, asker: Asker) {
        let Some(task) = self.task_named(name) else { return };
        if task.is_awaited() {
            return;
        }
        let was_queued = self.dequeue(&task);
        // The queue indexes its tasks by their asker, so that may only change outside the queue.
        task.progress().asker = Some(asker.id);
        if was_queued {
            self.enqueue(task);
        }
    }

    /// Retries or cancels a task for an operator. Returns `None` if that changes nothing. `is_named` says whether the operator has named
    /// this task, and not asked for all.
    pub(super) fn change(&mut self, name: &Arc<str>, change: TaskChange, is_named: bool) -> Option<Effects> {
        match change {
            TaskChange::Retry => self.retry(name, is_named),
            TaskChange::Cancel => self.cancel(name),
        }
    }

    /// Makes a task due that waits for the end of its backoff, or with `ends_start_time` also one that waits for its start time.
    fn retry(&mut self, name: &str, ends_start_time: bool) -> Option<Effects> {
        let task = self.task_named(name)?;
        let head = task.progress().head.clone();
        let is_waiting = head.wait_at(self.shared.now()).is_some() && (head.attempts > 0 || ends_start_time);
        if !is_waiting {
            return None;
        }
        let was_queued = self.dequeue(&task);
        // A task outside the queue has a worker, or can't run on this node, so it does not wait for its time.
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

    /// Drops the attempt of a task, and has `finish` called with an error. A task whose `finish` can't be called is removed without it.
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
        // Another call of `finish` would fail too. Cancelling is the operator's way to get rid of such a task.
        if is_finish_broken {
            return self.discard(name);
        }
        // The work is done, and `finish` is about to get its real result.
        if has_outcome {
            return None;
        }

        // Another `LiveTask` with the same id takes the entry, so that the table ignores the notes that the aborted worker has already
        // sent.
        replacement.head.unhandled = None;
        replacement.close();
        replacement.head.not_before = 0;
        // `finish` follows at once, so this commit also marks it as under way, in case it ends the process (K4).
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
