//! Two nodes without sockets or tasks, connected by a network without delay.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{
    Command, ConnId, InstanceId, Node, NodeParams, Output, RequestId, Rules, ScopeSetup, StreamEvent, Time,
};
use haulout::{Config, Kind, Security};

/// Two nodes whose packets are delivered immediately.
pub(crate) struct Pair {
    pub(crate) nodes: [Node; 2],
    pub(crate) now: Time,
    /// The other end of each connection.
    ends: BTreeMap<(usize, ConnId), ConnId>,
    /// The last datagram that was delivered, and its receiver.
    pub(crate) packet: Vec<u8>,
    pub(crate) receiver: usize,
    /// How many node deadlines have expired.
    pub(crate) wakeups: usize,
    /// The numbers of datagrams and frames delivered, and the bytes in those frames.
    pub(crate) datagrams: usize,
    pub(crate) frames: usize,
    pub(crate) frame_bytes: usize,
}

pub(crate) fn addr(node: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, node as u8 + 1], 7946))
}

impl Pair {
    /// Creates two nodes in the scope "bench" that do not know each other yet.
    pub(crate) fn with_security(security: Security) -> Self {
        let now = Time::from_nanos(1);
        let nodes = [0, 1].map(|number| {
            let config = Config {
                seeds: vec![addr(0).to_string()],
                security: security.clone(),
                settle_timeout: Some(Duration::from_millis(100)),
                ..Config::default()
            };
            let params = NodeParams {
                addr: addr(number),
                instance: InstanceId::new(number as u64 + 1),
                seed: [number as u8; 32],
                wall_ms_at_zero: 0,
                rules: Rules::default(),
                fault_sites: Default::default(),
                fanout: Default::default(),
            };
            let mut node = Node::new(&config, params, now).expect("a valid configuration");
            let setup = ScopeSetup {
                name: "bench".into(),
                kinds: vec![Kind::new("kind").expect("a short kind")],
                weight: 1,
                labels: Vec::new(),
                version: String::new(),
                children: Vec::new(),
                types: Vec::new(),
                on_demand_max: Vec::new(),
                actors: Vec::new(),
                skipping_kinds: Vec::new(),
                has_quarantine: true,
                may_be_reserve: true,
                has_shedding: true,
                load_min: None,
                members_min: 1,
            };
            node.command(now, RequestId(1), Command::JoinScope(setup));
            node
        });
        Pair {
            nodes,
            now,
            ends: BTreeMap::new(),
            packet: Vec::with_capacity(1_400),
            receiver: 0,
            wakeups: 0,
            datagrams: 0,
            frames: 0,
            frame_bytes: 0,
        }
    }

    /// Advances from timer to timer until `is_done`, for at most a day of virtual time.
    pub(crate) fn run_until(&mut self, is_done: impl Fn(&Pair) -> bool) {
        let end = self.now + Duration::from_hours(24);
        while !is_done(self) {
            let timers = self.nodes.iter().filter_map(|node| node.poll_timeout());
            self.now = timers.map(|(at, _)| at).min().expect("a timer").max(self.now);
            assert!(self.now < end, "not done within a day");
            for node in &mut self.nodes {
                self.wakeups += usize::from(node.poll_timeout().is_some_and(|(at, _)| at <= self.now));
                node.handle_timeout(self.now);
            }
            self.carry_all();
        }
    }

    /// Delivers packets until neither node has any output left.
    pub(crate) fn carry_all(&mut self) {
        while self.carry(0) | self.carry(1) {}
    }

    /// Delivers one node's output to the other. Returns whether there was any.
    fn carry(&mut self, from: usize) -> bool {
        let now = self.now;
        let to = 1 - from;
        let mut any = false;
        while let Some(transmit) = self.nodes[from].poll_transmit(now) {
            self.packet.clear();
            self.packet.extend_from_slice(transmit.bytes);
            self.nodes[to].handle_datagram(now, addr(from), &self.packet);
            self.receiver = to;
            self.datagrams += 1;
            any = true;
        }
        while let Some(output) = self.nodes[from].poll_output() {
            any = true;
            match output {
                Output::Connect { conn, .. } => {
                    let other = ConnId::accepted(self.ends.len() as u64);
                    self.ends.extend([((from, conn), other), ((to, other), conn)]);
                    self.nodes[to].handle_stream(now, other, StreamEvent::Accepted { from: addr(from) });
                    self.nodes[from].handle_stream(now, conn, StreamEvent::Connected);
                }
                Output::Frame { conn, bytes } => {
                    self.frames += 1;
                    self.frame_bytes += bytes.len();
                    if let Some(&other) = self.ends.get(&(from, conn)) {
                        self.nodes[to].handle_stream(now, other, StreamEvent::Frame(&bytes));
                    }
                }
                Output::Close { conn } => {
                    if let Some(other) = self.ends.remove(&(from, conn)) {
                        self.nodes[to].handle_stream(now, other, StreamEvent::Closed);
                    }
                }
                Output::ResolveSeeds => self.nodes[from].handle_seeds(now, &[addr(0)]),
                _ => {}
            }
        }
        any
    }
}
