//! What handlers have asked for beside a change of the state, until it is committed or undone.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::streams::Subscribers;
use super::tasks::NewTask;
use crate::for_actors::rows::{COMMIT_ROW_BYTES_MAX, COMMIT_WRITES_MAX, RowChanges};
use crate::for_actors::task_rows::{Part, Row, RowKey};
use crate::messages::{COMMIT_BYTES_MAX, COMMIT_MESSAGES_MAX, Commit, Delivery, Message, MessageError};

const TOO_MANY_TASKS: &str =
    "a handler can start 2,000 tasks with 15 MiB of input: start a part, and set an alarm for the rest";

/// H4: something that waits for a commit, such as a reply. It is dropped if the commit fails. It gets a reason if its
/// handler was [undone](Effects::undo) after it had returned.
pub(super) type AfterCommit = Box<dyn FnOnce(&mut Subscribers, Option<&str>) + Send>;

/// The effects of one handler, or of all that share a commit.
#[derive(Default)]
pub(super) struct Effects {
    messages: Vec<Message>,
    /// `None` cancels an alarm.
    alarms: BTreeMap<String, Option<Message>>,
    /// `None` removes a row.
    task_rows: BTreeMap<RowKey, Option<Row>>,
    count: usize,
    bytes: usize,
    /// H2: why the handler fails, whatever it returns.
    pub(super) error: Option<String>,
    /// The tasks that it starts, or ends with `None`, each with the number of its change. They become rows before they are committed.
    tasks: BTreeMap<Arc<str>, (usize, Option<NewTask>)>,
    task_changes: usize,
    /// The size of the inputs of those that it starts.
    task_bytes: usize,
    /// The changes to tables and the recorded calls, for each handler that has any, and the sum of their sizes.
    pub(super) rows: Vec<Arc<RowChanges>>,
    row_size: (usize, usize),
    pub(super) deletes: bool,
    pub(super) forces_save: bool,
    pub(super) done: Vec<Delivery>,
    pub(super) after_commit: Vec<AfterCommit>,
}

impl Effects {
    pub(super) fn send(&mut self, message: Result<Message, MessageError>) {
        let message = self.admit(message.map(Some));
        self.messages.extend(message.flatten());
    }

    pub(super) fn set_alarm(&mut self, name: &str, alarm: Result<Option<Message>, MessageError>) {
        let alarm = self.admit(alarm);
        self.alarms.extend(alarm.map(|alarm| (name.to_owned(), alarm)));
    }

    /// Starts or ends a task. One beyond the limits of a commit is dropped at once, so that a handler can't fill the memory with them.
    pub(super) fn set_task(&mut self, name: &str, task: Option<NewTask>) {
        let size = |task: &Option<NewTask>| task.as_ref().map_or(0, |task| task.input.len());
        let task_bytes = self.task_bytes + size(&task) - self.tasks.get(name).map_or(0, |(_, old)| size(old));
        if fits(self.count + self.tasks.len() + 1, self.bytes + task_bytes) {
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

    /// Takes the tasks that it starts or ends, in the order in which the handler has done that.
    pub(super) fn take_tasks(&mut self) -> Vec<(Arc<str>, Option<NewTask>)> {
        let mut tasks = Vec::from_iter(std::mem::take(&mut self.tasks));
        tasks.sort_by_key(|(_, (number, _))| *number);
        tasks.into_iter().map(|(name, (_, task))| (name, task)).collect()
    }

    pub(super) fn put_task_row(&mut self, row: Row) {
        self.change_task_row(row.key.clone(), Some(row));
    }

    pub(super) fn remove_task_row(&mut self, task: &Arc<str>, part: Part) {
        self.change_task_row(RowKey { task: task.clone(), part }, None);
    }

    fn change_task_row(&mut self, key: RowKey, row: Option<Row>) {
        self.count += 1;
        self.bytes += row.as_ref().map_or(0, Row::size);
        if fits(self.count, self.bytes) {
            self.task_rows.insert(key, row);
        } else {
            self.error.get_or_insert_with(|| TOO_MANY_TASKS.into());
        }
    }

    /// Counts a message or a cancellation, and returns it unless it is invalid or beyond the limits.
    fn admit(&mut self, message: Result<Option<Message>, MessageError>) -> Option<Option<Message>> {
        self.count += 1;
        self.bytes += message.iter().flatten().map(Message::size).sum::<usize>();
        let checked = if fits(self.count, self.bytes) { message } else { Err(MessageError::TooMany) };
        checked.map_err(|error| self.error.get_or_insert_with(|| error.to_string())).ok()
    }

    pub(super) fn add_rows(&mut self, rows: Arc<RowChanges>) {
        self.row_size = rows.size();
        self.rows.push(rows);
    }

    /// Whether the store has to hear of them.
    pub(super) fn need_commit(&self) -> bool {
        self.count > 0 || self.deletes || !self.done.is_empty() || !self.rows.is_empty()
    }

    /// Whether they store an alarm or a task. Those need a saved state, with whose delete they go.
    pub(super) fn need_state(&self) -> bool {
        self.alarms.values().any(Option::is_some) || self.task_rows.values().any(Option::is_some)
    }

    /// Whether they cancel or replace an alarm.
    pub(super) fn cancel(&self, alarm: &str) -> bool {
        self.deletes || self.alarms.contains_key(alarm)
    }

    /// Returns how many messages, alarms and cancellations they have, and how many bytes of those.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.count, self.bytes)
    }

    /// H7: whether later effects fit into the same commit. A delete would cancel their alarms.
    pub(super) fn can_take(&self, later: &Effects) -> bool {
        let writes = self.row_size.0 + later.row_size.0;
        let bytes = self.row_size.1 + later.row_size.1;
        let do_rows_fit = later.rows.is_empty() || writes <= COMMIT_WRITES_MAX && bytes <= COMMIT_ROW_BYTES_MAX;
        !self.deletes && do_rows_fit && fits(self.count + later.count, self.bytes + later.bytes)
    }

    /// H8: returns what is left of the effects of a handler that fails after it has returned.
    pub(super) fn undo(self, why: &str) -> Effects {
        for delivery in self.done {
            delivery.fail(why);
        }
        let why = why.to_owned();
        let report: AfterCommit =
            Box::new(move |all, _| self.after_commit.into_iter().for_each(|act| act(all, Some(&why))));
        Effects { after_commit: vec![report], ..Effects::default() }
    }

    pub(super) fn append(&mut self, later: Effects) {
        self.messages.extend(later.messages);
        self.alarms.extend(later.alarms);
        self.task_rows.extend(later.task_rows);
        self.done.extend(later.done);
        self.rows.extend(later.rows);
        self.row_size = (self.row_size.0 + later.row_size.0, self.row_size.1 + later.row_size.1);
        self.after_commit.extend(later.after_commit);
        (self.count, self.bytes, self.deletes) = (self.count + later.count, self.bytes + later.bytes, later.deletes);
    }

    /// Moves the messages, alarms, tasks and acknowledgements into a commit, and copies the rows.
    pub(super) fn add_to(&mut self, commit: Commit) -> Commit {
        let commit = match &self.rows[..] {
            [] => commit,
            [one] => commit.with_rows(one.clone()),
            several => {
                let mut all = RowChanges::default();
                for later in several.iter() {
                    all.extend(later);
                }
                commit.with_rows(all.into())
            }
        };
        let commit = self.done.drain(..).fold(commit, Commit::done);
        let mut commit = self.messages.drain(..).fold(commit, Commit::push);
        for (key, row) in std::mem::take(&mut self.task_rows) {
            commit = commit.with_task_row(&key, row);
        }
        std::mem::take(&mut self.alarms).into_iter().fold(commit, |commit, (name, alarm)| match alarm {
            Some(alarm) => commit.push(alarm),
            None => commit.cancel_alarm(&name),
        })
    }
}

pub(super) fn fits(count: usize, bytes: usize) -> bool {
    count <= COMMIT_MESSAGES_MAX && bytes <= COMMIT_BYTES_MAX
}
