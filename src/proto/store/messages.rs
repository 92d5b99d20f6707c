//! Durable messages as the store sees them: their rows, their limits, and the parts of the operations on them (A1 to A11).
//!
//! All times are those of the store's clock, in microseconds since 1970.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::limits::{ANSWER_BYTES_TARGET, LISTED_MAX};
pub use super::message_id::MessageId;
use super::outside_messages::{OutsideStatus, Unmoved};
use super::rows::RowChanges;
use super::saves::{Save, Saved};
pub use crate::base::store_time::{TIME_MAX, from_system_time, micros, second_of, to_system_time};
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::spec::{ChildId, Kind, Spec};

/// The largest durable message, in bytes of its serialized request.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// The most messages, alarms and cancellations in one commit.
pub const COMMIT_MESSAGES_MAX: usize = 10_000;
/// The most bytes of messages and alarms in one commit, including the arguments of their on-demand receivers.
pub const COMMIT_BYTES_MAX: usize = 16 << 20;
/// A message is reported as overdue if it has not been acknowledged this long after its due time.
pub const OVERDUE_AFTER: Duration = Duration::from_secs(30);

/// The most messages in one fetch.
pub const FETCH_MAX: usize = 256;
/// A fetch ends at this size of its messages, and a poll at this size of its specs.
pub const FETCH_BYTES_TARGET: usize = 64 << 10;
/// A [`Lookahead`] ends after this many rows. PostgreSQL passes them in some tens of milliseconds, and the next one continues there.
pub const LOOKAHEAD_MAX: usize = 65_536;
/// A poll ends after this many wake rows, also if it has passed over all of them.
pub const SCANNED_MAX: usize = 20_000;
/// What a message says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// The name of the alarm, if it is one.
    pub alarm: Option<Arc<str>>,
    /// The name of the request.
    pub name: Arc<str>,
    /// The encoded request.
    pub body: Bytes,
}

/// A message that a commit sends.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The receiver. For an alarm, it is the sender.
    pub to: ChildKey,
    /// The spec with which to start the receiver, if it is on demand.
    pub spec: Option<Arc<Spec>>,
    /// When it is due, or `None` for the time of the commit.
    pub due: Option<u64>,
    /// A time that becomes part of its id, so that a listing can stop before the rows that it does not need yet (K10).
    pub deferred_until: Option<u64>,
    /// Whether nobody needs the row before that time, so that even the run of its own child may leave it out of a listing (K19).
    pub is_only_scheduled: bool,
    /// What it says.
    pub content: Content,
}

/// A message in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageRow {
    /// Its id.
    pub id: MessageId,
    /// The receiver.
    pub to: ChildKey,
    /// What it says.
    pub content: Content,
    /// When it is due.
    pub due: u64,
    /// From when it may be fetched: its due time, or that of its next retry.
    pub next_at: u64,
    /// How many of its attempts are counted. In the answer to a fetch, that includes the attempt which follows.
    pub attempts: u32,
    /// The last failure that was reported.
    pub error: Option<Arc<str>>,
    /// The token and the number of the last fetch that was counted, unless that attempt was reported as failed.
    pub fetched: Option<(u64, u64)>,
}

/// When a child that has messages is to be woken (A8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wake {
    /// The time.
    pub at: u64,
    /// How often it was polled since the child last handled its messages.
    pub polls: u32,
    /// The spec with which to start the child, if it is on demand.
    pub spec: Option<Arc<Spec>>,
}

impl Wake {
    /// Returns the group in which it is polled next.
    pub fn group(&self) -> WakeGroup {
        WakeGroup { kind: self.spec.as_ref().map(|spec| spec.kind.clone()), is_repeat: self.polls > 0 }
    }
}

/// Wake rows that may wait for each other, and for no others (A14).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WakeGroup {
    /// The kind in their spec, if they have one.
    pub kind: Option<Kind>,
    /// Whether an earlier poll has not led to a fetch.
    pub is_repeat: bool,
}

/// A place in the order of wake rows: before all rows with this time, or after the one with this time and id.
pub type WakePosition = (u64, Option<ChildId>);

/// Which of the due wake rows a poll takes. The default is all.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// Where it begins.
    pub from: WakePosition,
    /// The groups that it passes over.
    pub groups: Vec<WakeGroup>,
    /// Whether it takes those groups instead, and passes over the others.
    pub is_inverted: bool,
}

/// How far a poll has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scanned {
    /// It has seen all due rows.
    All,
    /// It has reached one of its limits here.
    UpTo(WakePosition),
}

/// What a child changes together with its state.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The messages that it has handled.
    pub done: BTreeSet<MessageId>,
    /// The alarms to remove. This includes those that `sends` replaces.
    pub cancels: BTreeSet<Arc<str>>,
    /// New messages and alarms. No alarm appears twice, and a commit that deletes the state has none.
    pub sends: Vec<Outgoing>,
    /// The rows of its tables, and the calls that it records (W1).
    pub rows: Option<Arc<RowChanges>>,
}

impl Changes {
    /// Whether they delete the keys of the actor, as the delete of its state that erases it does.
    pub fn delete_keys(&self) -> bool {
        self.rows.as_ref().is_some_and(|rows| rows.key_deletion.is_some())
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.done.is_empty() && self.cancels.is_empty() && self.sends.is_empty() && self.rows.is_none()
    }
}

/// A place among the messages to one child: before the one with this `next_at` and id.
pub type QueuePosition = (u64, MessageId);

/// Asks a fetch for only alarms, or only other messages (A18). If it finds none, it is an ordinary fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lookahead {
    /// Whether it is for alarms.
    pub for_alarms: bool,
    /// The run holds all messages of the wanted sort that are before this position.
    pub from: QueuePosition,
}

/// What a request of a run does with messages.
#[derive(Clone, Debug, Default)]
pub struct Exchange {
    /// Whether it leaves the state alone.
    pub keeps_state: bool,
    /// What the child has asked for.
    pub changes: Changes,
    /// The messages that the child could not handle, each with its error.
    pub failures: Vec<(MessageId, Arc<str>)>,
    /// The messages that the run has fetched, and gives back because it stops (A15).
    pub returns: Vec<MessageId>,
    /// If it fetches, the messages to leave out, because the run holds them.
    pub fetch: Option<BTreeSet<MessageId>>,
    /// The [cursor](Fetched::cursor) of the run's last request, or 0 (A16).
    pub cursor: u64,
    /// What its fetch looks for first, if anything.
    pub lookahead: Option<Lookahead>,
    /// A time since which no other run can have fetched. A fetch of messages that have all become due later counts no attempt (A20).
    pub uncounted_after: Option<u64>,
}

impl Exchange {
    /// Whether the child has asked for nothing in it, so that nothing is lost if it fails.
    pub fn is_bookkeeping(&self) -> bool {
        self.keeps_state && self.changes.is_empty()
    }

    /// Whether it fetches, acknowledges, fails or gives back messages.
    pub fn handles_messages(&self) -> bool {
        self.fetch.is_some() || !self.changes.done.is_empty() || !self.failures.is_empty() || !self.returns.is_empty()
    }
}

/// A save that may change and fetch messages (A1).
#[derive(Clone, Debug)]
pub struct Commit {
    /// The save.
    pub save: Save,
    /// The last number of this run that the store has confirmed (A2).
    pub confirmed: u64,
    /// The spec with which its messages start the child, to replace the one in its wake row.
    pub spec: Option<Arc<Spec>>,
    /// What it does with messages. A repetition does the same.
    pub exchange: Arc<Exchange>,
}

impl Commit {
    /// Whether it deletes the state, and with that all alarms.
    pub fn deletes(&self) -> bool {
        self.save.state.is_none() && !self.exchange.keeps_state
    }

    /// Whether it deletes the state with the keys, and with that the messages that the child has sent to itself (O11).
    pub fn erases(&self) -> bool {
        self.deletes() && self.exchange.changes.delete_keys()
    }

    /// Whether it reads or changes the messages to its own child.
    pub fn touches_own(&self) -> bool {
        let changes = &self.exchange.changes;
        self.deletes()
            || self.exchange.handles_messages()
            || !changes.cancels.is_empty()
            || changes.sends.iter().any(|send| send.to == self.save.key)
    }

    /// Returns from which time on the store looks for the child's messages, unless the wake row shows that one may be earlier (A16).
    pub fn cursor(&self) -> u64 {
        let own =
            self.exchange.changes.sends.iter().filter(|send| send.to == self.save.key).filter_map(|send| send.due);
        let cursor = if self.exchange.returns.is_empty() { self.exchange.cursor } else { 0 };
        own.fold(cursor, u64::min)
    }

    /// Returns the messages that it sends, with their ids.
    pub fn sends(&self) -> impl Iterator<Item = (MessageId, &Outgoing)> {
        let Save { token, number, .. } = self.save;
        (0..).zip(&self.exchange.changes.sends).map(move |(position, send)| {
            let is_own = send.to == self.save.key && send.content.alarm.is_none();
            let id = match send.deferred_until {
                Some(time) => {
                    let mark = if send.is_only_scheduled { MessageId::ONLY_SCHEDULED } else { 0 };
                    MessageId::deferred(second_of(time), token, number, position | mark)
                }
                None if is_own => MessageId::new(token, number, position | MessageId::OWN),
                None => MessageId::new(token, number, position),
            };
            (id, send)
        })
    }
}

impl From<Save> for Commit {
    fn from(save: Save) -> Self {
        Commit { save, confirmed: 0, spec: None, exchange: Arc::default() }
    }
}

/// What a commit tells its run about messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// The messages that it has fetched, by due time and id.
    pub messages: Vec<MessageRow>,
    /// Whether another fetch may find more. `None` unless the commit [touches its own messages](Commit::touches_own).
    pub has_more: Option<bool>,
    /// If the commit touches its own messages, a time before which none of them may be fetched, or 0.
    pub cursor: u64,
    /// If the store has carried out a [`Lookahead`], where the next one of its sort may begin.
    pub lookahead_from: Option<QueuePosition>,
    /// The number of the request. The node sets it, and the store leaves it at 0.
    pub number: u64,
    /// The store's time of the request. The node sets it, and the store leaves it empty.
    pub now: Option<u64>,
}

/// A new message that was the only one due for its receiver. It [travels in the wake call](super::carried).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carried {
    /// The message, as a first fetch would return it.
    pub row: MessageRow,
    /// The token in the receiver's slot, as the sender's transaction saw it.
    pub token: u64,
    /// The number in that slot.
    pub number: u64,
}

/// The result of a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Whether it is done.
    pub saved: Saved,
    /// What its run is told.
    pub fetched: Fetched,
    /// The wake time that it has set for its own child.
    pub wake_at: Option<u64>,
    /// When the child's next message is due, if that is so soon that the node has to make a wake call without a poll (A17).
    pub wake_call_at: Option<u64>,
    /// Those of its messages that their wake calls may carry (A19).
    pub carried: Vec<Carried>,
    /// Why the database refuses its data (W8). Nothing was changed then.
    pub rejection: Option<StoreError>,
}

impl Committed {
    /// Returns the result of a save or commit whose data the database refuses.
    pub fn rejected(error: StoreError) -> Self {
        Committed { rejection: Some(error), ..Saved::Busy.into() }
    }
}

impl From<Saved> for Committed {
    fn from(saved: Saved) -> Self {
        Committed {
            saved,
            fetched: Fetched::default(),
            wake_at: None,
            wake_call_at: None,
            carried: Vec::new(),
            rejection: None,
        }
    }
}

/// The answer to a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Polled {
    /// The time.
    pub now: u64,
    /// The children to wake, earliest first, each with its postponed row.
    pub wakes: Vec<(ChildKey, Wake)>,
    /// How far it has come.
    pub scanned: Scanned,
    /// The earliest wake time after `now`. It is earlier if a due row was locked, or the store has ignored the [`Scan`].
    pub next: Option<u64>,
    /// If it was asked for, the number of overdue messages, and the due time of the oldest or else `now`.
    pub overdue: Option<(u64, u64)>,
    /// Whether messages from outside wait, if that was asked for (O2).
    pub outside: Option<OutsideStatus>,
    /// How many of those wait, if the overdue messages were counted and the store has the SQL for that.
    pub unmoved: Option<Unmoved>,
}

/// Which messages a listing reads. It returns them by due time and id, and those of several receivers one receiver after the other.
#[derive(Clone, Debug)]
pub struct MessageQuery {
    /// Their receivers, each of which gets a page of its own. With none, there is one page of all messages.
    pub to: Vec<ChildKey>,
    /// The due time and the id after which each page begins.
    pub after: Option<(u64, MessageId)>,
    /// The most messages in a page. It is at least 1.
    pub count_max: usize,
}

impl MessageQuery {
    /// Returns the query for a whole page of the messages to one child, or to all.
    pub fn page(to: Option<ChildKey>, after: Option<(u64, MessageId)>) -> Self {
        MessageQuery { to: Vec::from_iter(to), after, count_max: LISTED_MAX }
    }

    /// A page ends with the message that takes it beyond this size.
    pub fn bytes_target(&self) -> usize {
        ANSWER_BYTES_TARGET / self.to.len().max(1)
    }
}

/// Which alarms a listing by name reads. Unlike a [`MessageQuery`] for one receiver it follows an index, so a page costs the same
/// however many alarms that receiver has.
#[derive(Clone, Debug)]
pub struct AlarmQuery {
    /// Each gets a page of its own, in the order of the names. There is at least one.
    pub ranges: Vec<AlarmRange>,
    /// The most alarms in a page. It is at least 1.
    pub count_max: usize,
    /// Leaves out the alarms that are [only scheduled](Outgoing::is_only_scheduled), for a later second than this one.
    pub last_scheduled_second: Option<u64>,
}

/// The alarms of one child whose names are between two others, inclusive.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the type's own documentation names the fields")]
pub struct AlarmRange {
    pub of: ChildKey,
    pub first: Arc<str>,
    pub last: Arc<str>,
}

impl AlarmQuery {
    /// A page ends with the alarm that takes it beyond this size.
    pub fn bytes_target(&self) -> usize {
        ANSWER_BYTES_TARGET / self.ranges.len().max(1)
    }
}

/// A message with the spec of its receiver.
pub type Listed = (MessageRow, Option<Arc<Spec>>);

/// What an operator does to messages. Each is answered with the number of messages that it has changed.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Ends the backoff of these messages and of their receivers, if they are due.
    Retry(Vec<MessageId>),
    /// Deletes these messages.
    Delete(Vec<MessageId>),
    /// Adds these messages, unless their id exists or their receiver has an alarm of that name.
    Put(Vec<Listed>),
}
