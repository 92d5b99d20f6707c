//! Makes one task of an actor visible: to operators, in the log and in the reports of the test kit.

use std::sync::Arc;

use tracing::warn;

use super::context::ChildContext;
use crate::admin::{TaskInfo, TaskState};
use crate::logging::{Escaped, target};
use crate::proto::store::messages::to_system_time;
use crate::runtime::observe::tasks::{Attempt, TaskKey, TaskLog};
use crate::runtime::store::task_rows::Head;
use crate::runtime::system::simulation::{Trace, trace};

/// The task is listed until this is dropped.
pub(crate) struct TaskMonitor {
    ctx: ChildContext,
    key: TaskKey,
    name: Arc<str>,
    task_type: &'static str,
}

impl TaskMonitor {
    /// `attempt` is the number of those that have begun.
    pub(crate) fn new(
        ctx: &ChildContext,
        (name, task_type): (&Arc<str>, &'static str),
        head: &Head,
        attempt: u32,
    ) -> Self {
        let task = TaskInfo {
            child: ctx.id().clone(),
            name: name.clone(),
            task_type: task_type.into(),
            id: head.id.clone(),
            state: TaskState::Waiting,
            attempt,
            age: ctx.now().duration_since(to_system_time(head.created)).unwrap_or_default(),
            error: head.error.clone(),
        };
        let key = ctx.dispatcher().tasks.insert(ctx.services().clock.now(), ctx.scope_id(), task);
        TaskMonitor { ctx: ctx.clone(), key, name: name.clone(), task_type }
    }

    fn log(&self) -> &TaskLog {
        &self.ctx.dispatcher().tasks
    }

    fn may_log(&self, attempt: Attempt) -> Option<u64> {
        self.log().may_log(self.ctx.services().clock.now(), self.task_type, attempt)
    }

    pub(crate) fn begin(&self, attempt: u32) {
        self.log().update(&self.key, |task| (task.state, task.attempt) = (TaskState::Running, attempt));
        self.log().count(Attempt::Begun);
        let (TaskMonitor { name, task_type, .. }, child) = (self, self.ctx.id());
        let again = if attempt > 1 { " again" } else { "" };
        trace(Trace::Task(child, format_args!("{child} runs the task {name} ({task_type}){again}, attempt {attempt}")));
    }

    /// Notes that an attempt has failed, and whether that was the last.
    pub(crate) fn fail(&self, error: &Arc<str>, is_last: bool) {
        let end = if is_last { Attempt::FailedLast } else { Attempt::Failed };
        self.log().count(end);
        self.report(error, end);
    }

    /// Notes that the task waits because of an error.
    pub(crate) fn wait_after(&self, error: &Arc<str>) {
        self.report(error, Attempt::Failed);
    }

    fn report(&self, error: &Arc<str>, end: Attempt) {
        let known = self.log().update(&self.key, |task| {
            (task.state, task.error) = (TaskState::Waiting, Some(error.clone()));
            (task.attempt, task.id.clone())
        });
        let (TaskMonitor { name, task_type, .. }, child) = (self, self.ctx.id());
        trace(Trace::TaskFailed(child, format_args!("the task {name} ({task_type}) of {child} has failed: {error}")));
        let Some(((attempt, id), count)) = known.zip(self.may_log(end)) else { return };
        let (scope, child, task, id, error) =
            (self.ctx.scope(), Escaped(child), Escaped(name), Escaped(&id), Escaped(error));
        if end == Attempt::FailedLast {
            warn!(
                target: target::SCOPE, scope, %child, %task, task_type, %id, attempt, count, %error,
                "the last attempt at a task has failed, and its actor gets the error; see the error"
            );
        } else {
            warn!(target: target::SCOPE, scope, %child, %task, task_type, %id, attempt, count, %error, "a task has failed; see the error");
        }
    }

    /// Notes that the result waits for `finish`, and why that has failed. The handler's monitor logs that.
    pub(crate) fn await_finish(&self, error: Option<Arc<str>>) {
        self.log().update(&self.key, |task| (task.state, task.error) = (TaskState::Finishing, error));
    }

    /// Notes that the actor stops, which aborts an attempt that is under way.
    pub(crate) fn stop(&self) {
        if self.log().update(&self.key, |task| task.state) != Some(TaskState::Running) {
            return;
        }
        self.log().count(Attempt::Aborted);
        let (TaskMonitor { name, task_type, .. }, child) = (self, self.ctx.id());
        trace(Trace::Aborted(child, format_args!("the task \"{name}\" ({task_type}) was aborted")));
        if let Some(count) = self.may_log(Attempt::Aborted) {
            let (scope, child, task) = (self.ctx.scope(), Escaped(child), Escaped(name));
            let reason = self.ctx.stop_reason().map(tracing::field::display);
            warn!(
                target: target::SCOPE, scope, %child, %task, task_type, reason, count,
                "a task was aborted, and will run again; if the reason is a move or a leave, raise its grace period and leave_timeout"
            );
        }
    }
}

impl Drop for TaskMonitor {
    fn drop(&mut self) {
        self.log().remove(&self.key);
    }
}
