//! An operator's access to messages from outside and to idempotency keys: sending, listing, exporting and importing them without a node.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::PendingMessages;
use super::saved_states::{TIMEOUT, unexpected_answer};
use super::stored_rows::unless_missing;
use crate::error::{MessageError, SendError, StoreError};
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{MESSAGE_BYTES_MAX, TIME_MAX, from_system_time, to_system_time};
use crate::proto::store::outside_messages::{Admission, JSON_PREFIX, OutsideRow, Sent};
use crate::proto::store::releases::RELEASES_ID;
use crate::proto::store::request_keys::{Digest, KeyRow, REPLY_BYTES_MAX, RecordedCall, RequestKey};
use crate::proto::store::{Answer, Operation};
use crate::runtime::codec::{bodies, depth, json};
use crate::spec::{ChildId, NAME_BYTES_MAX, Spec};

/// The first byte of an exported message or key. Users keep exports, so every later version must read this format.
const FORMAT: u8 = 1;
/// The encoding of a message. After `FORMAT` come the spec, the name, the request, the due time, the key, the digest, the deadline and the
/// time of sending.
type ExportedMessage<'a> =
    (u8, Option<Arc<Spec>>, &'a str, &'a [u8], Option<u64>, Option<&'a [u8]>, u64, Option<u64>, Option<u64>);
/// The encoding of a key. After `FORMAT` come the key, the digest, the reply and the expiry.
type ExportedKey<'a> = (u8, &'a [u8], u64, &'a [u8], u64);
/// The largest body in JSON.
pub(crate) const JSON_BYTES_MAX: usize = MESSAGE_BYTES_MAX - JSON_PREFIX.len();
/// How many messages or keys one transaction changes. With the largest bodies, that is 16 MiB.
const BATCH_MAX: usize = 256;

/// A message from outside that no node has moved to the [pending messages](PendingMessages::page) yet. That takes up to a second while a
/// node has [opted in](crate::ScopeBuilder::outside_messages).
///
/// # Example
/// ```no_run
/// # async fn example(store: haulout::Store) -> Result<(), haulout::BoxError> {
/// use haulout::messages::OutsideMessage;
///
/// let paid = OutsideMessage::json("order", "42", "paid", r#"{"cents": 500}"#)?.with_key("evt_1")?;
/// store.messages("shop", "orders").send(paid).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct OutsideMessage {
    row: OutsideRow,
    /// Its place in a listing.
    number: u64,
    /// The kind of actor that the message is for. `None` if the message comes from the store or from an export.
    kind: Option<Arc<str>>,
}

/// An idempotency key in the store, of a call or of a message from outside, from [`PendingMessages::keys`].
#[derive(Clone)]
pub struct StoredKey(KeyRow);

/// Checks the length of an idempotency key.
pub(crate) fn checked_key(key: &str) -> Result<Bytes, MessageError> {
    if !(1..=NAME_BYTES_MAX).contains(&key.len()) {
        return Err(MessageError::Key { len: key.len() });
    }
    Ok(Bytes::copy_from_slice(key.as_bytes()))
}

/// Returns why a message was not stored.
pub(crate) fn refusal(sent: Sent) -> Result<(), SendError> {
    match sent {
        Sent::Done => Ok(()),
        Sent::NotOptedIn => Err(SendError::NotOptedIn),
        Sent::Unknown => {
            Err(SendError::NotSent("no node has opted in with that kind and request: check their names, and register the actor with .actor::<T>()".into()))
        }
        Sent::Late => Err(SendError::NotSent("the store's clock has passed its deadline: send it again".into())),
    }
}

/// Whether an error shows that nothing was stored, and that a retry would not help.
pub(crate) fn is_refusal(error: &StoreError) -> bool {
    use StoreError::{Config, NewerSchema, Permission, Replaced};
    matches!(error, Config(_) | NewerSchema { .. } | Permission(_) | Replaced)
}

impl PendingMessages {
    /// Sends a message as the SQL function does, and returns when it is durable. It makes one attempt.
    ///
    /// # Errors
    /// [`SendError`]. A message that is in doubt can be sent again safely if it has a key.
    pub async fn send(&self, message: OutsideMessage) -> Result<(), SendError> {
        let admission = message.kind.map_or(Admission::OptedIn, Admission::Known);
        match self.run(Operation::Send { messages: vec![message.row], admission }).await {
            Ok(Answer::Sent { results, .. }) if results.len() == 1 => refusal(results[0]),
            // No node can have opted in to tables that the store lacks.
            Err(error) if error.is_older_schema() => Err(SendError::NotOptedIn),
            Err(error) if is_refusal(&error) => Err(SendError::NotSent(error.to_string().into())),
            Err(error) => Err(SendError::InDoubt(error.to_string().into())),
            Ok(_) => Err(SendError::InDoubt(unexpected_answer().to_string().into())),
        }
    }

    /// Returns the next messages from outside that are not moved yet, the oldest first: from the beginning, or after this one.
    ///
    /// A page has up to 1,000, and ends early after 4 MiB. An empty one is the last.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    pub async fn outside(&self, after: Option<&OutsideMessage>) -> Result<Vec<OutsideMessage>, StoreError> {
        let after = after.map_or(0, |message| message.number);
        match unless_missing(self.run(Operation::ListOutside(after)).await)? {
            Some(Answer::Outside(rows)) => {
                Ok(rows.into_iter().map(|(number, row)| OutsideMessage { row, number, kind: None }).collect())
            }
            Some(_) => Err(unexpected_answer()),
            None => Ok(Vec::new()),
        }
    }

    /// Adds exported messages from outside, in this order. Import the [keys](Self::put_keys) first.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been added, and those without a key would be added again.
    pub async fn put_outside(&self, messages: Vec<OutsideMessage>) -> Result<(), StoreError> {
        for batch in messages.chunks(BATCH_MAX) {
            let messages = batch.iter().map(|message| message.row.clone()).collect();
            self.run(Operation::Send { messages, admission: Admission::Any }).await?;
        }
        Ok(())
    }

    /// Returns the next idempotency keys, by the bytes of their actor's id: from the beginning, or after this one. Some may have expired.
    ///
    /// A page has up to 1,000, and ends early after 8 MiB. An empty one is the last.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    pub async fn keys(&self, after: Option<&StoredKey>) -> Result<Vec<StoredKey>, StoreError> {
        self.list_keys(after.map(|StoredKey(row)| (row.to.clone(), row.key.clone())), false).await
    }

    /// Returns the page of [keys](Self::keys) that begins with those of this actor, or with the next actor's if it has none.
    ///
    /// The id `haulout:versions` gives one entry for each [version](crate::ScopeBuilder::version) of the service that the store remembers.
    /// No other listing has those entries. Copy them too if you copy the states of actors to another store.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    pub async fn keys_from(&self, actor: &ChildId) -> Result<Vec<StoredKey>, StoreError> {
        let shows_releases = actor.as_bytes() == RELEASES_ID.as_bytes();
        self.list_keys(Some((ChildKey::new(actor.clone()), RequestKey(Bytes::new()))), shows_releases).await
    }

    /// Leaves out the marks of erasures. They matter only to calls that are under way, and would keep an erased id in an export.
    async fn list_keys(
        &self,
        mut after: Option<(ChildKey, RequestKey)>,
        shows_releases: bool,
    ) -> Result<Vec<StoredKey>, StoreError> {
        loop {
            let mut rows = match unless_missing(self.run(Operation::ListKeys(after)).await)? {
                Some(Answer::Keys(rows)) => rows,
                Some(_) => return Err(unexpected_answer()),
                None => Vec::new(),
            };
            after = rows.last().map(|last| (last.to.clone(), last.key.clone()));
            rows.retain(|row| row.key != RequestKey::erasure_mark());
            // The list of versions is stored as keys, but no request has had those.
            rows.retain(|row| shows_releases || row.to.id().as_bytes() != RELEASES_ID.as_bytes());
            if after.is_none() || !rows.is_empty() {
                return Ok(rows.into_iter().map(StoredKey).collect());
            }
        }
    }

    /// Adds exported keys, and returns how many were new. It replaces none.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been added, and it is safe to try again.
    pub async fn put_keys(&self, keys: Vec<StoredKey>) -> Result<usize, StoreError> {
        let mut total = 0;
        for batch in keys.chunks(BATCH_MAX) {
            let rows = batch.iter().map(|StoredKey(row)| row.clone()).collect();
            let Answer::Edited(count) = self.run(Operation::PutKeys(rows)).await? else {
                return Err(unexpected_answer());
            };
            total += count;
        }
        Ok(total)
    }

    /// Deletes these idempotency keys of an actor, and returns how many were stored. A key that both a call and a message have had counts
    /// twice. It takes a statement for each 128 keys.
    ///
    /// The next request with such a key is handled as a new one, **even if it is a repeat**. Use this after deleting a message that could
    /// never be handled, to send the corrected one with the same key.
    ///
    /// # Errors
    /// See [`PendingMessages`]. Some may have been deleted, and it is safe to try again.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::BoxError> {
    /// let order = haulout::ChildId::new("order/42")?;
    /// store.messages("shop", "orders").delete_keys(&order, &["evt_1", "evt_2"]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn delete_keys(&self, actor: &ChildId, keys: &[impl AsRef<[u8]>]) -> Result<usize, StoreError> {
        let both = |key: &[u8]| [RequestKey::of_call(key), RequestKey::of_message(key)];
        let named = Vec::from_iter(keys.iter().flat_map(|key| both(key.as_ref())));
        let mut total = 0;
        for batch in named.chunks(BATCH_MAX) {
            let delete = Operation::DeleteKeys { of: ChildKey::new(actor.clone()), keys: batch.to_vec() };
            let Answer::Edited(count) = self.run(delete).await? else { return Err(unexpected_answer()) };
            total += count;
        }
        Ok(total)
    }

    async fn run(&self, operation: Operation) -> Result<Answer, StoreError> {
        self.store.run(&self.scope, operation, TIMEOUT).await
    }
}

impl OutsideMessage {
    /// Creates a message to the actor of a kind with the key `actor`. `body` is the request with this name, as JSON.
    ///
    /// # Errors
    /// [`MessageError`] if the id or the name is too long, or if the body is not JSON, exceeds 65,533 bytes or has more than 127 levels.
    pub fn json(kind: &str, actor: &str, request: &str, body: &str) -> Result<OutsideMessage, MessageError> {
        let to = ChildKey::new(ChildId::new(format!("{kind}/{actor}"))?);
        let stored = json_body(body.as_bytes())?;
        if kind.is_empty() {
            return Err(MessageError::Name { len: 0 });
        }
        if !(1..=NAME_BYTES_MAX).contains(&request.len()) {
            return Err(MessageError::Name { len: request.len() });
        }
        json::read::<serde::de::IgnoredAny>(body.as_bytes())
            .map_err(|why| MessageError::Unwritable(format!("it is not JSON: {why}").into()))?;
        depth::check_json(body.as_bytes()).map_err(|why| MessageError::Unwritable(why.into()))?;

        let digest = Digest::of_bytes(&stored);
        let row = OutsideRow {
            to,
            spec: None,
            name: request.into(),
            body: stored,
            due: None,
            key: None,
            digest,
            deadline: None,
            sent: None,
        };
        Ok(OutsideMessage { row, number: 0, kind: Some(kind.into()) })
    }

    /// Sets its idempotency key, like [`SendToActor::key`](crate::actor::SendToActor::key).
    ///
    /// # Errors
    /// [`MessageError::Key`] unless it has 1 to 255 bytes.
    pub fn with_key(mut self, key: &str) -> Result<OutsideMessage, MessageError> {
        self.row.key = Some(checked_key(key)?);
        Ok(self)
    }

    /// Sets its due time. Default: at once.
    #[must_use]
    pub fn at(mut self, due: SystemTime) -> OutsideMessage {
        self.row.due = Some(from_system_time(due));
        self
    }

    /// Returns its receiver.
    pub fn to(&self) -> &ChildId {
        self.row.to.id()
    }

    /// Returns the [name](crate::Request::NAME) of its request.
    pub fn name(&self) -> &str {
        &self.row.name
    }

    /// Returns when it was sent by the store's clock, or `None` if it was not.
    pub fn sent(&self) -> Option<SystemTime> {
        self.row.sent.map(to_system_time)
    }

    /// Deserializes the request, or returns `None` if it is not a `T`. `serde_json::Value` reads any that JSON can represent.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        bodies::read(&self.row.body).ok()
    }

    /// Encodes everything but the receiver's id. Later versions of haulout can read it.
    pub fn to_bytes(&self) -> Vec<u8> {
        let OutsideRow { spec, name, body, due, key, digest, deadline, sent, .. } = &self.row;
        let exported: ExportedMessage<'_> =
            (FORMAT, spec.clone(), name, body, *due, key.as_deref(), digest.0, *deadline, *sent);
        postcard::to_vec(&exported).unwrap_or_default()
    }

    /// Reverses [`to_bytes`](Self::to_bytes). Returns `None` if the bytes are damaged, or are of a later version of haulout.
    pub fn from_bytes(to: ChildId, bytes: &[u8]) -> Option<OutsideMessage> {
        let (exported, rest) = postcard::take_from_bytes::<ExportedMessage<'_>>(bytes).ok()?;
        let (format, spec, name, body, due, key, digest, deadline, sent) = exported;
        if format != FORMAT || !rest.is_empty() {
            return None;
        }

        let to = ChildKey::new(to);
        let body = Bytes::copy_from_slice(body);
        let key = key.map(Bytes::copy_from_slice);
        let row = OutsideRow { to, spec, name: name.into(), body, due, key, digest: Digest(digest), deadline, sent };
        is_valid(&row).then_some(OutsideMessage { row, number: 0, kind: None })
    }
}

/// Returns the stored form of a request in JSON.
pub(crate) fn json_body(json: &[u8]) -> Result<Bytes, MessageError> {
    if json.len() > JSON_BYTES_MAX {
        return Err(MessageError::TooLarge { len: json.len(), max: JSON_BYTES_MAX });
    }
    Ok([JSON_PREFIX, json].concat().into())
}

/// Whether a message from a file or from the network is within the limits.
pub(crate) fn is_valid(row: &OutsideRow) -> bool {
    let mut names = row.key.iter().map(Bytes::len).chain([row.name.len()]);
    names.all(|len| (1..=NAME_BYTES_MAX).contains(&len))
        && row.body.len() <= MESSAGE_BYTES_MAX
        && [row.due, row.deadline, row.sent].into_iter().flatten().all(|time| time <= TIME_MAX)
        && row.spec.as_ref().is_none_or(|spec| !spec.is_too_large())
}

impl StoredKey {
    /// Returns the actor to which it belongs.
    pub fn to(&self) -> &ChildId {
        self.0.to.id()
    }

    /// Returns the key as its sender has given it: 1 to 255 bytes. It is UTF-8, unless it is [generated](Self::is_generated) or was sent
    /// to SQLite as a blob.
    pub fn key(&self) -> &[u8] {
        self.0.key.as_sent()
    }

    /// Returns whether it is the key of a message from outside. Otherwise it is that of a call.
    pub fn is_of_message(&self) -> bool {
        self.0.key.is_of_message()
    }

    /// Returns whether haulout has generated it, for the retries of a message without a key.
    pub fn is_generated(&self) -> bool {
        self.0.key.is_generated()
    }

    /// Returns the last time at which a request with this key is a repeat, by the store's clock.
    pub fn expires(&self) -> SystemTime {
        to_system_time(self.0.expires)
    }

    /// Encodes everything but the actor's id. Later versions of haulout can read it.
    pub fn to_bytes(&self) -> Vec<u8> {
        let KeyRow { key, call, expires, .. } = &self.0;
        postcard::to_vec::<ExportedKey<'_>>(&(FORMAT, &key.0, call.digest.0, &call.reply, *expires)).unwrap_or_default()
    }

    /// Reverses [`to_bytes`](Self::to_bytes). Returns `None` if the bytes are damaged, or are of a later version of haulout.
    pub fn from_bytes(to: ChildId, bytes: &[u8]) -> Option<StoredKey> {
        let (exported, rest) = postcard::take_from_bytes::<ExportedKey<'_>>(bytes).ok()?;
        let (format, key, digest, reply, expires) = exported;
        let is_valid =
            (2..=NAME_BYTES_MAX + 1).contains(&key.len()) && reply.len() <= REPLY_BYTES_MAX && expires <= TIME_MAX;
        if format != FORMAT || !rest.is_empty() || !is_valid {
            return None;
        }

        let call = RecordedCall { digest: Digest(digest), reply: Bytes::copy_from_slice(reply) };
        let key = RequestKey(Bytes::copy_from_slice(key));
        Some(StoredKey(KeyRow { to: ChildKey::new(to), key, call, expires }))
    }
}

impl fmt::Debug for OutsideMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutsideMessage").field("to", self.to()).field("name", &self.name()).finish_non_exhaustive()
    }
}

impl fmt::Debug for StoredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredKey").field("to", self.to()).finish_non_exhaustive()
    }
}
