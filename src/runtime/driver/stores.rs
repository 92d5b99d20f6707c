//! Passes the requests of the state machine to the stores of its scopes, and their results back to the loop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::error::StoreError;
use crate::proto::base::ordered::OrdMap;
use crate::proto::store::{Answer, StoreRequest};
use crate::proto::{Node, ScopeId, Time};
use crate::runtime::child::store_use::SharedStore;
use crate::runtime::observe::histogram::{Durations, Histogram};
use crate::runtime::store::send_queue::SendQueue;
use crate::runtime::store::{Job, PendingMessages, SavedStates, ScopeName, Store};
use crate::runtime::system::clock::Clock;

/// The result of the request with this ticket, or `None` to say that it is making progress.
pub(super) struct StoreResult(ScopeId, u64, Option<Result<Answer, StoreError>>);

impl StoreResult {
    pub(super) fn pass_to(self, node: &mut Node, now: Time) {
        match self {
            StoreResult(scope, ticket, Some(result)) => node.handle_store(now, scope, ticket, result),
            StoreResult(scope, ticket, None) => node.handle_store_progress(now, scope, ticket),
        }
    }
}

struct ScopeStore {
    store: Store,
    name: Arc<ScopeName>,
    shared: Arc<SharedStore>,
    sends: Arc<SendQueue>,
}

/// The stores of the scopes that have one.
pub(super) struct Stores {
    scopes: OrdMap<ScopeId, ScopeStore>,
    clock: Clock,
    durations: Arc<Histogram>,
    sender: mpsc::UnboundedSender<StoreResult>,
    /// A scope has only a few requests in flight, which bounds this queue.
    pub(super) results: mpsc::UnboundedReceiver<StoreResult>,
}

impl Stores {
    pub(super) fn new(clock: Clock) -> Self {
        let (sender, results) = mpsc::unbounded_channel();
        Stores { scopes: OrdMap::new(), clock, durations: Arc::default(), sender, results }
    }

    pub(super) fn add(
        &mut self,
        name: ScopeName,
        store: Store,
        (has_messages, has_outside): (bool, bool),
        retention: Duration,
    ) {
        let shared = Arc::new(SharedStore::new(self.clock.clone(), has_messages, retention));
        let name = Arc::new(name);
        let sends = Arc::new(SendQueue::new(store.clone(), name.clone(), has_outside));
        self.scopes.insert(ScopeId::of(&name.scope), ScopeStore { store, name, shared, sends });
    }

    pub(super) fn remove(&mut self, scope: ScopeId) {
        self.scopes.remove(&scope);
    }

    pub(super) fn shared(&self, scope: ScopeId) -> Option<&Arc<SharedStore>> {
        self.scopes.get(&scope).map(|scope| &scope.shared)
    }

    pub(super) fn messages(&self, scope: ScopeId) -> Option<PendingMessages> {
        self.scopes.get(&scope).map(|it| it.store.messages(&it.name.cluster, &it.name.scope))
    }

    pub(super) fn saved_states(&self, scope: ScopeId) -> Option<SavedStates> {
        self.scopes.get(&scope).map(|it| it.store.saved_states(&it.name.cluster, &it.name.scope))
    }

    pub(super) fn send_queue(&self, scope: ScopeId) -> Option<Arc<SendQueue>> {
        self.scopes.get(&scope).map(|it| it.sends.clone())
    }

    pub(super) fn durations(&self) -> Durations {
        self.durations.read()
    }

    pub(super) fn submit(&self, StoreRequest { scope, ticket, timeout, operation }: StoreRequest) {
        let Some(ScopeStore { store, name, .. }) = self.scopes.get(&scope) else { return };
        let sender = self.sender.clone();
        let clock = self.clock.clone();
        let durations = self.durations.clone();
        let began = self.clock.now();
        let done = Box::new(move |result| {
            durations.record(clock.now().since(began));
            // Fails only if the node is gone.
            drop(sender.send(StoreResult(scope, ticket, Some(result))));
        });
        let sender = self.sender.clone();
        let progress = Box::new(move || drop(sender.send(StoreResult(scope, ticket, None))));
        store.submit(Job { scope: name.clone(), operation, timeout, progress, done });
    }
}
