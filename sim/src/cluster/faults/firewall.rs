//! What stands between one host and all others, and loses datagrams for ever while streams pass.

use std::net::SocketAddr;
use std::time::Duration;

use crate::NodeIdx;
use crate::cluster::Cluster;

/// For so long after a datagram to somebody a firewall lets in what comes from there, as Linux does until it has seen an answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(30);

/// Which datagrams of a host are lost. The history knows nothing of it, so it excuses nothing. The default: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Firewall {
    /// Those that it sends.
    pub outgoing: bool,
    /// Those that are sent to it.
    pub incoming: bool,
    /// Those of whomever it has not written to for half a minute: only answers pass.
    pub unasked: bool,
    /// Those that are sent to where it says that it is. Its own come from another address, and only what is sent there passes.
    pub translated: bool,
}

impl Firewall {
    /// Whether datagrams pass both ways, whoever begins.
    pub(in crate::cluster) fn is_open(self) -> bool {
        self == Firewall::default()
    }
}

impl Cluster {
    /// Puts a firewall before a host, which stays over restarts.
    pub fn set_firewall(&mut self, node: NodeIdx, firewall: Firewall) {
        self.slots[node.0].surroundings.firewall = firewall;
    }

    /// Where the datagrams of a node seem to come from.
    pub(in crate::cluster) fn source(&self, node: NodeIdx) -> SocketAddr {
        let addr = self.slots[node.0].addr;
        if self.slots[node.0].surroundings.firewall.translated { outside(addr) } else { addr }
    }

    /// Whom a datagram to this address reaches, firewalls apart.
    pub(in crate::cluster) fn destination(&self, to: SocketAddr) -> Option<NodeIdx> {
        let find = |addr, translated| {
            let node = self.by_addr.get(&addr).copied();
            node.filter(|node: &NodeIdx| self.slots[node.0].surroundings.firewall.translated == translated)
        };
        find(to, false).or_else(|| find(outside(to), true))
    }

    /// Whether the firewalls of both let a datagram pass, which is sent now.
    pub(in crate::cluster) fn passes(&mut self, from: NodeIdx, to: NodeIdx) -> bool {
        let [sender, receiver] = [from, to].map(|node| self.slots[node.0].surroundings.firewall);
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

/// The address that a translator gives a host, and back.
fn outside(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip(), addr.port() ^ 1 << 15)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    /// Goal: only answers pass, and only for a while. Method: two hosts, one of them behind each kind of firewall.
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
