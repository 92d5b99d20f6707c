//! The external inputs of a run: users' commands with their replies, process lifetimes, and faults.
//!
//! The checker compares what the nodes did with these inputs. Commands say what should have happened, and faults say what may excuse a
//! difference.

use std::time::Duration;

use haulout::proto::{Command, InstanceId, Reply, RequestId, ScopeId, Time};

use crate::NodeIdx;
use crate::network::{Class, Severity};

/// How long a node stays silent after it has found another process at its address.
pub(crate) const CONFLICT_PAUSE: Duration = Duration::from_mins(1);

/// A command from a user.
#[derive(Clone, Debug)]
#[doc(alias = "command")]
pub struct Call {
    /// Its request id.
    pub request: RequestId,
    /// The node that it was sent to.
    pub node: NodeIdx,
    /// The instance of that node, or `None` if the node was down.
    pub instance: Option<InstanceId>,
    /// The command.
    pub command: Command,
    /// When it was sent.
    pub called: Time,
    /// The time and content of the reply. A command whose process died first has none.
    pub answer: Option<(Time, Reply)>,
    /// Whether the user stopped waiting.
    pub cancelled: bool,
}

/// The lifetime of one instance of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "instance")]
pub struct Life {
    /// The node.
    pub node: NodeIdx,
    /// Its instance.
    pub instance: InstanceId,
    /// When it started.
    pub from: Time,
    /// How many events the node had emitted before. Times are ambiguous, because one instance may start at the moment another ends.
    pub told_before: usize,
    /// When it reported that it was admitted to a cluster or had formed its own. `None` if neither happened.
    pub entered: Option<Time>,
    /// When it ended, or `None` if it is still alive.
    pub to: Option<Time>,
    /// How it ended.
    pub end: Option<LifeEnd>,
}

/// How an instance of a node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifeEnd {
    /// Its process was killed, and the kernel closed its connections.
    Crashed,
    /// Its machine lost power and fell silent.
    PowerLost,
    /// It left.
    Left,
}

/// A fault and its duration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// When it began.
    pub from: Time,
    /// When it ended, or `None` if it is still active.
    pub to: Option<Time>,
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FaultKind {
    /// No traffic of this class gets from the first node to the second.
    Cut(NodeIdx, NodeIdx, Class),
    /// A firewall refuses connections from the first node to the second. Datagrams pass.
    Rejects(NodeIdx, NodeIdx),
    /// Traffic from the first node to the second is held up.
    Clogged(NodeIdx, NodeIdx),
    /// The link from the first node to the second is worse than the other links.
    Degraded(NodeIdx, NodeIdx),
    /// Packets from the first node to the second are lost or delayed, depending on their content.
    Sifted(NodeIdx, NodeIdx),
    /// The process is paused.
    Paused(NodeIdx),
    /// All inputs reach the process late.
    Slow(NodeIdx),
    /// The second node is another process at the address of the first.
    Twin(NodeIdx, NodeIdx),
    /// The clock of the process jumps forward. This fault has no duration.
    ClockJump(NodeIdx),
    /// A packet from before the node's restart arrives again. This fault has no duration. If every node that knew of the old instance's
    /// end is gone too, the old instance may be taken for the newer one.
    Ghost(NodeIdx),
    /// The name service does not resolve all seeds of the process. Nodes that have already found their seeds are unaffected.
    Nameless(NodeIdx),
    /// Links lose datagrams.
    Loss(f64),
    /// All links are worse than a good local network in some way other than plain loss.
    Weather(Severity),
}

impl FaultKind {
    /// Returns the two ends of the affected link, or `None` if the fault is not about one link.
    pub fn link(self) -> Option<[NodeIdx; 2]> {
        match self {
            FaultKind::Cut(from, to, _)
            | FaultKind::Rejects(from, to)
            | FaultKind::Clogged(from, to)
            | FaultKind::Degraded(from, to)
            | FaultKind::Sifted(from, to) => Some([from, to]),
            _ => None,
        }
    }
}

/// A completed pull, as observed from packets and counters. Afterwards the puller knows what its peer knew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pull {
    /// The scope.
    pub scope: ScopeId,
    /// The instance whose state was pulled.
    pub from: InstanceId,
    /// The earliest time at which that instance can have taken its snapshot.
    pub knew: Time,
    /// The instance that pulled.
    pub to: InstanceId,
    /// When the pull completed.
    pub at: Time,
}

/// All external inputs of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The commands, indexed by request id unless the history was filtered by scope.
    pub calls: Vec<Call>,
    /// All instances of all nodes, in order of their start.
    pub lives: Vec<Life>,
    /// The faults, in the order in which they began.
    pub faults: Vec<Fault>,
    /// When instances renewed their identity, in order.
    pub renewals: Vec<(Time, InstanceId)>,
    /// The completed pulls that were observed, in order. Some may be missing.
    pub pulls: Vec<Pull>,
}

impl History {
    /// Returns the part of the history that concerns one scope and its nodes, or all scopes.
    pub(crate) fn within(&self, scope: ScopeId, takes_part: impl Fn(NodeIdx) -> bool) -> Self {
        let concerns = |call: &&Call| scope_of(&call.command).is_none_or(|of| of == scope);
        History {
            calls: self.calls.iter().filter(concerns).cloned().collect(),
            lives: self.lives.iter().filter(|life| takes_part(life.node)).copied().collect(),
            faults: self.faults.clone(),
            renewals: self.renewals.clone(),
            pulls: self.pulls.iter().filter(|pull| pull.scope == scope).copied().collect(),
        }
    }

    pub(crate) fn begin_fault(&mut self, kind: FaultKind, now: Time) {
        self.faults.push(Fault { kind, from: now, to: None });
    }

    /// Records a fault without duration.
    pub(crate) fn note_moment(&mut self, kind: FaultKind, now: Time) {
        self.faults.push(Fault { kind, from: now, to: Some(now) });
    }

    pub(crate) fn end_faults(&mut self, now: Time, ends: impl Fn(FaultKind) -> bool) {
        for fault in self.faults.iter_mut().filter(|fault| fault.to.is_none() && ends(fault.kind)) {
            fault.to = Some(now);
        }
    }

    pub(crate) fn end_life(&mut self, instance: InstanceId, now: Time, end: LifeEnd) {
        if let Some(life) = self.lives.iter_mut().find(|life| life.instance == instance) {
            life.to = Some(now);
            life.end = Some(end);
        }
    }

    /// Returns the faults that were active at any time from `from` to `to`.
    pub fn faults_between(&self, from: Time, to: Time) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(move |fault| fault.from <= to && fault.to.is_none_or(|end| end >= from))
    }
}

/// Returns the scope of a command, or `None` if the command concerns the node.
pub(crate) fn scope_of(command: &Command) -> Option<ScopeId> {
    match command {
        Command::Start { scope, .. }
        | Command::Update { scope, .. }
        | Command::Terminate { scope, .. }
        | Command::Delete { scope, .. }
        | Command::Apply { scope, .. }
        | Command::WhichChildren { scope, .. }
        | Command::Whereis { scope, .. }
        | Command::AwaitReady { scope }
        | Command::Seek { scope, .. }
        | Command::SeekOrStart { scope, .. }
        | Command::Watch { scope, .. }
        | Command::Restart { scope, .. }
        | Command::Override { scope, .. }
        | Command::WaitUntilRunning { scope, .. } => Some(*scope),
        Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => Some(ScopeId::of(&setup.name)),
        Command::SetKeyring { .. } | Command::Drain { .. } | Command::Leave { .. } => None,
    }
}

/// A node that finds no seed for 30 s forms its own cluster, even if names are still unresolved. Fast clocks shorten that a little.
const UNRESOLVED_SEEDS_MAX: Duration = Duration::from_secs(29);

impl Fault {
    /// Returns when the nodes can begin to catch up, which is later than any other time while the fault is active.
    pub(crate) fn end(&self) -> Time {
        match (self.kind, self.to) {
            (FaultKind::Twin(..), Some(to)) => to + CONFLICT_PAUSE,
            (_, Some(to)) => to,
            (_, None) => Time::from_nanos(u64::MAX),
        }
    }

    /// Whether the fault can disturb any node. Unresolved seed names do not, unless they outlast the time that a node waits for them.
    pub fn disturbs(&self) -> bool {
        let is_long = || self.to.is_none_or(|to| to.since(self.from) >= UNRESOLVED_SEEDS_MAX);
        !matches!(self.kind, FaultKind::Nameless(_)) || is_long()
    }

    /// Whether the fault keeps this node from working or communicating.
    pub fn touches(&self, node: NodeIdx) -> bool {
        match self.kind {
            FaultKind::Cut(from, to, _)
            | FaultKind::Rejects(from, to)
            | FaultKind::Clogged(from, to)
            | FaultKind::Degraded(from, to)
            | FaultKind::Sifted(from, to) => from == node || to == node,
            FaultKind::Twin(one, other) => one == node || other == node,
            FaultKind::Paused(at)
            | FaultKind::Slow(at)
            | FaultKind::ClockJump(at)
            | FaultKind::Ghost(at)
            | FaultKind::Nameless(at) => at == node,
            FaultKind::Loss(_) | FaultKind::Weather(_) => false,
        }
    }
}
