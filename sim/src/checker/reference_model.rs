//! A naive model of the rules of desired state. It uses explicit sets of dots instead of ranges and one list of records instead of a
//! trie, and shares no code with the real replica. Tests apply the same random operations to both, including aborted pulls, and compare
//! them after each.

use std::collections::{BTreeMap, BTreeSet};

use haulout::proto::{Dot, InstanceId};

/// A live write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// Its serial number.
    pub dot: Dot,
    /// Its logical clock.
    pub birth: u64,
    /// The write that it replaced.
    pub over: Option<Dot>,
}

/// The state of one instance, according to the rules.
#[derive(Clone, Debug)]
pub struct Reference {
    me: InstanceId,
    next: u64,
    /// The highest logical clock seen so far.
    pub top: u64,
    /// Every dot that was ever held or is known to be removed.
    pub seen: BTreeSet<Dot>,
    /// The records, by key.
    pub store: BTreeMap<u64, Held>,
    pull: Option<(BTreeSet<Dot>, u64)>,
}

impl Reference {
    /// Creates an instance with empty state.
    pub fn new(me: InstanceId) -> Self {
        Reference { me, next: 1, top: 0, seen: BTreeSet::new(), store: BTreeMap::new(), pull: None }
    }

    /// Writes locally, replacing the held record (R1).
    pub fn write(&mut self, key: u64) -> Held {
        let dot = Dot { writer: self.me, n: self.next };
        self.next += 1;
        self.top += 1;
        self.seen.insert(dot);
        let held = Held { dot, birth: self.top, over: self.store.get(&key).map(|old| old.dot) };
        self.store.insert(key, held.clone());
        held
    }

    /// Removes the held record. Its dot remains seen (R2).
    pub fn remove(&mut self, key: u64) -> Option<Held> {
        self.store.remove(&key)
    }

    /// Merges a record that arrived in a datagram (R3).
    pub fn put(&mut self, key: u64, record: &Held) {
        let is_in_pull = self.pull.as_ref().is_some_and(|(snapshot, _)| snapshot.contains(&record.dot));
        if !is_in_pull {
            self.merge(key, record);
        }
    }

    fn merge(&mut self, key: u64, record: &Held) {
        if let Some(over) = record.over {
            self.seen.insert(over);
            if self.store.get(&key).is_some_and(|held| held.dot == over) {
                self.store.remove(&key);
            }
        }
        self.top = self.top.max(record.birth);
        if !self.seen.insert(record.dot) {
            return;
        }
        let is_greater = self.store.get(&key).is_none_or(|held| (record.birth, record.dot) > (held.birth, held.dot));
        if is_greater {
            self.store.insert(key, record.clone());
        }
    }

    /// Applies a removal from another instance (R4).
    pub fn delete(&mut self, key: u64, dot: Dot, birth: u64) {
        self.seen.insert(dot);
        self.top = self.top.max(birth);
        if self.store.get(&key).is_some_and(|held| held.dot == dot) {
            self.store.remove(&key);
        }
    }

    /// Begins a pull by receiving the peer's snapshot (R5, step 1).
    pub fn open_pull(&mut self, seen: BTreeSet<Dot>, top: u64) {
        self.pull = Some((seen, top));
    }

    /// Applies the peer's listing of these keys, which includes the bodies of records not yet seen here (R5, steps 3 and 4).
    pub fn take(&mut self, keys: impl Fn(u64) -> bool, listed: &BTreeMap<u64, Held>) {
        let Some((snapshot, _)) = &self.pull else { return };
        let is_gone = |key: u64, held: &Held| {
            keys(key) && snapshot.contains(&held.dot) && listed.get(&key).is_none_or(|other| other.dot != held.dot)
        };
        self.store.retain(|key, held| !is_gone(*key, held));
        for (key, record) in listed {
            if self.seen.contains(&record.dot) {
                continue;
            }
            self.merge(*key, record);
        }
    }

    /// Ends a pull: marks everything that the peer had seen as seen here. This must not happen earlier (R5, step 5).
    pub fn finish_pull(&mut self) {
        if let Some((seen, top)) = self.pull.take() {
            self.seen.extend(seen);
            self.top = self.top.max(top);
        }
    }

    /// Aborts the pull. Changes already applied remain.
    pub fn abort_pull(&mut self) {
        self.pull = None;
    }
}

#[cfg(test)]
mod tests;
