//! The tasks of one run, and the only place that commits their rows.
//!
//! Handlers start and cancel tasks, while workers store checkpoints and failures at any time. If each wrote to the store by itself, a late
//! write could bring back a cancelled task or overwrite its successor. So all changes go through the table, which runs in the actor's loop.
//! It knows which task currently has each name, ignores all others, and turns the rest into effects for the actor's one queue of commits
//! (K9).
//!
//! A handler's changes take three steps. [`TaskTable::prepare`] adds their rows to its effects, which can still make it fail.
//! [`TaskTable::apply`] changes the table once the handler is certain to be kept. Only after the commit are the workers of ended tasks
//! aborted, and new tasks allowed to begin.
//!
//! `resuming` takes over the tasks in the store, except for the `distant` ones, and `stopping` leaves them there. `holds` keeps the store from starting an actor whose
//! tasks can't begin. `pending` has the calls that need the actor's state. `requests` answers waiting callers and operators, and `sweeps`
//! changes all tasks in slices. `rate_records` keeps the usage of long rates in the store.
//!
//! - **K1** A task begins after the commit that has created it, so that no card is charged for an order that does not exist. Its result
//!   goes to an ordinary handler, whose commit removes the task, so that the result is applied once.
//! - **K9** Only the table commits rows, in the actor's queue of commits and also while a handler awaits. It ignores the checkpoints,
//!   results and progress of a task that it no longer holds. Otherwise a late checkpoint could overwrite that of its successor, open a
//!   second commit (A5), or store a half-finished state.

mod distant;
mod holds;
mod pending;
mod rate_records;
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
use crate::actor::api::streams::Subscribers;
use crate::actor::execution::effects::Effects;
use crate::actor::execution::kind::KindState;
use crate::actor::execution::panics::guarded;
use crate::for_actors::task_rows::{Head, INLINE_BYTES_MAX, Part, Row, Serial, Value};
use crate::for_actors::{Metadata, TaskMonitor, store_only};
use crate::{ChildContext, Received};
use distant::Distant;
use pending::{CurrentHandler, Pending};
pub(in crate::actor) use pending::{Finished, TaskStep};
pub(in crate::actor) use requests::TaskRequest;
use requests::Waiters;
use resuming::Listing;
use sweeps::Sweeps;

/// A waiting task keeps a large input in memory only if it is due, and its queue is no longer than this. Otherwise a backlog would fill the
/// memory. The others read their input again before their attempt.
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

/// What the table has under one name.
struct Entry {
    /// `None` if this node does not know the task's type, or the store has no head for it. The entry then only stands for the rows (K8).
    task: Option<Arc<LiveTask>>,
    /// `None` while the task waits for a turn. Dropping it aborts the attempt.
    worker: Option<Spawned>,
    /// Which rows the store has or is about to have, indexed by [`Part`]. Only those need removing when the task ends.
    rows: [bool; 3],
    /// Whether an operator's cancel of all tasks covers this one, and has not reached it yet. It neither waits nor runs meanwhile (K16).
    is_cancelling: bool,
}

impl Entry {
    fn note_rows(&mut self, rows: &[Row]) {
        for row in rows {
            self.rows[row.key.part as usize] = true;
        }
    }
}

/// The tasks that a handler has started or ended, on their way from [`TaskTable::prepare`] to [`TaskTable::apply`].
pub(in crate::actor) struct Changes(Vec<Change>);

/// The end of the task that has this name, if there is one, and perhaps the start of another.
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
    /// The read of the stored tasks, while it is under way. `entries` is incomplete until then.
    listing: Option<Listing>,
    /// `None` unless the listing has left tasks in the store. `entries` lacks those.
    distant: Option<Box<Distant>>,
    notes: mpsc::UnboundedReceiver<Box<Note>>,
    /// The calls that workers have asked for, and that have to wait until no handler is running.
    pending: VecDeque<Pending>,
    handler: Option<CurrentHandler>,
    /// `None` until the first sweep or its timer is needed, because most runs have neither.
    sweeps: Option<Box<Sweeps>>,
    waiters: Waiters,
    /// How many tasks this run has started. With the run's token, that count makes each id unique.
    started: u64,
    /// The arrival of the latest task. No new task gets an earlier one, even if the store's clock goes back.
    last_arrival: u64,
}

impl TaskTable {
    /// Begins to read the stored tasks if there may be any. `started` is the number of tasks that this run had started before it was
    /// parked.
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
            distant: None,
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

    /// Returns how many tasks this run has started, if that count is all that the table still holds. The actor can then be parked without
    /// it.
    ///
    /// A parked actor has room for only 32 bits, so a run that has started more keeps its table.
    pub(in crate::actor) fn started_if_unused(&self) -> Option<u32> {
        let has_sweeps = self.sweeps.as_ref().is_some_and(|sweeps| !sweeps.is_unused());
        if !self.knows_all_tasks() || !self.entries.is_empty() || has_sweeps || !self.schedule.is_unused() {
            return None;
        }
        self.started.try_into().ok()
    }

    /// Whether every task in the store has an entry.
    fn knows_all_tasks(&self) -> bool {
        self.listing.is_none() && self.distant.is_none()
    }

    /// Notes a request that the actor has taken, which may show that an attempt is waiting for its tasks.
    pub(in crate::actor) fn note_request(&self, received: &Received) {
        store_only!();
        if let Some(asker) = Asker::of(received) {
            self.shared.pressed.note_call(&asker, self.shared.now());
        }
    }

    /// Returns how the limits would change with the state that a handler has left. [`follow_state`](Self::follow_state) applies the
    /// changes.
    pub(in crate::actor) fn limit_changes(&self, state: &dyn Any) -> LimitChanges {
        self.schedule.limit_changes(state)
    }

    /// Returns a channel that closes at the end of the listing, if a handler with these changes has to wait for that before it is kept.
    ///
    /// A handler that ends a pause or a similar limit must release the first stored task from its hold in the same commit. After a crash
    /// nothing would otherwise start the actor. Only the listing tells which task is the first (K14).
    pub(in crate::actor) fn listing_before(&mut self, changes: &LimitChanges) -> Option<oneshot::Receiver<()>> {
        let listing = self.listing.as_mut()?;
        if !self.schedule.may_end_hold(changes) {
            return None;
        }
        Some(listing.end())
    }

    /// Applies the limits of a handler that is kept and may have changed the state. Returns effects that must be queued before the
    /// handler's.
    pub(in crate::actor) fn follow_state(&mut self, changes: LimitChanges) -> Vec<Effects> {
        self.schedule.change_limits(changes);
        for queue in &mut self.schedule.queues {
            queue.retry_preparation();
        }
        self.release_first_tasks()
    }

    /// Adds the rows for the tasks that a handler has started or ended to its effects. It changes no entry, because the handler may still
    /// fail, for example if the rows exceed the limits of a commit. Otherwise [`apply`](Self::apply) follows.
    pub(in crate::actor) fn prepare(&mut self, effects: &mut Effects, limit_changes: &LimitChanges) -> Changes {
        let asked = effects.take_tasks();
        if effects.deletes {
            effects.forget_task_rows();
            return Changes(Vec::new());
        }
        let now = self.shared.now();
        // For each type, how many more of the new tasks are expected to begin at once.
        let mut rooms = BTreeMap::new();
        let mut changes = Vec::new();
        for (name, new) in asked {
            // Remove the rows of the task that has this name. Until all tasks are known, the store may have any row of one that is not in the
            // table. Afterwards the head is still removed for an unknown name, to force a commit. That fails if this run has been
            // replaced by one that has such a task, so the caller is not told that it was cancelled.
            let may_be_stored = !self.knows_all_tasks();
            let rows = self.entries.get(&name).map_or([true, may_be_stored, may_be_stored], |entry| entry.rows);
            for part in Part::ALL.into_iter().filter(|part| rows[*part as usize]) {
                effects.remove_task_row(&name, part);
            }
            let Some(new) = new else {
                changes.push(Change { name, new: None });
                continue;
            };

            let room = rooms.entry(new.task_type).or_insert_with(|| self.room_for(new.task_type, now));
            // The room was estimated with the limits before this handler, so it says nothing if the handler changes them.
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

    /// Returns the head of a new task. If the task is expected to begin at once, the head opens its first attempt, which saves a commit
    /// (K4). A task that waits is not opened, because every stop would have to close it, and a crash would be counted against it.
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

    /// Changes the table for a handler that is kept.
    ///
    /// Ended tasks leave the table at once, so that no later handler gets their result. Their workers stop, and new tasks begin, only when
    /// the handler is committed (K1, K2).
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
                // The listing may still return the old task with this name.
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
        effects.on_commit(Box::new(move |_, _| {
            // This aborts the workers of the ended tasks.
            drop(ended);
            for (task, is_near) in &created {
                task.progress().is_committed = true;
                // Only now does the store have the input, so that it can be read again.
                if !is_near {
                    task.unload_input();
                }
            }
            shared.send(Note::Changed);
        }));
    }

    /// Whether a task that has just been queued is likely to begin soon, so that its input is worth keeping in memory.
    fn is_near(&mut self, task: &LiveTask) -> bool {
        let is_due = task.progress().head.not_before <= self.shared.now();
        is_due && self.schedule.queue(&task.task_type).len() <= LOADED_INPUTS_MAX
    }

    /// Adds a task that a handler has started to the table and to its queue.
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

    /// Creates a task and shows it to operators. The caller must put it into an entry, because the queue counts it from now on.
    fn new_live_task(&mut self, name: &Arc<str>, task_type: Arc<TaskType>, progress: Progress) -> Arc<LiveTask> {
        let child = &self.shared.child;
        let head = &progress.head;
        let mut described = head.describe(child.id(), name, task_type.name, self.shared.now());
        // Operators see only the attempts that have begun.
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
        if let Some(distant) = &mut self.distant {
            distant.note_ended(name);
        }
        let entry = self.entries.remove(name)?;
        if let Some(task) = &entry.task {
            self.dequeue(task);
            self.schedule.queue(&task.task_type).table_len -= 1;
        }
        Some(entry)
    }

    /// Returns the entry of this very task. Returns `None` if it has ended, another task has taken its name, or it is about to be
    /// cancelled.
    fn entry_of(&mut self, task: &Arc<LiveTask>) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(&task.name)?;
        let is_current = entry.task.as_ref().is_some_and(|own| Arc::ptr_eq(own, task));
        if is_current && !entry.is_cancelling { Some(entry) } else { None }
    }

    /// Handles the next note, and returns its effects. The caller must queue those before any handler's, so that the store gets the changes
    /// in the order in which the table has made them.
    pub(in crate::actor) fn poll_note(
        &mut self,
        cx: &mut Context<'_>,
        subscribers: &mut Subscribers,
    ) -> Poll<Vec<Effects>> {
        let Poll::Ready(Some(note)) = self.notes.poll_recv(cx) else { return Poll::Pending };
        let mut to_commit = Vec::new();
        match *note {
            Note::Listed(stored, more) => to_commit = self.resume_listed(stored, more.is_none()),
            Note::LeftOut(names, needed_from) => {
                if let Some(listing) = &mut self.listing {
                    listing.left_out = Some((names, needed_from));
                }
            }
            Note::DistantDue => to_commit = self.list_distant(None),
            Note::ListedDistant(stored, more) => to_commit = self.resume_distant(stored, more.is_none()),
            Note::Changed => {}
            Note::TimerFired => self.schedule.note_timer(),
            Note::SliceCommitted => self.sweeps.get_or_insert_default().end_slice(&mut to_commit),
            Note::HoldsDue => self.sweep_holds(),
            Note::Waits(task) => {
                if let Some(entry) = self.entry_of(&task) {
                    entry.worker = None;
                    let copy = task.take_prepared_copy();
                    _ = guarded(|| drop(copy));
                    task.show_wait();
                    self.enqueue(task.clone());
                    if !self.is_near(&task) {
                        task.unload_input();
                    }
                }
            }
            Note::Commit(task, rows, sender) => to_commit.extend(self.commit_for_worker(&task, rows, sender)),
            // Only the table knows whether the handler's commit is queued already, after which the mark must not return.
            Note::StoreFailure(task, sender) => {
                to_commit.extend(self.commit_for_worker(&task, task.marked_rows(), sender))
            }
            Note::Publish(task, publish) => {
                if self.entry_of(&task).is_some() {
                    publish(subscribers);
                }
            }
            Note::Prepare(preparation) => self.queue_preparation(preparation),
            Note::Failed(task, committed) => self.pending.push_back(Pending::Failed(task, committed)),
            Note::Finished(task, failed) => self.pending.push_back(Pending::Finished(task, failed)),
        }
        Poll::Ready(to_commit)
    }

    /// Continues the sweeps, and spawns a worker for each task whose turn has come. Returns effects, as [`poll_note`](Self::poll_note)
    /// does.
    pub(in crate::actor) fn advance(&mut self, cx: &mut Context<'_>) -> Vec<Effects> {
        // New tasks wait for the listing, so that they don't overtake stored ones (K11). A run that is stopping can begin nothing. Its
        // queues are not polled either, because `stop` needs to know what they were waiting for before.
        let lacks_due_tasks = self.distant.as_ref().is_some_and(|distant| distant.may_be_due(self.shared.now()));
        if self.listing.is_some() || lacks_due_tasks || self.shared.child.is_stopping() {
            return Vec::new();
        }
        let mut to_commit = self.advance_sweeps();
        // A change of all tasks waits for the distant ones, and no task may begin that it is about to cancel (K16).
        if self.does_change_need_distant() {
            return to_commit;
        }
        for (task, turn) in self.schedule.take_turns(cx) {
            let awake = self.shared.child.keep_awake();
            if let Some(entry) = self.entry_of(&task) {
                entry.worker = Some(Spawned::new(worker::work(task, turn, awake)));
            }
        }
        self.time_holds();
        // The turns have put other tasks in front, which may still be held in the store.
        to_commit.extend(self.release_first_tasks());
        to_commit
    }

    /// Returns the effects that store these rows of a task and then notify its worker, or `None` if the table no longer has the task.
    fn commit_for_worker(
        &mut self,
        task: &Arc<LiveTask>,
        rows: Vec<Row>,
        worker: oneshot::Sender<()>,
    ) -> Option<Effects> {
        let mut effects = self.row_effects(task, rows)?;
        self.add_rate_record(task, &mut effects);
        effects.on_commit(Box::new(|_, _| _ = worker.send(())));
        Some(effects)
    }

    /// Returns the effects that store these rows of a task, or `None` if the table no longer has the task.
    fn row_effects(&mut self, task: &Arc<LiveTask>, rows: Vec<Row>) -> Option<Effects> {
        self.entry_of(task)?.note_rows(&rows);
        let mut effects = Effects::default();
        for row in rows {
            effects.put_task_row(row);
        }
        Some(effects)
    }
}
