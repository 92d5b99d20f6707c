//! The table of a scope: its replicated records, and what this node does with each child.
//!
//! Everything about one child is in one entry, because code that needs one part of it usually needs the others next. The table sends
//! nothing and decides nothing. A change only marks the child as dirty, and `Scope::reconcile_dirty` acts on it later.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::base::instance_set::InstanceSet;
use crate::base::ordered::OrdSet;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Owned, OwnedKey, Record, RecordStore, Replica};
use crate::proto::{Dot, Epoch, InstanceId, Page, Rules, RunId, RunTable, ScopeId, Time};
use crate::spec::Spec;

mod children;
mod claims;
mod downtime;
mod local;
mod lost_runs;
mod replication;
mod round;
mod specs;
mod start_waits;
mod storage;
mod suspensions;
#[cfg(test)]
mod tests;

use children::Counts;
pub(crate) use children::{Activity, Child};
pub(crate) use downtime::{Downtime, Downtimes};
pub(crate) use local::{
    Asker, Confirmation, Local, Phase, PreviousRun, PublishedWait, Run, RunEnd, Stall, WaitingStart,
};
pub(crate) use replication::{OwnChange, Replicas, is_unawaited};
pub(crate) use round::{Attempts, Round, Skip, Slot};
pub(crate) use start_waits::StartWait;
pub(crate) use storage::Entry;
use storage::Storage;
use suspensions::Suspensions;

/// The distance between the first run numbers of two versions of a start-up child.
pub(super) const RUNS_PER_STARTUP_VERSION: u64 = 1 << 16;

/// From this many dirty children on, they are reconciled in arrival order. That is their order in memory, and the resulting claims
/// then extend a single range of serial numbers.
const BATCH_MIN: usize = 32;

/// The two replicas of a scope, the local state of its children, and the children that have to be reconciled.
#[derive(Debug)]
pub(crate) struct Table {
    scope: ScopeId,
    scope_name: Arc<str>,
    me: InstanceId,
    /// The children that users have asked for.
    desired: Replica<ChildKey, Desired>,
    /// Member records and claims. Each is written only by the member that it describes.
    owned: Replica<OwnedKey, Owned>,
    storage: Storage,
    counts: Counts,
    /// The child of each run id that the runtime may still report on.
    run_ids: RunTable<ChildKey>,
    /// The claims whose state is `Declined`.
    declined: OrdSet<OwnedKey>,
    /// The children whose records follow the start-up lists, including placeholders and the revisions of sets.
    declared: OrdSet<ChildKey>,
    suspensions: Suspensions,
    lost_runs: lost_runs::LostRuns,
    dirty: Vec<ChildKey>,
    /// The children of a large batch that are marked in later steps.
    postponed: VecDeque<ChildKey>,
    /// What later steps have to do for single children, in batches. The last batch is next.
    chores: Vec<std::vec::IntoIter<(ChildKey, Chore)>>,
    /// How many children one step places or marks.
    step_len: usize,
    /// How many records were refused because another process wrote them under this node's instance id.
    forged: u32,
    /// In a scope with a store: the changes of records that the store's client has not taken yet.
    changes: Option<Vec<OwnChange>>,
}

/// Whether a run is known of this version of a child, or of the one that it replaces.
pub(super) fn has_run(record: &Record<Desired>) -> bool {
    let is_numbered_from_0 = record.birth > 0;
    record.value.run > 0
        && (is_numbered_from_0 || !u64::from(record.value.run).is_multiple_of(RUNS_PER_STARTUP_VERSION))
}

/// Whether a run with this epoch and this many restarts is the first on its node, of a child that has run before.
pub(super) fn is_first_after_move(epoch: Epoch, restarts: u32) -> bool {
    epoch.run > 1 && restarts == 0
}

/// Something that is to be done for one child, and for so many others at the same time that it may have to wait for a later step.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Chore {
    /// Send this node's claim again, because the other members have dropped it.
    PublishClaim,
    /// Stop this run, because this node was declared down at some time after `since`.
    StopTakenOver { run: RunId, since: Time },
    /// Stop the child for the leave of this node.
    StopForLeave,
}

impl Table {
    pub(super) fn new(scope: ScopeId, scope_name: Arc<str>, me: InstanceId, rules: Rules, step_len: usize) -> Self {
        Table {
            scope,
            scope_name,
            me,
            desired: Replica::new(me, rules),
            owned: Replica::new(me, rules),
            storage: Storage::default(),
            counts: Counts::default(),
            run_ids: RunTable::default(),
            declined: OrdSet::new(),
            declared: OrdSet::new(),
            suspensions: Suspensions::default(),
            lost_runs: lost_runs::LostRuns::default(),
            dirty: Vec::new(),
            postponed: VecDeque::new(),
            chores: Vec::new(),
            step_len,
            forged: 0,
            changes: None,
        }
    }

    pub(crate) fn scope(&self) -> ScopeId {
        self.scope
    }

    pub(crate) fn scope_name(&self) -> Arc<str> {
        self.scope_name.clone()
    }

    /// Returns the child of a run or a preparation that has not ended, if it belongs to this scope.
    pub(crate) fn child_of(&self, run: RunId) -> Option<&ChildKey> {
        self.run_ids.get(run)
    }

    pub(crate) fn add_run_id(&mut self, run: RunId, key: &ChildKey) {
        self.run_ids.insert(run, key.clone());
    }

    /// Forgets a run id, so that further reports about it are ignored.
    pub(crate) fn remove_run_id(&mut self, run: RunId) {
        self.run_ids.remove(run);
    }

    /// This node's instance id.
    pub(super) fn me(&self) -> InstanceId {
        self.me
    }

    pub(super) fn entry(&self, key: &ChildKey) -> Option<&Entry> {
        self.storage.entries.get(key)
    }

    /// Returns a child's record, which may be a placeholder.
    pub(crate) fn record(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.storage.entries.get(key)?.record.as_ref()
    }

    /// Returns the record of a child that is meant to run.
    pub(crate) fn live(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.storage.entries.get(key)?.live()
    }

    /// Whether the record of a child is this version.
    pub(super) fn holds(&self, key: &ChildKey, version: Dot) -> bool {
        self.record(key).is_some_and(|record| record.dot == version)
    }

    /// Returns the placeholder that keeps a terminated start-up child from being started again. Costs nothing while there are none.
    pub(super) fn placeholder(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        if self.counts.placeholders == 0 {
            return None;
        }
        self.record(key).filter(|record| record.is_ended())
    }

    /// Updates the count of placeholders after a record has replaced `displaced`.
    pub(super) fn count_placeholders(&mut self, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        if self.record(key).is_some_and(Record::is_ended) {
            self.counts.placeholders += 1;
        }
        if displaced.is_some_and(Record::is_ended) {
            self.counts.placeholders -= 1;
        }
    }

    /// Updates the index of declared records after the record of a child has changed.
    pub(super) fn update_declared(&mut self, key: &ChildKey) {
        if self.record(key).is_some_and(Record::is_declared) {
            self.declared.insert(key.clone());
        } else {
            self.declared.remove(key);
        }
    }

    /// Returns the records that follow the start-up lists. The cost does not depend on the number of other children.
    pub(super) fn declared(&self) -> impl Iterator<Item = (&ChildKey, &Record<Desired>)> {
        self.declared.iter().filter_map(|key| Some((key, self.record(key)?)))
    }

    /// Raises the highest known run number of a child. Each node keeps its own; this is not a write to the record.
    pub(super) fn raise_run(&mut self, key: &ChildKey, run: u32) {
        if let Some(record) = self.storage.entries.get_mut(key).and_then(|entry| entry.record.as_mut()) {
            record.value.run = record.value.run.max(run);
        }
    }

    /// Replaces a spec by the copy that equal children share, so that a batch does not look it up for each child.
    pub(crate) fn share_spec(&mut self, spec: &mut Arc<Spec>) {
        self.storage.specs.share(spec);
    }

    /// The number of child records, including placeholders.
    pub(crate) fn records_len(&self) -> usize {
        self.storage.records
    }

    /// The number of children that are meant to run.
    pub(super) fn live_len(&self) -> usize {
        self.storage.records - self.counts.placeholders
    }

    /// The number of member records and claims.
    pub(super) fn owned_len(&self) -> usize {
        RecordStore::<OwnedKey, Owned>::len(&self.storage)
    }

    /// Returns a member record or a claim.
    pub(super) fn owned(&self, key: &OwnedKey) -> Option<&Record<Owned>> {
        RecordStore::<OwnedKey, Owned>::get(&self.storage, key)
    }

    /// Returns this node's member record.
    pub(super) fn my_record(&self) -> Option<&Record<Owned>> {
        self.owned(&OwnedKey::member(self.me))
    }

    /// Returns the children that this node claims. Walks the whole table.
    pub(super) fn claimed_here(&self) -> impl Iterator<Item = &ChildKey> {
        self.iter().filter(|(_, entry)| entry.claims.of(self.me).is_some()).map(|(key, _)| key)
    }

    /// Whether a member has a live claim on any child. May walk the whole table.
    pub(super) fn has_live_claim_of(&self, member: InstanceId) -> bool {
        self.iter().any(|(_, entry)| entry.claims().any(|(claimer, claim)| claimer == member && claim.is_live()))
    }

    /// Returns the record of a member's claim on a child.
    pub(super) fn claim(&self, key: &ChildKey, instance: InstanceId) -> Option<&Record<Owned>> {
        self.storage.entries.get(key)?.claims.of(instance)
    }

    /// Returns all claims on a child, ordered by member.
    pub(super) fn claims(&self, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> + use<'_> {
        self.storage.entries.get(key).into_iter().flat_map(Entry::claims)
    }

    /// Returns the live claims of other members on a child.
    pub(super) fn foreign_claims(&self, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> + use<'_> {
        self.claims(key).filter(|(instance, claim)| *instance != self.me && claim.is_live())
    }

    /// Whether another member has a live claim on a child.
    pub(super) fn is_claimed_elsewhere(&self, key: &ChildKey) -> bool {
        self.foreign_claims(key).next().is_some()
    }

    /// Returns another member on which a child is starting or running.
    pub(super) fn up_elsewhere(&self, key: &ChildKey) -> Option<InstanceId> {
        self.foreign_claims(key).find(|(_, claim)| is_up(claim)).map(|(instance, _)| instance)
    }

    /// Returns this node's claim on a child that is starting or running here.
    pub(super) fn own_run(&self, key: &ChildKey) -> Option<&Claim> {
        self.claim(key, self.me)?.value.claim().filter(|claim| is_up(claim))
    }

    /// Whether any member has declined any child.
    pub(super) fn has_declines(&self) -> bool {
        !self.declined.is_empty()
    }

    /// Returns how many children this node has declined.
    pub(super) fn declined_here_len(&self) -> usize {
        self.declined.iter().filter(|key| key.instance() == self.me).count()
    }

    /// Returns the children that a member has declined.
    pub(super) fn declined_by(&self, member: InstanceId) -> impl Iterator<Item = &ChildKey> {
        self.declined.iter().filter(move |key| key.instance() == member).filter_map(OwnedKey::child)
    }

    /// Records whether a claim is `Declined`. Returns whether it was before.
    pub(super) fn set_declined(&mut self, key: &OwnedKey, is_declined: bool) -> bool {
        if is_declined {
            let is_new = self.declined.insert(key.clone());
            !is_new
        } else {
            self.declined.remove(key)
        }
    }

    /// Returns the claims that decline this version of a child.
    pub(crate) fn declines(&self, key: &ChildKey, version: Dot) -> impl Iterator<Item = (InstanceId, &Claim)> {
        self.claims(key).filter(move |(_, claim)| claim.state == ClaimState::Declined && claim.version == version)
    }

    /// Returns the members that have declined this version of a child. Costs nothing while no child is declined.
    pub(super) fn decliners(&self, key: &ChildKey, version: Dot) -> InstanceSet {
        if self.declined.is_empty() {
            return InstanceSet::default();
        }
        self.declines(key, version).map(|(instance, _)| instance).collect()
    }

    /// The number of entries.
    pub(super) fn len(&self) -> usize {
        self.storage.entries.len()
    }

    /// Returns all entries in memory order, which depends only on the history of the table.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&ChildKey, &Entry)> {
        self.storage.entries.entries()
    }

    /// Returns the entries from position `first` on.
    pub(super) fn iter_from(&self, first: usize) -> impl Iterator<Item = (&ChildKey, &Entry)> {
        self.storage.entries.entries_from(first)
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn visited(&self) -> u64 {
        self.storage.entries.visited()
    }

    /// Returns what `show` makes of up to `max` entries before position `end`.
    ///
    /// Pages go from the last entry to the first. A removal moves the last entry into the gap, so no entry is missed.
    pub(super) fn page<'a, T>(
        &'a self,
        end: Option<usize>,
        max: usize,
        mut show: impl FnMut(&'a ChildKey, &'a Entry) -> Option<T>,
    ) -> Page<T> {
        let end = end.unwrap_or(usize::MAX).min(self.len());
        let first = end.saturating_sub(max);
        let children = self.iter_from(first).take(end - first).filter_map(|(key, entry)| show(key, entry)).collect();
        Page { children, next: Some(first).filter(|&first| first > 0) }
    }

    /// Marks a child to be reconciled at the end of this input.
    pub(super) fn mark(&mut self, key: &ChildKey) {
        self.dirty.push(key.clone());
    }

    /// Marks several children. Those that one step can't take are postponed, so the caller must not rely on any being reconciled at the
    /// end of this input.
    pub(super) fn mark_all(&mut self, keys: impl IntoIterator<Item = ChildKey>) {
        let mut keys = keys.into_iter();
        self.dirty.extend(keys.by_ref().take(self.step_len));
        self.postponed.extend(keys);
    }

    /// How many children one step of the protocol loop places or marks.
    pub(super) fn step_len(&self) -> usize {
        self.step_len
    }

    pub(super) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    /// Marks as many of the postponed children as one step can take.
    pub(super) fn mark_postponed(&mut self) {
        let count = self.step_len.min(self.postponed.len());
        self.dirty.extend(self.postponed.drain(..count));
        if self.postponed.is_empty() {
            self.postponed.shrink_to_fit();
        }
    }

    pub(super) fn has_chores(&self) -> bool {
        !self.chores.is_empty()
    }

    /// Queues chores ahead of those that are waiting. Stops are more urgent than the claims that are queued just before them.
    pub(super) fn add_chores(&mut self, chores: Vec<(ChildKey, Chore)>) {
        self.chores.push(chores.into_iter());
    }

    /// Removes the next chores, up to this many.
    pub(super) fn take_chores(&mut self, count_max: usize) -> Vec<(ChildKey, Chore)> {
        let Some(latest) = self.chores.last_mut() else { return Vec::new() };
        let taken = latest.take(count_max).collect();
        self.chores.pop_if(|latest| latest.len() == 0);
        taken
    }

    pub(super) fn has_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Arranges for [`pop_dirty`](Self::pop_dirty) to return a batch in arrival order.
    pub(super) fn order_dirty(&mut self) {
        if self.dirty.len() >= BATCH_MIN {
            self.dirty.reverse();
        }
    }

    pub(super) fn pop_dirty(&mut self) -> Option<ChildKey> {
        self.dirty.pop()
    }
}

/// Whether a claim says that the child is starting or running.
pub(super) fn is_up(claim: &Claim) -> bool {
    matches!(claim.state, ClaimState::Starting | ClaimState::Running)
}
