//! The tasks of one run, as its handlers have left them. It turns their changes and the notes of their workers into effects to commit.
//!
//! `resuming` takes over the tasks in the store, and `stopping` leaves them there. `holds` keeps the store from starting an actor whose
//! tasks can't begin. `pending` has what waits for a turn between handlers. `requests` answers waiting callers and operators, and `sweeps`
//! changes all tasks in slices.

mod holds;
mod pending;
mod requests;
mod resuming;
mod stopping;
mod sweeps;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::askers::{Asker, PressedAskers};
use super::live_task::{LiveTask, Note, Progress, RunShared, TaskType};
use super::schedule::{LimitChanges, Schedule};
use super::worker;
use crate::actor::ActorOptions;
use crate::actor::effects::Effects;
use crate::actor::kind::KindState;
use crate::actor::streams::Subscribers;
use crate::for_actors::task_rows::{Head, INLINE_BYTES_MAX, Part, Row, Serial, Value};
use crate::for_actors::{Metadata, TaskMonitor, store_only};
use crate::{ChildContext, Received};
use pending::{CurrentHandler, Pending};
pub(in crate::actor) use pending::{Finished, TaskStep};
pub(in crate::actor) use requests::TaskRequest;
use requests::Waiters;
use resuming::Listing;
use sweeps::Sweeps;

/// A new task keeps a large input in memory only if it is due, and fewer than this many wait before it.
const LOADED_INPUTS_MAX: usize = 1_024;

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
    task: Option<Arc<LiveTask>>,
    /// `None` while the task waits for a turn.
    worker: Option<Spawned>,
    /// Which of its parts the store has, or is about to have.
    rows: [bool; 3],
    /// Whether a cancel of all tasks has yet to get to it. It neither waits nor runs meanwhile (K16).
    is_cancelling: bool,
}

impl Entry {
    fn note_rows(&mut self, rows: &[Row]) {
        for row in rows {
            self.rows[row.key.part as usize] = true;
        }
    }
}

/// The tasks of a handler whose rows are among its effects.
pub(in crate::actor) struct Changes(Vec<Change>);

struct Change {
    name: Arc<str>,
    /// The task that takes this name, if there is one.
    new: Option<(NewTask, Head)>,
}

/// The tasks of one run, by their names.
pub(in crate::actor) struct TaskTable {
    shared: Arc<RunShared>,
    kind: Arc<KindState>,
    entries: BTreeMap<Arc<str>, Entry>,
    schedule: Schedule,
    listing: Option<Listing>,
    notes: mpsc::UnboundedReceiver<Box<Note>>,
    pending: VecDeque<Pending>,
    handler: Option<CurrentHandler>,
    sweeps: Option<Box<Sweeps>>,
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
        state: &dyn Any,
        may_have_tasks: bool,
        started: u32,
    ) -> Self {
        let grace_period = kind.grace_period().unwrap_or_default();
        let (sender, notes) = mpsc::unbounded_channel();
        let pressed = PressedAskers::default();
        let listings = kind.listings.clone();
        let shared =
            Arc::new(RunShared { child: child.clone(), key, options, grace_period, pressed, listings, notes: sender });
        let mut schedule = Schedule::new(shared.clone(), kind.clone());
        schedule.change_limits(schedule.limit_changes(state));
        let listing = if may_have_tasks { Some(Listing::begin(&shared)) } else { None };
        TaskTable {
            schedule,
            listing,
            shared,
            kind,
            entries: BTreeMap::new(),
            notes,
            pending: VecDeque::new(),
            handler: None,
            sweeps: None,
            waiters: Waiters::default(),
            started: started.into(),
            last_arrival: 0,
        }
    }

    /// Returns how many tasks this run has started, if a new table needs nothing else to take the place of this one.
    ///
    /// A parked actor has room for only 32 bits, so a run that has started more keeps its table.
    pub(in crate::actor) fn started_if_unused(&self) -> Option<u32> {
        let has_sweeps = self.sweeps.as_ref().is_some_and(|sweeps| !sweeps.is_unused());
        if self.listing.is_some() || !self.entries.is_empty() || has_sweeps || !self.schedule.is_unused() {
            return None;
        }
        self.started.try_into().ok()
    }

    /// Notes a request that the actor has taken, which may show that an attempt is waiting for its tasks.
    pub(in crate::actor) fn note_request(&self, received: &Received) {
        store_only!();
        if let Some(asker) = Asker::of(received) {
            self.shared.pressed.note_call(&asker, self.shared.now());
        }
    }

    /// Returns how the limits would change with the state that a handler has left. [`follow_state`](Self::follow_state) makes them.
    pub(in crate::actor) fn limit_changes(&self, state: &dyn Any) -> LimitChanges {
        self.schedule.limit_changes(state)
    }

    /// Returns what a handler with these changes has to wait for before it is kept: the listing, if they may end a hold.
    ///
    /// Its commit has to release the first stored task (K14), and only the listing tells which that is.
    pub(in crate::actor) fn listing_before(&mut self, changes: &LimitChanges) -> Option<oneshot::Receiver<()>> {
        let listing = self.listing.as_mut().filter(|_| self.schedule.may_end_hold(changes))?;
        Some(listing.end())
    }

    /// Follows a handler that is kept and may have changed the state. Returns what has to be committed before that handler's effects.
    pub(in crate::actor) fn follow_state(&mut self, changes: LimitChanges) -> Vec<Effects> {
        self.schedule.change_limits(changes);
        for queue in &mut self.schedule.queues {
            queue.retry_preparation();
        }
        self.release_first_tasks()
    }

    /// Adds the rows for the tasks that a handler has started or ended to its effects. [`apply`](Self::apply) follows unless it fails.
    pub(in crate::actor) fn prepare(&mut self, effects: &mut Effects, limit_changes: &LimitChanges) -> Changes {
        let asked = effects.take_tasks();
        if effects.deletes {
            effects.forget_task_rows();
            return Changes(Vec::new());
        }
        let now = self.shared.now();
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
            let begins_at_once = new.not_before <= now && *room > 0 && limit_changes.is_empty();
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
        self.schedule.queue(&known).room(now, self.listing.is_none())
    }

    /// An attempt that begins at once is opened by the same commit (K4). A task that waits is not, or every stop would have to close it.
    fn new_head(&mut self, new: &NewTask, now: u64, begins_at_once: bool) -> Head {
        self.started += 1;
        let serial = Serial { token: self.shared.child.token().unwrap_or(0), number: self.started };
        let start_time = if new.not_before > now { new.not_before } else { 0 };
        Head {
            id: serial.to_id(),
            created: now,
            attempts: begins_at_once.into(),
            is_open: begins_at_once,
            not_before: start_time,
            start_time,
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
                    if let Some(task) = self.insert_new(name, new, head) {
                        let is_near = self.is_near(&task);
                        created.push((task, is_near));
                    }
                }
                None => self.waiters.answer(&name, effects),
            }
        }

        let shared = self.shared.clone();
        effects.after_commit.push(Box::new(move |_, _| {
            drop(ended);
            for (task, is_near) in &created {
                task.progress().is_committed = true;
                if !is_near {
                    task.unload_input();
                }
            }
            shared.send(Note::Changed);
        }));
    }

    /// Whether a task that has just been queued is likely to begin soon.
    fn is_near(&mut self, task: &LiveTask) -> bool {
        let is_due = task.progress().head.not_before <= self.shared.now();
        is_due && self.schedule.queue(&task.task_type).len() <= LOADED_INPUTS_MAX
    }

    fn insert_new(&mut self, name: Arc<str>, new: NewTask, head: Head) -> Option<Arc<LiveTask>> {
        let task_type = self.task_type(new.task_type)?;
        let rows = [true, head.input.is_none(), false];
        self.last_arrival = self.last_arrival.max(head.created);
        if let Some(listing) = &mut self.listing {
            listing.note_arrival(self.last_arrival);
        }
        let progress = Progress {
            input: Some(new.input),
            is_attempt_pending: head.is_open,
            asker: new.asker.map(|asker| asker.id),
            arrival: self.last_arrival,
            head,
            ..Progress::default()
        };
        let task = self.new_live_task(&name, task_type, progress);
        self.entries.insert(name, Entry { task: Some(task.clone()), worker: None, rows, is_cancelling: false });
        self.enqueue(task.clone());
        Some(task)
    }

    fn task_type(&self, name: &str) -> Option<Arc<TaskType>> {
        self.kind.task_types.iter().find(|task_type| task_type.name == name).cloned()
    }

    /// The task has to be put into an entry.
    fn new_live_task(&mut self, name: &Arc<str>, task_type: Arc<TaskType>, progress: Progress) -> Arc<LiveTask> {
        let child = &self.shared.child;
        let head = &progress.head;
        let mut described = head.describe(child.id(), name, task_type.name, self.shared.now());
        if progress.is_attempt_pending {
            described.attempt -= 1;
        }
        let queue = self.schedule.queue(&task_type);
        queue.table_len += 1;
        let monitor = TaskMonitor::new(child, task_type.name, described, head.start_delay(), queue.shown.clone());
        Arc::new(LiveTask {
            shared: self.shared.clone(),
            task_type,
            name: name.clone(),
            id: head.id.clone(),
            serial: Serial::of_id(&head.id).unwrap_or_default(),
            metadata: head.metadata.clone(),
            monitor,
            progress: Mutex::new(progress),
        })
    }

    fn enqueue(&mut self, task: Arc<LiveTask>) {
        self.schedule.queue(&task.task_type).push(task);
    }

    /// Returns whether the task was waiting for a turn.
    fn dequeue(&mut self, task: &LiveTask) -> bool {
        self.schedule.queue(&task.task_type).remove(task)
    }

    /// Takes a task out of the table. Its work goes on until the entry is dropped.
    fn remove(&mut self, name: &str) -> Option<Entry> {
        let entry = self.entries.remove(name)?;
        if let Some(task) = &entry.task {
            self.dequeue(task);
            self.schedule.queue(&task.task_type).table_len -= 1;
        }
        Some(entry)
    }

    /// Returns `None` if the task was ended or replaced, or is about to be cancelled.
    fn entry_of(&mut self, task: &Arc<LiveTask>) -> Option<&mut Entry> {
        let is_current = |entry: &&mut Entry| entry.task.as_ref().is_some_and(|own| Arc::ptr_eq(own, task));
        self.entries.get_mut(&task.name).filter(is_current).filter(|entry| !entry.is_cancelling)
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
            Note::Listed(stored, more) => to_commit = self.resume_listed(stored, more.is_none()),
            Note::Changed => {}
            Note::TimerFired => self.schedule.note_timer(),
            Note::SliceCommitted => self.sweeps.get_or_insert_default().end_slice(),
            Note::HoldsDue => self.sweep_holds(),
            Note::Waits(task) => {
                if let Some(entry) = self.entry_of(&task) {
                    entry.worker = None;
                    task.show_wait();
                    self.enqueue(task.clone());
                    if !self.is_near(&task) {
                        task.unload_input();
                    }
                }
            }
            Note::Commit(task, rows, sender) => {
                if let Some(mut effects) = self.row_effects(&task, rows) {
                    effects.after_commit.push(Box::new(|_, _| _ = sender.send(())));
                    to_commit.push(effects);
                }
            }
            Note::Publish(task, publish) => {
                if self.entry_of(&task).is_some() {
                    publish(subscribers);
                }
            }
            Note::Prepare(preparation) => self.queue_preparation(preparation),
            Note::Failed(task) => self.pending.push_back(Pending::Failed(task)),
            Note::Finished(task, failed) => self.pending.push_back(Pending::Finished(task, failed)),
        }
        Poll::Ready(to_commit)
    }

    /// Begins the attempts whose turn has come, and returns what has to be committed. That must follow at once, before any handler.
    pub(in crate::actor) fn advance(&mut self, cx: &mut Context<'_>) -> Vec<Effects> {
        // New tasks wait for the listing, so that they don't overtake stored ones (K11). A run that stops can begin nothing, and its
        // queues must still say what they were waiting for.
        if self.listing.is_some() || self.shared.child.is_stopping() {
            return Vec::new();
        }
        let mut to_commit = self.advance_sweeps();
        for (task, turn) in self.schedule.take_turns(cx) {
            let awake = self.shared.child.keep_awake();
            if let Some(entry) = self.entry_of(&task) {
                entry.worker = Some(Spawned::new(worker::work(task, turn, awake)));
            }
        }
        self.time_holds();
        to_commit.extend(self.release_first_tasks());
        to_commit
    }

    /// Returns `None` if the table no longer holds the task.
    fn row_effects(&mut self, task: &Arc<LiveTask>, rows: Vec<Row>) -> Option<Effects> {
        self.entry_of(task)?.note_rows(&rows);
        let mut effects = Effects::default();
        for row in rows {
            effects.put_task_row(row);
        }
        Some(effects)
    }
}
