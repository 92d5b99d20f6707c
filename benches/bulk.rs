//! The cost of the state machine when many children start at once. Three nodes run in one thread, with inputs batched as in the
//! runtime. Only the kernel and the children's tasks are left out.

mod timing;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::{
    ChildEvent, ChildSet, Command, ConnId, InstanceId, Node, NodeParams, Output, Reply, RequestId, Rules, ScopeId,
    ScopeSetup, StreamEvent, Time,
};
use haulout::{ChildSpec, Config, Kind, Profile};

/// The numbers of children to measure.
const CHILDREN: [usize; 3] = [1_000, 10_000, 100_000];

/// A numeric argument replaces [`CHILDREN`], whose values are too large for a profiler that counts instructions.
fn main() {
    timing::print_header();
    let given = std::env::args().find_map(|argument| argument.parse().ok());
    for children in given.map_or(CHILDREN.to_vec(), |children| vec![children]) {
        timing::time(&format!("start {children}"), 3, Trio::settled, |trio| start_many(trio, children));
        timing::time(&format!("apply {children}"), 3, Trio::settled, |trio| apply(trio, children));
    }
}

enum Packet {
    Datagram(SocketAddr, Vec<u8>),
    Stream(ConnId, Option<SocketAddr>, Vec<u8>),
}

/// Three nodes and the packets in flight between them.
struct Trio {
    nodes: Vec<Node>,
    inboxes: Vec<VecDeque<Packet>>,
    /// The other end of each connection.
    ends: BTreeMap<(usize, ConnId), (usize, ConnId)>,
    accepted: u64,
    now: Time,
    running: usize,
    replies: usize,
}

impl Trio {
    fn addr(node: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, node as u8 + 1], 7946))
    }

    fn settled() -> Self {
        let mut trio = Trio {
            nodes: Vec::new(),
            inboxes: (0..3).map(|_| VecDeque::new()).collect(),
            ends: BTreeMap::new(),
            accepted: 0,
            now: Time::from_nanos(1),
            running: 0,
            replies: 0,
        };
        for node in 0..3 {
            let config = Config {
                profile: Profile::Local,
                seeds: vec![Trio::addr(0).to_string()],
                settle_timeout: Some(Duration::from_millis(100)),
                ..Config::default()
            };
            let params = NodeParams {
                addr: Trio::addr(node),
                instance: InstanceId::new(node as u64 + 1),
                seed: [node as u8; 32],
                wall_ms_at_zero: 0,
                rules: Rules::default(),
                fault_sites: Default::default(),
                fanout: Default::default(),
            };
            let mut node = Node::new(&config, params, trio.now).expect("a valid configuration");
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
            node.command(trio.now, RequestId(u64::MAX), Command::JoinScope(setup));
            trio.nodes.push(node);
        }
        while !trio.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 2) {
            trio.round(Duration::from_millis(1));
        }
        // Wait out the period in which new members are synchronised immediately.
        for _ in 0..3_000 {
            trio.round(Duration::from_millis(1));
        }
        trio
    }

    /// Advances time, gives each node its incoming packets as one batch, and drains its outputs.
    fn round(&mut self, passed: Duration) {
        self.now = self.now + passed;
        for index in 0..3 {
            let now = self.now;
            for packet in std::mem::take(&mut self.inboxes[index]) {
                match packet {
                    Packet::Datagram(from, bytes) => self.nodes[index].handle_datagram(now, from, &bytes),
                    Packet::Stream(conn, Some(from), _) => {
                        self.nodes[index].handle_stream(now, conn, StreamEvent::Accepted { from });
                    }
                    Packet::Stream(conn, None, bytes) => {
                        self.nodes[index].handle_stream(now, conn, StreamEvent::Frame(&bytes));
                    }
                }
            }
            self.nodes[index].handle_timeout(now);
            self.drain(index);
        }
    }

    fn drain(&mut self, index: usize) {
        while self.drain_once(index) {}
    }

    /// Drains a node's outputs, then reports the children that it started as running. Returns whether there were any.
    fn drain_once(&mut self, index: usize) -> bool {
        let now = self.now;
        let node_of = |addr: SocketAddr| (0..3).find(|&node| Trio::addr(node) == addr);
        let mut started = Vec::new();
        loop {
            while let Some(transmit) = self.nodes[index].poll_transmit(now) {
                if let Some(to) = node_of(transmit.to) {
                    self.inboxes[to].push_back(Packet::Datagram(Trio::addr(index), transmit.bytes.to_vec()));
                }
            }
            let Some(output) = self.nodes[index].poll_output() else { break };
            match output {
                Output::Connect { conn, to } => {
                    let to = node_of(to).expect("only the three are dialled");
                    self.accepted += 1;
                    let other = ConnId::accepted(self.accepted);
                    self.ends.insert((index, conn), (to, other));
                    self.ends.insert((to, other), (index, conn));
                    self.inboxes[to].push_back(Packet::Stream(other, Some(Trio::addr(index)), Vec::new()));
                    self.nodes[index].handle_stream(now, conn, StreamEvent::Connected);
                }
                Output::Frame { conn, bytes } => {
                    let (to, other) = self.ends[&(index, conn)];
                    self.inboxes[to].push_back(Packet::Stream(other, None, bytes));
                }
                Output::ReadArguments { run, .. } => {
                    self.nodes[index].handle_child(now, run, ChildEvent::Readable);
                }
                Output::StartChild(start) => started.push(start.run),
                Output::Event { event: haulout::Event::ChildStarted { .. }, .. } => self.running += 1,
                Output::Reply { reply: Reply::Started(_), .. } => self.replies += 1,
                Output::ResolveSeeds => self.nodes[index].handle_seeds(now, &[Trio::addr(0)]),
                _ => {}
            }
        }
        for &run in started.iter() {
            self.nodes[index].handle_child(now, run, ChildEvent::Started);
        }
        !started.is_empty()
    }
}

/// Starts the children from one node, and runs until all are up and the three states are equal.
#[inline(never)]
fn start_many(mut trio: Trio, children: usize) -> Trio {
    let scope = ScopeId::of("bench");
    for n in 0..children {
        let spec = ChildSpec::raw(format!("child-{n}"), "kind", Vec::new()).expect("a short id");
        trio.nodes[0].command(trio.now, RequestId(n as u64), Command::Start { scope, spec, replicated: 0 });
        if n % 1_024 == 0 {
            trio.drain(0);
        }
    }
    until_all_run(trio, children)
}

/// Like [`start_many`], with one `apply`.
#[inline(never)]
fn apply(mut trio: Trio, children: usize) -> Trio {
    let specs = (0..children).map(|n| ChildSpec::raw(format!("child/{n}"), "kind", Vec::new()).expect("a short id"));
    let set = ChildSet::new("child", 1, specs).expect("the ids are unique");
    trio.nodes[0].command(trio.now, RequestId(0), Command::Apply { scope: ScopeId::of("bench"), set });
    until_all_run(trio, children)
}

fn until_all_run(mut trio: Trio, children: usize) -> Trio {
    let scope = ScopeId::of("bench");
    trio.drain(0);
    let is_done = |trio: &Trio| {
        let root = trio.nodes[0].root(scope);
        trio.running == children && trio.nodes.iter().all(|node| node.root(scope) == root)
    };
    while !is_done(&trio) {
        trio.round(Duration::from_micros(100));
    }
    trio
}
