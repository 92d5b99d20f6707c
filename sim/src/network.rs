//! The links between nodes: the fate of each datagram, and the delay of each TCP segment.
//!
//! This module knows nodes only by their index.

mod link;
mod rare_faults;

use std::time::Duration;

use haulout::proto::Time;
use serde::{Deserialize, Serialize};

use crate::NodeIdx;
use crate::base::random::Random;
pub use link::{Link, Severity};
use rare_faults::RareFaults;

/// The class of traffic that a cut affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    /// Everything.
    #[default]
    All,
    /// Datagrams only.
    Datagrams,
    /// TCP connections only.
    Streams,
}

impl Class {
    const DATAGRAMS: u8 = 1;
    const STREAMS: u8 = 2;

    const fn bits(self) -> u8 {
        match self {
            Class::All => Class::DATAGRAMS | Class::STREAMS,
            Class::Datagrams => Class::DATAGRAMS,
            Class::Streams => Class::STREAMS,
        }
    }

    const fn from_bits(bits: u8) -> Option<Self> {
        match bits {
            0 => None,
            Class::DATAGRAMS => Some(Class::Datagrams),
            Class::STREAMS => Some(Class::Streams),
            _ => Some(Class::All),
        }
    }
}

/// The fate of one datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It does not arrive.
    Lost(LostTo),
    /// It arrives.
    Arrives(Arrival),
}

/// The reason why a datagram was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostTo {
    /// The link is cut.
    Cut,
    /// Random loss, or a burst of loss.
    Noise,
    /// It exceeds the link's MTU.
    Mtu,
    /// The link's queue is full.
    Queue,
}

/// When and how a datagram arrives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// Its delay.
    pub after: Duration,
    /// The delay of a duplicate, if there is one.
    pub again: Option<Duration>,
    /// The delay of a much later replay, if there is one.
    pub replay: Option<Duration>,
    /// The damage to the first copy, if any.
    pub damage: Option<Damage>,
}

/// Damage to a datagram in transit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One to three of its bits flip.
    Corrupted(Random),
    /// Its end is cut off.
    Truncated(Random),
}

impl Damage {
    /// Applies the damage to the bytes.
    pub fn apply(&self, bytes: &mut Vec<u8>) {
        match self.clone() {
            Damage::Corrupted(mut random) => {
                for _ in 0..random.between(1, 3) {
                    let bit = random.below(bytes.len() * 8);
                    if let Some(byte) = bytes.get_mut(bit / 8) {
                        *byte ^= 1 << (bit % 8);
                    }
                }
            }
            Damage::Truncated(mut random) => bytes.truncate(random.below(bytes.len())),
        }
    }
}

/// The first retransmission timeout of a lost TCP segment, which is Linux's minimum. It doubles with each attempt.
const RETRANSMIT: Duration = Duration::from_millis(200);
const RETRANSMITS_MAX: u32 = 5;

/// All links, each with its own random stream.
#[derive(Debug)]
pub struct Network {
    seed: u64,
    default: Link,
    /// By sender, then by receiver.
    links: Vec<Vec<State>>,
    /// The machine of each node. Twins share the machine, and so the links, of another node.
    machines: Vec<NodeIdx>,
    stalls: Vec<Stall>,
}

/// A TCP segment that was retransmitted.
#[derive(Debug)]
struct Stall {
    ends: [NodeIdx; 2],
    /// When it was first sent.
    sent: Time,
    /// When it was sent successfully.
    repeated: Time,
}

#[derive(Debug)]
struct State {
    random: Random,
    /// The classes that are cut, as bits.
    cut: u8,
    clogged: bool,
    /// Whether a firewall refuses connections.
    rejects: bool,
    /// Overrides the default behaviour.
    own: Option<Box<Link>>,
    /// The state of the rare faults, if the link ever had any.
    rare_faults: Option<Box<RareFaults>>,
}

/// One link and its current behaviour.
struct Open<'a> {
    random: &'a mut Random,
    cut: u8,
    link: &'a Link,
    /// `None` if the link has no rare faults.
    rare_faults: Option<&'a mut RareFaults>,
}

impl Network {
    /// Creates a network whose links all behave like `default`.
    pub fn new(seed: u64, default: Link) -> Self {
        Network { seed, default, links: Vec::new(), machines: Vec::new(), stalls: Vec::new() }
    }

    /// Returns the behaviour of links without an override.
    pub fn default_link(&self) -> Link {
        self.default
    }

    /// Sets the behaviour of links without an override.
    pub fn set_default(&mut self, link: Link) {
        self.default = link;
    }

    /// Sets or removes the override for the link in this direction.
    pub fn set_link(&mut self, from: NodeIdx, to: NodeIdx, link: Option<Link>) {
        self.state(from, to).own = link.map(Box::new);
    }

    /// Puts a node on the machine of another, so that they share their links.
    pub fn share_machine(&mut self, node: NodeIdx, with: NodeIdx) {
        let machine = self.machine(with);
        let known = self.machines.len();
        self.machines.extend((known..=node.0).map(NodeIdx));
        self.machines[node.0] = machine;
    }

    /// Returns the node whose machine this node is on. That is usually the node itself.
    pub fn machine(&self, node: NodeIdx) -> NodeIdx {
        self.machines.get(node.0).copied().unwrap_or(node)
    }

    /// Cuts a class of traffic in this direction, in addition to existing cuts. Returns whether that changed anything.
    pub fn cut(&mut self, from: NodeIdx, to: NodeIdx, class: Class) -> bool {
        let cut = &mut self.state(from, to).cut;
        let before = *cut;
        *cut |= class.bits();
        *cut != before
    }

    /// Restores a class of traffic in this direction. Returns whether that changed anything.
    pub fn mend(&mut self, from: NodeIdx, to: NodeIdx, class: Class) -> bool {
        let cut = &mut self.state(from, to).cut;
        let before = *cut;
        *cut &= !class.bits();
        *cut != before
    }

    /// Returns the class that is cut in this direction, if any.
    pub fn cut_between(&self, from: NodeIdx, to: NodeIdx) -> Option<Class> {
        self.known(from, to).and_then(|state| Class::from_bits(state.cut))
    }

    /// Whether this class is cut in this direction. For [`Class::All`], whether any class is.
    pub fn is_cut(&self, from: NodeIdx, to: NodeIdx, class: Class) -> bool {
        self.known(from, to).is_some_and(|state| state.cut & class.bits() != 0)
    }

    /// Returns every direction with a cut, and its class.
    pub fn cuts(&self) -> Vec<(NodeIdx, NodeIdx, Class)> {
        self.pairs().filter_map(|(from, to, state)| Some((from, to, Class::from_bits(state.cut)?))).collect()
    }

    /// Clogs or unclogs the link in this direction. Returns whether that changed anything.
    pub fn set_clogged(&mut self, from: NodeIdx, to: NodeIdx, clogged: bool) -> bool {
        let before = std::mem::replace(&mut self.state(from, to).clogged, clogged);
        before != clogged
    }

    /// Whether the link in this direction is clogged, so that its traffic waits.
    pub fn is_clogged(&self, from: NodeIdx, to: NodeIdx) -> bool {
        self.known(from, to).is_some_and(|state| state.clogged)
    }

    /// Returns every direction that is clogged.
    pub fn clogs(&self) -> Vec<(NodeIdx, NodeIdx)> {
        self.pairs().filter(|(.., state)| state.clogged).map(|(from, to, _)| (from, to)).collect()
    }

    /// Sets whether a firewall refuses connections in this direction. Returns whether that changed anything.
    pub fn set_rejects(&mut self, from: NodeIdx, to: NodeIdx, rejects: bool) -> bool {
        let before = std::mem::replace(&mut self.state(from, to).rejects, rejects);
        before != rejects
    }

    /// Whether a firewall refuses connections in this direction.
    pub fn rejects(&self, from: NodeIdx, to: NodeIdx) -> bool {
        self.known(from, to).is_some_and(|state| state.rejects)
    }

    /// Returns every direction in which a firewall refuses connections.
    pub fn rejections(&self) -> Vec<(NodeIdx, NodeIdx)> {
        self.pairs().filter(|(.., state)| state.rejects).map(|(from, to, _)| (from, to)).collect()
    }

    /// Whether a cut or a clog stops connections in this direction.
    pub fn stops_streams(&self, from: NodeIdx, to: NodeIdx) -> bool {
        self.known(from, to).is_some_and(|state| state.clogged || state.cut & Class::STREAMS != 0)
    }

    /// Decides the fate of a datagram.
    pub fn datagram(&mut self, now: Time, from: NodeIdx, to: NodeIdx, bytes: usize) -> Fate {
        let Open { random, cut, link, rare_faults } = self.open(from, to);
        // Consume every random number for every datagram, so that changing one fault does not shift the others.
        let lost = random.chance(link.loss);
        let twice = random.chance(link.duplicate);
        let after = random.duration(link.delay);
        let second = random.duration(link.delay);
        let plain = if cut & Class::DATAGRAMS != 0 {
            Fate::Lost(LostTo::Cut)
        } else if lost {
            Fate::Lost(LostTo::Noise)
        } else {
            Fate::Arrives(Arrival { after, again: twice.then_some(second), replay: None, damage: None })
        };
        match rare_faults {
            None => plain,
            Some(rare_faults) => rare_faults.datagram(link, now, bytes, plain),
        }
    }

    /// Returns the delay of a TCP segment, including retransmissions.
    pub fn segment(&mut self, now: Time, from: NodeIdx, to: NodeIdx, bytes: usize) -> Duration {
        let Open { random, link, rare_faults, .. } = self.open(from, to);
        let delay = random.duration(link.delay);
        let repeated = retransmission_delay(random, link.loss);
        let more = match rare_faults {
            Some(rare_faults) => rare_faults.segment(link, now, bytes),
            None => Duration::ZERO,
        };
        if !repeated.is_zero() {
            self.stalls.push(Stall { ends: [from, to], sent: now, repeated: now + repeated });
        }
        delay + repeated + more
    }

    /// Returns the longest total time, from `from` to `to`, for which segments between a node and one peer waited for a retransmission.
    pub(crate) fn stalled(&self, node: NodeIdx, from: Time, to: Time) -> Duration {
        let mut by_peer: std::collections::BTreeMap<NodeIdx, (Duration, Time)> = Default::default();
        for Stall { ends, sent, repeated } in self.stalls.iter().filter(|stall| stall.ends.contains(&node)) {
            let peer = if ends[0] == node { ends[1] } else { ends[0] };
            let (total, counted) = by_peer.entry(peer).or_insert((Duration::ZERO, from));
            let until = to.min(*repeated);
            *total += until.since(*sent.max(counted));
            *counted = until.max(*counted);
        }
        by_peer.into_values().map(|(total, _)| total).max().unwrap_or_default()
    }

    /// Decides whether a connection is reset while it carries a frame. If so, returns how long each side takes to notice, the sender
    /// first.
    pub fn reset(&mut self, from: NodeIdx, to: NodeIdx) -> Option<[Duration; 2]> {
        let Open { link, rare_faults, .. } = self.open(from, to);
        rare_faults?.reset(link)
    }

    fn pairs(&self) -> impl Iterator<Item = (NodeIdx, NodeIdx, &State)> {
        self.links
            .iter()
            .enumerate()
            .flat_map(|(from, row)| row.iter().enumerate().map(move |(to, state)| (NodeIdx(from), NodeIdx(to), state)))
    }

    fn known(&self, from: NodeIdx, to: NodeIdx) -> Option<&State> {
        self.links.get(self.machine(from).0)?.get(self.machine(to).0)
    }

    fn state(&mut self, from: NodeIdx, to: NodeIdx) -> &mut State {
        let from = self.machine(from);
        let to = self.machine(to);
        state_in(&mut self.links, self.seed, from, to)
    }

    fn open(&mut self, from: NodeIdx, to: NodeIdx) -> Open<'_> {
        let from = self.machine(from);
        let to = self.machine(to);
        let Network { seed, default, links, .. } = self;
        let State { random, cut, own, rare_faults, .. } = state_in(links, *seed, from, to);
        let link = own.as_deref().unwrap_or(default);
        let new_rare_faults = || Box::new(RareFaults::new(*seed, number(from, to)));
        let rare_faults =
            if link.is_plain() { None } else { Some(&mut **rare_faults.get_or_insert_with(new_rare_faults)) };
        Open { random, cut: *cut, link, rare_faults }
    }
}

fn state_in(links: &mut Vec<Vec<State>>, seed: u64, from: NodeIdx, to: NodeIdx) -> &mut State {
    if links.len() <= from.0 {
        links.resize_with(from.0 + 1, Vec::new);
    }
    let row = &mut links[from.0];
    if row.len() <= to.0 {
        row.extend((row.len()..=to.0).map(|to| State {
            random: Random::numbered(seed, "link", number(from, NodeIdx(to))),
            cut: 0,
            clogged: false,
            rejects: false,
            own: None,
            rare_faults: None,
        }));
    }
    &mut row[to.0]
}

/// Returns the number of a link's random streams.
fn number(from: NodeIdx, to: NodeIdx) -> u64 {
    (from.0 as u64) << 32 | to.0 as u64
}

/// Returns the time from the first attempt to send a segment to the last, if each attempt is lost with this probability.
fn retransmission_delay(random: &mut Random, loss: f64) -> Duration {
    let mut lost = 0;
    while lost < RETRANSMITS_MAX && random.chance(loss) {
        lost += 1;
    }
    RETRANSMIT * (2u32.pow(lost) - 1)
}

#[cfg(test)]
mod tests;
