//! Fault injection for nodes and packets. Nodes start, crash, pause and leave. Packets are held, dropped and replayed.

pub(super) mod cpu_contention;
pub(super) mod duplicate_processes;
pub(super) mod firewall;
pub(super) mod links;
pub(super) mod name_service;
pub(super) mod packet_filters;
pub(super) mod slow_nodes;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{InstanceId, Node, NodeParams};
use haulout::{ChildSpec, Config, Standing};

use super::options::address;
use super::{Clock, Cluster, HostNetwork, NodeOptions, NodeState, Origin, Process, Resume, Slot};
use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::checker::history::{FaultKind, Life, LifeEnd};
use crate::streams::End;

/// The wall clock at the beginning of every simulation: 2025-01-01.
const WALL_MS_AT_ZERO: u64 = 1_735_689_600_000;

/// Exceeds the number of hosts. The addresses of readdressed hosts are numbered from here.
const HOSTS_MAX: usize = 1 << 16;

/// A packet that a node sends, as the hook of [`Cluster::on_packet`] sees it before it reaches the network.
#[derive(Clone, Copy, Debug)]
pub struct Packet<'a> {
    /// The sender.
    pub from: NodeIdx,
    /// The recipient.
    pub to: NodeIdx,
    /// Whether it is a frame on a connection rather than a datagram.
    pub is_stream: bool,
    /// Its bytes.
    pub bytes: &'a [u8],
}

/// What to do with a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The network handles it as usual.
    Pass,
    /// It is lost. A connection can't lose a frame, so it breaks instead.
    Drop,
    /// It waits for [`Cluster::release`]. On a connection, all later frames wait too.
    Hold,
    /// It is delayed by this much.
    Delay(Duration),
    /// This many extra copies are sent. A connection sends it only once.
    Duplicate(usize),
    /// It arrives, and a copy arrives this much later. A connection sends it only once.
    Again(Duration),
}

pub(super) type Hook = Box<dyn FnMut(Packet<'_>) -> Treatment>;

/// A packet that waits to be released.
pub(super) enum Held {
    Datagram { from: NodeIdx, to: NodeIdx, origin: Origin, bytes: Vec<u8> },
    Frame(End, Vec<u8>),
    Close(End),
}

/// The default weight of a node.
const WEIGHT: u16 = 100;

impl Held {
    fn is_on(&self, end: End) -> bool {
        matches!(self, Held::Frame(on, _) | Held::Close(on) if *on == end)
    }
}

impl Cluster {
    /// Adds a node and starts it. The node joins its scopes.
    ///
    /// # Panics
    /// If its configuration is invalid.
    #[track_caller]
    pub fn add_node(&mut self, name: &str) -> NodeIdx {
        let options = self.node_options();
        self.add_node_with(name, options)
    }

    /// Returns the default options of a node, to modify and pass to [`add_node_with`](Self::add_node_with).
    pub fn node_options(&self) -> NodeOptions {
        NodeOptions {
            kinds: self.options.kinds.clone(),
            labels: BTreeMap::new(),
            weight: WEIGHT,
            children: Vec::new(),
            joins: true,
            scopes: self.options.scopes.iter().map(|name| (name.clone(), WEIGHT)).collect(),
            config: Config {
                seeds: (0..self.options.seed_nodes).map(|seed| address(NodeIdx(seed)).to_string()).collect(),
                security: self.options.security(),
                ..self.options.config.clone()
            },
            instance: None,
            clock_ahead: None,
            drift_ppm: 0,
            wall_offset_ms: 0,
        }
    }

    /// Adds a node with these options and starts it.
    ///
    /// # Panics
    /// If its configuration is invalid.
    #[track_caller]
    pub fn add_node_with(&mut self, name: &str, options: NodeOptions) -> NodeIdx {
        self.add_node_within(HostNetwork::default(), name, options)
    }

    /// Like `add_node_with`, with a given name service and firewall.
    #[track_caller]
    pub(crate) fn add_node_within(
        &mut self,
        host_network: HostNetwork,
        name: &str,
        mut options: NodeOptions,
    ) -> NodeIdx {
        let addr = address(NodeIdx(self.slots.len()));
        options.config.name = Some(name.into());
        options.config.bind = addr;
        let node = self.push_slot(name, addr, options, host_network);
        self.note_names(node, Duration::ZERO);
        self.by_addr.insert(addr, node);
        self.restart(node);
        node
    }

    pub(super) fn push_slot(
        &mut self,
        name: &str,
        addr: SocketAddr,
        options: NodeOptions,
        host_network: HostNetwork,
    ) -> NodeIdx {
        let node = NodeIdx(self.slots.len());
        let stream = |name| Random::numbered(self.options.seed, name, node.0 as u64);
        self.slots.push(Slot {
            name: name.into(),
            addr,
            options,
            host_network,
            state: NodeState::Down,
            boots: 0,
            process: None,
            boot_random: stream("births"),
            lateness: stream("lateness"),
            slow: None,
            slowness: stream("slowness"),
            twins: None,
            events: Vec::new(),
            members: Default::default(),
            standing: Standing::Looking,
        });
        node
    }

    /// Returns the options of a node. Changes take effect at its next start.
    pub fn node_options_mut(&mut self, node: NodeIdx) -> &mut NodeOptions {
        &mut self.slots[node.0].options
    }

    /// Gives the host of a node that is down a new address. Seeds must keep theirs, or other nodes could not find them.
    ///
    /// # Panics
    /// If the node is not down, or is a seed.
    #[track_caller]
    pub fn readdress(&mut self, node: NodeIdx) {
        assert!(self.slots[node.0].process.is_none(), "{} runs", self.name(node));
        assert!(node.0 >= self.options.seed_nodes, "{} is a seed", self.name(node));
        let slot = &mut self.slots[node.0];
        let addr = address(NodeIdx(node.0 + slot.boots as usize * HOSTS_MAX));
        self.by_addr.remove(&slot.addr);
        slot.addr = addr;
        slot.options.config.bind = addr;
        self.by_addr.insert(addr, node);
    }

    /// Sets the start-up children of a node from its next start on, as a new deployment would.
    pub fn relist(&mut self, node: NodeIdx, children: Vec<ChildSpec>) {
        self.slots[node.0].options.children = children;
    }

    /// Starts a node that is down, with the same name and address and a new instance.
    ///
    /// # Panics
    /// If it is not down, if it is a [twin](Self::add_twin), or if its configuration is invalid.
    #[track_caller]
    pub fn restart(&mut self, node: NodeIdx) {
        assert!(self.twin_of(node).is_none(), "{} is a twin; add another", self.name(node));
        self.boot(node);
    }

    #[track_caller]
    pub(super) fn boot(&mut self, node: NodeIdx) {
        let slot = &mut self.slots[node.0];
        assert!(slot.process.is_none(), "{} runs already", slot.name);
        let drawn = InstanceId::new(slot.boot_random.bits());
        let instance = slot.options.instance.unwrap_or(drawn);
        let drawn = slot.boot_random.duration(Range::new(Duration::ZERO, self.options.clock_ahead_max));
        let ahead = slot.options.clock_ahead.unwrap_or(drawn);
        let clock = Clock::new(self.now, ahead, slot.options.drift_ppm);
        let wall_ms = WALL_MS_AT_ZERO.saturating_add_signed(slot.options.wall_offset_ms);
        let params = NodeParams {
            addr: slot.addr,
            instance,
            seed: slot.boot_random.seed(),
            wall_ms_at_zero: wall_ms.saturating_sub(ahead.as_millis() as u64),
            rules: self.options.sabotage,
            fault_sites: self.options.fault_sites,
            fanout: self.options.fanout,
        };

        let machine = match Node::new(&slot.options.config, params, clock.local(self.now)) {
            Ok(machine) if self.children_reply => machine.serving_calls(),
            Ok(machine) => machine,
            Err(error) => panic!("{}: {error}", slot.name),
        };
        let rpc_state = self.new_rpc_state(&machine, instance);

        let slot = &mut self.slots[node.0];
        slot.boots += 1;
        slot.state = NodeState::Up;
        slot.members.clear();
        slot.process = Some(Process::new(machine, instance, slot.boots, clock, rpc_state));
        let joins = slot.options.joins;

        let told_before = slot.events.len();
        let life = Life { node, instance, from: self.now, told_before, entered: None, to: None, end: None };
        self.history.lives.push(life);
        self.trace.show(self.now, node, "born", &instance);

        self.drain(node);
        if joins {
            self.join_own_scopes(node);
        }
    }

    /// Kills the process of a node (SIGKILL). Its kernel closes its connections and refuses new ones.
    pub fn crash(&mut self, node: NodeIdx) {
        self.end_process(node, NodeState::Down, LifeEnd::Crashed);
    }

    /// Powers off the machine of a node, including its twins. The machine falls silent.
    pub fn lose_power(&mut self, node: NodeIdx) {
        for node in self.on_machine(node) {
            self.end_process(node, NodeState::Off, LifeEnd::PowerLost);
        }
    }

    pub(super) fn process_left(&mut self, node: NodeIdx) {
        self.end_parked(node);
        self.end_process(node, NodeState::Down, LifeEnd::Left);
    }

    fn end_process(&mut self, node: NodeIdx, state: NodeState, how: LifeEnd) {
        let now = self.now;
        let scopes = self.scopes();
        let slot = &mut self.slots[node.0];
        // Keep the members that it last reported.
        for scope in scopes {
            slot.members(scope);
        }
        let Some(process) = slot.process.take() else { return };
        slot.state = state;

        self.trace.show(now, node, "ended", &how);
        self.history.end_life(process.instance, now, how);
        let over = |kind| kind == FaultKind::Paused(node) || matches!(kind, FaultKind::Twin(_, twin) if twin == node);
        self.history.end_faults(now, over);

        let boot = process.boot;
        self.finished.add(process.node.stats());
        process.end(now, &mut self.journal);
        self.with_streams(|streams, world| streams.process_ended(world, node, boot, state == NodeState::Off));
    }

    /// Stops the process of a node (SIGSTOP). Its inputs queue up, and its timers and children are frozen.
    pub fn pause(&mut self, node: NodeIdx) {
        let slot = &mut self.slots[node.0];
        if slot.state == NodeState::Up {
            slot.state = NodeState::Paused;
            self.trace.show(self.now, node, "paused", &());
            self.history.begin_fault(FaultKind::Paused(node), self.now);
        }
    }

    /// Continues a paused process (SIGCONT).
    pub fn resume(&mut self, node: NodeIdx) {
        self.resume_with(node, self.options.resume);
    }

    /// Continues a paused process and chooses what it handles first.
    pub fn resume_with(&mut self, node: NodeIdx, resume: Resume) {
        let slot = &mut self.slots[node.0];
        if slot.state != NodeState::Paused {
            return;
        }
        slot.state = NodeState::Up;
        self.trace.show(self.now, node, "resumed", &());
        self.history.end_faults(self.now, |kind| kind == FaultKind::Paused(node));

        let Some(process) = slot.process.as_mut() else { return };
        let boot = process.boot;
        let waiting = process.take_inbox();
        // Inputs that are still delayed for a slow process are newer than those queued during the pause.
        let has_later = process.late > 0 || self.processor.owes(node);

        if resume == Resume::TimersFirst {
            self.drain(node);
            self.wake(node, boot);
        }
        for input in waiting {
            match has_later {
                true => self.take(node, boot, input),
                false => self.feed(node, boot, input),
            }
        }
        if resume == Resume::PacketsFirst {
            self.wake(node, boot);
        }
    }

    /// Steps the wall clock of a node's machine, by up to years. This takes effect at the node's next start, because a running node
    /// reads the wall clock once and then follows its monotonic clock.
    pub fn step_wall_clock(&mut self, node: NodeIdx, by_ms: i64) {
        let offset = &mut self.slots[node.0].options.wall_offset_ms;
        *offset = offset.saturating_add(by_ms);
        self.trace.show(self.now, node, "wall clock", &by_ms);
    }

    /// Moves the monotonic clock of a node's process forward at once, as if its machine had been suspended for that long in zero
    /// simulated time.
    pub fn jump_clock(&mut self, node: NodeIdx, by: Duration) {
        let slot = &mut self.slots[node.0];
        let Some(process) = slot.process.as_mut() else { return };
        process.clock.jump(by);
        let runs = slot.state == NodeState::Up;
        self.trace.show(self.now, node, "clock jump", &by);
        self.history.note_moment(FaultKind::ClockJump(node), self.now);
        if runs {
            self.plan_timer(node);
        }
    }

    /// Sets what resumed processes handle first from now on.
    pub fn set_resume(&mut self, resume: Resume) {
        self.options.resume = resume;
    }

    /// Passes every packet from now on to `hook`, which decides its fate. The history does not record this as a fault, so it excuses
    /// nothing.
    pub fn on_packet(&mut self, hook: impl FnMut(Packet<'_>) -> Treatment + 'static) {
        self.hook = Some(Box::new(hook));
    }

    /// Drops every packet from now on that matches the predicate.
    pub fn drop_if(&mut self, mut predicate: impl FnMut(Packet<'_>) -> bool + 'static) {
        self.on_packet(move |packet| if predicate(packet) { Treatment::Drop } else { Treatment::Pass });
    }

    /// Removes the hook. Packets that it held stay held.
    pub fn no_hook(&mut self) {
        self.hook = None;
    }

    /// Returns the number of held packets.
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// Releases all held packets, in the order in which they were sent.
    pub fn release(&mut self) {
        for held in std::mem::take(&mut self.held) {
            match held {
                Held::Datagram { from, to, origin, bytes } => self.travel(from, to, origin, Duration::ZERO, bytes),
                Held::Frame(end, bytes) => {
                    self.with_streams(|streams, world| streams.send(world, end, Duration::ZERO, bytes));
                }
                Held::Close(end) => self.with_streams(|streams, world| streams.close(world, end)),
            }
        }
    }

    /// Drops all held packets. Connections with held frames break.
    pub fn drop_held(&mut self) {
        for held in std::mem::take(&mut self.held) {
            if let Held::Frame(end, _) | Held::Close(end) = held {
                self.with_streams(|streams, world| streams.reset(world.now, end));
            }
        }
    }

    /// Delivers a datagram to a node now, as if `from` had sent it, regardless of cuts. This is for forgeries and replays.
    pub fn inject(&mut self, from: NodeIdx, to: NodeIdx, bytes: &[u8]) {
        self.deliver(self.slots[from.0].addr, to, bytes.to_vec());
    }

    pub(super) fn verdict(&mut self, from: NodeIdx, to: NodeIdx, is_stream: bool, bytes: &[u8]) -> Treatment {
        if let Some(hook) = &mut self.hook {
            let treatment = hook(Packet { from, to, is_stream, bytes });
            if treatment != Treatment::Pass {
                return treatment;
            }
        }
        self.sieves.verdict(&self.observer, from, to, bytes)
    }

    pub(super) fn send_frame(&mut self, end: End, bytes: Vec<u8>) {
        self.trace.bytes(self.now, end.node, "send", &bytes);
        self.traffic.frames += 1;
        self.traffic.frame_bytes += bytes.len() as u64;
        let Some(peer) = self.streams.peer(end) else { return };

        let mut verdict = self.verdict(end.node, peer, true, &bytes);
        if self.held.iter().any(|held| held.is_on(end)) {
            verdict = Treatment::Hold;
        }
        match verdict {
            Treatment::Hold => self.held.push(Held::Frame(end, bytes)),
            Treatment::Drop => self.with_streams(|streams, world| streams.reset(world.now, end)),
            Treatment::Delay(extra) => self.with_streams(|streams, world| streams.send(world, end, extra, bytes)),
            Treatment::Pass | Treatment::Duplicate(_) | Treatment::Again(_) => {
                self.with_streams(|streams, world| streams.send(world, end, Duration::ZERO, bytes));
            }
        }
    }

    pub(super) fn close_stream(&mut self, end: End) {
        self.trace.show(self.now, end.node, "close", &end.conn);
        if self.held.iter().any(|held| held.is_on(end)) {
            self.held.push(Held::Close(end));
        } else {
            self.with_streams(|streams, world| streams.close(world, end));
        }
    }
}
