//! How the tasks of an actor are stored: as alarms that never become due. No other module knows that. `docs/internals/formats.md` has the
//! format. `listings` reads the rows of a scope, and `of_actors` those of its actors.
//!
//! Users keep these rows, so every later version must read them.
//!
//! The rows are alarms so that everything which holds for alarms holds for them:
//!
//! - They change in the fenced commit of the state, and a repeated commit changes nothing (A1, A2).
//! - Every delete removes them with the state (A13), so the next actor with that key inherits none.
//! - No node fetches them, so they are not reported as overdue, hold up no message, and need no heartbeat.
//! - They need no table or rights of their own, and exports keep them.

mod listings;
mod of_actors;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::admin::{TaskInfo, TaskState, TaskWait};
use crate::base::store_gate::store_only;
use crate::proto::crdt::ChildKey;
use crate::proto::rpc::Metadata;
use crate::proto::store::messages::{Content, MESSAGE_BYTES_MAX, MessageRow, Outgoing, TIME_MAX, to_system_time};
use crate::runtime::codec::values;
use crate::spec::ChildId;
pub(crate) use listings::HeadScan;
pub(crate) use of_actors::{
    ACTORS_PER_LISTING_MAX, INPUTS_PER_READ_MAX, InputKey, LeftOut, StoredTask, StoredTasks, TaskPages,
};

/// The longest name of a task, which leaves room for the prefixes in the name of an alarm.
pub(crate) const NAME_BYTES_MAX: usize = 200;
/// The largest input, checkpoint and result.
pub(crate) const VALUE_BYTES_MAX: usize = MESSAGE_BYTES_MAX;
/// A larger input has a row of its own, so that heads are cheap to scan and to rewrite.
pub(crate) const INLINE_BYTES_MAX: usize = 512;
/// The longest time for which a head is held. After a rollback, a version that knows no pause or order finds the task by then.
pub(crate) const HOLD_MAX: Duration = Duration::from_hours(24);
/// A task needs attention after this many crashes in a row. Two can be bad luck.
pub(crate) const REPORTED_CRASHES_MIN: u32 = 3;

/// The label of a row with a [`RateRecord`].
const RATE_LABEL: &str = "rate";

/// The rows of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    fn due(self) -> u64 {
        match self {
            Part::Head => TIME_MAX - 1_000_000,
            Part::Input | Part::Progress => TIME_MAX - 2_000_000,
        }
    }

    /// Returns which part of a task a row is, and the name of that task. Returns `None` for a message or a user's alarm.
    pub(in crate::runtime) fn of(due: u64, content: &Content) -> Option<(Part, &str)> {
        let alarm = content.alarm.as_deref()?;
        let mut with_this_time = Part::ALL.into_iter().filter(|part| part.due() == due);
        with_this_time.find_map(|part| Some((part, alarm.strip_prefix(part.prefix())?)))
    }
}

/// Checks that an alarm with this name would not replace the row of a task.
pub(crate) fn check_alarm_name(name: &str) -> Result<(), String> {
    if Part::ALL.into_iter().any(|part| name.starts_with(part.prefix())) {
        return Err(format!(
            "the name {name:?} is reserved for tasks: give the alarm a name that does not begin with \"haulout:task\""
        ));
    }
    Ok(())
}

/// Identifies a row among those of one actor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowKey {
    pub(crate) task: Arc<str>,
    pub(crate) part: Part,
}

impl RowKey {
    /// Returns the name under which a commit replaces or removes the row.
    pub(in crate::runtime) fn stored_name(&self) -> Arc<str> {
        [self.part.prefix(), &self.task].concat().into()
    }
}

/// What every task has. Times are those of the store's clock.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    pub(crate) id: Arc<str>,
    pub(crate) created: u64,
    /// The attempts that have begun. A first one that is expected to begin at once counts from the commit that creates the task.
    pub(crate) attempts: u32,
    /// The attempts that have failed.
    pub(crate) failures: u32,
    /// Whether an attempt may be under way. A run that finds this set follows a crash.
    pub(crate) is_open: bool,
    /// How many attempts in a row have ended that way.
    pub(crate) crashes: u32,
    /// Its start time, or when its backoff ends. While an attempt is open, it is the backoff that would follow a crash.
    pub(crate) not_before: u64,
    /// The error of the last attempt that has failed.
    pub(crate) error: Option<Arc<str>>,
    pub(crate) metadata: Metadata,
    pub(crate) input: Option<Bytes>,
    /// Whether the open attempt is the only one on its node that is retried after crashes (K12).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_alone: bool,
    /// How many of the crashes have cut off such an attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) lone_crashes: u32,
    /// Until when the task does not need its actor, because the actor has stopped while a limit was holding the task back (K14). This time
    /// only says when to start the actor, so the task keeps its place in the queue.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) held_until: u64,
    /// The limit that was holding the task back when its actor stopped. Rows of 0.1.5 have none, and are held only for a rate. Without a
    /// hold, `Order` says that the other tasks wait for this one.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) held_for: Option<TaskWait>,
    /// The task's start time, which `not_before` loses at the first attempt. It is 0 if there is none, or if an earlier version has written
    /// this head.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) start_time: u64,
    /// Whether the open attempt was committed before its rate had room, so that a crash may well have come before its begin (K13).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_early: bool,
    /// When the recent attempts of all tasks of this actor and type began, with counts. A planned stop leaves them in one head (K13).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) rate_usage: Vec<(u64, u32)>,
    /// The last failure, until its handler `attempt_failed` is committed (K17).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unhandled: Option<Box<FailureMark>>,
}

/// A failed attempt that waits for its handler.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FailureMark {
    /// The encoded `TaskError`.
    pub(crate) error: Bytes,
    /// The wait before the next attempt, or `None` if this was the last.
    pub(crate) delay: Option<Duration>,
    /// When that wait ends. The head loses it if the handler is committed as open.
    pub(crate) retry_at: u64,
}

/// When the recent attempts of one actor and one type of task have begun (K18).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RateRecord {
    pub(crate) task_type: Arc<str>,
    /// Like [`Head::rate_usage`]. The last group is the attempts that are about to begin, with a time by which they will have.
    pub(crate) usage: Vec<(u64, u32)>,
    pub(crate) written: u64,
    /// From this time on it counts no attempt any more.
    pub(crate) expires: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The token of the run that has started a task, and how many tasks that run had started. Later tasks of an actor have higher ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Serial {
    pub(crate) token: u64,
    pub(crate) number: u64,
}

impl Serial {
    pub(crate) fn to_id(self) -> Arc<str> {
        format!("task-{}-{}", self.token, self.number).into()
    }

    pub(crate) fn of_id(id: &str) -> Option<Serial> {
        let (token, number) = id.strip_prefix("task-")?.split_once('-')?;
        Some(Serial { token: token.parse().ok()?, number: number.parse().ok()? })
    }
}

impl Head {
    /// Whether the task only waits for its start time. Its run then has nothing to report or to continue before that time (K19).
    fn is_only_scheduled(&self) -> bool {
        let is_untouched = self.attempts == 0 && self.unhandled.is_none() && self.rate_usage.is_empty();
        is_untouched && self.not_before > 0 && self.held_until == 0
    }

    /// Returns why the task needs attention, if it does.
    pub(crate) fn problem(&self) -> Option<Arc<str>> {
        if self.crashes < REPORTED_CRASHES_MIN {
            return self.error.clone();
        }
        let crashes = self.crashes;
        Some(format!("{crashes} attempts in a row were cut off by a crash, so it may be what ends the process").into())
    }

    /// Returns the time from which the task needs its actor to run.
    pub(crate) fn due(&self) -> u64 {
        if self.unhandled.is_some() { 0 } else { self.not_before.max(self.held_until) }
    }

    /// Records that no user code of the task is under way, and that its next attempt is due at this time.
    pub(crate) fn close_for_retry(&mut self, not_before: u64) {
        self.is_open = false;
        self.is_early = false;
        self.is_alone = false;
        self.crashes = 0;
        self.lone_crashes = 0;
        self.not_before = not_before;
    }

    /// Returns how long after its creation the task has first become due, or will.
    pub(crate) fn start_delay(&self) -> Duration {
        Duration::from_micros(self.start_time.saturating_sub(self.created))
    }

    /// Returns why the task waits for the time that `due` returns, or `None` if it does not wait.
    pub(crate) fn wait_at(&self, now: u64) -> Option<TaskWait> {
        if self.is_open || self.due() <= now {
            None
        } else if self.not_before <= now {
            Some(self.held_for.unwrap_or(TaskWait::Rate))
        } else if self.attempts == 0 {
            Some(TaskWait::StartTime)
        } else if self.crashes > 0 {
            Some(TaskWait::Crashes)
        } else {
            Some(TaskWait::Backoff)
        }
    }

    /// Describes the task by what the store has of it.
    pub(crate) fn describe(&self, actor: &ChildId, name: &str, task_type: &str, now: u64) -> TaskInfo {
        let wait = self.wait_at(now);
        TaskInfo {
            child: actor.clone(),
            name: name.into(),
            task_type: task_type.into(),
            id: self.id.clone(),
            state: TaskState::Stored,
            attempt: self.attempts,
            age: Duration::from_micros(now.saturating_sub(self.created)),
            error: self.problem(),
            wait,
            until: wait.map(|_| to_system_time(self.due())),
            crashes: self.crashes,
        }
    }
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
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) key: RowKey,
    deferred_until: Option<u64>,
    is_only_scheduled: bool,
    label: Arc<str>,
    body: Bytes,
}

impl Row {
    /// Its label is the name of the task's type. The head of a task that waits for a time is deferred, so scans pass it over (K10).
    pub(crate) fn head(name: &Arc<str>, task_type: &str, head: &Head) -> Row {
        let waits = !head.is_open && head.due() > 0;
        Row {
            key: RowKey { task: name.clone(), part: Part::Head },
            deferred_until: waits.then_some(head.due()),
            is_only_scheduled: head.is_only_scheduled(),
            label: task_type.into(),
            body: values::write_compact(head).unwrap_or_default().into(),
        }
    }

    /// Its label names the task's id, so that an import can't mix the rows of two tasks.
    pub(crate) fn value(name: &Arc<str>, id: &str, value: Value) -> Row {
        let (part, what, body) = match value {
            Value::Input(body) => (Part::Input, "input", body),
            Value::Checkpoint(body) => (Part::Progress, "checkpoint", body),
            Value::Output(body) => (Part::Progress, "output", body),
            Value::Error(body) => (Part::Progress, "error", body),
        };
        Row {
            key: RowKey { task: name.clone(), part },
            deferred_until: None,
            is_only_scheduled: false,
            label: format!("{what} {id}").into(),
            body,
        }
    }

    /// It has the form of a task's progress, so that it is listed neither as a message nor, without a head, as a task. Its name is
    /// longer than that of any task.
    pub(crate) fn rate(record: &RateRecord) -> Row {
        let hash = XxHash3_64::oneshot(record.task_type.as_bytes());
        let name = format!("{RATE_LABEL}:{hash:0NAME_BYTES_MAX$x}");
        Row {
            key: RowKey { task: name.into(), part: Part::Progress },
            deferred_until: None,
            is_only_scheduled: false,
            label: RATE_LABEL.into(),
            body: values::write_compact(record).unwrap_or_default().into(),
        }
    }

    /// Returns the bytes that it counts towards the limit of a commit.
    pub(crate) fn size(&self) -> usize {
        self.body.len()
    }

    /// Returns what a commit of this actor sends to store the row.
    pub(in crate::runtime) fn into_outgoing(self, actor: ChildKey) -> Outgoing {
        let content = Content { alarm: Some(self.key.stored_name()), name: self.label, body: self.body };
        let Row { deferred_until, is_only_scheduled, .. } = self;
        Outgoing { to: actor, spec: None, due: Some(self.key.part.due()), deferred_until, is_only_scheduled, content }
    }
}

/// The head of a task as the store has it.
pub(crate) struct StoredHead {
    pub(crate) actor: ChildId,
    pub(crate) name: Arc<str>,
    pub(crate) task_type: Arc<str>,
    pub(crate) head: Head,
    /// Whether scans pass it over until its time.
    pub(crate) is_deferred: bool,
}

impl StoredHead {
    /// Returns `None` if the row is not a head, or is damaged.
    pub(in crate::runtime) fn of(row: &MessageRow) -> Option<StoredHead> {
        store_only!();
        let (Part::Head, name) = Part::of(row.due, &row.content)? else { return None };
        Some(StoredHead {
            actor: row.to.id().clone(),
            name: name.into(),
            task_type: row.content.name.clone(),
            head: values::read_own(&row.content.body).ok()?,
            is_deferred: row.id.deferred_second().is_some(),
        })
    }

    pub(crate) fn describe(&self, now: u64) -> TaskInfo {
        self.head.describe(&self.actor, &self.name, &self.task_type, now)
    }
}

impl Value {
    /// Returns the value in a row beside the head, if that belongs to the task with this id.
    fn of(content: &Content, id: &str) -> Option<Value> {
        let value = match content.name.strip_suffix(id)? {
            "input " => Value::Input,
            "checkpoint " => Value::Checkpoint,
            "output " => Value::Output,
            "error " => Value::Error,
            _ => return None,
        };
        Some(value(content.body.clone()))
    }
}

/// Encodes an input, a checkpoint or a result. The error continues a sentence about it.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    let bytes = values::write(value).map_err(|why| format!("can't be serialized: {why}"))?;
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(format!("has {} bytes, and the limit is {VALUE_BYTES_MAX}", bytes.len()));
    }
    Ok(bytes.into())
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    values::read(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::store::messages::MessageId;

    fn sent(row: Row) -> Outgoing {
        row.into_outgoing(ChildKey::new("a".try_into().unwrap()))
    }

    fn stored(Outgoing { to, due, content, .. }: Outgoing) -> Option<MessageRow> {
        let id = MessageId::new(7, 1, 0);
        Some(MessageRow { id, to, content, due: due?, next_at: due?, attempts: 0, error: None, fetched: None })
    }

    /// Goal: the stored format stays as it is. Method: the rows of a task, and a head with a field of a later version.
    #[test]
    fn the_rows_of_a_task_keep_their_format() {
        let name = Arc::from("turn");
        let progress = sent(Row::value(&name, "task-7-1", Value::Checkpoint(Bytes::from_static(b"\x05"))));
        assert_eq!(
            (progress.due, progress.content.alarm.as_deref(), &*progress.content.name),
            (Some(253_402_300_797_000_000), Some("haulout:task-progress:turn"), "checkpoint task-7-1")
        );
        let id = Serial { token: 7, number: 1 }.to_id();
        let head = Head { id, attempts: 2, input: Some(Bytes::from_static(b"\x01")), ..Head::default() };
        let mut written = sent(Row::head(&name, "answer", &head));
        let expected =
            b"\x8a\xa2id\xa8task-7-1\xa7created\x00\xa8attempts\x02\xa8failures\x00\xa7is_open\xc2\xa7crashes\x00\
                         \xaanot_before\x00\xa5error\xc0\xa8metadata\xc0\xa5input\xc4\x01\x01";
        assert_eq!(written.content.alarm.as_deref(), Some("haulout:task:turn"));
        assert_eq!((&written.content.body[..], written.deferred_until), (&expected[..], None));

        written.content.body = [&b"\x8b\xa3new\x01"[..], &expected[1..]].concat().into();
        assert_eq!(StoredHead::of(&stored(written).unwrap()).map(|stored| stored.head), Some(head));
        assert_eq!(Value::of(&progress.content, "task-7-1"), Some(Value::Checkpoint(Bytes::from_static(b"\x05"))));
        assert_eq!(Value::of(&progress.content, "task-8-1"), None);
        assert_eq!(Serial::of_id("task-7-1"), Some(Serial { token: 7, number: 1 }));
    }

    #[test]
    fn the_optional_fields_of_a_head_keep_their_format() {
        let optional = Head { held_for: Some(TaskWait::Paused), start_time: 3, is_early: true, ..Head::default() };
        let head = Head { rate_usage: vec![(4, 5)], ..optional };
        let written = sent(Row::head(&Arc::from("turn"), "answer", &head));
        let expected = b"\xa8held_for\xa6paused\xaastart_time\x03\xa8is_early\xc3\xaarate_usage\x91\x92\x04\x05";
        assert!(written.content.body.ends_with(expected), "{:?}", written.content.body);
        assert_eq!(StoredHead::of(&stored(written).unwrap()).unwrap().head, head);
    }

    #[test]
    fn marks_of_failures_and_records_of_rates_keep_their_format() {
        let mark = FailureMark { error: Bytes::from_static(b"\x01"), delay: Some(Duration::from_secs(2)), retry_at: 9 };
        let head = Head { not_before: 9, unhandled: Some(Box::new(mark)), ..Head::default() };
        let written = sent(Row::head(&Arc::from("turn"), "answer", &head));
        let expected = b"\xa9unhandled\x83\xa5error\xc4\x01\x01\xa5delay\x82\xa4secs\x02\xa5nanos\x00\xa8retry_at\x09";
        assert!(written.content.body.ends_with(expected), "{:?}", written.content.body);
        assert_eq!(written.deferred_until, None);

        let record = RateRecord { task_type: "t".into(), usage: vec![(4, 5)], written: 3, expires: 6 };
        let Outgoing { content, due, .. } = sent(Row::rate(&record));
        let expected = b"\x84\xa9task_type\xa1t\xa5usage\x91\x92\x04\x05\xa7written\x03\xa7expires\x06";
        assert_eq!((&*content.name, &content.body[..]), ("rate", &expected[..]));
        let (part, name) = Part::of(due.unwrap(), &content).unwrap();
        assert_eq!(
            (part, name.len(), name.trim_start_matches(['r', 'a', 't', 'e', ':', '0'])),
            (Part::Progress, 205, "76033e85f0acf92d")
        );
    }

    #[test]
    fn only_the_head_of_a_task_that_waits_for_a_time_is_deferred() {
        let name = Arc::from("turn");
        let waiting = Head { not_before: 9, ..Head::default() };
        assert_eq!(sent(Row::head(&name, "answer", &waiting)).deferred_until, Some(9));

        let held = sent(Row::head(&name, "answer", &Head { held_until: 12, ..waiting.clone() }));
        assert_eq!(held.deferred_until, Some(12));
        assert!(held.content.body.ends_with(b"\xaaheld_until\x0c"));

        let open = Head { is_open: true, is_alone: true, lone_crashes: 2, ..waiting };
        let written = sent(Row::head(&name, "answer", &open));
        assert_eq!(written.deferred_until, None);
        assert!(written.content.body.ends_with(b"\xa8is_alone\xc3\xaclone_crashes\x02"));
    }
}
