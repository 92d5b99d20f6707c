//! Seed addresses of the other IP version, which the sockets of this node can't reach.
//!
//! They are harmless if the seeds also have usable addresses of other nodes, or if they only name this node's own host. Otherwise there is
//! a cluster that this node can't join, and it must not begin a second one.

use std::net::SocketAddr;

use super::Lookup;
use crate::base::ordered::OrdSet;

/// Sorts seed addresses into usable and unusable ones.
#[derive(Debug)]
pub(super) struct IpVersions {
    /// The address of this node.
    own: SocketAddr,
    /// Whether unusable addresses keep this node from starting alone.
    is_strict: bool,
}

impl IpVersions {
    pub(super) fn new(own: SocketAddr, is_strict: bool) -> Self {
        IpVersions { own, is_strict }
    }

    pub(super) fn is_usable(&self, addr: SocketAddr) -> bool {
        addr.is_ipv4() == self.own.is_ipv4()
    }

    /// Returns an address of another node, if there is one and none is usable. `is_myself`: whether a usable address has led to this node.
    pub(super) fn only_unusable<'a>(
        &self,
        lookups: impl Iterator<Item = &'a Lookup> + Clone,
        is_myself: impl Fn(SocketAddr) -> bool,
    ) -> Option<SocketAddr> {
        let addrs = lookups.clone().flat_map(Lookup::addrs).copied();
        let mut usable = addrs.clone().filter(|addr| self.is_usable(*addr)).peekable();
        let is_listed = usable.peek().is_some();
        if !self.is_strict || usable.any(|addr| addr != self.own && !is_myself(addr)) {
            return None;
        }

        let unusable: OrdSet<SocketAddr> = addrs.filter(|addr| !self.is_usable(*addr)).collect();
        let is_local = |addr: &SocketAddr| {
            lookups.clone().any(|lookup| matches!(lookup, Lookup::FoundWithLocal { local, .. } if local.contains(addr)))
        };
        let (local, remote): (Vec<_>, Vec<_>) = unusable.into_iter().partition(is_local);

        // A node that is listed has one address of the other version. Any more belong to nodes on its host that have not started yet.
        let is_routable = |addr: &&SocketAddr| match addr {
            SocketAddr::V4(addr) => *addr.ip() != std::net::Ipv4Addr::LOCALHOST && !addr.ip().is_link_local(),
            SocketAddr::V6(addr) => !addr.ip().is_loopback() && !addr.ip().is_unicast_link_local(),
        };
        let neighbour = if is_listed { local.iter().filter(is_routable).nth(1) } else { local.first() };
        remote.first().or(neighbour).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a node waits exactly if its seeds name other nodes and it can use none of their addresses. Method: a table of what
    /// a name resolves to, with the addresses that are the host's own.
    #[test]
    fn a_node_waits_only_for_other_nodes_that_it_cannot_reach() {
        let parse = |text: &str| -> Vec<SocketAddr> {
            text.split_whitespace().map(|ip| SocketAddr::new(ip.parse().expect("an address"), 7946)).collect()
        };
        let table = [
            ("fd00::1", "fd00::1 10.0.0.2 10.0.0.3", "", true),
            ("10.0.0.1", "10.0.0.1 fd00::2", "", true),
            ("fd00::1", "10.0.0.2", "", true),
            ("fd00::1", "fd00::1 10.0.0.1 10.0.0.2", "10.0.0.1", true),
            ("fd00::1", "fd00::1 10.0.0.2 10.0.0.3", "10.0.0.2 10.0.0.3", true),
            ("fd00::1", "10.0.0.2", "10.0.0.2", true),
            ("fd00::1", "fd00::1 10.0.0.1", "10.0.0.1", false),
            ("10.0.0.1", "10.0.0.1 fd00::1 fe80::1", "fd00::1 fe80::1", false),
            ("fd00::1", "fd00::1 fd00::2 10.0.0.1 10.0.0.2", "10.0.0.1", false),
            ("fd00::1", "fd00::1", "", false),
        ];
        for (own, addrs, local, waits) in table {
            let lookup = Lookup::FoundWithLocal { addrs: parse(addrs), local: parse(local) };
            let found = IpVersions::new(parse(own)[0], true).only_unusable([&lookup].into_iter(), |_| false);
            assert_eq!(found.is_some(), waits, "{own} finds {addrs}, of which {local:?} are local");
        }
    }
}
