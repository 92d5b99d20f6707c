//! Versions that lost against a concurrent one, for as long as copies of them may be in flight. Removing only the winner would let a
//! late copy of the loser take its place.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;

use crate::proto::crdt::{BucketMap, ChildKey, Desired, Record};
use crate::proto::{Dot, Time};

/// Longer than a start is retried.
const KEPT_FOR: Duration = Duration::from_secs(5);
/// How many losers are remembered. A service that starts more children on two nodes at once does not terminate them that soon.
const LOSERS_MAX: usize = 16_384;

/// The records that have recently lost, by child and by age.
#[derive(Debug, Default)]
pub(crate) struct Losers {
    by_child: BucketMap<ChildKey, SmallVec<Record<Desired>, 1>>,
    /// In the order in which they lost.
    all: VecDeque<Loser>,
}

#[derive(Debug)]
struct Loser {
    since: Time,
    key: ChildKey,
    dot: Dot,
}

impl Losers {
    /// Records a version that has lost. Placeholders are ignored.
    pub(crate) fn note(&mut self, now: Time, key: &ChildKey, lost: Record<Desired>) {
        self.forget_old(now);
        if self.all.len() < LOSERS_MAX && !lost.is_ended() {
            self.all.push_back(Loser { since: now, key: key.clone(), dot: lost.dot });
            self.by_child.get_or_insert_with(key, SmallVec::new).push(lost);
        }
    }

    /// Returns the version of a child that lost first.
    pub(super) fn first(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.by_child.get(key)?.first()
    }

    /// Forgets a version whose removal is being delivered.
    pub(super) fn forget(&mut self, key: &ChildKey, dot: Dot) {
        if let Some(losers) = self.by_child.get_mut(key) {
            losers.retain(|loser| loser.dot != dot);
            if losers.is_empty() {
                self.by_child.remove(key);
            }
        }
    }

    fn forget_old(&mut self, now: Time) {
        while let Some(oldest) = self.all.pop_front_if(|oldest| now.since(oldest.since) >= KEPT_FOR) {
            self.forget(&oldest.key, oldest.dot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::proto::testing::dot;
    use crate::spec::{ChildId, ChildSpec};

    /// Goal: losers are remembered for a limited time, and in a limited number. Method: two of one
    /// child, one of which is removed; then more than the limit.
    #[test]
    fn losers_are_remembered_for_a_while() {
        let spec = ChildSpec::raw("x", "kind", Vec::new()).unwrap();
        let value = Desired { spec: Arc::new(spec.spec().clone()), run: 0 };
        let lost = |n| Record { dot: dot(1, n), birth: 1, over: None, value: value.clone() };
        let mut losers = Losers::default();
        let key = ChildKey::new(spec.id().clone());
        for n in 1..3 {
            losers.note(Time::ZERO, &key, lost(n));
        }
        losers.forget(&key, lost(1).dot);
        assert_eq!(losers.first(&key), Some(&lost(2)));
        let other = |n| ChildKey::new(ChildId::new(format!("x{n}")).unwrap());
        for n in 3..LOSERS_MAX as u64 + 9 {
            losers.note(Time::ZERO, &other(n), lost(n));
        }
        assert_eq!(losers.all.len(), LOSERS_MAX);
        losers.note(Time::ZERO + KEPT_FOR, &key, lost(1));
        assert_eq!((losers.first(&key), losers.all.len()), (Some(&lost(1)), 1));
    }
}
