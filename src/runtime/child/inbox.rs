//! The inbox of a child, and the requests that it takes from there.

use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::answering::{Answering, refusal_by_child};
use super::context::ChildContext;
use super::durable_messages::Delivery;
use super::idle_timer::IdleTimer;
use super::reply_to::ReplyTo;
use super::time_share::{Side, TimeShare};
use crate::base::message_pack::to_plain;
use crate::proto::rpc::{Calls, Ended, RunMark, Taken, Target};
use crate::proto::store::request_keys::RequestKey;
use crate::proto::{ChildEvent, Command, Time};
use crate::runtime::codec::{bodies, values};
use crate::runtime::rpc::request::{Request, read_guarded};
use crate::runtime::rpc::wrappers;
use crate::runtime::system::simulation::delivery_fault;

/// How long a child may take one request after the other before it yields. tokio's budget counts operations, and 128 slow requests would
/// hold their replies back for seconds.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// The requests to a child, in order of arrival. Returned by [`ChildContext::inbox`].
///
/// The inbox is open from the first [`next`](Self::next), or from the start of an on-demand run, until the child is told to stop or ends.
/// It holds up to 1,024 requests and 16 MiB; callers wait while it is full. Requests that the child has not taken go to its next run.
///
/// Once the run has loaded, the inbox also returns its [durable messages](crate::messages), which share its time with calls.
///
/// A backlog of messages delays a cheap call by one or two handlers, and calls get about half of the child's time. If calls are always
/// waiting and each takes up to 0.8 s, the backlog takes up to about 9 times as long as it would alone. Slower calls delay the backlog
/// further, in proportion to their length.
pub struct Inbox {
    ctx: ChildContext,
    reader: Option<InboxReader>,
    turns: Turns,
    idle: Option<IdleTimer>,
}

/// Shares a run's time between calls, durable messages and other tasks.
#[derive(Default)]
struct Turns {
    activity: Activity,
    /// `None` unless the run has taken a durable message since it last had to wait. Boxed, because it is part of every idle child.
    share: Option<Box<TimeShare>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Activity {
    /// The run has found nothing to take.
    #[default]
    Waiting,
    /// Every call to `next` since then has found something.
    Busy { since: Time },
    /// The run has used up its time slice, and more may be waiting.
    Yielding,
}

impl Turns {
    /// Notes that the run is ready for more. Returns whether a durable message goes before a call.
    fn note_ready(&mut self, now: Time) -> bool {
        let Some(share) = &mut self.share else { return true };
        share.note_ready(now);
        share.due() == Side::Background
    }

    fn note_taken(&mut self, now: Time, busy_since: Time, step: &Step) {
        self.activity = Activity::Busy { since: busy_since };
        if let Step::Deliver(_) = step {
            self.share.get_or_insert_default().note_taken(now, Side::Background);
        } else if let Some(share) = &mut self.share {
            share.note_taken(now, Side::Requests);
        }
    }
}

/// What a run does next.
enum Step {
    Take(Taken),
    Deliver(Delivery),
    Yield,
    End,
}

/// Identifies the [`Inbox`] from which a run reads.
#[derive(Clone, Debug)]
pub(crate) struct InboxReader {
    pub(super) to: Target,
    /// How many inboxes the run had before this one.
    pub(super) generation: u32,
}

impl Inbox {
    pub(super) fn new(ctx: ChildContext) -> Self {
        Inbox { ctx, reader: None, turns: Turns::default(), idle: None }
    }

    /// Ends the child when it has been idle for this long: it has had no request, and no caller waits for a reply or a stream. Default:
    /// never.
    ///
    /// [`next`](Self::next) then returns `None`, and the stop reason is [`Idle`](crate::StopReason::Idle). The child can save its state,
    /// and its shutdown timeout is suspended during that save. When the run has ended, the child is removed from all nodes, whatever its
    /// restart policy is and however it was started. A request that comes too late goes to a new run if its handle is
    /// [on demand](crate::Supervisor::on_demand), and otherwise fails with [`NotFound`](crate::Undelivered::NotFound).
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
    ///     let mut inbox = ctx.inbox().idle_timeout(Duration::from_mins(2));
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
            // Boxed, because this future is part of every child that waits.
            self.reader = Box::pin(self.open()).await;
        }

        loop {
            match self.next_step().await {
                Step::Take(mut taken) => {
                    self.ctx.note_going_on();
                    let metadata = std::mem::take(&mut taken.request.options.metadata);
                    return Some(Received {
                        ctx: self.ctx.clone(),
                        taken: Some(taken),
                        delivery: None,
                        metadata,
                        unreadable: None,
                    });
                }
                Step::Deliver(delivery) => {
                    if let Some(error) =
                        delivery_fault(self.ctx.id(), delivery.name(), delivery.id(), delivery.attempt())
                    {
                        delivery.fail(error);
                        continue;
                    }
                    let metadata = delivery.metadata();
                    let delivery = Some(delivery);
                    return Some(Received { ctx: self.ctx.clone(), taken: None, delivery, metadata, unreadable: None });
                }
                Step::Yield => {}
                Step::End => break,
            }
            // Outside the `match`, so that the future needs no room for a step.
            tokio::task::yield_now().await;
        }
        if self.ctx.is_stopping() {
            self.ctx.close_inbox();
        }
        None
    }

    /// Waits for the next step. It is not an `async fn`, which would keep each reference twice in every child that waits.
    fn next_step(&mut self) -> impl Future<Output = Step> {
        let Inbox { ctx, reader, turns, idle } = self;
        let ctx = &*ctx;
        let mut stopping = ctx.signal().stopping();
        poll_fn(move |cx| {
            let Some(reader) = reader else { return Poll::Ready(Step::End) };
            if let Poll::Ready(step) = reader.poll_take(ctx, turns, cx) {
                return Poll::Ready(step);
            }
            if let Some(idle) = idle {
                idle.poll(ctx, &reader.to, cx);
            }
            Pin::new(&mut stopping).poll(cx).map(|()| Step::End)
        })
    }

    /// Whether [`next`](Self::next) has found nothing to take when it last looked. Otherwise it is pending only because it yields.
    pub(crate) fn was_empty(&self) -> bool {
        self.turns.activity == Activity::Waiting
    }

    /// Notes that the run has handled what it took last. A run that does other work before it calls [`next`](Self::next) again must call
    /// this, or that work would use up the turn of the calls.
    pub(crate) fn note_handled(&mut self, now: Time) {
        self.turns.note_ready(now);
    }

    /// Returns the time of the node's monotonic clock.
    pub(crate) fn now(&self) -> Time {
        self.ctx.dispatcher().clock.now()
    }

    /// Opens the inbox. Returns `None` if the node is gone.
    async fn open(&self) -> Option<InboxReader> {
        let to = self.ctx.target();
        if let Some((run, _)) = self.ctx.signal().reader() {
            let generation = self.ctx.open_inbox(&to, run, None)?;
            return Some(InboxReader { to, generation });
        }
        let scope = to.scope();
        let id = to.id().clone();
        let own = move |node: &crate::proto::Node| node.own_run(scope, &id).zip(node.own_kind(scope, &id));
        let Some((run, kind)) = self.ctx.dispatcher().read(own).await.ok()? else {
            // The node has decided to stop this run. The reply comes after the stop signal, so the child then finds its stop reason.
            let _ = self.ctx.dispatcher().command(Command::Whereis { scope, id: self.ctx.id().clone() }, None).await;
            return None;
        };
        // If this inbox has outlived its run, the node may have the child's next run by now.
        let generation = self.ctx.open_inbox(&to, run, Some(&kind))?;
        (run.epoch == self.ctx.epoch()).then_some(InboxReader { to, generation })
    }
}

impl InboxReader {
    fn poll_take(&self, ctx: &ChildContext, turns: &mut Turns, cx: &Context<'_>) -> Poll<Step> {
        let Some((run, generation)) = ctx.signal().reader() else { return Poll::Ready(Step::End) };
        if generation != self.generation || !ctx.is_authorised() {
            return Poll::Ready(Step::End);
        }
        if let Some(store) = ctx.store_use() {
            store.watch_mailbox(cx.waker());
        }

        let dispatcher = ctx.dispatcher();
        dispatcher.with(|calls, now| {
            let since = if let Activity::Busy { since } = turns.activity { since } else { now };
            let prefers_message = turns.note_ready(now);
            // In this order: after a pause, replaced runs are told to stop before requests are allowed again.
            let is_allowed = dispatcher.allows_requests(now);
            if ctx.is_stopping() {
                Poll::Ready(Step::End)
            } else if !is_allowed {
                calls.hold_requests(&self.to, run, cx.waker().clone());
                *turns = Turns::default();
                Poll::Pending
            } else if now.since(since) >= TIME_SLICE {
                turns.activity = Activity::Yielding;
                Poll::Ready(Step::Yield)
            } else if let Some(step) = self.take(ctx, run, calls, now, prefers_message, cx) {
                turns.note_taken(now, since, &step);
                Poll::Ready(step)
            } else {
                *turns = Turns::default();
                Poll::Pending
            }
        })
    }

    /// Takes a call or a durable message, and fetches more of those if the mailbox needs that.
    fn take<C>(
        &self,
        ctx: &ChildContext,
        run: RunMark,
        calls: &mut Calls<C, Waker>,
        now: Time,
        prefers_message: bool,
        cx: &Context<'_>,
    ) -> Option<Step> {
        let call = |calls: &mut Calls<C, Waker>| calls.take(now, &self.to, run, || cx.waker().clone()).map(Step::Take);
        let Some(store) = ctx.store_use() else { return call(calls) };
        if let Some(work) = store.work() {
            calls.note_work(now, &self.to, run, work.keeps_awake());
        }

        let step = store.with_mailbox(|mailbox| {
            if !calls.check_mailbox(now, &self.to, run, mailbox) {
                return None;
            }
            if let Some(fetch) = store.begin_fetch(mailbox) {
                ctx.send_event(ChildEvent::Commit(None, fetch));
            }
            let mut message = || {
                let (generation, row) = mailbox.take()?;
                Some(Step::Deliver(Delivery::new(store, generation, row)))
            };
            if prefers_message { message().or_else(|| call(calls)) } else { call(calls).or_else(message) }
        });
        // Without durable messages there is no mailbox.
        let Some(step) = step else { return call(calls) };
        if let Some(Step::Deliver(_)) = &step {
            calls.count_message(now, &self.to);
        }
        step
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
    delivery: Option<Delivery>,
    metadata: crate::proto::rpc::Metadata,
    unreadable: Option<String>,
}

// Users may handle a request inside `catch_unwind`. A panic only drops the request, which any handler may do.
impl UnwindSafe for Received {}
impl RefUnwindSafe for Received {}

/// What decides whether an actor's handler runs for a request.
pub(crate) struct Conditions {
    /// The idempotency key of a call, and its encoded request.
    pub(crate) key: Option<(RequestKey, Bytes)>,
    /// If the request is haulout's own retry of a call with a key, how long ago the first attempt was sent.
    pub(crate) age_of_retry: Option<Duration>,
    /// Whether the request is only for an actor that has a saved state.
    pub(crate) if_exists: bool,
}

impl Received {
    /// Returns the request and its reply handle if it is an `R`. Returns `None` if it has another type, was already read, or is a
    /// [durable message](Self::read_durable).
    ///
    /// It also returns `None` if the request's `Deserialize` fails or panics. The caller then gets
    /// [`Unreadable`](crate::Undelivered::Unreadable).
    pub fn read<R: Request>(&mut self) -> Option<(R, ReplyTo<R>)> {
        self.read_with(R::NAME, values::read)
    }

    /// Like `read`, with the name of the request and the function that deserializes it.
    pub(crate) fn read_with<T, R>(
        &mut self,
        name: &str,
        decode: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Option<(T, ReplyTo<R>)> {
        let taken = self.taken.take_if(|taken| taken.request.name.as_bytes() == name.as_bytes())?;
        match read_guarded(&taken.request.body, decode) {
            Ok(request) => Some((request, self.answer(&taken))),
            Err(why) => {
                self.unreadable = Some(why);
                self.taken = Some(taken);
                None
            }
        }
    }

    /// Returns the request and its delivery if it is a [durable message](crate::messages) or an alarm of type `R`.
    ///
    /// A message that the child does not read, or that does not deserialize, has [failed](Delivery::fail) and comes again later.
    ///
    /// # Example
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Credit { cents: u64 }
    /// # impl haulout::Request for Credit { const NAME: &'static str = "credit"; type Reply = (); }
    /// # async fn example(ctx: haulout::ChildContext, mut received: haulout::Received, mut balance: u64) -> Result<(), haulout::BoxError> {
    /// if let Some((Credit { cents }, delivery)) = received.read_durable() {
    ///     balance += cents;
    ///     ctx.commit(&balance).done(delivery).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn read_durable<R: Request>(&mut self) -> Option<(R, Delivery)> {
        self.read_durable_with(R::NAME, bodies::read)
    }

    /// Like `read_durable`, with the name of the request and the function that deserializes it.
    pub(crate) fn read_durable_with<T>(
        &mut self,
        name: &str,
        decode: impl Fn(&[u8]) -> Result<T, String>,
    ) -> Option<(T, Delivery)> {
        let body = self.delivery.as_ref().filter(|delivery| delivery.name() == name)?.body();
        match read_guarded(body, decode) {
            Ok(request) => Some((request, self.delivery.take()?)),
            Err(why) => {
                self.unreadable = Some(why);
                None
            }
        }
    }

    /// Returns the name of the request, or an empty string if it was already read.
    pub fn name(&self) -> &str {
        if let Some(taken) = &self.taken
            && let Ok(name) = std::str::from_utf8(taken.request.name.as_bytes())
        {
            return name;
        }
        self.delivery.as_ref().map_or("", Delivery::name)
    }

    /// Returns the names and values that the caller has [attached](crate::CallChild::metadata), in that order, or those that an actor has
    /// stored with a durable message. They stay available after the request has been read.
    ///
    /// # Example
    /// ```
    /// fn request_id(received: &haulout::Received) -> Option<&str> {
    ///     received.metadata().find(|(name, _)| *name == "request-id").map(|(_, value)| value)
    /// }
    /// ```
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.metadata.iter().filter(|(name, _)| *name != wrappers::RETRY)
    }

    /// Returns the request as raw bytes, or `None` if it was already read, is durable or has a [key](crate::CallChild::key). A typed request
    /// is MessagePack with field names.
    ///
    /// Plain MessagePack can't represent every typed value. For example, `Some(None)` becomes `None`.
    pub fn into_raw(mut self) -> Option<(Bytes, ReplyTo<()>)> {
        let taken = self.taken.take_if(|taken| !wrappers::is_wrapped(&taken.request))?;
        let reply = self.answer(&taken);
        Some((to_plain(taken.request.body), reply))
    }

    /// Refuses the request. The caller receives the reason, and learns that the request had no effect. A durable message
    /// [fails](Delivery::fail).
    pub fn refuse(mut self, why: impl fmt::Display) {
        if let Some(delivery) = self.delivery.take() {
            delivery.fail(why);
        } else if let Some(taken) = self.taken.take() {
            let how = refusal_by_child(&self.ctx, why.to_string());
            self.ctx.dispatcher().with(|calls, now| calls.reply(now, taken.back, Err(how)));
        }
    }

    /// Returns what the sender has asked of an actor. The request can be read from now on.
    pub(crate) fn take_conditions(&mut self) -> Conditions {
        let Some(Taken { request, until, .. }) = &mut self.taken else {
            let if_exists = self.delivery.as_ref().is_some_and(|delivery| bodies::is_only_if_exists(delivery.body()));
            return Conditions { key: None, age_of_retry: None, if_exists };
        };
        let key = wrappers::take_key(request);
        let if_exists = wrappers::take_if_exists(request);
        let Some(key) = key else { return Conditions { key: None, age_of_retry: None, if_exists } };
        let left = until.since(self.ctx.dispatcher().clock.now());
        let age_of_retry = wrappers::age_of_retry(&self.metadata, left);
        Conditions { key: Some((RequestKey::of_call(&key), request.body.clone())), age_of_retry, if_exists }
    }

    /// Returns until when a caller waits for the reply, by the node's monotonic clock. `None` if no caller waits, or the request was read.
    pub(crate) fn awaited_until(&self) -> Option<Time> {
        let taken = self.taken.as_ref()?;
        taken.request.wants_reply.then_some(taken.until)
    }

    /// Returns the delivery of a durable message, without reading its request.
    pub(crate) fn take_delivery(&mut self) -> Option<Delivery> {
        self.delivery.take()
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
        } else if let Some(delivery) = self.delivery.take() {
            match self.unreadable.take() {
                Some(why) => delivery.fail(format_args!("cannot deserialize the message: {why}")),
                None if self.ctx.is_stopping() => delivery.give_back(),
                None => delivery.fail("the child does not handle this type of request as a durable message"),
            }
        }
    }
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Received").field("name", &self.name()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: users can pass a request and its reply handle to `catch_unwind`. Method: the compiler checks the bounds.
    #[test]
    fn requests_and_reply_handles_are_unwind_safe() {
        fn require_unwind_safety<T: UnwindSafe + RefUnwindSafe>() {}
        require_unwind_safety::<Received>();
        require_unwind_safety::<crate::ReplyTo<std::cell::Cell<u8>>>();
    }
}
