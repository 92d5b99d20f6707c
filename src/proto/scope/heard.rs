//! Removals that this node was lately told of, and what it had written by then. Births can't tell what it started without knowing
//! of a terminate: they also rise with whatever else it writes.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;

use crate::proto::crdt::{BucketMap, ChildKey};
use crate::proto::{Dot, InstanceId, Time};

/// Longer than a removal is repeated, and followed by others of the same call.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// More are not remembered: whoever terminates so many children starts them again later.
const HEARD_MAX: usize = 16_384;

/// A removal, and the member that made it. `None` if that is not known: it came by gossip, in an answer or in a pull.
type Told = (Option<InstanceId>, Dot);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Heard {
    /// With each removal, the serial number of this node's next write when it first heard of it.
    by_child: BucketMap<ChildKey, SmallVec<[(Told, u64); 1]>>,
    /// In the order in which they were heard.
    all: VecDeque<(Time, ChildKey, Told)>,
}

impl Heard {
    /// Somebody tells of a removal. Returns the serial number of the first write that may have followed it: what was written
    /// before did not know of it.
    ///
    /// A removal of unknown origin is attributed to the first member that reports it as its own. Any further member has made
    /// another terminate, which may have been called after this node's writes.
    pub(super) fn note(&mut self, now: Time, key: &ChildKey, told: Told, next: u64) -> u64 {
        self.forget_old(now);
        let heard = self.by_child.get(key).map_or(&[][..], SmallVec::as_slice);
        if let Some((_, next)) = heard.iter().find(|(other, _)| *other == told) {
            return *next;
        }
        let mut of_life = heard.iter().filter(|((_, dot), _)| *dot == told.1);
        let next = match (of_life.next(), of_life.next()) {
            (Some(((None, _), earlier)), None) => *earlier,
            _ => next,
        };
        if self.all.len() >= HEARD_MAX {
            return 0;
        }
        self.all.push_back((now, key.clone(), told));
        self.by_child.get_or_insert_with(key, SmallVec::new).push((told, next));
        next
    }

    fn forget_old(&mut self, now: Time) {
        while self.all.front().is_some_and(|(since, ..)| now.since(*since) >= KEPT_FOR)
            && let Some((_, key, told)) = self.all.pop_front()
            && let Some(heard) = self.by_child.get_mut(&key)
        {
            heard.retain(|(other, _)| *other != told);
            if heard.is_empty() {
                self.by_child.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::ChildId;

    /// Goal: what this node had written when it first heard of a removal is remembered for a while and no longer, and of no more
    /// removals than there is room for. Method: two members tell of one removal, one of them twice; then come too many others.
    #[test]
    fn what_was_written_before_a_removal_is_remembered_for_a_while() {
        let key = ChildKey::new(ChildId::new("x").unwrap());
        let told = |by: u64, n| (Some(InstanceId::new(by)), Dot { writer: InstanceId::new(9), n });
        let mut heard = Heard::default();
        assert_eq!(heard.note(Time::ZERO, &key, told(1, 1), 5), 5);
        assert_eq!(heard.note(Time::ZERO, &key, told(1, 1), 6), 5);
        assert_eq!(heard.note(Time::ZERO, &key, told(2, 1), 7), 7);
        let other = |n| ChildKey::new(ChildId::new(format!("x{n}")).unwrap());
        (2..HEARD_MAX as u64).for_each(|n| assert_eq!(heard.note(Time::ZERO, &other(n), told(3, n), n), n));
        assert_eq!(heard.note(Time::ZERO, &key, told(4, 1), 8), 0);
        assert_eq!(heard.note(Time::ZERO + KEPT_FOR, &key, told(1, 1), 9), 9);
        assert_eq!(heard.all.len(), 1);
    }

    #[test]
    fn a_removal_of_unknown_origin_is_attributed_to_the_first_member_that_reports_it() {
        let key = ChildKey::new(ChildId::new("x").unwrap());
        let dot = Dot { writer: InstanceId::new(9), n: 1 };
        let mut heard = Heard::default();
        let nexts = [(None, 5), (Some(1), 6), (Some(2), 7), (Some(1), 8)]
            .map(|(by, next)| heard.note(Time::ZERO, &key, (by.map(InstanceId::new), dot), next));
        assert_eq!(nexts, [5, 5, 7, 5]);
    }
}
