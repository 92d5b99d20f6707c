//! Leaves the tasks that are scheduled for much later in the store, so that an actor with very many of them starts quickly (K19).
//!
//! Such a *distant* task has had no attempt and holds up no other task, so the run does not need it to decide what begins. A handler can
//! replace or cancel it by its name. The run lists the distant tasks only when the first of them may be due soon, or when a request asks
//! for a task that it does not know. Other tasks go on beginning during that second listing.
//!
//! - **K19** A head that only waits for its start time has a mark in its id. Such a task is distant if that time is more than an hour away.
//!   Once a listing has read a full page with a distant task, it leaves the remaining distant tasks in the store. A second listing reads
//!   them shortly before that hour ends, or when a request names an unknown task or covers all tasks. It waits for the run's earlier
//!   commits, and ignores the tasks that have ended since. Without that wait, a finished task would run again.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::requests::TaskRequest;
use super::resuming::pass_in_parts;
use super::{Spawned, TaskTable};
use crate::actor::execution::effects::Effects;
use crate::actor::tasks::live_task::{Note, RunShared};
use crate::for_actors::task_rows::{LeftOut, StoredTask};
use crate::for_actors::{Awake, LOOKAHEAD, Timer, micros};

/// What a run knows of the tasks that it has left in the store.
pub(super) struct Distant {
    names: LeftOut,
    /// None of the tasks is due before this time.
    needed_from: u64,
    listing: Option<SecondListing>,
    _timer: Timer,
}

/// The read of the distant tasks. It also returns tasks that the table has, or has had.
struct SecondListing {
    /// The names of the tasks that have ended since it began. The store may still have had those.
    ended: BTreeSet<Arc<str>>,
    requests: Vec<TaskRequest>,
    _reader: Spawned,
    _awake: Awake,
}

impl Distant {
    /// Whether a task that the table lacks may be due, and would be overtaken.
    pub(super) fn may_be_due(&self, now: u64) -> bool {
        self.needed_from <= now
    }

    pub(super) fn note_ended(&mut self, name: &str) {
        if let Some(listing) = &mut self.listing {
            listing.ended.insert(name.into());
        }
    }

    /// Aborts the read, and returns the requests that have waited for it.
    pub(super) fn into_requests(self) -> Vec<TaskRequest> {
        self.listing.map(|listing| listing.requests).unwrap_or_default()
    }
}

/// Reads the tasks with these names once `committed` has resolved, and passes them to the table.
async fn read(shared: Arc<RunShared>, names: LeftOut, committed: oneshot::Receiver<()>) {
    // An error means that the commit has failed, which ends the run.
    if committed.await.is_err() {
        return;
    }
    let tasks = shared.listings.read_left_out(&shared.child, names).await;
    pass_in_parts(&shared, Vec::from_iter(tasks), Note::ListedDistant).await;
}

impl TaskTable {
    /// Notes that the first listing has ended, and has left tasks out.
    pub(super) fn leave_distant(&mut self, names: LeftOut, needed_from: u64) {
        let shared = self.shared.clone();
        let list_at = needed_from.saturating_sub(micros(2 * LOOKAHEAD));
        let _timer = self.kind.timetable.set_timer(list_at, Box::new(move || shared.send(Note::DistantDue)));
        self.distant = Some(Box::new(Distant { names, needed_from, listing: None, _timer }));
    }

    /// Whether an operator's change of all tasks has to wait for the second listing.
    pub(super) fn does_change_need_distant(&self) -> bool {
        self.distant.is_some() && self.sweeps.as_ref().is_some_and(|sweeps| sweeps.has_change())
    }

    /// Begins the second listing, unless it has begun or no task was left out. `request` is handled when that has ended.
    ///
    /// Returns effects that must be queued. The read waits for their commit, so it finds no task that has ended before now.
    pub(super) fn list_distant(&mut self, request: Option<TaskRequest>) -> Vec<Effects> {
        let Some(distant) = &mut self.distant else { return Vec::new() };
        if let Some(listing) = &mut distant.listing {
            listing.requests.extend(request);
            return Vec::new();
        }

        let (notify, committed) = oneshot::channel();
        distant.listing = Some(SecondListing {
            ended: BTreeSet::new(),
            requests: Vec::from_iter(request),
            _reader: Spawned::new(read(self.shared.clone(), distant.names.clone(), committed)),
            _awake: self.shared.child.keep_awake(),
        });
        let mut effects = Effects::default();
        effects.on_commit(Box::new(|_, _| _ = notify.send(())));
        vec![effects]
    }

    /// Takes over a part of the second listing. Returns what has to be committed.
    pub(super) fn resume_distant(&mut self, stored: Vec<(Arc<str>, StoredTask)>, is_last: bool) -> Vec<Effects> {
        let Some(distant) = self.distant.take() else { return Vec::new() };
        let mut to_commit = Vec::new();
        for (name, mut stored_task) in stored {
            let has_ended = distant.listing.as_ref().is_some_and(|listing| listing.ended.contains(&name));
            if has_ended || self.entries.contains_key(&name) {
                continue;
            }
            self.insert_stored(name, &stored_task);
            let Some(head) = stored_task.head.take() else { continue };
            // The start time of the task decides its position in the queue, so it needs no time of arrival.
            to_commit.extend(self.resume(head, &stored_task, 0));
        }

        if !is_last {
            self.distant = Some(distant);
            return to_commit;
        }
        for request in distant.into_requests() {
            to_commit.extend(self.handle(request));
        }
        to_commit
    }
}
