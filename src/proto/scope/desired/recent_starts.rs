//! The children that an apply on this node has started so recently that other members may not know them yet.
//!
//! No command waits until a start has reached every member. But a member that applies a higher revision of the set must know all of them,
//! or it would not terminate those that its revision lacks. So this node first sends that member what it has not seen. For a large set,
//! a pull from the member shows exactly which versions those are, even if the member was silent or joining while the children started.

use std::time::Duration;

use crate::proto::base::instance_set::InstanceSet;
use crate::proto::crdt::{ChildKey, Desired, Record, Seen};
use crate::proto::scope::table::Table;
use crate::proto::{InstanceId, Time};
use crate::spec::Revision;

/// How long a start that no command has waited for may take to reach all members.
pub(crate) const SPREAD_WITHIN: Duration = Duration::from_secs(5);

/// Whether this node acknowledges a member's revision record. A member that gets no acknowledgement sends the record again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Acknowledgement {
    Due,
    Withheld,
    /// It is withheld, and the caller has to pull from the member to find out which children it lacks.
    WithheldForPull,
}

/// The starts of one finished apply.
#[derive(Debug)]
pub(crate) struct RecentStarts {
    /// The key of the set's revision record.
    mark: ChildKey,
    revision: Revision,
    keys: Vec<ChildKey>,
    /// When all members can be assumed to know the children.
    spread_at: Time,
    /// The members that are known to have all the children.
    informed: InstanceSet,
    /// The members from which a pull is awaited.
    pulled: InstanceSet,
    resend: Option<Resend>,
}

/// The progress of sending the children that one member lacks.
#[derive(Debug)]
struct Resend {
    member: InstanceId,
    /// The versions that the member is known to have seen.
    seen: Seen,
    /// The index of the next child to check.
    next: usize,
    unanswered: usize,
}

impl RecentStarts {
    pub(crate) fn new(now: Time, mark: ChildKey, revision: Revision, keys: Vec<ChildKey>) -> Self {
        RecentStarts {
            mark,
            revision,
            keys,
            spread_at: now + SPREAD_WITHIN,
            informed: InstanceSet::default(),
            pulled: InstanceSet::default(),
            resend: None,
        }
    }

    /// Handles a member that waits for the acknowledgement of a record.
    pub(super) fn acknowledgement(&mut self, table: &Table, member: InstanceId, key: &ChildKey) -> Acknowledgement {
        if self.mark != *key || !self.is_overtaken(table) || self.informed.contains(member) {
            return Acknowledgement::Due;
        }
        if self.resend.is_some() {
            return Acknowledgement::Withheld;
        }
        // A few children are cheaper to send than to compare, and sending them does not need a connection.
        if self.keys.len() <= table.step_len() {
            self.begin_resend(member, Seen::default());
            return Acknowledgement::Withheld;
        }
        self.pulled.insert(member);
        Acknowledgement::WithheldForPull
    }

    fn is_overtaken(&self, table: &Table) -> bool {
        let stored = table.record(&self.mark).and_then(Record::revision);
        stored.is_some_and(|stored| stored.number >= self.revision.number && stored != self.revision)
    }

    /// Takes the versions that a member has seen, if they were awaited.
    pub(super) fn note_seen(&mut self, member: InstanceId, seen: &Seen) {
        if self.resend.is_none() && self.pulled.contains(member) {
            self.begin_resend(member, seen.clone());
        }
    }

    fn begin_resend(&mut self, member: InstanceId, seen: Seen) {
        self.pulled.remove(member);
        self.resend = Some(Resend { member, seen, next: 0, unanswered: 0 });
    }

    /// Whether children are left to check, and fewer than `unanswered_max` are on their way.
    pub(crate) fn can_resend(&self, unanswered_max: usize) -> bool {
        self.resend.as_ref().is_some_and(|resend| resend.next < self.keys.len() && resend.unanswered < unanswered_max)
    }

    pub(super) fn is_resending(&self) -> bool {
        self.resend.is_some()
    }

    /// Checks up to `checked_max` children, and returns up to `found_max` that the member lacks. The caller replicates each, and then
    /// calls [`note_replicated`](Self::note_replicated).
    pub(crate) fn take_missing(&mut self, table: &Table, checked_max: usize, found_max: usize) -> Vec<ChildKey> {
        let mut missing = Vec::new();
        let Some(resend) = &mut self.resend else { return missing };
        // Another node's version of a child is that node's responsibility.
        let is_missing =
            |record: &Record<Desired>| record.dot.writer == table.me() && !resend.seen.contains(record.dot);
        for key in self.keys[resend.next..].iter().take(checked_max) {
            if missing.len() == found_max {
                break;
            }
            resend.next += 1;
            if table.live(key).is_some_and(is_missing) {
                missing.push(key.clone());
            }
        }
        resend.unanswered += missing.len();
        self.end_resend_if_complete();
        missing
    }

    /// Notes that one of the missing children has reached the members.
    pub(crate) fn note_replicated(&mut self) {
        if let Some(resend) = &mut self.resend {
            resend.unanswered -= 1;
        }
        self.end_resend_if_complete();
    }

    fn end_resend_if_complete(&mut self) {
        let is_complete = |resend: &mut Resend| resend.next == self.keys.len() && resend.unanswered == 0;
        if let Some(resend) = self.resend.take_if(is_complete) {
            self.informed.insert(resend.member);
        }
    }

    /// Whether these starts need no more care.
    pub(crate) fn is_over(&self, now: Time) -> bool {
        now >= self.spread_at && self.resend.is_none()
    }
}
