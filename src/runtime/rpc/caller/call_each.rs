//! Sends one request to many children.

use std::fmt;
use std::future::{IntoFuture, poll_fn};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use tokio::task::JoinSet;
use tokio::task::coop::consume_budget;

use super::handle::{Access, CALL_TIMEOUT};
use crate::error::{CallError, Unavailable};
use crate::runtime::rpc::request::{self, Request};
use crate::runtime::sync::BoxCall;
use crate::spec::ChildId;
use crate::status::ChildInfo;

/// The default number of concurrent calls.
const AT_ONCE: usize = 64;

type Replied<R> = (ChildId, Result<<R as Request>::Reply, CallError>);

/// A [`call_each`](crate::Supervisor::call_each) that has not started. Await it to get its [`Replies`]. `E` is the error of listing the
/// children.
#[must_use = "nothing happens until it is awaited"]
pub struct CallEach<R: Request, E = Unavailable> {
    listing: BoxCall<Result<Vec<ChildInfo>, E>>,
    kinds: Vec<String>,
    prefix: Vec<u8>,
    replies: Replies<R>,
}

impl<R: Request, E> CallEach<R, E> {
    pub(in crate::runtime) fn new(access: Access, request: &R, listing: BoxCall<Result<Vec<ChildInfo>, E>>) -> Self {
        let body = request::write(request);
        let remaining = Vec::new().into_iter();
        let calls = JoinSet::new();
        let replies = Replies { access, body, remaining, calls, at_once: AT_ONCE, within: CALL_TIMEOUT };
        CallEach { listing, kinds: Vec::new(), prefix: Vec::new(), replies }
    }

    /// Calls only children of this kind. Repeat it to match any of several kinds, such as [former kinds](crate::Child::FORMER_KINDS).
    /// Default: all kinds.
    pub fn of_kind(mut self, kind: impl Into<String>) -> Self {
        self.kinds.push(kind.into());
        self
    }

    /// Calls only children whose ids start with this prefix. Default: all ids.
    pub fn with_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefix = prefix.as_ref().into();
        self
    }

    /// Limits the number of calls whose results have not been taken yet; 0 counts as 1. Default: 64, which keeps a connection busy.
    pub fn at_once(mut self, children: usize) -> Self {
        self.replies.at_once = children.max(1);
        self
    }

    /// Sets the timeout of each call, measured from the start of that call. Default: 5 s.
    pub fn within(mut self, time: Duration) -> Self {
        self.replies.within = time;
        self
    }
}

impl<R: Request, E: 'static> IntoFuture for CallEach<R, E> {
    type Output = Result<Replies<R>, E>;
    type IntoFuture = BoxCall<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let CallEach { listing, kinds, prefix, replies } = self;
        let matches = move |child: &ChildInfo| {
            child.id.as_bytes().starts_with(&prefix)
                && (kinds.is_empty() || kinds.iter().any(|kind| kind == child.kind.as_str()))
        };
        Box::pin(async move {
            let ids: Vec<_> = listing.await?.into_iter().filter(matches).map(|child| child.id).collect();
            Ok(Replies { remaining: ids.into_iter(), ..replies })
        })
    }
}

impl<R: Request, E> fmt::Debug for CallEach<R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallEach").field("request", &R::NAME).field("kinds", &self.kinds).finish_non_exhaustive()
    }
}

/// The results of a [`call_each`](crate::Supervisor::call_each), one for each child, in order of completion. Implements `Stream`.
///
/// Further children are called as results are taken. Dropping it cancels the calls in flight and makes no more.
#[must_use = "no child is asked until replies are taken"]
pub struct Replies<R: Request> {
    access: Access,
    body: Result<Bytes, String>,
    remaining: std::vec::IntoIter<ChildId>,
    calls: JoinSet<Replied<R>>,
    at_once: usize,
    within: Duration,
}

impl<R: Request> Replies<R> {
    /// Returns the next child with its reply or error, or `None` after the last one. Cancel safe.
    pub async fn next(&mut self) -> Option<(ChildId, Result<R::Reply, CallError>)> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the number of remaining results.
    pub fn left(&self) -> usize {
        self.remaining.len() + self.calls.len()
    }
}

impl<R: Request> Stream for Replies<R> {
    type Item = Replied<R>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while self.calls.len() < self.at_once
            && let Some(id) = self.remaining.next()
        {
            let call = self.access.clone().child(&id).call_written::<R>(self.body.clone()).within(self.within);
            let Replies { calls, access, .. } = &mut *self;
            calls.spawn_on(async move { (id, call.await) }, &access.dispatcher.user);
        }

        if self.calls.is_empty() {
            ready!(pin!(consume_budget()).poll(cx));
        }
        Poll::Ready(match ready!(self.calls.poll_join_next(cx)) {
            // A panic in the user's `Deserialize`. Otherwise a task fails only when its runtime shuts down.
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            ended => ended.and_then(Result::ok),
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left(), Some(self.left()))
    }
}

impl<R: Request> fmt::Debug for Replies<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").field("request", &R::NAME).field("left", &self.left()).finish_non_exhaustive()
    }
}
