//! Passes the requests of the state machine to the stores of its scopes, and their results back to the loop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::base::ordered::OrdMap;
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::store::{Answer, StoreRequest};
use crate::proto::{Node, ScopeId, Time};
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::observe::histogram::{Durations, Histogram};
use crate::runtime::store::send_queue::SendQueue;
use crate::runtime::store::{Findings, PendingMessages, Request, SavedStates, ScopeName, Store};
use crate::runtime::system::clock::Clock;

/// What a store reports about the request with a ticket.
pub(super) struct StoreResult {
    scope: ScopeId,
    ticket: u64,
    /// `None` says that the request is making progress.
    result: Option<Result<Answer, StoreError>>,
}

impl StoreResult {
    pub(super) fn pass_to(self, node: &mut Node, now: Time) {
        match self.result {
            Some(result) => node.handle_store(now, self.scope, self.ticket, result),
            None => node.handle_store_progress(now, self.scope, self.ticket),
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
        has_messages: bool,
        has_outside: bool,
        retention: Duration,
    ) {
        store_only!();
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
        let ScopeStore { store, name, .. } = self.scopes.get(&scope)?;
        Some(store.messages(&name.cluster, &name.scope))
    }

    pub(super) fn saved_states(&self, scope: ScopeId) -> Option<SavedStates> {
        let ScopeStore { store, name, .. } = self.scopes.get(&scope)?;
        Some(store.saved_states(&name.cluster, &name.scope))
    }

    pub(super) fn send_queue(&self, scope: ScopeId) -> Option<Arc<SendQueue>> {
        self.scopes.get(&scope).map(|scope| scope.sends.clone())
    }

    pub(super) fn findings(&self, scope: ScopeId) -> Option<&Findings> {
        self.scopes.get(&scope).map(|scope| scope.store.findings())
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
            let _ = sender.send(StoreResult { scope, ticket, result: Some(result) });
        });

        let sender = self.sender.clone();
        let progress = Box::new(move || {
            let _ = sender.send(StoreResult { scope, ticket, result: None });
        });
        store.submit(Request { scope: name.clone(), operation, timeout, progress, done });
    }
}
