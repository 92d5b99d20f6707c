//! The builder of a message from outside.

use std::fmt;
use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::error::{MessageError, SendError};
use crate::proto::rpc::Metadata;
use crate::proto::store::outside_messages::OutsideRow;
use crate::proto::store::request_keys::Digest;
use crate::runtime::admin::send_outside;
use crate::runtime::child::durable_messages::Message;
use crate::runtime::rpc::{CALL_TIMEOUT, ChildRef};
use crate::runtime::store::messages_and_keys::checked_key;
use crate::runtime::sync::BoxCall;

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
            send_outside(&self.to.access().map_err(MessageError::from)?, row, self.within).await
        })
    }
}

impl fmt::Debug for SendToActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendToActor").field("to", &self.to.id()).finish_non_exhaustive()
    }
}
