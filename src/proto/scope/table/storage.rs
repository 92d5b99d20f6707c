//! Stores the records of both replicas, grouped by child.

use std::collections::BTreeMap;

use super::children::Child;
use super::claims::Claims;
use super::local::{Local, Run};
use super::specs::Specs;
use crate::proto::crdt::{BucketMap, ChildKey, Claim, Desired, Key, Owned, OwnedKey, Record, RecordStore};
use crate::proto::{Dot, InstanceId};

/// Everything that is known about one child. An empty entry is removed.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(super) record: Option<Record<Desired>>,
    pub(super) child: Option<Child>,
    pub(super) claims: Claims,
}

impl Entry {
    /// Returns the child's record, which may be a placeholder.
    pub(crate) fn record(&self) -> Option<&Record<Desired>> {
        self.record.as_ref()
    }

    /// Returns the record if the child is meant to run.
    pub(crate) fn live(&self) -> Option<&Record<Desired>> {
        self.record.as_ref().filter(|record| !record.is_ended())
    }

    /// Returns the owner and local state of a child that has a record or runs here.
    pub(crate) fn child(&self) -> Option<&Child> {
        self.child.as_ref()
    }

    /// Returns the run on this node, including one that waits for a restart.
    pub(crate) fn run(&self) -> Option<&Run> {
        match self.child()?.local() {
            Local::Active(run) => Some(run),
            Local::Idle(_) | Local::Waiting(_) => None,
        }
    }

    /// Whether this node starts, runs or stops the child, or waits to restart it.
    pub(crate) fn runs_here(&self) -> bool {
        self.run().is_some()
    }

    /// Returns the claims on the child, ordered by member.
    pub(crate) fn claims(&self) -> impl Iterator<Item = (InstanceId, &Claim)> {
        self.claim_records().filter_map(|(instance, record)| Some((instance, record.value.claim()?)))
    }

    fn claim_records(&self) -> impl Iterator<Item = (InstanceId, &Record<Owned>)> {
        self.claims.as_slice().iter().map(|record| (record.dot.writer, record))
    }

    fn is_empty(&self) -> bool {
        self.record.is_none() && self.child.is_none() && self.claims.is_empty()
    }
}

/// One entry for each child, with its record and its claims, and the member records beside them.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(super) entries: BucketMap<ChildKey, Entry>,
    members: BTreeMap<OwnedKey, Record<Owned>>,
    /// The number of child records.
    pub(super) records: usize,
    /// The number of claims.
    claims: usize,
    pub(super) specs: Specs,
}

impl Storage {
    pub(super) fn drop_if_empty(&mut self, key: &ChildKey) {
        if self.entries.get(key).is_some_and(Entry::is_empty) {
            self.entries.remove(key);
        }
    }

    fn members_within(&self, span: (u64, u64)) -> impl Iterator<Item = (&OwnedKey, &Record<Owned>)> {
        let (first, last) = span;
        self.members.range(OwnedKey::first_at(first)..).take_while(move |(key, _)| key.position() <= last)
    }
}

impl RecordStore<ChildKey, Desired> for Storage {
    fn len(&self) -> usize {
        self.records
    }

    fn get(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.entries.get(key)?.record.as_ref()
    }

    fn get_mut(&mut self, key: &ChildKey) -> Option<&mut Record<Desired>> {
        self.entries.get_mut(key)?.record.as_mut()
    }

    fn put(&mut self, key: ChildKey, mut record: Record<Desired>) -> &Record<Desired> {
        self.specs.share(&mut record.value.spec);
        let entry = self.entries.get_or_insert_with(&key, Entry::default);
        if entry.record.is_none() {
            self.records += 1;
        }
        entry.record.insert(record)
    }

    fn remove(&mut self, key: &ChildKey) -> Option<Record<Desired>> {
        let removed = self.entries.get_mut(key)?.record.take()?;
        self.records -= 1;
        self.drop_if_empty(key);
        Some(removed)
    }

    fn within(&self, span: (u64, u64)) -> impl Iterator<Item = (ChildKey, &Record<Desired>)> {
        self.entries.within(span).filter_map(|(key, entry)| Some((key.clone(), entry.record.as_ref()?)))
    }

    fn dots_within(&self, span: (u64, u64)) -> impl Iterator<Item = (u64, Dot)> {
        self.entries.within(span).filter_map(|(key, entry)| Some((key.position(), entry.record.as_ref()?.dot)))
    }

    fn dots(&self) -> impl Iterator<Item = (u64, Dot)> {
        self.entries.entries().filter_map(|(key, entry)| Some((key.position(), entry.record.as_ref()?.dot)))
    }
}

impl RecordStore<OwnedKey, Owned> for Storage {
    fn len(&self) -> usize {
        self.members.len() + self.claims
    }

    fn get(&self, key: &OwnedKey) -> Option<&Record<Owned>> {
        let Some(child) = key.child() else { return self.members.get(key) };
        self.entries.get(child)?.claims.of(key.instance())
    }

    fn get_mut(&mut self, key: &OwnedKey) -> Option<&mut Record<Owned>> {
        let Some(child) = key.child() else { return self.members.get_mut(key) };
        self.entries.get_mut(child)?.claims.of_mut(key.instance())
    }

    fn put(&mut self, key: OwnedKey, record: Record<Owned>) -> &Record<Owned> {
        let Some(child) = key.child() else {
            self.members.insert(key.clone(), record);
            return &self.members[&key];
        };
        debug_assert_eq!(record.dot.writer, key.instance(), "only its member writes a claim");
        let entry = self.entries.get_or_insert_with(child, Entry::default);
        let (stored, is_new) = entry.claims.put(record);
        if is_new {
            self.claims += 1;
        }
        stored
    }

    fn remove(&mut self, key: &OwnedKey) -> Option<Record<Owned>> {
        let Some(child) = key.child() else { return self.members.remove(key) };
        let removed = self.entries.get_mut(child)?.claims.remove(key.instance())?;
        self.claims -= 1;
        self.drop_if_empty(child);
        Some(removed)
    }

    /// Member records sort among the claims by their hash, so this merges two ordered walks.
    fn within(&self, span: (u64, u64)) -> impl Iterator<Item = (OwnedKey, &Record<Owned>)> {
        let claims = self.entries.within(span).flat_map(|(child, entry)| {
            entry.claim_records().map(move |(instance, record)| (OwnedKey::claim(child, instance), record))
        });
        let mut claims = claims.peekable();
        let mut members = self.members_within(span).map(|(key, record)| (key.clone(), record)).peekable();
        std::iter::from_fn(move || match (claims.peek(), members.peek()) {
            (Some((claim, _)), Some((member, _))) if claim < member => claims.next(),
            (_, Some(_)) => members.next(),
            (_, None) => claims.next(),
        })
    }

    fn dots_within(&self, span: (u64, u64)) -> impl Iterator<Item = (u64, Dot)> {
        let members = self.members_within(span).map(|(key, record)| (key.position(), record.dot));
        members.chain(self.entries.within(span).flat_map(|(key, entry)| claimed(key, entry)))
    }

    fn dots(&self) -> impl Iterator<Item = (u64, Dot)> {
        let members = self.members.iter().map(|(key, record)| (key.position(), record.dot));
        members.chain(self.entries.entries().flat_map(|(key, entry)| claimed(key, entry)))
    }

    fn written_by(&self, is_one: impl Fn(InstanceId) -> bool) -> Vec<OwnedKey> {
        let members = self.members.iter().filter(|(_, record)| is_one(record.dot.writer)).map(|(key, _)| key.clone());
        let claims =
            self.entries.entries().flat_map(|(child, entry)| entry.claim_records().map(move |claim| (child, claim)));
        let claims = claims.filter(|(_, (writer, _))| is_one(*writer));
        let mut keys: Vec<OwnedKey> =
            claims.map(|(child, (writer, _))| OwnedKey::claim(child, writer)).chain(members).collect();
        keys.sort_unstable();
        keys
    }
}

/// Returns the position and the dot of each claim on a child.
fn claimed<'a>(key: &'a ChildKey, entry: &'a Entry) -> impl Iterator<Item = (u64, Dot)> + use<'a> {
    entry.claim_records().map(|(_, record)| (key.position(), record.dot))
}
