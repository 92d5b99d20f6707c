//! Fault injection for links: cuts, clogs, rejections and degraded links.

use std::collections::BTreeMap;

use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::cluster::{Cluster, Origin, Scheduled};
use crate::network::{Class, Link, LostTo, Severity};

/// How many bytes of datagrams wait for a clogged link.
const CLOG_BYTES_MAX: usize = 64 * 1024;

/// The datagrams that wait for clogged links.
pub(in crate::cluster) type Clogs = BTreeMap<(NodeIdx, NodeIdx), Vec<Waiting>>;

/// A datagram that waits for a clogged link.
pub(in crate::cluster) struct Waiting {
    from: NodeIdx,
    to: NodeIdx,
    origin: Origin,
    bytes: Vec<u8>,
}

impl Cluster {
    /// Cuts the links between two nodes in both directions.
    pub fn cut(&mut self, a: NodeIdx, b: NodeIdx) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Cuts the link from one node to another.
    pub fn cut_one_way(&mut self, from: NodeIdx, to: NodeIdx) {
        self.cut_class(from, to, Class::All);
    }

    /// Cuts one class of traffic from one node to another, in addition to existing cuts. Cutting connections in one direction also
    /// stops the acknowledgements for the other direction, but data sent in that direction still arrives.
    pub fn cut_class(&mut self, from: NodeIdx, to: NodeIdx, class: Class) {
        if self.network.cut(from, to, class) {
            match class {
                Class::All => self.trace.show(self.now, from, "cut", &to),
                class => self.trace.show(self.now, from, "cut", &(to, class)),
            }
            self.note_cut(from, to);
        }
    }

    /// Cuts every link between these nodes and all others.
    pub fn split(&mut self, side: &[NodeIdx]) {
        for other in self.nodes().filter(|node| !side.contains(node)) {
            for &node in side {
                self.cut(node, other);
            }
        }
    }

    /// Restores the links between two nodes.
    #[doc(alias = "restore")]
    pub fn mend(&mut self, a: NodeIdx, b: NodeIdx) {
        self.mend_class(a, b, Class::All);
        self.mend_class(b, a, Class::All);
    }

    /// Restores one class of traffic from one node to another.
    pub fn mend_class(&mut self, from: NodeIdx, to: NodeIdx, class: Class) {
        if self.network.mend(from, to, class) {
            match class {
                Class::All => self.trace.show(self.now, from, "mended", &to),
                class => self.trace.show(self.now, from, "mended", &(to, class)),
            }
            self.note_cut(from, to);
        }
    }

    /// Returns all cuts.
    pub fn cuts(&self) -> Vec<(NodeIdx, NodeIdx, Class)> {
        self.network.cuts()
    }

    /// Removes all cuts, clogs and rejections. Other properties of the links do not change.
    pub fn heal(&mut self) {
        for (from, to, _) in self.network.cuts() {
            self.mend(from, to);
        }
        for (from, to) in self.network.clogs() {
            self.unclog(from, to);
        }
        for (from, to) in self.network.rejections() {
            self.admit(from, to);
        }
    }

    /// Holds up all traffic from one node to another. Up to 64 KiB of datagrams wait, and the rest are lost. Connections stall, and
    /// break after the same time as under a cut.
    pub fn clog(&mut self, from: NodeIdx, to: NodeIdx) {
        if self.network.set_clogged(from, to, true) {
            self.trace.show(self.now, from, "clogged", &to);
            self.history.begin_fault(FaultKind::Clogged(from, to), self.now);
        }
    }

    /// Delivers at once all traffic that was held up from one node to another.
    pub fn unclog(&mut self, from: NodeIdx, to: NodeIdx) {
        if !self.network.set_clogged(from, to, false) {
            return;
        }
        self.trace.show(self.now, from, "unclogged", &to);
        self.history.end_faults(self.now, |kind| kind == FaultKind::Clogged(from, to));
        let waiting = self.clogs.remove(&self.machines(from, to)).unwrap_or_default();
        for Waiting { from, to, origin, bytes } in waiting {
            self.queue.push(self.now, Scheduled::Arrival { from, to, origin, bytes });
        }
        self.with_streams(|streams, world| streams.unclogged(world, from, to));
    }

    /// Queues a datagram until its link is unclogged, if there is room.
    pub(in crate::cluster) fn wait_for_unclogging(
        &mut self,
        from: NodeIdx,
        to: NodeIdx,
        origin: Origin,
        bytes: Vec<u8>,
    ) {
        let waiting = self.clogs.entry(self.machines(from, to)).or_default();
        let size: usize = waiting.iter().map(|waiting| waiting.bytes.len()).sum();
        if size + bytes.len() > CLOG_BYTES_MAX {
            self.traffic.lost(LostTo::Queue);
        } else {
            waiting.push(Waiting { from, to, origin, bytes });
        }
    }

    /// Makes a firewall refuse every connection from one node to another, although the process there is alive. Existing connections
    /// between the two break. Datagrams pass.
    pub fn reject(&mut self, from: NodeIdx, to: NodeIdx) {
        if self.network.set_rejects(from, to, true) {
            self.trace.show(self.now, from, "rejected", &to);
            self.history.begin_fault(FaultKind::Rejects(from, to), self.now);
            self.with_streams(|streams, world| streams.rejected(world, from, to));
        }
    }

    /// Undoes [`reject`](Self::reject).
    pub fn admit(&mut self, from: NodeIdx, to: NodeIdx) {
        if self.network.set_rejects(from, to, false) {
            self.trace.show(self.now, from, "admitted", &to);
            self.history.end_faults(self.now, |kind| kind == FaultKind::Rejects(from, to));
        }
    }

    /// Resets every connection between two nodes, like a middlebox that loses its state.
    pub fn reset_streams(&mut self, one: NodeIdx, other: NodeIdx) {
        self.trace.show(self.now, one, "streams reset", &other);
        self.with_streams(|streams, world| streams.rejected(world, one, other));
    }

    /// Sets the behaviour of all links that have no override.
    pub fn set_link(&mut self, link: Link) {
        self.network.set_default(link);
        self.note_weather();
    }

    /// Sets or removes the override for one direction of a link.
    pub fn set_link_between(&mut self, from: NodeIdx, to: NodeIdx, link: Option<Link>) {
        self.network.set_link(from, to, link);
        let kind = FaultKind::Degraded(from, to);
        self.history.end_faults(self.now, |other| other == kind);
        let usual = self.network.default_link().severity();
        if link.is_some_and(|link| is_fault_beside(link.severity(), usual)) {
            self.history.begin_fault(kind, self.now);
        }
    }

    fn machines(&self, from: NodeIdx, to: NodeIdx) -> (NodeIdx, NodeIdx) {
        (self.network.machine(from), self.network.machine(to))
    }

    /// Records all current cuts of a link as one fault.
    fn note_cut(&mut self, from: NodeIdx, to: NodeIdx) {
        let cut = self.network.cut_between(from, to);
        let (from, to) = self.machines(from, to);
        self.history.end_faults(self.now, |kind| matches!(kind, FaultKind::Cut(a, b, _) if (a, b) == (from, to)));
        if let Some(class) = cut {
            self.history.begin_fault(FaultKind::Cut(from, to, class), self.now);
        }
    }

    /// Records the quality of the default link as faults: one for loss, and one for anything else that is worse than an ordinary
    /// network.
    pub(in crate::cluster) fn note_weather(&mut self) {
        let now = self.now;
        let link = self.network.default_link();
        self.history.end_faults(now, |kind| matches!(kind, FaultKind::Loss(_) | FaultKind::Weather(_)));
        if link.loss > 0.0 {
            self.history.begin_fault(FaultKind::Loss(link.loss), now);
        }
        let lossless = Link { loss: 0.0, ..link }.severity();
        if is_fault_beside(lossless, Link::default().severity()) {
            self.history.begin_fault(FaultKind::Weather(link.severity()), now);
        }
    }
}

/// Whether a link is worse than the usual one by more than an ordinary delay.
fn is_fault_beside(link: Severity, usual: Severity) -> bool {
    let delay_max = usual.delay_max.max(Link::ORDINARY_DELAY_MAX);
    link.is_worse_than(&Severity { delay_max, ..usual })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Range};

    /// Goal: an ordinary delay excuses nothing. Method: one link gets it and then all do, in networks with and without loss.
    #[test]
    fn only_a_delay_above_25_ms_is_a_fault() {
        for (loss, delay, expected) in [(0.0, 25, 0), (0.01, 25, 0), (0.0, 26, 2), (0.01, 26, 2)] {
            let usual = Link { loss, ..Link::default() };
            let mut cluster = Cluster::new(Options { link: usual, ..Options::default() });
            let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
            let slower = Link { delay: Range::millis(1, delay), ..usual };
            cluster.set_link_between(a, b, Some(slower));
            cluster.set_link(slower);
            let faults = cluster.history().faults.iter().filter(|fault| !matches!(fault.kind, FaultKind::Loss(_)));
            assert_eq!(faults.count(), expected, "{slower:?}");
        }
    }
}
