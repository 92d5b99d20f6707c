//! One task in one run of its actor: what its worker, its context and the table share.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::askers::PressedAskers;
use super::limits::PastStarts;
use super::timeout::Checkpoints;
use super::{Task, TaskContext, TaskError, TaskOptions};
use crate::actor::streams::Subscribers;
use crate::actor::{Actor, ActorOptions};
use crate::for_actors::task_rows::{self, Head, Row, Serial, StoredTasks, Value};
use crate::for_actors::{Metadata, TaskMonitor, depth, from_system_time, micros, store_only};
use crate::{BoxError, ChildContext};

/// How the error of `load_checkpoint` begins.
pub(super) const UNREADABLE_CHECKPOINT: &str = "cannot deserialize the checkpoint";

/// The encoded output of a task, or why it has none.
pub(in crate::actor) type Outcome = Result<Bytes, TaskError>;

/// One attempt. An error fails it.
pub(in crate::actor) type Attempt = Pin<Box<dyn Future<Output = Result<Outcome, BoxError>> + Send>>;

/// Deserializes the input of a job, and returns an attempt whose calls carry this metadata.
pub(in crate::actor) type Begin = fn(&Arc<Job>, Metadata) -> Result<Attempt, String>;

pub(in crate::actor) fn begin<A: Actor, T: Task<A>>(job: &Arc<Job>, attached: Metadata) -> Result<Attempt, String> {
    let input = &job.input;
    let task: T = depth::decode_stored(input, || task_rows::decode(input))?;
    let context = TaskContext::new(job.clone(), attached);
    Ok(Box::pin(async move {
        let output = task.run(&context).await?;
        Ok(task_rows::encode(&output).map_err(TaskError::Output))
    }))
}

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
    pub(super) limit: Option<Arc<Semaphore>>,
    pub(super) past_starts: PastStarts,
    pub(super) begin: Begin,
}

impl TaskType {
    pub(in crate::actor) fn new(kind: &'static str, name: &'static str, options: TaskOptions, begin: Begin) -> Self {
        let limit = options.running_max.map(|max| Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS))));
        TaskType { kind, name, options, limit, past_starts: PastStarts::default(), begin }
    }
}

/// What the jobs of one run share.
pub(super) struct Owner {
    pub(super) child: ChildContext,
    pub(super) key: Arc<str>,
    pub(super) options: Arc<ActorOptions>,
    /// The longest of all types of task.
    pub(super) grace_period: Duration,
    pub(super) pressed: PressedAskers,
    pub(super) notes: mpsc::UnboundedSender<Box<Note>>,
}

impl Owner {
    /// Fails only if the run has ended, which aborts its workers.
    pub(super) fn send(&self, note: Note) {
        _ = self.notes.send(Box::new(note));
    }

    /// Returns the time of the store's clock.
    pub(super) fn now(&self) -> u64 {
        from_system_time(self.child.now())
    }
}

/// What the table is told. It ignores a job that was cancelled or replaced (K2, K9).
pub(super) enum Note {
    Listed(StoredTasks),
    /// A job is committed, or a limit has room, so the queues have to be looked at.
    Changed,
    TimerFired,
    /// The job's worker has ended, and it waits for another attempt.
    Waits(Arc<Job>),
    /// The sender is used when the rows are committed.
    Commit(Arc<Job>, Vec<Row>, oneshot::Sender<()>),
    Publish(Arc<Job>, Box<dyn FnOnce(&mut Subscribers) + Send>),
    /// The job has its outcome. The sender is used if `finish` fails.
    Finished(Arc<Job>, oneshot::Sender<String>),
}

/// See the module.
pub(in crate::actor) struct Job {
    pub(super) owner: Arc<Owner>,
    pub(in crate::actor) task_type: Arc<TaskType>,
    pub(in crate::actor) name: Arc<str>,
    pub(in crate::actor) id: Arc<str>,
    pub(super) serial: Serial,
    pub(in crate::actor) metadata: Metadata,
    pub(super) input: Bytes,
    pub(super) monitor: TaskMonitor,
    pub(super) progress: Mutex<Progress>,
}

/// What changes while a job runs. It may be ahead of the store.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) head: Head,
    pub(super) checkpoint: Option<Bytes>,
    pub(super) outcome: Option<Outcome>,
    /// When it was started, or a little later if the store's clock would put it before an earlier task.
    pub(super) arrival: u64,
    /// The `held_until` of the stored head. That of `head` is 0 while the actor runs, because the queue decides then.
    pub(super) stored_hold: u64,
    /// Whether the commit that creates it is done (K1).
    pub(super) is_committed: bool,
    /// The id of the task whose attempt has last asked for it.
    pub(super) asker: Option<Arc<str>>,
    pub(super) checkpoints: Checkpoints,
    /// Whether it waits for a version that can read it (K8).
    pub(super) is_unreadable: bool,
    /// Whether `finish` has failed in this run.
    pub(super) has_finish_failed: bool,
    /// Whether the head counts a first attempt that has not begun.
    pub(super) is_first_pending: bool,
    /// Whether the current attempt has failed to deserialize the checkpoint.
    pub(super) is_checkpoint_unreadable: bool,
}

impl Job {
    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn head_row(&self) -> Row {
        Row::head(&self.name, self.task_type.name, &self.progress().head)
    }

    pub(super) fn outcome_row(&self) -> Option<Row> {
        store_only!();
        let value = match self.progress().outcome.clone()? {
            Ok(output) => Value::Output(output),
            Err(error) => Value::Error(task_rows::encode(&error).ok()?),
        };
        Some(Row::value(&self.name, &self.id, value))
    }

    /// Waits until rows are committed. If the job or its run ends first, it waits until it is dropped.
    pub(super) async fn commit(self: &Arc<Self>, rows: Vec<Row>) {
        let (sender, committed) = oneshot::channel();
        self.owner.send(Note::Commit(self.clone(), rows, sender));
        if committed.await.is_err() {
            std::future::pending().await
        }
    }

    pub(super) async fn commit_head(self: &Arc<Self>) {
        self.commit(vec![self.head_row()]).await;
    }

    /// Returns the time of the store's clock after a delay.
    pub(super) fn time_after(&self, delay: Duration) -> u64 {
        self.owner.now() + micros(delay)
    }

    /// Shows operators what the job waits for.
    pub(super) fn show_wait(&self) {
        let head = self.progress().head.clone();
        self.monitor.wait(&head, self.owner.now());
    }
}

impl Progress {
    /// Ends the attempt that the head has open, without a backoff. Returns whether it had one.
    pub(super) fn close(&mut self) -> bool {
        if !self.head.is_open {
            return false;
        }
        if self.is_first_pending {
            self.is_first_pending = false;
            self.head.attempts -= 1;
        }
        self.head.is_open = false;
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
