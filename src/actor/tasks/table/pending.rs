//! The calls that workers need the actor's state for: `prepare_attempt`, `attempt_failed` and `finish`.
//!
//! A running handler has the state to itself. So a worker's request waits here until the actor's loop takes it between two handlers, and is
//! dropped if a handler has ended its task meanwhile.
//!
//! Some preparations must not wait for a slow handler. They only read the state, so they get a copy of it as it was before that handler.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::TaskTable;
use crate::actor::execution::erased::AnyState;
use crate::actor::execution::panics::catch;
use crate::actor::tasks::failure::FailedAttempt;
use crate::actor::tasks::live_task::{LiveTask, Outcome, Preparation, TaskType};
use crate::actor::tasks::queue::Preparations;
use crate::for_actors::abridged;
use crate::messages::EncodedState;

/// A worker's request for a call, while it waits for the actor's loop.
pub(super) enum Pending {
    Prepare(Preparation),
    Failed(Arc<LiveTask>, oneshot::Sender<()>),
    Finished(Arc<LiveTask>, oneshot::Sender<String>),
}

/// A worker's `Pending` request when the actor's loop takes it. Its task is still in the table.
pub(in crate::actor) enum TaskStep {
    Prepare(Preparation),
    Failed(Arc<LiveTask>, FailedAttempt),
    Finished(Finished),
}

/// A task whose outcome waits for its handler.
pub(in crate::actor) struct Finished {
    pub(in crate::actor) task: Arc<LiveTask>,
    pub(in crate::actor) outcome: Outcome,
    /// Gets the error of that handler. Dropping it tells the worker that the handler has succeeded.
    pub(in crate::actor) failed: oneshot::Sender<String>,
}

/// The handler that is under way. See [`TaskTable::queue_preparation`].
pub(super) struct CurrentHandler {
    state_before: EncodedState,
    /// `state_before`, decoded when the first preparation needs it.
    copy: Option<Box<dyn AnyState>>,
    /// Whether the handler has had to await something. Most return at once, and then no copy is worth making.
    is_waiting: bool,
}

impl TaskTable {
    pub(in crate::actor) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the oldest request whose task is still in the table, and drops those before it.
    pub(in crate::actor) fn next_step(&mut self) -> Option<TaskStep> {
        while let Some(pending) = self.pending.pop_front() {
            if let Some(step) = self.step_for(pending) {
                return Some(step);
            }
        }
        None
    }

    fn step_for(&mut self, pending: Pending) -> Option<TaskStep> {
        match pending {
            Pending::Prepare(preparation) => {
                self.entry_of(&preparation.task)?;
                Some(TaskStep::Prepare(preparation))
            }
            Pending::Failed(task, committed) => {
                let entry = self.entry_of(&task)?;
                let failed = task.failed_attempt(committed)?;
                entry.note_rows(&failed.rows);
                Some(TaskStep::Failed(task, failed))
            }
            Pending::Finished(task, failed) => {
                self.entry_of(&task)?;
                let outcome = task.progress().outcome.clone()?;
                Some(TaskStep::Finished(Finished { task, outcome, failed }))
            }
        }
    }

    /// Calls `prepare_attempt`. If the tasks are paused or that panics, the worker gets no input back, and gives its turn up.
    pub(in crate::actor) fn prepare_attempt(&mut self, preparation: Preparation, state: &dyn Any) {
        let Preparation { task, mut input, reply } = preparation;
        let queue = self.schedule.queue(&task.task_type);
        if queue.pause(self.shared.now()).is_some() {
            return;
        }
        let prepare = || {
            task.task_type.prepare(state, &mut input);
            // The attempt consumes its input, and what was prepared can't be serialized. So `attempt_failed` needs one of its own.
            let code = &task.task_type.code;
            if !(code.has_attempt_failed)() || task.task_type.has_preparation() != Some(true) {
                return None;
            }
            (code.copy_prepared)(&*input)
        };
        match catch(prepare) {
            Ok(copy) => {
                task.progress().prepared_copy = copy;
                queue.preparations = Preparations::Work;
                _ = reply.send(input);
            }
            // This pauses the whole queue until the next handler, and costs the task no attempt.
            Err(panic) => {
                queue.preparations = Preparations::Panic(abridged(&format!("prepare_attempt has panicked: {panic}")));
            }
        }
    }

    /// Keeps the state that the next handler begins with, if a preparation may need a copy of it.
    pub(in crate::actor) fn note_state_before_handler(&mut self, state: &EncodedState) {
        let may_need_copy = |task_type: &Arc<TaskType>| match task_type.has_preparation() {
            Some(has_preparation) => has_preparation && task_type.node_limits.is_some(),
            None => true,
        };
        let is_needed = self.kind.task_types.iter().any(may_need_copy);
        self.handler = is_needed.then(|| CurrentHandler { state_before: state.clone(), copy: None, is_waiting: false });
    }

    /// Whether [`note_waiting_handler`](Self::note_waiting_handler) has yet to be called if the current handler awaits something.
    pub(in crate::actor) fn is_held_up_by_handler(&self) -> bool {
        !self.entries.is_empty() && self.handler.as_ref().is_some_and(|handler| !handler.is_waiting)
    }

    /// Notes that the current handler awaits something, and makes the preparations that must not wait for it.
    ///
    /// The caller must have checked that the state before the handler can be loaded again, so that it is not undone after an attempt has
    /// seen it (H8).
    pub(in crate::actor) fn note_waiting_handler(&mut self) {
        let Some(handler) = &mut self.handler else { return };
        handler.is_waiting = true;
        for pending in std::mem::take(&mut self.pending) {
            match pending {
                Pending::Prepare(preparation) => self.queue_preparation(preparation),
                other => self.pending.push_back(other),
            }
        }
    }

    pub(in crate::actor) fn note_end_of_handler(&mut self) {
        self.handler = None;
    }

    /// Queues a call of `prepare_attempt` until no handler is running. In two cases it does not wait for a handler that awaits something:
    ///
    /// - The type has limits for the node. The attempt holds its permit already, and would keep that from other actors meanwhile. It is
    ///   prepared with a copy of the state before the handler.
    /// - The type does not implement `prepare_attempt`. Its attempts need nothing from the actor, and the handler may even be waiting for
    ///   one of them. Only a call reveals this case, so the first is made with copies.
    pub(super) fn queue_preparation(&mut self, preparation: Preparation) {
        let task_type = preparation.task.task_type.clone();
        if task_type.has_preparation().is_none() {
            self.find_out_about_preparation(&preparation.task);
        }
        if task_type.has_preparation() == Some(false) {
            _ = preparation.reply.send(preparation.input);
            return;
        }
        let is_urgent = task_type.node_limits.is_some() && self.entry_of(&preparation.task).is_some();
        if is_urgent && let Some(copy) = self.take_copy() {
            self.prepare_attempt(preparation, &*copy);
            self.return_copy(copy);
            return;
        }
        self.pending.push_back(Pending::Prepare(preparation));
    }

    /// Finds out whether a type implements `prepare_attempt`, by calling that with copies of the state and the input. A panic is ignored
    /// here, because the real call reports it.
    fn find_out_about_preparation(&mut self, task: &LiveTask) {
        let Some(input) = task.input() else { return };
        let Some(copy) = self.take_copy() else { return };
        _ = catch(|| {
            if let Ok(mut input) = (task.task_type.code.decode)(&input) {
                task.task_type.prepare(&*copy, &mut input);
            }
        });
        self.return_copy(copy);
    }

    /// Returns a copy of the state before the handler that is waiting, if there is one. It is decoded once for each handler.
    fn take_copy(&mut self) -> Option<Box<dyn AnyState>> {
        let handler = self.handler.as_mut()?;
        if !handler.is_waiting {
            return None;
        }
        if let Some(copy) = handler.copy.take() {
            return Some(copy);
        }
        let decode = self.kind.actor.decode;
        match catch(|| decode(&handler.state_before.value())) {
            Ok(Ok(copy)) => Some(copy),
            Ok(Err(_)) | Err(_) => None,
        }
    }

    fn return_copy(&mut self, copy: Box<dyn AnyState>) {
        if let Some(handler) = &mut self.handler {
            handler.copy = Some(copy);
        }
    }
}
