//! Limits, per source address, how many datagrams from unknown senders are decrypted.
//!
//! An attacker without a key can generate such datagrams at line rate, and each would cost a tag check. Datagrams that name a known sender,
//! or one that members vouch for, are not limited: source addresses can be spoofed, and spoofing a member's address must not silence that
//! member. So spoofing can only delay new nodes, and those become known through the TCP handshake.
//!
//! An attacker who sees the traffic can still name a known sender with a counter that it has not reached. Each such packet costs one tag
//! check.
//!
//! The table has a fixed number of buckets. Sources in the same bucket share its rate limit.

use std::net::{IpAddr, SocketAddr};

use twox_hash::XxHash3_64;

use crate::base::rate_limit::TokenBucket;
use crate::proto::{InstanceId, Time};

/// The rate limit per bucket. A host full of nodes that start together sends less, and all buckets together cost under 5 % of a CPU.
pub(crate) const UNKNOWN_PER_SECOND_MAX: usize = 256;
const BUCKETS: usize = 64;

/// The rate limits for datagrams from unknown senders.
#[derive(Debug)]
pub(crate) struct SourceLimits {
    buckets: Vec<TokenBucket>,
    /// Differs between nodes, so that different sources collide on each.
    seed: u64,
}

impl SourceLimits {
    pub(crate) fn new(me: InstanceId, now: Time) -> Self {
        SourceLimits { buckets: vec![TokenBucket::per_second(UNKNOWN_PER_SECOND_MAX, now); BUCKETS], seed: me.get() }
    }

    /// Whether another datagram from this address may be decrypted.
    pub(crate) fn admits(&mut self, now: Time, from: SocketAddr) -> bool {
        let hash = match host_of(from) {
            IpAddr::V4(ip) => XxHash3_64::oneshot_with_seed(self.seed, &ip.octets()),
            IpAddr::V6(ip) => XxHash3_64::oneshot_with_seed(self.seed, &ip.octets()),
        };
        self.buckets[(hash % BUCKETS as u64) as usize].allows(now)
    }
}

/// Returns the host that an address belongs to. For IPv6 that is the /64 network, because one host can use all of its addresses.
pub(crate) fn host_of(addr: SocketAddr) -> IpAddr {
    const NETWORK_BITS: u128 = !0 << 64;
    match addr.ip().to_canonical() {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => IpAddr::V6((ip.to_bits() & NETWORK_BITS).into()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn addr(host: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, (host / 256) as u8, (host % 256) as u8], 40_000))
    }

    /// Goal: a source exhausts only its own bucket, and the total is bounded. Method: one source floods, then a hundred send a little, then
    /// a thousand flood.
    #[test]
    fn each_source_has_a_bounded_share_and_so_have_all_together() {
        let mut sources = SourceLimits::new(InstanceId::new(7), Time::ZERO);
        let mut admitted = |hosts: std::ops::Range<usize>, each: usize, now: Time| {
            let count = |host| (0..each).filter(|_| sources.admits(now, addr(host))).count();
            hosts.map(count).sum::<usize>()
        };
        assert_eq!(admitted(0..1, 10_000, Time::ZERO), UNKNOWN_PER_SECOND_MAX);
        assert!(admitted(1..101, 1, Time::ZERO) > 90);
        let later = Time::ZERO + Duration::from_secs(1);
        assert_eq!(admitted(0..1_000, 1_000, later), BUCKETS * UNKNOWN_PER_SECOND_MAX);
    }

    /// Goal: addresses that one sender can easily have count as one source, and others don't.
    #[test]
    fn a_network_of_ipv6_is_one_host() {
        let of = |text: &str| host_of(text.parse().unwrap());
        assert_eq!(of("[2001:db8:0:1::1]:1"), of("[2001:db8:0:1:ffff::2]:2"));
        assert_ne!(of("[2001:db8:0:1::1]:1"), of("[2001:db8:0:2::1]:1"));
        assert_eq!(of("[::ffff:10.0.0.1]:1"), of("10.0.0.1:2"));
    }
}
