//! A cluster of real nodes in virtual time, with one event queue, one thread and no real clock.

mod admission;
mod clock;
mod contacts;
mod datagrams;
mod faults;
mod keys;
mod options;
mod process;
mod pulls;
pub(crate) mod roles;
mod scopes;
mod store;
#[cfg(test)]
mod tampering;
mod traffic;
mod workload;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::packet::Codec;
use haulout::proto::{
    ChildEvent, Command, ConnId, InstanceId, Node, Output, Reply, RequestId, RunId, ScopeId, Stats, StreamEvent, Time,
};
use haulout::{Event, Key, MemberInfo, Security, Shutdown, Standing, StopReason};

use clock::Clock;
use contacts::Contacts;
pub use faults::firewall::Firewall;
pub use faults::name_service::NameService;
pub use faults::packet_filters::{Sieve, Sifting, Topic};
pub use faults::{Packet, Treatment};
pub(crate) use options::HostNetwork;
#[cfg(feature = "cli")]
pub(crate) use options::address;
pub use options::{NodeOptions, Options, Resume};
use process::{Input, Process};
pub use store::{Backup, CHECKS, ONLY_LOADS, Passage, SAVES, SAVES_MUCH, STORE, StoreMessage, StorePath};
pub use traffic::Traffic;
use workload::commands::LOOK;
pub use workload::commands::Request;
pub(crate) use workload::init_calls::InitCall;
pub(crate) use workload::loads::BALANCE_LABEL;
pub(crate) use workload::operator::{Change, Inspection, Planned};
pub(crate) use workload::rpc::{ACCOUNT, ACTORS_LABEL, Demand, ON_DEMAND_MAX_LABEL, OutsideSend, SKIPS_LABEL};
pub use workload::rpc::{Ask, StreamPlan, Subscription};
pub use workload::watches::Watch;

use crate::NodeIdx;
use crate::base::event_queue::Queue;
use crate::base::random::{Random, Range};
use crate::base::trace::{At, Digest, Trace};
use crate::checker::history::History;
use crate::checker::journal::Journal;
use crate::checker::message_log::MessageLog;
use crate::children::{Children, SimulatedRun, down_for};
use crate::network::Network;
use crate::streams::{End, Heard, Host, Later, Step, Streams, World};

/// Replayed datagrams older than this are counted separately.
const HOUR: Duration = Duration::from_hours(1);

/// A larger datagram does not fit into an Ethernet frame, so sending one is a bug.
const DATAGRAM_BYTES_MAX: usize = 1_472;

/// A cluster of real nodes in virtual time.
///
/// ```no_run
/// use haulout::{ChildSpec, Which};
/// use haulout_sim::{Cluster, Options};
///
/// let mut cluster = Cluster::new(Options::seeded(7));
/// let [a, b] = ["a", "b"].map(|name| cluster.add_node(name));
/// let start = cluster.start(a, ChildSpec::raw("child", "kind", b"args".to_vec())?);
/// cluster.wait(start);
/// cluster.converge(std::time::Duration::from_secs(10));
/// assert!(cluster.journal().overlaps().is_empty());
/// assert_eq!(cluster.which(b, Which::Global).len(), 1);
/// # Ok::<(), haulout::SpecError>(())
/// ```
pub struct Cluster {
    options: Options,
    now: Time,
    queue: Queue<Scheduled>,
    network: Network,
    processor: faults::cpu_contention::Processor,
    streams: Streams,
    slots: Vec<Slot>,
    by_addr: BTreeMap<SocketAddr, NodeIdx>,
    /// The version of the service for nodes that start now.
    version: String,
    /// For hosts behind a stateful firewall, when they last sent a datagram to each peer.
    asked_by_datagram: BTreeMap<(NodeIdx, NodeIdx), Time>,
    children: Children,
    stores: store::Stores,
    journal: Journal,
    history: History,
    trace: Trace,
    traffic: Traffic,
    /// The summed counters of processes that have ended.
    finished: Stats,
    contacts: Contacts,
    clogs: faults::links::Clogs,
    timing: Random,
    hook: Option<faults::Hook>,
    sieves: faults::packet_filters::PacketFilters,
    /// Decodes the packets between nodes.
    observer: Codec,
    /// Every key that a node ever had.
    keys: Vec<Key>,
    asked: pulls::Asked,
    held: Vec<faults::Held>,
    captured: Vec<Datagram>,
    /// The reply to a `LOOK` request.
    seen: Option<Reply>,
    asks: Vec<Ask>,
    asks_heard: usize,
    on_demand: workload::rpc::OnDemand,
    accounts: workload::rpc::Accounts,
    pub(crate) jobs: workload::rpc::JobLog,
    pub(crate) messages: MessageLog,
    subscriptions: BTreeMap<usize, Subscription>,
    watches: Vec<Watch>,
    init_calls: Vec<InitCall>,
    /// The node and the start of each run whose attempts fail.
    stalls: BTreeSet<(NodeIdx, Time)>,
    pub(crate) operator: workload::operator::Operator,
    pub(crate) loads: workload::loads::Loads,
    /// The processes that one of their children has ended.
    pub(crate) ended_by_children: Vec<InstanceId>,
    children_reply: bool,
    /// The size of every reply, if a script has chosen one.
    reply_bytes: Option<usize>,
    work_time: Option<Duration>,
    /// Calls that ended with a reply from a member that the caller's node had declared down.
    pub(crate) replies_of_the_down: Vec<usize>,
}

/// One node. It keeps its name and address across restarts.
struct Slot {
    name: String,
    addr: SocketAddr,
    options: NodeOptions,
    host_network: HostNetwork,
    state: NodeState,
    boots: u32,
    process: Option<Process>,
    boot_random: Random,
    lateness: Random,
    /// The delay of all its inputs, if it is slow.
    slow: Option<Range>,
    slowness: Random,
    twins: Option<Box<faults::duplicate_processes::Twins>>,
    events: Vec<(Time, ScopeId, Event)>,
    /// Copied from the node on first use.
    members: BTreeMap<ScopeId, OnceCell<Vec<MemberInfo>>>,
    standing: Standing,
}

impl Slot {
    fn members(&self, scope: ScopeId) -> &[MemberInfo] {
        let copy = || self.process.as_ref().map(|process| process.node.members(scope)).unwrap_or_default();
        self.members.get(&scope).map_or(&[], |members| members.get_or_init(copy))
    }
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It runs.
    Up,
    /// Its process is stopped, but its kernel still runs.
    Paused,
    /// It has no process: it crashed or left.
    Down,
    /// Its machine is off.
    Off,
}

/// One datagram, as it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// When it was sent.
    pub sent: Time,
    /// The sender.
    pub from: NodeIdx,
    /// The recipient.
    pub to: NodeIdx,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

/// When and by which process a datagram was sent.
#[derive(Clone, Copy, Debug)]
struct Origin {
    sent: Time,
    /// The boot count of the sender.
    boot: u32,
    /// Whether its arrival proves that the two nodes can communicate. Replayed and damaged datagrams do not.
    counts: bool,
}

/// An event in the simulator's queue.
enum Scheduled {
    Timer(NodeIdx, u32),
    Arrival {
        from: NodeIdx,
        to: NodeIdx,
        origin: Origin,
        bytes: Vec<u8>,
    },
    Stream(Step),
    Child(NodeIdx, u32, RunId),
    Report(NodeIdx, u32, RunId, ChildEvent),
    Seeds(NodeIdx, u32),
    Late(NodeIdx, u32, Box<Input>),
    Call(NodeIdx, u32, workload::rpc::Due),
    /// A call from an `init` begins or, if `true`, times out.
    InitCall(NodeIdx, u32, usize, bool),
    Store(Box<store::StoreEvent>),
    /// An orchestrator restarts the process that a child has ended.
    Restart(NodeIdx),
    /// A shared processor is free.
    Turn,
    /// The loads of all runs are sampled.
    Sample,
}

impl Cluster {
    /// Creates a cluster without nodes.
    pub fn new(options: Options) -> Self {
        let mut cluster = Cluster {
            now: Time::ZERO,
            queue: Queue::default(),
            network: Network::new(options.seed, options.link),
            streams: Streams::new(options.streams),
            processor: faults::cpu_contention::Processor::default(),
            slots: Vec::new(),
            by_addr: BTreeMap::new(),
            version: "1".into(),
            asked_by_datagram: BTreeMap::new(),
            children: Children::new(options.seed),
            stores: store::Stores::new(options.seed),
            journal: Journal::default(),
            history: History::default(),
            trace: Trace::new(options.trace),
            traffic: Traffic::default(),
            finished: Stats::default(),
            contacts: Contacts::default(),
            clogs: faults::links::Clogs::default(),
            timing: Random::stream(options.seed, "timing"),
            hook: None,
            sieves: faults::packet_filters::PacketFilters::new(options.seed),
            observer: Codec::plaintext(&options.config.cluster),
            keys: Vec::new(),
            asked: pulls::Asked::default(),
            held: Vec::new(),
            captured: Vec::new(),
            seen: None,
            asks: Vec::new(),
            asks_heard: 0,
            on_demand: workload::rpc::OnDemand::default(),
            accounts: workload::rpc::Accounts::default(),
            jobs: workload::rpc::JobLog::new(),
            messages: MessageLog::default(),
            subscriptions: BTreeMap::new(),
            watches: Vec::new(),
            init_calls: Vec::new(),
            stalls: BTreeSet::new(),
            operator: workload::operator::Operator::default(),
            loads: workload::loads::Loads::default(),
            ended_by_children: Vec::new(),
            children_reply: false,
            reply_bytes: None,
            work_time: None,
            replies_of_the_down: Vec::new(),
            options,
        };

        cluster.note_weather();
        if let Security::Keyring { keys, .. } = cluster.options.config.security.clone() {
            cluster.note_keys(&keys);
        }
        cluster
    }

    /// Returns the virtual time since the simulation began.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns the journal of all runs of children.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the users' commands, the process lifetimes and the faults.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the plans of the children, to change how future runs behave.
    pub fn children(&mut self) -> &mut Children {
        &mut self.children
    }

    /// Returns the longest abort delay of any child so far.
    pub fn abort_delay_max(&self) -> Duration {
        self.children.abort_delay_max()
    }

    /// Returns the drift of a node's clock, in parts per million.
    pub fn drift_ppm(&self, node: NodeIdx) -> i32 {
        self.slots[node.0].options.drift_ppm
    }

    /// Returns the offset of a node's wall clock.
    pub fn wall_offset_ms(&self, node: NodeIdx) -> i64 {
        self.slots[node.0].options.wall_offset_ms
    }

    /// Returns the trace of all events.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Returns the digest of all events. The same seed and calls give the same digest in every process and build.
    pub fn digest(&self) -> Digest {
        self.trace.digest()
    }

    /// Returns the traffic counters, including how often each link fault occurred.
    pub fn traffic(&self) -> Traffic {
        Traffic { resets: self.streams.resets(), ..self.traffic }
    }

    /// Returns for how long, from `from` to `to`, a connection of a node was waiting for a retransmission.
    pub(crate) fn stalled(&self, node: NodeIdx, from: Time, to: Time) -> Duration {
        self.network.stalled(node, from, to)
    }

    /// Returns the options that the cluster was created with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns every node that was ever added.
    pub fn nodes(&self) -> impl Iterator<Item = NodeIdx> + use<> {
        (0..self.slots.len()).map(NodeIdx)
    }

    /// Returns the nodes that are up.
    pub fn up(&self) -> Vec<NodeIdx> {
        self.nodes().filter(|&node| self.state(node) == NodeState::Up).collect()
    }

    /// Returns the state of a node's process.
    pub fn state(&self, node: NodeIdx) -> NodeState {
        self.slots[node.0].state
    }

    /// Returns the name of a node.
    pub fn name(&self, node: NodeIdx) -> &str {
        &self.slots[node.0].name
    }

    /// Returns the node with this name.
    pub fn named(&self, name: &str) -> Option<NodeIdx> {
        self.slots.iter().position(|slot| slot.name == name).map(NodeIdx)
    }

    /// Returns the address of a node.
    pub fn addr(&self, node: NodeIdx) -> SocketAddr {
        self.slots[node.0].addr
    }

    /// Returns the current instance of a node, if it has a process.
    pub fn instance(&self, node: NodeIdx) -> Option<InstanceId> {
        self.slots[node.0].process.as_ref().map(|process| process.instance)
    }

    /// Returns the state machine of a node, if it has a process. This is for white-box tests.
    pub fn node(&self, node: NodeIdx) -> Option<&Node> {
        self.slots[node.0].process.as_ref().map(|process| &process.node)
    }

    /// Returns the counters of a node. They are zero if it is down.
    pub fn stats(&self, node: NodeIdx) -> Stats {
        self.node(node).map(|node| *node.stats()).unwrap_or_default()
    }

    /// Returns the counters summed over all instances of all nodes.
    pub fn total_stats(&self) -> Stats {
        let mut total = self.finished;
        for node in self.nodes() {
            total.add(&self.stats(node));
        }
        total
    }

    /// Returns the events that a node emitted, over all its instances.
    pub fn events(&self, node: NodeIdx) -> &[(Time, ScopeId, Event)] {
        &self.slots[node.0].events
    }

    /// Returns the join status that a node last reported.
    pub fn standing(&self, node: NodeIdx) -> &Standing {
        &self.slots[node.0].standing
    }

    /// Returns every datagram that was sent, if `capture` is on.
    pub fn captured(&self) -> &[Datagram] {
        &self.captured
    }

    /// Processes the next event. Returns `false` if there is none.
    pub fn step(&mut self) -> bool {
        let Some((at, scheduled)) = self.queue.pop() else { return false };
        self.now = self.now.max(at);
        match scheduled {
            Scheduled::Timer(node, boot) => self.timer_fires(node, boot),
            Scheduled::Arrival { from, to, origin, bytes } => self.arrive(from, to, origin, bytes),
            Scheduled::Stream(step) => self.stream_step(step),
            Scheduled::Child(node, boot, run) => self.feed(node, boot, Input::Child(run)),
            Scheduled::Report(node, boot, run, event) => self.feed(node, boot, Input::Report(run, event)),
            Scheduled::Seeds(node, boot) => self.feed(node, boot, Input::Seeds),
            Scheduled::Late(node, boot, input) => self.late_input(node, boot, *input),
            Scheduled::Call(node, boot, due) => self.feed(node, boot, Input::Call(due)),
            Scheduled::InitCall(node, boot, number, is_late) => self.feed(node, boot, Input::InitCall(number, is_late)),
            Scheduled::Store(event) => self.store_event(*event),
            Scheduled::Restart(node) if self.state(node) == NodeState::Down => self.restart(node),
            Scheduled::Restart(_) => {}
            Scheduled::Turn => self.processor_turns(),
            Scheduled::Sample => self.sample_loads(),
        }
        true
    }

    /// Runs for this long.
    pub fn run_for(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.queue.next_at().is_some_and(|at| at <= until) {
            self.step();
        }
        self.now = until;
    }

    /// Runs until the condition holds or `within` has passed, and returns whether it holds. The condition is checked once per virtual
    /// millisecond in which something happens.
    #[must_use = "says whether the condition came to hold"]
    pub fn run_until(&mut self, within: Duration, mut condition: impl FnMut(&mut Cluster) -> bool) -> bool {
        let deadline = self.now + within;
        loop {
            if condition(self) {
                return true;
            }
            let Some(next) = self.queue.next_at().filter(|&at| at <= deadline) else {
                self.now = deadline;
                return condition(self);
            };
            if self.now == deadline {
                return false;
            }
            let step = next.since(self.now).max(Duration::from_millis(1));
            self.run_for(step.min(deadline.since(self.now)));
        }
    }

    /// Runs until the condition holds.
    ///
    /// # Panics
    /// If it does not hold in time.
    #[track_caller]
    pub fn expect(&mut self, within: Duration, what: &str, condition: impl FnMut(&mut Cluster) -> bool) {
        let from = self.now;
        let holds = self.run_until(within, condition);
        assert!(holds, "seed {}: not within {within:?} from {}: {what}", self.options.seed, At(from));
    }

    /// Passes an input to this boot of a node: at once, or later if the process is paused or has a backlog.
    fn feed(&mut self, at: NodeIdx, boot: u32, input: Input) {
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut().filter(|process| process.boot == boot) else { return };
        // The input queues behind those that are already waiting.
        if slot.state == NodeState::Paused && process.late == 0 && !self.processor.owes(at) {
            process.keep(input, self.options.socket_buffer_bytes);
        } else if self.processor.owes(at) || process.late == 0 && self.processor.is_shared_by(at) {
            self.feed_in_turn(at, boot, input);
        } else if self.is_behind(at) {
            self.feed_late(at, boot, input);
        } else {
            self.take(at, boot, input);
        }
    }

    /// Passes an input to a node and carries out the node's outputs.
    fn take(&mut self, at: NodeIdx, boot: u32, input: Input) {
        self.processor.count(self.now, at);
        let now = self.now;
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut() else { return };
        process.guard(now, at, &slot.name, self.options.inputs_per_ms_max);
        let local = process.local(now);

        match input {
            Input::Timer => {
                self.trace.bytes(now, at, "timer", &[]);
                process.node.handle_timeout(local);
            }
            Input::Datagram { from, bytes } => {
                self.trace.bytes(now, at, "datagram", &bytes);
                process.node.handle_datagram(local, from, &bytes);
            }
            Input::Stream(conn, heard) => {
                let event = match &heard {
                    Heard::Connected => StreamEvent::Connected,
                    Heard::Accepted(from) => StreamEvent::Accepted { from: *from },
                    Heard::Frame(frame) => StreamEvent::Frame(frame),
                    Heard::Refused => StreamEvent::Refused,
                    Heard::Closed => StreamEvent::Closed,
                };
                match event {
                    StreamEvent::Frame(frame) => self.trace.bytes(now, at, "frame", frame),
                    other => self.trace.show(now, at, "stream", &(conn, other)),
                }
                process.node.handle_stream(local, conn, event);
                if heard == Heard::Closed {
                    self.calls_closed(at, conn);
                }
            }
            Input::Child(run) => {
                if process.run_mut(run).is_some_and(|simulated| simulated.ends_process(now)) {
                    self.ended_by_children.push(process.instance);
                    let runs = self.journal().runs().iter().filter(|run| run.node == at && run.ended.is_none());
                    let down_for = down_for(runs.map(|run| &*run.spec));
                    self.crash(at);
                    self.queue.push(now + down_for, Scheduled::Restart(at));
                    return;
                }
                let Some(event) = self.child_steps(at, boot, run) else { return };
                self.take(at, boot, Input::Report(run, event));
                return;
            }
            Input::Report(run, event) => {
                self.trace.show(now, at, "child", &(run, &event));
                if let Some(report) = self.children.state_report(&event) {
                    process.node.handle_child(local, run, report);
                }
                if let Some(state) = process.take_left(run) {
                    process.node.handle_child(local, run, ChildEvent::Leaves(state.into()));
                }
                let is_up = matches!(event, ChildEvent::Started);
                process.node.handle_child(local, run, event);
                if is_up {
                    self.opens_inbox(at, boot, run);
                    if self.has_store()
                        && let Some(mut savers) = self.savers_on(at)
                    {
                        savers.begin_saving(run);
                    }
                }
            }
            Input::Store(input) => self.store_input(at, *input),
            Input::Seeds => self.answer_lookups(at),
            Input::InitCall(number, is_late) => self.init_call_step(number, is_late),
            Input::Call(due) => {
                // The runtime does this before it sends anything, so that a node notices that it was paused.
                if process.deadline().is_some_and(|deadline| deadline <= now) {
                    process.node.handle_timeout(local);
                }
                self.call_step(at, boot, due);
            }
            Input::Command(request, command) => self.take_command(at, request, *command),
            Input::Cancel(request) => process.node.cancel(request),
        }
        self.drain(at);
    }

    fn take_command(&mut self, at: NodeIdx, request: RequestId, command: Command) {
        if request != LOOK {
            self.trace.show(self.now, at, "command", &(request, &command));
        }
        let joins = matches!(&command, Command::JoinScopeWithStore(setup, _) if setup.name == self.options.scope);
        self.with_node(at, |node, local| node.command(local, request, command));
        if joins {
            self.begin_messages(at);
        }
    }

    /// Advances a run by the step that is due, if any.
    fn child_steps(&mut self, at: NodeIdx, boot: u32, run: RunId) -> Option<ChildEvent> {
        let process = self.slots[at.0].process.as_mut()?;
        let entry = process.entry_of(run);
        let event = process.child_step(self.now, run, &mut self.journal, &self.children)?;
        self.ends_replies(at, entry, &event);
        let process = self.slots[at.0].process.as_mut()?;
        if let Some(due) = process.child_due(run) {
            self.queue.push(due, Scheduled::Child(at, boot, run));
        }
        Some(event)
    }

    /// Carries out all outputs of a node, then schedules its next timer.
    fn drain(&mut self, at: NodeIdx) {
        let mut left = false;
        loop {
            let mut idle = true;
            let mut datagrams = Vec::new();
            let Some(process) = self.slots[at.0].process.as_mut() else { return };
            let local = process.local(self.now);
            let boot = process.boot;
            while let Some(transmit) = process.node.poll_transmit(local) {
                datagrams.push((transmit.to, transmit.bytes.to_vec()));
            }
            let output = process.node.poll_output();

            for (to, bytes) in datagrams {
                idle = false;
                self.transmit(at, to, bytes);
            }
            if let Some(output) = output {
                idle = false;
                left |= matches!(output, Output::Left);
                self.perform(at, boot, output);
            }
            if idle && !self.follow_node_in_calls(at) {
                break;
            }
        }

        let renewed = self.slots[at.0].process.as_mut().and_then(Process::take_renewal);
        if let Some(instance) = renewed {
            self.history.renewals.push((self.now, instance));
        }
        if left {
            self.ends_calls(at);
            self.process_left(at);
        }
        self.plan_timer(at);
    }

    fn perform(&mut self, at: NodeIdx, boot: u32, output: Output) {
        let now = self.now;
        let end = |conn: ConnId| End { node: at, boot, conn };
        match output {
            Output::Connect { conn, to } => {
                self.trace.show(now, at, "connect", &(conn, to));
                let source = self.slots[at.0].addr;
                let target = self.by_addr.get(&to).copied();
                let target = target.map(|target| self.recipient(target));
                self.with_streams(|streams, world| streams.dial(world, end(conn), source, target));
            }
            Output::Frame { conn, bytes } => self.send_frame(end(conn), bytes),
            Output::Close { conn } => {
                let is_draining = self.drain_if_for_calls(end(conn));
                if !is_draining {
                    self.close_stream(end(conn));
                }
            }
            Output::ResolveSeeds => {
                let delay = self.timing.duration(self.options.resolve_delay) + self.slots[at.0].host_network.names.late;
                self.queue.push(now + delay, Scheduled::Seeds(at, boot));
            }
            Output::StartChild(start) => {
                self.trace.show(now, at, "start", &(&start.id, start.run, start.epoch));
                let simulated = self.begin_run(at, boot, &start);
                let token = start.token;
                if let Some(process) = &mut self.slots[at.0].process {
                    process.begin_child(now, at, start, simulated, &mut self.journal);
                    self.authorise(token);
                }
            }
            Output::PrepareChild(start) => {
                self.trace.show(now, at, "prepare", &(&start.id, start.run));
                let simulated = self.begin_run(at, boot, &start);
                if let Some(process) = &mut self.slots[at.0].process {
                    process.prepare_child(start.run, start.spec.kind.clone(), simulated);
                }
            }
            Output::PermitChild(start) => {
                self.trace.show(now, at, "permit", &(&start.id, start.run, start.epoch));
                self.queue.push(now, Scheduled::Child(at, boot, start.run));
                if let Some(process) = &mut self.slots[at.0].process {
                    process.permit_child(now, at, start, &mut self.journal);
                }
            }
            Output::ReadArguments { run, spec, .. } => {
                self.queue.push(now, Scheduled::Report(at, boot, run, self.children.read(at, &spec)));
            }
            Output::StopChild { run, shutdown, reason } => self.stop_run(at, boot, run, shutdown, &reason),
            Output::HoldWork { .. } | Output::BeginGrace { .. } | Output::CancelGrace { .. } => {
                self.follow_grace(at, boot, &output)
            }
            Output::Reply { request: LOOK, reply } => self.seen = Some(reply),
            Output::Reply { request, reply } => self.route_reply(at, request, reply),
            Output::Event { scope, event } => {
                self.trace.show(now, at, "event", &(scope, &event));
                self.note_entered(at, &event);
                self.note_founding(at, scope, &event);
                self.slots[at.0].events.push((now, scope, event));
            }
            Output::Members { scope } => {
                self.trace.show(now, at, "members", &scope);
                self.slots[at.0].members.insert(scope, OnceCell::new());
                self.update_other_kinds(at, scope);
            }
            Output::Standing(standing) => self.slots[at.0].standing = standing,
            Output::Left => self.trace.show(now, at, "left", &()),
            other => self.follow_accounts(at, boot, other),
        }
    }

    /// Passes a reply to whatever has made the request: an `init`, a watch, a search for a child, or a user's command.
    fn route_reply(&mut self, at: NodeIdx, request: RequestId, reply: Reply) {
        if self.answered_init(request, &reply) {
            return;
        }
        if self.answered_watch(request, &reply) {
            return;
        }
        if self.found_child(at, request, &reply) {
            return;
        }
        self.trace.show(self.now, at, "reply", &(request, &reply));
        self.answered(at, request, reply);
    }

    /// Sends the stop signal to a run, and schedules its next step.
    fn stop_run(&mut self, at: NodeIdx, boot: u32, run: RunId, shutdown: Shutdown, reason: &StopReason) {
        let now = self.now;
        self.trace.show(now, at, "stop", &(run, shutdown));
        self.stops_replies(at, run, reason);
        if let Some(mut savers) = self.savers_on(at) {
            savers.note_stop(run, shutdown, reason);
        }

        let Some(process) = &mut self.slots[at.0].process else { return };
        if let Some(due) = process.stop_child(now, run, shutdown, reason, &mut self.journal) {
            self.queue.push(due, Scheduled::Child(at, boot, run));
        }
    }

    /// Changes how a run stops, and schedules its end.
    fn change_stop(&mut self, at: NodeIdx, run: RunId, change: impl FnOnce(&mut SimulatedRun, Time)) {
        let Some(process) = &mut self.slots[at.0].process else { return };
        if let Some(due) = process.change_stop(self.now, run, change) {
            self.queue.push(due, Scheduled::Child(at, process.boot, run));
        }
    }

    /// Returns the index in the journal of a run that has not ended.
    fn entry_of(&self, at: NodeIdx, run: RunId) -> Option<usize> {
        self.slots[at.0].process.as_ref()?.entry_of(run)
    }

    fn stream_step(&mut self, step: Step) {
        let mut notices = VecDeque::new();
        let sender = self.streams.sender(step);
        self.with_streams(|streams, world| {
            let (heard, later) = streams.step(world, step);
            notices.extend(heard);
            later
        });

        for (end, heard) in notices {
            let is_frame = matches!(heard, Heard::Frame(_));
            if let (Some(sender), Heard::Frame(frame)) = (sender, &heard) {
                self.note_contact(sender.node, sender.boot, end.node);
                self.note_asked(sender.node, end.node, frame);
            }

            let before = self.pulls_completed(end.node);
            let frame = match &heard {
                Heard::Frame(frame) if self.options.contacts => frame.clone(),
                _ => Vec::new(),
            };
            self.feed(end.node, end.boot, Input::Stream(end.conn, heard));
            if let Some(sender) = sender
                && is_frame
                && self.pulls_completed(end.node) > before
            {
                self.note_pull(sender, end.node, &frame);
            }
        }
    }

    fn with_streams(&mut self, call: impl FnOnce(&mut Streams, &mut World<'_>) -> Later) {
        let slots = &self.slots;
        let backlog = self.options.listen_backlog;
        let unaccepted = |node: NodeIdx| slots[node.0].process.as_ref().map_or(0, Process::unaccepted);
        let host = |node: NodeIdx| match slots[node.0].state {
            NodeState::Paused if unaccepted(node) >= backlog => Host::Silent,
            NodeState::Up | NodeState::Paused => Host::Listening(slots[node.0].boots),
            NodeState::Down => Host::Refusing,
            NodeState::Off => Host::Silent,
        };
        let mut world = World { now: self.now, network: &mut self.network, host: &host };
        for (at, step) in call(&mut self.streams, &mut world) {
            self.queue.push(at, Scheduled::Stream(step));
        }
    }

    fn plan_timer(&mut self, at: NodeIdx) {
        let now = self.now;
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut().filter(|process| !process.timer_is_late) else { return };
        let Some(deadline) = process.deadline() else { return };
        if process.timer.is_some_and(|planned| planned <= deadline.max(now)) {
            return;
        }

        let late = match self.options.timer_lateness {
            Range::ZERO => Duration::ZERO,
            range => slot.lateness.duration(range),
        };
        let planned = deadline.max(now) + late;
        process.timer = Some(planned);
        self.queue.push(planned, Scheduled::Timer(at, process.boot));
    }

    fn timer_fires(&mut self, at: NodeIdx, boot: u32) {
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut().filter(|process| process.boot == boot) else { return };
        if process.timer != Some(self.now) {
            return;
        }
        process.timer = None;
        if slot.state != NodeState::Paused {
            self.wake(at, boot);
        }
    }

    /// Wakes a node if its deadline has come, and otherwise schedules its timer.
    fn wake(&mut self, at: NodeIdx, boot: u32) {
        let Some(process) = self.slots[at.0].process.as_ref().filter(|process| process.boot == boot) else { return };
        if process.timer_is_late {
            return;
        }
        if process.deadline().is_some_and(|deadline| deadline <= self.now) {
            self.feed(at, boot, Input::Timer);
        } else {
            self.plan_timer(at);
        }
    }
}
