//! What the supervisor wants of a run, and whoever waits to hear of it. Every child has one of these and nearly every
//! child waits for it, so it is small: 16 bytes in what waits, where a future of `tokio::sync::Notify` takes 72.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use smallvec::SmallVec;
use tokio::task::AbortHandle;
use tokio::task::coop::consume_budget;

use super::state_use::StateUse;
use crate::proto::Time;
use crate::proto::rpc::{Back, Ended, RunMark, Target};
use crate::runtime::rpc::Seat;
use crate::status::reasons::StopReason;

/// What the supervisor wants of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Order {
    /// To go on.
    Run = 0,
    /// To end by itself.
    Stop = 1,
    /// Aborted after it was told to stop, or instead.
    Abort = 2,
    /// Aborted because its `init` took too long.
    GiveUp = 3,
}

/// Who waits, each in a place of its own. Most children wait once.
type Waiting = SmallVec<[Option<Waker>; 1]>;

/// What goes with the order to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) reason: StopReason,
    /// When the run is aborted; `None` if it has all the time that it needs.
    pub(crate) abort_at: Option<Time>,
}

/// What most runs have none of for as long as they last.
#[derive(Debug, Default)]
struct Ending {
    notice: Option<Notice>,
    state: StateUse,
    inbox: Seats,
}

/// Who reads the inbox of a run.
#[derive(Debug, Default)]
enum Seats {
    /// Nobody so far.
    #[default]
    Free,
    Taken(Seat),
    /// Nobody any more, but the run goes on. What it has dropped unread since then waits for its end.
    Closed(Vec<(Back, Ended)>),
    /// The run has ended.
    Ended {
        has_failed: bool,
    },
}

/// What becomes of a request that a run has dropped unread.
pub(crate) enum Unread {
    /// Its inbox decides, or passes it on to the next run.
    ToInbox(Ended),
    /// The run has failed.
    Failed(Ended),
    /// [`Orders::end_seat`] returns it.
    Kept,
}

#[derive(Debug, Default)]
struct Inside {
    waiting: Waiting,
    ending: Option<Box<Ending>>,
    /// From when the run is spawned until it is aborted.
    task: Option<AbortHandle>,
}

/// Those who have to hear of an order that was given. They are woken without the lock: a waker runs code of whoever waits.
#[must_use = "nobody is woken, and nothing is aborted"]
pub(crate) struct Unwoken {
    waiting: Waiting,
    to_abort: Option<AbortHandle>,
}

impl Unwoken {
    pub(crate) fn wake(self) {
        self.waiting.into_iter().flatten().for_each(Waker::wake);
        self.to_abort.inspect(AbortHandle::abort);
    }
}

/// The order that a run is under.
#[derive(Debug)]
pub(crate) struct Orders {
    order: AtomicU8,
    inside: Mutex<Inside>,
}

impl Orders {
    pub(crate) fn new() -> Self {
        Orders { order: AtomicU8::new(Order::Run as u8), inside: Mutex::default() }
    }

    pub(crate) fn get(&self) -> Order {
        match self.order.load(Ordering::Acquire) {
            0 => Order::Run,
            1 => Order::Stop,
            2 => Order::Abort,
            _ => Order::GiveUp,
        }
    }

    /// Gives an order to end. It only ever gets stricter; of several reasons the first one stays.
    pub(crate) fn give(&self, order: Order, notice: Notice) -> Unwoken {
        let mut inside = self.inside();
        match &mut inside.ending.get_or_insert_default().notice {
            Some(known) => known.abort_at = notice.abort_at,
            none => *none = Some(notice),
        }
        // Whoever sees the order finds the notice.
        self.order.fetch_max(order as u8, Ordering::AcqRel);
        Unwoken {
            waiting: std::mem::take(&mut inside.waiting),
            to_abort: inside.task.take_if(|_| order >= Order::Abort),
        }
    }

    /// The run has become this task. The order to abort it may have come before.
    pub(crate) fn spawned(&self, task: AbortHandle) {
        let mut inside = self.inside();
        if self.get() < Order::Abort {
            inside.task = Some(task);
        } else {
            drop(inside);
            task.abort();
        }
    }

    /// Wakes everybody who waits, to look again at something else than the order.
    pub(crate) fn wake(&self) {
        let waiting: Waiting = self.inside().waiting.iter_mut().map(Option::take).collect();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    /// What the run was told when it was to end.
    pub(crate) fn notice(&self) -> Option<Notice> {
        self.inside().ending.as_ref()?.notice.clone()
    }

    /// Notes what the run does with state. What `note` returns is dropped without the lock, so it may be large.
    pub(crate) fn use_state<T>(&self, note: impl FnOnce(&mut StateUse) -> T) -> T {
        note(&mut self.inside().ending.get_or_insert_default().state)
    }

    /// What the run, which ends now, has done with state.
    pub(crate) fn take_state_use(&self) -> Option<StateUse> {
        Some(std::mem::take(&mut self.inside().ending.as_mut()?.state))
    }

    /// Whoever reads the inbox from now on, in place of who did so before; `None` if it is closed.
    pub(crate) fn take_seat(&self, to: Target, run: RunMark) -> Option<Seat> {
        let mut inside = self.inside();
        let seats = &mut inside.ending.get_or_insert_default().inbox;
        let turn = match seats {
            Seats::Free => 0,
            Seats::Taken(seat) => seat.turn + 1,
            Seats::Closed(_) | Seats::Ended { .. } => return None,
        };
        let seat = Seat { to, run, turn };
        *seats = Seats::Taken(seat.clone());
        Some(seat)
    }

    /// Nobody reads the inbox any more; who did.
    pub(crate) fn leave_seat(&self) -> Option<Seat> {
        let mut inside = self.inside();
        // A run that never took one needs no memory for that: what it was is gone with it.
        let ending = inside.ending.as_mut()?;
        if matches!(ending.inbox, Seats::Closed(_) | Seats::Ended { .. }) {
            return None;
        }
        match std::mem::replace(&mut ending.inbox, Seats::Closed(Vec::new())) {
            Seats::Taken(seat) => Some(seat),
            _ => None,
        }
    }

    /// The run has ended. Returns who read its inbox, or what it has dropped unread since that was closed.
    pub(crate) fn end_seat(&self, has_failed: bool) -> (Option<Seat>, Vec<(Back, Ended)>) {
        let mut inside = self.inside();
        let seats = inside.ending.as_mut().map(|ending| &mut ending.inbox);
        let seats = seats.filter(|seats| !matches!(seats, Seats::Ended { .. }));
        match seats.map(|seats| std::mem::replace(seats, Seats::Ended { has_failed })) {
            Some(Seats::Taken(seat)) => (Some(seat), Vec::new()),
            Some(Seats::Closed(unread)) => (None, unread),
            _ => (None, Vec::new()),
        }
    }

    /// The run has dropped a request unread.
    pub(crate) fn leave_unread(&self, back: Back, how: Ended) -> Unread {
        match self.inside().ending.as_mut().map(|ending| &mut ending.inbox) {
            Some(Seats::Closed(unread)) => {
                unread.push((back, how));
                Unread::Kept
            }
            Some(Seats::Ended { has_failed: true }) => Unread::Failed(how),
            _ => Unread::ToInbox(how),
        }
    }

    /// The place from which the inbox is read now.
    pub(crate) fn turn(&self) -> Option<u32> {
        match self.inside().ending.as_ref()?.inbox {
            Seats::Taken(Seat { turn, .. }) => Some(turn),
            Seats::Free | Seats::Closed(_) | Seats::Ended { .. } => None,
        }
    }

    /// Resolves when the run is to end, in whichever way.
    pub(crate) fn stopping(&self) -> Stopping<'_> {
        Stopping { orders: self, place: None }
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        // Nothing panics while it is held.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// See [`Orders::stopping`].
pub(crate) struct Stopping<'a> {
    orders: &'a Orders,
    /// Where its waker is kept.
    place: Option<u32>,
}

impl Future for Stopping<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let orders = self.orders;
        let waker = cx.waker().clone();
        let mut inside = orders.inside();
        // Looked at under the lock: an order that comes now finds the waker.
        if orders.get() != Order::Run {
            drop(inside);
            // A child that loops on this has to yield, or it could not even be aborted.
            return pin!(consume_budget()).poll(cx);
        }
        let waiting = &mut inside.waiting;
        let place = self.place.map(|place| place as usize).or_else(|| waiting.iter().position(Option::is_none));
        let place = place.unwrap_or_else(|| {
            waiting.push(None);
            waiting.len() - 1
        });
        let old = waiting[place].replace(waker);
        // A waker that is dropped may run code as well.
        drop(inside);
        drop(old);
        self.place = Some(place as u32);
        Poll::Pending
    }
}

impl Drop for Stopping<'_> {
    fn drop(&mut self) {
        let Some(place) = self.place else { return };
        // Gone with all others if an order was given.
        let waker = self.orders.inside().waiting.get_mut(place as usize).and_then(Option::take);
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Counter(AtomicUsize);

    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn notice(secs: u64) -> Notice {
        let reason = StopReason::Moved { to: secs.to_string().into() };
        Notice { reason, abort_at: Some(Time::from_nanos(secs * 1_000_000_000)) }
    }

    fn poll(stopping: &mut Stopping<'_>, counter: &Arc<Counter>) -> Poll<()> {
        Pin::new(stopping).poll(&mut Context::from_waker(&counter.clone().into()))
    }

    /// Goal: whoever waits is woken by the first order, once, and whoever comes later need not wait. Method: three wait,
    /// one of them was polled twice, one is dropped before the order.
    #[test]
    fn everybody_who_waits_is_woken_once() {
        let (orders, counters) = (Orders::new(), [(); 3].map(|()| Arc::new(Counter::default())));
        let mut waiting = [(); 3].map(|()| orders.stopping());
        for (stopping, counter) in waiting.iter_mut().zip(&counters) {
            assert!(poll(stopping, counter).is_pending());
        }
        let [mut first, second, mut third] = waiting;
        assert!(poll(&mut first, &counters[0]).is_pending());
        drop(second);
        orders.give(Order::Stop, notice(1)).wake();
        assert_eq!(counters.each_ref().map(|counter| counter.0.load(Ordering::SeqCst)), [1, 0, 1]);
        assert!(poll(&mut first, &counters[0]).is_ready());
        orders.give(Order::Abort, notice(2)).wake();
        assert!(poll(&mut third, &counters[2]).is_ready());
        assert!(poll(&mut orders.stopping(), &counters[1]).is_ready());
        assert_eq!(counters.each_ref().map(|counter| counter.0.load(Ordering::SeqCst)), [1, 0, 1]);
    }

    /// Goal: a child that waits anew for each piece of its work keeps no more wakers than it has futures that wait. Method:
    /// a thousand futures one after the other beside one that stays.
    #[test]
    fn places_are_used_again() {
        let (orders, counter) = (Orders::new(), Arc::new(Counter::default()));
        let mut stays = orders.stopping();
        assert!(poll(&mut stays, &counter).is_pending());
        for _ in 0..1_000 {
            assert!(poll(&mut orders.stopping(), &counter).is_pending());
        }
        assert_eq!(orders.inside().waiting.len(), 2);
        assert_eq!(Arc::strong_count(&counter), 2);
    }

    /// Goal: an order is never taken back, and the reason stays that of the first one, with the time that the last one leaves.
    /// Method: milder ones after a strict one.
    #[test]
    fn an_order_only_gets_stricter() {
        let orders = Orders::new();
        assert_eq!(orders.notice(), None);
        for (secs, given) in (1..).zip([Order::Abort, Order::Stop, Order::Stop]) {
            orders.give(given, notice(secs)).wake();
            assert_eq!(orders.get(), Order::Abort);
            assert_eq!(orders.notice(), Some(Notice { reason: notice(1).reason, ..notice(secs) }));
        }
    }
}
