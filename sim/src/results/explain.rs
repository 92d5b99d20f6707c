//! Explains what happened to one child or node, in plain sentences and in order of time: its commands, where it ran, which faults
//! affected the nodes involved, and which members they saw.

mod child;
mod member_views;
mod node;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use haulout::proto::Time;

pub use child::child;
pub use node::node;

use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::cluster::Cluster;
use crate::network::Class;
use crate::results::describe;

/// How much context is included before the first and after the last entry.
const CONTEXT: Duration = Duration::from_secs(20);

/// Sentences with their times.
struct Story {
    lines: Vec<(Time, String)>,
    /// The start of the context.
    from: Time,
    /// The end of the context.
    to: Time,
}

impl Story {
    /// Creates an empty story for this interval.
    fn between(first: Time, last: Time) -> Self {
        Story { lines: Vec::new(), from: first - CONTEXT, to: last + CONTEXT }
    }

    /// Adds a line of context, if it falls within the story.
    fn context(&mut self, at: Time, line: impl Into<String>) {
        if at >= self.from && at <= self.to {
            self.add(at, line);
        }
    }

    /// Adds the start and end of a condition, if it overlaps the story.
    fn span(&mut self, from: Time, to: Option<Time>, begins: String, ends: String) {
        if from > self.to || to.is_some_and(|to| to < self.from) {
            return;
        }
        self.add(from, begins);
        if let Some(to) = to {
            self.context(to, ends);
        }
    }

    fn add(&mut self, at: Time, line: impl Into<String>) {
        self.lines.push((at, line.into()));
    }

    /// Writes the sentences in order of time. Sentences with the same time keep their order.
    fn write(mut self, into: &mut String) {
        self.lines.sort_by_key(|(at, _)| *at);
        for (at, line) in &self.lines {
            // Writing to a String never fails.
            let _ = writeln!(into, "{:>10}  {line}", describe::clock(*at));
        }
    }

    /// Adds the starts and ends of these nodes.
    fn add_lives(&mut self, cluster: &Cluster, nodes: &[NodeIdx]) {
        for life in cluster.history().lives.iter().filter(|life| nodes.contains(&life.node)) {
            let name = describe::instance_named(cluster, life.node, life.instance);
            self.context(life.from, format!("{name} was started (instance {}).", life.instance));
            let (Some(to), Some(end)) = (life.to, life.end) else { continue };
            let runs = cluster.journal().runs().iter();
            let lost = runs.filter(|run| run.instance == life.instance && run.ended == Some(to)).count();
            let with_it = if lost > 0 { format!("; {lost} runs ended with it") } else { String::new() };
            self.context(to, format!("{name} {}{with_it}.", describe::life_end(end)));
        }
    }

    /// Adds the faults that affected these nodes or all nodes. Cuts of a node that began and ended together share one line.
    fn add_faults(&mut self, cluster: &Cluster, nodes: &[NodeIdx]) {
        let mut cuts: Vec<Cuts> = Vec::new();
        for fault in &cluster.history().faults {
            let lasting = describe::lasting(fault.from, fault.to);
            match fault.kind {
                FaultKind::Cut(from, to, Class::All) => {
                    for &node in nodes.iter().filter(|&&node| node == from || node == to) {
                        let cut = Cuts::find_or_add(&mut cuts, node, fault.from, fault.to);
                        if node == from {
                            cut.outbound.push(to);
                        } else {
                            cut.inbound.push(from);
                        }
                    }
                }
                kind => {
                    let about = describe::fault_nodes(kind);
                    if about.is_empty() || about.iter().any(|node| nodes.contains(node)) {
                        let what = describe::fault(cluster, kind);
                        if fault.to == Some(fault.from) {
                            self.add(fault.from, format!("At this moment {what}."));
                            continue;
                        }
                        let begins = format!("From here on {what}, {lasting}.");
                        self.span(fault.from, fault.to, begins, format!("Fault ended: {what}."));
                    }
                }
            }
        }

        for cut in cuts.iter().filter(|cut| !cut.is_reported_for_peer(nodes)) {
            cut.add_to(cluster, self);
        }
    }
}

/// The cuts of one node that began and ended together.
struct Cuts {
    node: NodeIdx,
    from: Time,
    to: Option<Time>,
    /// The nodes that it can't send to.
    outbound: Vec<NodeIdx>,
    /// The nodes that it can't receive from.
    inbound: Vec<NodeIdx>,
}

impl Cuts {
    fn find_or_add(cuts: &mut Vec<Cuts>, node: NodeIdx, from: Time, to: Option<Time>) -> &mut Cuts {
        let found = cuts.iter().rposition(|cut| cut.node == node && cut.from == from && cut.to == to);
        let place = found.unwrap_or(cuts.len());
        if found.is_none() {
            cuts.push(Cuts { node, from, to, outbound: Vec::new(), inbound: Vec::new() });
        }
        &mut cuts[place]
    }

    /// Whether this is a cut between two nodes that is already reported for the other one.
    fn is_reported_for_peer(&self, nodes: &[NodeIdx]) -> bool {
        let others: BTreeSet<NodeIdx> = self.outbound.iter().chain(&self.inbound).copied().collect();
        others.len() == 1 && others.iter().all(|other| *other < self.node && nodes.contains(other))
    }

    fn add_to(&self, cluster: &Cluster, story: &mut Story) {
        let name = cluster.name(self.node);
        let both: Vec<NodeIdx> = self.outbound.iter().copied().filter(|node| self.inbound.contains(node)).collect();
        let only = |side: &[NodeIdx]| side.iter().copied().filter(|node| !both.contains(node)).collect::<Vec<_>>();
        let lasting = describe::lasting(self.from, self.to);
        let sides = [
            (both.clone(), "was cut off from", "was reconnected to"),
            (only(&self.outbound), "could no longer send to", "could again send to"),
            (only(&self.inbound), "could no longer receive from", "could again receive from"),
        ];
        for (others, cut, mended) in sides.iter().filter(|(others, ..)| !others.is_empty()) {
            let others = describe::others(cluster, self.node, self.from, others);
            let begins = format!("{name} {cut} {others}, {lasting}.");
            story.span(self.from, self.to, begins, format!("{name} {mended} {others}."));
        }
    }
}

#[cfg(test)]
mod tests;
