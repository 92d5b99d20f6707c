//! The inbox of a child, and the requests that it takes from there.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::context::ChildContext;
use super::idle_timer::IdleTimer;
use super::reply_to::{Answering, ReplyTo};
use crate::proto::rpc::{Ended, RunMark, Taken, Target};
use crate::proto::wire::values::to_plain;
use crate::proto::{Command, Time};
use crate::runtime::rpc::request::{self, Request};

/// How long a child may take one request after the other before it yields. tokio's budget counts operations, and 128 slow requests would
/// hold their replies back for seconds.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// The requests to a child, in order of arrival. Returned by [`ChildContext::inbox`].
///
/// The inbox is open from the first [`next`](Self::next), or from the start of an on-demand run, until the child is told to stop or ends.
/// It holds up to 1,024 requests and 16 MiB; callers wait while it is full. Requests that the child has not taken go to its next run.
pub struct Inbox {
    ctx: ChildContext,
    reader: Option<InboxReader>,
    /// Since when every call to `next` has found a request waiting.
    busy_since: Option<Time>,
    idle: Option<IdleTimer>,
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
    pub(super) to: Target,
    pub(super) run: RunMark,
    /// How many inboxes the run had before this one.
    pub(super) generation: u32,
}

impl Inbox {
    pub(super) fn new(ctx: ChildContext) -> Self {
        Inbox { ctx, reader: None, busy_since: None, idle: None }
    }

    /// Ends the child when it has been idle for this long: it has had no request, and no caller waits for a reply or a stream. Default:
    /// never.
    ///
    /// [`next`](Self::next) then returns `None`, and the stop reason is [`Idle`](crate::StopReason::Idle). The child can save its state
    /// within its shutdown timeout. When the run has ended, the child is removed from all nodes, whatever its restart policy is and however
    /// it was started. A request that comes too late goes to a new run if its handle is [on demand](crate::Supervisor::on_demand), and
    /// otherwise fails with [`NotFound`](crate::Undelivered::NotFound).
    ///
    /// The timeout fires only while the child waits in `next`. It is postponed while the scope's store is down, and for a few seconds after
    /// a pause of the process. An on-demand run waits at least a second for its first request.
    ///
    /// # Example
    /// ```
    /// # use std::time::Duration;
    /// # use haulout::{BoxError, ChildContext};
    /// async fn run(ctx: ChildContext) -> Result<(), BoxError> {
    ///     let mut requests: u64 = ctx.load().await?.unwrap_or_default();
    ///     let mut inbox = ctx.inbox().idle_timeout(Duration::from_secs(120));
    ///     while inbox.next().await.is_some() {
    ///         requests += 1;
    ///     }
    ///     Ok(ctx.save(&requests).await?)
    /// }
    /// ```
    #[doc(alias = "passivate", alias = "deactivate", alias = "receive_timeout")]
    #[must_use]
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle = Some(IdleTimer::new(&self.ctx, timeout));
        self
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
        let Inbox { ctx, reader, busy_since, idle } = self;
        let mut stopping = pin!(ctx.stopping());
        while let Some(reader) = reader {
            let step = poll_fn(|cx| match reader.poll_take(ctx, busy_since, cx) {
                Poll::Pending => {
                    idle.iter_mut().for_each(|idle| idle.poll(ctx, &reader.to, cx));
                    stopping.as_mut().poll(cx).map(|()| Step::End)
                }
                step => step,
            });
            match step.await {
                Step::Take(mut taken) => {
                    let metadata = std::mem::take(&mut taken.request.options.metadata);
                    return Some(Received { ctx: ctx.clone(), taken: Some(taken), metadata, unreadable: None });
                }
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
        let to = self.ctx.target();
        if let Some((run, _)) = self.ctx.signal().reader() {
            return self.ctx.open_inbox(to, run, None);
        }
        let (scope, id) = (to.scope(), to.id().clone());
        let own = move |node: &crate::proto::Node| node.own_run(scope, &id).zip(node.own_kind(scope, &id));
        let Some((run, kind)) = self.ctx.dispatcher().read(own).await.ok()? else {
            // The node has decided to stop this run. The reply comes after the stop signal, so the child then finds its stop reason.
            let _ = self.ctx.dispatcher().command(Command::AwaitReady { scope }, None).await;
            return None;
        };
        // If this has outlived its run, the node may have the next one by now.
        self.ctx.open_inbox(to, run, Some(&kind)).filter(|reader| reader.run.epoch == self.ctx.epoch())
    }
}

impl InboxReader {
    fn poll_take(&self, ctx: &ChildContext, busy_since: &mut Option<Time>, cx: &Context<'_>) -> Poll<Step> {
        let is_current = ctx.signal().reader().is_some_and(|(_, current)| current == self.generation);
        if !is_current || !ctx.is_authorised() {
            return Poll::Ready(Step::End);
        }
        let dispatcher = ctx.dispatcher();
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
    metadata: crate::proto::rpc::Metadata,
    unreadable: Option<String>,
}

impl Received {
    /// Returns the request and its reply handle if it is an `R`. Returns `None` if it has another type or was already read.
    pub fn read<R: Request>(&mut self) -> Option<(R, ReplyTo<R>)> {
        let taken = self.taken.take_if(|taken| taken.request.name.as_bytes() == R::NAME.as_bytes())?;
        match request::read(&taken.request.body) {
            Ok(request) => Some((request, self.answer(&taken))),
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

    /// Returns the names and values that the caller has [attached](crate::CallChild::metadata), in that order. They stay available after
    /// the request has been read.
    ///
    /// # Example
    /// ```
    /// fn request_id(received: &haulout::Received) -> Option<&str> {
    ///     received.metadata().find(|(name, _)| *name == "request-id").map(|(_, value)| value)
    /// }
    /// ```
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.metadata.iter()
    }

    /// Returns the request as raw bytes, or `None` if it was already read. A typed request is MessagePack with field names.
    pub fn into_raw(mut self) -> Option<(Bytes, ReplyTo<()>)> {
        let taken = self.taken.take()?;
        let reply = self.answer(&taken);
        Some((to_plain(taken.request.body), reply))
    }

    /// Refuses the request. The caller receives the reason, and learns that the request had no effect.
    pub fn refuse(mut self, why: impl fmt::Display) {
        if let Some(taken) = self.taken.take() {
            let how = Ended::Refused(why.to_string());
            self.ctx.dispatcher().with(|calls, now| calls.reply(now, taken.back, Err(how)));
        }
    }

    /// Marks a request as taken. A send is acknowledged now, because it expects no reply.
    fn answer<R>(&self, taken: &Taken) -> ReplyTo<R> {
        let mut answering = Answering { ctx: self.ctx.clone(), back: Some(taken.back) };
        if !taken.request.wants_reply {
            answering.end(Ok(Bytes::new()));
        }
        ReplyTo::new(answering)
    }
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
