//! Takes over the tasks that a run finds in the store.
//!
//! An actor may have a huge backlog, and its callers should not wait until that is read. So the *listing* runs beside the handlers, and
//! passes the tasks to the table in parts. Each head tells how the previous run has left its task: waiting, cut off by a crash, or with an
//! outcome that only needs `finish`. A task of a type that this node does not know is left as it is, so that a rollback loses nothing (K8).
//!
//! - **K8** A node leaves a task alone if it does not know its type, or can't read its input or its checkpoint.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::requests::TaskRequest;
use super::{Entry, Spawned, TaskTable};
use crate::actor::execution::effects::Effects;
use crate::actor::tasks::live_task::{Hold, LiveTask, Note, Outcome, Progress, RunShared};
use crate::actor::tasks::{TaskError, worker};
use crate::for_actors::task_rows::{self, Head, LeftOut, Part, RateRecord, Serial, StoredHead, StoredTask, Value};
use crate::for_actors::{Awake, TaskWait, micros};

/// How many stored tasks are taken over at a time. Other tokio tasks and the actor's handlers run in between.
const RESUMED_MAX: usize = 2_000;
/// A task that is scheduled for later than this is distant. Most runs end sooner, and never have to read it.
const NEAR: Duration = Duration::from_hours(1);

/// The read of the stored tasks. Handlers do not wait for it, so it may list tasks that they have ended since.
pub(super) struct Listing {
    /// The names that handlers have cancelled or reused meanwhile. The stored tasks with those names are ignored.
    ended: BTreeSet<Arc<str>>,
    /// The arrival of the last stored task so far.
    last_arrival: u64,
    /// The arrival of the first task that a handler has started meanwhile. No stored task may get a later one.
    first_own_arrival: Option<u64>,
    /// The requests about tasks. Unlike handlers, they wait for the listing.
    pub(super) requests: Vec<TaskRequest>,
    /// The names among which it has left distant tasks out, and the time before which none of those is due.
    pub(super) left_out: Option<(LeftOut, u64)>,
    /// The records of rates so far, by the names of their rows.
    rate_records: Vec<(Arc<str>, RateRecord)>,
    /// Is dropped with the listing, which wakes a handler that waits for that.
    end: Option<oneshot::Sender<()>>,
    _reader: Spawned,
    _awake: Awake,
}

impl Listing {
    pub(super) fn begin(shared: &Arc<RunShared>) -> Self {
        Listing {
            ended: BTreeSet::new(),
            last_arrival: 0,
            first_own_arrival: None,
            requests: Vec::new(),
            left_out: None,
            rate_records: Vec::new(),
            end: None,
            _awake: shared.child.keep_awake(),
            _reader: Spawned::new(read(shared.clone())),
        }
    }

    /// Aborts the read, and returns the requests that have waited for it.
    fn into_requests(self) -> Vec<TaskRequest> {
        self.requests
    }

    pub(super) fn note_ended(&mut self, name: &Arc<str>) {
        self.ended.insert(name.clone());
    }

    pub(super) fn note_arrival(&mut self, arrival: u64) {
        self.first_own_arrival.get_or_insert(arrival);
    }

    /// Returns a channel that is closed when the listing has ended.
    pub(super) fn end(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.end = Some(sender);
        receiver
    }
}

/// Reads the stored tasks, and passes them to the table in the order in which they were started.
async fn read(shared: Arc<RunShared>) {
    let needed_until = shared.now() + micros(NEAR);
    let (tasks, left_out) = shared.listings.read(&shared.child, needed_until).await;
    let mut tasks = Vec::from_iter(tasks);
    tasks.sort_by_cached_key(|(_, task)| task.head.as_ref().map(|stored| Serial::of_id(&stored.head.id)));
    // This run reports its tasks from now on. What an earlier one has left in the status would be there twice, or out of date.
    shared.child.forget_reported_tasks();
    if let Some(names) = left_out {
        shared.send(Note::LeftOut(names, needed_until));
    }
    pass_in_parts(&shared, tasks, Note::Listed).await;
}

/// Makes the note for a part of some stored tasks.
type PartNote = fn(Vec<(Arc<str>, StoredTask)>, Option<oneshot::Sender<()>>) -> Note;

pub(super) async fn pass_in_parts(shared: &RunShared, tasks: Vec<(Arc<str>, StoredTask)>, note: PartNote) {
    let mut tasks = tasks.into_iter();
    while tasks.len() > RESUMED_MAX {
        let (more, taken) = oneshot::channel();
        shared.send(note(tasks.by_ref().take(RESUMED_MAX).collect(), Some(more)));
        // The next part is sent only when the table has this one, so that the actor never takes over all of them in one poll.
        _ = taken.await;
        tokio::task::yield_now().await;
    }
    shared.send(note(tasks.collect(), None));
}

/// Counts a crash if the previous run has left an attempt open, and closes that (K4). An attempt that was committed before its rate had
/// room does not count, because it may never have begun (K13).
fn count_crash(head: &mut Head) {
    if head.is_open && !head.is_early {
        head.crashes = head.crashes.saturating_add(1);
        if head.is_alone {
            head.lone_crashes = head.lone_crashes.saturating_add(1);
        }
    }
    head.is_open = false;
    head.is_alone = false;
    head.is_early = false;
}

/// Decodes a stored error. If that fails, `finish` gets the reason as the error.
fn decode_error(encoded: &[u8]) -> Outcome {
    Err(task_rows::decode(encoded).unwrap_or_else(TaskError::Failed))
}

impl TaskTable {
    /// Abandons the listings because a handler deletes the actor, which removes all its stored tasks.
    pub(super) fn end_listing(&mut self, effects: &mut Effects) {
        let of_first = self.listing.take().map(Listing::into_requests);
        let of_second = self.distant.take().map(|distant| distant.into_requests());
        for request in of_first.into_iter().chain(of_second).flatten() {
            request.answer_without_tasks(effects);
        }
    }

    /// Takes over a part of the stored tasks. Returns what has to be committed.
    pub(super) fn resume_listed(&mut self, stored: Vec<(Arc<str>, StoredTask)>, is_last: bool) -> Vec<Effects> {
        let Some(mut listing) = self.listing.take() else { return Vec::new() };
        // Several nodes have estimated the store's clock for the times of creation, so those may contradict the order of the tasks. The
        // arrivals are adjusted so that they never fall, and are not later than those of this run's own tasks.
        let latest = listing.first_own_arrival.unwrap_or_else(|| self.shared.now());
        let mut to_commit = Vec::new();
        for (name, mut stored_task) in stored.into_iter().filter(|(name, _)| !listing.ended.contains(name)) {
            if let Some(record) = stored_task.rate_record() {
                listing.rate_records.push((name, record));
                continue;
            }
            self.insert_stored(name, &stored_task);
            let Some(stored) = stored_task.head.take() else { continue };
            listing.last_arrival = stored.head.created.min(latest).max(listing.last_arrival);
            to_commit.extend(self.resume(stored, &stored_task, listing.last_arrival));
        }
        self.last_arrival = self.last_arrival.max(listing.last_arrival);
        if !is_last {
            self.listing = Some(listing);
            return to_commit;
        }
        if let Some((names, needed_from)) = listing.left_out.take() {
            self.leave_distant(names, needed_from);
        }
        to_commit.extend(self.resume_rates(std::mem::take(&mut listing.rate_records)));
        for request in listing.into_requests() {
            to_commit.extend(self.handle(request));
        }
        to_commit
    }

    /// Even a task that this node can't run gets an entry, so that a handler or an operator can remove its rows.
    pub(super) fn insert_stored(&mut self, name: Arc<str>, stored_task: &StoredTask) {
        self.entries.insert(name, Entry { task: None, worker: None, rows: stored_task.rows(), is_cancelling: false });
    }

    /// Continues a task, unless this node does not know its type. Returns what has to be committed.
    pub(super) fn resume(&mut self, stored: StoredHead, stored_task: &StoredTask, arrival: u64) -> Option<Effects> {
        let now = self.shared.now();
        let Some(task_type) = self.task_type(&stored.task_type) else {
            self.kind.report_unknown_task(self.shared.child.id(), &stored.task_type);
            self.shared.child.report_unknown_task(stored.describe(now));
            return None;
        };
        let StoredHead { name, mut head, is_deferred, .. } = stored;
        let mut progress = Progress { arrival, is_committed: true, was_cut_off: head.is_open, ..Progress::default() };
        progress.input = match stored_task.value(Part::Input, &head.id) {
            Some(Value::Input(input)) => Some(input),
            _ => head.input.clone(),
        };
        let has_crashed_alone = head.is_open && head.is_alone;
        count_crash(&mut head);
        // A head that an earlier release has stored may have the start time only in `not_before`.
        if head.attempts == 0 && head.not_before > 0 {
            head.start_time = head.not_before;
        }

        // The hold and the usage of the rate were left for the time between two runs. They are taken out of the head, so that its next
        // commit does not store them again. A head from 0.1.5 has no reason, and its hold is always for a rate.
        let until = std::mem::take(&mut head.held_until);
        let reason = head.held_for.take().unwrap_or(TaskWait::Rate);
        progress.stored_hold = (until > 0).then_some(Hold { reason, until });
        let rate_usage = std::mem::take(&mut head.rate_usage);
        if let Some(&(last_begin, _)) = rate_usage.last() {
            progress.stored_last_begin = last_begin;
            self.schedule.queue(&task_type).limits.continue_from(&rate_usage, now);
        }
        match stored_task.value(Part::Progress, &head.id) {
            Some(Value::Checkpoint(checkpoint)) => progress.checkpoint = Some(checkpoint),
            Some(Value::Output(output)) => progress.outcome = Some(Ok(output)),
            Some(Value::Error(error)) => progress.outcome = Some(decode_error(&error)),
            Some(Value::Input(_)) | None => {}
        }

        let has_crashed_too_often = task_type.options.crashes_max.is_some_and(|max| head.lone_crashes >= max);
        // With a marked failure, the crashes have cut off `attempt_failed`, and only that is given up.
        let is_given_up = has_crashed_too_often && progress.outcome.is_none() && head.unhandled.is_none();
        if is_given_up {
            progress.outcome = Some(Err(TaskError::crashed()));
            // If the last crash has cut off an attempt, its backoff was for the next attempt, and `finish` need not wait. After any other
            // crash, `finish` itself may have been the cause, so the backoff stays.
            if has_crashed_alone {
                head.not_before = 0;
            }
        }

        let has_outcome = progress.outcome.is_some();
        // The head of a waiting task is not deferred if 0.1.4 has stored it. Every scan would start the actor for such a head, and no node
        // would start it on time, so it is written again (K10).
        let must_be_deferred = !has_outcome && !is_deferred && head.not_before > now;
        progress.head = head.clone();
        let task = self.new_live_task(&name, task_type, progress);
        if is_given_up {
            task.monitor.fail(&TaskError::crashed().to_string().into(), true);
        } else {
            task.monitor.report_crashes(&head);
        }

        self.entries.get_mut(&name)?.task = Some(task.clone());
        if has_outcome || head.unhandled.is_some() {
            self.begin_handlers(task);
            return None;
        }
        self.enqueue(task.clone());
        if must_be_deferred { self.row_effects(&task, vec![task.head_row()]) } else { None }
    }

    /// Spawns the worker that has the handlers called for a stored failure or outcome.
    fn begin_handlers(&mut self, task: Arc<LiveTask>) {
        let awake = self.shared.child.keep_awake();
        if let Some(entry) = self.entry_of(&task) {
            entry.worker = Some(Spawned::new(worker::handle_stored(task, awake)));
        }
    }
}
