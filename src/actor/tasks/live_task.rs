//! A task in the memory of one run of its actor, and the notes by which it reaches the run.
//!
//! An attempt runs on a tokio task of its own, but only the actor's loop may commit or touch the state. So the table, the queue, the worker
//! and the user's `TaskContext` share one [`LiveTask`], whose changing part is behind a lock. Whatever a worker needs from the loop, it
//! asks for with a [`Note`] to the table.

use std::any::{Any, TypeId};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::askers::PressedAskers;
use super::checkpoints::Checkpoints;
use super::listing::Listings;
use super::past_usages::PastUsages;
use super::{TaskError, TaskLimits, TaskOptions};
use crate::actor::ActorOptions;
use crate::actor::api::streams::Subscribers;
use crate::for_actors::task_rows::{self, Head, InputKey, LeftOut, Row, Serial, StoredTask, Value};
use crate::for_actors::{
    Metadata, NodeLimits, Pace, TaskMonitor, TaskWait, Timetable, depth, from_system_time, micros, store_only,
};
use crate::{BoxError, ChildContext};

/// How the error of `load_checkpoint` begins. The worker looks for this text in the error of an attempt.
pub(super) const UNREADABLE_CHECKPOINT: &str = "cannot deserialize the checkpoint";

/// The encoded output of a task, or why it has none.
pub(in crate::actor) type Outcome = Result<Bytes, TaskError>;

/// Returns an encoded input or checkpoint, or the end of a sentence that says why it can't be stored.
pub(in crate::actor) fn checked_depth(encoded: Bytes) -> Result<Bytes, String> {
    depth::check(&encoded).map_err(|why| format!("can't be stored: {why}"))?;
    Ok(encoded)
}

/// One attempt. An error fails it.
pub(super) type Attempt = Pin<Box<dyn Future<Output = Result<Outcome, BoxError>> + Send>>;

/// The deserialized input of a task.
pub(super) type Input = Box<dyn Any + Send>;

/// The functions of one type of task. Most run user code, and may panic. `code` builds them.
#[derive(Clone, Copy)]
pub(in crate::actor) struct TaskCode {
    pub(in crate::actor) type_id: fn() -> TypeId,
    pub(super) decode: fn(&[u8]) -> Result<Input, String>,
    /// Returns an attempt whose calls carry this metadata.
    pub(super) begin: fn(Input, &Arc<LiveTask>, Metadata) -> Attempt,
    /// Takes the actor's state.
    pub(super) limits_for: fn(&dyn Any) -> TaskLimits,
    /// Takes the actor's state and the input. Returns whether the type has a function of its own.
    pub(super) prepare_attempt: fn(&dyn Any, &mut dyn Any) -> bool,
    /// Takes a prepared input. Returns the copy for `attempt_failed`.
    pub(super) copy_prepared: fn(&dyn Any) -> Option<Input>,
    /// Whether the type implements `attempt_failed`.
    pub(super) has_attempt_failed: fn() -> bool,
}

/// A type of task as this node has registered it. All actors of the kind share it.
pub(in crate::actor) struct TaskType {
    pub(in crate::actor) kind: &'static str,
    pub(in crate::actor) name: &'static str,
    pub(in crate::actor) options: TaskOptions,
    /// `None` if the options set no `running_max`, `rate_max` or `shared_rate`.
    pub(super) node_limits: Option<Arc<NodeLimits>>,
    /// `None` if the options name no shared rate.
    pub(in crate::actor) pace: Option<Arc<Pace>>,
    pub(super) past_usages: PastUsages,
    pub(super) code: TaskCode,
    /// Whether the type implements `prepare_attempt`. Only a call reveals that, so it is unknown until the first.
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
        let pace = options.shared_rate.map(Pace::new);
        let pacing = pace.clone().map(|pace| pace as _);
        let node_limits = NodeLimits::new(options.running_max, options.rate_max, pacing, timetable);
        let past_usages = PastUsages::default();
        TaskType { kind, name, options, node_limits, pace, past_usages, code, has_preparation: OnceLock::new() }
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
    /// How long a stop waits for this run's attempts: the longest grace period among its types of task.
    pub(super) grace_period: Duration,
    pub(super) pressed: PressedAskers,
    pub(super) listings: Arc<Listings>,
    /// The channel to the table.
    pub(super) notes: mpsc::UnboundedSender<Box<Note>>,
}

impl RunShared {
    /// Sends a note to the table. That fails only if the run has ended, which aborts its workers, so the failure is ignored.
    pub(super) fn send(&self, note: Note) {
        _ = self.notes.send(Box::new(note));
    }

    /// Returns the time of the store's clock.
    pub(super) fn now(&self) -> u64 {
        from_system_time(self.child.now())
    }
}

/// A message to the table, from a worker, a timer or a finished commit.
///
/// The table ignores notes about a task that has been cancelled or replaced since. A late checkpoint would otherwise overwrite that of the
/// new task with the same name (K2, K9).
pub(super) enum Note {
    /// A part of the stored tasks, the oldest first. The table drops the sender when it has taken them over, and the reader then sends the
    /// next part. The last part has no sender.
    Listed(Vec<(Arc<str>, StoredTask)>, Option<oneshot::Sender<()>>),
    /// The listing has left distant tasks with these names in the store, and has all that are needed until this time (K19).
    LeftOut(LeftOut, u64),
    /// The first of the distant tasks may be due soon.
    DistantDue,
    /// Like `Listed`, for the second listing, which brings the distant tasks.
    ListedDistant(Vec<(Arc<str>, StoredTask)>, Option<oneshot::Sender<()>>),
    /// A new task is committed, or a limit has room. The note only wakes the actor, which then polls its queues.
    Changed,
    /// The time has come that the schedule was waiting for.
    TimerFired,
    /// A slice of a sweep is committed (K16).
    SliceCommitted,
    /// A limit has kept a large backlog waiting for half of the idle timeout, so it is time to store its holds.
    HoldsDue,
    /// The task's worker has ended without an outcome, so the task goes back to its queue.
    Waits(Arc<LiveTask>),
    /// Asks for these rows to be committed. The sender is notified when they are, and dropped if the task has ended.
    Commit(Arc<LiveTask>, Vec<Row>, oneshot::Sender<()>),
    /// An attempt publishes an item to the actor's subscribers.
    Publish(Arc<LiveTask>, Box<dyn FnOnce(&mut Subscribers) + Send>),
    /// Asks for a call of `prepare_attempt`.
    Prepare(Preparation),
    /// Asks for a call of `attempt_failed` with the failure that is marked in the head. The sender is notified when that is committed.
    Failed(Arc<LiveTask>, oneshot::Sender<()>),
    /// Asks for that mark to be committed, unless the handler has run by now.
    StoreFailure(Arc<LiveTask>, oneshot::Sender<()>),
    /// Asks for a call of `finish` with the task's outcome. The sender gets the error if that fails, and is dropped if it succeeds.
    Finished(Arc<LiveTask>, oneshot::Sender<String>),
}

/// The input of an attempt on its way through `prepare_attempt`.
pub(in crate::actor) struct Preparation {
    pub(super) task: Arc<LiveTask>,
    pub(super) input: Input,
    /// Returns the prepared input to the worker. If it is dropped instead, the worker gives up its turn.
    pub(super) reply: oneshot::Sender<Input>,
}

/// A limit that keeps a task from beginning before a time. The time is `u64::MAX` if only a handler or another task can end the wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) reason: TaskWait,
    pub(super) until: u64,
}

/// One task in the memory of one run of its actor, whether it waits or runs.
pub(in crate::actor) struct LiveTask {
    pub(super) shared: Arc<RunShared>,
    pub(in crate::actor) task_type: Arc<TaskType>,
    /// The name that its handler has given it. A later task may reuse the name, but never the id.
    pub(in crate::actor) name: Arc<str>,
    pub(in crate::actor) id: Arc<str>,
    /// The numbers in the id, which sort tasks in the order in which they were started.
    pub(super) serial: Serial,
    pub(in crate::actor) metadata: Metadata,
    /// Shows the task to operators.
    pub(in crate::actor) monitor: TaskMonitor,
    pub(super) progress: Mutex<Progress>,
}

/// The part of a task that changes. It is changed first and committed afterwards, so it may be ahead of the store.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) head: Head,
    /// `None` while a large input is only in the store.
    pub(super) input: Option<Bytes>,
    pub(super) checkpoint: Option<Bytes>,
    /// The result for `finish`. Once it is set, no further attempt begins.
    pub(super) outcome: Option<Outcome>,
    /// When a handler has started the task. It is adjusted if the store's clock would put the task before an earlier one.
    pub(super) arrival: u64,
    /// The hold that the head has in the store. It is kept out of `head`, because it only says when an idle actor has to start. While the
    /// actor runs, the queue decides when the task begins.
    pub(super) stored_hold: Option<Hold>,
    /// The latest time in the rate usage that the head has in the store, or 0. A stop need not store that usage again if it is unchanged.
    pub(super) stored_last_begin: u64,
    /// A second input that was prepared with that of the current attempt, if the type implements `attempt_failed`.
    pub(super) prepared_copy: Option<Input>,
    /// Whether the commit that creates the task is done. No attempt begins before, because a crash could still undo the task (K1).
    pub(super) is_committed: bool,
    /// The id of the task whose attempt has started this one or waits for it, through a call. `askers` explains why that matters.
    pub(super) asker: Option<Arc<str>>,
    pub(super) checkpoints: Checkpoints,
    /// Whether this node can't read its input or its checkpoint. It then stays out of the queue, and waits for another version (K8).
    pub(super) is_unreadable: bool,
    /// Whether `finish` has failed in this run. An operator's cancel then removes the task without that handler.
    pub(super) has_finish_failed: bool,
    /// Whether `head.attempts` counts an attempt that has not begun yet. The count is taken back if it never does.
    pub(super) is_attempt_pending: bool,
    /// Whether its last turn was given in order, so that the other tasks wait for it.
    pub(super) is_in_order: bool,
    /// Whether the previous run has left an attempt open, which means that it has not stopped cleanly.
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

    /// Whether the task's asker has recently made a pressed call to this actor.
    pub(super) fn is_awaited(&self) -> bool {
        let Some(asker) = self.asker() else { return false };
        self.shared.pressed.until(&asker).is_some_and(|until| until > self.shared.now())
    }

    /// Returns the encoded input, if it is in memory. During an attempt and the handlers that follow it always is, unless the store lacks
    /// it.
    pub(in crate::actor) fn input(&self) -> Option<Bytes> {
        self.progress().input.clone()
    }

    /// Returns the input, and reads it from the store if it is not in memory. Returns `None` if the store lacks it.
    pub(super) async fn load_input(&self) -> Option<Bytes> {
        if let Some(input) = self.input() {
            return Some(input);
        }
        let child = &self.shared.child;
        let key = InputKey { actor: child.id().clone(), name: self.name.clone(), id: self.id.clone() };
        // Boxed, because the future of every worker would otherwise be as large as that of a read.
        let input = Box::pin(self.shared.listings.read_input(child, key)).await;
        self.progress().input.clone_from(&input);
        input
    }

    /// Frees the memory of a large input, whose row must be committed. A small input is part of the head, and stays.
    pub(super) fn unload_input(&self) {
        let progress = &mut *self.progress();
        progress.input.clone_from(&progress.head.input);
    }

    /// Returns the head as a row without a hold. The caller must commit it, because the task now takes it for the stored one.
    pub(super) fn head_row(&self) -> Row {
        self.held_head_row(None, Vec::new())
    }

    /// Like [`head_row`](Self::head_row), with a hold and the usage of the actor's rate. Those tell the store what to do after this run.
    pub(super) fn held_head_row(&self, hold: Option<Hold>, rate_usage: Vec<(u64, u32)>) -> Row {
        let head = Head { rate_usage, ..self.progress().head.clone() };
        self.held_row_of(head, hold)
    }

    /// Like [`head_row`](Self::head_row), for a head that the task is about to have.
    pub(super) fn row_of(&self, head: Head) -> Row {
        self.held_row_of(head, None)
    }

    fn held_row_of(&self, mut head: Head, hold: Option<Hold>) -> Row {
        let progress = &mut *self.progress();
        progress.stored_hold = hold;
        progress.stored_last_begin = head.rate_usage.last().map_or(0, |(time, _)| *time);
        head.held_until = hold.map_or(0, |hold| hold.until);
        head.held_for = match hold {
            Some(hold) => Some(hold.reason),
            // Without a hold, `Order` records that the other tasks wait for this one.
            None if progress.is_in_order => Some(TaskWait::Order),
            None => None,
        };
        Row::head(&self.name, self.task_type.name, &head)
    }

    /// Returns the row that stores the outcome, or `None` if there is none yet.
    pub(super) fn outcome_row(&self) -> Option<Row> {
        store_only!();
        let value = match self.progress().outcome.clone()? {
            Ok(output) => Value::Output(output),
            Err(error) => Value::Error(task_rows::encode(&error).ok()?),
        };
        Some(Row::value(&self.name, &self.id, value))
    }

    /// Has the table commit rows, and waits for that and for all earlier commits of the actor.
    ///
    /// It never returns if the task or its run ends first. The worker is then about to be aborted, and must not go on meanwhile.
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
    /// Marks the open attempt as ended, so that the next run does not count a crash. Returns whether there was one.
    ///
    /// It also clears the backoff that was stored for the case of a crash, and the count of crashes in a row.
    pub(super) fn close(&mut self) -> bool {
        if !self.head.is_open {
            return false;
        }
        if self.is_attempt_pending {
            self.is_attempt_pending = false;
            self.head.attempts -= 1;
        }
        self.head.close_for_retry(self.head.unhandled.as_ref().map_or(0, |mark| mark.retry_at));
        true
    }

    pub(super) fn forget_crashes(&mut self) {
        self.head.crashes = 0;
        self.head.lone_crashes = 0;
        self.head.is_alone = false;
    }
}
