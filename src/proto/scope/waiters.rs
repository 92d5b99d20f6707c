//! The commands that wait for something to happen to a child. Other parts answer them through here, so a cancelled one gets no reply.

use super::table::Table;
use crate::base::ordered::OrdMap;
use crate::error::{Undelivered, WaitError};
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey};
use crate::proto::{Epoch, InstanceId, Reply, RequestId, Time};
use crate::status::{ChildStatus, Location};

mod demand;
mod first_calls;
mod following;
mod outcomes;

use demand::Demand;
pub(crate) use demand::{ChildCall, blocked_spec};
use first_calls::FirstCalls;
use following::Following;
use outcomes::Outcomes;

/// The waiting commands, indexed by their child and by what they wait for.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// Every waiting command, with its child.
    commands: OrdMap<RequestId, ChildKey>,
    /// The commands that wait for a child to run.
    for_run: BucketMap<ChildKey, Vec<RequestId>>,
    /// The commands in `for_run` that look up where calls go, each with the run that has refused them.
    lookups: OrdMap<RequestId, Lookup>,
    /// The commands that watch a child.
    watchers: OrdMap<ChildKey, OrdMap<RequestId, Watcher>>,
    outcomes: Outcomes,
    demand: Demand,
    first_calls: FirstCalls,
    following: Following,
}

/// A lookup of the member that runs a child.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lookup {
    /// A run to exclude, because it no longer accepts calls.
    pub(crate) not: Option<Epoch>,
    /// Whether only durable messages wait for the child, and no caller.
    pub(crate) is_wake_call: bool,
    /// When the last of its callers gives up, if an overloaded node may refuse them.
    pub(crate) until: Option<Time>,
}

#[derive(Debug)]
struct Watcher {
    known: Option<ChildStatus>,
    /// Whether the child was removed while this command waited, with a run that had not ended.
    awaits_end: bool,
}

impl Waiters {
    /// Registers a command that will be answered later.
    pub(super) fn add(&mut self, request: RequestId, key: &ChildKey) {
        self.commands.insert(request, key.clone());
    }

    /// Answers a registered command, unless it was cancelled.
    pub(super) fn answer(&mut self, cx: &mut Context, request: RequestId, reply: Reply) {
        if self.commands.remove(&request).is_some() {
            cx.reply(request, reply);
        }
    }

    pub(super) fn child_of(&self, request: RequestId) -> Option<&ChildKey> {
        self.commands.get(&request)
    }

    /// Removes a command. Returns its child if it was registered.
    pub(super) fn cancel(&mut self, request: RequestId) -> Option<ChildKey> {
        self.lookups.remove(&request);
        let key = self.commands.remove(&request)?;
        if let Some(requests) = self.for_run.get_mut(&key) {
            requests.retain(|waiting| *waiting != request);
            if requests.is_empty() {
                self.for_run.remove(&key);
            }
        }
        self.remove_watcher(&key, request);
        Some(key)
    }

    /// Removes all commands, and returns them.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        self.for_run = BucketMap::default();
        self.watchers.clear();
        std::mem::take(&mut self.commands).into_keys()
    }

    /// Marks a child as dirty if anything waits for it.
    pub(super) fn mark_if_awaited(&self, table: &mut Table, key: &ChildKey) {
        if self.is_awaited(key) || self.is_watched(key) || self.demand.follows(key) || self.first_calls.contains(key) {
            table.mark(key);
        }
    }

    /// Marks all children that a command waits for or watches.
    pub(super) fn mark_all(&self, table: &mut Table) {
        table.mark_all(self.for_run.keys().chain(self.watchers.keys()).cloned());
    }

    /// Registers a command that waits for a child to run.
    pub(super) fn add_for_run(&mut self, request: RequestId, key: &ChildKey) {
        self.for_run.get_or_insert_with(key, Vec::new).push(request);
        self.add(request, key);
    }

    /// Whether a command waits for this child to run.
    pub(super) fn is_awaited(&self, key: &ChildKey) -> bool {
        self.for_run.contains_key(key)
    }

    /// Answers the commands that wait for a child to run, except lookups.
    pub(super) fn answer_running(&mut self, cx: &mut Context, key: &ChildKey, result: &Result<Location, WaitError>) {
        let waiting = self.for_run.remove(key).unwrap_or_default().into_iter();
        let (lookups, others): (Vec<_>, Vec<_>) = waiting.partition(|request| self.lookups.contains_key(request));
        for request in others {
            self.answer(cx, request, Reply::Running(result.clone()));
        }
        if !lookups.is_empty() {
            self.for_run.insert(key.clone(), lookups);
        }
    }

    /// Registers a lookup of the member that runs a child.
    pub(super) fn add_lookup(&mut self, request: RequestId, key: &ChildKey, lookup: Lookup) {
        self.lookups.insert(request, lookup);
        self.add_for_run(request, key);
    }

    /// Returns all lookups with their children.
    pub(super) fn lookups(&self) -> impl Iterator<Item = (RequestId, &ChildKey)> {
        self.lookups.keys().filter_map(|request| Some((*request, self.child_of(*request)?)))
    }

    /// Answers the lookups of a child for which `find` has a result.
    pub(super) fn answer_lookups(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        find: impl Fn(&Lookup) -> Option<Result<InstanceId, Undelivered>>,
    ) {
        if self.lookups.is_empty() {
            return;
        }
        let Some(mut waiting) = self.for_run.remove(key) else { return };
        waiting.retain(|request| {
            let Some(found) = self.lookups.get(request).and_then(&find) else { return true };
            self.lookups.remove(request);
            self.answer(cx, *request, Reply::Found(found));
            false
        });
        if !waiting.is_empty() {
            self.for_run.insert(key.clone(), waiting);
        }
    }

    /// Fails the lookups of a child that its overloaded node does not start, except those that may not be refused.
    pub(super) fn refuse_lookups(&mut self, cx: &mut Context, key: &ChildKey) {
        self.answer_lookups(cx, key, |lookup| lookup.until.map(|_| Err(Undelivered::Overloaded)));
    }

    /// Registers a command that waits for the status of a child to differ from `known`.
    pub(super) fn add_watcher(&mut self, request: RequestId, key: &ChildKey, known: Option<ChildStatus>) {
        self.add(request, key);
        self.watchers.entry(key.clone()).or_default().insert(request, Watcher { known, awaits_end: false });
    }

    pub(super) fn is_watched(&self, key: &ChildKey) -> bool {
        self.watchers.contains_key(key)
    }

    /// Whether a command watches this child, and has not seen it running.
    fn is_start_watched(&self, key: &ChildKey) -> bool {
        let mut watchers = self.watchers.get(key).into_iter().flat_map(OrdMap::values);
        watchers.any(|watcher| !matches!(watcher.known, Some(ChildStatus::Running(_))))
    }

    /// The number of watched children.
    pub(super) fn watched_len(&self) -> usize {
        self.watchers.len()
    }

    /// Answers the watchers of a child to which this status is new.
    pub(super) fn answer_watchers(&mut self, cx: &mut Context, key: &ChildKey, status: &ChildStatus) {
        self.answer_some_watchers(cx, key, status, |watcher| status.is_change_from(watcher.known.as_ref()));
    }

    /// Notes that a child is removed and its last run is stopping, so that its watchers learn of that end even if the id is started again.
    pub(super) fn await_end(&mut self, key: &ChildKey) {
        for watcher in self.watchers.get_mut(key).into_iter().flat_map(OrdMap::values_mut) {
            watcher.awaits_end = true;
        }
    }

    /// Tells the watchers that await the end of a removed child that it is gone.
    pub(super) fn answer_end(&mut self, cx: &mut Context, key: &ChildKey) {
        self.answer_some_watchers(cx, key, &ChildStatus::Gone, |watcher| watcher.awaits_end);
    }

    fn answer_some_watchers(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        status: &ChildStatus,
        is_due: impl Fn(&Watcher) -> bool,
    ) {
        let watchers = self.watchers.get(key).into_iter().flatten();
        let due = watchers.filter(|(_, watcher)| is_due(watcher)).map(|(request, _)| *request);
        for request in due.collect::<Vec<_>>() {
            self.remove_watcher(key, request);
            self.answer(cx, request, Reply::Status(Box::new(status.clone())));
        }
    }

    fn remove_watcher(&mut self, key: &ChildKey, request: RequestId) {
        let Some(watchers) = self.watchers.get_mut(key) else { return };
        watchers.remove(&request);
        if watchers.is_empty() {
            self.watchers.remove(key);
        }
    }

    pub(super) fn outcomes(&mut self) -> &mut Outcomes {
        &mut self.outcomes
    }

    pub(crate) fn demand(&self) -> &Demand {
        &self.demand
    }

    pub(crate) fn first_calls(&self) -> &FirstCalls {
        &self.first_calls
    }

    pub(super) fn first_calls_mut(&mut self) -> &mut FirstCalls {
        &mut self.first_calls
    }

    pub(super) fn demand_mut(&mut self) -> &mut Demand {
        &mut self.demand
    }
}
