//! What a handle or a request of an operator may touch on the protocol loop. None of it blocks or runs user code.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{broadcast, oneshot};

use super::Driver;
use crate::admin::{Failures, Observations};
use crate::base::ordered::OrdMap;
use crate::error::Unavailable;
use crate::proto::load::LoadReport;
use crate::proto::store::outside_messages::OutsideSetup;
use crate::proto::{ChildEvent, Node, Progress, RunId, ScopeId, ScopeSetup, ScopeStats, Stats};
use crate::runtime::child::kinds::{CheckState, Conversions, Runner};
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::observe::activity::ActivityLog;
use crate::runtime::observe::history::Histories;
use crate::runtime::observe::jobs::{JobFacts, JobTable};
use crate::runtime::observe::snapshot::Snapshot;
use crate::runtime::observe::tasks::Clocks;
use crate::runtime::observe::workers::{DeferredDrop, DeliveryQueue};
use crate::runtime::rates::Rates;
use crate::runtime::rpc::{Dispatcher, LoopRequest, PendingReply, Untyped};
use crate::runtime::store::send_queue::SendQueue;
use crate::runtime::store::{PendingMessages, SavedStates, Store};
use crate::spec::{ChildId, Kind, Spec};
use crate::status::{Event, MemberInfo};

/// What the protocol loop needs to serve a scope.
pub(crate) struct ScopeParts {
    pub(crate) name: Arc<str>,
    /// The `Supervisor` for the children of the scope. Its type belongs to a later layer.
    pub(crate) supervisor: Arc<dyn Any + Send + Sync>,
    /// Holds whatever the user's closures have captured.
    pub(crate) runners: DeferredDrop<OrdMap<Kind, Runner>>,
    /// The loop takes the store when it registers the scope.
    pub(crate) store: Option<Store>,
    pub(crate) has_messages: bool,
    /// The prefixes of ids that messages start on demand, each with its spec.
    pub(crate) message_starts: Vec<(ChildId, Arc<Spec>)>,
    /// The specs of the kinds of actor that have options.
    pub(crate) actor_specs: Vec<Arc<Spec>>,
    /// Whether the scope has actors, or accepts messages from outside.
    pub(crate) sweeps: bool,
    pub(crate) key_retention: Duration,
    /// `None` unless the scope accepts messages from outside.
    pub(crate) outside: Option<OutsideSetup>,
    pub(crate) events: broadcast::Sender<Event>,
    /// Delivers the member list to users' receivers, which may be holding a borrow of it.
    pub(crate) members: DeliveryQueue<Vec<MemberInfo>>,
}

impl ScopeParts {
    /// Gives an actor that is about to be started this node's options for its kind, which callers do not know.
    pub(super) fn add_actor_options(&self, spec: &mut Arc<Spec>) {
        let is_for = |own: &&Arc<Spec>| own.kind == spec.kind && own.is_exclusive() == spec.is_exclusive();
        if let Some(own) = self.actor_specs.iter().find(is_for) {
            *spec = own.clone();
        }
    }
}

impl Dispatcher {
    /// Runs `act` on the protocol loop.
    pub(in crate::runtime) async fn in_loop<T: Send + 'static>(
        &self,
        act: impl FnOnce(LoopAccess<'_>) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        let answer = self.act_in_loop(Box::new(move |access| Box::new(act(access))));
        Self::typed(answer.await.ok())
    }

    /// Runs `act` on the protocol loop, without waiting for that.
    pub(in crate::runtime) fn tell_loop(&self, act: impl FnOnce(LoopAccess<'_>) + Send + 'static) {
        self.send_to_loop(with_driver(|driver| act(LoopAccess(driver))));
    }

    /// Has the node forget which children it suspects of ending processes. It does not wait for the loop, which a test may have paused.
    #[allow(dead_code, reason = "only the test kit knows the cause of a crash")]
    pub(in crate::runtime) fn clear_suspects(&self) {
        self.send_to_loop(with_driver(|driver| driver.node.write().clear_suspects(driver.clock.now())));
    }

    /// The part of [`in_loop`](Self::in_loop) that is compiled only once.
    fn act_in_loop(&self, act: Box<dyn FnOnce(LoopAccess<'_>) -> Untyped + Send>) -> oneshot::Receiver<Untyped> {
        let (reply, answer) = oneshot::channel();
        self.send_to_loop(with_driver(|driver| {
            let result = act(LoopAccess(driver));
            let _ = reply.send(result);
        }));
        answer
    }

    /// Joins a scope.
    pub(in crate::runtime) fn join(&self, setup: ScopeSetup, parts: ScopeParts) -> PendingReply<'_> {
        self.ask(|request, reply| with_driver(move |driver| driver.on_join(request, setup, parts, reply)))
    }
}

fn with_driver(act: impl FnOnce(&mut Driver) + Send + 'static) -> LoopRequest {
    LoopRequest::Access(Box::new(|driver| {
        let driver = driver.downcast_mut().expect("only the driver runs these requests");
        act(driver);
    }))
}

/// The driver, lent to a closure that runs on the protocol loop. It offers only what is safe to do there.
pub(crate) struct LoopAccess<'a>(&'a mut Driver);

impl<'a> LoopAccess<'a> {
    /// Returns the same access for one use.
    pub(crate) fn lend(&mut self) -> LoopAccess<'_> {
        LoopAccess(self.0)
    }

    pub(crate) fn read<T>(self, read: impl FnOnce(&Node) -> T) -> T {
        read(&self.0.node.read())
    }

    pub(crate) fn stats(self) -> Stats {
        self.0.snapshot().stats
    }

    pub(crate) fn scope_stats(self, scope: ScopeId) -> Option<ScopeStats> {
        let (stats, _) = self.0.measure_scope(scope)?;
        Some(stats)
    }

    pub(crate) fn observations(self, scope: ScopeId) -> Option<(ScopeStats, Observations)> {
        self.0.observations(scope)
    }

    /// Returns the recent failures of one child on this node, or of all.
    pub(crate) fn failures(self, scope: ScopeId, of: Option<&ChildId>) -> Vec<(ChildId, Failures)> {
        let now = self.0.node.read().wall_time(self.0.clock.now());
        self.0.health.get(&scope).map(|health| health.failures.current(now, of)).unwrap_or_default()
    }

    /// Returns the activity up to this moment.
    pub(crate) fn activity(self) -> &'a mut ActivityLog {
        self.0.record_activity();
        &mut self.0.activity
    }

    pub(crate) fn snapshot(self) -> Snapshot {
        self.0.snapshot()
    }

    pub(crate) fn histories(self) -> &'a mut Histories {
        &mut self.0.histories
    }

    pub(crate) fn saved_states(self, scope: ScopeId) -> Option<SavedStates> {
        self.0.stores.saved_states(scope)
    }

    pub(crate) fn clocks(&self, scope: ScopeId) -> Clocks {
        self.0.clocks(scope)
    }

    pub(crate) fn shared_store(&self, scope: ScopeId) -> Option<Arc<SharedStore>> {
        self.0.stores.shared(scope).cloned()
    }

    pub(crate) fn messages(self, scope: ScopeId) -> Option<PendingMessages> {
        self.0.stores.messages(scope)
    }

    /// Returns `None` if the scope has no store, and an error while this node must not write to its store.
    pub(crate) fn send_queue(self, scope: ScopeId) -> Option<Result<Arc<SendQueue>, crate::StoreError>> {
        let queue = self.0.stores.send_queue(scope)?;
        Some(self.0.node.read().store_objection(scope).map_or(Ok(queue), Err))
    }

    pub(crate) fn awaited_rate(self, scope: ScopeId, id: &ChildId) -> Option<Arc<str>> {
        self.0.runs.awaited_rate(scope, id)
    }

    pub(crate) fn rates(self) -> Arc<Rates> {
        self.0.rates.clone()
    }

    pub(crate) fn note_sent(self, scope: ScopeId) {
        self.0.node.write().handle_sent(self.0.clock.now(), scope);
    }

    pub(crate) fn set_loads(self, scope: ScopeId, report: LoadReport) {
        self.0.node.write().set_loads(self.0.clock.now(), scope, report);
    }

    pub(crate) fn note_due_task(self, scope: ScopeId, id: ChildId) {
        self.0.node.write().handle_due_task(self.0.clock.now(), scope, id);
    }

    pub(crate) fn state_check(self, scope: ScopeId, id: &ChildId) -> Option<CheckState> {
        self.0.state_check(scope, id)
    }

    /// Sets or clears the failure that the status shows for a lister.
    pub(crate) fn note_listing(self, scope: ScopeId, lister: ChildId, error: Option<Arc<str>>) {
        let now = self.0.node.read().wall_time(self.0.clock.now());
        if let Some(health) = self.0.health.get_mut(&scope) {
            health.singletons.note_listing(now, lister, error);
        }
    }

    /// Sets or clears a child that the listings of a lister keep stopping.
    pub(crate) fn note_churn(self, scope: ScopeId, lister: ChildId, example: Option<ChildId>) {
        let now = self.0.node.read().wall_time(self.0.clock.now());
        if let Some(health) = self.0.health.get_mut(&scope) {
            health.singletons.note_churn(now, lister, example);
        }
    }

    /// Sets the periodic jobs of a scope that is about to be joined, each with the text of its schedule. A second join of a scope fails, and
    /// must leave its jobs alone.
    pub(crate) fn declare_jobs(self, scope: ScopeId, jobs: Vec<(ChildId, Arc<str>)>) {
        if !self.0.scopes.contains_key(&scope) {
            self.0.health.entry(scope).or_default().jobs = JobTable::new(jobs);
        }
    }

    /// Lends the periodic jobs of a scope. A scope that this node has not joined has none.
    pub(crate) fn with_jobs<T>(self, scope: ScopeId, act: impl FnOnce(&mut JobTable, JobFacts<'_>) -> T) -> T {
        let now = self.0.clocks(scope).store;
        let node = self.0.node.read();
        let facts = JobFacts { node: &node, scope, now };
        match self.0.health.get_mut(&scope) {
            Some(health) => act(&mut health.jobs, facts),
            None => act(&mut JobTable::default(), facts),
        }
    }

    pub(crate) fn emit(self, scope: ScopeId, event: Event) {
        self.0.emit(self.0.clock.now(), scope, event);
    }

    pub(crate) fn note_progress(self, run: RunId, progress: Progress) {
        let now = self.0.clock.now();
        self.0.on_report(now, run, ChildEvent::Progress(progress));
    }

    pub(crate) fn note_state_check(self, scope: ScopeId, id: &ChildId, has_failed: bool) {
        if let Some(health) = self.0.health.get_mut(&scope) {
            health.suspects.note_check(id, has_failed);
        }
    }

    /// Returns `None` for an unknown kind, and `Some(None)` for one without a type.
    pub(crate) fn conversions(self, scope: ScopeId, kind: &Kind) -> Option<Option<Conversions>> {
        Some(self.0.scopes.get(&scope)?.runners.get(kind)?.conversions)
    }
}
