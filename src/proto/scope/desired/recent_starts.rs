//! The children that an apply on this node has started so recently that other members may not know them yet.
//!
//! No command waits until a start has reached every member. But a member that applies a higher revision of the set must know all of them,
//! or it would not terminate those that its revision lacks. So this node sends them again before it acknowledges that revision.
//!
//! Usually the member has nearly all of them. For a large set, this node therefore pulls from the member, which shows exactly what the
//! member has seen, even if it was silent or joining while the children started. The sending does not wait for that pull, because a pull
//! can fail, and a member that hears nothing from this node goes on without it.

use std::time::Duration;

use crate::base::instance_set::InstanceSet;
use crate::base::ordered::OrdMap;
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
    /// It is withheld, and the caller has to pull from the member to find out which children the member lacks.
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
    /// The members that wait for the children.
    resends: OrdMap<InstanceId, Resend>,
    /// How many children are on their way to any of those members.
    unanswered: usize,
}

/// The progress of sending the children to one member.
#[derive(Debug, Default)]
struct Resend {
    /// The versions that the member has seen, once a pull has shown them.
    seen: Option<Seen>,
    /// The index of the next child to check.
    next: usize,
}

impl RecentStarts {
    pub(crate) fn new(now: Time, mark: ChildKey, revision: Revision, keys: Vec<ChildKey>) -> Self {
        RecentStarts {
            mark,
            revision,
            keys,
            spread_at: now + SPREAD_WITHIN,
            informed: InstanceSet::default(),
            resends: OrdMap::new(),
            unanswered: 0,
        }
    }

    /// Handles a member that waits for the acknowledgement of a record.
    pub(super) fn acknowledgement(&mut self, table: &Table, member: InstanceId, key: &ChildKey) -> Acknowledgement {
        if self.mark != *key || !self.is_overtaken(table) || self.informed.contains(member) {
            return Acknowledgement::Due;
        }
        let resend = self.resends.entry(member).or_default();
        // A few children are cheaper to send than to compare.
        let has_many_left = self.keys.len() - resend.next > table.step_len();
        if has_many_left && resend.seen.is_none() {
            Acknowledgement::WithheldForPull
        } else {
            Acknowledgement::Withheld
        }
    }

    fn is_overtaken(&self, table: &Table) -> bool {
        let stored = table.record(&self.mark).and_then(Record::revision);
        stored.is_some_and(|stored| stored.number >= self.revision.number && stored != self.revision)
    }

    /// Keeps the versions that a member has seen, if that member waits for the children.
    pub(super) fn note_seen(&mut self, member: InstanceId, seen: &Seen) {
        if let Some(resend) = self.resends.get_mut(&member) {
            resend.seen.get_or_insert_with(|| seen.clone());
        }
    }

    /// Whether a member waits for the children.
    pub(super) fn is_resending(&self) -> bool {
        !self.resends.is_empty()
    }

    /// Whether children are left to check, and fewer than `unanswered_max` are on their way.
    pub(crate) fn can_resend(&self, unanswered_max: usize) -> bool {
        self.unanswered < unanswered_max && self.resends.values().any(|resend| resend.next < self.keys.len())
    }

    /// Checks up to `checked_max` children for one member, and returns those that the member may lack. No more than `unanswered_max` are
    /// then on their way. The caller sends each, and calls [`note_answer`](Self::note_answer) when it has arrived.
    pub(crate) fn take_missing(
        &mut self,
        table: &Table,
        checked_max: usize,
        unanswered_max: usize,
    ) -> Vec<(InstanceId, ChildKey)> {
        let mut missing = Vec::new();
        let unfinished = self.resends.iter_mut().find(|(_, resend)| resend.next < self.keys.len());
        let Some((member, resend)) = unfinished else { return missing };
        let is_seen = |record: &Record<Desired>| resend.seen.as_ref().is_some_and(|seen| seen.contains(record.dot));
        // Another node's version of a child is that node's responsibility.
        let is_missing = |record: &Record<Desired>| record.dot.writer == table.me() && !is_seen(record);
        for key in self.keys[resend.next..].iter().take(checked_max) {
            if self.unanswered >= unanswered_max {
                break;
            }
            resend.next += 1;
            if table.live(key).is_some_and(is_missing) {
                missing.push((*member, key.clone()));
                self.unanswered += 1;
            }
        }
        self.end_resends_if_complete();
        missing
    }

    /// Notes that one of the missing children has arrived.
    pub(crate) fn note_answer(&mut self) {
        self.unanswered -= 1;
        self.end_resends_if_complete();
    }

    fn end_resends_if_complete(&mut self) {
        let is_checked = self.resends.values().all(|resend| resend.next == self.keys.len());
        if is_checked && self.unanswered == 0 {
            let members = std::mem::take(&mut self.resends).into_keys();
            self.informed.extend(members);
        }
    }

    /// Whether these starts need no more care.
    pub(crate) fn is_over(&self, now: Time) -> bool {
        now >= self.spread_at && !self.is_resending()
    }
}
