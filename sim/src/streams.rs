//! Simulated TCP connections. They deliver in order and with delay, are refused where no process listens, are silent while a process is
//! paused, stall under a cut, and break if the cut lasts.
//!
//! Like [`Network`], this module is pure. Each call returns the steps to schedule ([`Later`]), and each step returns what the ends
//! receive.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{ConnId, Time};

use crate::NodeIdx;
use crate::network::Network;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    /// The node.
    pub node: NodeIdx,
    /// The boot count of its process.
    pub boot: u32,
    /// The id of the connection on that node.
    pub conn: ConnId,
}

/// How the machine of a node responds to a TCP packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    /// The process with this boot count listens, whether running or paused.
    Listening(u32),
    /// The kernel refuses because there is no process, or a firewall refuses.
    Refusing,
    /// The machine does not respond.
    Silent,
}

/// An event at one end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// The outbound connection is open.
    Connected,
    /// An inbound connection was accepted.
    Accepted(SocketAddr),
    /// A frame.
    Frame(Vec<u8>),
    /// No process listens at the dialled address.
    Refused,
    /// The connection has ended.
    Closed,
}

/// A scheduled step of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pipe: u64,
    kind: StepKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StepKind {
    /// The SYN reaches the other side.
    Syn,
    /// The SYN-ACK reaches the dialler.
    SynAck,
    /// The refusal reaches the dialler.
    Refused,
    /// What this side sent arrives.
    Arrive(usize),
    /// This side gives up, because nothing was acknowledged for too long or the other side is gone.
    Break(usize),
}

/// Steps to schedule, with their times.
pub type Later = Vec<(Time, Step)>;

/// The timeouts of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamOptions {
    /// A dial fails if it gets no response for this long.
    pub connect_timeout: Duration,
    /// A connection breaks if a cut stalls it for this long. The idle side notices after the same time again.
    pub break_after: Duration,
}

impl Default for StreamOptions {
    fn default() -> Self {
        StreamOptions { connect_timeout: Duration::from_secs(5), break_after: Duration::from_secs(15) }
    }
}

/// The retry interval of a stalled connection.
const RETRY: Duration = Duration::from_millis(200);
/// The size of an empty segment, which is that of its headers.
const HEADER_BYTES: usize = 60;

/// All connections.
#[derive(Debug, Default)]
#[doc(alias = "connections")]
pub struct Streams {
    options: StreamOptions,
    pipes: BTreeMap<u64, Pipe>,
    ends: BTreeMap<End, (u64, usize)>,
    opened: u64,
    resets: u64,
}

#[derive(Debug)]
struct Pipe {
    nodes: [NodeIdx; 2],
    source: SocketAddr,
    dialled: Time,
    /// The second end is set when the connection is accepted.
    ends: [Option<End>; 2],
    /// Whether each side still receives.
    listens: [bool; 2],
    /// Whether the dialler knows that it is connected.
    connected: bool,
    /// Whether it was reset in transit. Nothing gets through any more, although the ends do not know that yet.
    broken: bool,
    /// What each side has sent and the other has not received.
    sent: [Sent; 2],
}

#[derive(Debug, Default)]
struct Sent {
    items: VecDeque<(Time, Item)>,
    /// When the last item arrives. No later item overtakes it.
    last: Time,
    /// Whether a step is scheduled for the first item.
    armed: bool,
    stalled: Option<Time>,
}

#[derive(Debug)]
enum Item {
    Frame(Vec<u8>),
    Fin,
}

impl Item {
    fn len(&self) -> usize {
        match self {
            Item::Frame(bytes) => bytes.len(),
            Item::Fin => 0,
        }
    }
}

/// The environment of the connections at one moment.
pub struct World<'a> {
    /// The time.
    pub now: Time,
    /// The links.
    pub network: &'a mut Network,
    /// Returns how a node's machine responds.
    pub host: &'a dyn Fn(NodeIdx) -> Host,
}

impl Streams {
    /// Creates an empty set of connections.
    pub fn new(options: StreamOptions) -> Self {
        Streams { options, ..Streams::default() }
    }

    /// Returns the number of connections, including half-open ones.
    pub fn len(&self) -> usize {
        self.pipes.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.pipes.is_empty()
    }

    /// Returns the node at the other end of a connection, if the connection still exists.
    pub fn peer(&self, end: End) -> Option<NodeIdx> {
        let &(pipe, side) = self.ends.get(&end)?;
        Some(self.pipes[&pipe].nodes[1 - side])
    }

    /// Returns how many connections the links have reset.
    pub fn resets(&self) -> u64 {
        self.resets
    }

    /// Returns the end that sent the data arriving in a step, if any arrives.
    pub fn sender(&self, step: Step) -> Option<End> {
        match step.kind {
            StepKind::Arrive(side) => self.pipes.get(&step.pipe)?.ends[side],
            _ => None,
        }
    }

    /// Delivers the data that waited for a link that is no longer clogged.
    pub fn unclogged(&mut self, world: &mut World<'_>, from: NodeIdx, to: NodeIdx) -> Later {
        let machines = [from, to].map(|node| world.network.machine(node));
        let mut later = Later::new();
        for (&pipe, state) in &self.pipes {
            let [one, other] = state.nodes.map(|node| world.network.machine(node));
            for (side, ends) in [[one, other], [other, one]].into_iter().enumerate() {
                if ends == machines && state.sent[side].stalled.is_some() {
                    later.push((world.now, Step { pipe, kind: StepKind::Arrive(side) }));
                }
            }
        }
        later
    }

    /// Opens a connection. `to` is `None` if no node has the address.
    pub fn dial(&mut self, world: &mut World<'_>, end: End, source: SocketAddr, to: Option<NodeIdx>) -> Later {
        self.opened += 1;
        let pipe = self.opened;
        let target = to.unwrap_or(end.node);
        let delay = world.network.segment(world.now, end.node, target, HEADER_BYTES);
        self.ends.insert(end, (pipe, 0));
        self.pipes.insert(
            pipe,
            Pipe {
                nodes: [end.node, target],
                // Use an ephemeral port, which no node may mistake for the address of a member.
                source: SocketAddr::new(source.ip(), 32_768 + (pipe % 28_000) as u16),
                dialled: world.now,
                ends: [Some(end), None],
                listens: [true, false],
                connected: false,
                broken: false,
                sent: Default::default(),
            },
        );
        let kind = if to.is_some() { StepKind::Syn } else { StepKind::Refused };
        vec![(world.now + delay, Step { pipe, kind })]
    }

    /// Breaks all connections between two nodes, as when a rejecting firewall comes up. Both ends are notified.
    pub fn rejected(&mut self, world: &mut World<'_>, one: NodeIdx, other: NodeIdx) -> Later {
        let machines = [one, other].map(|node| world.network.machine(node));
        let mut later = Later::new();
        for (&pipe, state) in &self.pipes {
            let [from, to] = state.nodes.map(|node| world.network.machine(node));
            if [from, to] == machines || [to, from] == machines {
                later.extend([0, 1].map(|side| (world.now, Step { pipe, kind: StepKind::Break(side) })));
            }
        }
        later
    }

    /// Sends a frame. Does nothing if the connection is gone.
    pub fn send(&mut self, world: &mut World<'_>, end: End, extra_delay: Duration, frame: Vec<u8>) -> Later {
        match self.reset_on_its_way(world, end) {
            Some(later) => later,
            None => self.push(world, end, extra_delay, Item::Frame(frame)),
        }
    }

    /// Resets a connection if its link decides so. Data in flight is lost, and each end is notified after its own delay.
    fn reset_on_its_way(&mut self, world: &mut World<'_>, end: End) -> Option<Later> {
        let &(id, side) = self.ends.get(&end)?;
        let pipe = self.pipes.get_mut(&id).filter(|pipe| !pipe.broken)?;
        let [own, others] = world.network.reset(pipe.nodes[side], pipe.nodes[1 - side])?;
        pipe.broken = true;
        self.resets += 1;
        let hears = |after, side| (world.now + after, Step { pipe: id, kind: StepKind::Break(side) });
        Some(vec![hears(own, side), hears(others, 1 - side)])
    }

    /// Closes a connection after the data already sent. This end receives nothing more.
    pub fn close(&mut self, world: &mut World<'_>, end: End) -> Later {
        let later = self.push(world, end, Duration::ZERO, Item::Fin);
        if let Some((pipe, side)) = self.ends.remove(&end)
            && let Some(pipe) = self.pipes.get_mut(&pipe)
        {
            pipe.listens[side] = false;
        }
        later
    }

    /// Resets a connection. Both ends are notified, and data in flight is lost.
    pub fn reset(&mut self, now: Time, end: End) -> Later {
        let Some(&(pipe, _)) = self.ends.get(&end) else { return Vec::new() };
        [0, 1].map(|side| (now, Step { pipe, kind: StepKind::Break(side) })).to_vec()
    }

    /// Handles the end of a process. Its kernel closes its connections, unless the machine is gone too.
    pub fn process_ended(&mut self, world: &mut World<'_>, node: NodeIdx, boot: u32, machine_gone: bool) -> Later {
        let first = End { node, boot, conn: ConnId(0) };
        let last = End { node, boot, conn: ConnId(u64::MAX) };
        let ends: Vec<End> = self.ends.range(first..=last).map(|(&end, _)| end).collect();
        let mut later = Later::new();
        for end in ends {
            if !machine_gone {
                later.extend(self.close(world, end));
            } else if let Some((pipe, side)) = self.ends.remove(&end)
                && let Some(state) = self.pipes.get_mut(&pipe)
            {
                state.listens[side] = false;
                later.push((world.now + self.options.break_after, Step { pipe, kind: StepKind::Break(1 - side) }));
            }
        }
        later
    }

    /// Takes a step that is due. Returns the events at the ends in order, and the next steps.
    pub fn step(&mut self, world: &mut World<'_>, step: Step) -> (Vec<(End, Heard)>, Later) {
        let mut notices = Vec::new();
        let mut later = Later::new();
        match step.kind {
            StepKind::Syn => self.request_arrives(world, step.pipe, &mut notices, &mut later),
            StepKind::SynAck => self.acceptance_arrives(world, step.pipe, &mut notices, &mut later),
            StepKind::Refused => self.end_side(step.pipe, 0, Heard::Refused, &mut notices),
            StepKind::Break(side) => self.end_side(step.pipe, side, Heard::Closed, &mut notices),
            StepKind::Arrive(side) => self.items_arrive(world, step.pipe, side, &mut notices, &mut later),
        }
        (notices, later)
    }

    fn push(&mut self, world: &mut World<'_>, end: End, extra_delay: Duration, item: Item) -> Later {
        let Some(&(id, side)) = self.ends.get(&end) else { return Vec::new() };
        let Some(pipe) = self.pipes.get_mut(&id).filter(|pipe| !pipe.broken) else { return Vec::new() };
        let bytes = HEADER_BYTES + item.len();
        let delay = world.network.segment(world.now, pipe.nodes[side], pipe.nodes[1 - side], bytes) + extra_delay;
        let sent = &mut pipe.sent[side];
        sent.last = sent.last.max(world.now + delay);
        sent.items.push_back((sent.last, item));
        if sent.armed {
            return Vec::new();
        }
        sent.armed = true;
        vec![(sent.last, Step { pipe: id, kind: StepKind::Arrive(side) })]
    }

    fn request_arrives(&mut self, world: &mut World<'_>, id: u64, notices: &mut Vec<(End, Heard)>, later: &mut Later) {
        let Some(pipe) = self.pipes.get_mut(&id).filter(|pipe| !pipe.broken) else { return };
        if !pipe.listens[0] {
            // The dialler went away before its SYN arrived.
            self.remove(id);
            return;
        }

        let [from, to] = pipe.nodes;
        let host = match &*world.network {
            // A firewall on the dialler's side responds regardless of the link.
            network if network.rejects(from, to) => Host::Refusing,
            network if network.stops_streams(from, to) => Host::Silent,
            _ => (world.host)(to),
        };
        let back = world.now + world.network.segment(world.now, to, from, HEADER_BYTES);
        match host {
            Host::Silent if world.now.since(pipe.dialled) >= self.options.connect_timeout => {
                self.end_side(id, 0, Heard::Closed, notices);
            }
            Host::Silent => later.push((world.now + RETRY, Step { pipe: id, kind: StepKind::Syn })),
            Host::Refusing => later.push((back, Step { pipe: id, kind: StepKind::Refused })),
            Host::Listening(boot) => {
                let end = End { node: to, boot, conn: ConnId::accepted(id) };
                pipe.ends[1] = Some(end);
                pipe.listens[1] = true;
                self.ends.insert(end, (id, 1));
                notices.push((end, Heard::Accepted(pipe.source)));
                later.push((back, Step { pipe: id, kind: StepKind::SynAck }));
            }
        }
    }

    fn acceptance_arrives(
        &mut self,
        world: &mut World<'_>,
        id: u64,
        notices: &mut Vec<(End, Heard)>,
        later: &mut Later,
    ) {
        let Some(pipe) = self.pipes.get_mut(&id).filter(|pipe| !pipe.broken) else { return };
        let [from, to] = pipe.nodes;
        if !world.network.stops_streams(to, from) {
            pipe.connected = true;
            if pipe.listens[0]
                && let Some(end) = pipe.ends[0]
            {
                notices.push((end, Heard::Connected));
            }
        } else if world.now.since(pipe.dialled) < self.options.connect_timeout {
            later.push((world.now + RETRY, Step { pipe: id, kind: StepKind::SynAck }));
        } else {
            self.end_side(id, 0, Heard::Closed, notices);
            later.push((world.now + self.options.break_after, Step { pipe: id, kind: StepKind::Break(1) }));
        }
    }

    fn items_arrive(
        &mut self,
        world: &mut World<'_>,
        id: u64,
        side: usize,
        notices: &mut Vec<(End, Heard)>,
        later: &mut Later,
    ) {
        let Some(pipe) = self.pipes.get_mut(&id).filter(|pipe| !pipe.broken) else { return };
        let again = Step { pipe: id, kind: StepKind::Arrive(side) };
        let from = pipe.nodes[side];
        let to = pipe.nodes[1 - side];
        let receiver = pipe.ends[1 - side];
        let ready = if side == 0 { receiver.is_some() } else { pipe.connected };
        let reachable = !world.network.stops_streams(from, to) && (world.host)(to) != Host::Silent;
        let sent = &mut pipe.sent[side];

        if !ready {
            later.push((world.now + RETRY, again));
            return;
        }
        if !reachable {
            let since = *sent.stalled.get_or_insert(world.now);
            if world.now.since(since) < self.options.break_after {
                later.push((world.now + RETRY, again));
            } else {
                self.end_side(id, side, Heard::Closed, notices);
                let silent_side = Step { pipe: id, kind: StepKind::Break(1 - side) };
                later.push((world.now + self.options.break_after, silent_side));
            }
            return;
        }

        sent.stalled = None;
        let Some(receiver) = receiver else { return };
        let refuses = !pipe.listens[1 - side] && pipe.sent[1 - side].items.is_empty();
        let sent = &mut pipe.sent[side];
        if refuses {
            // The receiver is gone and no FIN is in flight, so its kernel responds with a reset.
            let back = world.now + world.network.segment(world.now, to, from, HEADER_BYTES);
            later.push((back, Step { pipe: id, kind: StepKind::Break(side) }));
        }

        while let Some((_, item)) = sent.items.pop_front_if(|(ready, _)| *ready <= world.now) {
            match item {
                Item::Frame(_) if !pipe.listens[1 - side] => {}
                Item::Frame(frame) => notices.push((receiver, Heard::Frame(frame))),
                Item::Fin => {
                    if pipe.listens[1 - side] {
                        notices.push((receiver, Heard::Closed));
                    }
                    self.remove(id);
                    return;
                }
            }
        }

        sent.armed = !sent.items.is_empty();
        if let Some(&(ready, _)) = sent.items.front() {
            later.push((ready, again));
        }
    }

    /// Notifies one side that the connection has ended, if it still receives.
    fn end_side(&mut self, id: u64, side: usize, how: Heard, notices: &mut Vec<(End, Heard)>) {
        let Some(pipe) = self.pipes.get_mut(&id) else { return };
        let listens = std::mem::replace(&mut pipe.listens[side], false);
        if let Some(end) = pipe.ends[side] {
            self.ends.remove(&end);
            if listens {
                notices.push((end, how));
            }
        }
        if pipe.listens == [false, false] {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: u64) {
        let Some(pipe) = self.pipes.remove(&id) else { return };
        for end in pipe.ends.into_iter().flatten() {
            self.ends.remove(&end);
        }
    }
}

#[cfg(test)]
mod tests;
