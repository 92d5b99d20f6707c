//! How the tasks of an actor are stored: as alarms that never become due. `docs/internals/tasks.md` has the format and the reasons.
//!
//! Users keep these rows, so every later version must read them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::pending_messages::TABLES_MISSING;
use super::{PendingMessage, PendingMessages};
use crate::admin::{TaskInfo, TaskState};
use crate::error::StoreError;
use crate::proto::rpc::Metadata;
use crate::proto::store::messages::{Content, MESSAGE_BYTES_MAX, MessageId, TIME_MAX};
use crate::proto::store::{ANSWER_BYTES_TARGET, LISTED_MAX};
use crate::runtime::codec::values;
use crate::spec::ChildId;

/// The longest name of a task, which leaves room for the prefixes in the name of an alarm.
pub(crate) const NAME_BYTES_MAX: usize = 200;
/// The largest input, checkpoint and result.
pub(crate) const VALUE_BYTES_MAX: usize = MESSAGE_BYTES_MAX;
/// A larger input has a row of its own, so that heads are cheap to scan and to rewrite.
pub(crate) const INLINE_BYTES_MAX: usize = 512;

/// The rows of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Head,
    Input,
    /// Its last checkpoint, or its result.
    Progress,
}

impl Part {
    pub(crate) const ALL: [Part; 3] = [Part::Head, Part::Input, Part::Progress];

    fn prefix(self) -> &'static str {
        match self {
            Part::Head => "haulout:task:",
            Part::Input => "haulout:task-input:",
            Part::Progress => "haulout:task-progress:",
        }
    }

    /// Heads have a time of their own, so a scan reads no other rows. Both are before the time to which users' alarms are clamped.
    pub(crate) fn due(self) -> u64 {
        TIME_MAX - if self == Part::Head { 1_000_000 } else { 2_000_000 }
    }

    /// Returns the name of the alarm that holds this part of a task.
    pub(crate) fn alarm(self, task: &str) -> String {
        [self.prefix(), task].concat()
    }

    /// Whether the row of a task could have this name, so that an alarm with it would replace that row.
    pub(crate) fn reserves(alarm: &str) -> bool {
        Part::ALL.into_iter().any(|part| alarm.starts_with(part.prefix()))
    }

    /// Returns what a row is, and the name of its task.
    pub(crate) fn of(due: u64, content: &Content) -> Option<(Part, &str)> {
        let (alarm, parts) = (content.alarm.as_deref()?, Part::ALL.into_iter());
        parts.filter(|part| part.due() == due).find_map(|part| Some((part, alarm.strip_prefix(part.prefix())?)))
    }

    /// The position in a listing just before the rows with this time.
    fn start(self) -> (u64, MessageId) {
        (self.due() - 1, MessageId::new(u64::MAX, u64::MAX, u32::MAX))
    }
}

/// What every task has. Times are those of the store's clock.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    pub(crate) id: Arc<str>,
    pub(crate) created: u64,
    /// The attempts that have begun. The first counts from the commit that creates the task.
    pub(crate) attempts: u32,
    /// Those of them that have failed.
    pub(crate) failures: u32,
    /// Whether an attempt may be under way. A run that finds this set follows a crash.
    pub(crate) is_open: bool,
    /// How many attempts in a row have ended that way.
    pub(crate) crashes: u32,
    /// When the backoff ends.
    pub(crate) not_before: u64,
    /// The error of the last attempt that has failed.
    pub(crate) error: Option<Arc<str>>,
    pub(crate) metadata: Metadata,
    pub(crate) input: Option<Bytes>,
}

/// The encoded value in a row beside the head.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Input(Bytes),
    Checkpoint(Bytes),
    Output(Bytes),
    Error(Bytes),
}

/// A row to commit.
pub(crate) struct Row {
    pub(crate) part: Part,
    pub(crate) content: Content,
}

impl Row {
    /// Its request has the name of the task's type.
    pub(crate) fn head(name: &str, task_type: &str, head: &Head) -> Row {
        Row::new(Part::Head, name, task_type.into(), values::write_compact(head).unwrap_or_default().into())
    }

    /// Its request names the task's id, so that an import can't mix the rows of two tasks.
    pub(crate) fn value(name: &str, id: &str, value: Value) -> Row {
        let (part, what, body) = match value {
            Value::Input(body) => (Part::Input, "input", body),
            Value::Checkpoint(body) => (Part::Progress, "checkpoint", body),
            Value::Output(body) => (Part::Progress, "output", body),
            Value::Error(body) => (Part::Progress, "error", body),
        };
        Row::new(part, name, format!("{what} {id}").into(), body)
    }

    fn new(part: Part, task: &str, name: Arc<str>, body: Bytes) -> Row {
        Row { part, content: Content { alarm: Some(part.alarm(task).into()), name, body } }
    }
}

/// The rows that have the name of one task.
#[derive(Debug, Default)]
pub(crate) struct StoredTask {
    head: Option<Content>,
    input: Option<Content>,
    progress: Option<Content>,
}

impl StoredTask {
    /// Returns the name of its type and its head, unless that is missing or damaged.
    pub(crate) fn head(&self) -> Option<(&Arc<str>, Head)> {
        self.head.as_ref().and_then(|row| Some((&row.name, values::read_own(&row.body).ok()?)))
    }

    pub(crate) fn has(&self, part: Part) -> bool {
        self.row(part).is_some()
    }

    fn row(&self, part: Part) -> &Option<Content> {
        match part {
            Part::Head => &self.head,
            Part::Input => &self.input,
            Part::Progress => &self.progress,
        }
    }

    /// Returns the value in a row, if that belongs to the task with this id.
    pub(crate) fn value(&self, part: Part, id: &str) -> Option<Value> {
        let Content { name, body, .. } = self.row(part).as_ref()?;
        let value = match name.strip_suffix(id)? {
            "input " => Value::Input,
            "checkpoint " => Value::Checkpoint,
            "output " => Value::Output,
            "error " => Value::Error,
            _ => return None,
        };
        Some(value(body.clone()))
    }
}

/// Encodes an input, a checkpoint or a result. The error continues a sentence about it.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    match values::write(value).map_err(|why| format!("can't be serialized: {why}"))? {
        bytes if bytes.len() <= VALUE_BYTES_MAX => Ok(bytes.into()),
        bytes => Err(format!("has {} bytes, and the limit is {VALUE_BYTES_MAX}", bytes.len())),
    }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    values::read(bytes)
}

impl PendingMessages {
    /// Returns the [tasks](crate::actor::Task) in the store, of one actor or of all, in no particular order.
    ///
    /// The store does not know what a node is doing, so each has the state [`Stored`](TaskState::Stored) and an attempt of at least 1, and
    /// its error is that of its last failed attempt. It takes a statement for each 1,000 tasks, and those are not read at one moment.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// for task in store.messages("shop", "orders").tasks(None).await? {
    ///     println!("{}: {task}", task.child);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn tasks(&self, of: Option<&ChildId>) -> Result<Vec<TaskInfo>, StoreError> {
        let (mut tasks, mut after) = (Vec::new(), Some(Part::Head.start()));
        while after.is_some() {
            let page = match self.page_after(of, after).await {
                Err(StoreError::Permission(why)) if &*why == TABLES_MISSING && tasks.is_empty() => break,
                page => page?,
            };
            after = next_position(&page);
            tasks.extend(page.iter().filter_map(describe));
        }
        Ok(tasks)
    }

    /// Returns the tasks of an actor, by their names.
    pub(crate) async fn tasks_of(&self, child: &ChildId) -> Result<BTreeMap<Arc<str>, StoredTask>, StoreError> {
        let (mut tasks, mut after) = (BTreeMap::<_, StoredTask>::new(), Some(Part::Input.start()));
        while after.is_some() {
            let page = self.page_after(Some(child), after).await?;
            after = next_position(&page);
            for row in page.iter().map(PendingMessage::row) {
                let Some((part, name)) = Part::of(row.due, &row.content) else { continue };
                let StoredTask { head, input, progress } = tasks.entry(name.into()).or_default();
                *[head, input, progress][part as usize] = Some(row.content.clone());
            }
        }
        Ok(tasks)
    }

    /// Returns a page of the scope's tasks, each as its actor and its type, and the position of the next page.
    pub(crate) async fn task_owners(&self, after: Option<Position>) -> Result<OwnersPage, StoreError> {
        let page = self.page_after(None, after.or(Some(Part::Head.start()))).await?;
        let heads = page.iter().filter(|it| it.row().due == Part::Head.due() && it.task().is_some());
        Ok((heads.map(|it| (it.to().clone(), it.row().content.name.clone())).collect(), next_position(&page)))
    }
}

/// Returns `None` unless the row is the head of a task.
fn describe(message: &PendingMessage) -> Option<TaskInfo> {
    let row = message.row();
    let (_, name) = Part::of(row.due, &row.content).filter(|(part, _)| matches!(part, Part::Head))?;
    let stored = StoredTask { head: Some(row.content.clone()), ..StoredTask::default() };
    let (task_type, head) = stored.head()?;
    Some(TaskInfo {
        child: message.to().clone(),
        name: name.into(),
        task_type: task_type.clone(),
        id: head.id,
        state: TaskState::Stored,
        attempt: head.attempts,
        age: Duration::from_micros(message.listed_at().saturating_sub(head.created)),
        error: head.error,
    })
}

type Position = (u64, MessageId);
type OwnersPage = (Vec<(ChildId, Arc<str>)>, Option<Position>);

/// A page that has reached neither of its limits is the last, and so is one that ends behind the heads.
fn next_position(page: &[PendingMessage]) -> Option<Position> {
    let bytes: usize = page.iter().map(|it| it.row().content.body.len()).sum();
    let last = page.last().map(PendingMessage::row).filter(|last| last.due <= Part::Head.due())?;
    (page.len() >= LISTED_MAX || bytes >= ANSWER_BYTES_TARGET / 2).then_some((last.due, last.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the stored format stays as it is. Method: the rows of a task, and a head with a field of a later version.
    #[test]
    fn the_rows_of_a_task_keep_their_format() {
        let Row { part, content } = Row::value("turn", "task-7-1", Value::Checkpoint(Bytes::from_static(b"\x05")));
        assert_eq!(
            (part.due(), content.alarm.as_deref(), &*content.name),
            (253_402_300_797_000_000, Some("haulout:task-progress:turn"), "checkpoint task-7-1")
        );
        let head =
            Head { id: "task-7-1".into(), attempts: 2, input: Some(Bytes::from_static(b"\x01")), ..Head::default() };
        let written = Row::head("turn", "answer", &head).content;
        let expected =
            b"\x8a\xa2id\xa8task-7-1\xa7created\x00\xa8attempts\x02\xa8failures\x00\xa7is_open\xc2\xa7crashes\x00\
                         \xaanot_before\x00\xa5error\xc0\xa8metadata\xc0\xa5input\xc4\x01\x01";
        assert_eq!((written.alarm.as_deref(), &written.body[..]), (Some("haulout:task:turn"), &expected[..]));
        let later = Content { body: [&b"\x8b\xa3new\x01"[..], &expected[1..]].concat().into(), ..written };
        let task = StoredTask { head: Some(later), input: None, progress: Some(content) };
        assert_eq!(task.head().map(|(_, head)| head), Some(head));
        assert_eq!(task.value(Part::Progress, "task-7-1"), Some(Value::Checkpoint(Bytes::from_static(b"\x05"))));
        assert_eq!(task.value(Part::Progress, "task-8-1"), None);
    }
}
