//! The back end of the store: tables in memory, behind a connection that is slow or fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::mpsc;

use super::deliveries::INJECTED;
use super::process::{Process, State};
use super::rng::Rng;
use super::schedule::millis;
use super::{HostId, TEST_HOST};
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::memory::MemoryStore;
use crate::proto::store::messages::MessageId;
use crate::proto::store::messages::{Commit, Committed, Outgoing};
use crate::proto::store::{Answer, Operation, Save, Saved, TOKEN_EPOCH};
use crate::proto::{Rules, ScopeId};
use crate::runtime::store::task_rows::{self, Part, StoredHead};
use crate::runtime::store::{Queued, Request, ScopeName, Store};
use crate::runtime::sync::{BoxCall, lock};
use crate::runtime::system::clock::SIMULATED_WALL_MS;
use crate::spec::{ChildId, Kind};

const STORE_ID: u64 = 1;

/// What happens to a save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaveFault {
    CrashBefore,
    CrashAfter,
    LoseAnswer,
}

/// The faults that last until they are repaired.
#[derive(Default, PartialEq)]
pub(crate) struct Outage {
    pub(crate) is_down: bool,
    /// Added to each round trip, in milliseconds.
    pub(crate) delay: u64,
    pub(crate) cut_off: BTreeSet<HostId>,
}

/// The tables of one cluster, and the names of its scopes.
type Tables = (MemoryStore, BTreeSet<Box<str>>);

/// A child that has messages.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Receiver {
    pub(crate) scope: Box<str>,
    pub(crate) child: ChildId,
    /// The kind with which its messages would start it.
    pub(crate) started_as: Option<Kind>,
}

/// A message or a task in the store.
pub(crate) struct Waiting {
    pub(crate) scope: ScopeId,
    pub(crate) to: ChildId,
    pub(crate) id: MessageId,
    pub(crate) is_task: bool,
    /// The time of the store's clock for which it waits. It is 0 for a task that runs or waits for no time.
    pub(crate) until: u64,
}

pub(crate) struct Database {
    pub(crate) outage: Mutex<Outage>,
    /// The faults that wait for the next save of a child, or of any child.
    pub(crate) armed: Mutex<Vec<(SaveFault, Option<ChildId>)>>,
    /// How far its clock is ahead of virtual time, in microseconds.
    pub(crate) skipped: Mutex<u64>,
    clusters: Mutex<BTreeMap<Box<str>, Tables>>,
    /// The cluster and the name of each scope, in the order of their creation.
    scopes_by_age: Mutex<Vec<(Box<str>, Box<str>)>>,
    rng: Rng,
    latency_max: u64,
}

impl Database {
    pub(crate) fn new(seed: u64) -> Arc<Self> {
        let rng = Rng::new(seed, "database");
        Arc::new(Database {
            outage: Mutex::default(),
            armed: Mutex::default(),
            skipped: Mutex::default(),
            clusters: Mutex::default(),
            scopes_by_age: Mutex::default(),
            latency_max: rng.within(1..6),
            rng,
        })
    }

    /// Returns a process's handle, and the task that takes the place of its store's thread.
    pub(crate) fn connect(self: &Arc<Self>, process: Arc<Process>) -> (Store, BoxCall<()>) {
        let database = self.clone();
        let (sender, mut requests) = mpsc::unbounded_channel::<Queued>();
        let task = async move {
            while let Some((request, _)) = requests.recv().await {
                database.submit(process.clone(), request);
            }
        };
        (Store::new((STORE_ID, sender)), Box::pin(task))
    }

    /// Returns what its clock shows at a virtual time, in microseconds since 1970.
    pub(crate) fn clock(&self, now: u64) -> u64 {
        (SIMULATED_WALL_MS + now) * 1_000 + *lock(&self.skipped)
    }

    /// Returns the number of messages that are due, in all scopes.
    pub(crate) fn due_messages(&self, now: u64) -> usize {
        let now = self.clock(now);
        let mut count = 0;
        for (store, scopes) in lock(&self.clusters).values_mut() {
            for name in scopes.iter() {
                let tables = store.scope(ScopeId::of(name));
                count += tables.messages.rows().values().filter(|row| row.due <= now).count();
                count += tables.actors.outside().len();
            }
        }
        count
    }

    /// Returns the messages and the tasks of all scopes.
    pub(crate) fn waiting(&self) -> Vec<Waiting> {
        let mut all = Vec::new();
        for (store, scopes) in lock(&self.clusters).values_mut() {
            for name in scopes.iter() {
                for row in store.scope(ScopeId::of(name)).messages.rows().values() {
                    let task = StoredHead::of(row).map(|stored| stored.head);
                    let until = match &task {
                        Some(head) if head.is_open => 0,
                        Some(head) => head.due(),
                        None => row.next_at,
                    };
                    let to = row.to.id().clone();
                    all.push(Waiting { scope: ScopeId::of(name), to, id: row.id, is_task: task.is_some(), until });
                }
            }
        }
        all
    }

    /// Returns the receiver and the request of each message.
    pub(crate) fn pending_messages(&self) -> Vec<(Receiver, Arc<str>)> {
        let mut all = Vec::new();
        for (store, scopes) in lock(&self.clusters).values_mut() {
            for name in scopes.iter() {
                let messages = &store.scope(ScopeId::of(name)).messages;
                for row in messages.rows().values() {
                    let kind = messages.wakes().get(&row.to).and_then(|wake| Some(wake.spec.as_ref()?.kind.clone()));
                    let receiver = Receiver { scope: name.clone(), child: row.to.id().clone(), started_as: kind };
                    all.push((receiver, row.content.name.clone()));
                }
            }
        }
        all
    }

    pub(crate) fn is_used(&self) -> bool {
        !lock(&self.clusters).is_empty()
    }

    /// Returns the saved states with this id, in all scopes.
    pub(crate) fn states(&self, id: ChildId) -> Vec<Bytes> {
        let key = ChildKey::new(id);
        let mut states = Vec::new();
        for (store, scopes) in lock(&self.clusters).values_mut() {
            states.extend(scopes.iter().filter_map(|name| store.scope(ScopeId::of(name)).slots.get(&key)?.1.clone()));
        }
        states
    }

    /// Returns the rows of an actor's table, for each scope in which that has any.
    pub(crate) fn rows(&self, id: ChildId, table: &str) -> Vec<Vec<(Bytes, Bytes)>> {
        let key = ChildKey::new(id);
        let mut all = Vec::new();
        for (store, scopes) in lock(&self.clusters).values_mut() {
            for name in scopes.iter() {
                let Some(rows) = store.scope(ScopeId::of(name)).actors.of(&key, table) else { continue };
                let rows = Vec::from_iter(rows.clone());
                if !rows.is_empty() {
                    all.push(rows);
                }
            }
        }
        all
    }

    /// A request that has been sent is carried out even if it times out, or its process ends.
    fn submit(self: &Arc<Self>, process: Arc<Process>, Request { scope, operation, timeout, done, .. }: Request) {
        let database = self.clone();
        let schedule = process.world.schedule.clone();
        let host = Some(process.host);
        let latency = || self.rng.within(1..self.latency_max + 1) + lock(&self.outage).delay / 2;
        let arrival = schedule.now() + latency();
        let deadline = schedule.now() + millis(timeout);
        let answered = arrival + latency();

        let done = if answered > deadline {
            schedule.add(deadline, host, || done(Err(StoreError::Timeout)));
            None
        } else {
            Some(done)
        };
        schedule.clone().add(arrival, None, move || {
            let result = database.handle(&process, &scope, &operation);
            let at = if matches!(result, Err(StoreError::Timeout)) { deadline } else { answered };
            if let Some(done) = done {
                schedule.add(at, host, || done(result));
            }
        });
    }

    fn handle(&self, process: &Process, scope: &ScopeName, operation: &Operation) -> Result<Answer, StoreError> {
        match &*lock(&self.outage) {
            outage if outage.cut_off.contains(&process.host) => return Err(StoreError::Timeout),
            outage if outage.is_down => return Err(StoreError::Unreachable("the test has taken it down".into())),
            _ => {}
        }

        if scope.needs_cluster_check() {
            self.check_cluster(scope)?;
        }

        let journal = &process.world.journal;
        let lost = || StoreError::Unreachable("the connection was lost".into());
        let saves = saves_of(operation);
        let ids = saves.iter().flatten().map(|(save, _)| save.key.id());
        if let Some(id) = self.take_fault(SaveFault::CrashBefore, process, ids) {
            process.set_state(State::Ended, &format!("crashes before its save of {id} is committed"));
            return Err(lost());
        }

        let answer = self.execute(process.world.schedule.now(), scope, operation);
        let results = match (operation, &answer) {
            (_, Answer::Saved(results)) => results.clone(),
            (Operation::Commit(commits), Answer::Committed { results, .. }) => {
                for (commit, result) in commits.iter().zip(results) {
                    note_messages(process, commit, result);
                }
                results.iter().map(|result| result.saved).collect()
            }
            _ => return Ok(answer),
        };

        let mut saved = Vec::new();
        for (save, result) in saves.iter().zip(&results) {
            let Some((save, keeps_state)) = *save else { continue };
            let id = save.key.id();
            let what = match (result, &save.state) {
                (Saved::Done, Some(_)) => "saved",
                (Saved::Done, None) if keeps_state => "committed, and kept its saved state",
                (Saved::Done, None) => "deleted its saved state",
                _ => "could not save, because the run or the save is outdated",
            };
            journal.hash(save.state.as_deref().unwrap_or_default());
            journal.event(&process.name, Some(id), format_args!("{id} {what}"));
            if *result == Saved::Done {
                saved.push(id);
            }
        }

        if let Some(id) = self.take_fault(SaveFault::CrashAfter, process, saved.iter().copied()) {
            process.set_state(State::Ended, &format!("crashes after its save of {id} is committed"));
        } else if let Some(id) = self.take_fault(SaveFault::LoseAnswer, process, saved.iter().copied()) {
            journal.action(format_args!("the answer to the save of {id} is lost"));
            return Err(lost());
        }
        Ok(answer)
    }

    /// Disarms a fault if it waits for the save of one of these children, and returns the first such child.
    fn take_fault<'a>(
        &self,
        fault: SaveFault,
        process: &Process,
        ids: impl Iterator<Item = &'a ChildId>,
    ) -> Option<&'a ChildId> {
        for id in ids {
            let mut armed = lock(&self.armed);
            let at = armed
                .iter()
                .position(|(waiting, child)| *waiting == fault && child.as_ref().is_none_or(|child| child == id));
            if let Some(at) = at
                && process.host != TEST_HOST
                && process.state() != State::Ended
            {
                armed.remove(at);
                return Some(id);
            }
        }
        None
    }

    /// Fails if the store has this scope only for another cluster, and this cluster has no data in an older scope (M7).
    fn check_cluster(&self, name: &ScopeName) -> Result<(), StoreError> {
        let mut clusters = lock(&self.clusters);
        if clusters.get(&name.cluster).is_some_and(|(_, scopes)| scopes.contains(&name.scope)) {
            return name.check_cluster(Some(name.cluster.as_bytes()));
        }
        for (cluster, scope) in lock(&self.scopes_by_age).iter() {
            let Some((store, _)) = clusters.get_mut(cluster) else { continue };
            let tables = store.scope(ScopeId::of(scope));
            let has_data = !tables.rows.is_empty() || !tables.slots.is_empty();
            if *scope == name.scope || (*cluster == name.cluster && has_data) {
                return name.check_cluster(Some(cluster.as_bytes()));
            }
        }
        name.check_cluster(None)
    }

    fn execute(&self, now: u64, name: &ScopeName, operation: &Operation) -> Answer {
        let mut clusters = lock(&self.clusters);
        let (store, scopes) = clusters.entry(name.cluster.clone()).or_default();
        if let Operation::Scopes = operation {
            return Answer::Scopes(scopes.iter().map(ToString::to_string).collect());
        }
        if operation.creates_scope() && !scopes.contains(&name.scope) {
            scopes.insert(name.scope.clone());
            lock(&self.scopes_by_age).push((name.cluster.clone(), name.scope.clone()));
        }
        store.id = STORE_ID;
        store.execute(ScopeId::of(&name.scope), self.clock(now) - TOKEN_EPOCH, Rules::default(), operation)
    }
}

/// Returns the saves in an operation and whether each keeps the state, and `None` for each commit that only fetches or reports on messages.
fn saves_of(operation: &Operation) -> Vec<Option<(&Save, bool)>> {
    match operation {
        Operation::Save(saves) => saves.iter().map(|save| Some((save, false))).collect(),
        Operation::Commit(all) => all
            .iter()
            .map(|commit| (!commit.exchange.is_bookkeeping()).then_some((&commit.save, commit.exchange.keeps_state)))
            .collect(),
        _ => Vec::new(),
    }
}

/// Adds what a commit has done with messages to the report.
fn note_messages(process: &Process, commit: &Commit, result: &Committed) {
    if result.saved != Saved::Done {
        return;
    }
    let child = commit.save.key.id();
    let note = |what: String| process.world.journal.event(&process.name, Some(child), format_args!("{child} {what}"));
    let request_of = |id| process.world.deliveries.request_of(id);
    for id in &commit.exchange.changes.done {
        note(format!("acknowledged message {id}{}", request_of(*id)));
    }
    for (id, error) in commit.exchange.failures.iter().filter(|(_, error)| **error != *INJECTED) {
        process.world.journal.failure(
            &process.name,
            Some(child),
            format_args!("{child} could not handle message {id}: {error}"),
        );
    }
    for (name, table) in commit.exchange.changes.rows.iter().flat_map(|rows| &rows.tables) {
        let cleared = if table.clears { ", after clearing it" } else { "" };
        let count = table.rows.len();
        note(format!("wrote {count} rows of the table {name}{cleared}"));
    }
    for (id, Outgoing { to, due, content, .. }) in commit.sends() {
        match (Part::of(due.unwrap_or(0), content), &content.alarm) {
            (Some((Part::Head, task)), _) => note(format!("stored the task {task} ({})", content.name)),
            (Some((_, task)), _) if task.len() > task_rows::NAME_BYTES_MAX => note("stored the usage of a rate".into()),
            (Some((_, task)), _) => note(format!("stored a value for the task {task}: {}", content.name)),
            (None, Some(name)) => note(format!("set the alarm {name} as message {id}")),
            (None, None) => note(format!("sent {} to {} as message {id}", content.name, to.id())),
        }
    }
}
