//! `ActorRef::send`: the builder of a message from outside, and the loop that retries until it is stored (O3).

use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::base::backoff::Backoff;
use crate::error::{MessageError, SendError};
use crate::proto::Time;
use crate::proto::rpc::Metadata;
use crate::proto::store::messages::micros;
use crate::proto::store::outside_messages::OutsideRow;
use crate::proto::store::request_keys::{Digest, GENERATED_BYTES, GENERATED_PREFIX};
use crate::runtime::admin::{Attempt, SEND_WITHIN_MAX, attempt_send};
use crate::runtime::child::durable_messages::Message;
use crate::runtime::rpc::{Access, CALL_TIMEOUT, ChildRef};
use crate::runtime::store::messages_and_keys::checked_key;
use crate::runtime::sync::BoxCall;
use crate::runtime::system::random::random;

/// A generated key is good for this much longer than its send, because the estimate of the store's clock may be behind.
const DEADLINE_SLACK: Duration = Duration::from_mins(1);
/// The pauses before further attempts.
const RETRY_PAUSE: Backoff = Backoff { min: Duration::from_millis(10), max: Duration::from_millis(500) };

/// A [`send`](crate::actor::ActorRef::send) that has not started. Await it, which also reports an error of any step.
#[must_use = "nothing happens until it is awaited"]
pub struct SendToActor {
    to: ChildRef,
    /// With the digest of its request.
    message: Result<(Message, Digest), MessageError>,
    metadata: Metadata,
    key: Option<Bytes>,
    within: Duration,
}

impl SendToActor {
    pub(crate) fn new(to: ChildRef, message: Result<(Message, Digest), MessageError>, metadata: Metadata) -> Self {
        SendToActor { to, message, metadata, key: None, within: CALL_TIMEOUT }
    }

    /// Gives the message an idempotency key of 1 to 255 bytes, such as the id of a webhook's event. Default: none.
    ///
    /// A later message to the same actor with that key is dropped, for the [retention period](crate::ScopeBuilder::key_retention) and even
    /// if the actor was deleted. Its send succeeds all the same. If it has another request, a node logs a warning. The keys of calls are
    /// separate.
    #[doc(alias = "idempotency_key", alias = "deduplicate")]
    pub fn key(mut self, key: impl fmt::Display) -> Self {
        match checked_key(&key.to_string()) {
            Ok(key) => self.key = Some(key),
            Err(error) => self.message = Err(error),
        }
        self
    }

    /// Sets the time before which the message is not delivered, by the store's clock. Default: at once. It can't be cancelled.
    #[doc(alias = "schedule", alias = "delay")]
    pub fn at(self, due: SystemTime) -> Self {
        SendToActor { message: self.message.map(|(message, digest)| (message.at(due), digest)), ..self }
    }

    /// Sets how long haulout keeps trying to store the message. Default: 5 s.
    pub fn within(self, time: Duration) -> Self {
        SendToActor { within: time, ..self }
    }

    /// Attaches a name and a value, which the handler reads with [`ActorContext::metadata`](crate::actor::ActorContext::metadata). They are
    /// stored as plain text. The send fails if they exceed 1,024 bytes together or contain a NUL.
    #[doc(alias = "traceparent")]
    pub fn metadata(mut self, name: &str, value: &str) -> Self {
        if let Err(why) = self.metadata.push(name, value) {
            self.message = Err(MessageError::Unwritable(why.into()));
        }
        self
    }
}

impl IntoFuture for SendToActor {
    type Output = Result<(), SendError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (message, digest) = self.message?;
            let row = OutsideRow { key: self.key, ..message.into_outside(digest, &self.metadata)? };
            let access = self.to.access().map_err(MessageError::from)?;
            let name = row.name.clone();
            let to = row.to.id().clone();
            access.record(format!("send {name}"), to, send(&access, row, self.within)).await
        })
    }
}

/// Tries until the message is stored. One without a key gets a generated one, so that it counts once however many attempts arrive.
async fn send(access: &Access, mut row: OutsideRow, within: Duration) -> Result<(), SendError> {
    let dispatcher = &access.dispatcher;
    let is_generated = row.key.is_none();
    let until = dispatcher.clock.now() + within.min(SEND_WITHIN_MAX);
    // The error of the last attempt that may have stored the message.
    let mut doubt = None;
    let mut pause = RETRY_PAUSE.min;
    if is_generated {
        let random: [u8; GENERATED_BYTES - 1] =
            random().map_err(|error| SendError::NotSent(error.to_string().into()))?;
        row.key = Some([&[GENERATED_PREFIX][..], &random].concat().into());
    }

    let mut cause: Option<Arc<str>> = None;
    loop {
        let origin = dispatcher.store_origin.load(Ordering::Relaxed);
        if is_generated && doubt.is_none() {
            // While the store's clock is unknown, the attempt is late, and only reads it.
            let deadline = if origin == 0 { 0 } else { origin + micros(until.since(Time::ZERO) + DEADLINE_SLACK) };
            row.deadline = Some(deadline);
        }

        let left = until.since(dispatcher.clock.now());
        let attempt = match dispatcher.timers.timeout(left, attempt_send(access, row.clone(), left)).await {
            Ok(Some(attempt)) => attempt,
            // The last attempt may have had only milliseconds, so its silence says less than the error of an earlier one.
            Ok(None) | Err(_) => {
                let why = cause.clone().unwrap_or_else(|| "the node did not answer in time".into());
                Ok(Attempt::Failed(why))
            }
        };
        let why = match attempt {
            Ok(Attempt::Done) => return Ok(()),
            Ok(Attempt::Late(now)) if doubt.is_none() => {
                let origin = now.saturating_sub(micros(dispatcher.clock.now().since(Time::ZERO)));
                dispatcher.store_origin.store(origin.max(1), Ordering::Relaxed);
                if row.deadline == Some(0) {
                    continue;
                }
                "the store's clock has jumped".into()
            }
            Ok(Attempt::Failed(why)) if row.deadline != Some(0) => {
                doubt = Some(why.clone());
                why
            }
            Ok(Attempt::Failed(why) | Attempt::Unreached(why)) => why,
            Ok(Attempt::Late(_) | Attempt::NotOptedIn) => {
                return Err(doubt.map_or(SendError::NotOptedIn, SendError::InDoubt));
            }
            Err(why) => return Err(doubt.map_or(SendError::NotSent(why.into()), SendError::InDoubt)),
        };

        if until.since(dispatcher.clock.now()) <= pause {
            return Err(doubt.map_or(SendError::NotSent(why), SendError::InDoubt));
        }
        cause = Some(why);
        dispatcher.timers.sleep(pause).await;
        pause = RETRY_PAUSE.after(pause);
    }
}

impl fmt::Debug for SendToActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendToActor").field("to", &self.to.id()).finish_non_exhaustive()
    }
}
