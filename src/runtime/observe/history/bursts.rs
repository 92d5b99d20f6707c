//! Turns many similar entries in a short time into a few entries and one summary.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::{HistoryEntry, HistoryEvent};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::Time;
use crate::spec::{ChildId, Kind};

/// How many entries of a burst name their child.
const NAMED_MAX: u32 = 5;
/// A burst ends after a pause this long, or when it has lasted `LENGTH_MAX`.
const PAUSE: Duration = Duration::from_secs(1);
const LENGTH_MAX: Duration = Duration::from_secs(10);
/// Beyond this many bursts at once, entries are told apart only by their event.
const BURSTS_MAX: usize = 64;

/// What the entries of a burst share. With the kind, a single job is named although a thousand accounts move with it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    event: HistoryEvent,
    is_routine: bool,
    kind: Option<Kind>,
    member: Option<Arc<str>>,
    detail: Option<Arc<str>>,
}

struct Burst {
    began: Time,
    last: Time,
    named: u32,
    summary: Option<HistoryEntry>,
    /// The children in the summary, for events that one child may repeat quickly.
    children: OrdSet<ChildId>,
}

impl Burst {
    fn end(&self) -> Time {
        let latest = self.began + LENGTH_MAX;
        if self.summary.is_some() { latest.min(self.last + PAUSE) } else { latest }
    }

    /// The summary keeps only the fields in which all its entries agree.
    fn add_to_summary(&mut self, entry: &HistoryEntry) {
        let may_repeat = matches!(entry.event, HistoryEvent::Failed | HistoryEvent::Declined | HistoryEvent::Restarted);
        if may_repeat && let Some(child) = &entry.child {
            self.children.insert(child.clone());
        }
        let Some(summary) = &mut self.summary else {
            self.summary = Some(entry.clone());
            return;
        };

        summary.absorb(entry);
        if self.children.len() > 1 {
            summary.count = self.children.len() as u64;
        }

        if summary.child != entry.child {
            summary.child = None;
        }
        if summary.kind != entry.kind {
            summary.kind = None;
        }
        if summary.member != entry.member {
            summary.member = None;
        }
        if summary.detail != entry.detail {
            summary.detail = None;
        }
    }
}

#[derive(Default)]
pub(super) struct Bursts(OrdMap<Key, Burst>);

impl Bursts {
    /// Returns whether an entry is shown by itself. If not, it is added to a summary.
    pub(super) fn admit(&mut self, now: Time, entry: &HistoryEntry, is_routine: bool) -> bool {
        // Errors often contain the child's id or a number.
        let has_error = matches!(entry.event, HistoryEvent::Failed | HistoryEvent::Declined | HistoryEvent::Completed);
        let detail = if has_error || entry.event == HistoryEvent::RanTwice { None } else { entry.detail.clone() };
        let mut key =
            Key { event: entry.event, is_routine, kind: entry.kind.clone(), member: entry.member.clone(), detail };
        if self.0.len() >= BURSTS_MAX && !self.0.contains_key(&key) {
            key = Key { event: entry.event, is_routine, kind: None, member: None, detail: None };
        }

        let burst = self.0.entry(key).or_insert(Burst {
            began: now,
            last: now,
            named: 0,
            summary: None,
            children: OrdSet::new(),
        });
        burst.last = now;
        burst.named = burst.named.saturating_add(1);
        if burst.named <= NAMED_MAX {
            return true;
        }
        burst.add_to_summary(entry);
        false
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns when the next summary is due.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.0.values().filter(|burst| burst.summary.is_some()).map(Burst::end).min()
    }

    /// Forgets the bursts that have ended by this time, or all. Returns their summaries, and whether each is routine.
    pub(super) fn take_ended(&mut self, by: Option<Time>) -> Vec<(HistoryEntry, bool)> {
        let mut summaries = Vec::new();
        self.0.retain(|key, burst| {
            let has_ended = by.is_none_or(|now| burst.end() <= now);
            if has_ended && let Some(summary) = burst.summary.take() {
                summaries.push((summary, key.is_routine));
            }
            !has_ended
        });
        summaries
    }
}
