//! Lives that a concurrent one has beaten, for as long as copies of them may be on their way: a removal of the other one alone
//! would make room for them where they arrive late.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;

use crate::proto::crdt::{BucketMap, ChildKey, Desired, Record};
use crate::proto::{Dot, Time};

/// Longer than a start is repeated.
const KEPT_FOR: Duration = Duration::from_secs(5);
/// More are not remembered: whoever starts so many children on two nodes at once terminates them later.
const RIVALS_MAX: usize = 16_384;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    by_child: BucketMap<ChildKey, SmallVec<[Record<Desired>; 1]>>,
    /// In the order in which they were beaten.
    all: VecDeque<(Time, ChildKey, Dot)>,
}

impl Rivals {
    /// A life has lost to another one. What only held the place of a child was none.
    pub(super) fn note(&mut self, now: Time, key: &ChildKey, beaten: Record<Desired>) {
        self.forget_old(now);
        if self.all.len() < RIVALS_MAX && !beaten.is_ended() {
            self.all.push_back((now, key.clone(), beaten.dot));
            self.by_child.get_or_insert_with(key, SmallVec::new).push(beaten);
        }
    }

    /// The one of a child that was beaten first.
    pub(super) fn first(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.by_child.get(key)?.first()
    }

    /// Everybody is told that this one is over.
    pub(super) fn forget(&mut self, key: &ChildKey, dot: Dot) {
        if let Some(rivals) = self.by_child.get_mut(key) {
            rivals.retain(|rival| rival.dot != dot);
            if rivals.is_empty() {
                self.by_child.remove(key);
            }
        }
    }

    fn forget_old(&mut self, now: Time) {
        while self.all.front().is_some_and(|(since, ..)| now.since(*since) >= KEPT_FOR)
            && let Some((_, key, dot)) = self.all.pop_front()
        {
            self.forget(&key, dot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::proto::InstanceId;
    use crate::spec::{ChildId, ChildSpec};

    /// Goal: a beaten life is remembered for a while and no longer, and so are no more than there is room for. Method: two of one
    /// child, one of which is told to be over; then so many others that there is no room.
    #[test]
    fn beaten_lives_are_remembered_for_a_while() {
        let spec = ChildSpec::raw("x", "kind", Vec::new()).unwrap();
        let value = Desired { spec: Arc::new(spec.spec().clone()), run: 0 };
        let beaten =
            |n| Record { dot: Dot { writer: InstanceId::new(1), n }, birth: 1, over: None, value: value.clone() };
        let (mut rivals, key) = (Rivals::default(), ChildKey::new(spec.id().clone()));
        (1..3).for_each(|n| rivals.note(Time::ZERO, &key, beaten(n)));
        rivals.forget(&key, beaten(1).dot);
        assert_eq!(rivals.first(&key), Some(&beaten(2)));
        let other = |n| ChildKey::new(ChildId::new(format!("x{n}")).unwrap());
        (3..RIVALS_MAX as u64 + 9).for_each(|n| rivals.note(Time::ZERO, &other(n), beaten(n)));
        assert_eq!(rivals.all.len(), RIVALS_MAX);
        rivals.note(Time::ZERO + KEPT_FOR, &key, beaten(1));
        assert_eq!((rivals.first(&key), rivals.all.len()), (Some(&beaten(1)), 1));
    }
}
