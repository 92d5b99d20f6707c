//! The inbox of a child, and the requests that it takes from there.

use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::dispatcher::Dispatcher;
use super::request::{self, Request};
use crate::proto::rpc::{Ended, ReplyAddress, RunMark, Taken, Target};
use crate::proto::wire::values::to_plain;
use crate::proto::{Command, Time};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::store_use::StoreUse;

/// How long a child may take one request after the other before it yields. tokio's budget counts operations, and 128 slow requests would
/// hold their replies back for seconds.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// The requests to a child, in order of arrival. Returned by [`ChildContext::inbox`].
///
/// The inbox is open from the first [`next`](Self::next) until the child is told to stop or ends. It holds up to 1,024 requests and 16 MiB;
/// callers wait while it is full. Requests that the child has not taken go to its next run.
pub struct Inbox {
    ctx: ChildContext,
    dispatcher: Arc<Dispatcher>,
    reader: Option<InboxReader>,
    /// Since when every call to `next` has found a request waiting.
    busy_since: Option<Time>,
}

/// What a run does next.
enum Step {
    Take(Taken),
    Yield,
    End,
}

/// Identifies the [`Inbox`] from which a run reads.
#[derive(Clone, Debug)]
pub(crate) struct InboxReader {
    pub(in crate::runtime) to: Target,
    pub(in crate::runtime) run: RunMark,
    /// How many inboxes the run had before this one.
    pub(in crate::runtime) generation: u32,
}

impl Inbox {
    pub(in crate::runtime) fn new(ctx: ChildContext, dispatcher: Arc<Dispatcher>) -> Self {
        Inbox { ctx, dispatcher, reader: None, busy_since: None }
    }

    /// Waits for the next request. Returns `None` when the child is told to stop, or has opened a newer inbox. Cancel safe: no request is
    /// lost if the future is dropped, as in `select!`.
    ///
    /// While requests keep coming it yields to the runtime every 2 ms, so that replies are sent and other tasks run.
    pub async fn next(&mut self) -> Option<Received> {
        consume_budget().await;
        if self.reader.is_none() && !self.ctx.is_stopping() {
            self.reader = self.open().await;
        }
        let Inbox { ctx, dispatcher, reader, busy_since } = self;
        let mut stopping = pin!(ctx.stopping());
        while let Some(reader) = reader {
            let step = poll_fn(|cx| match reader.poll_take(ctx, dispatcher, busy_since, cx) {
                Poll::Pending => stopping.as_mut().poll(cx).map(|()| Step::End),
                step => step,
            });
            match step.await {
                Step::Take(taken) => return Some(Received { ctx: ctx.clone(), taken: Some(taken), unreadable: None }),
                Step::Yield => tokio::task::yield_now().await,
                Step::End => break,
            }
        }
        if ctx.is_stopping() {
            ctx.close_inbox();
        }
        None
    }

    /// Opens the inbox. Returns `None` if the node is gone.
    async fn open(&self) -> Option<InboxReader> {
        let to = Target::new(self.ctx.scope_id(), self.ctx.id().clone());
        let (scope, id) = (to.scope(), to.id().clone());
        let Some(run) = self.dispatcher.read(move |node| node.own_run(scope, &id)).await? else {
            // The node has decided to stop this run. The reply comes after the stop signal, so the child then finds its stop reason.
            let _ = self.dispatcher.command(Command::AwaitReady { scope }, None).await;
            return None;
        };
        // If this has outlived its run, the node may have the next one by now.
        self.ctx.open_inbox(to, run).filter(|reader| reader.run.epoch == self.ctx.epoch())
    }
}

impl InboxReader {
    fn poll_take(
        &self,
        ctx: &ChildContext,
        dispatcher: &Arc<Dispatcher>,
        busy_since: &mut Option<Time>,
        cx: &Context<'_>,
    ) -> Poll<Step> {
        if !ctx.has_inbox(self.generation) || !ctx.is_authorised() {
            return Poll::Ready(Step::End);
        }
        dispatcher.with(|calls, now| {
            let since = busy_since.take().unwrap_or(now);
            // In this order: after a pause, replaced runs are told to stop before requests are allowed again.
            let is_allowed = dispatcher.allows_requests(now);
            if ctx.is_stopping() {
                Poll::Ready(Step::End)
            } else if !is_allowed {
                calls.hold_requests(&self.to, self.run, cx.waker().clone());
                Poll::Pending
            } else if now.since(since) >= TIME_SLICE {
                Poll::Ready(Step::Yield)
            } else {
                let taken = calls.take(now, &self.to, self.run, || cx.waker().clone());
                *busy_since = taken.is_some().then_some(since);
                taken.map_or(Poll::Pending, |taken| Poll::Ready(Step::Take(taken)))
            }
        })
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("of", self.ctx.id()).finish_non_exhaustive()
    }
}

/// A request that a child has taken from its [`Inbox`].
///
/// Call [`read`](Self::read) for each request type that the child supports. If the request is dropped unread and the child continues, the
/// caller learns that the child does not support it and that it had no effect. If the run returns `Ok` instead, the next run gets the
/// request. If the run fails, the request is not delivered again, and the caller gets [`Undelivered`](crate::Undelivered).
pub struct Received {
    ctx: ChildContext,
    taken: Option<Taken>,
    unreadable: Option<String>,
}

impl Received {
    /// Returns the request and its reply handle if it is an `R`. Returns `None` if it has another type or was already read.
    pub fn read<R: Request>(&mut self) -> Option<(R, ReplyTo<R>)> {
        let taken = self.taken.take_if(|taken| taken.request.name.as_bytes() == R::NAME.as_bytes())?;
        match request::read(&taken.request.body) {
            Ok(request) => Some((request, ReplyTo { back: self.answer(&taken), reply: PhantomData })),
            Err(why) => {
                self.unreadable = Some(why);
                self.taken = Some(taken);
                None
            }
        }
    }

    /// Returns the name of the request, or an empty string if it was already read.
    pub fn name(&self) -> &str {
        let name = self.taken.as_ref().map(|taken| taken.request.name.as_bytes());
        name.and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default()
    }

    /// Returns the request as raw bytes, or `None` if it was already read. A typed request is MessagePack with field names.
    pub fn into_raw(mut self) -> Option<(Bytes, ReplyTo<()>)> {
        let taken = self.taken.take()?;
        let back = self.answer(&taken);
        Some((to_plain(taken.request.body), ReplyTo { back, reply: PhantomData }))
    }

    /// Refuses the request. The caller receives the reason, and learns that the request had no effect.
    pub fn refuse(mut self, why: impl fmt::Display) {
        if let Some(taken) = self.taken.take() {
            end(self.ctx.dispatcher(), taken.back, Err(Ended::Refused(why.to_string())));
        }
    }

    /// Marks a request as taken. A send is acknowledged now, because it expects no reply.
    fn answer(&self, taken: &Taken) -> Answering {
        if !taken.request.wants_reply {
            end(self.ctx.dispatcher(), taken.back, Ok(Bytes::new()));
        }
        let exclusive = self.ctx.store_use().filter(|store| store.is_exclusive()).cloned();
        Answering {
            dispatcher: self.ctx.dispatcher().clone(),
            exclusive,
            back: taken.request.wants_reply.then_some(taken.back),
        }
    }
}

fn end(dispatcher: &Arc<Dispatcher>, back: ReplyAddress, how: Result<Bytes, Ended>) {
    dispatcher.with(|calls, now| calls.reply(now, back, how));
}

impl Drop for Received {
    fn drop(&mut self) {
        if let Some(taken) = self.taken.take() {
            let how = self.unreadable.take().map_or(Ended::Unknown, Ended::Unreadable);
            self.ctx.leave_unread(taken.back, how);
        }
    }
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Received").field("name", &self.name()).finish_non_exhaustive()
    }
}

/// The handle for replying to a request. If it is dropped, the caller learns that there will be no reply.
#[must_use = "the caller is waiting for a reply"]
pub struct ReplyTo<R> {
    back: Answering,
    reply: PhantomData<fn(R)>,
}

struct Answering {
    dispatcher: Arc<Dispatcher>,
    /// Present if the run is exclusive, and so may reply only while it is authorised.
    exclusive: Option<Arc<StoreUse>>,
    /// `None` if nobody waits for a reply.
    back: Option<ReplyAddress>,
}

impl Answering {
    fn send(&mut self, body: Result<Bytes, String>) {
        let Some(back) = self.back.take() else { return };
        let max = self.dispatcher.body_bytes_max;
        let how = match body {
            _ if self.exclusive.as_ref().is_some_and(|run| !run.is_authorised()) => {
                Err(Ended::Unsent("the exclusive run no longer holds its lock".into()))
            }
            Ok(body) if body.len() > max => {
                Err(Ended::Unsent(format!("it has {} bytes, and the limit is {max}", body.len())))
            }
            Ok(body) => Ok(body),
            Err(why) => Err(Ended::Unsent(why)),
        };
        end(&self.dispatcher, back, how);
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        if let Some(back) = self.back.take() {
            let how = if std::thread::panicking() { Ended::Crashed } else { Ended::Dropped };
            end(&self.dispatcher, back, Err(how));
        }
    }
}

impl<R: Request> ReplyTo<R> {
    /// Sends the reply, without waiting for the caller to receive it.
    pub fn send(mut self, reply: R::Reply) {
        self.back.send(request::write(&reply));
    }
}

impl<R> ReplyTo<R> {
    /// Refuses the request after reading it. The caller receives the reason and assumes that the request had no effect, so make sure that
    /// it had none.
    ///
    /// The caller of [`send`](crate::ChildRef::send) waits for no reply, and does not see the refusal.
    pub fn refuse(mut self, why: impl fmt::Display) {
        if let Some(back) = self.back.back.take() {
            end(&self.back.dispatcher, back, Err(Ended::Refused(why.to_string())));
        }
    }
}

impl ReplyTo<()> {
    /// Replies to [`ChildRef::call_raw`](crate::ChildRef::call_raw) with raw bytes.
    pub fn send_raw(mut self, reply: impl Into<Bytes>) {
        self.back.send(Ok(reply.into()));
    }
}

impl<R> fmt::Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyTo").finish_non_exhaustive()
    }
}
