//! The tasks of one run, as its handlers have left them. It turns their changes and the notes of their workers into effects to commit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::job::{Job, Note, Outcome, Owner, Progress, TaskType};
use super::{TaskError, worker};
use crate::actor::ActorOptions;
use crate::actor::effects::Effects;
use crate::actor::kind::KindState;
use crate::actor::streams::Subscribers;
use crate::for_actors::task_rows::{self, Head, INLINE_BYTES_MAX, Part, Row, StoredTask, Value};
use crate::for_actors::{Awake, Metadata, TaskMonitor, from_system_time};
use crate::messages::Message;
use crate::{ChildContext, StopReason};

/// The wait before the stored tasks are read again, after the store has failed.
const LISTING_PAUSE: Duration = Duration::from_secs(1);

/// A task that a handler has started.
pub(in crate::actor) struct NewTask {
    pub(in crate::actor) task_type: &'static str,
    pub(in crate::actor) input: Bytes,
    pub(in crate::actor) metadata: Metadata,
}

/// A task whose outcome waits for its handler.
pub(in crate::actor) struct Finished {
    pub(in crate::actor) job: Arc<Job>,
    pub(in crate::actor) outcome: Outcome,
    /// Takes the error of that handler.
    pub(in crate::actor) failed: oneshot::Sender<String>,
}

/// Aborts a tokio task when it is dropped.
struct Spawned(AbortHandle);

impl Spawned {
    fn new(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Spawned(tokio::spawn(task).abort_handle())
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Entry {
    /// K8: `None` if this node does not know the task.
    job: Option<(Arc<Job>, Spawned)>,
    /// Which of its parts the store has, or is about to have.
    rows: [bool; 3],
}

/// The read of the stored tasks. Handlers do not wait for it, so it may list tasks that they have ended since.
struct Listing {
    ended: BTreeSet<Arc<str>>,
    _reader: Spawned,
    _awake: Awake,
}

/// The tasks of a handler whose rows are among its effects, with the heads of the new ones.
pub(in crate::actor) struct Changes(Vec<Change>);

type Change = (Arc<str>, Option<(NewTask, Head)>);

/// See the module.
pub(in crate::actor) struct TaskTable {
    owner: Arc<Owner>,
    kind: Arc<KindState>,
    entries: BTreeMap<Arc<str>, Entry>,
    listing: Option<Listing>,
    notes: mpsc::UnboundedReceiver<Box<Note>>,
    finished: VecDeque<(Arc<Job>, oneshot::Sender<String>)>,
    /// How many ids this run has given out.
    ids: u64,
}

fn put_row(effects: &mut Effects, name: &str, row: Row) {
    effects.set_alarm(&row.part.alarm(name), Ok(Some(Message::of_task(row))));
}

/// Removes all rows that a task with this name may have.
pub(in crate::actor) fn remove_rows(effects: &mut Effects, name: &str) {
    Part::ALL.into_iter().for_each(|part| effects.set_alarm(&part.alarm(name), Ok(None)));
}

impl TaskTable {
    /// An actor without a saved state has no stored tasks.
    pub(in crate::actor) fn new(
        (child, key): (&ChildContext, Arc<str>),
        options: Arc<ActorOptions>,
        kind: Arc<KindState>,
        has_state: bool,
    ) -> Self {
        let grace_period = kind.grace_period().unwrap_or_default();
        let (sender, notes) = mpsc::unbounded_channel();
        let owner = Arc::new(Owner { child: child.clone(), key, options, grace_period, notes: sender });
        let listing = has_state.then(|| {
            let reader = Spawned::new(list(owner.clone(), kind.clone()));
            Listing { ended: BTreeSet::new(), _reader: reader, _awake: child.keep_awake() }
        });
        TaskTable { owner, kind, entries: BTreeMap::new(), listing, notes, finished: VecDeque::new(), ids: 0 }
    }

    /// Adds the rows for the tasks that a handler has started or ended to its effects. [`apply`](Self::apply) follows unless it fails.
    pub(in crate::actor) fn prepare(&mut self, effects: &mut Effects) -> Changes {
        let (child, mut changes) = (self.owner.child.clone(), Vec::new());
        for (name, new) in
            std::mem::take(&mut effects.tasks).into_iter().filter(|_| !effects.deletes).collect::<Vec<_>>()
        {
            // The head of an unknown task is removed too. That commit fails in a replaced run, whose successor may have the task.
            let may_be_stored = self.listing.is_some();
            let rows = self.entries.get(&name).map_or([true, may_be_stored, may_be_stored], |entry| entry.rows);
            let stored = Part::ALL.into_iter().filter(|part| rows[*part as usize]);
            stored.for_each(|part| effects.set_alarm(&part.alarm(&name), Ok(None)));
            let new = new.map(|new| {
                self.ids += 1;
                let head = Head {
                    id: format!("task-{}-{}", child.token().unwrap_or(0), self.ids).into(),
                    created: from_system_time(child.now()),
                    attempts: 1,
                    is_open: true,
                    metadata: new.metadata.clone(),
                    input: (new.input.len() <= INLINE_BYTES_MAX).then(|| new.input.clone()),
                    ..Head::default()
                };
                put_row(effects, &name, Row::head(&name, new.task_type, &head));
                if head.input.is_none() {
                    put_row(effects, &name, Row::value(&name, &head.id, Value::Input(new.input.clone())));
                }
                (new, head)
            });
            changes.push((name, new));
        }
        Changes(changes)
    }

    /// Makes the changes of a handler that is kept. Their work stops and begins when it is committed (K1, K2).
    pub(in crate::actor) fn apply(&mut self, Changes(changes): Changes, effects: &mut Effects) {
        let (mut ended, mut created) = (Vec::new(), Vec::new());
        if effects.deletes {
            self.listing = None;
            ended.extend(std::mem::take(&mut self.entries).into_values());
        }
        for (name, new) in changes {
            ended.extend(self.entries.remove(&name));
            self.listing.iter_mut().for_each(|listing| _ = listing.ended.insert(name.clone()));
            let Some(((new, head), task_type)) =
                new.and_then(|new| self.task_type(new.0.task_type).map(|it| (new, it)))
            else {
                continue;
            };
            let (rows, (sender, committed)) = ([true, head.input.is_none(), false], oneshot::channel());
            let progress = Progress { head, is_first_pending: true, ..Progress::default() };
            let job = Some(self.spawn(&name, task_type, new.input, progress, Some(committed)));
            self.entries.insert(name, Entry { job, rows });
            created.push(sender);
        }
        effects.after_commit.push(Box::new(|_, _| {
            drop(ended);
            created.into_iter().for_each(|sender| _ = sender.send(()));
        }));
    }

    fn task_type(&self, name: &str) -> Option<Arc<TaskType>> {
        self.kind.task_types.iter().find(|it| it.name == name).cloned()
    }

    fn spawn(
        &self,
        name: &Arc<str>,
        task_type: Arc<TaskType>,
        input: Bytes,
        progress: Progress,
        created: Option<oneshot::Receiver<()>>,
    ) -> (Arc<Job>, Spawned) {
        let (child, head) = (&self.owner.child, &progress.head);
        let monitor =
            TaskMonitor::new(child, (name, task_type.name), head, head.attempts - u32::from(progress.is_first_pending));
        let (owner, name, id, metadata) = (self.owner.clone(), name.clone(), head.id.clone(), head.metadata.clone());
        let job =
            Arc::new(Job { owner, task_type, name, id, metadata, input, monitor, progress: Mutex::new(progress) });
        (job.clone(), Spawned::new(worker::work(job, created, child.keep_awake())))
    }

    /// Continues a task from the store, unless this node does not know its type or its rows are not whole.
    fn resume(&self, name: &Arc<str>, stored: &StoredTask) -> Option<(Arc<Job>, Spawned)> {
        let (task_type, mut head) = stored.head()?;
        let input = match (&head.input, stored.value(Part::Input, &head.id)) {
            (Some(input), _) => input.clone(),
            (None, Some(Value::Input(input))) => input,
            (None, _) => return None,
        };
        let (checkpoint, outcome) = match stored.value(Part::Progress, &head.id) {
            Some(Value::Checkpoint(checkpoint)) => (Some(checkpoint), None),
            Some(Value::Output(output)) => (None, Some(Ok(output))),
            Some(Value::Error(error)) => (None, Some(Err(task_rows::decode(&error).unwrap_or_else(TaskError::Failed)))),
            Some(Value::Input(_)) | None => (None, None),
        };
        head.crashes = head.crashes.saturating_add(std::mem::take(&mut head.is_open).into());
        let progress = Progress { head, checkpoint, outcome, ..Progress::default() };
        let Some(known) = self.task_type(task_type) else {
            self.kind.report_unknown_task(self.owner.child.id(), task_type);
            return None;
        };
        Some(self.spawn(name, known, input, progress, None))
    }

    fn entry_of(&mut self, job: &Arc<Job>) -> Option<&mut Entry> {
        let is_current = |entry: &&mut Entry| entry.job.as_ref().is_some_and(|(own, _)| Arc::ptr_eq(own, job));
        self.entries.get_mut(&job.name).filter(is_current)
    }

    /// Handles the next note, and returns its effects if it has any to commit.
    pub(in crate::actor) fn poll_note(
        &mut self,
        cx: &mut Context<'_>,
        subscribers: &mut Subscribers,
    ) -> Poll<Option<Effects>> {
        let Poll::Ready(Some(note)) = self.notes.poll_recv(cx) else { return Poll::Pending };
        match *note {
            Note::Listed(stored) => self.resume_all(&stored),
            Note::Commit(job, row, sender) => {
                let mut effects = self.row_effects(&job, row);
                if let Some(effects) = &mut effects {
                    effects.after_commit.push(Box::new(|_, _| _ = sender.send(())));
                }
                return Poll::Ready(effects);
            }
            Note::Publish(job, publish) => self.entry_of(&job).map_or((), |_| publish(subscribers)),
            Note::Finished(job, failed) => self.finished.push_back((job, failed)),
        }
        Poll::Ready(None)
    }

    fn resume_all(&mut self, stored: &BTreeMap<Arc<str>, StoredTask>) {
        let Some(listing) = self.listing.take() else { return };
        for (name, task) in stored.iter().filter(|(name, _)| !listing.ended.contains(*name)) {
            let entry = Entry { job: self.resume(name, task), rows: Part::ALL.map(|part| task.has(part)) };
            self.entries.insert(name.clone(), entry);
        }
    }

    fn row_effects(&mut self, job: &Arc<Job>, row: Row) -> Option<Effects> {
        self.entry_of(job)?.rows[row.part as usize] = true;
        let mut effects = Effects::default();
        put_row(&mut effects, &job.name, row);
        Some(effects)
    }

    /// Returns the next outcome of a task that no handler has ended.
    pub(in crate::actor) fn next_finished(&mut self) -> Option<Finished> {
        while let Some((job, failed)) = self.finished.pop_front() {
            let outcome = self.entry_of(&job).and_then(|_| job.progress().outcome.clone());
            if let Some(outcome) = outcome {
                return Some(Finished { job, outcome, failed });
            }
        }
        None
    }

    /// Drops all work, because the run stops. Returns what keeps the outcomes (K3), and tells the next run that this was no crash (K4).
    pub(in crate::actor) fn stop(self) -> Vec<Effects> {
        // After any other stop, the store would refuse the commit, or is about to delete the actor.
        let is_planned = matches!(
            self.owner.child.stop_reason(),
            Some(StopReason::Moved { .. } | StopReason::Leaving { .. } | StopReason::Restart | StopReason::Updated)
        );
        let mut all = Vec::new();
        for (job, worker) in self.entries.into_values().filter_map(|entry| entry.job).filter(|_| is_planned) {
            drop(worker);
            job.monitor.stop();
            let mut effects = Effects::default();
            job.outcome_row().into_iter().for_each(|row| put_row(&mut effects, &job.name, row));
            if job.progress().close() {
                put_row(&mut effects, &job.name, job.head_row());
            }
            all.push(effects);
        }
        all
    }
}

impl Progress {
    /// Ends the attempt that the head has open, without a backoff. Returns whether it had one.
    pub(super) fn close(&mut self) -> bool {
        let was_open = std::mem::take(&mut self.head.is_open);
        if was_open {
            self.head.attempts -= u32::from(std::mem::take(&mut self.is_first_pending));
            (self.head.crashes, self.head.not_before) = (0, 0);
        }
        was_open
    }
}

/// Reads the stored tasks of an actor, and tries until that works.
async fn list(owner: Arc<Owner>, kind: Arc<KindState>) {
    loop {
        let turn = kind.listings.acquire().await;
        if let Ok(stored) = owner.child.stored_tasks().await {
            return drop(owner.notes.send(Box::new(Note::Listed(stored))));
        }
        drop(turn);
        owner.child.sleep(LISTING_PAUSE).await;
    }
}
