//! The caller's end of a stream.

use std::fmt;
use std::future::{Future, IntoFuture, poll_fn};
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::{FusedStream, Stream};
use tokio::task::coop::consume_budget;

use super::child_ref::ChildRef;
use super::in_flight::{InFlight, PreparedCall};
use crate::error::{CallError, StreamError};
use crate::runtime::rpc::clients::recording::describe_call_error;
use crate::runtime::rpc::request::{self, Request};
use crate::runtime::sync::BoxCall;

impl ChildRef {
    /// Sends the child a request that it answers with a stream of replies.
    ///
    /// It resolves when the child has [opened the stream](crate::ReplyTo::stream). Until then it is a [`call`](Self::call), with the same
    /// order and timeout. The stream itself has no timeout. If the child answers with a single reply, that is the only item.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    ///
    /// # Example
    /// ```no_run
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Follow { after: u64 }
    /// # impl haulout::Request for Follow { const NAME: &'static str = "follow"; type Reply = String; }
    /// # async fn example(room: haulout::ChildRef) -> Result<(), haulout::BoxError> {
    /// let mut messages = room.subscribe(Follow { after: 0 }).await?;
    /// while let Some(message) = messages.next().await {
    ///     println!("{}", message?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "stream")]
    pub fn subscribe<R: Request>(&self, request: R) -> Subscribe<R> {
        let mut call = self.prepare::<R>(request::write(&request), true);
        if let Ok(request) = &mut call.request {
            request.options.is_subscription = true;
        }
        Subscribe { call, item: PhantomData }
    }
}

/// A [`subscribe`](ChildRef::subscribe) that has not started. Await it.
#[must_use = "nothing happens until it is awaited"]
pub struct Subscribe<R> {
    call: PreparedCall,
    item: PhantomData<fn() -> R>,
}

impl<R> Subscribe<R> {
    /// Sets how long the child has to open the stream. Default: 5 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.call.within = time;
        self
    }

    /// Attaches a name and a value, like [`CallChild::metadata`](crate::CallChild::metadata).
    pub fn metadata(mut self, name: &str, value: &str) -> Self {
        self.call.add_metadata(name, value);
        self
    }
}

impl<R: Request> IntoFuture for Subscribe<R> {
    type Output = Result<Subscription<R>, CallError>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            consume_budget().await;
            let recording = self.call.recording();
            let mut call = self.call.start()?;
            match recording {
                Some(recording) => Box::pin(recording.around(call.finish(), describe_call_error)).await?,
                None => call.finish().await?,
            };
            Ok(Subscription { call: Some(call.into_stream()), item: PhantomData })
        })
    }
}

impl<R> fmt::Debug for Subscribe<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscribe").field("within", &self.call.within).finish_non_exhaustive()
    }
}

/// The items with which a child answers a [`subscribe`](ChildRef::subscribe), in order. Implements `Stream`.
///
/// It ends without an error only if the child has finished the stream. Otherwise its last element is a [`StreamError`]: a stream does not
/// follow a child that moves or restarts. It buffers up to 256 KiB. Dropping it tells the child.
#[must_use = "the child stops sending when it is dropped"]
pub struct Subscription<R> {
    /// `None` once the stream has ended.
    call: Option<InFlight>,
    item: PhantomData<fn() -> R>,
}

impl<R: Request> Subscription<R> {
    /// Waits for the next item. Returns `None` after the last item, and after an error. Cancel safe.
    ///
    /// # Errors
    /// [`StreamError`], after all items that had arrived.
    pub async fn next(&mut self) -> Option<Result<R::Reply, StreamError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<R: Request> Stream for Subscription<R> {
    type Item = Result<R::Reply, StreamError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        ready!(pin!(consume_budget()).poll(cx));
        let Some(call) = &self.call else { return Poll::Ready(None) };
        let item = ready!(call.poll_item(cx));
        let item = item.map(|body| request::read_reply(&body?).map_err(|why| StreamError::Unreadable(why.into())));
        if !matches!(item, Some(Ok(_))) {
            self.call = None;
        }
        Poll::Ready(item)
    }
}

impl<R: Request> FusedStream for Subscription<R> {
    fn is_terminated(&self) -> bool {
        self.call.is_none()
    }
}

impl<R> fmt::Debug for Subscription<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("has_ended", &self.call.is_none()).finish_non_exhaustive()
    }
}
