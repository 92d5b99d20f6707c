//! What handlers have asked for beside a change of the state: messages, alarms, tasks, rows and replies.
//!
//! All of it must take effect with the state or not at all, so it is collected here until it is committed or undone. The store limits the
//! size of a commit. So the size is counted as the effects are added, and a handler that exceeds it fails by itself, where it would
//! otherwise fail a commit that it shares with others.

use std::collections::BTreeMap;
use std::ops::{Add, AddAssign};
use std::sync::Arc;

use crate::actor::api::streams::Subscribers;
use crate::actor::tasks::NewTask;
use crate::for_actors::Refusal;
use crate::for_actors::rows::{COMMIT_ROW_BYTES_MAX, COMMIT_WRITES_MAX, RowChanges};
use crate::for_actors::task_rows::{Part, Row, RowKey};
use crate::for_actors::{Time, store_only};
use crate::messages::{COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, Commit, Delivery, Message, MessageError};

const TOO_MANY_TASKS: &str =
    "a handler can start 2,000 tasks with 15 MiB of input: start a part, and set an alarm for the rest";

/// An action, such as sending a reply.
pub(in crate::actor) type Act = Box<dyn FnOnce(&mut Subscribers, Release<'_>) + Send>;

/// Why an action waits no longer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::actor) enum Release<'a> {
    /// The result of its handler stands.
    Confirmed,
    /// Its handler was [undone](Effects::undo) for this reason after it had returned.
    Undone(&'a Refusal),
    /// The store has not confirmed the run's token in time. Only an action that acknowledges a request gets this.
    Unconfirmed,
}

/// An action that waits for a commit (H4). It is dropped if the commit fails.
pub(super) struct AfterCommit {
    pub(super) act: Act,
    /// If the action acknowledges a request, until when the caller waits for that. Without a commit, such an action waits for a check of
    /// the run's token (H10).
    pub(super) acknowledges_until: Option<Time>,
}

/// How much of a commit's limits some writes take.
#[derive(Clone, Copy, Default)]
pub(in crate::actor) struct Size {
    count: usize,
    bytes: usize,
}

impl Size {
    /// Whether one commit can take this much of messages, alarms, cancellations and tasks.
    pub(super) fn fits_messages(self) -> bool {
        self.count <= COMMIT_MESSAGES_MAX && self.bytes <= COMMIT_BYTES_MAX
    }

    /// Whether one commit can take this much of writes to tables.
    fn fits_rows(self) -> bool {
        self.count <= COMMIT_WRITES_MAX && self.bytes <= COMMIT_ROW_BYTES_MAX
    }
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size { count: self.count + other.count, bytes: self.bytes + other.bytes }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        *self = *self + other;
    }
}

/// The effects of one handler, or of all that share a commit.
#[derive(Default)]
pub(in crate::actor) struct Effects {
    messages: Vec<Message>,
    /// `None` cancels an alarm.
    alarms: BTreeMap<String, Option<Message>>,
    /// `None` removes a row.
    task_rows: BTreeMap<RowKey, Option<Row>>,
    /// The size of the messages, alarms, cancellations and rows of tasks, which share one limit.
    size: Size,
    /// Why the handler fails, whatever it returns (H2).
    pub(in crate::actor) error: Option<String>,
    /// The tasks that the handler starts, or ends with `None`. Each has the number of its change, because tasks get their ids in the order
    /// in which they were started. The table turns them into rows before they are committed.
    tasks: BTreeMap<Arc<str>, (usize, Option<NewTask>)>,
    /// The number of the last change in `tasks`.
    task_changes: usize,
    /// The size of the inputs of the tasks that the handler starts.
    task_bytes: usize,
    /// The changes to tables and the recorded calls, for each handler that has any, and the sum of their sizes.
    pub(in crate::actor) rows: Vec<Arc<RowChanges>>,
    row_size: Size,
    /// Whether the actor is deleted.
    pub(in crate::actor) deletes: bool,
    /// Whether the state is saved even if it is unchanged.
    pub(in crate::actor) forces_save: bool,
    /// Whether the state is saved without its unknown fields.
    pub(in crate::actor) drops_unknown_fields: bool,
    /// The durable messages and alarms to acknowledge.
    pub(in crate::actor) done: Vec<Delivery>,
    pub(super) after_commit: Vec<AfterCommit>,
}

impl Effects {
    /// Adds an action that waits until these effects and all earlier ones are committed.
    pub(in crate::actor) fn on_commit(&mut self, act: Act) {
        self.reply(None, act);
    }

    /// Like [`on_commit`](Self::on_commit), for an action that comes before those that were added so far.
    pub(super) fn on_commit_first(&mut self, act: Act) {
        self.after_commit.insert(0, AfterCommit { act, acknowledges_until: None });
    }

    /// Like [`on_commit`](Self::on_commit), for a reply that may have to wait for a check: see [`AfterCommit::acknowledges_until`].
    pub(in crate::actor) fn reply(&mut self, acknowledges_until: Option<Time>, act: Act) {
        self.after_commit.push(AfterCommit { act, acknowledges_until });
    }

    pub(in crate::actor) fn send(&mut self, message: Result<Message, MessageError>) {
        if let Some(Some(message)) = self.admit(message.map(Some)) {
            self.messages.push(message);
        }
    }

    pub(in crate::actor) fn set_alarm(&mut self, name: &str, alarm: Result<Option<Message>, MessageError>) {
        if let Some(alarm) = self.admit(alarm) {
            self.alarms.insert(name.to_owned(), alarm);
        }
    }

    /// Starts or ends a task. One beyond the limits of a commit is dropped at once, so that a handler can't fill the memory with them.
    pub(super) fn set_task(&mut self, name: &str, task: Option<NewTask>) {
        store_only!();
        let size = |task: &Option<NewTask>| task.as_ref().map_or(0, |task| task.input.len());
        let replaced_bytes = self.tasks.get(name).map_or(0, |(_, old)| size(old));
        let task_bytes = self.task_bytes + size(&task) - replaced_bytes;
        let with_tasks = self.size + Size { count: self.tasks.len() + 1, bytes: task_bytes };
        if with_tasks.fits_messages() {
            self.task_bytes = task_bytes;
            self.task_changes += 1;
            self.tasks.insert(name.into(), (self.task_changes, task));
        } else {
            self.error.get_or_insert_with(|| TOO_MANY_TASKS.into());
        }
    }

    pub(super) fn changes_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Takes the tasks that the handler starts or ends, in the order of those changes.
    pub(in crate::actor) fn take_tasks(&mut self) -> Vec<(Arc<str>, Option<NewTask>)> {
        let mut tasks = Vec::from_iter(std::mem::take(&mut self.tasks));
        tasks.sort_by_key(|(_, (number, _))| *number);
        tasks.into_iter().map(|(name, (_, task))| (name, task)).collect()
    }

    pub(super) fn has_task_rows(&self) -> bool {
        !self.task_rows.is_empty()
    }

    /// Drops the rows of tasks, because a delete removes them anyway.
    pub(in crate::actor) fn forget_task_rows(&mut self) {
        self.task_rows.clear();
    }

    pub(in crate::actor) fn put_task_row(&mut self, row: Row) {
        self.change_task_row(row.key.clone(), Some(row));
    }

    pub(in crate::actor) fn remove_task_row(&mut self, task: &Arc<str>, part: Part) {
        self.change_task_row(RowKey { task: task.clone(), part }, None);
    }

    fn change_task_row(&mut self, key: RowKey, row: Option<Row>) {
        self.size.count += 1;
        self.size.bytes += row.as_ref().map_or(0, Row::size);
        if self.size.fits_messages() {
            self.task_rows.insert(key, row);
        } else {
            self.error.get_or_insert_with(|| TOO_MANY_TASKS.into());
        }
    }

    /// Counts a message or a cancellation, and returns it unless it is invalid or beyond the limits.
    fn admit(&mut self, message: Result<Option<Message>, MessageError>) -> Option<Option<Message>> {
        self.size.count += 1;
        if let Ok(Some(message)) = &message {
            self.size.bytes += message.size();
        }
        let checked = if self.size.fits_messages() { message } else { Err(MessageError::TooMany) };
        match checked {
            Ok(message) => Some(message),
            Err(error) => {
                self.error.get_or_insert_with(|| error.to_string());
                None
            }
        }
    }

    pub(super) fn add_rows(&mut self, rows: Arc<RowChanges>) {
        let (count, bytes) = rows.size();
        self.row_size = Size { count, bytes };
        self.rows.push(rows);
    }

    /// Whether these effects need a commit even if the state is unchanged.
    pub(in crate::actor) fn need_commit(&self) -> bool {
        self.size.count > 0 || self.deletes || !self.done.is_empty() || !self.rows.is_empty()
    }

    /// Whether these effects store an alarm or a task. Alarms and tasks are deleted together with the saved state, so the actor must have a
    /// saved state.
    pub(super) fn need_state(&self) -> bool {
        self.alarms.values().any(Option::is_some) || self.task_rows.values().any(Option::is_some)
    }

    /// Whether these effects cancel or replace this alarm, or erase the actor that has sent this message to itself.
    pub(in crate::actor) fn cancel(&self, delivery: &Delivery) -> bool {
        match delivery.alarm() {
            Some(name) => self.deletes || self.alarms.contains_key(name),
            None => delivery.id().is_own() && self.rows.iter().any(|rows| rows.key_deletion.is_some()),
        }
    }

    /// Returns how many messages, alarms and cancellations they have, and how many bytes of those.
    pub(in crate::actor) fn size(&self) -> Size {
        self.size
    }

    /// Whether later effects fit into the same commit (H7). Nothing may follow a delete, which would also cancel the later alarms.
    pub(super) fn can_take(&self, later: &Effects) -> bool {
        let do_rows_fit = later.rows.is_empty() || (self.row_size + later.row_size).fits_rows();
        !self.deletes && do_rows_fit && (self.size + later.size).fits_messages()
    }

    /// Undoes a handler that fails after it has returned (H8). Its messages fail, so that they are retried. All that is left are its
    /// replies, which now report the reason.
    pub(in crate::actor) fn undo(self, why: Refusal) -> Effects {
        for delivery in self.done {
            delivery.fail(&why);
        }
        let why = Arc::new(why);
        let mut reports = Effects::default();
        for AfterCommit { act, acknowledges_until } in self.after_commit {
            let why = why.clone();
            let report: Act = Box::new(move |all, release| match release {
                Release::Unconfirmed => act(all, release),
                Release::Confirmed | Release::Undone(_) => act(all, Release::Undone(&why)),
            });
            reports.reply(acknowledges_until, report);
        }
        reports
    }

    /// Adds the effects of a later handler. Its alarms and rows of tasks replace earlier ones with the same name.
    pub(super) fn append(&mut self, later: Effects) {
        self.messages.extend(later.messages);
        self.alarms.extend(later.alarms);
        self.task_rows.extend(later.task_rows);
        self.done.extend(later.done);
        self.rows.extend(later.rows);
        self.row_size += later.row_size;
        self.after_commit.extend(later.after_commit);
        self.size += later.size;
        self.deletes = later.deletes;
    }

    /// Moves the messages, alarms, tasks and acknowledgements into a commit. The rows of tables stay, because they are confirmed after it.
    pub(in crate::actor) fn add_to(&mut self, commit: Commit) -> Commit {
        let mut commit = match &self.rows[..] {
            [] => commit,
            [one] => commit.with_rows(one.clone()),
            several => {
                let mut all = RowChanges::default();
                for later in several {
                    all.extend(later);
                }
                commit.with_rows(all.into())
            }
        };
        for delivery in self.done.drain(..) {
            commit = commit.done(delivery);
        }
        for message in self.messages.drain(..) {
            commit = commit.push(message);
        }
        for (key, row) in std::mem::take(&mut self.task_rows) {
            commit = commit.with_task_row(&key, row);
        }
        for (name, alarm) in std::mem::take(&mut self.alarms) {
            commit = match alarm {
                Some(alarm) => commit.push(alarm),
                None => commit.cancel_alarm(&name),
            };
        }
        commit
    }
}
