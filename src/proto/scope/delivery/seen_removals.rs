//! Removals that this node has received recently, and how much it had written by then. The logical clock can't show whether a start
//! was made in ignorance of a terminate, because other writes advance it too.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;

use crate::proto::crdt::{BucketMap, ChildKey};
use crate::proto::{Dot, InstanceId, Time};

/// Longer than a removal is retried and followed by others of the same command.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// How many removals are remembered. A service that terminates more children at once does not restart them that soon.
const SEEN_MAX: usize = 16_384;

/// The removal of one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SeenRemoval {
    /// The member that made it. `None` if that is not known: it came by gossip, in an answer or in a pull.
    pub(super) origin: Option<InstanceId>,
    pub(super) dot: Dot,
}

#[derive(Debug)]
struct Arrival {
    at: Time,
    key: ChildKey,
    removal: SeenRemoval,
}

/// The recently received removals, by child and by age.
#[derive(Debug, Default)]
pub(super) struct SeenRemovals {
    /// With each removal, the serial number of this node's next write when it first heard of it.
    by_child: BucketMap<ChildKey, SmallVec<(SeenRemoval, u64), 1>>,
    /// In order of arrival.
    all: VecDeque<Arrival>,
}

impl SeenRemovals {
    /// Records a removal. Returns the serial number of this node's first write that may have been made in knowledge of it.
    ///
    /// A removal of unknown origin is attributed to the first member that reports it as its own. Any further member has made
    /// another terminate, which may have been called after this node's writes.
    pub(super) fn note(&mut self, now: Time, key: &ChildKey, removal: SeenRemoval, next: u64) -> u64 {
        self.forget_old(now);
        let seen = self.by_child.get(key).map_or(&[][..], SmallVec::as_slice);
        if let Some((_, next)) = seen.iter().find(|(other, _)| *other == removal) {
            return *next;
        }
        let mut of_version = seen.iter().filter(|(other, _)| other.dot == removal.dot);
        let next = match (of_version.next(), of_version.next()) {
            (Some((only, earlier)), None) if only.origin.is_none() => *earlier,
            _ => next,
        };

        if self.all.len() >= SEEN_MAX {
            return 0;
        }
        self.all.push_back(Arrival { at: now, key: key.clone(), removal });
        self.by_child.get_or_insert_with(key, SmallVec::new).push((removal, next));
        next
    }

    fn forget_old(&mut self, now: Time) {
        while let Some(Arrival { key, removal, .. }) = self.all.pop_front_if(|oldest| now.since(oldest.at) >= KEPT_FOR)
            && let Some(seen) = self.by_child.get_mut(&key)
        {
            seen.retain(|(other, _)| *other != removal);
            if seen.is_empty() {
                self.by_child.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::ChildId;

    /// Goal: what this node had written when it first learned of a removal is remembered for a limited time, and for a limited number of
    /// removals. Method: two members report one removal, one of them twice; then too many other removals arrive.
    #[test]
    fn what_was_written_before_a_removal_is_remembered_for_a_while() {
        let key = ChildKey::new(ChildId::new("x").unwrap());
        let removal =
            |by: u64, n| SeenRemoval { origin: Some(InstanceId::new(by)), dot: Dot { writer: InstanceId::new(9), n } };
        let mut seen = SeenRemovals::default();
        assert_eq!(seen.note(Time::ZERO, &key, removal(1, 1), 5), 5);
        assert_eq!(seen.note(Time::ZERO, &key, removal(1, 1), 6), 5);
        assert_eq!(seen.note(Time::ZERO, &key, removal(2, 1), 7), 7);
        let other = |n| ChildKey::new(ChildId::new(format!("x{n}")).unwrap());
        for n in 2..SEEN_MAX as u64 {
            assert_eq!(seen.note(Time::ZERO, &other(n), removal(3, n), n), n);
        }
        assert_eq!(seen.note(Time::ZERO, &key, removal(4, 1), 8), 0);
        assert_eq!(seen.note(Time::ZERO + KEPT_FOR, &key, removal(1, 1), 9), 9);
        assert_eq!(seen.all.len(), 1);
    }

    #[test]
    fn a_removal_of_unknown_origin_is_attributed_to_the_first_member_that_reports_it() {
        let key = ChildKey::new(ChildId::new("x").unwrap());
        let dot = Dot { writer: InstanceId::new(9), n: 1 };
        let mut seen = SeenRemovals::default();
        let nexts = [(None, 5), (Some(1), 6), (Some(2), 7), (Some(1), 8)]
            .map(|(by, next)| seen.note(Time::ZERO, &key, SeenRemoval { origin: by.map(InstanceId::new), dot }, next));
        assert_eq!(nexts, [5, 5, 7, 5]);
    }
}
