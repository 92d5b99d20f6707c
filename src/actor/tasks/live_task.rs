//! One task in one run of its actor: what its worker, its context and the table share.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::askers::PressedAskers;
use super::code::{Input, TaskCode};
use super::limits::PastUsages;
use super::listing::Listings;
use super::timeout::Checkpoints;
use super::{TaskError, TaskOptions};
use crate::ChildContext;
use crate::actor::ActorOptions;
use crate::actor::streams::Subscribers;
use crate::for_actors::task_rows::{self, Head, InputKey, Row, Serial, StoredTask, Value};
use crate::for_actors::{
    Metadata, NodeLimits, TaskMonitor, TaskWait, Timetable, depth, from_system_time, micros, store_only,
};

/// How the error of `load_checkpoint` begins.
pub(super) const UNREADABLE_CHECKPOINT: &str = "cannot deserialize the checkpoint";

/// The encoded output of a task, or why it has none.
pub(in crate::actor) type Outcome = Result<Bytes, TaskError>;

/// Returns an encoded input or checkpoint, or the end of a sentence that says why it can't be stored.
pub(in crate::actor) fn checked_depth(encoded: Bytes) -> Result<Bytes, String> {
    depth::check(&encoded).map_err(|why| format!("can't be stored: {why}"))?;
    Ok(encoded)
}

/// A type of task on one node.
pub(in crate::actor) struct TaskType {
    pub(in crate::actor) kind: &'static str,
    pub(in crate::actor) name: &'static str,
    pub(in crate::actor) options: TaskOptions,
    pub(super) node_limits: Option<Arc<NodeLimits>>,
    pub(super) past_usages: PastUsages,
    pub(super) code: TaskCode,
    /// Whether the type implements `prepare_attempt`, once that has been called.
    has_preparation: OnceLock<bool>,
}

impl TaskType {
    pub(in crate::actor) fn new(
        kind: &'static str,
        name: &'static str,
        options: TaskOptions,
        code: TaskCode,
        timetable: &Arc<Timetable>,
    ) -> Self {
        let node_limits = NodeLimits::new(options.running_max, options.rate_max, timetable);
        let past_usages = PastUsages::default();
        TaskType { kind, name, options, node_limits, past_usages, code, has_preparation: OnceLock::new() }
    }

    pub(super) fn has_preparation(&self) -> Option<bool> {
        self.has_preparation.get().copied()
    }

    /// Calls `prepare_attempt`, which may panic.
    pub(super) fn prepare(&self, state: &dyn Any, input: &mut Input) {
        let has_preparation = (self.code.prepare_attempt)(state, &mut **input);
        _ = self.has_preparation.set(has_preparation);
    }
}

/// What the tasks of one run share.
pub(super) struct RunShared {
    pub(super) child: ChildContext,
    pub(super) key: Arc<str>,
    pub(super) options: Arc<ActorOptions>,
    /// The longest of all types of task.
    pub(super) grace_period: Duration,
    pub(super) pressed: PressedAskers,
    pub(super) listings: Arc<Listings>,
    pub(super) notes: mpsc::UnboundedSender<Box<Note>>,
}

impl RunShared {
    /// Fails only if the run has ended, which aborts its workers.
    pub(super) fn send(&self, note: Note) {
        _ = self.notes.send(Box::new(note));
    }

    /// Returns the time of the store's clock.
    pub(super) fn now(&self) -> u64 {
        from_system_time(self.child.now())
    }
}

/// What the table is told. It ignores a task that was cancelled or replaced (K2, K9).
pub(super) enum Note {
    /// Some of the stored tasks, the oldest first. The sender is dropped when they are taken over, and is missing with the last.
    Listed(Vec<(Arc<str>, StoredTask)>, Option<oneshot::Sender<()>>),
    /// A task is committed, or a limit has room, so the queues have to be looked at.
    Changed,
    TimerFired,
    /// A slice of a sweep is committed (K16).
    SliceCommitted,
    /// A limit has held a large backlog back for half of the idle timeout.
    HoldsDue,
    /// The task's worker has ended, and it waits for another attempt.
    Waits(Arc<LiveTask>),
    /// The sender is used when the rows are committed.
    Commit(Arc<LiveTask>, Vec<Row>, oneshot::Sender<()>),
    Publish(Arc<LiveTask>, Box<dyn FnOnce(&mut Subscribers) + Send>),
    Prepare(Preparation),
    /// The task has a [`FailedAttempt`].
    Failed(Arc<LiveTask>),
    /// The task has its outcome. The sender is used if `finish` fails.
    Finished(Arc<LiveTask>, oneshot::Sender<String>),
}

/// The input of an attempt on its way through `prepare_attempt`.
pub(in crate::actor) struct Preparation {
    pub(super) task: Arc<LiveTask>,
    pub(super) input: Input,
    pub(super) reply: oneshot::Sender<Input>,
}

/// A failure that waits for `attempt_failed`, to be committed with it.
pub(in crate::actor) struct FailedAttempt {
    pub(in crate::actor) error: TaskError,
    pub(in crate::actor) rows: Vec<Row>,
    pub(in crate::actor) committed: oneshot::Sender<()>,
}

/// A limit that keeps a task from beginning before a time, which is `u64::MAX` if only a handler or another task can end it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) reason: TaskWait,
    pub(super) until: u64,
}

/// One task in one run of its actor.
pub(in crate::actor) struct LiveTask {
    pub(super) shared: Arc<RunShared>,
    pub(in crate::actor) task_type: Arc<TaskType>,
    pub(in crate::actor) name: Arc<str>,
    pub(in crate::actor) id: Arc<str>,
    pub(super) serial: Serial,
    pub(in crate::actor) metadata: Metadata,
    pub(in crate::actor) monitor: TaskMonitor,
    pub(super) progress: Mutex<Progress>,
}

/// What changes while a task runs. It may be ahead of the store.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) head: Head,
    /// `None` while a large input is only in the store.
    pub(super) input: Option<Bytes>,
    pub(super) checkpoint: Option<Bytes>,
    pub(super) outcome: Option<Outcome>,
    /// When it was started, or a little later if the store's clock would put it before an earlier task.
    pub(super) arrival: u64,
    /// The hold of the stored head, and the last start in its usage of the rate. `head` has neither, because the queue decides while the
    /// actor runs.
    pub(super) stored_hold: Option<Hold>,
    pub(super) stored_last_begin: u64,
    pub(super) failed_attempt: Option<Box<FailedAttempt>>,
    /// Whether the commit that creates it is done (K1).
    pub(super) is_committed: bool,
    /// The id of the task whose attempt has last asked for it.
    pub(super) asker: Option<Arc<str>>,
    pub(super) checkpoints: Checkpoints,
    /// Whether it waits for a version that can read it (K8).
    pub(super) is_unreadable: bool,
    /// Whether `finish` has failed in this run.
    pub(super) has_finish_failed: bool,
    /// Whether the head counts an attempt that has not begun.
    pub(super) is_attempt_pending: bool,
    /// Whether its last turn was given in order, so that the other tasks wait for it.
    pub(super) is_in_order: bool,
    /// Whether the last run has left an attempt open.
    pub(super) was_cut_off: bool,
    /// Whether the current attempt has failed to deserialize the checkpoint.
    pub(super) is_checkpoint_unreadable: bool,
}

impl LiveTask {
    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn asker(&self) -> Option<Arc<str>> {
        self.progress().asker.clone()
    }

    /// Returns the encoded input, if it is in memory. It is during an attempt and the handlers that follow, unless the store lacks it.
    pub(in crate::actor) fn input(&self) -> Option<Bytes> {
        self.progress().input.clone()
    }

    /// Reads the input from the store, unless it is in memory.
    pub(super) async fn load_input(&self) -> Option<Bytes> {
        if let Some(input) = self.input() {
            return Some(input);
        }
        let child = &self.shared.child;
        let key = InputKey { actor: child.id().clone(), name: self.name.clone(), id: self.id.clone() };
        // Boxed, because every worker would otherwise carry the room for a read.
        let input = Box::pin(self.shared.listings.read_input(child, key)).await;
        self.progress().input.clone_from(&input);
        input
    }

    /// Drops an input that has a row of its own from memory. That row must be committed.
    pub(super) fn unload_input(&self) {
        let progress = &mut *self.progress();
        progress.input.clone_from(&progress.head.input);
    }

    /// Returns the head as a row, which has to be committed.
    pub(super) fn head_row(&self) -> Row {
        self.held_head_row(None, Vec::new())
    }

    /// Like [`head_row`](Self::head_row), with what only an actor that does not run needs there.
    pub(super) fn held_head_row(&self, hold: Option<Hold>, rate_usage: Vec<(u64, u32)>) -> Row {
        let progress = &mut *self.progress();
        progress.stored_hold = hold;
        progress.stored_last_begin = rate_usage.last().map_or(0, |(time, _)| *time);
        let held_until = hold.map_or(0, |hold| hold.until);
        let held_for = hold.map(|hold| hold.reason).or(progress.is_in_order.then_some(TaskWait::Order));
        let head = Head { held_until, held_for, rate_usage, ..progress.head.clone() };
        Row::head(&self.name, self.task_type.name, &head)
    }

    pub(super) fn outcome_row(&self) -> Option<Row> {
        store_only!();
        let value = match self.progress().outcome.clone()? {
            Ok(output) => Value::Output(output),
            Err(error) => Value::Error(task_rows::encode(&error).ok()?),
        };
        Some(Row::value(&self.name, &self.id, value))
    }

    /// Waits until rows are committed. If the task or its run ends first, it waits until it is dropped.
    pub(super) async fn commit(self: &Arc<Self>, rows: Vec<Row>) {
        let (sender, committed) = oneshot::channel();
        self.shared.send(Note::Commit(self.clone(), rows, sender));
        if committed.await.is_err() {
            std::future::pending().await
        }
    }

    pub(super) async fn commit_head(self: &Arc<Self>) {
        self.commit(vec![self.head_row()]).await;
    }

    /// Returns the time of the store's clock after a delay.
    pub(super) fn time_after(&self, delay: Duration) -> u64 {
        self.shared.now() + micros(delay)
    }

    /// Shows operators what the task waits for.
    pub(super) fn show_wait(&self) {
        let head = self.progress().head.clone();
        self.monitor.wait(&head, self.shared.now());
    }
}

impl Progress {
    /// Ends the attempt that the head has open, without a backoff. Returns whether it had one.
    pub(super) fn close(&mut self) -> bool {
        if !self.head.is_open {
            return false;
        }
        if self.is_attempt_pending {
            self.is_attempt_pending = false;
            self.head.attempts -= 1;
        }
        self.head.is_open = false;
        self.head.is_early = false;
        self.head.not_before = 0;
        self.forget_crashes();
        true
    }

    pub(super) fn forget_crashes(&mut self) {
        self.head.crashes = 0;
        self.head.lone_crashes = 0;
        self.head.is_alone = false;
    }
}
