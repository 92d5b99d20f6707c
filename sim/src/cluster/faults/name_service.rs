//! The name service of each host. It may answer late, or not know the names of the seeds yet.

use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{Lookup, Time};

use crate::NodeIdx;
use crate::checker::history::{Fault, FaultKind};
use crate::cluster::Cluster;

/// How the name service of a host answers. By default it answers at once, and every name exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameService {
    /// The delay of an answer, in addition to [`Options::resolve_delay`](crate::cluster::Options::resolve_delay).
    pub late: Duration,
    /// Until this time it answers that the names do not exist.
    pub missing_until: Time,
    /// The seeds that are missing until then, as indices into the configured seeds. Empty means all of them.
    pub missing: Vec<usize>,
}

impl NameService {
    fn knows(&self, seed: usize, now: Time) -> bool {
        now >= self.missing_until || !(self.missing.is_empty() || self.missing.contains(&seed))
    }
}

impl Cluster {
    /// Changes how the seeds of a node resolve, from its next lookup on. The setting persists across restarts.
    pub fn set_name_service(&mut self, node: NodeIdx, names: NameService) {
        self.trace.show(self.now, node, "names", &names);
        let before = std::mem::replace(&mut self.slots[node.0].host_network.names, names);
        self.note_names(node, before.late);
    }

    /// Returns the name service of a node.
    pub(crate) fn name_service(&self, node: NodeIdx) -> &NameService {
        &self.slots[node.0].host_network.names
    }

    /// Records until when lookups of a node may report names as missing. Lookups in flight are answered `late` later.
    pub(in crate::cluster) fn note_names(&mut self, node: NodeIdx, late: Duration) {
        let now = self.now;
        let names = &self.slots[node.0].host_network.names;
        let kind = FaultKind::Nameless(node);
        let is_missing = names.missing_until > now;
        let until = names.missing_until.max(now) + names.late.max(late);
        let mut faults = self.history.faults.iter_mut().rev();
        match faults.find(|fault| fault.kind == kind && fault.to.is_some_and(|to| to >= now)) {
            Some(fault) => fault.to = Some(until),
            None if is_missing => self.history.faults.push(Fault { kind, from: now, to: Some(until) }),
            None => {}
        }
    }

    /// Answers a node's lookup of all its seeds.
    pub(in crate::cluster) fn answer_lookups(&mut self, at: NodeIdx) {
        let now = self.now;
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut() else { return };
        let local = process.local(now);
        let seeds = &slot.options.config.seeds;
        let names = &slot.host_network.names;
        let lookup = |seed: usize| if names.knows(seed, now) { seeds[seed].parse().ok() } else { None };
        let found: Vec<Option<SocketAddr>> = (0..seeds.len()).map(lookup).collect();
        let addrs: Vec<SocketAddr> = found.iter().flatten().copied().collect();
        let is_complete = (0..seeds.len()).all(|seed| names.knows(seed, now));

        match addrs.is_empty() && !is_complete {
            true => self.trace.show(now, at, "seeds", &"missing"),
            false => self.trace.show(now, at, "seeds", &addrs),
        }

        // Once a node has received all seeds in one list, it keeps receiving them that way.
        if is_complete || process.knows_seeds && !addrs.is_empty() {
            process.knows_seeds = true;
            process.node.handle_seeds(local, &addrs);
            return;
        }
        for (seed, addr) in found.into_iter().enumerate() {
            let lookup = addr.map_or(Lookup::Missing, |addr| Lookup::Found(vec![addr]));
            process.node.handle_seed(local, seed, lookup);
        }
    }
}

#[cfg(test)]
mod tests {
    use haulout::Standing;

    use super::*;
    use crate::Options;
    use crate::cluster::HostNetwork;

    /// Goal: a seed with a missing name is found later, and the other one at once. Method: a new node can resolve a seed that is down,
    /// but not yet the one that is alive.
    #[test]
    fn a_node_waits_for_the_name_that_is_missing() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.converge(Duration::from_secs(30));
        cluster.crash(a);
        let missing_until = cluster.now() + Duration::from_secs(10);
        let names = NameService { missing_until, missing: vec![b.0], ..NameService::default() };
        let c = cluster.add_node_within(HostNetwork { names, ..HostNetwork::default() }, "c", cluster.node_options());
        let standing = |cluster: &Cluster| cluster.node(c).map(haulout::proto::Node::standing);
        cluster.run_for(Duration::from_secs(9));
        assert_eq!(standing(&cluster), Some(Standing::Looking));
        cluster.run_for(Duration::from_secs(3));
        assert_eq!(standing(&cluster), Some(Standing::Member));
        let faults = cluster.history().faults.iter().filter(|fault| fault.kind == FaultKind::Nameless(c));
        assert_eq!(faults.map(|fault| fault.to).collect::<Vec<_>>(), [Some(missing_until)]);
    }
}
