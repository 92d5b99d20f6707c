//! Checks the laws of the replicated map on three replicas that write, remove, send updates in any order and pull.
//!
//! The fuzzer chooses which updates arrive, when and how often. It can't invent updates that no replica wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use haulout::proto::crdt::comparison::{Comparison, SeenStep};
use haulout::proto::crdt::{BucketMap, ChildKey, Desired, Merge, Record, Replica, Seen};
use haulout::proto::{Dot, InstanceId, Rules};
use haulout::{ChildId, ChildSpec};
use serde::{Deserialize, Serialize};

use crate::script::read;

const REPLICAS: usize = 3;
/// Small enough that a comparison takes several steps.
const ROOM_BYTES: usize = 40;

/// One event. Replica numbers are taken modulo three.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Change {
    /// A replica writes a record under a key, replacing any that it holds.
    Write { at: u8, key: u8 },
    /// A replica removes its record for a key.
    Remove { at: u8, key: u8 },
    /// A replica receives the update with this index, possibly not for the first time.
    Receive { at: u8, index: u8 },
    /// A replica receives two updates. The opposite order must give the same result.
    ReceiveTwo { at: u8, indices: [u8; 2] },
    /// A replica begins to pull from another one.
    Pull { at: u8, from: u8 },
    /// A replica receives this many more lines of its pull.
    More { at: u8, lines: u8 },
    /// A replica's pull is interrupted.
    Abort(u8),
    /// A replica is replaced by a new one. Updates that no other replica has received are lost.
    Lose(u8),
}

/// The message that announces a write or a removal.
#[derive(Clone, Debug)]
enum Update {
    Put(ChildKey, Record<Desired>),
    Del(ChildKey, Dot, u64),
}

/// An open pull.
#[derive(Clone)]
struct Pull {
    from: usize,
    /// The dots that the pulling replica had seen when it began.
    seen: Seen,
    /// The first position that has not been sent yet.
    next: u64,
}

#[derive(Clone)]
struct Site {
    replica: Replica<ChildKey, Desired>,
    store: BucketMap<ChildKey, Record<Desired>>,
    pull: Option<Pull>,
}

impl Site {
    fn new(instance: u64) -> Self {
        let replica = Replica::new(InstanceId::new(instance), Rules::default());
        Site { replica, store: BucketMap::default(), pull: None }
    }

    fn receive(&mut self, update: &Update) {
        match update {
            Update::Put(key, record) => {
                let is_held = self.store.get(key).is_some_and(|held| held.dot == record.dot);
                let merge = self.replica.put(&mut self.store, key.clone(), record.clone());
                assert!(
                    !is_held || matches!(merge, Merge::Known | Merge::Ignored),
                    "a record that is already held was merged as new: {merge:?}"
                );
            }
            Update::Del(key, dot, birth) => {
                self.replica.delete(&mut self.store, key, *dot, *birth);
                assert!(self.replica.seen().contains(*dot), "a removal is remembered");
                assert!(self.store.get(key).is_none_or(|held| held.dot != *dot), "what was removed is gone");
            }
        }
    }

    fn knows_removed(&self, dot: Dot) -> bool {
        self.replica.seen().contains(dot) && !self.store.iter().any(|(_, held)| held.dot == dot)
    }

    /// Returns the root, highest logical clock and records. Two replicas must have equal roots exactly if their contents are equal.
    fn summary(&self) -> (u64, u64, BTreeMap<ChildKey, Dot>) {
        let records = self.store.iter().map(|(key, record)| (key.clone(), record.dot)).collect();
        (self.replica.root(), self.replica.top(), records)
    }
}

struct World {
    all: Vec<Site>,
    updates: Vec<Update>,
    removed: BTreeSet<Dot>,
    /// The greatest write under each key.
    greatest: BTreeMap<ChildKey, (u64, Dot)>,
    /// Keys that had a removal or a loss, and may therefore be absent in the end.
    uncertain: BTreeSet<ChildKey>,
    instances: u64,
}

/// Applies arbitrary changes and then complete pulls. All replicas must end up equal, without removed records and with all others.
pub fn merge(bytes: &[u8]) {
    let mut world = World {
        all: (1..=REPLICAS as u64).map(Site::new).collect(),
        updates: Vec::new(),
        removed: BTreeSet::new(),
        greatest: BTreeMap::new(),
        uncertain: BTreeSet::new(),
        instances: REPLICAS as u64,
    };
    for change in read(bytes) {
        world.apply(change);
        world.check();
    }
    world.settle();
}

impl World {
    fn apply(&mut self, change: Change) {
        let place = |number: u8| usize::from(number) % REPLICAS;
        match change {
            Change::Write { at, key } => self.write(place(at), key),
            Change::Remove { at, key } => self.remove(place(at), key),
            Change::Receive { at, index } if !self.updates.is_empty() => {
                let update = self.updates[usize::from(index) % self.updates.len()].clone();
                self.all[place(at)].receive(&update);
                let once = self.all[place(at)].summary();
                self.all[place(at)].receive(&update);
                assert_eq!(self.all[place(at)].summary(), once, "receiving {update:?} again changes nothing");
            }
            Change::ReceiveTwo { at, indices } if !self.updates.is_empty() => {
                let updates = indices.map(|index| self.updates[usize::from(index) % self.updates.len()].clone());
                self.receive_two(place(at), &updates);
            }
            Change::Receive { .. } | Change::ReceiveTwo { .. } => {}
            Change::Pull { at, from } if place(at) != place(from) => self.begin_pull(place(at), place(from)),
            Change::Pull { .. } => {}
            Change::More { at, lines } => self.pull_on(place(at), usize::from(lines) + 1),
            Change::Abort(at) => self.abort(place(at)),
            Change::Lose(at) => self.lose(place(at)),
        }
    }

    fn write(&mut self, at: usize, number: u8) {
        let key = ChildKey::new(ChildId::new([number % 8]).expect("an id"));
        let spec = ChildSpec::raw("x", "kind", Vec::new()).expect("a spec");
        let value = Desired { spec: Arc::new(spec.spec().clone()), run: 0 };
        let Site { replica, store, .. } = &mut self.all[at];
        let record = replica.write(store, key.clone(), value).clone();
        let rank = (record.birth, record.dot);
        let greatest = self.greatest.entry(key.clone()).or_insert(rank);
        *greatest = rank.max(*greatest);
        self.removed.extend(record.over);
        self.updates.push(Update::Put(key, record));
    }

    fn remove(&mut self, at: usize, number: u8) {
        let key = ChildKey::new(ChildId::new([number % 8]).expect("an id"));
        let Site { replica, store, .. } = &mut self.all[at];
        let Some(record) = replica.remove(store, &key) else { return };
        self.removed.insert(record.dot);
        self.updates.push(Update::Del(key.clone(), record.dot, replica.top()));
        self.uncertain.insert(key);
    }

    /// Checks that two new writes, two removals, or a write and its removal commute. A write and the removal of another write to the
    /// same key need not commute: an exchange decides whether the write survives.
    fn receive_two(&mut self, at: usize, updates: &[Update; 2]) {
        let Site { replica, store, .. } = &self.all[at];
        let is_new = |record: &Record<Desired>| !replica.seen().contains(record.dot);
        let commutes = match updates {
            [Update::Put(_, one), Update::Put(_, other)] => is_new(one) && is_new(other),
            [Update::Del(..), Update::Del(..)] => true,
            [Update::Put(key, record), Update::Del(other, dot, _)]
            | [Update::Del(other, dot, _), Update::Put(key, record)] => {
                key != other || record.dot == *dot && store.get(key).is_none()
            }
        };
        let mut other = self.all[at].clone();
        for update in updates {
            self.all[at].receive(update);
        }
        for update in updates.iter().rev() {
            other.receive(update);
        }
        if commutes {
            assert_eq!(self.all[at].summary(), other.summary(), "{updates:?} in both orders");
        }
        assert_eq!(self.all[at].replica.seen().root(), other.replica.seen().root(), "{updates:?} in both orders");
    }

    fn begin_pull(&mut self, at: usize, from: usize) {
        self.abort(at);
        let (asks, sums) = Comparison::begin(self.all[at].replica.seen().clone());
        let source = &self.all[from].replica;
        let (mut answers, mut step) = Comparison::answer(source.seen().clone(), sums, ROOM_BYTES);
        let top = source.top();
        let one = &mut self.all[at];
        one.replica.begin_pull(asks);
        one.replica.open_pull(top);
        loop {
            let back = one.replica.compare_seen(step, ROOM_BYTES).expect("a valid step");
            step = answers.take(back, ROOM_BYTES).expect("a valid step");
            let knows = one.replica.comparison().is_some_and(|comparison| comparison.is_complete());
            if knows && answers.is_complete() && step == SeenStep::default() {
                break;
            }
        }
        one.pull = Some(Pull { from, seen: answers.theirs().clone(), next: 0 });
    }

    fn pull_on(&mut self, at: usize, mut lines: usize) {
        let Some(Pull { from, seen, next }) = self.all[at].pull.clone() else { return };
        let source = &self.all[from];
        let weigh = |_: Option<&Desired>| {
            lines -= 1;
            lines > 0
        };
        let span = source.replica.list(&source.store, next..=u64::MAX, |dot| seen.contains(dot), weigh);
        let last = span.positions.1;
        let one = &mut self.all[at];
        assert!(one.replica.take_span(&mut one.store, span).is_some(), "a valid span is accepted");
        match last.checked_add(1) {
            Some(next) => one.pull = Some(Pull { from, seen, next }),
            None => {
                one.replica.finish_pull();
                one.pull = None;
            }
        }
    }

    fn abort(&mut self, at: usize) {
        self.all[at].replica.abort_pull();
        self.all[at].pull = None;
    }

    fn lose(&mut self, at: usize) {
        self.instances += 1;
        self.all[at] = Site::new(self.instances);
        for other in 0..REPLICAS {
            if self.all[other].pull.as_ref().is_some_and(|pull| pull.from == at) {
                self.abort(other);
            }
        }
        self.uncertain.extend(self.greatest.keys().cloned());
        let all = &self.all;
        self.removed.retain(|dot| all.iter().any(|one| one.knows_removed(*dot)));
    }

    fn check(&self) {
        for one in &self.all {
            for (key, record) in one.store.iter() {
                assert!(one.replica.seen().contains(record.dot), "{key:?} is held and was not seen");
                assert!(record.birth <= one.replica.top(), "{key:?} has a logical clock above the highest");
            }
        }
    }

    /// Lets every replica pull from every other, repeatedly, and checks convergence.
    fn settle(&mut self) {
        for at in 0..REPLICAS {
            self.abort(at);
        }
        for (at, from) in [(0, 1), (1, 2), (2, 0), (0, 2), (1, 0), (2, 1), (0, 1), (1, 2), (2, 0), (0, 2)] {
            self.begin_pull(at, from);
            self.pull_on(at, usize::MAX);
            assert!(self.all[at].pull.is_none(), "an unlimited pull completes");
        }
        self.check();
        let summary = self.all[0].summary();
        for one in &self.all {
            assert_eq!(one.summary(), summary, "all replicas are equal");
            for (key, record) in one.store.iter() {
                assert!(!self.removed.contains(&record.dot), "{key:?} came back");
            }
            for (key, greatest) in self.greatest.iter().filter(|(key, _)| !self.uncertain.contains(key)) {
                let held = one.store.get(key).map(|record| (record.birth, record.dot));
                assert_eq!(held, Some(*greatest), "{key:?} is lost");
            }
        }
    }
}
