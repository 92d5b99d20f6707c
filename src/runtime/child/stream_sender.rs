//! The child's end of a stream.

use std::borrow::Borrow;
use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::pin;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::answering::Answering;
use crate::error::{SendItemError, StreamError};
use crate::proto::rpc::ItemResult;
use crate::runtime::rpc::request::{self, Request};
use crate::runtime::sync::erased;

/// A run that fails drops its streams first. Their subscribers are told this much later, so that they learn of the failure instead.
const DROP_DELAY: Duration = Duration::from_millis(20);

/// Sends the items with which a child answers a subscription. Returned by [`ReplyTo::stream`](crate::ReplyTo::stream).
///
/// Items arrive in order. Each stream may have 256 KiB that its subscriber has not taken, where an item counts as its size plus 64 bytes.
/// Beyond that, [`send`](Self::send) waits and [`try_send`](Self::try_send) fails.
///
/// All streams to one other node and its clients also share a send queue. `send` waits while that holds 2 MiB, and `try_send` fails from
/// 32 MiB until less than 16 MiB are left, however fast the subscriber reads.
///
/// Those two limits do not apply to subscribers on the child's own node, or to the clients of that node. Each waiting `send` holds its own
/// encoded copy of the item. To save that memory and the bandwidth, subscribe only once from each node, and distribute the items to the
/// local consumers there.
///
/// Only [`finish`](Self::finish) ends a stream as complete. If the sender is dropped or its run ends, the subscriber gets a
/// [`StreamError`]. While a subscriber waits for items, the child is not idle.
///
/// # Example
/// ```
/// # use haulout::{BoxError, ReplyTo, Request};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Count { to: u64 }
/// # impl Request for Count { const NAME: &'static str = "count"; type Reply = u64; }
/// async fn count(request: Count, reply: ReplyTo<Count>) -> Result<(), BoxError> {
///     let mut stream = reply.stream();
///     for number in 1..=request.to {
///         stream.send(number).await?;
///     }
///     stream.finish();
///     Ok(())
/// }
/// ```
#[must_use = "the subscriber is waiting for items"]
pub struct StreamSender<R> {
    answering: Answering,
    item: PhantomData<fn(R)>,
}

impl<R: Request> StreamSender<R> {
    /// Sends an item, and waits while the subscriber is too far behind or its node's queue is full. The item is serialized at once. If the
    /// future is dropped before it has completed, the item is not sent.
    ///
    /// A child takes no requests while it awaits this, so use it in a task of its own, and [`try_send`](Self::try_send) in the child's
    /// loop.
    ///
    /// # Errors
    /// [`SendItemError::Closed`] if the subscriber is gone, or if the child is told to stop while this waits.
    /// [`SendItemError::Unwritable`] if the item cannot be serialized or exceeds the size limit of a reply.
    pub fn send<I: Borrow<R::Reply>>(
        &mut self,
        item: I,
    ) -> impl Future<Output = Result<(), SendItemError>> + Send + use<'_, R, I> {
        let body = self.write(item.borrow());
        async move {
            consume_budget().await;
            let body = body?;
            let mut stopping = pin!(self.answering.ctx.stopping());
            poll_fn(|cx| match self.push(&body, Some(cx.waker())) {
                Err(SendItemError::Full) => stopping.as_mut().poll(cx).map(|()| Err(SendItemError::Closed)),
                result => Poll::Ready(result),
            })
            .await
        }
    }

    /// Sends an item without waiting.
    ///
    /// # Errors
    /// [`SendItemError::Full`] if the subscriber is too far behind, or 32 MiB are queued for its node. Otherwise as for
    /// [`send`](Self::send).
    ///
    /// # Example
    /// ```
    /// # use haulout::{Request, StreamSender};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Follow {}
    /// # impl Request for Follow { const NAME: &'static str = "follow"; type Reply = String; }
    /// /// Drops the subscribers that are gone or too slow. A slow one gets an error, and can subscribe again.
    /// /// So does a fast one, if the copies for its node exceed 32 MiB.
    /// fn broadcast(subscribers: &mut Vec<StreamSender<Follow>>, text: &String) {
    ///     subscribers.retain_mut(|subscriber| subscriber.try_send(text).is_ok());
    /// }
    /// ```
    pub fn try_send(&mut self, item: impl Borrow<R::Reply>) -> Result<(), SendItemError> {
        let body = self.write(item.borrow())?;
        self.push(&body, None)
    }

    fn write(&mut self, item: &R::Reply) -> Result<Bytes, SendItemError> {
        match self.answering.limited(request::write(item)) {
            Ok(body) => Ok(body),
            Err(why) => {
                self.end(Some(StreamError::Unsent(why.as_str().into())));
                Err(SendItemError::Unwritable(why.into()))
            }
        }
    }
}

impl<R> StreamSender<R> {
    pub(super) fn open(answering: Answering) -> Self {
        let mut sender = StreamSender { answering, item: PhantomData };
        let Some(back) = sender.answering.back else { return sender };
        let is_open = sender.answering.ctx.open_stream(back);
        if !is_open {
            sender.end(Some(StreamError::Dropped));
        }
        sender
    }

    fn push(&self, body: &Bytes, waker: Option<&Waker>) -> Result<(), SendItemError> {
        let Answering { ctx, back } = &self.answering;
        let back = back.ok_or(SendItemError::Closed)?;
        if !ctx.is_authorised() {
            return Err(SendItemError::Closed);
        }
        match ctx.dispatcher().with(|calls, now| calls.send_item(now, back, body, waker)) {
            ItemResult::Sent => Ok(()),
            ItemResult::Full => Err(SendItemError::Full),
            ItemResult::Closed => Err(SendItemError::Closed),
        }
    }

    /// Ends the stream as complete. If the child has been told to stop, the subscriber gets the error for that instead, because the stream
    /// may be ending only for that reason.
    pub fn finish(mut self) {
        self.end(self.answering.ctx.stop_reason().map(StreamError::from));
    }

    /// Ends the stream with [`StreamError::Failed`] and this text.
    pub fn fail(mut self, why: impl fmt::Display) {
        self.end(Some(StreamError::Failed(why.to_string().into())));
    }

    /// Whether the subscriber has dropped the stream or lost its connection, or the stream has ended.
    pub fn is_closed(&self) -> bool {
        self.answering.is_closed()
    }

    /// Waits until [`is_closed`](Self::is_closed) holds. Cancel safe.
    pub async fn closed(&mut self) {
        self.answering.closed().await;
    }

    fn end(&mut self, error: Option<StreamError>) {
        if let Some(back) = self.answering.back.take() {
            self.answering.ctx.dispatcher().with(|calls, now| calls.end_stream(now, back, error));
        }
    }
}

impl<R> Drop for StreamSender<R> {
    fn drop(&mut self) {
        let Some(back) = self.answering.back else { return };
        match self.answering.ctx.stop_reason() {
            _ if std::thread::panicking() => self.end(Some(StreamError::Crashed)),
            Some(reason) => self.end(Some(reason.into())),
            None if self.is_closed() => self.end(Some(StreamError::Dropped)),
            None => {
                self.answering.back = None;
                let dispatcher = self.answering.ctx.dispatcher().clone();
                dispatcher.user.clone().spawn(erased(async move {
                    dispatcher.timers.sleep(DROP_DELAY).await;
                    dispatcher.with(|calls, now| calls.end_stream(now, back, Some(StreamError::Dropped)));
                }));
            }
        }
    }
}

impl<R> fmt::Debug for StreamSender<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamSender").finish_non_exhaustive()
    }
}
