//! Counts the requests for runs that have not opened their inbox, for example because they hang before they first read it. Such requests
//! wait at their callers, which send them again and again.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::rpc::REQUESTS_MAX;
use crate::proto::rpc::wire::{CallNo, Target};
use crate::proto::{ConnId, Time};

/// Further requests are not counted.
const COUNTED_MAX: usize = 4 * REQUESTS_MAX;
/// A request that has not come again for this long no longer waits for this node.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// The requests that have lately found no inbox.
#[derive(Debug, Default)]
pub(in crate::proto::rpc) struct Unopened {
    /// When each first and last arrived.
    arrivals: OrdMap<(Target, ConnId, CallNo), (Time, Time)>,
    expired: Time,
}

/// The requests that wait for a child to open its inbox.
#[derive(Clone, Debug)]
pub struct UnopenedInbox {
    /// The child.
    pub to: Target,
    /// The number of requests.
    pub len: usize,
    /// The longest wait among them.
    pub wait: Duration,
}

impl Unopened {
    pub(in crate::proto::rpc) fn note(&mut self, now: Time, to: Target, conn: ConnId, call: CallNo) {
        if now.since(self.expired) >= REPEATED_WITHIN {
            self.expire(now);
        }
        let request = (to, conn, call);
        if let Some((_, last)) = self.arrivals.get_mut(&request) {
            *last = now;
        } else if self.arrivals.len() < COUNTED_MAX {
            self.arrivals.insert(request, (now, now));
        }
    }

    fn expire(&mut self, now: Time) {
        self.arrivals.retain(|_, (_, last)| now.since(*last) < REPEATED_WITHIN);
        self.expired = now;
    }

    /// Returns for each child how many requests wait, and the longest wait. One that came only once has followed its child elsewhere.
    pub(super) fn waiting(&mut self, now: Time) -> Vec<UnopenedInbox> {
        self.expire(now);
        let mut children: Vec<UnopenedInbox> = Vec::new();
        for ((to, ..), (first, last)) in self.arrivals.iter().filter(|(_, (first, last))| first < last) {
            let wait = last.since(*first);
            match children.last_mut() {
                Some(child) if child.to == *to => {
                    child.len = REQUESTS_MAX.min(child.len + 1);
                    child.wait = child.wait.max(wait);
                }
                _ => children.push(UnopenedInbox { to: to.clone(), len: 1, wait }),
            }
        }
        children
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::InstanceId;

    #[test]
    fn only_repeated_requests_count_and_their_number_is_bounded() {
        let mut unopened = Unopened::default();
        let at = |millis| Time::ZERO + Duration::from_millis(millis);
        let mut send = |millis, calls: std::ops::Range<u64>| {
            for no in calls {
                unopened.note(at(millis), Target::of_node(InstanceId::new(no)), ConnId::LOCAL, no);
            }
            unopened.waiting(at(millis)).len()
        };
        assert_eq!([send(0, 0..9_000), send(100, 0..9_000)], [0, COUNTED_MAX]);
        assert_eq!([send(1_100, 9_000..9_005), send(1_200, 9_000..9_003)], [0, 3]);
    }
}
