//! Accepted connections that have not completed the handshake.
//!
//! They have their own limit. When it is reached, a new connection evicts the oldest one: a member sends its Hello at once, so a connection
//! that stays silent is not from a member. Refusing the newest instead would let an attacker lock all members out by opening silent
//! connections.

use std::net::{IpAddr, SocketAddr};

use super::source_limits::host_of;
use crate::base::ordered::OrdMap;
use crate::proto::ConnId;

/// The most half-open connections. Even the cold start of a large cluster needs fewer, because a handshake takes only one round trip.
pub const HALF_OPEN_MAX: usize = 256;

/// The most from one host. With a quarter of the total, one host alone can't evict the connections of others.
const HALF_OPEN_PER_HOST_MAX: usize = HALF_OPEN_MAX / 4;

/// The accepted connections that have not completed the handshake.
#[derive(Debug, Default)]
pub(crate) struct HalfOpen {
    /// The source of each connection, oldest first.
    hosts: OrdMap<ConnId, IpAddr>,
}

impl HalfOpen {
    /// Adds a new connection. Returns the one that must be evicted for it, if any.
    pub(crate) fn insert(&mut self, conn: ConnId, from: SocketAddr) -> Option<ConnId> {
        let host = host_of(from);
        let of_host = || self.hosts.iter().filter(|(_, other)| **other == host);
        let oldest = if of_host().count() >= HALF_OPEN_PER_HOST_MAX {
            of_host().next()
        } else if self.hosts.len() >= HALF_OPEN_MAX {
            self.hosts.first_key_value()
        } else {
            None
        };
        let evicted = oldest.map(|(&conn, _)| conn);
        self.hosts.insert(conn, host);
        evicted
    }

    /// Removes a connection that has completed its handshake or ended.
    pub(crate) fn remove(&mut self, conn: ConnId) {
        self.hosts.remove(&conn);
    }

    pub(crate) fn len(&self) -> usize {
        self.hosts.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(host: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, (host / 256) as u8, (host % 256) as u8], 40_000))
    }

    #[test]
    fn the_oldest_connection_is_evicted() {
        let mut half_open = HalfOpen::default();
        for n in 0..HALF_OPEN_MAX {
            assert_eq!(half_open.insert(ConnId::accepted(n as u64), addr(n)), None);
        }
        let newest = ConnId::accepted(HALF_OPEN_MAX as u64);
        let evicted = half_open.insert(newest, addr(HALF_OPEN_MAX));
        assert_eq!(evicted, Some(ConnId::accepted(0)));
        half_open.remove(ConnId::accepted(0));
        assert_eq!(half_open.len(), HALF_OPEN_MAX);
    }

    #[test]
    fn one_host_evicts_only_its_own_connections() {
        let mut half_open = HalfOpen::default();
        half_open.insert(ConnId::accepted(0), addr(7));
        for n in 1..10 * HALF_OPEN_MAX {
            let evicted = half_open.insert(ConnId::accepted(n as u64), addr(8));
            assert_ne!(evicted, Some(ConnId::accepted(0)));
            if let Some(evicted) = evicted {
                half_open.remove(evicted);
            }
        }
        assert_eq!(half_open.len(), 1 + HALF_OPEN_PER_HOST_MAX);
    }
}
