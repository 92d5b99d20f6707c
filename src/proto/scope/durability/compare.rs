//! Compares all children of this node with the store's, and repairs both sides.
//!
//! The journal covers only this node's own changes. The store can still differ: after a cold start, after a restore, or if a member has
//! died with changes that it had not written. So the node reads a snapshot, merges its rows into the table, and journals the records that
//! the store lacks (D5).
//!
//! A snapshot is expensive. The request names this node's checksum, and the store leaves the rows out if its own is the same. Each renewal
//! also returns the store's checksum, from which one member decides when a comparison is needed.
//!
//! - **D5** A node compares all children with a snapshot before it settles alone. Afterwards one member does that when the checksum in its
//!   renewals differs from its own: at once after a change of members or an outage, after half a second if both stay the same, and
//!   otherwise every minute. Without this rule, children are missing after a cold start, and a restored backup is never repaired.

use std::collections::VecDeque;
use std::time::Duration;

use super::Durability;
use super::merge::Merged;
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Seen};
use crate::proto::scope::store_client::{Channel, Journal, unexpected};
use crate::proto::store::{Answer, Operation, Row, Snapshot};
use crate::proto::{Rule, Time};

/// The timeout of a snapshot, which may have a million rows.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many rows are merged before other inputs get their turn.
const ROWS_PER_TURN: usize = 1_024;
/// The pause between two pages of the table. A timer that is due at once would fire within the same input.
const PAGE_INTERVAL: Duration = Duration::from_micros(1);
/// The delay before rows are merged that an open pull held back.
const PULL_RETRY: Duration = Duration::from_millis(10);
/// Checksums that differ and stay the same for this long are not explained by a write in flight.
const STABLE_FOR: Duration = Duration::from_millis(500);
/// In a scope that changes all the time the checksums rarely agree, so its children are compared at this interval.
const BUSY_INTERVAL: Duration = Duration::from_mins(1);

/// A snapshot that is being merged.
#[derive(Debug)]
struct Merging {
    /// The rows that have not been merged yet.
    rows: VecDeque<(ChildKey, Row)>,
    /// Every version that the store holds or has removed.
    seen: Seen,
    /// The versions of the rows that have been merged.
    stored: Seen,
    /// Whether a row has exceeded a limit of this node, and was not merged.
    has_refused: bool,
    /// Once the rows are merged: the position before which the search for records without a row continues.
    unsearched: Option<usize>,
    /// When the next rows are merged.
    due: Time,
}

/// Checksums that disagree.
#[derive(Debug)]
struct Disagreement {
    /// Since when they have disagreed, or when the last comparison for that was asked for.
    since: Time,
    /// The store's checksum and this node's.
    checksums: (u64, u64),
    /// Since when they have had these values; `None` once a comparison was made for them.
    stable_since: Option<Time>,
}

/// The comparisons of this node. They are numbered, and one runs at a time.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    pub(super) channel: Channel,
    /// The number of the last comparison that was asked for.
    wanted: u64,
    /// The number of the last request for a snapshot. A retry gets a new one.
    begun: u64,
    /// The number of the last comparison that has finished. It satisfies all who wait for an earlier one.
    finished: u64,
    /// The checksum that the request in flight names.
    named: Option<u64>,
    /// Whether the next request asks for the rows in any case.
    needs_rows: bool,
    merging: Option<Merging>,
    disagreement: Option<Disagreement>,
    /// Whether a change may have been lost: with a member, or during an outage of the store. Checksums that differ then cause a comparison
    /// at once.
    pub(super) is_suspicious: bool,
}

impl Comparisons {
    /// Asks for a comparison that begins after now, and returns its number. One that is under way may have missed the caller's changes.
    pub(super) fn request(&mut self) -> u64 {
        self.wanted = self.begun + 1;
        self.wanted
    }

    pub(super) fn has_finished(&self, comparison: u64) -> bool {
        self.finished >= comparison
    }

    pub(super) fn is_running(&self) -> bool {
        self.wanted > self.finished
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match &self.merging {
            Some(merging) => Some(merging.due),
            None => self.channel.deadline(self.is_running().then_some(Time::ZERO)),
        }
    }

    /// Notes the checksums after a renewal, and begins a comparison if they call for one.
    pub(super) fn note_checksums(&mut self, cx: &Context, stored: u64, own: u64) {
        let now = cx.now();
        if stored == own {
            self.disagreement = None;
            self.is_suspicious = false;
            return;
        }

        let checksums = (stored, own);
        let seen = self.disagreement.get_or_insert(Disagreement { since: now, checksums, stable_since: Some(now) });
        if seen.checksums != checksums {
            seen.checksums = checksums;
            seen.stable_since = Some(now);
        }

        // Checksums also differ while changes are in flight. If both stay the same, the difference is unlikely to resolve itself.
        let is_stable = seen.stable_since.is_some_and(|since| now.since(since) >= STABLE_FOR);
        let is_due = self.is_suspicious || is_stable || now.since(seen.since) >= BUSY_INTERVAL;
        if is_due && self.wanted <= self.finished && cx.obeys(Rule::StoreIsCompared) {
            seen.since = now;
            seen.stable_since = None;
            self.is_suspicious = false;
            self.request();
        }
    }
}

/// Makes the store hold what this node holds when the repair begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Repair {
    Due,
    /// Waits for this comparison.
    Comparing(u64),
    /// Waits until the journal has passed this barrier, so that what the comparison has found is stored.
    Writing(u64),
    #[default]
    Done,
}

impl Repair {
    /// Takes the steps that are possible now.
    pub(super) fn advance(&mut self, comparisons: &mut Comparisons, journal: &mut Journal) {
        loop {
            *self = match *self {
                Repair::Due => Repair::Comparing(comparisons.request()),
                Repair::Comparing(number) if comparisons.has_finished(number) => Repair::Writing(journal.barrier()),
                Repair::Writing(barrier) if journal.has_passed(barrier) => Repair::Done,
                Repair::Comparing(_) | Repair::Writing(_) | Repair::Done => return,
            };
        }
    }
}

impl Durability<'_> {
    /// Whether a comparison counts as making progress. A large snapshot takes long, so it does while the store answers renewals.
    pub(super) fn is_comparison_alive(&self, now: Time) -> bool {
        self.state.comparisons.channel.failing(now).is_none() && self.store.lease.is_fresh(now)
    }

    pub(super) fn send_snapshot(&mut self, cx: &mut Context) {
        let comparisons = &mut self.state.comparisons;
        if comparisons.is_running() && comparisons.merging.is_none() && comparisons.channel.is_ready(cx.now()) {
            comparisons.begun += 1;
            comparisons.named = if comparisons.needs_rows { None } else { Some(self.table.desired().checksum()) };
            let timeout = comparisons.channel.stretched(SNAPSHOT_TIMEOUT);
            let unless = comparisons.named;
            comparisons.channel.send(cx, self.table.scope(), timeout, Operation::Snapshot { unless });
        }
    }

    pub(super) fn handle_snapshot(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let comparisons = &mut self.state.comparisons;
        let result = result.and_then(|answer| match answer {
            Answer::Snapshot(snapshot) if snapshot.rows.is_some() || comparisons.named.is_some() => Ok(snapshot),
            _ => Err(unexpected()),
        });
        let Some((_, Snapshot { top, seen, rows })) = comparisons.channel.finish(cx, result) else { return };
        // Later writes of this node need a higher logical clock than every row, or they could lose to an older one.
        self.table.replicas().desired.note_top(top);

        match rows {
            Some(rows) => {
                cx.count().store_comparisons += 1;
                let merging = Merging {
                    rows: rows.into(),
                    seen,
                    stored: Seen::default(),
                    has_refused: false,
                    unsearched: None,
                    due: cx.now(),
                };
                comparisons.merging = Some(merging);
                self.continue_comparison(cx);
            }
            None if comparisons.named == Some(self.table.desired().checksum()) => {
                self.table.replicas().desired.adopt_seen(seen);
                self.finish_comparison();
            }
            // The store matches what this node held when it asked, but that has changed since. In a busy scope this could happen each time,
            // so the next request asks for the rows.
            None => comparisons.needs_rows = true,
        }
    }

    /// Merges the next rows of the snapshot.
    pub(super) fn continue_comparison(&mut self, cx: &mut Context) {
        let Some(mut merging) = self.state.comparisons.merging.take_if(|merging| merging.due <= cx.now()) else {
            return;
        };

        // A million rows at once would stall the protocol loop. The timer brings the next turn.
        for _ in 0..merging.rows.len().min(ROWS_PER_TURN) {
            let Some((key, row)) = merging.rows.pop_front() else { break };
            let stored = row.record.dot;
            // The store has seen this node's version and holds another, so it has removed that version.
            let ended = self.held(&key).filter(|held| *held != stored && merging.seen.contains(*held));
            merging.stored.insert(stored);
            match self.merge_row(cx, &key, Some(row.clone()), ended) {
                Merged::Done => {}
                Merged::Refused => merging.has_refused = true,
                Merged::Later => {
                    merging.rows.push_back((key, row));
                    merging.due = cx.now() + PULL_RETRY;
                }
            }
        }

        if !merging.rows.is_empty() {
            self.state.comparisons.merging = Some(merging);
            return;
        }

        // With the store's seen versions, this node ignores late copies of those that the store has removed. So none can arrive in a page
        // that has been searched. Those versions include the rows: if a refused row counted as seen, it would look as if this node had
        // removed it.
        if merging.unsearched.is_none() && !merging.has_refused {
            self.table.replicas().desired.adopt_seen(merging.seen.clone());
        }
        self.compare_unstored(cx, &mut merging);
        if merging.unsearched.is_some() {
            merging.due = cx.now() + PAGE_INTERVAL;
            self.state.comparisons.merging = Some(merging);
        } else {
            self.finish_comparison();
        }
    }

    /// Handles the records of the next page that the snapshot has no row for: the store has either removed them or never had them.
    fn compare_unstored(&mut self, cx: &mut Context, merging: &mut Merging) {
        let page = self.table.page(merging.unsearched, self.table.step_len(), |key, entry| {
            let held = entry.record()?.dot;
            (!merging.stored.contains(held)).then(|| (key.clone(), held))
        });
        merging.unsearched = page.next;
        for (key, held) in page.children {
            if merging.seen.contains(held) {
                self.drop_ended(cx, &key, Some(held));
            } else {
                self.store.journal.mark(&key, None);
            }
        }
    }

    fn finish_comparison(&mut self) {
        let comparisons = &mut self.state.comparisons;
        comparisons.finished = comparisons.begun;
        comparisons.needs_rows = false;
    }
}
