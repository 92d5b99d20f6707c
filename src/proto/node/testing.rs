//! A few nodes without sockets or tasks, for unit tests. Packets arrive at once, and time jumps from timer to timer. Use the simulator for
//! clusters under faults. The sample values that unit tests share are here too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::config::Config;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, MemberRecord, Owned};
use crate::proto::scope::Scope;
use crate::proto::wire::ScopeMessage;
use crate::proto::{
    ChildEvent, Command, ConnId, Dot, Epoch, Identity, InstanceId, Node, NodeParams, Output, Reply, RequestId, RunId,
    ScopeId, ScopeSetup, StreamEvent, Time,
};
use crate::spec::{ChildId, ChildSpec, Kind};
use crate::status::reasons::{StartReason, StopReason};
use crate::status::{Event, Location, Outcome};

/// The scope that every node joins.
pub(crate) const SCOPE: &str = "scope";

/// The nodes and the network between them.
#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) nodes: Vec<Node>,
    pub(crate) now: Time,
    /// Nodes that can neither send nor receive.
    pub(crate) cut_off: BTreeSet<usize>,
    /// Children whose `init` fails.
    pub(crate) failing: BTreeSet<ChildId>,
    /// Nodes on which `init` never returns.
    pub(crate) hanging: BTreeSet<usize>,
    /// What runs where.
    pub(crate) running: BTreeMap<(usize, RunId), (ChildId, Epoch)>,
    /// Why runs were started, in order.
    pub(crate) started: Vec<(usize, ChildId, StartReason)>,
    /// Why runs were told to stop, in order.
    pub(crate) stopped: Vec<(usize, ChildId, StopReason)>,
    /// The events that the nodes emitted, in order.
    pub(crate) events: Vec<(usize, Event)>,
    calls: u64,
    replies: BTreeMap<RequestId, Reply>,
    /// The other end of each connection, and its node.
    ends: BTreeMap<(usize, ConnId), (usize, ConnId)>,
}

/// Returns the record of a settled member without kinds.
pub(crate) fn member_record() -> MemberRecord {
    MemberRecord { name: "a".into(), weight: 1, settled: true, joined: 1, ..MemberRecord::default() }
}

fn addr(node: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, node as u8 + 1], 7946))
}

fn index(addr: SocketAddr) -> usize {
    match addr {
        SocketAddr::V4(addr) => usize::from(addr.ip().octets()[3]) - 1,
        SocketAddr::V6(_) => unreachable!("these nodes have none"),
    }
}

/// Returns the spec of a child that runs until it is told to stop.
pub(crate) fn spec(id: &str) -> ChildSpec {
    ChildSpec::raw(id, "kind", "").expect("short names")
}

/// Returns the setup of a scope without kinds or children.
pub(crate) fn setup(name: &str) -> ScopeSetup {
    ScopeSetup {
        name: name.into(),
        weight: 1,
        members_min: 1,
        kinds: Vec::new(),
        types: Vec::new(),
        labels: Vec::new(),
        version: String::new(),
        children: Vec::new(),
        on_demand_max: Vec::new(),
        actors: Vec::new(),
        skipping_kinds: Vec::new(),
        has_quarantine: true,
        may_be_reserve: true,
        has_shedding: true,
        load_min: None,
    }
}

pub(crate) fn at(millis: u64) -> Time {
    Time::ZERO + Duration::from_millis(millis)
}

/// Returns an identity whose instance and port are this number.
pub(crate) fn member(number: u64) -> Identity {
    Identity { addr: ([10, 0, 0, 1], number as u16).into(), bump: 0, instance: InstanceId::new(number) }
}

pub(crate) fn dot(writer: u64, n: u64) -> Dot {
    Dot { writer: InstanceId::new(writer), n }
}

pub(crate) fn key(number: usize) -> ChildKey {
    ChildKey::new(ChildId::new(format!("child-{number}")).expect("a short id"))
}

/// Returns the claim on a running version.
pub(crate) fn claim(version: Dot) -> Owned {
    let state = ClaimState::Running;
    let epoch = Epoch::default();
    Owned::Claim(Claim { state, version, epoch, since_ms: 0, restarts: 0, details: None })
}

impl Nodes {
    /// Creates nodes that have found each other and have settled in one scope.
    pub(crate) fn settled(count: usize) -> Self {
        let mut nodes = Nodes::unsettled(count);
        nodes.run_until(|nodes| {
            let is_ready = |node: &Node| node.is_quiet() && node.active().len() + 1 == count;
            nodes.nodes.iter().all(is_ready)
        });
        nodes
    }

    /// Creates nodes that do not know each other yet.
    pub(crate) fn unsettled(count: usize) -> Self {
        Self::made(count, |node, now| Self::node(node, "haulout", now))
    }

    /// Creates one node for each list of start-up children.
    pub(crate) fn listing(lists: &[Vec<ChildSpec>]) -> Self {
        Self::made(lists.len(), |node, now| Self::joined(node, "haulout", now, Vec::new(), lists[node].clone()))
    }

    fn made(count: usize, make: impl Fn(usize, Time) -> Node) -> Self {
        let now = Time::from_nanos(1);
        let mut nodes = Nodes { nodes: (0..count).map(|node| make(node, now)).collect(), now, ..Nodes::default() };
        nodes.carry_all();
        nodes
    }

    /// Creates a node that has joined the scope. Node 0 is the seed of all nodes.
    pub(crate) fn node(number: usize, cluster: &str, now: Time) -> Node {
        Self::joined(number, cluster, now, Vec::new(), Vec::new())
    }

    /// Creates a node with these labels.
    pub(crate) fn labelled(number: usize, cluster: &str, now: Time, labels: Vec<(String, String)>) -> Node {
        Self::joined(number, cluster, now, labels, Vec::new())
    }

    fn joined(
        number: usize,
        cluster: &str,
        now: Time,
        labels: Vec<(String, String)>,
        children: Vec<ChildSpec>,
    ) -> Node {
        // Tests may stop the only seed.
        let seeds = vec![addr(0).to_string()];
        let config = Config { cluster: cluster.into(), seeds, begin_alone: true, ..Config::default() };
        let birth = NodeParams {
            addr: addr(number),
            instance: InstanceId::new(number as u64 + 1),
            seed: [number as u8; 32],
            wall_ms_at_zero: 0,
            rules: Default::default(),
            fault_sites: Default::default(),
            fanout: Default::default(),
        };
        let mut node = Node::new(&config, birth, now).expect("a valid configuration");
        let kinds = vec![Kind::new("kind").expect("a short kind")];
        node.command(now, RequestId(0), Command::JoinScope(ScopeSetup { kinds, labels, children, ..setup(SCOPE) }));
        node
    }

    /// Sends a command to a node, and returns the reply if it comes at once.
    pub(crate) fn call(&mut self, node: usize, command: Command) -> Option<Reply> {
        let request = self.begin(node, command);
        self.reply(request).cloned()
    }

    /// Sends a command to a node, and waits for the reply.
    #[track_caller]
    pub(crate) fn call_and_wait(&mut self, node: usize, command: Command) -> Reply {
        let request = self.begin(node, command);
        self.run_until(|nodes| nodes.reply(request).is_some());
        self.replies[&request].clone()
    }

    /// Sends a command to a node. Read the reply later with [`reply`](Self::reply).
    pub(crate) fn begin(&mut self, node: usize, command: Command) -> RequestId {
        self.calls += 1;
        let request = RequestId(self.calls);
        self.nodes[node].command(self.now, request, command);
        self.carry_all();
        request
    }

    /// Returns the reply to a command, if there is one yet.
    pub(crate) fn reply(&self, request: RequestId) -> Option<&Reply> {
        self.replies.get(&request)
    }

    /// Starts a child through a node.
    pub(crate) fn start(&mut self, node: usize, spec: ChildSpec) -> Option<Reply> {
        self.call(node, Command::Start { scope: ScopeId::of(SCOPE), spec, replicated: 0 })
    }

    /// Terminates a child through a node.
    pub(crate) fn terminate(&mut self, node: usize, id: &str) -> Option<Reply> {
        let id = ChildId::new(id).expect("a short id");
        self.call(node, Command::Terminate { scope: ScopeId::of(SCOPE), id, replicated: 0 })
    }

    /// Returns where a child runs, according to a node.
    pub(crate) fn whereis(&self, node: usize, id: &str) -> Option<Location> {
        self.nodes[node].whereis(ScopeId::of(SCOPE), &ChildId::new(id).expect("a short id")).flatten()
    }

    /// Returns the nodes on which a child runs, with its epochs.
    pub(crate) fn runs_of(&self, id: &str) -> Vec<(usize, Epoch)> {
        let runs = self.running.iter().filter(|(_, (child, _))| child.as_bytes() == id.as_bytes());
        runs.map(|((node, _), (_, epoch))| (*node, *epoch)).collect()
    }

    /// Makes the run of a child end by itself.
    pub(crate) fn exit(&mut self, id: &str, outcome: Outcome) {
        let run = self.running.iter().find(|(_, (child, _))| child.as_bytes() == id.as_bytes()).map(|(run, _)| *run);
        let (node, run) = run.expect("it runs");
        self.running.remove(&(node, run));
        self.nodes[node].handle_child(self.now, run, ChildEvent::Exited(outcome));
        self.carry_all();
    }

    pub(crate) fn scope(&mut self, node: usize) -> &mut Scope {
        self.nodes[node].scopes.get_mut(&ScopeId::of(SCOPE)).unwrap()
    }

    pub(crate) fn scope_with_context(&mut self, node: usize) -> (&mut Scope, &mut Context) {
        let node = &mut self.nodes[node];
        (node.scopes.get_mut(&ScopeId::of(SCOPE)).unwrap(), &mut node.cx)
    }

    /// Hands a message to a node as if another had sent it.
    pub(crate) fn deliver(&mut self, from: usize, to: usize, message: ScopeMessage) {
        let sender = self.nodes[from].identity();
        let node = &mut self.nodes[to];
        let scope = node.scopes.get_mut(&ScopeId::of(SCOPE)).unwrap();
        scope.handle(&mut node.cx, sender, message, crate::proto::scope::Arrival::Datagram);
        scope.reconcile_dirty(&mut node.cx);
    }

    /// Advances the time.
    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.step(end) {}
        self.now = end;
    }

    /// Advances the time until a condition holds, for an hour at most.
    #[track_caller]
    pub(crate) fn run_until(&mut self, is_so: impl Fn(&Nodes) -> bool) {
        let end = self.now + Duration::from_hours(1);
        while !is_so(self) {
            assert!(self.step(end), "not within an hour");
        }
    }

    /// Advances to the next timer. Returns `false` if there is none before `end`.
    fn step(&mut self, end: Time) -> bool {
        let next = self.nodes.iter().filter_map(Node::poll_timeout).map(|(at, _)| at).min();
        let Some(next) = next.filter(|next| *next <= end) else { return false };
        self.now = next.max(self.now);
        for node in &mut self.nodes {
            if node.poll_timeout().is_some_and(|(at, _)| at <= self.now) {
                node.handle_timeout(self.now);
            }
        }
        self.carry_all();
        true
    }

    /// Delivers all packets and performs all outputs, until none are left.
    pub(crate) fn carry_all(&mut self) {
        loop {
            let mut is_any_carried = false;
            for node in 0..self.nodes.len() {
                is_any_carried |= self.carry(node);
            }
            if !is_any_carried {
                break;
            }
        }
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut_off.contains(&one) || self.cut_off.contains(&other)
    }

    fn carry(&mut self, from: usize) -> bool {
        let mut any = false;
        while let Some(transmit) = self.nodes[from].poll_transmit(self.now) {
            let to = index(transmit.to);
            let bytes = transmit.bytes.to_vec();
            any = true;
            if !self.is_cut(from, to)
                && let Some(node) = self.nodes.get_mut(to)
            {
                node.handle_datagram(self.now, addr(from), &bytes);
            }
        }
        while let Some(output) = self.nodes[from].poll_output() {
            any = true;
            self.act(from, output);
        }
        any
    }

    /// Performs an output of a node.
    fn act(&mut self, from: usize, output: Output) {
        let now = self.now;
        match output {
            Output::Connect { conn, to } => self.connect(from, conn, index(to)),
            Output::Frame { conn, bytes } => {
                if let Some(&(to, other)) = self.ends.get(&(from, conn))
                    && !self.is_cut(from, to)
                {
                    self.nodes[to].handle_stream(now, other, StreamEvent::Frame(&bytes));
                }
            }
            Output::Close { conn } => {
                if let Some((to, other)) = self.ends.remove(&(from, conn)) {
                    self.ends.remove(&(to, other));
                    self.nodes[to].handle_stream(now, other, StreamEvent::Closed);
                }
            }
            Output::ResolveSeeds => self.nodes[from].handle_seeds(now, &[addr(0)]),
            Output::ReadArguments { run, .. } => self.nodes[from].handle_child(now, run, ChildEvent::Readable),
            Output::PrepareChild(start) => self.nodes[from].handle_child(now, start.run, ChildEvent::Prepared),
            Output::StartChild(start) | Output::PermitChild(start) if self.failing.contains(&start.id) => {
                let outcome = Outcome::Error("no".into());
                self.nodes[from].handle_child(now, start.run, ChildEvent::Exited(outcome));
            }
            Output::StartChild(start) | Output::PermitChild(start) => {
                self.started.push((from, start.id.clone(), start.reason));
                self.running.insert((from, start.run), (start.id, start.epoch));
                if !self.hanging.contains(&from) {
                    self.nodes[from].handle_child(now, start.run, ChildEvent::Started);
                }
            }
            Output::StopChild { run, reason, .. } => {
                if let Some((id, _)) = self.running.remove(&(from, run)) {
                    self.stopped.push((from, id, reason));
                }
                self.nodes[from].handle_child(now, run, ChildEvent::Exited(Outcome::Success));
            }
            Output::Reply { request, reply } => {
                self.replies.insert(request, reply);
            }
            Output::Event { event, .. } => self.events.push((from, event)),
            Output::Members { .. } | Output::Standing(_) | Output::Left => {}
            Output::Calls { .. } | Output::CallFrame { .. } | Output::NoCalls { .. } => {}
            Output::MemberDown { .. }
            | Output::CloseIfIdle { .. }
            | Output::CloseIfUnused { .. }
            | Output::WatchUse { .. }
            | Output::CloseWatched { .. }
            | Output::SetShutdownTimeout { .. }
            | Output::HoldWork { .. }
            | Output::BeginGrace { .. }
            | Output::CancelGrace { .. }
            | Output::Evict { .. }
            | Output::DrainCalls
            | Output::CheckCalls { .. }
            | Output::CallsServed { .. }
            | Output::RevokeChild { .. }
            | Output::Lease { .. }
            | Output::Store(_)
            | Output::Loaded { .. }
            | Output::Saved { .. }
            | Output::Committed { .. }
            | Output::Found { .. }
            | Output::TokenChecked { .. }
            | Output::WakeCall { .. }
            | Output::StoreClock { .. } => {}
        }
    }

    fn connect(&mut self, from: usize, conn: ConnId, to: usize) {
        if self.is_cut(from, to) || to >= self.nodes.len() {
            self.nodes[from].handle_stream(self.now, conn, StreamEvent::Closed);
            return;
        }
        let other = ConnId::accepted(self.ends.len() as u64 + conn.0 * 1_000);
        self.ends.extend([((from, conn), (to, other)), ((to, other), (from, conn))]);
        self.nodes[to].handle_stream(self.now, other, StreamEvent::Accepted { from: addr(from) });
        self.nodes[from].handle_stream(self.now, conn, StreamEvent::Connected);
    }
}
