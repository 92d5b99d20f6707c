//! The children whose record on this node the store has not confirmed.
//!
//! A change takes effect in the cluster at once, but survives a full stop only when the store has it. Meanwhile the child may change again,
//! and a write may fail or be overtaken. So an entry names a child and not a change. Each write sends what the node holds at that moment,
//! and the entry stays until the store answers that it holds the same (D3, D4).
//!
//! Entries are numbered and written oldest first. Code that waits for its changes takes a *barrier*, which is the current number, and waits
//! until no entry up to that number is left.
//!
//! Nothing waits for the record that a call writes to start its child, or for its removal when the child is idle. Such entries *gather*:
//! they wait for a moment, and share a write.
//!
//! - **D4** Changes that no command made take effect at once and go through the journal of commands (D3). The records that calls create,
//!   and their removals, wait up to 10 ms so that they share a write, unless the child is exclusive or a command waits for the journal. A
//!   completion is reported after its commit. A temporary child starts only after the store has recorded its node. That node starts it even
//!   if the owner has changed meanwhile, and reports the members that were silent when it asked. Without this rule, a finished job runs
//!   again. See `waits_for_store` in `src/proto/scope/runner/store_requests.rs`.

use std::time::Duration;

use smallvec::SmallVec;

use super::{Channel, REQUEST_TIMEOUT};
use crate::base::ordered::OrdMap;
use crate::base::sort::sort_by;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::{Change, Operation};
use crate::proto::{Dot, Time};

/// The most children in one write.
pub(crate) const CHANGES_MAX: usize = 2_048;
/// A write ends at this many bytes of arguments.
pub(crate) const BYTES_TARGET: usize = 2 << 20;

/// The shortest interval between writes that nothing waits for.
///
/// The checksums of the node and the store differ while entries gather, and a minute without any agreement causes a comparison of all
/// children. With a longer interval, a few dozen first calls a second would be enough for that.
const GATHER_FOR: Duration = Duration::from_millis(10);

/// What the store has to learn about one child.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    /// Its place in the queue.
    serial: u64,
    /// Versions that the store may hold or be about to receive. Those that the node does not hold are removed there.
    versions: SmallVec<Dot, 2>,
}

/// An entry that is being written.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) key: ChildKey,
    /// The version that was sent, or `None` if the node had no record of the child.
    pub(crate) held: Option<Dot>,
    /// Whether the write asks the store to record this node as the runner of a temporary child.
    pub(crate) runs_here: bool,
    entry: Entry,
}

/// The queue of children to write, and the write in flight.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) channel: Channel,
    queued: OrdMap<ChildKey, Entry>,
    /// The queued children by their serial numbers.
    order: OrdMap<u64, ChildKey>,
    /// The entries of the write in flight, sorted by child for [`contains`](Self::contains).
    sent: Vec<Sent>,
    /// The lowest serial number in `sent`.
    first_sent: Option<u64>,
    /// The last serial number that was given out.
    serial: u64,
    /// The entries up to this serial number do not gather.
    urgent: u64,
    /// The temporary children that are about to start here, each with the version for which the store has recorded this node as its runner,
    /// if any. Without that record, such a child could run a second time after a full stop (D4).
    runners: OrdMap<ChildKey, Option<Dot>>,
}

impl Journal {
    /// Queues a child, with versions that this node has written, replaced or removed.
    pub(crate) fn mark(&mut self, key: &ChildKey, versions: impl IntoIterator<Item = Dot>) {
        self.mark_to_gather(key, versions);
        self.hurry();
    }

    /// Like [`mark`](Self::mark), for a change that may wait for others.
    pub(crate) fn mark_to_gather(&mut self, key: &ChildKey, versions: impl IntoIterator<Item = Dot>) {
        self.serial += 1;
        self.insert(key, self.serial, versions);
    }

    /// Ends the gathering of all that is queued now, because something waits for it.
    pub(crate) fn hurry(&mut self) {
        self.urgent = self.serial;
    }

    /// Queues a child again at its old place, because its write has failed or was refused.
    pub(crate) fn retry(&mut self, sent: Sent) {
        self.insert(&sent.key, sent.entry.serial, sent.entry.versions);
    }

    fn insert(&mut self, key: &ChildKey, serial: u64, versions: impl IntoIterator<Item = Dot>) {
        let entry = self.queued.entry(key.clone()).or_insert_with(|| Entry { serial: u64::MAX, ..Entry::default() });
        // An entry keeps its earliest place, or a barrier could pass before the change that it waits for is stored.
        if serial < entry.serial {
            self.order.remove(&entry.serial);
            entry.serial = serial;
            self.order.insert(serial, key.clone());
        }
        entry.versions.extend(versions);
    }

    pub(crate) fn contains(&self, key: &ChildKey) -> bool {
        self.queued.contains_key(key) || self.sent.binary_search_by(|sent| sent.key.cmp(key)).is_ok()
    }

    pub(crate) fn len(&self) -> usize {
        self.queued.len() + self.sent.len()
    }

    /// Returns a mark for everything that is queued or in flight now. Those entries no longer gather.
    pub(crate) fn barrier(&mut self) -> u64 {
        self.hurry();
        self.serial
    }

    /// Whether the store has confirmed everything up to a [`barrier`](Self::barrier).
    pub(crate) fn has_passed(&self, barrier: u64) -> bool {
        let first_queued = self.order.keys().next();
        first_queued.is_none_or(|first| *first > barrier) && self.first_sent.is_none_or(|first| first > barrier)
    }

    /// Whether the store has recorded that this node runs this version of a temporary child. If not, asks it to.
    pub(crate) fn record_runner(&mut self, key: &ChildKey, version: Dot) -> bool {
        let recorded = self.runners.entry(key.clone()).or_default();
        let is_recorded = *recorded == Some(version);
        if !is_recorded {
            self.mark(key, None);
        }
        is_recorded
    }

    /// Notes that the store has recorded the runner. Returns whether the child still waits for that.
    pub(crate) fn note_runner(&mut self, key: &ChildKey, version: Option<Dot>) -> bool {
        let Some(recorded) = self.runners.get_mut(key) else { return false };
        *recorded = version;
        true
    }

    /// Whether the store may have recorded this node as the runner of a child that has not started.
    pub(crate) fn may_be_runner(&self, key: &ChildKey) -> bool {
        self.runners.contains_key(key)
    }

    pub(crate) fn forget_runner(&mut self, key: &ChildKey) {
        self.runners.remove(key);
    }

    /// Writes the oldest entries, unless a write is in flight.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table) {
        let is_due = self.due().is_some_and(|due| due <= cx.now());
        if !is_due || !self.channel.is_ready(cx.now()) {
            return;
        }

        self.first_sent = self.order.keys().next().copied();
        let mut changes = Vec::new();
        let mut bytes = 0;
        let scale = self.channel.scale();
        while changes.len() < scale.of(CHANGES_MAX)
            && bytes < scale.of(BYTES_TARGET)
            && let Some((_, key)) = self.order.pop_first()
        {
            let mut entry = self.queued.remove(&key).unwrap_or_default();
            let record = table.record(&key).cloned();
            let held = record.as_ref().map(|record| record.dot);

            // The version that is sent is remembered too: a request that has timed out may arrive after it has lost to another.
            if let Some(record) = &record {
                if let Some(replaced) = record.over {
                    entry.versions.push(replaced);
                }
                entry.versions.push(record.dot);
            }
            entry.versions.sort_unstable();
            entry.versions.dedup();

            // A version that this node has seen and no longer holds has ended, so the store has to remove it too.
            let mut removed: SmallVec<Dot, 1> = SmallVec::new();
            for &version in &entry.versions {
                if Some(version) != held && table.has_seen(version) {
                    removed.push(version);
                }
            }
            // The store records a runner for the version that is sent, so that must be the version which waits to run.
            let runs_here = self.runners.contains_key(&key) && table.run(&key).map(|run| run.version()) == held;
            bytes += record.as_ref().map_or(0, |record| record.value.spec.payload_bytes());
            changes.push(Change { key: key.clone(), removed, record, runs_here });
            self.sent.push(Sent { key, held, runs_here, entry });
        }

        sort_by(&mut self.sent, |one, other| one.key.cmp(&other.key));
        // The server shows no progress while it writes, so it gets a second more for each megabyte.
        let timeout = self.channel.stretched(REQUEST_TIMEOUT + Duration::from_micros(bytes as u64));
        let write = Operation::Write { instance: table.me(), top: table.desired().top(), changes };
        self.channel.send(cx, table.scope(), timeout, write);
    }

    /// Takes the entries of the write that has ended. Those that the caller does not [`retry`](Self::retry) are confirmed.
    pub(crate) fn take_sent(&mut self) -> Vec<Sent> {
        self.first_sent = None;
        std::mem::take(&mut self.sent)
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.channel.deadline(self.due())
    }

    /// Returns when the next write may be sent, or `None` if nothing is queued.
    fn due(&self) -> Option<Time> {
        let (first, _) = self.order.first_key_value()?;
        let gathers = *first > self.urgent && self.order.len() < CHANGES_MAX;
        Some(if gathers { self.channel.succeeded() + GATHER_FOR } else { Time::ZERO })
    }
}
