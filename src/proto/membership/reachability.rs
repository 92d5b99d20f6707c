//! Live members that this node reaches only in part, because of a firewall between two hosts or a port that is open for only one protocol.
//! SWIM and start rounds route around such faults, so they would go unnoticed.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::{InstanceId, Time};
use crate::status::Blocked;

/// Consecutive probes that a member answers only indirectly before that is reported. At 33 % packet loss, one in thirty series gets that
/// far.
const INDIRECT_ONLY_MAX: u32 = 5;
/// Consecutive failed connections to a member before that is reported, and the time that they must span. By then a crash would have been
/// detected.
const UNOPENED: u32 = 3;
const UNOPENED_FOR: Duration = Duration::from_secs(10);

/// The members with a fault. Almost always empty.
#[derive(Debug, Default)]
pub(crate) struct Reachability(OrdMap<InstanceId, Trouble>);

#[derive(Debug, Default)]
struct Trouble {
    indirect_only: u32,
    /// Whether a datagram from it has arrived since it first failed to answer.
    is_heard: bool,
    unopened: u32,
    unopened_since: Option<Time>,
}

impl Reachability {
    /// Notes a direct answer to a probe: datagrams pass both ways.
    pub(super) fn answered(&mut self, who: InstanceId) {
        self.end(who, |trouble| {
            trouble.indirect_only = 0;
            trouble.is_heard = false;
        });
    }

    /// Notes a datagram from a member.
    pub(super) fn heard(&mut self, who: InstanceId) {
        if let Some(trouble) = self.0.get_mut(&who) {
            trouble.is_heard = true;
        }
    }

    /// Notes that a member answered a probe only indirectly. Returns what is blocked, if that keeps happening.
    pub(super) fn answered_indirectly(&mut self, who: InstanceId) -> Option<Blocked> {
        let trouble = self.0.entry(who).or_default();
        trouble.indirect_only += 1;
        let way = if trouble.is_heard { Blocked::DatagramsTo } else { Blocked::DatagramsFrom };
        trouble.indirect_only.is_multiple_of(INDIRECT_ONLY_MAX).then_some(way)
    }

    /// Notes that a connection to a member was open.
    pub(crate) fn opened(&mut self, who: InstanceId) {
        self.end(who, |trouble| {
            trouble.unopened = 0;
            trouble.unopened_since = None;
        });
    }

    /// Notes that a connection to a member failed. Returns what is blocked, if that keeps happening.
    pub(crate) fn failed_to_open(&mut self, now: Time, who: InstanceId) -> Option<Blocked> {
        let trouble = self.0.entry(who).or_default();
        trouble.unopened += 1;
        let since = *trouble.unopened_since.get_or_insert(now);
        (trouble.unopened >= UNOPENED && now.since(since) >= UNOPENED_FOR).then_some(Blocked::StreamsTo)
    }

    /// Forgets a member that is down.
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

    /// Goal: repeated loss of datagrams is reported with the right direction. Method: a member whose datagrams arrive, one whose do not,
    /// and a direct answer in between.
    #[test]
    fn the_blocked_direction_is_reported() {
        for (is_heard, blocked) in [(true, Blocked::DatagramsTo), (false, Blocked::DatagramsFrom)] {
            let mut reachability = Reachability::default();
            for _ in 1..INDIRECT_ONLY_MAX {
                assert_eq!(reachability.answered_indirectly(WHO), None);
                if is_heard {
                    reachability.heard(WHO);
                }
            }
            assert_eq!(reachability.answered_indirectly(WHO), Some(blocked));
            reachability.answered(WHO);
            assert!(reachability.0.is_empty());
            assert!((1..INDIRECT_ONLY_MAX).all(|_| reachability.answered_indirectly(WHO).is_none()));
        }
    }

    /// Goal: a blocked TCP port is reported only after a crash would have been detected. Method: many failures at once, and one later.
    #[test]
    fn a_blocked_tcp_port_is_reported_after_a_while() {
        let mut reachability = Reachability::default();
        assert!((0..100).all(|_| reachability.failed_to_open(Time::ZERO, WHO).is_none()));
        assert_eq!(reachability.failed_to_open(Time::ZERO + UNOPENED_FOR, WHO), Some(Blocked::StreamsTo));
        reachability.opened(WHO);
        assert_eq!(reachability.failed_to_open(Time::ZERO + UNOPENED_FOR * 2, WHO), None);
    }
}
