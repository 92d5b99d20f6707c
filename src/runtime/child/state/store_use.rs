//! What a run in a scope with a store shares with the protocol loop: its token, its authority, its durable messages and its request in
//! progress.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

use super::state_codec::StateType;
use crate::base::ordered::OrdMap;
use crate::base::store_gate::store_only;
use crate::error::{LoadError, SaveError};
use crate::proto::crdt::LoadFailure;
use crate::proto::store::mailbox::Mailbox;
use crate::proto::store::messages::{Exchange, Fetched};
use crate::proto::store::rows::Found;
use crate::proto::{Rules, StartChild, Time, TokenVerdict};
use crate::runtime::child::work_counts::Work;
use crate::runtime::sync::lock;
use crate::runtime::system::clock::Clock;

/// What the runs of one scope know about its store.
#[derive(Debug)]
pub(crate) struct SharedStore {
    clock: Clock,
    /// The end of the node's lease. Runs compare it with the clock themselves, because after a pause of the process they resume before the
    /// protocol loop can stop them.
    until_nanos: AtomicU64,
    /// What the store's clock showed when the node's began, in microseconds since 1970. 0 while that is unknown.
    origin: AtomicU64,
    has_messages: bool,
    key_retention: Duration,
}

impl SharedStore {
    pub(crate) fn new(clock: Clock, has_messages: bool, key_retention: Duration) -> Self {
        SharedStore { clock, until_nanos: AtomicU64::new(0), origin: AtomicU64::new(0), has_messages, key_retention }
    }

    pub(crate) fn set_clock(&self, origin: u64) {
        self.origin.store(origin, Ordering::Release);
    }

    /// Returns the store's time in microseconds since 1970, if it is known.
    pub(crate) fn now(&self) -> Option<u64> {
        let origin = self.origin.load(Ordering::Acquire);
        (origin != 0).then(|| origin + self.clock.now().as_nanos() / 1_000)
    }

    pub(crate) fn set_lease(&self, until: Time) {
        self.until_nanos.store(until.as_nanos(), Ordering::SeqCst);
    }

    fn lasts(&self) -> bool {
        self.until_nanos.load(Ordering::SeqCst) > self.clock.now().as_nanos()
    }
}

/// The result of a load or save.
pub(crate) enum Completed {
    Load(Result<(u64, Option<Bytes>), LoadError>),
    Save(Result<Fetched, SaveError>),
}

type Reader = oneshot::Sender<Result<Vec<Found>, LoadError>>;

type TokenChecker = oneshot::Sender<Result<TokenVerdict, SaveError>>;

/// The reads of a run that are in progress, by their numbers.
#[derive(Default)]
struct Reads {
    last: u64,
    open: OrdMap<u64, Reader>,
}

#[derive(Default)]
struct Inner {
    reads: Option<Box<Reads>>,
    pending: Option<oneshot::Sender<Completed>>,
    token_check: Option<TokenChecker>,
    /// The type as which the last load deserialized the state.
    loaded_as: Option<&'static StateType>,
    /// Why the user's last load could not read the state. The error that the run returns may not show that any more.
    failed_load: Option<Box<LoadFailure>>,
    /// The task that reads the inbox, if it waits for a change of the mailbox.
    reader: Option<Waker>,
}

/// One run's use of the store: its fencing token, whether it may still act, its mailbox, and the load or save that it waits for.
pub(crate) struct StoreUse {
    shared: Arc<SharedStore>,
    is_exclusive: bool,
    /// `None` unless durable messages are on. No user code runs under this lock.
    mailbox: Option<Box<Mutex<Mailbox>>>,
    work: OnceLock<Box<Work>>,
    /// 0 until the run has one.
    token: AtomicU64,
    is_revoked: AtomicBool,
    is_executing: AtomicBool,
    aborts_process: AtomicBool,
    /// Whether `inner` has a failed load. It spares each request that lock.
    has_failed_load: AtomicBool,
    /// Whether the run ignores its idle timeout for now. It may still be stopped to make room.
    pub(in crate::runtime::child) postpones_idle: AtomicBool,
    /// Whether the run is an actor that only waits for a request.
    pub(in crate::runtime::child) is_parked: AtomicBool,
    /// Whether only haulout may load and save the run's state.
    pub(super) is_reserved: AtomicBool,
    /// Has a permit while no load or save is in progress. Closed when the run has ended.
    turn: Semaphore,
    inner: Mutex<Inner>,
}

impl StoreUse {
    pub(crate) fn new(shared: &Arc<SharedStore>, start: &StartChild) -> Self {
        let mailbox = || Box::new(Mutex::new(Mailbox::new(Rules::default(), &start.spec, start.epoch)));
        StoreUse {
            shared: shared.clone(),
            is_exclusive: start.token.is_some(),
            mailbox: shared.has_messages.then(mailbox),
            work: OnceLock::new(),
            token: AtomicU64::new(start.token.unwrap_or(0)),
            is_revoked: AtomicBool::new(false),
            is_executing: AtomicBool::new(false),
            aborts_process: AtomicBool::new(false),
            has_failed_load: AtomicBool::new(false),
            postpones_idle: AtomicBool::new(false),
            is_parked: AtomicBool::new(false),
            is_reserved: AtomicBool::new(false),
            turn: Semaphore::new(1),
            inner: Mutex::default(),
        }
    }

    pub(crate) fn token(&self) -> Option<u64> {
        let token = self.token.load(Ordering::Acquire);
        if token == 0 { None } else { Some(token) }
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    pub(crate) fn is_authorised(&self) -> bool {
        // The lease is read first, because a run is revoked before a lapsed lease is extended.
        !self.is_exclusive || (self.shared.lasts() && !self.is_revoked.load(Ordering::SeqCst))
    }

    /// Ends the authority of an exclusive run for good.
    pub(crate) fn revoke(&self) {
        self.is_revoked.store(true, Ordering::SeqCst);
    }

    /// Executes code of the run, unless it is no longer authorised.
    pub(crate) fn execute<T>(&self, code: impl FnOnce() -> T) -> Option<T> {
        self.is_executing.store(true, Ordering::SeqCst);
        let result = if self.is_authorised() { Some(code()) } else { None };
        self.is_executing.store(false, Ordering::SeqCst);
        result
    }

    pub(crate) fn is_executing(&self) -> bool {
        self.is_executing.load(Ordering::SeqCst)
    }

    pub(crate) fn abort_process_on_overrun(&self) {
        self.aborts_process.store(true, Ordering::Release);
    }

    pub(crate) fn aborts_process(&self) -> bool {
        self.aborts_process.load(Ordering::Acquire)
    }

    pub(crate) fn note_load(&self, loaded_as: &'static StateType, is_decoded: bool) {
        lock(&self.inner).loaded_as = is_decoded.then_some(loaded_as);
        self.with_mailbox(|mailbox| mailbox.end_load(is_decoded));
        self.wake_reader();
    }

    pub(super) fn set_failed_load(&self, failure: Option<LoadFailure>) {
        self.has_failed_load.store(failure.is_some(), Ordering::Relaxed);
        lock(&self.inner).failed_load = failure.map(Box::new);
    }

    /// Notes that the run goes on without the state that it could not read, so that a later failure has another cause.
    pub(in crate::runtime::child) fn forget_failed_load(&self) {
        if self.has_failed_load.load(Ordering::Relaxed) {
            self.set_failed_load(None);
        }
    }

    pub(in crate::runtime::child) fn failed_load(&self) -> Option<LoadFailure> {
        lock(&self.inner).failed_load.as_deref().cloned()
    }

    /// Makes saves fail until the next load.
    pub(crate) fn forget_load(&self) {
        lock(&self.inner).loaded_as = None;
    }

    pub(crate) fn loaded_as(&self) -> Option<&'static StateType> {
        lock(&self.inner).loaded_as
    }

    /// Returns the store's time in microseconds since 1970, if it is known.
    pub(crate) fn now(&self) -> Option<u64> {
        self.shared.now()
    }

    pub(in crate::runtime::child) fn allow_work(&self) {
        self.work.get_or_init(Box::default);
    }

    /// Returns `None` unless the run has a grace period.
    pub(in crate::runtime::child) fn work(&self) -> Option<&Work> {
        self.work.get().map(|work| &**work)
    }

    /// Uses the mailbox. Returns `None` if durable messages are off.
    pub(crate) fn with_mailbox<T>(&self, act: impl FnOnce(&mut Mailbox) -> T) -> Option<T> {
        store_only!();
        let mailbox = self.mailbox.as_ref()?;
        Some(act(&mut lock(mailbox)))
    }

    /// Asks for a wake-up after the next change of the mailbox. Call it before looking at that.
    pub(crate) fn watch_mailbox(&self, waker: &Waker) {
        if self.mailbox.is_some() {
            let waker = waker.clone();
            let replaced = lock(&self.inner).reader.replace(waker);
            drop(replaced);
        }
    }

    pub(crate) fn wake_reader(&self) {
        if self.mailbox.is_none() {
            return;
        }
        let reader = lock(&self.inner).reader.take();
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Returns a fetch that the caller must send, if the mailbox needs one and no other request is in progress.
    pub(crate) fn begin_fetch(&self, mailbox: &mut Mailbox) -> Option<Arc<Exchange>> {
        let turn = self.turn.try_acquire().ok()?;
        let fetch = mailbox.send_fetch()?;
        turn.forget();
        Some(fetch)
    }

    pub(crate) fn has_last_report(&self) -> bool {
        !self.turn.is_closed() && self.with_mailbox(|mailbox| mailbox.has_last_report()) == Some(true)
    }

    /// Waits for the previous request. Returns one that the caller must send, if the mailbox of a run that stops needs it.
    pub(crate) async fn next_report(&self) -> Option<Arc<Exchange>> {
        let turn = self.turn.acquire().await.ok()?;
        let report = self.with_mailbox(Mailbox::send_fetch).flatten()?;
        turn.forget();
        Some(report)
    }

    /// Waits for the previous request, even one whose future was dropped, then calls `send` and waits for its result. Returns `None` if
    /// the run has ended.
    pub(crate) async fn request(&self, send: impl FnOnce() -> Result<(), SaveError>) -> Option<Completed> {
        let turn = self.turn.acquire().await.ok()?;
        let (sender, result) = oneshot::channel();
        lock(&self.inner).pending = Some(sender);
        // Checked after the sender is registered, so that `end` either finds it or is noticed here.
        if self.turn.is_closed() {
            return None;
        }
        if let Err(error) = send() {
            return Some(Completed::Save(Err(error)));
        }
        turn.forget();
        result.await.ok()
    }

    /// Settles the pending request, so that the end of the run no longer affects its result. The returned job wakes the requester.
    pub(crate) fn complete(self: Arc<Self>, mut completed: Completed) -> impl FnOnce() + Send + use<> {
        match &mut completed {
            Completed::Load(Ok((token, _))) => {
                self.token.store(*token, Ordering::Release);
                self.with_mailbox(|mailbox| mailbox.set_token(*token));
            }
            Completed::Load(Err(_)) => {}
            Completed::Save(result) => {
                self.with_mailbox(|mailbox| {
                    let fetched = result.as_mut().ok().map(std::mem::take);
                    mailbox.handle_result(fetched);
                });
            }
        }
        let pending = lock(&self.inner).pending.take();
        move || {
            self.turn.add_permits(1);
            if let Some(pending) = pending {
                _ = pending.send(completed);
            }
            self.wake_reader();
        }
    }

    pub(crate) fn key_retention(&self) -> Duration {
        self.shared.key_retention
    }

    /// Registers a read, and returns its number, unless the run has ended.
    pub(super) fn begin_read(&self, reader: Reader) -> Option<u64> {
        let mut inner = lock(&self.inner);
        if self.turn.is_closed() {
            return None;
        }
        let reads = inner.reads.get_or_insert_default();
        reads.last += 1;
        reads.open.insert(reads.last, reader);
        Some(reads.last)
    }

    pub(in crate::runtime::child) fn take_read(&self, number: u64) -> Option<Reader> {
        let mut inner = lock(&self.inner);
        let open = &mut inner.reads.as_mut()?.open;
        let reader = open.remove(&number);
        if open.is_empty() {
            // An idle actor would keep the buffer otherwise.
            *open = OrdMap::new();
        }
        reader
    }

    /// Registers a check of the run's token. Returns `false` if the run has ended.
    pub(super) fn begin_token_check(&self, checker: TokenChecker) -> bool {
        let mut inner = lock(&self.inner);
        if self.turn.is_closed() {
            return false;
        }
        debug_assert!(inner.token_check.is_none(), "a run has one check of its token at a time");
        inner.token_check = Some(checker);
        true
    }

    pub(in crate::runtime::child) fn take_token_check(&self) -> Option<TokenChecker> {
        lock(&self.inner).token_check.take()
    }

    /// Ends the authority and the requests of a run that has ended, for the tasks that outlive it.
    pub(crate) fn end(&self) {
        self.revoke();
        self.turn.close();
        let pending = lock(&self.inner).pending.take();
        let reads = lock(&self.inner).reads.take();
        let token_check = self.take_token_check();
        drop(pending);
        drop(reads);
        drop(token_check);
        self.wake_reader();
    }
}
