//! Passes the requests of the state machine to the stores of its scopes, and their results back to the loop.
//!
//! The checks for messages that the scopes of one store make in the same turn of the loop become one request (O12).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::base::ordered::OrdMap;
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, Scale, StoreRequest};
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

/// The checks of the scopes that share a store.
struct Checks {
    store: Store,
    /// The scope in whose name the request is made.
    first: Arc<ScopeName>,
    timeout: Duration,
    names: Vec<Box<str>>,
    /// In the order of `names`.
    tickets: Vec<(ScopeId, u64)>,
}

/// The stores of the scopes that have one.
pub(super) struct Stores {
    scopes: OrdMap<ScopeId, ScopeStore>,
    /// The checks of this turn of the loop.
    checks: Vec<Checks>,
    /// How many checks have needed no request of their own.
    shared_checks: u64,
    clock: Clock,
    durations: Arc<Histogram>,
    sender: mpsc::UnboundedSender<StoreResult>,
    /// A scope has only a few requests in flight, which bounds this queue.
    pub(super) results: mpsc::UnboundedReceiver<StoreResult>,
}

impl Stores {
    pub(super) fn new(clock: Clock) -> Self {
        let (sender, results) = mpsc::unbounded_channel();
        Stores {
            scopes: OrdMap::new(),
            checks: Vec::new(),
            shared_checks: 0,
            clock,
            durations: Arc::default(),
            sender,
            results,
        }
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

    /// Returns how many requests of the state machine have been part of another one.
    pub(super) fn shared_checks(&self) -> u64 {
        self.shared_checks
    }

    /// Passes a request to its store. A check for messages waits for [`submit_checks`](Self::submit_checks).
    pub(super) fn submit(&mut self, StoreRequest { scope, ticket, timeout, scale, operation }: StoreRequest) {
        let Some(ScopeStore { store, name, .. }) = self.scopes.get(&scope) else { return };
        if operation.is_check() {
            return self.gather_check(scope, ticket, timeout);
        }
        let sender = self.sender.clone();
        let done = self.timed(move |result| {
            // Fails only if the node is gone.
            let _ = sender.send(StoreResult { scope, ticket, result: Some(result) });
        });

        let sender = self.sender.clone();
        let progress = Box::new(move || {
            let _ = sender.send(StoreResult { scope, ticket, result: None });
        });
        store.submit(Request { scope: name.clone(), operation, timeout, scale, progress, done });
    }

    fn gather_check(&mut self, scope: ScopeId, ticket: u64, timeout: Duration) {
        store_only!();
        let Some(ScopeStore { store, name, .. }) = self.scopes.get(&scope) else { return };
        let Some(checks) = self.checks.iter_mut().find(|checks| checks.store.is_clone_of(store)) else {
            let names = vec![name.scope.clone()];
            let tickets = vec![(scope, ticket)];
            self.checks.push(Checks { store: store.clone(), first: name.clone(), timeout, names, tickets });
            return;
        };
        checks.timeout = checks.timeout.max(timeout);
        checks.names.push(name.scope.clone());
        checks.tickets.push((scope, ticket));
        self.shared_checks += 1;
    }

    /// Passes the checks of this turn to their stores, as one request for each store.
    pub(super) fn submit_checks(&mut self) {
        for checks in std::mem::take(&mut self.checks) {
            self.submit_shared(checks);
        }
    }

    fn submit_shared(&self, Checks { store, first, timeout, names, tickets }: Checks) {
        store_only!();
        let tickets: Arc<[(ScopeId, u64)]> = tickets.into();
        let sender = self.sender.clone();
        let waiting = tickets.clone();
        let done = self.timed(move |result| {
            for (position, &(scope, ticket)) in waiting.iter().enumerate() {
                let _ = sender.send(StoreResult { scope, ticket, result: Some(result_of_check(&result, position)) });
            }
        });

        let sender = self.sender.clone();
        let progress = Box::new(move || {
            for &(scope, ticket) in tickets.iter() {
                let _ = sender.send(StoreResult { scope, ticket, result: None });
            }
        });
        let operation = Operation::CheckScopes(names);
        store.submit(Request { scope: first, operation, timeout, scale: Scale::WHOLE, progress, done });
    }

    /// Returns the callback for a request that begins now. It records the request's duration, and then calls `done`.
    fn timed(
        &self,
        done: impl FnOnce(Result<Answer, StoreError>) + Send + 'static,
    ) -> Box<dyn FnOnce(Result<Answer, StoreError>) + Send> {
        let clock = self.clock.clone();
        let durations = self.durations.clone();
        let began = self.clock.now();
        Box::new(move |result| {
            durations.record(clock.now().since(began));
            done(result);
        })
    }
}

/// Returns one scope's part of the result of [`Operation::CheckScopes`].
fn result_of_check(result: &Result<Answer, StoreError>, position: usize) -> Result<Answer, StoreError> {
    match result {
        Ok(Answer::CheckedScopes(all)) if position < all.len() => Ok(Answer::Checked(all[position])),
        // The scope fails its check if it gets any other answer.
        other => other.clone(),
    }
}
