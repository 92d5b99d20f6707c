//! An operator's access to durable messages: listing, retrying, deleting, exporting and importing them without a node.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::saved_states::{TIMEOUT, unexpected_answer};
use super::task_rows::Part;
use super::{ScopeName, Store, export};
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{
    AlarmQuery, AlarmRange, Content, Edit, MESSAGE_BYTES_MAX, MessageId, MessageQuery, MessageRow, OVERDUE_AFTER,
    TIME_MAX, to_system_time,
};
use crate::proto::store::{Answer, Operation};
use crate::runtime::codec::bodies;
use crate::spec::{ChildId, NAME_BYTES_MAX, Spec};

/// The first byte of [`PendingMessage::to_bytes`]. Users keep exports, so every later version must read this one.
const FORMAT: u8 = 1;
/// The encoding of a message. After `FORMAT` come the id, the alarm, the name, the request, the due and the retry time, the attempts, the
/// error and the spec.
type Exported<'a> =
    (u8, [u8; 20], Option<&'a str>, &'a str, &'a [u8], u64, u64, u32, Option<&'a str>, Option<Arc<Spec>>);
/// How many messages one transaction changes. Commits for their receivers wait meanwhile.
const BATCH_MAX: usize = 256;
/// How the text of PostgreSQL's error begins if a transaction was rolled back for a concurrent one.
const CONFLICT: &str = "40001";

/// The durable messages and alarms of one scope that are not acknowledged yet, from [`Store::messages`].
///
/// Each request times out after 60 s. All methods return [`StoreError`] if the database fails, and [`StoreError::Permission`] if the user
/// may not use the tables for messages. A database without those tables lists no messages, and refuses changes with that error.
#[derive(Clone, Debug)]
pub struct PendingMessages {
    pub(super) store: Store,
    pub(super) scope: Arc<ScopeName>,
}

/// A durable message or an alarm in the store.
#[derive(Clone)]
pub struct PendingMessage {
    row: MessageRow,
    spec: Option<Arc<Spec>>,
    /// The store's time when it was listed.
    now: u64,
}

impl Store {
    /// Returns the pending messages of a scope, for an operator. It needs no node. An unknown cluster or scope has none.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// let messages = store.messages("shop", "bank");
    /// for message in messages.page(None, None).await?.iter().filter(|message| message.overdue().is_some()) {
    ///     println!("{} to {}: {:?}", message.name(), message.to(), message.error());
    ///     messages.retry([message.id()]).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn messages(&self, cluster: &str, scope: &str) -> PendingMessages {
        PendingMessages { store: self.clone(), scope: export::name(cluster, scope) }
    }
}

impl PendingMessages {
    /// Returns the next messages to one child or to all, earliest due time first: from the beginning, or after this message.
    ///
    /// A page has up to 1,000 messages, and ends early after 8 MiB. An empty one is the last. Different pages are not read at one moment.
    /// They include the rows of tasks, which a backup needs. [`page_without_tasks`](Self::page_without_tasks) leaves those out.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    #[doc(alias = "list", alias = "export")]
    pub async fn page(
        &self,
        to: Option<&ChildId>,
        after: Option<&PendingMessage>,
    ) -> Result<Vec<PendingMessage>, StoreError> {
        self.page_after(to, after.map(|message| (message.row.due, message.row.id))).await
    }

    pub(super) async fn page_after(
        &self,
        to: Option<&ChildId>,
        after: Option<(u64, MessageId)>,
    ) -> Result<Vec<PendingMessage>, StoreError> {
        match self.list(MessageQuery::page(to.cloned().map(ChildKey::new), after)).await {
            Err(error) if error.is_older_schema() && after.is_none() => Ok(Vec::new()),
            page => page,
        }
    }

    pub(super) async fn list(&self, query: MessageQuery) -> Result<Vec<PendingMessage>, StoreError> {
        let answer = self.store.run(&self.scope, Operation::ListMessages(query), TIMEOUT).await?;
        let Answer::Messages { now, messages } = answer else { return Err(unexpected_answer()) };
        Ok(messages.into_iter().map(|(row, spec)| PendingMessage { row, spec, now }).collect())
    }

    /// Returns the alarms, and the store's time.
    pub(super) async fn list_alarms(&self, query: AlarmQuery) -> Result<(Vec<MessageRow>, u64), StoreError> {
        let answer = self.store.run(&self.scope, Operation::ListAlarms(query), TIMEOUT).await?;
        let Answer::Messages { now, messages } = answer else { return Err(unexpected_answer()) };
        Ok((messages.into_iter().map(|(row, _)| row).collect(), now))
    }

    /// Returns the store's time in microseconds. It looks up an alarm that does not exist, because every listing has the time.
    pub(crate) async fn store_time(&self) -> Result<u64, StoreError> {
        let nobody = ChildId::try_from("haulout:clock").expect("the id has a valid length");
        let range = AlarmRange { of: ChildKey::new(nobody), first: "clock".into(), last: "clock".into() };
        let (_, now) =
            self.list_alarms(AlarmQuery { ranges: vec![range], count_max: 1, last_scheduled_second: None }).await?;
        Ok(now)
    }

    /// Ends the backoff of these messages, so that they are tried again within a second. Returns how many of them exist and are due.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been retried, and it is safe to try again.
    pub async fn retry(&self, ids: impl IntoIterator<Item = MessageId>) -> Result<usize, StoreError> {
        self.edit(Vec::from_iter(BTreeSet::from_iter(ids)), Edit::Retry).await
    }

    /// Deletes these messages for good, and returns how many existed. What their senders have saved, such as a debit, stays.
    ///
    /// A run that has already fetched one is restarted when it acknowledges it, so the message has no effect on saved state.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been deleted, and it is safe to try again.
    pub async fn delete(&self, ids: impl IntoIterator<Item = MessageId>) -> Result<usize, StoreError> {
        self.edit(Vec::from_iter(BTreeSet::from_iter(ids)), Edit::Delete).await
    }

    /// Adds exported messages, and returns how many were new. It leaves out one whose id exists, or whose receiver has an alarm of that
    /// name. Live nodes deliver them at once, so import the states first.
    ///
    /// It writes them in order, 256 in each transaction, or fewer after a conflict with a node.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been added. Try again only if no node has run since, or they are delivered twice.
    #[doc(alias = "import")]
    pub async fn put(&self, messages: Vec<PendingMessage>) -> Result<usize, StoreError> {
        self.edit(messages.into_iter().map(|message| (message.row, message.spec)).collect(), Edit::Put).await
    }

    async fn edit<T: Clone>(&self, all: Vec<T>, edit: fn(Vec<T>) -> Edit) -> Result<usize, StoreError> {
        let mut total = 0;
        let mut batches = Vec::from_iter(all.chunks(BATCH_MAX).rev());
        while let Some(batch) = batches.pop() {
            match self.store.run(&self.scope, Operation::EditMessages(edit(batch.to_vec())), TIMEOUT).await {
                Ok(Answer::Edited(count)) => total += count,
                Ok(_) => return Err(unexpected_answer()),
                // A receiver that works through its backlog keeps acknowledging some message of a large batch.
                Err(error) if error.code() == Some(CONFLICT) && batch.len() > 1 => {
                    batches.extend(batch.chunks(batch.len().div_ceil(2)).rev())
                }
                Err(error) => return Err(error),
            }
        }
        Ok(total)
    }
}

impl PendingMessage {
    /// Returns its id.
    pub fn id(&self) -> MessageId {
        self.row.id
    }

    /// Returns its receiver.
    pub fn to(&self) -> &ChildId {
        self.row.to.id()
    }

    /// Returns the kind of child that is started for it, or `None` if it waits until its receiver runs.
    pub fn starts_kind(&self) -> Option<&str> {
        self.spec.as_ref().map(|spec| spec.kind.as_str())
    }

    /// Returns the [name](crate::Request::NAME) of its request.
    pub fn name(&self) -> &str {
        &self.row.content.name
    }

    /// Returns the name of the alarm, or `None` for another message.
    pub fn alarm(&self) -> Option<&str> {
        self.row.content.alarm.as_deref()
    }

    /// Returns the name of the [task](crate::actor::Task) that this row stores a part of, or `None` for a message or an alarm.
    ///
    /// Such rows come after all that are due before the year 9999, and never become due. Export and import them with the rest, and leave
    /// them out of anything else.
    pub fn task(&self) -> Option<&str> {
        Part::of(self.row.due, &self.row.content).map(|(_, name)| name)
    }

    /// Whether it is only for an actor that has a saved state.
    pub(crate) fn is_only_if_exists(&self) -> bool {
        bodies::is_only_if_exists(&self.row.content.body)
    }

    pub(super) fn row(&self) -> &MessageRow {
        &self.row
    }

    /// Returns when it is due.
    pub fn due(&self) -> SystemTime {
        to_system_time(self.row.due)
    }

    /// Returns how late it was by the store's clock when it was listed, if that is 30 s or more.
    pub fn overdue(&self) -> Option<Duration> {
        let late = Duration::from_micros(self.now.saturating_sub(self.row.due));
        (late >= OVERDUE_AFTER).then_some(late)
    }

    /// Returns how often its receiver has fetched it. If an overdue message has 0, the receiver is not running or is not reading.
    pub fn attempts(&self) -> u32 {
        self.row.attempts
    }

    /// Returns when its backoff ends, if it has one.
    pub fn retry_at(&self) -> Option<SystemTime> {
        (self.row.next_at > self.row.due).then(|| to_system_time(self.row.next_at))
    }

    /// Returns the last error that its receiver has reported. An attempt that ends the run reports none.
    pub fn error(&self) -> Option<&str> {
        self.row.error.as_deref()
    }

    /// Deserializes the request, or returns `None` if it is not a `T`. `serde_json::Value` reads any that JSON can represent.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        bodies::read(&self.row.content.body).ok()
    }

    /// Returns the store's time when it was listed.
    pub(crate) fn listed_at(&self) -> u64 {
        self.now
    }

    /// Decodes a message that another process has listed at this time.
    pub(crate) fn listed(to: ChildId, bytes: &[u8], now: u64) -> Option<PendingMessage> {
        Some(PendingMessage { now, ..PendingMessage::from_bytes(to, bytes)? })
    }

    /// Encodes everything but the receiver's id. Later versions of haulout can read it.
    pub fn to_bytes(&self) -> Vec<u8> {
        let MessageRow { id, ref content, due, next_at, attempts, .. } = self.row;
        let exported: Exported<'_> = (
            FORMAT,
            id.0,
            self.alarm(),
            self.name(),
            &content.body,
            due,
            next_at,
            attempts,
            self.error(),
            self.spec.clone(),
        );
        postcard::to_vec(&exported).unwrap_or_default()
    }

    /// Reverses [`to_bytes`](Self::to_bytes). Returns `None` if the bytes are damaged, or are of a later version of haulout.
    pub fn from_bytes(to: ChildId, bytes: &[u8]) -> Option<PendingMessage> {
        let (exported, rest) = postcard::take_from_bytes::<Exported<'_>>(bytes).ok()?;
        let (FORMAT, id, alarm, name, body, due, next_at, attempts, error, spec) = exported else { return None };
        let is_valid = rest.is_empty()
            && alarm.into_iter().chain([name]).all(|name| (1..=NAME_BYTES_MAX).contains(&name.len()))
            && body.len().max(error.map_or(0, str::len)) <= MESSAGE_BYTES_MAX
            && (due..=TIME_MAX).contains(&next_at)
            && spec.as_ref().is_none_or(|spec| !spec.is_too_large());

        let content = Content { alarm: alarm.map(Arc::from), name: name.into(), body: Bytes::copy_from_slice(body) };
        let id = MessageId(id);
        let to = ChildKey::new(to);
        let error = error.map(Arc::from);
        let row = MessageRow { id, to, content, due, next_at, attempts, error, fetched: None };
        is_valid.then_some(PendingMessage { row, spec, now: 0 })
    }
}

impl fmt::Debug for PendingMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("PendingMessage");
        fields.field("id", &self.id()).field("to", self.to()).field("name", &self.name());
        fields.field("attempts", &self.attempts()).field("error", &self.error()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::store::Queued;

    /// Method: a back end that reports a conflict for every batch of more than `len_max` messages.
    #[tokio::test]
    async fn a_batch_that_keeps_conflicting_is_halved_down_to_one_message() {
        let conflict = StoreError::Database("40001: a message has just been acknowledged".into());
        for (len_max, expected) in [(3, Ok(600)), (0, Err(conflict.clone()))] {
            let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel::<Queued>();
            let conflict = conflict.clone();
            tokio::spawn(async move {
                while let Some((request, _)) = requests.recv().await {
                    let Operation::EditMessages(Edit::Retry(ids)) = request.operation else {
                        panic!("another operation")
                    };
                    (request.done)(if ids.len() > len_max {
                        Err(conflict.clone())
                    } else {
                        Ok(Answer::Edited(ids.len()))
                    });
                }
            });
            let ids = (0..600).map(|at| MessageId::new(1, 1, at));
            assert_eq!(Store::new((1, sender)).messages("shop", "bank").retry(ids).await, expected);
        }
    }
}
