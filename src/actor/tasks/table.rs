//! The tasks of one run, as its handlers have left them. It turns their changes and the notes of their workers into effects to commit.
//!
//! `resuming` takes over the tasks in the store, and `stopping` leaves them there. `requests` answers waiting callers and operators.

mod requests;
mod resuming;
mod stopping;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::askers::{Asker, PressedAskers};
use super::job::{Job, Note, Outcome, Owner, Progress, TaskType};
use super::schedule::Schedule;
use super::worker;
use crate::actor::ActorOptions;
use crate::actor::effects::Effects;
use crate::actor::kind::KindState;
use crate::actor::streams::Subscribers;
use crate::for_actors::task_rows::{Head, INLINE_BYTES_MAX, Part, Row, Serial, Value};
use crate::for_actors::{Metadata, TaskMonitor, store_only};
use crate::{ChildContext, Received};
pub(in crate::actor) use requests::TaskRequest;
use requests::Waiters;
use resuming::Listing;

/// A task that a handler has started.
pub(in crate::actor) struct NewTask {
    pub(in crate::actor) task_type: &'static str,
    pub(in crate::actor) input: Bytes,
    pub(in crate::actor) metadata: Metadata,
    /// Its start time by the store's clock, or 0.
    pub(in crate::actor) not_before: u64,
    /// The task whose attempt has made the call that the handler serves.
    pub(in crate::actor) asker: Option<Asker>,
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
    /// `None` if this node does not know the task (K8).
    job: Option<Arc<Job>>,
    /// `None` while the job waits for a turn.
    worker: Option<Spawned>,
    /// Which of its parts the store has, or is about to have.
    rows: [bool; 3],
}

/// The tasks of a handler whose rows are among its effects.
pub(in crate::actor) struct Changes(Vec<Change>);

struct Change {
    name: Arc<str>,
    /// The task that takes this name, if there is one.
    new: Option<(NewTask, Head)>,
}

/// See the module.
pub(in crate::actor) struct TaskTable {
    owner: Arc<Owner>,
    kind: Arc<KindState>,
    entries: BTreeMap<Arc<str>, Entry>,
    schedule: Schedule,
    listing: Option<Listing>,
    notes: mpsc::UnboundedReceiver<Box<Note>>,
    finished: VecDeque<(Arc<Job>, oneshot::Sender<String>)>,
    waiters: Waiters,
    /// How many tasks this run has started.
    started: u64,
    /// The arrival of the latest task.
    last_arrival: u64,
}

impl TaskTable {
    /// Reads the stored tasks if there may be any. `started` is the number of tasks that this run has started so far.
    pub(in crate::actor) fn new(
        child: &ChildContext,
        key: Arc<str>,
        options: Arc<ActorOptions>,
        kind: Arc<KindState>,
        may_have_tasks: bool,
        started: u32,
    ) -> Self {
        let grace_period = kind.grace_period().unwrap_or_default();
        let (sender, notes) = mpsc::unbounded_channel();
        let pressed = PressedAskers::default();
        let owner = Arc::new(Owner { child: child.clone(), key, options, grace_period, pressed, notes: sender });
        let schedule = Schedule::new(owner.clone(), kind.clone());
        let listing = if may_have_tasks { Some(Listing::begin(&owner, &kind)) } else { None };
        TaskTable {
            schedule,
            listing,
            owner,
            kind,
            entries: BTreeMap::new(),
            notes,
            finished: VecDeque::new(),
            waiters: Waiters::default(),
            started: started.into(),
            last_arrival: 0,
        }
    }

    /// Returns how many tasks this run has started, if a new table needs nothing else to take the place of this one.
    ///
    /// A parked actor has room for only 32 bits, so a run that has started more keeps its table.
    pub(in crate::actor) fn started_if_unused(&self) -> Option<u32> {
        if self.listing.is_some() || !self.entries.is_empty() || !self.schedule.is_unused() {
            return None;
        }
        self.started.try_into().ok()
    }

    /// Notes a request that the actor has taken, which may show that an attempt is waiting for its tasks.
    pub(in crate::actor) fn note_request(&self, received: &Received) {
        store_only!();
        if let Some(asker) = Asker::of(received) {
            self.owner.pressed.note_call(&asker, self.owner.now());
        }
    }

    /// Adds the rows for the tasks that a handler has started or ended to its effects. [`apply`](Self::apply) follows unless it fails.
    pub(in crate::actor) fn prepare(&mut self, effects: &mut Effects) -> Changes {
        let asked = effects.take_tasks();
        if effects.deletes {
            return Changes(Vec::new());
        }
        let now = self.owner.now();
        let mut rooms = BTreeMap::new();
        let mut changes = Vec::new();
        for (name, new) in asked {
            // The head of an unknown task is removed too. That commit fails in a replaced run, whose successor may have the task.
            let may_be_stored = self.listing.is_some();
            let rows = self.entries.get(&name).map_or([true, may_be_stored, may_be_stored], |entry| entry.rows);
            for part in Part::ALL.into_iter().filter(|part| rows[*part as usize]) {
                effects.remove_task_row(&name, part);
            }
            let Some(new) = new else {
                changes.push(Change { name, new: None });
                continue;
            };

            let room = rooms.entry(new.task_type).or_insert_with(|| self.room_for(new.task_type, now));
            let begins_at_once = new.not_before <= now && *room > 0;
            if begins_at_once {
                *room -= 1;
            }
            let head = self.new_head(&new, now, begins_at_once);
            effects.put_task_row(Row::head(&name, new.task_type, &head));
            if head.input.is_none() {
                effects.put_task_row(Row::value(&name, &head.id, Value::Input(new.input.clone())));
            }
            changes.push(Change { name, new: Some((new, head)) });
        }
        Changes(changes)
    }

    fn room_for(&mut self, task_type: &str, now: u64) -> usize {
        let Some(known) = self.task_type(task_type) else { return 0 };
        self.schedule.queue(&known).room(now)
    }

    /// An attempt that begins at once is opened by the same commit (K4). A task that waits is not, or every stop would have to close it.
    fn new_head(&mut self, new: &NewTask, now: u64, begins_at_once: bool) -> Head {
        self.started += 1;
        let serial = Serial { token: self.owner.child.token().unwrap_or(0), number: self.started };
        Head {
            id: serial.to_id(),
            created: now,
            attempts: begins_at_once.into(),
            is_open: begins_at_once,
            not_before: if new.not_before > now { new.not_before } else { 0 },
            metadata: new.metadata.clone(),
            input: (new.input.len() <= INLINE_BYTES_MAX).then(|| new.input.clone()),
            ..Head::default()
        }
    }

    /// Makes the changes of a handler that is kept. Their work stops and begins when it is committed (K1, K2).
    pub(in crate::actor) fn apply(&mut self, Changes(changes): Changes, effects: &mut Effects) {
        let mut ended = Vec::new();
        let mut created = Vec::new();
        if effects.deletes {
            for name in Vec::from_iter(self.entries.keys().cloned()) {
                if let Some(entry) = self.remove(&name) {
                    ended.push(entry);
                }
            }
            self.end_listing(effects);
            self.waiters.answer_all(effects);
        }

        for Change { name, new } in changes {
            if let Some(entry) = self.remove(&name) {
                ended.push(entry);
            }
            if let Some(listing) = &mut self.listing {
                listing.note_ended(&name);
            }
            match new {
                Some((new, head)) => {
                    if let Some(job) = self.insert_new(name, new, head) {
                        created.push(job);
                    }
                }
                None => self.waiters.answer(&name, effects),
            }
        }

        let owner = self.owner.clone();
        effects.after_commit.push(Box::new(move |_, _| {
            drop(ended);
            for job in &created {
                job.progress().is_committed = true;
            }
            owner.send(Note::Changed);
        }));
    }

    fn insert_new(&mut self, name: Arc<str>, new: NewTask, head: Head) -> Option<Arc<Job>> {
        let task_type = self.task_type(new.task_type)?;
        let rows = [true, head.input.is_none(), false];
        self.last_arrival = self.last_arrival.max(head.created);
        let progress = Progress {
            is_first_pending: head.is_open,
            asker: new.asker.map(|asker| asker.id),
            arrival: self.last_arrival,
            head,
            ..Progress::default()
        };
        let job = self.new_job(&name, task_type, new.input, progress);
        self.entries.insert(name, Entry { job: Some(job.clone()), worker: None, rows });
        self.enqueue(job.clone());
        Some(job)
    }

    fn task_type(&self, name: &str) -> Option<Arc<TaskType>> {
        self.kind.task_types.iter().find(|task_type| task_type.name == name).cloned()
    }

    fn new_job(&mut self, name: &Arc<str>, task_type: Arc<TaskType>, input: Bytes, progress: Progress) -> Arc<Job> {
        let child = &self.owner.child;
        let head = &progress.head;
        let mut described = head.describe(child.id(), name, task_type.name, self.owner.now());
        if progress.is_first_pending {
            described.attempt -= 1;
        }
        let queue_wait = self.schedule.queue(&task_type).wait.clone();
        let monitor = TaskMonitor::new(child, task_type.name, described, queue_wait);
        Arc::new(Job {
            owner: self.owner.clone(),
            task_type,
            name: name.clone(),
            id: head.id.clone(),
            serial: Serial::of_id(&head.id).unwrap_or_default(),
            metadata: head.metadata.clone(),
            input,
            monitor,
            progress: Mutex::new(progress),
        })
    }

    fn enqueue(&mut self, job: Arc<Job>) {
        self.schedule.queue(&job.task_type).push(job);
    }

    /// Returns whether the job was waiting for a turn.
    fn dequeue(&mut self, job: &Job) -> bool {
        self.schedule.queue(&job.task_type).remove(job)
    }

    /// Takes a task out of the table. Its work goes on until the entry is dropped.
    fn remove(&mut self, name: &str) -> Option<Entry> {
        let entry = self.entries.remove(name)?;
        if let Some(job) = &entry.job {
            self.dequeue(job);
        }
        Some(entry)
    }

    fn entry_of(&mut self, job: &Arc<Job>) -> Option<&mut Entry> {
        let is_current = |entry: &&mut Entry| entry.job.as_ref().is_some_and(|own| Arc::ptr_eq(own, job));
        self.entries.get_mut(&job.name).filter(is_current)
    }

    /// Handles the next note, and returns what has to be committed for it. That must follow at once, before any handler.
    pub(in crate::actor) fn poll_note(
        &mut self,
        cx: &mut Context<'_>,
        subscribers: &mut Subscribers,
    ) -> Poll<Vec<Effects>> {
        let Poll::Ready(Some(note)) = self.notes.poll_recv(cx) else { return Poll::Pending };
        let mut to_commit = Vec::new();
        match *note {
            Note::Listed(stored) => to_commit = self.resume_all(stored),
            Note::Changed => {}
            Note::TimerFired => self.schedule.note_timer(),
            Note::Waits(job) => {
                if let Some(entry) = self.entry_of(&job) {
                    entry.worker = None;
                    job.show_wait();
                    self.enqueue(job);
                }
            }
            Note::Commit(job, rows, sender) => {
                if let Some(mut effects) = self.row_effects(&job, rows) {
                    effects.after_commit.push(Box::new(|_, _| _ = sender.send(())));
                    to_commit.push(effects);
                }
            }
            Note::Publish(job, publish) => {
                if self.entry_of(&job).is_some() {
                    publish(subscribers);
                }
            }
            Note::Finished(job, failed) => self.finished.push_back((job, failed)),
        }
        Poll::Ready(to_commit)
    }

    /// Begins the attempts whose turn has come. New tasks wait for the listing, so that they don't overtake stored ones (K11).
    pub(in crate::actor) fn begin_attempts(&mut self, cx: &mut Context<'_>) {
        // A run that stops can begin nothing, and its queues must still say what they were waiting for.
        if self.listing.is_some() || self.owner.child.is_stopping() {
            return;
        }
        for (job, turn) in self.schedule.take_turns(cx) {
            let awake = self.owner.child.keep_awake();
            if let Some(entry) = self.entry_of(&job) {
                entry.worker = Some(Spawned::new(worker::work(job, turn, awake)));
            }
        }
    }

    /// Returns `None` if the table no longer holds the job.
    fn row_effects(&mut self, job: &Arc<Job>, rows: Vec<Row>) -> Option<Effects> {
        let entry = self.entry_of(job)?;
        let mut effects = Effects::default();
        for row in rows {
            if row.key.part == Part::Head {
                job.progress().stored_hold = 0;
            }
            entry.rows[row.key.part as usize] = true;
            effects.put_task_row(row);
        }
        Some(effects)
    }

    /// Returns the next outcome of a task that no handler has ended.
    pub(in crate::actor) fn next_finished(&mut self) -> Option<Finished> {
        while let Some((job, failed)) = self.finished.pop_front() {
            if self.entry_of(&job).is_none() {
                continue;
            }
            let outcome = job.progress().outcome.clone();
            if let Some(outcome) = outcome {
                return Some(Finished { job, outcome, failed });
            }
        }
        None
    }
}
