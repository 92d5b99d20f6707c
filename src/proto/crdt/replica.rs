//! The replicated map, and the rules for merging its records.
//!
//! The desired children are one such map, and the member records and claims are another. A dot that is in `seen` but has no record was
//! terminated, was replaced or lost a conflict.
//!
//! - **R1** A start writes a record with the next dot, and with a logical clock above the highest one seen. An update names the dot that it
//!   replaces. If the same spec is already live, nothing is written. If only the encoding of a spec changes, its record is rewritten with
//!   the old logical clock, so that any update wins against it.
//! - **R2** A terminate removes the record. Its dot stays in `seen` and is sent to the other members.
//! - **R3** An incoming record removes the one that it replaced. If its own dot was seen before, it is dropped. Otherwise the dot is marked
//!   as seen, and of two records for one key the one with the greater (logical clock, dot) is kept.
//! - **R4** An incoming removal marks the dot as seen, even if this node never held the record.
//! - **R5** Two nodes synchronise by pulls, whose steps are below. A record is removed if the peer has seen its dot but does not hold it.
//!   The peer's set of seen dots is adopted only when the pull is complete.
//! - **R6** The seen dots of children are never forgotten. Nodes could not agree on which to forget, so their roots would differ for ever.
//!   Each instance that has written a record costs about 170 bytes.
//! - **R7** Only an instance itself knows what it wrote. It rejects and counts a dot in its name that it never wrote, and reports that once
//!   (`SerialConflict`).
//!
//! A pull has five steps:
//!
//! 1. The peer takes a snapshot of its seen dots. From now on this node ignores records that arrive by other paths if the peer has seen
//!    them. While this node does not know whether the peer has seen a record, it assumes that the peer has. Otherwise it would have to
//!    compare all writers before the first record.
//! 2. The nodes descend their tries in turns, until they know which dots each has seen and which spans of records differ.
//! 3. The peer lists the key and dot of every record in those spans, and includes the records that this node has not seen.
//! 4. This node removes the records that the peer has seen but does not list, and merges the rest by R3.
//! 5. This node adopts the seen dots of the snapshot. If a pull is interrupted, its changes are kept and no seen dots are adopted.

use std::marker::PhantomData;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::bucket_map::{BucketMap, Key};
use super::comparison::{Comparison, SeenStep};
use super::seen::Seen;
use super::trie::{self, SumTrie, Sums};
use crate::base::hash::fmix64 as mix;
use crate::base::ordered::OrdSet;
use crate::proto::{Dot, InstanceId, Rule, Rules};

/// The value of a record. It may have a *note*: a number that only grows, and that is listed along with the dot.
pub trait Value: Clone + 'static {
    /// Returns the note.
    fn note(&self) -> u32 {
        0
    }
    /// Raises the note to at least this number.
    fn absorb(&mut self, _note: u32) {}
}

/// The storage for the records of a replica. It is passed in, so that two replicas can keep all data about a child in one entry.
pub trait RecordStore<K: Key, V: Value> {
    /// Returns the number of records.
    fn len(&self) -> usize;

    /// Whether there are no records.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the record for a key.
    fn get(&self, key: &K) -> Option<&Record<V>>;

    /// Returns the record for a key, mutably.
    fn get_mut(&mut self, key: &K) -> Option<&mut Record<V>>;

    /// Inserts or replaces the record for a key.
    fn put(&mut self, key: K, record: Record<V>) -> &Record<V>;

    /// Removes the record for a key.
    fn remove(&mut self, key: &K) -> Option<Record<V>>;

    /// Iterates in order over the records in a span of positions. It must not look beyond the span for the next record: a pull asks for
    /// thousands of spans, and there may be a million entries without one.
    fn within(&self, span: (u64, u64)) -> impl Iterator<Item = (K, &Record<V>)>;

    /// Iterates over all records in order.
    fn iter(&self) -> impl Iterator<Item = (K, &Record<V>)> {
        self.within((0, u64::MAX))
    }

    /// Iterates over the position and dot of every record in a span, in any order. Unlike [`within`](Self::within) it clones no keys,
    /// which saves a cache miss on each reference count.
    fn dots_within(&self, span: (u64, u64)) -> impl Iterator<Item = (u64, Dot)>;

    /// Iterates over the position and dot of every record, in memory order.
    fn dots(&self) -> impl Iterator<Item = (u64, Dot)>;

    /// Returns the keys of the records whose writer matches the predicate, in order.
    fn written_by(&self, is_one: impl Fn(InstanceId) -> bool) -> Vec<K> {
        self.iter().filter(|(_, record)| is_one(record.dot.writer)).map(|(key, _)| key).collect()
    }
}

impl<K: Key, V: Value> RecordStore<K, V> for BucketMap<K, Record<V>> {
    fn len(&self) -> usize {
        BucketMap::len(self)
    }

    fn get(&self, key: &K) -> Option<&Record<V>> {
        BucketMap::get(self, key)
    }

    fn get_mut(&mut self, key: &K) -> Option<&mut Record<V>> {
        BucketMap::get_mut(self, key)
    }

    fn put(&mut self, key: K, record: Record<V>) -> &Record<V> {
        BucketMap::put(self, key, record)
    }

    fn remove(&mut self, key: &K) -> Option<Record<V>> {
        BucketMap::remove(self, key)
    }

    fn within(&self, span: (u64, u64)) -> impl Iterator<Item = (K, &Record<V>)> {
        BucketMap::within(self, span).map(|(key, record)| (key.clone(), record))
    }

    fn dots_within(&self, span: (u64, u64)) -> impl Iterator<Item = (u64, Dot)> {
        BucketMap::within(self, span).map(|(key, record)| (key.position(), record.dot))
    }

    fn dots(&self) -> impl Iterator<Item = (u64, Dot)> {
        BucketMap::entries(self).map(|(key, record)| (key.position(), record.dot))
    }
}

/// The highest logical clock that is accepted. A billion starts per second would take a century to reach it.
const CLOCK_MAX: u64 = 1 << 62;

/// From this width on, a pass over all records in memory order is faster than one over those of a span in key order.
const WIDE_SPAN: u64 = u64::MAX / 4;

/// A live write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record<V> {
    /// The id of the write.
    pub dot: Dot,
    /// Its logical clock, higher than any that its writer had seen. It decides between concurrent writes.
    pub birth: u64,
    /// The write that it replaced.
    pub over: Option<Dot>,
    /// The value.
    pub value: V,
}

/// The result of a merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Merge<V> {
    /// The dot was seen before. Nothing has changed.
    Known,
    /// The snapshot of an open pull has seen the dot. Nothing has changed.
    Ignored,
    /// The record was applied. Carries the record that it displaced.
    Won(Option<Record<V>>),
    /// The existing record stays.
    Lost,
}

/// One entry of a listing: a key, the dot of its record, and its note.
pub type Listed<K> = (K, Dot, u32);

/// A peer's listing of a span of positions, with the records that the puller lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span<K, V> {
    /// The first and last position covered.
    pub positions: (u64, u64),
    /// All records that the peer holds in the span.
    pub listed: Vec<Listed<K>>,
    /// The full records whose dots the puller has not seen.
    pub bodies: Vec<(K, Record<V>)>,
}

impl<K, V> Span<K, V> {
    /// Joins the spans that follow each other without a gap. One wide span is searched faster than many.
    pub fn join_adjacent(spans: Vec<Self>) -> Vec<Self> {
        let mut joined: Vec<Self> = Vec::new();
        for span in spans {
            let (first, last) = span.positions;
            match joined.last_mut() {
                Some(before) if before.positions.1.checked_add(1) == Some(first) && first <= last => {
                    before.positions.1 = last;
                    before.listed.extend(span.listed);
                    before.bodies.extend(span.bodies);
                }
                _ => joined.push(span),
            }
        }
        joined
    }
}

impl<K: Key, V> Span<K, V> {
    /// Divides the span into up to `parts` spans of equal width.
    pub fn split(self, parts: usize) -> Vec<Self> {
        let (first, last) = self.positions;
        let width = (last.saturating_sub(first) / parts.max(2) as u64) + 1;
        let mut spans = Vec::new();
        let mut next = Some(first);
        while let Some(from) = next.filter(|from| *from <= last) {
            let positions = (from, from.saturating_add(width - 1).min(last));
            spans.push(Span { positions, listed: Vec::new(), bodies: Vec::new() });
            next = from.checked_add(width);
        }

        // A faulty peer may list keys outside the span, which no part needs.
        let index_of = |key: &K| usize::try_from(key.position().checked_sub(first)? / width).ok();
        for listed in self.listed {
            let (key, ..) = &listed;
            if let Some(span) = index_of(key).and_then(|index| spans.get_mut(index)) {
                span.listed.push(listed);
            }
        }
        for (key, record) in self.bodies {
            if let Some(span) = index_of(&key).and_then(|index| spans.get_mut(index)) {
                span.bodies.push((key, record));
            }
        }
        spans
    }
}

/// A pull in progress.
#[derive(Clone, Debug)]
struct OpenPull {
    seen: Comparison,
    /// The peer's logical clock, once it has taken its snapshot.
    top: Option<u64>,
}

/// The metadata of a replicated map, and the rules for changing its records. The records themselves are in a [`RecordStore`].
#[derive(Clone, Debug)]
pub struct Replica<K, V> {
    me: InstanceId,
    rules: Rules,
    next: u64,
    top: u64,
    seen: Seen,
    trie: SumTrie,
    pull: Option<OpenPull>,
    of: PhantomData<fn(K, V)>,
}

/// Returns the hash of a record at a position. Stores keep the sum of these, so it must never change.
pub fn record_hash(position: u64, dot: Dot) -> u64 {
    mix(mix(position ^ dot.writer.get()).wrapping_add(dot.n))
}

/// Whether `held` wins against a concurrent record. The result is the same on every node, in any order of arrival.
fn is_preferred<V>(held: &Record<V>, other: &Record<V>, rules: Rules) -> bool {
    if held.birth == other.birth && rules.lacks(Rule::TiesByDot) {
        return true;
    }
    // The clock comes first, so that a removed version can't win over the start that followed it. The dot breaks ties.
    let is_higher = (held.birth, held.dot) > (other.birth, other.dot);
    is_higher != rules.lacks(Rule::HigherClockWins)
}

impl<K: Key, V: Value> Replica<K, V> {
    /// Creates an empty map whose own writer is `me`.
    pub fn new(me: InstanceId, rules: Rules) -> Self {
        Replica {
            me,
            rules,
            next: 1,
            top: 0,
            seen: Seen::default(),
            trie: SumTrie::default(),
            pull: None,
            of: PhantomData,
        }
    }

    /// Returns the dots that this replica has ever seen.
    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Returns the highest logical clock seen.
    pub fn top(&self) -> u64 {
        self.top
    }

    /// Returns a hash of the records and the seen dots.
    pub fn root(&self) -> u64 {
        self.records_root().wrapping_add(self.seen.root())
    }

    /// Returns a hash of the records alone.
    pub fn records_root(&self) -> u64 {
        mix(self.trie.root())
    }

    /// Returns the wrapping sum of [`record_hash`] over all records.
    pub fn checksum(&self) -> u64 {
        self.trie.root()
    }

    /// Returns the depth of the trie of sums.
    pub fn depth(&self) -> usize {
        self.trie.depth()
    }

    /// See [`SumTrie::warm`].
    pub fn warm(&self, position: u64) {
        self.trie.warm(position);
    }

    /// Returns the dot of this instance's next write.
    pub fn next_dot(&self) -> Dot {
        Dot { writer: self.me, n: self.next }
    }

    /// Whether a dot claims to be a write of this instance that it never made (R7).
    pub fn is_forged(&self, dot: Dot) -> bool {
        dot.writer == self.me && dot.n >= self.next
    }

    /// Writes a new record, replacing any existing one (R1).
    pub fn write<'a>(&mut self, store: &'a mut impl RecordStore<K, V>, key: K, value: V) -> &'a Record<V> {
        self.top += 1;
        // With a lower clock, this record could lose to a removed version on another node, and both would be lost.
        let birth = if self.rules.lacks(Rule::LogicalClockAdvances) { self.next } else { self.top };
        self.write_own(store, key, birth, value)
    }

    /// Returns a new record without writing it. Its dot stays unseen until the record or its removal is merged.
    pub(crate) fn reserve(&mut self, value: V) -> Record<V> {
        self.top += 1;
        let dot = self.next_dot();
        self.next += 1;
        Record { dot, birth: self.top, over: None, value }
    }

    /// Like [`write`](Self::write), but with logical clock 0, so that concurrent writes with any other clock win.
    pub fn write_lowest<'a>(&mut self, store: &'a mut impl RecordStore<K, V>, key: K, value: V) -> &'a Record<V> {
        self.write_own(store, key, 0, value)
    }

    /// Rewrites a record in another encoding. It keeps its logical clock, so that a concurrent update wins (R1).
    pub fn write_again<'a>(&mut self, store: &'a mut impl RecordStore<K, V>, key: K, value: V) -> &'a Record<V> {
        let birth = store.get(&key).map_or(self.top, |held| held.birth);
        self.write_own(store, key, birth, value)
    }

    fn write_own<'a>(&mut self, store: &'a mut impl RecordStore<K, V>, key: K, birth: u64, value: V) -> &'a Record<V> {
        let dot = self.next_dot();
        self.next += 1;
        self.seen.insert(dot);
        self.replace(store, key, dot, birth, value)
    }

    /// Writes a record with a predetermined dot, replacing any existing one, unless that dot was seen before. Returns whether it was
    /// written.
    pub fn write_fixed(&mut self, store: &mut impl RecordStore<K, V>, key: K, dot: Dot, value: V) -> bool {
        let is_new = self.seen.insert(dot);
        if is_new {
            self.replace(store, key, dot, 0, value);
        }
        is_new
    }

    fn replace<'a>(
        &mut self,
        store: &'a mut impl RecordStore<K, V>,
        key: K,
        dot: Dot,
        birth: u64,
        value: V,
    ) -> &'a Record<V> {
        let replaced = store.get(&key).map(|old| old.dot);
        // A node that receives only the new record must learn that the old version has ended, or a late copy would bring it back.
        let over = if self.rules.lacks(Rule::RecordsNamePredecessor) { None } else { replaced };
        let record = Record { dot, birth, over, value };
        let Some(replaced) = replaced else { return self.insert(store, key, record) };

        let added = record_hash(key.position(), dot);
        let removed = record_hash(key.position(), replaced);
        self.trie.add(key.position(), added.wrapping_sub(removed));
        store.put(key, record)
    }

    /// Removes a record. Its dot stays seen (R2).
    pub fn remove(&mut self, store: &mut impl RecordStore<K, V>, key: &K) -> Option<Record<V>> {
        let record = store.remove(key)?;
        self.trie.remove(key.position(), record_hash(key.position(), record.dot));
        self.trie.shrink(store.len());
        Some(record)
    }

    /// Merges a record from another node (R3).
    pub fn put(&mut self, store: &mut impl RecordStore<K, V>, key: K, record: Record<V>) -> Merge<V> {
        if self.is_left_to_pull(record.dot) {
            return Merge::Ignored;
        }
        self.merge(store, key, record)
    }

    /// Whether [`put`](Self::put) would ignore this dot, because the open pull may bring it.
    pub(crate) fn is_left_to_pull(&self, dot: Dot) -> bool {
        let Some(pull) = self.pull.as_ref().filter(|pull| pull.top.is_some()) else { return false };
        // A late copy of a deleted version could arrive after the pull has compared its key, and would then be kept.
        let is_unclear = pull.seen.is_unclear(dot.writer) && self.rules.obeys(Rule::IgnoreUnclear);
        (is_unclear || pull.seen.theirs().contains(dot)) && self.rules.obeys(Rule::IgnoreWhilePulling)
    }

    /// Applies a removal from another node. The removal is remembered even if the record never arrived here (R4).
    pub fn delete(&mut self, store: &mut impl RecordStore<K, V>, key: &K, dot: Dot, birth: u64) -> Option<Record<V>> {
        if self.rules.obeys(Rule::RememberUnheld) || store.get(key).is_some() {
            self.seen.insert(dot);
        }
        self.note_top(birth);
        self.remove_if(store, key, dot)
    }

    /// Like [`delete`](Self::delete), for a key with a single writer, whose serial numbers order all its records. Also removes an earlier
    /// record, because the writer may have replaced it without telling anyone.
    pub fn delete_until(&mut self, store: &mut impl RecordStore<K, V>, key: &K, dot: Dot) -> Option<Record<V>> {
        let removed = match store.get(key).map(|record| record.dot) {
            Some(held) if held.writer == dot.writer && held.n < dot.n => self.remove_if(store, key, held),
            _ => None,
        };
        self.delete(store, key, dot, 0).or(removed)
    }

    fn merge(&mut self, store: &mut impl RecordStore<K, V>, key: K, record: Record<V>) -> Merge<V> {
        if let Some(over) = record.over {
            self.seen.insert(over);
        }
        self.note_top(record.birth);

        let is_below_maximum =
            self.rules.lacks(Rule::SeenAsRanges) && record.dot.n <= self.seen.last(record.dot.writer);
        // A dot that was seen before is never stored again, or a delayed copy of a start would undo its termination.
        let is_new = self.seen.insert(record.dot);
        let is_known = (!is_new && self.rules.obeys(Rule::RemovedStaysRemoved)) || is_below_maximum;

        let Some(held) = store.get_mut(&key) else {
            if is_known {
                return Merge::Known;
            }
            self.insert(store, key, record);
            return Merge::Won(None);
        };

        let replaces_held = record.over == Some(held.dot);
        match (is_known, replaces_held) {
            (true, false) => Merge::Known,
            (true, true) => Merge::Won(self.remove(store, &key)),
            (false, false) if is_preferred(held, &record, self.rules) => Merge::Lost,
            (false, _) => {
                let added = record_hash(key.position(), record.dot);
                let displaced = std::mem::replace(held, record);
                self.trie.add(key.position(), added.wrapping_sub(record_hash(key.position(), displaced.dot)));
                Merge::Won(Some(displaced))
            }
        }
    }

    /// Overwrites the logical clock. Used only when [`Rule::VersionsIgnoreWallClock`] is disabled.
    pub(crate) fn count_from(&mut self, birth: u64) {
        self.top = birth;
    }

    /// Advances the logical clock, with a cap so that a bogus value can't make it overflow.
    pub(crate) fn note_top(&mut self, birth: u64) {
        self.top = self.top.max(birth.min(CLOCK_MAX));
    }

    fn insert<'a>(&mut self, store: &'a mut impl RecordStore<K, V>, key: K, record: Record<V>) -> &'a Record<V> {
        self.trie.add(key.position(), record_hash(key.position(), record.dot));
        if self.trie.is_crowded(store.len() + 1) {
            let records = store.dots().chain([(key.position(), record.dot)]);
            self.trie.grow(records.map(|(position, dot)| (position, record_hash(position, dot))));
        }
        store.put(key, record)
    }

    fn remove_if(&mut self, store: &mut impl RecordStore<K, V>, key: &K, dot: Dot) -> Option<Record<V>> {
        if store.get(key)?.dot == dot { self.remove(store, key) } else { None }
    }

    /// Removes the records with these keys, and returns them.
    fn remove_all(&mut self, store: &mut impl RecordStore<K, V>, keys: Vec<K>) -> Vec<(K, Record<V>)> {
        let mut removed = Vec::new();
        for key in keys {
            if let Some(record) = self.remove(store, &key) {
                removed.push((key, record));
            }
        }
        removed
    }

    /// Drops the records and seen dots of the writers that match the predicate. Returns the dropped records.
    pub fn forget_writers(
        &mut self,
        store: &mut impl RecordStore<K, V>,
        gone: impl Fn(InstanceId) -> bool,
    ) -> Vec<(K, Record<V>)> {
        let keys = store.written_by(&gone);
        let dropped = self.remove_all(store, keys);
        self.forget_seen(gone);
        dropped
    }

    /// Drops the seen dots of the writers that match the predicate. The caller has removed their records.
    pub(crate) fn forget_seen(&mut self, gone: impl Fn(InstanceId) -> bool) {
        // An open pull may know a writer that this replica does not know yet.
        if let Some(pull) = &mut self.pull {
            let known = [self.seen.writers(), pull.seen.theirs().writers()].concat();
            for writer in known.into_iter().filter(|&writer| gone(writer)) {
                pull.seen.forget(writer);
            }
        }
        for writer in self.seen.writers().into_iter().filter(|&writer| gone(writer)) {
            self.seen.forget(writer);
        }
    }

    /// Forgets the seen dots of these writers. Only a mutant does that, because nodes could not agree on which dots to forget (R6).
    pub fn prune(&mut self, writers: &[InstanceId]) {
        for &writer in writers {
            self.seen.forget(writer);
        }
    }

    /// Returns the sums of the 16 children of a trie node.
    pub fn sums_below(&self, store: &impl RecordStore<K, V>, level: u8, index: u32) -> Sums {
        let below = usize::from(level) + 1;
        let first = index as usize * trie::ARITY;
        if let Some(sums) = self.trie.level(below) {
            return Sums(std::array::from_fn(|branch| sums[first + branch]));
        }
        let mut sums = Sums::default();
        for (position, dot) in store.dots_within(trie::span(level, index)) {
            let sum = &mut sums.0[trie::index_at(below, position) - first];
            *sum = sum.wrapping_add(record_hash(position, dot));
        }
        sums
    }

    /// Lists a span, with the full records for the dots that `theirs` does not cover (R5, step 3). The listing and the returned span end
    /// early when `weigh` returns `false`.
    pub fn list(
        &self,
        store: &impl RecordStore<K, V>,
        positions: RangeInclusive<u64>,
        theirs: impl Fn(Dot) -> bool,
        mut weigh: impl FnMut(Option<&V>) -> bool,
    ) -> Span<K, V> {
        let mut span: Span<K, V> =
            Span { positions: (*positions.start(), *positions.end()), listed: vec![], bodies: vec![] };
        let mut enough = false;
        for (key, record) in store.within(span.positions) {
            if enough
                && let Some((last, ..)) = span.listed.last()
                && last.position() != key.position()
            {
                span.positions = (*positions.start(), last.position());
                break;
            }
            let lacks = !theirs(record.dot);
            if lacks {
                span.bodies.push((key.clone(), record.clone()));
            }
            span.listed.push((key, record.dot, record.value.note()));
            enough = !weigh(lacks.then_some(&record.value));
        }
        span
    }

    /// Begins a pull.
    pub fn begin_pull(&mut self, seen: Comparison) {
        self.pull = Some(OpenPull { seen, top: None });
    }

    /// Notes that the peer has taken its snapshot (R5, step 1). From now on, direct puts are ignored if the peer has seen their dots, or
    /// may have.
    pub fn open_pull(&mut self, top: u64) {
        if let Some(pull) = &mut self.pull {
            pull.top = Some(top);
        }
    }

    /// Applies a comparison step of the open pull, and answers like [`Comparison::take`].
    pub fn compare_seen(&mut self, step: SeenStep, room: usize) -> Option<SeenStep> {
        let pull = self.pull.as_mut()?;
        let answer = pull.seen.take(step, room);
        if self.rules.lacks(Rule::AdoptAtEnd) {
            self.seen.union(pull.seen.theirs());
        }
        answer
    }

    /// Returns the comparison of the open pull.
    pub fn comparison(&mut self) -> Option<&mut Comparison> {
        self.pull.as_mut().map(|pull| &mut pull.seen)
    }

    /// Returns the dots that the peer of the open pull had seen at its snapshot, once the comparison is complete.
    pub fn seen_by_peer(&self) -> Option<&Seen> {
        let comparison = &self.pull.as_ref()?.seen;
        comparison.is_complete().then(|| comparison.theirs())
    }

    /// Applies the peer's listing of a span (R5, step 4). Returns the dropped records, and the changed keys with the records that were
    /// displaced. Returns `None` if the peer left out a needed record, in which case the pull must be aborted.
    #[allow(clippy::type_complexity, reason = "two lists, each used once")]
    pub fn take_span(
        &mut self,
        store: &mut impl RecordStore<K, V>,
        span: Span<K, V>,
    ) -> Option<(Vec<(K, Record<V>)>, Vec<(K, Option<Record<V>>)>)> {
        let pull = self.pull.as_ref()?;
        // Full records are in the order of the listing, so one pass over both finds a missing one.
        let mut bodies = span.bodies.iter();
        let is_whole = span.listed.iter().all(|(key, dot, _)| {
            self.seen.contains(*dot) || bodies.any(|(other, record)| other == key && record.dot == *dot)
        });
        if !is_whole {
            return None;
        }

        let gone = self.missed_removals(store, &span, pull.seen.theirs());
        let dropped = self.remove_all(store, gone);

        let (first, last) = span.positions;
        let mut changed = Vec::new();
        for (key, record) in span.bodies {
            if !(first..=last).contains(&key.position()) || self.is_forged(record.dot) {
                continue;
            }
            if let Merge::Won(displaced) = self.merge(store, key.clone(), record) {
                changed.push((key, displaced));
            }
        }

        for (key, dot, note) in span.listed {
            if let Some(held) = store.get_mut(&key).filter(|held| held.dot == dot) {
                held.value.absorb(note);
            }
        }
        Some((dropped, changed))
    }

    /// Returns into how many parts a span has to be [split](Span::split), so that each removes about `step_len` records at most.
    pub fn parts_of(&self, store: &impl RecordStore<K, V>, span: &Span<K, V>, step_len: usize) -> usize {
        let (first, last) = span.positions;
        // Positions are hashes, so the width of the span says about how many records this node holds in it.
        let held = ((store.len() as u128 * u128::from(last.saturating_sub(first))) >> u64::BITS) as usize;
        let Some(pull) = self.pull.as_ref().filter(|_| held.saturating_sub(span.listed.len()) > step_len) else {
            return 1;
        };
        let removed = self.removed_dots(store, span, pull.seen.theirs(), step_len + 1);
        if removed.len() > step_len { held.div_ceil(step_len) } else { 1 }
    }

    /// Returns up to `max` records in a span that the peer has removed, as their positions and dots. There are no tombstones, so a dot
    /// that the peer has seen but does not list is the only sign of that.
    fn removed_dots(
        &self,
        store: &impl RecordStore<K, V>,
        span: &Span<K, V>,
        theirs: &Seen,
        max: usize,
    ) -> OrdSet<(u64, Dot)> {
        let listed: OrdSet<(u64, Dot)> = span.listed.iter().map(|(key, dot, _)| (key.position(), *dot)).collect();
        let is_removed = |&(position, dot): &(u64, Dot)| {
            theirs.contains(dot) && !listed.contains(&(position, dot)) && self.rules.obeys(Rule::ExchangeRemoves)
        };
        let (first, last) = span.positions;
        if last.saturating_sub(first) >= WIDE_SPAN {
            let within = store.dots().filter(|(position, _)| (first..=last).contains(position));
            within.filter(is_removed).take(max).collect()
        } else {
            store.dots_within(span.positions).filter(is_removed).take(max).collect()
        }
    }

    /// Returns the keys of all records in a span that the peer has removed. The span of a peer that has just joined covers all records and
    /// lists none, so keys are read only for what was removed.
    fn missed_removals(&self, store: &impl RecordStore<K, V>, span: &Span<K, V>, theirs: &Seen) -> Vec<K> {
        let removed = self.removed_dots(store, span, theirs, usize::MAX);
        let mut keys = Vec::new();
        for (position, dot) in removed {
            let held = store.within((position, position));
            keys.extend(held.filter(|(_, record)| record.dot == dot).map(|(key, _)| key));
        }
        keys
    }

    /// Notes that the peer has forgotten these writers since its snapshot, so their records must not be treated as removed.
    pub fn forget_in_pull(&mut self, gone: &[InstanceId]) {
        if let Some(pull) = &mut self.pull {
            for &writer in gone {
                pull.seen.forget(writer);
            }
        }
    }

    /// Completes the pull, and adopts the dots that the peer had seen (R5, step 5).
    pub fn finish_pull(&mut self) {
        if let Some(pull) = self.pull.take() {
            self.seen.union(pull.seen.theirs());
            if let Some(top) = pull.top {
                self.note_top(top);
            }
        }
    }

    /// Adopts the seen dots of a replica whose records have all been merged. This instance's own are left out, because only it knows what
    /// it has written (R7).
    pub(crate) fn adopt_seen(&mut self, mut seen: Seen) {
        seen.forget(self.me);
        self.seen.union(&seen);
    }

    /// Aborts the pull. Records that were applied stay, but the peer's seen dots are not adopted.
    pub fn abort_pull(&mut self) {
        self.pull = None;
    }
}
