//! Faults that select packets by content. For example, every removal is delayed, or every answer arrives twice.
//!
//! A network may lose, delay and duplicate any packet. Doing so to one kind of packet reaches, within a minute, orders of events that
//! blind chance would need years to produce.

use std::time::Duration;

use haulout::proto::packet::Codec;
use haulout::proto::wire::{Message, ScopeMessage};
use serde::{Deserialize, Serialize};

use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::checker::history::FaultKind;
use crate::cluster::{Cluster, Treatment};

/// A kind of content by which packets can be selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    /// SWIM messages and what is piggybacked on them.
    Gossip,
    /// Member tables.
    Tables,
    /// Starts and updates of children.
    Starts,
    /// Removals of children.
    Removals,
    /// Claims, which say which node runs a child.
    Claims,
    /// Releases of claims.
    Releases,
    /// Requests for permission to start a child.
    Asks,
    /// The answers to those requests.
    Answers,
    /// The steps of a state exchange.
    Pulls,
}

/// What happens to a selected packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sifting {
    /// It is lost. On a connection, the connection breaks.
    Lose,
    /// It is delayed.
    #[default]
    Delay,
    /// It arrives, and a copy arrives later. A connection carries it only once.
    Copy,
}

/// A packet filter: which packets it selects, and what happens to them.
#[derive(Clone, Debug, PartialEq)]
#[doc(alias = "filter")]
pub struct Sieve {
    /// The sender, or `None` for any.
    pub from: Option<NodeIdx>,
    /// The recipient, or `None` for any.
    pub to: Option<NodeIdx>,
    /// A packet is selected if it contains any of these topics.
    pub topics: Vec<Topic>,
    /// What happens to the packets.
    pub does: Sifting,
    /// The delay of the packets or their copies.
    pub by: Range,
}

/// Even a good network causes this much delay now and then, so it excuses nothing.
const MILD_DELAY: Duration = Duration::from_millis(250);

impl Sieve {
    fn is_mild(&self) -> bool {
        match self.does {
            Sifting::Lose => false,
            Sifting::Delay => self.by.max <= MILD_DELAY,
            Sifting::Copy => true,
        }
    }

    fn chooses(&self, from: NodeIdx, to: NodeIdx, topics: &[Topic]) -> bool {
        let is = |wanted: Option<NodeIdx>, node| wanted.is_none_or(|wanted| wanted == node);
        is(self.from, from) && is(self.to, to) && self.topics.iter().any(|topic| topics.contains(topic))
    }
}

/// The packet filters of a cluster, with their own random stream.
pub(in crate::cluster) struct PacketFilters {
    all: Vec<Sieve>,
    random: Random,
}

impl PacketFilters {
    pub(in crate::cluster) fn new(seed: u64) -> Self {
        PacketFilters { all: Vec::new(), random: Random::stream(seed, "sieves") }
    }

    /// Decides what happens to a packet.
    pub(in crate::cluster) fn verdict(&mut self, codec: &Codec, from: NodeIdx, to: NodeIdx, bytes: &[u8]) -> Treatment {
        if self.all.is_empty() {
            return Treatment::Pass;
        }
        let topics = topics(codec, bytes);
        let Some(sieve) = self.all.iter().find(|sieve| sieve.chooses(from, to, &topics)) else {
            return Treatment::Pass;
        };
        match sieve.does {
            Sifting::Lose => Treatment::Drop,
            Sifting::Delay => Treatment::Delay(self.random.duration(sieve.by)),
            Sifting::Copy => Treatment::Again(self.random.duration(sieve.by)),
        }
    }
}

impl Cluster {
    /// Replaces all packet filters. The first filter that selects a packet applies.
    pub fn sift(&mut self, sieves: Vec<Sieve>) {
        let nodes: Vec<NodeIdx> = self.nodes().collect();
        let mut links = Vec::new();
        for sieve in sieves.iter().filter(|sieve| !sieve.is_mild()) {
            let ends = |wanted: Option<NodeIdx>| wanted.map_or_else(|| nodes.clone(), |node| vec![node]);
            for from in ends(sieve.from) {
                for to in ends(sieve.to) {
                    if from != to {
                        links.push((from, to));
                    }
                }
            }
        }

        let goes_on = |kind: FaultKind| matches!(kind, FaultKind::Sifted(from, to) if links.contains(&(from, to)));
        let is_over = |kind: FaultKind| matches!(kind, FaultKind::Sifted(..)) && !goes_on(kind);
        self.history.end_faults(self.now, is_over);
        for (from, to) in links {
            let kind = FaultKind::Sifted(from, to);
            if !self.history.faults.iter().any(|fault| fault.to.is_none() && fault.kind == kind) {
                self.history.begin_fault(kind, self.now);
            }
        }
        self.sieves.all = sieves;
    }
}

/// Returns the topics that a packet contains.
fn topics(codec: &Codec, bytes: &[u8]) -> Vec<Topic> {
    let mut topics = Vec::new();
    let mut opened = Vec::new();
    if let Ok(packet) = codec.peek(bytes, &mut opened) {
        if !packet.swim.is_empty() {
            topics.push(Topic::Gossip);
        }
        read(packet.messages, &mut topics);
    }
    topics
}

fn read(mut messages: &[u8], topics: &mut Vec<Topic>) {
    while let Ok((message, rest)) = postcard::take_from_bytes(messages) {
        messages = rest;
        match &message {
            Message::Table(_) => topics.push(Topic::Tables),
            Message::Relay(_, bytes) | Message::Relayed(_, bytes) => read(bytes, topics),
            Message::Scoped(message) => {
                if let Some(topic) = topic(message) {
                    topics.push(topic);
                }
            }
            _ => {}
        }
    }
}

fn topic(message: &ScopeMessage) -> Option<Topic> {
    match message {
        ScopeMessage::Put(..) | ScopeMessage::PutDirect(..) => Some(Topic::Starts),
        ScopeMessage::Del { .. } => Some(Topic::Removals),
        ScopeMessage::PutOwned(key, _) => key.child().map(|_| Topic::Claims),
        ScopeMessage::DelOwned(..) => Some(Topic::Releases),
        ScopeMessage::Ask(_) => Some(Topic::Asks),
        ScopeMessage::Answer(_) => Some(Topic::Answers),
        ScopeMessage::Exchange(_) => Some(Topic::Pulls),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use haulout::ChildSpec;

    /// Goal: a filter drops the selected packets and is recorded as a fault. Method: starts are copied, then dropped, and the cluster
    /// converges after the filter is removed.
    #[test]
    fn a_filter_drops_the_selected_packets_and_is_recorded() {
        let mut cluster = Cluster::new(Options::seeded(3));
        let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.converge(Duration::from_secs(30));
        let sieve = |does, by| Sieve { from: Some(a), to: Some(b), topics: vec![Topic::Starts], does, by };
        cluster.sift(vec![sieve(Sifting::Copy, Range::millis(500, 500))]);
        assert!(cluster.history().faults.is_empty(), "copies excuse nothing");
        cluster.sift(vec![sieve(Sifting::Lose, Range::ZERO)]);
        let start = cluster.start(a, ChildSpec::raw("child", "kind", Vec::new()).expect("a spec"));
        cluster.wait(start);
        let lost = cluster.traffic().datagrams_lost;
        assert!(lost > 0, "the start is lost on its way");
        cluster.sift(Vec::new());
        let fault = cluster.history().faults.first().expect("it is on record");
        assert!(fault.kind == FaultKind::Sifted(a, b) && fault.to.is_some());
        cluster.converge(Duration::from_mins(1));
    }
}
