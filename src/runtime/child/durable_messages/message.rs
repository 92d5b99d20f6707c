//! A durable message or an alarm that is not committed yet.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;

use super::trailer;
use crate::error::MessageError;
use crate::proto::crdt::ChildKey;
use crate::proto::rpc::{Metadata, Target};
use crate::proto::store::messages::{Content, MESSAGE_BYTES_MAX, Outgoing, from_system_time};
use crate::proto::store::outside_messages::OutsideRow;
use crate::proto::store::request_keys::Digest;
use crate::runtime::codec::{bodies, depth, outline};
use crate::runtime::rpc::ChildRef;
use crate::runtime::rpc::request::{self, Request};
use crate::spec::{NAME_BYTES_MAX, Spec};

/// A serialized message or alarm, for [`Commit::push`](super::Commit::push). Use it to check a message before changing any state.
///
/// # Example
/// ```
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
/// # impl haulout::Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
/// # async fn example(ctx: haulout::ChildContext, mut cents: u64) -> Result<(), haulout::BoxError> {
/// let credit = haulout::messages::Message::to(&ctx.child("bob"), Credit { cents: 5 })?;
/// cents -= 5;
/// ctx.commit(&cents).push(credit).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "nothing is sent until it is committed"]
pub struct Message {
    /// `None` for an alarm.
    to: Option<Target>,
    spec: Option<Arc<Spec>>,
    due: Option<u64>,
    content: Content,
}

impl Message {
    /// Creates a message that is due when it is committed.
    ///
    /// # Errors
    /// [`MessageError`] if the handle is invalid, or the request can't be serialized, exceeds 64 KiB or has more than 127 levels.
    pub fn to<R: Request>(child: &ChildRef, request: R) -> Result<Message, MessageError> {
        Message::of_encoded(child, content(None, &request)?)
    }

    /// Like [`to`](Self::to), for a message from outside. It also returns the digest of the request.
    pub(crate) fn with_digest<R: Request>(child: &ChildRef, request: R) -> Result<(Message, Digest), MessageError> {
        let content = content(None, &request)?;
        let digest = outline::message_digest(&request, &content.body);
        Ok((Message::of_encoded(child, content)?, digest))
    }

    fn of_encoded(child: &ChildRef, mut content: Content) -> Result<Message, MessageError> {
        let (to, spec) = child.address()?;
        if child.is_only_if_exists() {
            content.body = limited(bodies::only_if_exists(&content.body))?;
        }
        Ok(Message { to: Some(to), spec, due: None, content })
    }

    /// Creates an [alarm](super::Commit::alarm) for the child that commits it.
    ///
    /// # Errors
    /// [`MessageError`] unless the name has 1 to 255 bytes, or if the request is refused as by [`to`](Self::to).
    pub fn alarm<R: Request>(name: &str, due: SystemTime, request: R) -> Result<Message, MessageError> {
        let content = content(Some(checked(name)?), &request)?;
        Ok(Message { to: None, spec: None, due: None, content }.at(due))
    }

    /// Adds metadata to a message that has none.
    pub(crate) fn with_metadata(&self, metadata: &Metadata) -> Result<Message, MessageError> {
        let body = limited(trailer::append(&self.content.body, metadata))?;
        Ok(Message { content: Content { body, ..self.content.clone() }, ..self.clone() })
    }

    /// Sets the due time, rounded up to a microsecond and limited to the years 1970 to 9999.
    pub fn at(self, due: SystemTime) -> Message {
        Message { due: Some(from_system_time(due)), ..self }
    }

    /// Returns how many bytes it counts towards [the limit of a commit](crate::messages::COMMIT_BYTES_MAX).
    pub fn size(&self) -> usize {
        self.content.body.len() + self.spec.as_ref().map_or(0, |spec| spec.args.len())
    }

    /// Returns it as a message from outside, without a key.
    pub(in crate::runtime) fn into_outside(
        self,
        digest: Digest,
        metadata: &Metadata,
    ) -> Result<OutsideRow, MessageError> {
        let whole = if metadata.iter().next().is_some() { self.with_metadata(metadata)? } else { self };
        let Message { to, spec, due, content: Content { name, body, .. } } = whole;
        let to = ChildKey::new(to.ok_or(MessageError::OtherScope)?.id().clone());
        Ok(OutsideRow { to, spec, name, body, due, key: None, digest, deadline: None, sent: None })
    }

    pub(super) fn sent_by(self, sender: &Target) -> Result<Outgoing, MessageError> {
        let Message { to, spec, due, content } = self;
        let to = to.as_ref().unwrap_or(sender);
        if to.scope() != sender.scope() {
            return Err(MessageError::OtherScope);
        }
        let to = ChildKey::new(to.id().clone());
        Ok(Outgoing { to, spec, due, deferred_until: None, is_only_scheduled: false, content })
    }
}

fn content<R: Request>(alarm: Option<Arc<str>>, request: &R) -> Result<Content, MessageError> {
    let body = request::write(request).map_err(|why| MessageError::Unwritable(why.into()))?;
    let body = limited(body)?;
    depth::check(&body).map_err(|why| MessageError::Unwritable(why.into()))?;
    Ok(Content { alarm, name: checked(R::NAME)?, body })
}

fn limited(body: Bytes) -> Result<Bytes, MessageError> {
    if body.len() > MESSAGE_BYTES_MAX {
        return Err(MessageError::TooLarge { len: body.len(), max: MESSAGE_BYTES_MAX });
    }
    Ok(body)
}

pub(super) fn checked(name: &str) -> Result<Arc<str>, MessageError> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Err(MessageError::Name { len: name.len() });
    }
    Ok(name.into())
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message").field("name", &self.content.name).field("size", &self.size()).finish_non_exhaustive()
    }
}
