//! Host firewalls that permanently drop datagrams and let connections through.

use std::net::SocketAddr;
use std::time::Duration;

use crate::NodeIdx;
use crate::cluster::Cluster;

/// How long after an outgoing datagram a firewall admits datagrams from that peer. Linux uses this timeout until it sees a reply.
const ANSWERED_WITHIN: Duration = Duration::from_secs(30);

/// Which datagrams of a host are dropped. The history does not record this as a fault, so it excuses nothing. Default: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Firewall {
    /// Drops outgoing datagrams.
    pub outgoing: bool,
    /// Drops incoming datagrams.
    pub incoming: bool,
    /// Drops unsolicited datagrams: those from peers that the host has not sent to in the last 30 s.
    pub unasked: bool,
    /// Simulates NAT. The host's datagrams come from another address than the advertised one, and only datagrams to that address pass.
    pub translated: bool,
}

impl Firewall {
    /// Whether datagrams pass in both directions, regardless of who sends first.
    pub(in crate::cluster) fn is_open(self) -> bool {
        self == Firewall::default()
    }
}

impl Cluster {
    /// Puts a host behind a firewall, which persists across restarts.
    pub fn set_firewall(&mut self, node: NodeIdx, firewall: Firewall) {
        self.slots[node.0].host_network.firewall = firewall;
    }

    /// Returns the source address of a node's datagrams, as peers see it.
    pub(in crate::cluster) fn source(&self, node: NodeIdx) -> SocketAddr {
        let addr = self.slots[node.0].addr;
        if self.slots[node.0].host_network.firewall.translated { outside(addr) } else { addr }
    }

    /// Returns the node that a datagram to this address reaches, unless a firewall drops it.
    pub(in crate::cluster) fn destination(&self, to: SocketAddr) -> Option<NodeIdx> {
        let find = |addr, translated| {
            let node = self.by_addr.get(&addr).copied();
            node.filter(|node: &NodeIdx| self.slots[node.0].host_network.firewall.translated == translated)
        };
        find(to, false).or_else(|| find(outside(to), true))
    }

    /// Whether the firewalls of both nodes let a datagram through that is sent now.
    pub(in crate::cluster) fn passes(&mut self, from: NodeIdx, to: NodeIdx) -> bool {
        let [sender, receiver] = [from, to].map(|node| self.slots[node.0].host_network.firewall);
        if sender.outgoing {
            return false;
        }
        if sender.unasked {
            self.asked_by_datagram.insert((from, to), self.now);
        }
        let asked = self.asked_by_datagram.get(&(to, from));
        let is_answer = || asked.is_some_and(|asked| self.now.since(*asked) < ANSWERED_WITHIN);
        !receiver.incoming && (!receiver.unasked || is_answer())
    }
}

/// Maps between the internal and external address of a host behind NAT, in either direction.
fn outside(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip(), addr.port() ^ 1 << 15)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    /// Goal: only replies pass, and only for a while. Method: two hosts, one of them behind each kind of firewall in turn.
    #[test]
    fn answers_pass_where_nothing_else_does() {
        let mut cluster = Cluster::new(Options::default());
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.set_firewall(b, Firewall { unasked: true, ..Firewall::default() });
        assert!(!cluster.passes(a, b) && cluster.passes(b, a) && cluster.passes(a, b));
        cluster.now = cluster.now + ANSWERED_WITHIN;
        assert!(!cluster.passes(a, b));
        let addr = cluster.addr(b);
        assert_eq!((cluster.source(b), cluster.destination(addr)), (addr, Some(b)));
        cluster.set_firewall(b, Firewall { translated: true, ..Firewall::default() });
        assert_eq!((cluster.destination(addr), cluster.destination(cluster.source(b))), (None, Some(b)));
        assert!(cluster.source(b) != addr && cluster.passes(a, b));
    }
}
