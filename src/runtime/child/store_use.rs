//! What a run in a scope with a store shares with the protocol loop: its token, its authority and its load or save in progress.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

use super::state_codec::StateType;
use crate::error::{LoadError, SaveError};
use crate::proto::Time;
use crate::runtime::sync::lock;
use crate::runtime::system::clock::Clock;

/// The end of a node's lease in one scope. Runs compare it with the clock themselves, because after a pause of the process they resume
/// before the protocol loop can stop them.
#[derive(Debug)]
pub(crate) struct SharedLease {
    clock: Clock,
    until_nanos: AtomicU64,
}

impl SharedLease {
    pub(crate) fn new(clock: Clock) -> Self {
        SharedLease { clock, until_nanos: AtomicU64::new(0) }
    }

    pub(crate) fn set(&self, until: Time) {
        self.until_nanos.store(until.as_nanos(), Ordering::SeqCst);
    }

    fn lasts(&self) -> bool {
        self.until_nanos.load(Ordering::SeqCst) > self.clock.now().as_nanos()
    }
}

/// The result of a load or save.
pub(crate) enum Completed {
    Load(Result<(u64, Option<Bytes>), LoadError>),
    Save(Result<(), SaveError>),
}

#[derive(Default)]
struct Inner {
    pending: Option<oneshot::Sender<Completed>>,
    /// The type as which the last load deserialized the state.
    loaded_as: Option<&'static StateType>,
}

/// See the module.
pub(crate) struct StoreUse {
    /// The lease on which an exclusive run depends.
    lease: Option<Arc<SharedLease>>,
    /// 0 until the run has one.
    token: AtomicU64,
    is_revoked: AtomicBool,
    is_executing: AtomicBool,
    aborts_process: AtomicBool,
    /// Has a permit while no load or save is in progress. Closed when the run has ended.
    turn: Semaphore,
    inner: Mutex<Inner>,
}

impl StoreUse {
    /// `token` is that of an exclusive run.
    pub(crate) fn new(lease: &Arc<SharedLease>, token: Option<u64>) -> Self {
        StoreUse {
            lease: token.map(|_| lease.clone()),
            token: AtomicU64::new(token.unwrap_or(0)),
            is_revoked: AtomicBool::new(false),
            is_executing: AtomicBool::new(false),
            aborts_process: AtomicBool::new(false),
            turn: Semaphore::new(1),
            inner: Mutex::default(),
        }
    }

    pub(crate) fn token(&self) -> Option<u64> {
        Some(self.token.load(Ordering::Acquire)).filter(|token| *token != 0)
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.lease.is_some()
    }

    pub(crate) fn is_authorised(&self) -> bool {
        // The lease is read first, because a run is revoked before a lapsed lease is extended.
        self.lease.as_ref().is_none_or(|lease| lease.lasts() && !self.is_revoked.load(Ordering::SeqCst))
    }

    /// Ends the authority of an exclusive run for good.
    pub(crate) fn revoke(&self) {
        self.is_revoked.store(true, Ordering::SeqCst);
    }

    /// Executes code of the run, unless it is no longer authorised.
    pub(crate) fn execute<T>(&self, code: impl FnOnce() -> T) -> Option<T> {
        self.is_executing.store(true, Ordering::SeqCst);
        let result = self.is_authorised().then(code);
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
    }

    pub(crate) fn loaded_as(&self) -> Option<&'static StateType> {
        lock(&self.inner).loaded_as
    }

    /// Waits for the previous load or save, even one whose future was dropped, then calls `send` and waits for its result. Returns `None`
    /// if the run has ended.
    pub(crate) async fn request(&self, send: impl FnOnce()) -> Option<Completed> {
        self.turn.acquire().await.ok()?.forget();
        let (sender, result) = oneshot::channel();
        lock(&self.inner).pending = Some(sender);
        // Checked after the sender is registered, so that `end` either finds it or is noticed here.
        if self.turn.is_closed() {
            return None;
        }
        send();
        result.await.ok()
    }

    /// Settles the pending request, so that the end of the run no longer affects its result. The returned job wakes the requester.
    pub(crate) fn complete(self: Arc<Self>, completed: Completed) -> impl FnOnce() + Send + use<> {
        if let Completed::Load(Ok((token, _))) = completed {
            self.token.store(token, Ordering::Release);
        }
        let pending = lock(&self.inner).pending.take();
        move || {
            if let Some(pending) = pending {
                self.turn.add_permits(1);
                let _ = pending.send(completed);
            }
        }
    }

    /// Ends the authority and the requests of a run that has ended, for the tasks that outlive it.
    pub(crate) fn end(&self) {
        self.revoke();
        self.turn.close();
        let pending = lock(&self.inner).pending.take();
        drop(pending);
    }
}
