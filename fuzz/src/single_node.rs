//! One real node. The fuzzer controls its peers, users, children and clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::packet::DATAGRAM_BYTES_MAX;
use haulout::proto::{
    ChildEvent, Command, ConnId, Identity, Node, NodeParams, Output, RequestId, RunId, ScopeId, ScopeSetup,
    StreamEvent, Time,
};
use haulout::{ChildId, ChildSpec, Config, Key, Kind, Limits, Outcome, Security, Which};

use crate::peers::{Contents, Peers};
use crate::script::{Report, Step, identity, read};

/// The maximum number of outputs for one input. More counts as a flood.
const OUTPUTS_MAX: usize = 100_000;
/// How many datagrams are kept for replay.
const REPEATED_MAX: usize = 32;
/// The maximum number of wake-ups per virtual second. More counts as a livelock.
const WAKEUPS_PER_SECOND_MAX: usize = 20_000;

/// Sends arbitrary bytes as a datagram, both raw and after a valid header, as an outsider and a member could.
pub fn datagram(bytes: &[u8]) {
    let mut harness = SingleNode::new();
    harness.take(Step::Noise(bytes.to_vec()));
    let (from, rest) = bytes.split_first().unwrap_or((&1, &[]));
    let (swim, noise) = match rest.split_first() {
        Some((len, rest)) => rest.split_at(rest.len().min((*len).into())),
        None => (rest, rest),
    };
    harness.take(Step::Datagram { from: *from, swim: swim.to_vec(), messages: Vec::new(), noise: noise.to_vec() });
    harness.finish();
}

/// Sends arbitrary frames on connections in every state: accepted, connecting, in the handshake, open and persistent.
pub fn stream(bytes: &[u8]) {
    let mut harness = SingleNode::new();
    // Connect to the seed, so that there is a connection in each direction.
    for step in [Step::Seeds(1), Step::Connected(0), Step::Accepted] {
        harness.take(step);
    }
    assert_eq!(harness.streams(), 2, "there is a connection in each direction");
    let is_of_streams = |step: &Step| {
        use Step::{Accepted, Closed, Connected, Frame, NoiseFrame, Refused, Wait};
        matches!(step, Accepted | Connected(_) | Refused(_) | Closed(_) | NoiseFrame { .. } | Frame { .. } | Wait(_))
    };
    for step in read(bytes).into_iter().filter(is_of_streams) {
        harness.take(step);
    }
    harness.finish();
}

/// Runs arbitrary steps on a node, in any order.
pub fn node(bytes: &[u8]) {
    let mut harness = SingleNode::new();
    for step in read(bytes) {
        harness.take(step);
    }
    harness.finish();
}

/// Like [`node`], with encryption. Peers encrypt their packets correctly and answer challenges. Other bytes and replayed packets must
/// change nothing.
pub fn keyed(bytes: &[u8]) {
    let mut harness = SingleNode::keyed();
    for step in read(bytes) {
        harness.take(step);
    }
    harness.finish();
}

/// A node that has settled alone and runs a child.
pub struct SingleNode {
    node: Node,
    scope: ScopeId,
    now: Time,
    /// Open connections, oldest first.
    streams: Vec<ConnId>,
    accepted: u64,
    /// Runs that have not ended.
    runs: BTreeMap<RunId, ChildId>,
    /// Runs that wait for their permission.
    prepared: BTreeSet<RunId>,
    started: BTreeSet<RunId>,
    requests: u64,
    has_left: bool,
    peers: Peers,
    /// The most recent datagrams.
    repeatable: VecDeque<(u8, Vec<u8>)>,
    /// The peers' pending answers to challenges.
    proofs: Vec<(u8, Vec<u8>)>,
}

impl Default for SingleNode {
    fn default() -> Self {
        Self::new()
    }
}

impl SingleNode {
    /// Creates a plaintext node with limits low enough to be reached.
    pub fn new() -> Self {
        SingleNode::with_keys(Vec::new())
    }

    /// Like [`new`](Self::new), with a key.
    pub fn keyed() -> Self {
        SingleNode::with_keys(vec![Key::new([7; 32])])
    }

    fn with_keys(keys: Vec<Key>) -> Self {
        let peers = Peers::new(&keys);
        let Identity { addr, instance, .. } = identity(0);
        let limits = Limits {
            members_max: 12,
            children_max: 12,
            streams_max: 12,
            stream_backlog_bytes_max: 8 * 1024,
            waiting_calls_max: 4,
            starting_max: 3,
            ..Limits::default()
        };
        let security = match peers.are_keyed() {
            true => Security::Keyring { keys, file: None, env: None },
            false => Security::Plaintext { allow_beyond_loopback: true },
        };
        let seeds = vec![identity(1).addr.to_string()];
        let config = Config { name: Some("n0".into()), bind: addr, seeds, security, limits, ..Config::default() };
        let birth = NodeParams {
            addr,
            instance,
            seed: [7; 32],
            wall_ms_at_zero: 0,
            rules: Default::default(),
            fault_sites: Default::default(),
            fanout: Default::default(),
        };
        let node = Node::new(&config, birth, Time::ZERO).expect("a node");
        let mut harness = SingleNode {
            node,
            scope: ScopeId::of("scope"),
            now: Time::ZERO,
            streams: Vec::new(),
            accepted: 0,
            runs: BTreeMap::new(),
            prepared: BTreeSet::new(),
            started: BTreeSet::new(),
            requests: 0,
            has_left: false,
            peers,
            repeatable: VecDeque::new(),
            proofs: Vec::new(),
        };
        let kinds = vec![Kind::new("kind").expect("a kind")];
        let name = "scope".into();
        let version = String::new();
        let children = vec![spec(0, 0)];
        let setup = ScopeSetup {
            name,
            kinds,
            weight: 100,
            labels: Vec::new(),
            version,
            children,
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
        harness.call(Command::JoinScope(setup));
        // A node waits until a seed has resolved. This seed refuses the connection and then disappears, so the node starts alone.
        harness.take(Step::Seeds(1));
        harness.take(Step::Refused(0));
        harness.take(Step::Seeds(0));
        harness.take(Step::Wait(3_000));
        harness.take(Step::Child { run: 0, report: Report::Started });
        assert_eq!(harness.started.len(), 1, "its own child runs");
        harness
    }

    /// Returns the runs that have not reported their start yet.
    pub fn starting(&self) -> Vec<u8> {
        let runs = self.runs.keys().enumerate();
        runs.filter(|(_, run)| !self.started.contains(run)).map(|(place, _)| place as u8).collect()
    }

    /// Returns the number of open connections.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Takes one step, performs the node's outputs, and checks the invariants.
    pub fn take(&mut self, step: Step) {
        if self.has_left {
            return;
        }
        let now = self.now;
        match step {
            Step::Noise(bytes) => self.receive_stale(1, &bytes),
            Step::Datagram { from, swim, messages, noise } => {
                let contents = Contents { swim: &swim, messages: &messages, noise: &noise };
                let datagram = self.peers.datagram(from, contents);
                self.receive(from, datagram);
            }
            Step::MalformedDatagram { from, bytes } => {
                let datagram = self.peers.noise(from, &bytes);
                self.receive(from, datagram);
            }
            Step::Repeat(ago) => {
                let place = self.repeatable.len().saturating_sub(1 + usize::from(ago));
                if let Some((from, datagram)) = self.repeatable.get(place).cloned() {
                    // The first replay may have an effect, if the original arrived before its sender had answered a challenge.
                    self.receive(from, datagram.clone());
                    self.receive_stale(from, &datagram);
                }
            }
            Step::Accepted => {
                self.accepted += 1;
                let conn = ConnId::accepted(self.accepted);
                self.streams.push(conn);
                self.node.handle_stream(now, conn, StreamEvent::Accepted { from: identity(1).addr });
            }
            Step::Connected(stream) => self.on_stream(stream, false, StreamEvent::Connected),
            Step::Refused(stream) => self.on_stream(stream, true, StreamEvent::Refused),
            Step::Closed(stream) => self.on_stream(stream, true, StreamEvent::Closed),
            Step::NoiseFrame { stream, bytes } => self.on_stream(stream, false, StreamEvent::Frame(&bytes)),
            Step::Frame { stream, from, messages, noise } => {
                if let Some(conn) = self.stream(stream) {
                    let contents = Contents { swim: &[], messages: &messages, noise: &noise };
                    let frame = self.peers.frame(conn, from, contents);
                    self.on_stream(stream, false, StreamEvent::Frame(&frame));
                }
            }
            Step::Seeds(peers) => {
                let seeds: Vec<_> = (1..=peers.min(8)).map(|peer| identity(peer).addr).collect();
                self.node.handle_seeds(now, &seeds);
            }
            Step::Child { run, report } => self.report(run, report),
            Step::Wait(millis) => self.pass(Duration::from_millis(millis.into())),
            Step::Pause(millis) => {
                self.now = now + Duration::from_millis(millis.into());
                self.node.handle_timeout(self.now);
            }
            Step::Cancel(ago) => self.node.cancel(RequestId(self.requests.saturating_sub(ago.into()))),
            call => self.user(call),
        }
        self.drain();
        for (from, proof) in std::mem::take(&mut self.proofs) {
            self.receive(from, proof);
            self.drain();
        }
        self.check();
    }

    fn user(&mut self, step: Step) {
        let scope = self.scope;
        match step {
            Step::Start { child, args } => self.call(Command::Start { scope, spec: spec(child, args), replicated: 0 }),
            Step::Update { child, args } => {
                self.call(Command::Update { scope, spec: spec(child, args), replicated: 1 })
            }
            Step::Terminate(child) => self.call(Command::Terminate { scope, id: child_id(child), replicated: 0 }),
            Step::List => self.call(Command::WhichChildren { scope, which: Which::Global }),
            Step::Await(child) => self.call(Command::WaitUntilRunning { scope, id: child_id(child) }),
            Step::Leave(millis) => self.call(Command::Leave { timeout: Duration::from_millis(millis.into()) }),
            other => unreachable!("{other:?} is not a command"),
        }
    }

    fn call(&mut self, command: Command) {
        self.requests += 1;
        self.node.command(self.now, RequestId(self.requests), command);
    }

    /// Delivers a datagram, and checks that a non-member can't change replicated state.
    fn receive(&mut self, from: u8, packet: Vec<u8>) {
        let before = (self.node.active(), self.node.root(self.scope));
        self.node.handle_datagram(self.now, identity(from).addr, &packet);
        self.repeatable.push_back((from, packet));
        if self.repeatable.len() > REPEATED_MAX {
            self.repeatable.pop_front();
        }
        let is_member = self.node.active().iter().any(|member| member.instance == identity(from).instance);
        if !is_member && before.0 == self.node.active() {
            assert_eq!(self.node.root(self.scope), before.1, "a non-member changed replicated state");
        }
    }

    /// Delivers a forged or replayed datagram, and checks that it has no effect on a keyed node.
    fn receive_stale(&mut self, from: u8, packet: &[u8]) {
        let before = (self.node.active(), self.node.root(self.scope));
        self.node.handle_datagram(self.now, identity(from).addr, packet);
        if self.peers.are_keyed() {
            let after = (self.node.active(), self.node.root(self.scope));
            assert_eq!(before, after, "a forged or replayed datagram was accepted");
        }
    }

    fn stream(&self, stream: u8) -> Option<ConnId> {
        let place = usize::from(stream).checked_rem(self.streams.len())?;
        Some(self.streams[place])
    }

    fn on_stream(&mut self, stream: u8, is_end: bool, event: StreamEvent<'_>) {
        let Some(conn) = self.stream(stream) else { return };
        // An accepted connection can't be connected or refused.
        if matches!(event, StreamEvent::Connected | StreamEvent::Refused) && conn >= ConnId::accepted(0) {
            return;
        }
        if is_end {
            self.streams.retain(|open| *open != conn);
        }
        self.node.handle_stream(self.now, conn, event);
    }

    fn report(&mut self, run: u8, report: Report) {
        let place = usize::from(run) % self.runs.len().max(1);
        let Some(run) = self.runs.keys().nth(place).copied() else { return };
        let event = match report {
            Report::Started if !self.started.insert(run) => return,
            Report::Started => ChildEvent::Started,
            Report::Declined if self.started.contains(&run) => return,
            Report::Declined => ChildEvent::Declined(Arc::from("declined")),
            Report::Succeeded => ChildEvent::Exited(Outcome::Success),
            Report::Failed => ChildEvent::Exited(Outcome::Error(Arc::from("failed"))),
            Report::Panicked => ChildEvent::Exited(Outcome::Panic(Arc::from("panicked"))),
        };
        if matches!(event, ChildEvent::Exited(_)) {
            self.node.handle_child(self.now, run, ChildEvent::Leaves(vec![7; place].into()));
        }
        if !matches!(report, Report::Started) {
            self.runs.remove(&run);
        }
        self.node.handle_child(self.now, run, event);
    }

    /// Advances time, waking the node at each of its deadlines.
    fn pass(&mut self, duration: Duration) {
        let until = self.now + duration;
        let mut wakeups = 0;
        while let Some((at, why)) = self.node.poll_timeout().filter(|(at, _)| *at <= until) {
            wakeups += 1;
            assert!(
                wakeups <= WAKEUPS_PER_SECOND_MAX * (1 + duration.as_secs() as usize),
                "too many wake-ups: {why:?}"
            );
            self.now = self.now.max(at);
            self.node.handle_timeout(self.now);
            self.drain();
        }
        self.now = until;
    }

    fn drain(&mut self) {
        for _ in 0..OUTPUTS_MAX {
            while let Some(transmit) = self.node.poll_transmit(self.now) {
                assert!(transmit.bytes.len() <= DATAGRAM_BYTES_MAX, "a datagram of {} bytes", transmit.bytes.len());
                let speaker = self.repeatable.back().map_or(1, |(from, _)| *from);
                if self.peers.are_keyed() && identity(speaker).addr == transmit.to {
                    let proof = self.peers.proof(speaker, transmit.bytes);
                    self.proofs.extend(proof.map(|proof| (speaker, proof)));
                }
            }
            match self.node.poll_output() {
                None => return,
                Some(output) => self.perform(output),
            }
        }
        panic!("too many outputs for one input");
    }

    fn perform(&mut self, output: Output) {
        match output {
            Output::Connect { conn, .. } => self.streams.push(conn),
            Output::Close { conn } => self.streams.retain(|open| *open != conn),
            Output::PrepareChild(start) => {
                self.prepared.insert(start.run);
                self.node.handle_child(self.now, start.run, ChildEvent::Prepared);
            }
            Output::StartChild(start) | Output::PermitChild(start) => {
                self.prepared.remove(&start.run);
                assert!(
                    !self.runs.values().any(|id| *id == start.id),
                    "{:?} was started while it is running",
                    start.id
                );
                assert!(self.runs.insert(start.run, start.id).is_none(), "a run id was used twice");
            }
            Output::StopChild { run, .. } => {
                let is_known = self.runs.contains_key(&run) || self.prepared.remove(&run);
                assert!(is_known, "a run that has ended is stopped");
            }
            Output::Left => self.has_left = true,
            Output::Frame { conn, bytes } => self.peers.handle_frame(conn, &bytes),
            Output::ReadArguments { run, .. } => self.node.handle_child(self.now, run, ChildEvent::Readable),
            Output::RevokeChild { .. }
            | Output::SetShutdownTimeout { .. }
            | Output::HoldWork { .. }
            | Output::BeginGrace { .. }
            | Output::CancelGrace { .. }
            | Output::Lease { .. }
            | Output::Store(_)
            | Output::Loaded { .. }
            | Output::Saved { .. }
            | Output::Committed { .. }
            | Output::Found { .. }
            | Output::TokenChecked { .. }
            | Output::WakeCall { .. }
            | Output::StoreClock { .. } => panic!("a node without a store uses one"),
            Output::CloseIfIdle { .. }
            | Output::CloseIfUnused { .. }
            | Output::WatchUse { .. }
            | Output::CloseWatched { .. }
            | Output::Evict { .. }
            | Output::ResolveSeeds
            | Output::Reply { .. }
            | Output::Event { .. }
            | Output::Members { .. }
            | Output::Standing(_)
            | Output::Calls { .. }
            | Output::CallFrame { .. }
            | Output::NoCalls { .. }
            | Output::MemberDown { .. }
            | Output::DrainCalls
            | Output::CheckCalls { .. }
            | Output::CallsServed { .. } => {}
        }
    }

    fn check(&self) {
        for size in self.node.sizes() {
            assert!(size.max.is_none_or(|max| size.len <= max), "{size:?}");
        }
        let active: BTreeSet<_> = self.node.active().iter().map(|member| member.instance).collect();
        let me = self.node.identity().instance;
        for member in self.node.members(self.scope) {
            assert!(member.instance == me || active.contains(&member.instance), "{member:?} is not an active member");
        }
    }

    /// Lets some time pass, and checks that no child is listed twice.
    pub fn finish(mut self) {
        self.take(Step::Wait(2_500));
        let mut ids = BTreeSet::new();
        let mut end = None;
        while let Some(page) = self.node.page(self.scope, Which::Global, end, 3) {
            for child in page.children {
                assert!(ids.insert(child.id.clone()), "{:?} is listed twice", child.id);
            }
            end = page.next;
            if end.is_none() {
                return;
            }
        }
    }
}

fn child_id(child: u8) -> ChildId {
    ChildId::new(format!("child-{}", child % 16)).expect("an id")
}

fn spec(child: u8, args: u16) -> ChildSpec {
    ChildSpec::raw(child_id(child), "kind", vec![child; args.into()]).expect("a spec")
}
