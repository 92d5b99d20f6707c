//! The name service of each host, which may be late, or not know the names of the seeds yet.

use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{Lookup, Time};

use crate::NodeIdx;
use crate::checker::history::{Fault, FaultKind};
use crate::cluster::Cluster;

/// How the name service of a host answers. Default: at once, and every name exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameService {
    /// How long an answer takes, beside [`Options::resolve_delay`](crate::cluster::Options::resolve_delay).
    pub late: Duration,
    /// Until then it says that there are no such names.
    pub missing_until: Time,
    /// The seeds that do not exist until then, by their place in the configuration; empty: none of them exists.
    pub missing: Vec<usize>,
}

impl NameService {
    fn knows(&self, seed: usize, now: Time) -> bool {
        now >= self.missing_until || !(self.missing.is_empty() || self.missing.contains(&seed))
    }
}

impl Cluster {
    /// Changes how the seeds of a node resolve from its next question on. Holds over restarts.
    pub fn set_name_service(&mut self, node: NodeIdx, names: NameService) {
        self.trace.show(self.now, node, "names", &names);
        let before = std::mem::replace(&mut self.slots[node.0].surroundings.names, names);
        self.note_names(node, before.late);
    }

    /// How the seeds of a node resolve.
    pub(crate) fn name_service(&self, node: NodeIdx) -> &NameService {
        &self.slots[node.0].surroundings.names
    }

    /// Notes until when a node may be told that names are missing. Questions that are under way are answered so much later.
    pub(in crate::cluster) fn note_names(&mut self, node: NodeIdx, late: Duration) {
        let (now, names) = (self.now, &self.slots[node.0].surroundings.names);
        let (kind, is_missing) = (FaultKind::Nameless(node), names.missing_until > now);
        let until = names.missing_until.max(now) + names.late.max(late);
        let mut faults = self.history.faults.iter_mut().rev();
        match faults.find(|fault| fault.kind == kind && fault.to.is_some_and(|to| to >= now)) {
            Some(fault) => fault.to = Some(until),
            None if is_missing => self.history.faults.push(Fault { kind, from: now, to: Some(until) }),
            None => {}
        }
    }

    /// The name service answers a node about all of its seeds.
    pub(in crate::cluster) fn answer_lookups(&mut self, at: NodeIdx) {
        let (now, slot) = (self.now, &mut self.slots[at.0]);
        let Some(process) = slot.process.as_mut() else { return };
        let (local, seeds, names) = (process.local(now), &slot.options.config.seeds, &slot.surroundings.names);
        let lookup = |seed: usize| names.knows(seed, now).then(|| seeds[seed].parse().ok()).flatten();
        let found: Vec<Option<SocketAddr>> = (0..seeds.len()).map(lookup).collect();
        let addrs: Vec<SocketAddr> = found.iter().flatten().copied().collect();
        let is_complete = (0..seeds.len()).all(|seed| names.knows(seed, now));
        match addrs.is_empty() && !is_complete {
            true => self.trace.show(now, at, "seeds", &"missing"),
            false => self.trace.show(now, at, "seeds", &addrs),
        }
        // A node that was told of all together knows one list from then on.
        if is_complete || process.knows_seeds && !addrs.is_empty() {
            process.knows_seeds = true;
            return process.node.handle_seeds(local, &addrs);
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
    use crate::cluster::Surroundings;

    /// Goal: a seed whose name is missing is found later, and the other one at once. Method: a node that starts knows the name of
    /// a seed that is down, and not yet that of the one that lives.
    #[test]
    fn a_node_waits_for_the_name_that_is_missing() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.converge(Duration::from_secs(30));
        cluster.crash(a);
        let missing_until = cluster.now() + Duration::from_secs(10);
        let names = NameService { missing_until, missing: vec![b.0], ..NameService::default() };
        let c = cluster.add_node_within(Surroundings { names, ..Surroundings::default() }, "c", cluster.node_options());
        let standing = |cluster: &Cluster| cluster.node(c).map(haulout::proto::Node::standing);
        cluster.run_for(Duration::from_secs(9));
        assert_eq!(standing(&cluster), Some(Standing::Looking));
        cluster.run_for(Duration::from_secs(3));
        assert_eq!(standing(&cluster), Some(Standing::Member));
        let faults = cluster.history().faults.iter().filter(|fault| fault.kind == FaultKind::Nameless(c));
        assert_eq!(faults.map(|fault| fault.to).collect::<Vec<_>>(), [Some(missing_until)]);
    }
}
