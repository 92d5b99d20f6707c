//! Takes over the tasks that a run finds in the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::requests::TaskRequest;
use super::{Entry, Spawned, TaskTable};
use crate::actor::effects::Effects;
use crate::actor::kind::KindState;
use crate::actor::tasks::job::{Job, Note, Outcome, Owner, Progress};
use crate::actor::tasks::{TaskError, worker};
use crate::for_actors::Awake;
use crate::for_actors::task_rows::{self, Head, Part, Serial, StoredHead, StoredTask, StoredTasks, Value};

/// The read of the stored tasks. Handlers do not wait for it, so it may list tasks that they have ended since.
pub(super) struct Listing {
    ended: BTreeSet<Arc<str>>,
    /// The requests about tasks, which do wait for it.
    pub(super) requests: Vec<TaskRequest>,
    _reader: Spawned,
    _awake: Awake,
}

impl Listing {
    pub(super) fn begin(owner: &Arc<Owner>, kind: &Arc<KindState>) -> Self {
        let awake = owner.child.keep_awake();
        let owner = owner.clone();
        let kind = kind.clone();
        let reader = Spawned::new(async move {
            let stored = kind.listings.read(&owner.child).await;
            owner.send(Note::Listed(stored));
        });
        Listing { ended: BTreeSet::new(), requests: Vec::new(), _reader: reader, _awake: awake }
    }

    /// Aborts the read, and returns the requests that have waited for it.
    fn into_requests(self) -> Vec<TaskRequest> {
        self.requests
    }

    pub(super) fn note_ended(&mut self, name: &Arc<str>) {
        self.ended.insert(name.clone());
    }
}

/// Counts a crash if the last run has left an attempt open (K4).
fn count_crash(head: &mut Head) {
    if head.is_open {
        head.crashes = head.crashes.saturating_add(1);
        if head.is_alone {
            head.lone_crashes = head.lone_crashes.saturating_add(1);
        }
    }
    head.is_open = false;
    head.is_alone = false;
}

fn decode_error(encoded: &[u8]) -> Outcome {
    Err(task_rows::decode(encoded).unwrap_or_else(TaskError::Failed))
}

impl TaskTable {
    /// Ends the listing of an actor that a handler deletes, which so has no stored tasks.
    pub(super) fn end_listing(&mut self, effects: &mut Effects) {
        let Some(listing) = self.listing.take() else { return };
        for request in listing.into_requests() {
            request.answer_without_tasks(effects);
        }
    }

    /// Returns what has to be committed.
    pub(super) fn resume_all(&mut self, stored: StoredTasks) -> Vec<Effects> {
        let Some(listing) = self.listing.take() else { return Vec::new() };
        self.owner.child.forget_reported_tasks();
        let mut tasks = Vec::new();
        for (name, task) in stored.into_iter().filter(|(name, _)| !listing.ended.contains(name)) {
            let rows = Part::ALL.map(|part| task.has(part));
            self.entries.insert(name, Entry { job: None, worker: None, rows });
            if let Some(head) = task.head() {
                tasks.push((head, task));
            }
        }
        tasks.sort_by_cached_key(|(stored, _)| Serial::of_id(&stored.head.id));

        // Several nodes have estimated the store's clock for these times. They must not contradict the order of the tasks.
        let latest = self.first_own_arrival().unwrap_or_else(|| self.owner.now());
        let mut arrival = 0;
        let mut to_commit = Vec::new();
        for (stored, task) in tasks {
            arrival = stored.head.created.max(arrival).min(latest);
            if let Some(effects) = self.resume(stored, &task, arrival) {
                to_commit.push(effects);
            }
        }
        self.last_arrival = self.last_arrival.max(arrival);
        for request in listing.requests {
            to_commit.extend(self.handle(request));
        }
        to_commit
    }

    /// Returns the earliest arrival of the tasks that handlers have started during the listing.
    fn first_own_arrival(&self) -> Option<u64> {
        let jobs = self.entries.values().filter_map(|entry| entry.job.as_ref());
        jobs.map(|job| job.progress().arrival).min()
    }

    /// Continues a task, unless this node does not know its type or its rows are not whole. Returns what has to be committed.
    fn resume(&mut self, stored: StoredHead, task: &StoredTask, arrival: u64) -> Option<Effects> {
        let now = self.owner.now();
        let Some(task_type) = self.task_type(&stored.task_type) else {
            self.kind.report_unknown_task(self.owner.child.id(), &stored.task_type);
            self.owner.child.report_unknown_task(stored.describe(now));
            return None;
        };
        let StoredHead { name, mut head, is_deferred, .. } = stored;
        let input = match (&head.input, task.value(Part::Input, &head.id)) {
            (Some(input), _) => input.clone(),
            (None, Some(Value::Input(input))) => input,
            (None, _) => return None,
        };

        let has_crashed_alone = head.is_open && head.is_alone;
        count_crash(&mut head);
        let stored_hold = std::mem::take(&mut head.held_until);
        let mut progress = Progress { arrival, stored_hold, is_committed: true, ..Progress::default() };
        match task.value(Part::Progress, &head.id) {
            Some(Value::Checkpoint(checkpoint)) => progress.checkpoint = Some(checkpoint),
            Some(Value::Output(output)) => progress.outcome = Some(Ok(output)),
            Some(Value::Error(error)) => progress.outcome = Some(decode_error(&error)),
            Some(Value::Input(_)) | None => {}
        }

        let has_crashed_too_often = task_type.options.crashes_max.is_some_and(|max| head.lone_crashes >= max);
        let is_given_up = has_crashed_too_often && progress.outcome.is_none();
        if is_given_up {
            progress.outcome = Some(Err(TaskError::crashed()));
            // That backoff was for another attempt. After any other crash, `finish` may have been the cause.
            if has_crashed_alone {
                head.not_before = 0;
            }
        }

        let has_outcome = progress.outcome.is_some();
        // Scans would find the task again and again, and no node would look ahead to it (K10).
        let must_be_deferred = !has_outcome && !is_deferred && head.not_before > now;
        progress.head = head.clone();
        let job = self.new_job(&name, task_type, input, progress);
        if is_given_up {
            job.monitor.fail(&TaskError::crashed().to_string().into(), true);
        } else {
            job.monitor.report_crashes(&head);
        }

        self.entries.get_mut(&name)?.job = Some(job.clone());
        if has_outcome {
            self.begin_finish(job);
            return None;
        }
        self.enqueue(job.clone());
        if must_be_deferred { self.row_effects(&job, vec![job.head_row()]) } else { None }
    }

    /// Has the outcome of a job handled, which has no worker.
    pub(super) fn begin_finish(&mut self, job: Arc<Job>) {
        let awake = self.owner.child.keep_awake();
        if let Some(entry) = self.entry_of(&job) {
            entry.worker = Some(Spawned::new(worker::finish_stored(job, awake)));
        }
    }
}
