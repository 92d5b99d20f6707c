//! The way back to the caller of one request, which a reply and a stream share.

use std::future::poll_fn;
use std::task::Poll;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::context::ChildContext;
use crate::error::causes::{Refusal, Unsent};
use crate::proto::rpc::{Ended, ReplyAddress};

/// A request that a run has read and not answered.
pub(super) struct Answering {
    pub(super) ctx: ChildContext,
    /// `None` if nobody waits for a reply.
    pub(super) back: Option<ReplyAddress>,
}

impl Answering {
    /// Checks the size of an encoded reply.
    pub(super) fn limited(&self, body: Result<Bytes, String>) -> Result<Bytes, String> {
        let body = body?;
        let max = self.ctx.dispatcher().body_bytes_max;
        if body.len() > max { Err(format!("it has {} bytes, and the limit is {max}", body.len())) } else { Ok(body) }
    }

    pub(super) fn send(&mut self, body: Result<Bytes, String>) {
        let body = if self.ctx.is_authorised() {
            self.limited(body).map_err(|why| Unsent::Unwritable(&why).encode())
        } else {
            Err(Unsent::Unauthorised.encode())
        };
        self.end(body.map_err(Ended::Unsent));
    }

    pub(super) fn end(&mut self, how: Result<Bytes, Ended>) {
        if let Some(back) = self.back.take() {
            self.ctx.dispatcher().with(|calls, now| calls.reply(now, back, how));
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.back.is_none_or(|back| !self.ctx.dispatcher().with(|calls, _| calls.is_awaited(back, None)))
    }

    pub(super) async fn closed(&self) {
        consume_budget().await;
        let Some(back) = self.back else { return };
        poll_fn(|cx| {
            let is_awaited = self.ctx.dispatcher().with(|calls, _| calls.is_awaited(back, Some(cx.waker().clone())));
            if is_awaited { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        if self.back.is_some() {
            self.end(Err(if std::thread::panicking() { Ended::Crashed } else { Ended::Dropped }));
        }
    }
}

/// Returns the refusal that a plain child has asked for. It counts as haulout's own only if the child's monitor has worded it.
pub(super) fn refusal_by_child(ctx: &ChildContext, why: String) -> Ended {
    let reads_like_own = !matches!(Refusal::decode(&why), Refusal::ByUser(_));
    let is_own = reads_like_own && ctx.dispatcher().handlers.has_worded(ctx.id(), &why);
    Ended::Refused(if is_own { why } else { Refusal::ByUser(why).encode() })
}
