//! Remembers the hosts whose handshakes keep being refused for their configuration. It is only shown, and decides nothing.

use std::net::IpAddr;
use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::Time;
use crate::proto::packet::Refused;
use crate::proto::wire::Refusal;

const HOSTS_MAX: usize = 64;
/// A node tries again at least every 15 s, unless its cluster is large.
const FORGET_AFTER: Duration = Duration::from_secs(40);
/// What tells a service from an operator who has mistyped a command once or twice.
const ATTEMPTS_MIN: u32 = 5;
const SPAN_MIN: Duration = Duration::from_secs(3);

const OTHER_CLUSTER: &str = "the names of the clusters differ";
const OTHER_VERSION: &str = "its version of haulout can't be mixed with this one";
const NAME_TAKEN: &str = "it has the name of a live member";

#[derive(Debug)]
struct Attempts {
    first: Time,
    last: Time,
    count: u32,
}

impl Attempts {
    fn are_persistent(&self, now: Time) -> bool {
        self.count >= ATTEMPTS_MIN && self.last.since(self.first) >= SPAN_MIN && now.since(self.last) < FORGET_AFTER
    }
}

/// The attempts of each host, by the reason of their refusal.
#[derive(Debug, Default)]
pub(crate) struct RefusedHosts(OrdMap<(IpAddr, &'static str), Attempts>);

impl RefusedHosts {
    /// Notes a first frame that could not be read. Noise, such as that of a port scan, is ignored.
    pub(crate) fn note_unreadable(&mut self, now: Time, ip: IpAddr, refused: Refused) {
        let reason = match refused {
            Refused::UnknownKey | Refused::Forged => "the keys differ",
            Refused::Plaintext => "it has no key, and the cluster has one",
            Refused::Sealed => "it has a key, and the cluster has none",
            Refused::Source => "it advertises another address, which check_source forbids",
            Refused::OtherCluster => OTHER_CLUSTER,
            Refused::WireVersion(_) => OTHER_VERSION,
            Refused::Malformed | Refused::Corrupt | Refused::Replayed | Refused::Unproven | Refused::Rate => return,
        };
        self.note(now, ip, reason);
    }

    /// Notes a Hello that was refused.
    pub(crate) fn note_refusal(&mut self, now: Time, ip: IpAddr, refusal: &Refusal) {
        match refusal {
            Refusal::Cluster(_) => self.note(now, ip, OTHER_CLUSTER),
            Refusal::Placement | Refusal::Protocol(_) => self.note(now, ip, OTHER_VERSION),
            Refusal::Name(..) => self.note(now, ip, NAME_TAKEN),
            Refusal::Full | Refusal::Scope | Refusal::NotReady => {}
        }
    }

    /// Notes that a node is joining. It may have been refused until the previous holder of its name was down.
    pub(crate) fn note_join(&mut self, ip: IpAddr) {
        self.0.remove(&(ip.to_canonical(), NAME_TAKEN));
    }

    fn note(&mut self, now: Time, ip: IpAddr, reason: &'static str) {
        self.0.retain(|_, attempts| now.since(attempts.last) < FORGET_AFTER);
        let key = (ip.to_canonical(), reason);
        if self.0.len() < HOSTS_MAX || self.0.contains_key(&key) {
            let attempts = self.0.entry(key).or_insert(Attempts { first: now, last: now, count: 0 });
            attempts.last = now;
            attempts.count = attempts.count.saturating_add(1);
        }
    }

    /// Returns the hosts that keep trying, with the reason and the time of their first attempt.
    pub(crate) fn persistent(&self, now: Time) -> impl Iterator<Item = (IpAddr, &'static str, Time)> {
        let persistent = self.0.iter().filter(move |(_, attempts)| attempts.are_persistent(now));
        persistent.map(|((ip, reason), attempts)| (*ip, *reason, attempts.first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_bounded_and_noise_is_ignored() {
        let mut hosts = RefusedHosts::default();
        let at = |secs| Time::ZERO + Duration::from_secs(secs);
        for second in 0..5 {
            assert_eq!(hosts.persistent(at(second)).count(), 0);
            hosts.note_unreadable(at(second), [127, 0, 1, 1].into(), Refused::Malformed);
            for host in 0..=255 {
                hosts.note_unreadable(at(second), [127, 0, 0, host].into(), Refused::UnknownKey);
            }
        }
        assert_eq!(
            Vec::from_iter(hosts.persistent(at(43)).map(|(_, reason, _)| reason)),
            ["the keys differ"; HOSTS_MAX]
        );
        assert_eq!(hosts.persistent(at(44)).count(), 0);
    }
}
