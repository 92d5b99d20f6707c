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
use crate::runtime::rpc::InboxReader;
use crate::status::reasons::StopReason;

/// What the supervisor wants of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StopLevel {
    /// To go on.
    Run = 0,
    /// To end by itself.
    Stop = 1,
    /// Aborted after it was told to stop, or instead.
    Abort = 2,
    /// Aborted because its `init` took too long.
    StartTimeout = 3,
}

/// Who waits, each in a place of its own. Most children wait once.
type Wakers = SmallVec<[Option<Waker>; 1]>;

/// What goes with the order to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StopNotice {
    pub(crate) reason: StopReason,
    /// When the run is aborted; `None` if it has all the time that it needs.
    pub(crate) abort_at: Option<Time>,
}

/// What most runs have none of for as long as they last.
#[derive(Debug, Default)]
struct Extras {
    notice: Option<StopNotice>,
    state: StateUse,
    inbox: InboxState,
}

/// Who reads the inbox of a run.
#[derive(Debug, Default)]
enum InboxState {
    /// Nobody so far.
    #[default]
    Unopened,
    Open(InboxReader),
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
    /// [`StopSignal::end_inbox`] returns it.
    Kept,
}

#[derive(Debug, Default)]
struct Inner {
    wakers: Wakers,
    extras: Option<Box<Extras>>,
    /// From when the run is spawned until it is aborted.
    task: Option<AbortHandle>,
}

/// Those who have to hear of an order that was given. They are woken without the lock: a waker runs code of whoever waits.
#[must_use = "nobody is woken, and nothing is aborted"]
pub(crate) struct PendingWakes {
    wakers: Wakers,
    to_abort: Option<AbortHandle>,
}

impl PendingWakes {
    pub(crate) fn wake(self) {
        self.wakers.into_iter().flatten().for_each(Waker::wake);
        self.to_abort.inspect(AbortHandle::abort);
    }
}

/// The order that a run is under.
#[derive(Debug)]
pub(crate) struct StopSignal {
    stop_level: AtomicU8,
    inner: Mutex<Inner>,
}

impl StopSignal {
    pub(crate) fn new() -> Self {
        StopSignal { stop_level: AtomicU8::new(StopLevel::Run as u8), inner: Mutex::default() }
    }

    pub(crate) fn get(&self) -> StopLevel {
        match self.stop_level.load(Ordering::Acquire) {
            0 => StopLevel::Run,
            1 => StopLevel::Stop,
            2 => StopLevel::Abort,
            _ => StopLevel::StartTimeout,
        }
    }

    /// Gives an order to end. It only ever gets stricter; of several reasons the first one stays.
    pub(crate) fn raise(&self, stop_level: StopLevel, notice: StopNotice) -> PendingWakes {
        let mut inner = self.inner();
        match &mut inner.extras.get_or_insert_default().notice {
            Some(known) => known.abort_at = notice.abort_at,
            none => *none = Some(notice),
        }
        // Whoever sees the order finds the notice.
        self.stop_level.fetch_max(stop_level as u8, Ordering::AcqRel);
        PendingWakes {
            wakers: std::mem::take(&mut inner.wakers),
            to_abort: inner.task.take_if(|_| stop_level >= StopLevel::Abort),
        }
    }

    /// The run has become this task. The order to abort it may have come before.
    pub(crate) fn spawned(&self, task: AbortHandle) {
        let mut inner = self.inner();
        if self.get() < StopLevel::Abort {
            inner.task = Some(task);
        } else {
            drop(inner);
            task.abort();
        }
    }

    /// Wakes everybody who waits, to look again at something else than the order.
    pub(crate) fn wake(&self) {
        // Each slot stays occupied, or a new future would take it while its owner still has the index.
        let take = |waker: &mut Waker| std::mem::replace(waker, Waker::noop().clone());
        let wakers: SmallVec<[Waker; 1]> = self.inner().wakers.iter_mut().flatten().map(take).collect();
        wakers.into_iter().for_each(Waker::wake);
    }

    /// What the run was told when it was to end.
    pub(crate) fn notice(&self) -> Option<StopNotice> {
        self.inner().extras.as_ref()?.notice.clone()
    }

    /// Notes what the run does with state. What `note` returns is dropped without the lock, so it may be large.
    pub(crate) fn use_state<T>(&self, note: impl FnOnce(&mut StateUse) -> T) -> T {
        note(&mut self.inner().extras.get_or_insert_default().state)
    }

    /// What the run, which ends now, has done with state.
    pub(crate) fn take_state_use(&self) -> Option<StateUse> {
        Some(std::mem::take(&mut self.inner().extras.as_mut()?.state))
    }

    /// Whoever reads the inbox from now on, in place of who did so before; `None` if it is closed.
    pub(crate) fn open_inbox(&self, to: Target, run: RunMark) -> Option<InboxReader> {
        let mut inner = self.inner();
        let inbox = &mut inner.extras.get_or_insert_default().inbox;
        let generation = match inbox {
            InboxState::Unopened => 0,
            InboxState::Open(reader) => reader.generation + 1,
            InboxState::Closed(_) | InboxState::Ended { .. } => return None,
        };
        let reader = InboxReader { to, run, generation };
        *inbox = InboxState::Open(reader.clone());
        Some(reader)
    }

    /// Nobody reads the inbox any more; who did.
    pub(crate) fn close_inbox(&self) -> Option<InboxReader> {
        let mut inner = self.inner();
        // A run that never took one needs no memory for that: what it was is gone with it.
        let extras = inner.extras.as_mut()?;
        if matches!(extras.inbox, InboxState::Closed(_) | InboxState::Ended { .. }) {
            return None;
        }
        match std::mem::replace(&mut extras.inbox, InboxState::Closed(Vec::new())) {
            InboxState::Open(reader) => Some(reader),
            _ => None,
        }
    }

    /// The run has ended. Returns who read its inbox, or what it has dropped unread since that was closed.
    pub(crate) fn end_inbox(&self, has_failed: bool) -> (Option<InboxReader>, Vec<(Back, Ended)>) {
        let mut inner = self.inner();
        let inbox = inner.extras.as_mut().map(|extras| &mut extras.inbox);
        let inbox = inbox.filter(|inbox| !matches!(inbox, InboxState::Ended { .. }));
        match inbox.map(|inbox| std::mem::replace(inbox, InboxState::Ended { has_failed })) {
            Some(InboxState::Open(reader)) => (Some(reader), Vec::new()),
            Some(InboxState::Closed(unread)) => (None, unread),
            _ => (None, Vec::new()),
        }
    }

    /// The run has dropped a request unread.
    pub(crate) fn leave_unread(&self, back: Back, how: Ended) -> Unread {
        match self.inner().extras.as_mut().map(|extras| &mut extras.inbox) {
            Some(InboxState::Closed(unread)) => {
                unread.push((back, how));
                Unread::Kept
            }
            Some(InboxState::Ended { has_failed: true }) => Unread::Failed(how),
            _ => Unread::ToInbox(how),
        }
    }

    /// The place from which the inbox is read now.
    pub(crate) fn generation(&self) -> Option<u32> {
        match self.inner().extras.as_ref()?.inbox {
            InboxState::Open(InboxReader { generation, .. }) => Some(generation),
            InboxState::Unopened | InboxState::Closed(_) | InboxState::Ended { .. } => None,
        }
    }

    /// Resolves when the run is to end, in whichever way.
    pub(crate) fn stopping(&self) -> Stopping<'_> {
        Stopping { signal: self, slot: None }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // Nothing panics while it is held.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// See [`StopSignal::stopping`].
pub(crate) struct Stopping<'a> {
    signal: &'a StopSignal,
    /// Where its waker is kept.
    slot: Option<u32>,
}

impl Future for Stopping<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let signal = self.signal;
        let waker = cx.waker().clone();
        let mut inner = signal.inner();
        // Looked at under the lock: an order that comes now finds the waker.
        if signal.get() != StopLevel::Run {
            drop(inner);
            // A child that loops on this has to yield, or it could not even be aborted.
            return pin!(consume_budget()).poll(cx);
        }
        let wakers = &mut inner.wakers;
        let slot = self.slot.map(|slot| slot as usize).or_else(|| wakers.iter().position(Option::is_none));
        let slot = slot.unwrap_or_else(|| {
            wakers.push(None);
            wakers.len() - 1
        });
        let old = wakers[slot].replace(waker);
        // A waker that is dropped may run code as well.
        drop(inner);
        drop(old);
        self.slot = Some(slot as u32);
        Poll::Pending
    }
}

impl Drop for Stopping<'_> {
    fn drop(&mut self) {
        let Some(slot) = self.slot else { return };
        // Gone with all others if an order was given.
        let waker = self.signal.inner().wakers.get_mut(slot as usize).and_then(Option::take);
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

    fn notice(secs: u64) -> StopNotice {
        let reason = StopReason::Moved { to: secs.to_string().into() };
        StopNotice { reason, abort_at: Some(Time::from_nanos(secs * 1_000_000_000)) }
    }

    fn poll(stopping: &mut Stopping<'_>, counter: &Arc<Counter>) -> Poll<()> {
        Pin::new(stopping).poll(&mut Context::from_waker(&counter.clone().into()))
    }

    /// Goal: whoever waits is woken by the first order, once, and whoever comes later need not wait. Method: three wait,
    /// one of them was polled twice, one is dropped before the order.
    #[test]
    fn everybody_who_waits_is_woken_once() {
        let (signal, counters) = (StopSignal::new(), [(); 3].map(|()| Arc::new(Counter::default())));
        let mut wakers = [(); 3].map(|()| signal.stopping());
        for (stopping, counter) in wakers.iter_mut().zip(&counters) {
            assert!(poll(stopping, counter).is_pending());
        }
        let [mut first, second, mut third] = wakers;
        assert!(poll(&mut first, &counters[0]).is_pending());
        drop(second);
        signal.raise(StopLevel::Stop, notice(1)).wake();
        assert_eq!(counters.each_ref().map(|counter| counter.0.load(Ordering::SeqCst)), [1, 0, 1]);
        assert!(poll(&mut first, &counters[0]).is_ready());
        signal.raise(StopLevel::Abort, notice(2)).wake();
        assert!(poll(&mut third, &counters[2]).is_ready());
        assert!(poll(&mut signal.stopping(), &counters[1]).is_ready());
        assert_eq!(counters.each_ref().map(|counter| counter.0.load(Ordering::SeqCst)), [1, 0, 1]);
    }

    /// Goal: a child that waits anew for each piece of its work keeps no more wakers than it has futures that wait. Method:
    /// a thousand futures one after the other beside one that stays.
    #[test]
    fn places_are_used_again() {
        let (signal, counter) = (StopSignal::new(), Arc::new(Counter::default()));
        let mut stays = signal.stopping();
        assert!(poll(&mut stays, &counter).is_pending());
        for _ in 0..1_000 {
            assert!(poll(&mut signal.stopping(), &counter).is_pending());
        }
        assert_eq!(signal.inner().wakers.len(), 2);
        assert_eq!(Arc::strong_count(&counter), 2);
    }

    /// Goal: an order is never taken back, and the reason stays that of the first one, with the time that the last one leaves.
    /// Method: milder ones after a strict one.
    #[test]
    fn an_order_only_gets_stricter() {
        let signal = StopSignal::new();
        assert_eq!(signal.notice(), None);
        for (secs, given) in (1..).zip([StopLevel::Abort, StopLevel::Stop, StopLevel::Stop]) {
            signal.raise(given, notice(secs)).wake();
            assert_eq!(signal.get(), StopLevel::Abort);
            assert_eq!(signal.notice(), Some(StopNotice { reason: notice(1).reason, ..notice(secs) }));
        }
    }

    /// Goal: after a wake-up without a signal, each future keeps its own slot. Method: a second future starts to wait before the woken one
    /// is polled again.
    #[test]
    fn a_wake_up_without_a_signal_frees_no_slot() {
        let (signal, counters) = (StopSignal::new(), [(); 2].map(|()| Arc::new(Counter::default())));
        let (mut first, mut second) = (signal.stopping(), signal.stopping());
        assert!(poll(&mut first, &counters[0]).is_pending());
        signal.wake();
        assert!(poll(&mut second, &counters[1]).is_pending());
        assert!(poll(&mut first, &counters[0]).is_pending());
        signal.raise(StopLevel::Stop, notice(1)).wake();
        assert_eq!(counters.each_ref().map(|counter| counter.0.load(Ordering::SeqCst)), [2, 1]);
    }
}
