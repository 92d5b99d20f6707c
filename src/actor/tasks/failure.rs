//! Sees a failed attempt through to its handler `attempt_failed`, which takes effect exactly once (K17).
//!
//! The failure is *marked* in the head until the commit of that handler. Usually the handler runs at once, and the mark is never stored.
//! If it has to wait, the mark is committed, so that a later run calls the handler in place of this one.
//!
//! - **K17** While a failure is marked, its task stays out of its queue. The mark is stored if the handler has waited a second, and at a
//!   planned stop. A marked head is due at once. A run that finds such a head commits it as open and calls the handler. An operator's
//!   restart or cancel, or `crashes_max` crashes alone (K12), fail the handler, so that it can't end its process for ever.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::TaskError;
use super::live_task::{Input, LiveTask, Note};
use crate::actor::execution::panics::guarded;
use crate::for_actors::Working;
use crate::for_actors::task_rows::{self, Row};

/// A failure that has waited this long for its handler is stored, because a handler may hang until the run is aborted.
const STORE_AFTER: Duration = Duration::from_secs(1);

/// What [`attempt_failed`](super::Task::attempt_failed) is told about a failure, by
/// [`ActorContext::task_failure`](crate::actor::ActorContext::task_failure).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskFailure {
    /// The wait from the failure to the next attempt: the backoff, or what [`Retry::after`](super::Retry::after) has chosen. `None` if
    /// this was the last.
    pub delay: Option<Duration>,
    /// How many of the task's attempts have failed, including this one.
    pub failures: u32,
    /// Whether no attempt follows, so that [`Finish`](super::Finish) gets this error.
    pub is_last: bool,
}

/// A failure when the actor's loop takes it for its handler.
pub(in crate::actor) struct FailedAttempt {
    pub(in crate::actor) error: TaskError,
    /// The rows of the task without the mark, for the handler's commit.
    pub(in crate::actor) rows: Vec<Row>,
    pub(in crate::actor) committed: oneshot::Sender<()>,
}

impl LiveTask {
    /// Keeps a copy of the input for the handler, if the attempt has got it as it is stored. Otherwise one was prepared with the attempt's.
    pub(super) fn keep_unprepared_copy(&self) {
        if self.task_type.has_preparation() == Some(false) {
            let copy = self.decode_input();
            self.progress().prepared_copy = copy;
        }
    }

    pub(super) fn decode_input(&self) -> Option<Input> {
        let encoded = self.input()?;
        guarded(|| (self.task_type.code.decode)(&encoded)).ok()?.ok()
    }

    /// Waits until the handler of the marked failure is committed.
    ///
    /// `working` is `Some` while the failure is only in memory, and makes a move or a leave wait. It is returned if the handler is
    /// committed within `STORE_AFTER`. Otherwise the failure is stored, and `working` is dropped.
    pub(super) async fn handle_failure(self: &Arc<Self>, mut working: Option<Working>) -> Option<Working> {
        let (sender, mut committed) = oneshot::channel();
        self.shared.send(Note::Failed(self.clone(), sender));
        let result = tokio::select! {
            biased;
            result = &mut committed => result,
            () = self.shared.child.sleep(STORE_AFTER), if working.is_some() => {
                self.store_failure().await;
                working = None;
                committed.await
            }
        };
        if result.is_err() {
            // The task or the run is ending.
            pending().await
        }
        working
    }

    /// Commits the head with its mark. The table builds the rows, because ones from here could restore a mark that was handled meanwhile.
    pub(super) async fn store_failure(self: &Arc<Self>) {
        let (sender, stored) = oneshot::channel();
        self.shared.send(Note::StoreFailure(self.clone(), sender));
        _ = stored.await;
    }

    /// Whether the handler of the marked failure has reached `crashes_max`, and is not called again.
    pub(in crate::actor) fn has_crashed_too_often(&self) -> bool {
        self.task_type.options.crashes_max.is_some_and(|max| self.progress().head.lone_crashes >= max)
    }

    /// Returns the rows that store the marked failure, or none if its handler has run.
    pub(super) fn marked_rows(&self) -> Vec<Row> {
        if self.progress().head.unhandled.is_none() {
            return Vec::new();
        }
        let mut rows = vec![self.head_row()];
        rows.extend(self.outcome_row());
        rows
    }

    /// Returns the marked failure for its handler. The mark stays until [`note_failure_handled`](Self::note_failure_handled), because the
    /// head may be stored while the handler runs.
    pub(super) fn failed_attempt(&self, committed: oneshot::Sender<()>) -> Option<FailedAttempt> {
        let mut head = self.progress().head.clone();
        let mark = head.unhandled.take()?;
        if mark.delay.is_some() {
            head.close_for_retry(mark.retry_at);
        }
        let mut rows = vec![self.row_of(head)];
        rows.extend(self.outcome_row());
        let error = task_rows::decode(&mark.error).unwrap_or_else(TaskError::Failed);
        Some(FailedAttempt { error, rows, committed })
    }

    /// Removes the mark, because the effects of its handler are about to be queued.
    pub(in crate::actor) fn note_failure_handled(&self) {
        let copy = self.take_prepared_copy();
        _ = guarded(|| drop(copy));
        let head = &mut self.progress().head;
        if let Some(mark) = head.unhandled.take()
            && mark.delay.is_some()
        {
            head.close_for_retry(mark.retry_at);
        }
    }

    /// Describes the marked failure.
    pub(in crate::actor) fn failure(&self) -> Option<TaskFailure> {
        let head = &self.progress().head;
        let delay = head.unhandled.as_ref()?.delay;
        Some(TaskFailure { delay, failures: head.failures, is_last: delay.is_none() })
    }

    pub(in crate::actor) fn take_prepared_copy(&self) -> Option<Input> {
        self.progress().prepared_copy.take()
    }
}
