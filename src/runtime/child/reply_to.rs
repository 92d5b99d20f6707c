//! The handle with which a child answers a request.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};

use bytes::Bytes;

use super::answering::{Answering, refusal_by_child};
use super::stream_sender::StreamSender;
use crate::error::causes::{Refusal, Unsent};
use crate::proto::rpc::Ended;
use crate::runtime::rpc::request::{self, Request};

/// The handle for replying to a request. If it is dropped, the caller learns that there will be no reply.
#[must_use = "the caller is waiting for a reply"]
pub struct ReplyTo<R> {
    answering: Answering,
    reply: PhantomData<fn(R)>,
}

// Users may move a `ReplyTo` into `catch_unwind`. A panic only drops the handle, which tells the caller that there will be no reply.
impl<R> UnwindSafe for ReplyTo<R> {}
impl<R> RefUnwindSafe for ReplyTo<R> {}

impl<R: Request> ReplyTo<R> {
    /// Sends the reply, without waiting for the caller to receive it.
    pub fn send(mut self, reply: R::Reply) {
        self.answering.send(request::write(&reply));
    }

    /// Answers with a stream of replies, which completes the caller's [`subscribe`](crate::ChildRef::subscribe). A caller that has used
    /// [`call`](crate::ChildRef::call) gets the first item as its reply, and the stream is closed after that.
    pub fn stream(self) -> StreamSender<R> {
        StreamSender::open(self.answering)
    }
}

impl<R> ReplyTo<R> {
    pub(super) fn new(answering: Answering) -> Self {
        ReplyTo { answering, reply: PhantomData }
    }

    /// Ends the call in doubt, because the store has not confirmed that the reply comes from the current run.
    pub(crate) fn withhold(mut self) {
        self.answering.end(Err(Ended::Unsent(Unsent::Unconfirmed.encode())));
    }

    /// Refuses the request after reading it. The caller receives the reason and assumes that the request had no effect, so make sure that
    /// it had none.
    ///
    /// The caller of [`send`](crate::ChildRef::send) waits for no reply, and does not see the refusal.
    pub fn refuse(mut self, why: impl fmt::Display) {
        let how = refusal_by_child(&self.answering.ctx, why.to_string());
        self.answering.end(Err(how));
    }

    pub(crate) fn refuse_for(mut self, cause: &Refusal) {
        self.answering.end(Err(Ended::Refused(cause.encode())));
    }

    /// Whether nobody waits for the reply: the call has timed out, was dropped or has lost its connection. Always `true` for a
    /// [`send`](crate::ChildRef::send).
    #[doc(alias = "is_cancelled")]
    pub fn is_closed(&self) -> bool {
        self.answering.is_closed()
    }

    /// Waits until [`is_closed`](Self::is_closed) holds. Cancel safe.
    ///
    /// # Example
    /// ```
    /// # use haulout::{ReplyTo, Request};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Report {}
    /// # impl Request for Report { const NAME: &'static str = "report"; type Reply = String; }
    /// # async fn slow_report() -> String { String::new() }
    /// async fn answer(mut reply: ReplyTo<Report>) {
    ///     tokio::select! {
    ///         report = slow_report() => reply.send(report),
    ///         () = reply.closed() => {} // the work is cancelled
    ///     }
    /// }
    /// ```
    pub async fn closed(&mut self) {
        self.answering.closed().await;
    }
}

impl ReplyTo<()> {
    /// Replies to [`ChildRef::call_raw`](crate::ChildRef::call_raw) with raw bytes.
    pub fn send_raw(mut self, reply: impl Into<Bytes>) {
        self.answering.send(Ok(reply.into()));
    }

    /// Sends a reply that is encoded, or says why it can't be.
    pub(crate) fn send_encoded(mut self, reply: Result<Bytes, String>) {
        self.answering.send(reply);
    }

    pub(crate) fn with_type<R>(self) -> ReplyTo<R> {
        ReplyTo::new(self.answering)
    }
}

impl<R> fmt::Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyTo").finish_non_exhaustive()
    }
}
