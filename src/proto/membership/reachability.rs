//! Whom this node reaches only in part, though the member lives: a firewall between two hosts, or a port that is open for one
//! protocol alone. SWIM and the questions before a start find a way around, so that nobody would notice.
//!
//! May not: decide whether a member lives.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::{InstanceId, Time};
use crate::status::Blocked;

/// Probes in a row that a member answered to others and not to this node. Where a third of all datagrams is lost, it comes to
/// that once in thirty times.
const INDIRECT_ONLY_MAX: u32 = 5;
/// Streams to a member that could not be opened, in a row and for so long: by then it is known whether it has ended.
const UNOPENED: u32 = 3;
const UNOPENED_FOR: Duration = Duration::from_secs(10);

/// Members with which something is wrong; nearly always none.
#[derive(Debug, Default)]
pub(crate) struct Reachability(BTreeMap<InstanceId, Trouble>);

#[derive(Debug, Default)]
struct Trouble {
    indirect_only: u32,
    /// Whether it was heard since it did not answer first.
    is_heard: bool,
    unopened: u32,
    unopened_since: Option<Time>,
}

impl Reachability {
    /// A member answered a probe of this node: datagrams pass both ways.
    pub(super) fn answered(&mut self, who: InstanceId) {
        self.end(who, |trouble| (trouble.indirect_only, trouble.is_heard) = (0, false));
    }

    /// A datagram of a member came.
    pub(super) fn heard(&mut self, who: InstanceId) {
        if let Some(trouble) = self.0.get_mut(&who) {
            trouble.is_heard = true;
        }
    }

    /// A member did not answer this node, and answered another one that was asked to try. What is wrong, if that repeats.
    pub(super) fn answered_indirectly(&mut self, who: InstanceId) -> Option<Blocked> {
        let trouble = self.0.entry(who).or_default();
        trouble.indirect_only += 1;
        let way = if trouble.is_heard { Blocked::DatagramsTo } else { Blocked::DatagramsFrom };
        trouble.indirect_only.is_multiple_of(INDIRECT_ONLY_MAX).then_some(way)
    }

    /// A stream to a member was open.
    pub(crate) fn opened(&mut self, who: InstanceId) {
        self.end(who, |trouble| (trouble.unopened, trouble.unopened_since) = (0, None));
    }

    /// A stream to a member could not be opened. What is wrong, if that repeats.
    pub(crate) fn failed_to_open(&mut self, now: Time, who: InstanceId) -> Option<Blocked> {
        let trouble = self.0.entry(who).or_default();
        trouble.unopened += 1;
        let since = *trouble.unopened_since.get_or_insert(now);
        (trouble.unopened >= UNOPENED && now.since(since) >= UNOPENED_FOR).then_some(Blocked::StreamsTo)
    }

    /// A member is gone.
    pub(super) fn forget(&mut self, who: InstanceId) {
        self.0.remove(&who);
    }

    fn end(&mut self, who: InstanceId, clear: impl FnOnce(&mut Trouble)) {
        if let Some(trouble) = self.0.get_mut(&who) {
            clear(trouble);
            if trouble.indirect_only == 0 && trouble.unopened == 0 {
                self.0.remove(&who);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHO: InstanceId = InstanceId::new(7);

    /// Goal: what is wrong is said of datagrams that are lost again and again, and of the right direction. Method: a member that
    /// is heard, one that is not, and one that answers in between.
    #[test]
    fn the_direction_that_fails_is_told_by_whom_is_heard() {
        for (is_heard, blocked) in [(true, Blocked::DatagramsTo), (false, Blocked::DatagramsFrom)] {
            let mut reachability = Reachability::default();
            for _ in 1..INDIRECT_ONLY_MAX {
                assert_eq!(reachability.answered_indirectly(WHO), None);
                is_heard.then(|| reachability.heard(WHO));
            }
            assert_eq!(reachability.answered_indirectly(WHO), Some(blocked));
            reachability.answered(WHO);
            assert!(reachability.0.is_empty());
            assert!((1..INDIRECT_ONLY_MAX).all(|_| reachability.answered_indirectly(WHO).is_none()));
        }
    }

    /// Goal: a port that takes no streams is told of when its node has had the time to be found dead. Method: many failures
    /// within a moment, and one later.
    #[test]
    fn a_port_that_takes_no_streams_is_told_after_a_while() {
        let mut reachability = Reachability::default();
        assert!((0..100).all(|_| reachability.failed_to_open(Time::ZERO, WHO).is_none()));
        assert_eq!(reachability.failed_to_open(Time::ZERO + UNOPENED_FOR, WHO), Some(Blocked::StreamsTo));
        reachability.opened(WHO);
        assert_eq!(reachability.failed_to_open(Time::ZERO + UNOPENED_FOR * 2, WHO), None);
    }
}
