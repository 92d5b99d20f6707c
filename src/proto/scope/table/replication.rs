//! Writes to the two replicas, and merges of records from other nodes. The caller acts on what has changed.

use super::Table;
use super::storage::Storage;
use crate::base::hash::fmix64;
use crate::base::ordered::OrdSet;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::replica::Span;
use crate::proto::crdt::{ChildKey, Desired, Merge, Owned, OwnedKey, Record, Replica};
use crate::proto::wire::{Ask, ScopeMessage};
use crate::proto::{Dot, InstanceId, Rule};
use crate::spec::Spec;
use crate::status::Event;

/// A change that this node has made to the record of a child.
#[derive(Debug)]
pub(crate) struct OwnChange {
    pub(crate) key: ChildKey,
    /// The version that the change has replaced or removed.
    pub(crate) replaced: Option<Dot>,
    /// Whether [`is_unawaited`] is known to have held for that version.
    pub(crate) was_unawaited: bool,
}

/// Whether nothing waits for the store when a call creates a child with this spec, or when the child is removed as idle. The lock of an
/// exclusive child is released only after its record is written.
pub(crate) fn is_unawaited(spec: &Spec) -> bool {
    spec.is_on_demand() && !spec.is_exclusive()
}

/// What a span has changed: the records that it removed, and the keys that it wrote with the records that they had before.
type SpanChanges<K, V> = (Vec<(K, Record<V>)>, Vec<(K, Option<Record<V>>)>);

/// What anti-entropy may touch: the bookkeeping of both replicas, but not their records.
pub(crate) struct Replicas<'a> {
    pub(crate) desired: &'a mut Replica<ChildKey, Desired>,
    pub(crate) owned: &'a mut Replica<OwnedKey, Owned>,
    pub(crate) storage: &'a Storage,
}

/// Whether a record fits its key, and is within the limits that its writer's node enforces.
fn is_well_formed(key: &OwnedKey, record: &Record<Owned>) -> bool {
    record.dot.writer == key.instance()
        && match &record.value {
            Owned::Claim(_) => key.child().is_some(),
            Owned::Member(member) => key.child().is_none() && !member.is_too_large(),
        }
}

/// Whether the records of another member are accepted. Those of an inactive member are not, because nothing would remove them later.
fn is_active(cx: &Context, member: InstanceId) -> bool {
    cx.membership().identity_of(member).is_some() || cx.lacks(Rule::ClaimsOfActiveOnly)
}

impl Table {
    /// The replica of the children's records.
    pub(crate) fn desired(&self) -> &Replica<ChildKey, Desired> {
        &self.desired
    }

    /// The replica of member records and claims.
    pub(crate) fn owned_replica(&self) -> &Replica<OwnedKey, Owned> {
        &self.owned
    }

    pub(crate) fn replicas(&mut self) -> Replicas<'_> {
        Replicas { desired: &mut self.desired, owned: &mut self.owned, storage: &self.storage }
    }

    /// Whether this node has ever held this version of a child, or learnt that it was removed.
    pub(crate) fn has_seen(&self, version: Dot) -> bool {
        self.desired.seen().contains(version)
    }

    /// A hash of all replicated state.
    pub(crate) fn root(&self) -> u64 {
        self.desired.root().wrapping_add(fmix64(self.owned.root()))
    }

    /// A hash of the records alone.
    pub(crate) fn records_root(&self) -> u64 {
        self.desired.records_root().wrapping_add(fmix64(self.owned.records_root()))
    }

    /// Prefetches the memory that records of these children will be stored in.
    pub(crate) fn prefetch_desired<'a>(&self, keys: impl Iterator<Item = &'a ChildKey>) {
        for key in keys {
            self.storage.entries.warm(key);
            self.desired.warm(key.hash());
        }
    }

    /// Prefetches the memory that messages like this one about these children will touch.
    pub(crate) fn prefetch<'a>(&self, like: &ScopeMessage, keys: impl Iterator<Item = &'a ChildKey>) {
        match like {
            ScopeMessage::Put(..) | ScopeMessage::Ask(Ask { spec: Some(_), .. }) => self.prefetch_desired(keys),
            ScopeMessage::Answer(_) | ScopeMessage::PutOwned(..) => {
                for key in keys {
                    self.owned.warm(key.hash());
                }
            }
            _ => {}
        }
    }

    /// Logs this node's own changes of records from now on, for the store.
    pub(crate) fn log_changes(&mut self) {
        self.changes = Some(Vec::new());
    }

    pub(crate) fn has_store(&self) -> bool {
        self.changes.is_some()
    }

    /// Returns the changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<OwnChange> {
        self.changes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Whether [`take_changes`](Self::take_changes) would return any.
    pub(crate) fn has_changes(&self) -> bool {
        self.changes.as_ref().is_some_and(|changes| !changes.is_empty())
    }

    /// Logs that this node is about to change the record of a child.
    fn log_change(&mut self, key: &ChildKey) {
        if let Some(changes) = &mut self.changes {
            let replaced = self.storage.entries.get(key).and_then(|entry| entry.record());
            let was_unawaited = replaced.is_some_and(|record| is_unawaited(&record.value.spec));
            changes.push(OwnChange { key: key.clone(), replaced: replaced.map(|record| record.dot), was_unawaited });
        }
    }

    /// Logs that this node is about to end a child. If the store has lost the write of its record, it has also forgotten that the version
    /// before that one is removed, and a node that is cut off could store that version again.
    fn log_end(&mut self, key: &ChildKey) {
        self.log_change(key);
        if let Some(over) = self.record(key).and_then(|record| record.over) {
            self.log_removal(key, over);
        }
    }

    /// Logs that this node has removed a version, which it may never have held.
    pub(crate) fn log_removal(&mut self, key: &ChildKey, version: Dot) {
        if let Some(changes) = &mut self.changes {
            changes.push(OwnChange { key: key.clone(), replaced: Some(version), was_unawaited: false });
        }
    }

    /// Writes a new version of a child (R1).
    pub(crate) fn write_desired(&mut self, key: &ChildKey, value: Desired) {
        self.log_change(key);
        self.desired.write(&mut self.storage, key.clone(), value);
    }

    /// Writes a record that loses against any concurrent write of a user.
    pub(crate) fn write_lowest(&mut self, key: &ChildKey, value: Desired) {
        self.log_end(key);
        self.desired.write_lowest(&mut self.storage, key.clone(), value);
    }

    /// Writes the same version of a child in other bytes.
    pub(crate) fn write_again(&mut self, key: &ChildKey, value: Desired) -> Record<Desired> {
        self.log_change(key);
        self.desired.write_again(&mut self.storage, key.clone(), value).clone()
    }

    /// Writes a version under a dot that every node computes alike. Returns `false` if that dot has been seen before.
    pub(crate) fn write_fixed(&mut self, key: &ChildKey, dot: Dot, value: Desired) -> bool {
        self.log_change(key);
        self.desired.write_fixed(&mut self.storage, key.clone(), dot, value)
    }

    /// Removes the record of a child (R2).
    pub(crate) fn remove_desired(&mut self, key: &ChildKey) -> Option<Record<Desired>> {
        self.log_end(key);
        self.desired.remove(&mut self.storage, key)
    }

    /// Merges the record of a child (R3).
    pub(crate) fn merge_desired(&mut self, key: &ChildKey, record: Record<Desired>) -> Merge<Desired> {
        self.desired.put(&mut self.storage, key.clone(), record)
    }

    /// Merges the removal of a version (R4). Returns its record if this node held it.
    pub(crate) fn merge_removal(&mut self, key: &ChildKey, dot: Dot, birth: u64) -> Option<Record<Desired>> {
        self.desired.delete(&mut self.storage, key, dot, birth)
    }

    /// Returns in how many parts a span of children's records has to be merged, so that none removes more than a step allows.
    pub(crate) fn parts_of_desired(&self, span: &Span<ChildKey, Desired>) -> usize {
        self.desired.parts_of(&self.storage, span, self.step_len)
    }

    /// Like `parts_of_desired`, for a span of claims and member records.
    pub(crate) fn parts_of_owned(&self, span: &Span<OwnedKey, Owned>) -> usize {
        self.owned.parts_of(&self.storage, span, self.step_len)
    }

    /// Merges a span of children's records from a pull (R5). Returns `None` if the span is invalid.
    pub(crate) fn merge_desired_span(
        &mut self,
        span: Span<ChildKey, Desired>,
    ) -> Option<SpanChanges<ChildKey, Desired>> {
        if span.bodies.iter().any(|(_, record)| record.value.spec.is_too_large()) {
            return None;
        }
        self.desired.take_span(&mut self.storage, span)
    }

    /// Writes this node's member record, or one of its claims.
    pub(crate) fn write_owned(&mut self, key: &OwnedKey, value: Owned) -> Record<Owned> {
        self.owned.write(&mut self.storage, key.clone(), value).clone()
    }

    /// Removes one of this node's claims.
    pub(crate) fn remove_owned(&mut self, key: &OwnedKey) -> Option<Record<Owned>> {
        self.owned.remove(&mut self.storage, key)
    }

    /// Merges a claim or member record. It is accepted only if the member that it describes has written it and is active.
    ///
    /// If the record is new, returns the one that it displaced.
    pub(crate) fn merge_owned(
        &mut self,
        cx: &mut Context,
        key: &OwnedKey,
        record: Record<Owned>,
    ) -> Option<Option<Record<Owned>>> {
        if key.instance() == self.me {
            if self.owned.is_forged(record.dot) {
                self.refuse_forged(cx, record.dot);
            }
        } else if !is_well_formed(key, &record) || !is_active(cx, key.instance()) {
            cx.count().refused_not_member += 1;
        } else if self.owned_len() >= cx.config().limits.children_max.saturating_mul(2) && self.owned(key).is_none() {
            cx.count().refused_limit += 1;
        } else {
            match self.owned.put(&mut self.storage, key.clone(), record) {
                Merge::Ignored => cx.count().puts_ignored_in_pull += 1,
                Merge::Known | Merge::Lost => {}
                Merge::Won(displaced) => return Some(displaced),
            }
        }
        None
    }

    /// Merges the removal of another member's claim, and of all its earlier ones on that child. Returns the removed record.
    pub(crate) fn merge_owned_removal(&mut self, cx: &Context, key: &OwnedKey, dot: Dot) -> Option<Record<Owned>> {
        let is_valid =
            dot.writer == key.instance() && dot.writer != self.me && cx.membership().identity_of(dot.writer).is_some();
        if is_valid { self.owned.delete_until(&mut self.storage, key, dot) } else { None }
    }

    /// Removes a claim that its member has contradicted.
    pub(crate) fn void_claim(&mut self, key: &OwnedKey, dot: Dot) -> Option<Record<Owned>> {
        self.owned.delete(&mut self.storage, key, dot, 0)
    }

    /// Merges a span of claims and member records from a pull, except those of members that are not active here (R5). Returns `None`
    /// if the span is invalid.
    pub(crate) fn merge_owned_span(
        &mut self,
        cx: &Context,
        mut span: Span<OwnedKey, Owned>,
    ) -> Option<SpanChanges<OwnedKey, Owned>> {
        let me = self.me;
        span.bodies.retain(|(key, record)| is_well_formed(key, record) && is_active(cx, key.instance()));
        span.listed.retain(|(key, ..)| is_active(cx, key.instance()) || key.instance() == me);
        // A member that went down and came back during the pull was forgotten here. The peer can't know that its bodies are needed.
        if let Some(seen) = self.owned.comparison() {
            span.listed.retain(|(key, ..)| !seen.has_forgotten(key.instance()));
        }
        // The peer may still list records of this node that it has replaced since. Those need no body.
        span.listed
            .retain(|(key, dot, _)| key.instance() != me || self.owned(key).is_some_and(|record| record.dot == *dot));
        self.owned.take_span(&mut self.storage, span)
    }

    /// Removes the claim of a member that is down, which can't release it any more.
    pub(crate) fn remove_void_claim(&mut self, key: &OwnedKey) -> Option<Record<Owned>> {
        self.owned.remove(&mut self.storage, key)
    }

    /// Removes the member records of members that are down, and forgets their writes. The caller removes their claims.
    pub(crate) fn forget_members(&mut self, cx: &Context, down: &OrdSet<InstanceId>) {
        // Their dots of desired children stay seen, or deleted children could return.
        if cx.lacks(Rule::NeverPrune) {
            self.desired.prune(&down.iter().copied().collect::<Vec<_>>());
        }
        if cx.lacks(Rule::DownVoidsClaims) {
            return;
        }
        for &member in down {
            self.owned.remove(&mut self.storage, &OwnedKey::member(member));
        }
        self.owned.forget_seen(|writer| down.contains(&writer));
    }

    /// Counts and reports a write under this node's instance id that this node has not made (R7).
    pub(crate) fn refuse_forged(&mut self, cx: &mut Context, dot: Dot) {
        cx.count().refused_serial += 1;
        self.forged += 1;
        if self.forged.is_power_of_two() {
            line!(
                SCOPE,
                [serial = dot.n],
                error!(serial, "another process uses this node's instance id; stop one of them")
            );
        }
        if self.forged == 1 {
            cx.event(self.scope, Event::SerialConflict);
        }
    }
}
