//! The streams of an actor.
//!
//! A subscriber takes items at its own pace, which must hold up neither the actor nor other subscribers. So each stream has a queue, and a
//! tokio task that passes its items on. A handler that sends to one subscriber waits when that queue is full. Publishing never waits, and
//! drops a subscriber that stays too far behind.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::actor::execution::confirmation::Confirmation;
use crate::for_actors::{Refusal, Unsent};
use crate::{ChildContext, ReplyTo, Request, SendItemError};

/// How many items may be queued for one subscriber before it counts as being behind.
const QUEUED_MAX: usize = 4_096;
/// The queue of a subscriber that is behind has to get shorter within this time. A fixed limit would drop fast subscribers too, because one
/// commit may publish any number of items at once.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);

/// The caller of a [stream handler](crate::actor::HandleStream), which has an example.
pub struct Subscriber<R: Request> {
    events: mpsc::UnboundedSender<Event<R::Reply>>,
    /// Makes `send` wait while the queue is full. Its reference count also measures the queue.
    room: Arc<Semaphore>,
    stays_open: bool,
    /// Whether its handler has sent an item, which opens the stream.
    has_sent: bool,
    /// While too many items wait: when that was last checked, and how many they were.
    behind: Option<(SystemTime, usize)>,
}

enum Event<T> {
    Item(Arc<T>, Place),
    /// The later events wait until this says whether the store has confirmed the run's token. If it is closed, the stream is dropped.
    Hold(oneshot::Receiver<bool>),
    /// The store has not confirmed the token, so the stream ends.
    Unconfirmed,
    /// The handler is committed, and has kept the stream open. The subscriber gets its stream now even if there is no item.
    Open,
    Finish,
    Fail(Refusal),
}

/// The place of an item in a queue. Each holds a reference to the semaphore, so those count the queued items.
#[allow(dead_code, reason = "they are only held")]
enum Place {
    Sent(OwnedSemaphorePermit),
    Published(Arc<Semaphore>),
}

impl<R: Request<Reply: Sync>> Subscriber<R> {
    pub(in crate::actor) fn new(reply: ReplyTo<R>, earlier: Confirmation) -> Self {
        let (events, receiver) = mpsc::unbounded_channel();
        tokio::spawn(forward(reply, earlier, receiver));
        Subscriber {
            events,
            room: Arc::new(Semaphore::new(QUEUED_MAX)),
            stays_open: false,
            has_sent: false,
            behind: None,
        }
    }

    /// Sends an item as soon as the earlier handlers are committed. It is not undone if this handler fails, so
    /// [publish](crate::actor::ActorContext::publish) what this handler has changed.
    ///
    /// It waits only while 4,096 items are queued for the subscriber. The actor takes no other request meanwhile.
    ///
    /// # Errors
    /// [`SendItemError::Closed`] if the subscriber is gone, or the actor is told to stop while this waits.
    pub async fn send(&mut self, item: R::Reply) -> Result<(), SendItemError> {
        let room = self.room.clone().acquire_owned().await.map_err(|_| SendItemError::Closed)?;
        self.has_sent = true;
        self.events.send(Event::Item(Arc::new(item), Place::Sent(room))).map_err(|_| SendItemError::Closed)
    }

    /// Keeps the stream open after the handler, for the items that this and later handlers [publish](crate::actor::ActorContext::publish).
    ///
    /// The actor is not idle while it has a subscriber. If it moves or restarts, the subscriber gets an error and can subscribe again.
    pub fn keep_open(&mut self) {
        self.stays_open = true;
    }

    /// Whether the subscriber takes its items fast enough. The first check only starts the clock, because the rest of a burst is still to
    /// come.
    fn keeps_up(&mut self, child: &ChildContext) -> bool {
        // Each queued item holds one reference, and the subscriber itself holds the other.
        let queued = Arc::strong_count(&self.room) - 1;
        if queued < QUEUED_MAX {
            self.behind = None;
            return true;
        }
        let now = child.now();
        let (checked, before) = *self.behind.get_or_insert((now, usize::MAX));
        if now.duration_since(checked).is_ok_and(|since| since < CATCH_UP_WITHIN) {
            return true;
        }
        self.behind = Some((now, queued));
        queued < before
    }
}

/// A [`Subscriber`] without its type.
pub(in crate::actor) trait AnySubscriber: Any + Send {
    /// Whether the handler has sent an item and keeps the stream open. Its success then shows in no further event.
    fn is_open_for_good(&self) -> bool;

    /// Holds back the result of the handler and all later items, until the store has confirmed that the actor is current (H10).
    fn hold(&self, until: oneshot::Receiver<bool>);

    /// Ends or keeps the stream, when the result of its handler is committed.
    fn finish(self: Box<Self>, result: Result<(), Refusal>, all: &mut Subscribers);
}

impl<R: Request<Reply: Sync>> AnySubscriber for Subscriber<R> {
    fn is_open_for_good(&self) -> bool {
        self.has_sent && self.stays_open
    }

    fn hold(&self, until: oneshot::Receiver<bool>) {
        _ = self.events.send(Event::Hold(until));
    }

    fn finish(self: Box<Self>, result: Result<(), Refusal>, all: &mut Subscribers) {
        let stays_open = self.stays_open && result.is_ok();
        let event = match result {
            Err(error) => Event::Fail(error),
            Ok(()) if stays_open => Event::Open,
            Ok(()) => Event::Finish,
        };
        if self.events.send(event).is_err() {
            return;
        }
        // Looking the list up creates it, and even an empty one keeps the actor from being parked.
        if stays_open && let Some(list) = all.lists.of::<R>() {
            // Subscribers that are gone are removed only before the list grows, so that this takes constant time on average.
            if list.len() == list.capacity() {
                list.retain(|other| !other.events.is_closed());
            }
            list.push(*self);
        }
    }
}

/// Passes the events of a stream on at the subscriber's pace.
async fn forward<R: Request<Reply: Sync>>(
    reply: ReplyTo<R>,
    earlier: Confirmation,
    mut events: mpsc::UnboundedReceiver<Event<R::Reply>>,
) {
    // Nothing is sent until the earlier handlers are committed, because an item may show their state (H4).
    let mut next = if earlier.is_committed().await { next_event(&mut events).await } else { None };
    let mut stream = match next {
        None => return,
        // A handler that fails before its first item is a refusal, and the caller never gets a stream.
        Some(Event::Fail(error)) => {
            reply.refuse_for(&error);
            return;
        }
        Some(Event::Unconfirmed) => {
            reply.withhold();
            return;
        }
        Some(_) => reply.stream(),
    };
    loop {
        match next {
            Some(Event::Item(item, _room)) => {
                let Ok(()) = stream.send(item).await else { return };
            }
            Some(Event::Open | Event::Hold(_)) => {}
            Some(Event::Finish) => {
                stream.finish();
                return;
            }
            Some(Event::Fail(error)) => {
                stream.fail(error);
                return;
            }
            Some(Event::Unconfirmed) => {
                stream.fail(Refusal::Other(Unsent::Unconfirmed.encode()));
                return;
            }
            None => return,
        }
        next = tokio::select! {
            biased;
            next = next_event(&mut events) => next,
            () = stream.closed() => None,
        };
    }
}

/// Returns the next event that is not held back. `None` ends the stream with an error. It is not cancel safe.
async fn next_event<T>(events: &mut mpsc::UnboundedReceiver<Event<T>>) -> Option<Event<T>> {
    loop {
        let until = match events.recv().await? {
            Event::Hold(until) => until,
            event => return Some(event),
        };
        let is_confirmed = until.await.ok()?;
        if !is_confirmed {
            return Some(Event::Unconfirmed);
        }
    }
}

/// The streams that are kept open, by the name of their request.
pub(in crate::actor) struct Subscribers {
    child: ChildContext,
    lists: Lists,
}

#[derive(Default)]
struct Lists(BTreeMap<&'static str, Box<dyn Any + Send>>);

impl Lists {
    fn of<R: Request<Reply: Sync>>(&mut self) -> Option<&mut Vec<Subscriber<R>>> {
        self.0.entry(R::NAME).or_insert_with(|| Box::new(Vec::<Subscriber<R>>::new())).downcast_mut()
    }
}

impl Subscribers {
    pub(in crate::actor) fn new(child: ChildContext) -> Self {
        Subscribers { child, lists: Lists::default() }
    }

    /// Whether there is no subscriber. One that is gone counts until the next item is published.
    pub(in crate::actor) fn is_unused(&self) -> bool {
        self.lists.0.is_empty()
    }

    /// Queues an item for each subscriber, and drops those that are gone or too far behind.
    pub(in crate::actor) fn publish<R: Request<Reply: Sync>>(&mut self, item: R::Reply) {
        let list = self.lists.0.get_mut(R::NAME).and_then(|list| list.downcast_mut::<Vec<Subscriber<R>>>());
        let Some(list) = list else { return };
        let item = Arc::new(item);
        list.retain_mut(|to| {
            if !to.keeps_up(&self.child) {
                return false;
            }
            let event = Event::Item(item.clone(), Place::Published(to.room.clone()));
            to.events.send(event).is_ok()
        });
        if list.is_empty() {
            self.lists.0.remove(R::NAME);
        }
    }
}

impl<R: Request> fmt::Debug for Subscriber<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscriber").field("stays_open", &self.stays_open).finish_non_exhaustive()
    }
}
