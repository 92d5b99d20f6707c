//! Finds out whether a kind works on other members, by watching a few of their runs.
//!
//! A claim does not say for how long its run has lasted, because clocks differ between nodes. So this node notes some runs when its own
//! begin to fail. If one of them still has the same epoch later, it has stayed up in between.

use std::time::Duration;

use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::scope::table::Table;
use crate::proto::{Epoch, InstanceId, Time};
use crate::spec::Kind;

/// How many runs are watched in all.
const WITNESSES_MAX: usize = 32;
/// How many of them may be on one member, which may have the same fault as this node.
const PER_MEMBER_MAX: usize = 2;
/// The shortest time between two searches. Each may walk the whole table.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// A run on another member, and when it was first seen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Witness {
    member: InstanceId,
    epoch: Epoch,
    pub(super) since: Time,
}

fn is_working(claim: &Claim) -> bool {
    claim.state == ClaimState::Running && !claim.is_stalled()
}

impl Witness {
    /// Returns the run of a child on another member, if it is up.
    pub(super) fn find(now: Time, table: &Table, key: &ChildKey) -> Option<Witness> {
        let (member, claim) = table.foreign_claims(key).find(|(_, claim)| is_working(claim))?;
        Some(Witness { member, epoch: claim.epoch, since: now })
    }

    /// Whether that same run is still up.
    pub(super) fn is_up(&self, table: &Table, key: &ChildKey) -> bool {
        let claim = table.claim(key, self.member).and_then(|record| record.value.claim());
        claim.is_some_and(|claim| is_working(claim) && claim.epoch == self.epoch)
    }
}

/// The watched runs of one kind.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    runs: Vec<(ChildKey, Witness)>,
    searched: Option<Time>,
    /// Whether the last search has found no run at all.
    found_none: bool,
    /// When runs were first found again after that.
    back_since: Time,
    /// Whether the last search has found a child on another member, whether or not that child was up.
    has_child_elsewhere: bool,
}

impl Witnesses {
    /// Drops the runs that have ended, and looks for others unless one has been watched for `enough` already.
    pub(super) fn update(&mut self, now: Time, table: &Table, members: usize, kind: &Kind, enough: Duration) {
        self.runs.retain(|(key, witness)| witness.is_up(table, key));
        let is_due = self.searched.is_none_or(|searched| now.since(searched) >= SEARCH_INTERVAL);
        if !is_due || self.has_stayed_up(now, Time::ZERO, enough) {
            return;
        }

        self.searched = Some(now);
        self.has_child_elsewhere = !self.runs.is_empty();
        let wanted = WITNESSES_MAX.min(PER_MEMBER_MAX * members.saturating_sub(1));
        for (key, entry) in table.iter() {
            if self.runs.len() >= wanted {
                break;
            }
            if entry.record().is_none_or(|record| record.value.spec.kind != *kind) {
                continue;
            }
            self.has_child_elsewhere |= table.is_claimed_elsewhere(key);
            let Some(witness) = Witness::find(now, table, key) else { continue };
            let on_member = self.runs.iter().filter(|(_, other)| other.member == witness.member).count();
            if on_member < PER_MEMBER_MAX && !self.runs.iter().any(|(other, _)| other == key) {
                self.runs.push((key.clone(), witness));
            }
        }

        let had_none = std::mem::replace(&mut self.found_none, self.runs.is_empty());
        if had_none && !self.found_none {
            self.back_since = now;
        }
    }

    /// Whether no other member has a child of the kind, so that watching can never show whether the kind works there.
    pub(super) fn are_lacking(&self) -> bool {
        !self.has_child_elsewhere
    }

    /// Whether a run has stayed up for `length` since this time.
    pub(super) fn has_stayed_up(&self, now: Time, since: Time, length: Duration) -> bool {
        self.runs.iter().any(|(_, witness)| now.since(witness.since.max(since)) >= length)
    }

    /// Whether others were running the kind when a start began here. If they have begun later, that start may have failed in an outage
    /// of all nodes that has just ended.
    pub(super) fn were_up_at(&self, began: Time) -> bool {
        !self.runs.is_empty() && self.back_since <= began
    }
}
