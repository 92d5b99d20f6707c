//! Synthetic evidence for tests: a journal, a history and events, without real nodes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use haulout::proto::{Command, Epoch, InstanceId, Reply, RequestId, ScopeId, Time};
use haulout::{ChildSpec, Config, Event, MemberInfo, Outcome, Profile, StartReason};

use super::facts::{Facts, FaultIntervals};
use crate::checker::history::{Call, FaultKind, History, Life, LifeEnd};
use crate::checker::journal::{Ending, Journal, Run};
use crate::checker::time_bounds::Bounds;
use crate::network::Link;
use crate::{Cluster, NodeIdx, Options, PacketClass};

pub(crate) fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

pub(crate) fn instance(node: usize) -> InstanceId {
    InstanceId::new(node as u64 + 1)
}

pub(crate) fn epoch(birth: u64, run: u32) -> Epoch {
    Epoch { birth, run }
}

pub(crate) fn scope() -> ScopeId {
    ScopeId::of("s")
}

pub(crate) fn spec(id: &str) -> ChildSpec {
    ChildSpec::raw(id, "kind", Vec::new()).expect("a spec")
}

/// Returns a member as a node reports it. Only a real node can construct one.
pub(crate) fn member(node: usize) -> MemberInfo {
    static REAL: OnceLock<MemberInfo> = OnceLock::new();
    let real = REAL.get_or_init(|| {
        let mut cluster = Cluster::new(Options::seeded(1));
        let node = cluster.add_node("a");
        cluster.converge(Duration::from_secs(30));
        cluster.members(node)[0].clone()
    });
    let mut member = real.clone();
    member.instance = instance(node);
    member.name = format!("n{node}").into();
    member
}

/// A synthetic run of a cluster. Nodes are up from second 0, node n has instance n + 1, and the current time is 1,000 s.
pub(crate) struct Fixture {
    pub(crate) journal: Journal,
    pub(crate) history: History,
    pub(crate) reports: Vec<(NodeIdx, Time, Event)>,
    pub(crate) bounds: Bounds,
}

impl Fixture {
    pub(crate) fn new(nodes: usize) -> Self {
        let mut history = History::default();
        for node in 0..nodes {
            let instance = instance(node);
            let node = NodeIdx(node);
            let life = Life { node, instance, from: at(0), told_before: 0, entered: Some(at(0)), to: None, end: None };
            history.lives.push(life);
        }
        let config = Config {
            profile: Profile::Local,
            sync_interval: Duration::from_secs(1),
            backoff_min: Duration::from_secs(4),
            ..Config::default()
        };
        let bounds = Bounds::new(&config, nodes, Link::default());
        Fixture { journal: Journal::default(), history, reports: Vec::new(), bounds }
    }

    pub(crate) fn facts(&self) -> Facts<'_> {
        let reports = self.reports.iter().enumerate().map(|(before, (node, at, event))| (*node, before, *at, event));
        let touched = FaultIntervals::new(&self.history, |_| false);
        Facts::new(&self.journal, &self.history, touched, reports, &self.bounds, at(1_000))
    }

    /// Adds a run with the next epoch, between two times in seconds. An end of 0 means that it never ends.
    pub(crate) fn run(&mut self, id: &str, node: usize, from: u64, to: u64) -> &mut Self {
        self.run_of(&spec(id), node, epoch(1, 0), from, to, Outcome::Stopped)
    }

    /// Adds a run with this spec, epoch and outcome. A run number of 0 means the next one.
    pub(crate) fn run_of(
        &mut self,
        child: &ChildSpec,
        node: usize,
        epoch: Epoch,
        from: u64,
        to: u64,
        outcome: Outcome,
    ) -> &mut Self {
        let next = self.journal.of(child.id()).map(|run| run.epoch.run).max().unwrap_or(0) + 1;
        let entry = self.journal.begin(Run {
            node: NodeIdx(node),
            instance: instance(node),
            scope: scope(),
            id: child.id().clone(),
            epoch: if epoch.run == 0 { Epoch { run: next, ..epoch } } else { epoch },
            spec: Arc::new(child.spec().clone()),
            reason: StartReason::FirstKnown,
            began: at(from),
            started: Some(at(from)),
            signalled: None,
            shutdown: None,
            ended: None,
            ending: None,
        });
        if to > 0 {
            if outcome == Outcome::Stopped {
                self.journal.signalled(entry, at(to), child.spec().shutdown);
            }
            self.journal.end(entry, at(to), Ending::Exited(outcome));
        }
        self
    }

    /// Renews the identity of a node.
    pub(crate) fn renew(&mut self, node: usize, second: u64) -> &mut Self {
        self.history.renewals.push((at(second), instance(node)));
        self
    }

    pub(crate) fn report(&mut self, node: usize, second: u64, event: Event) -> &mut Self {
        self.reports.push((NodeIdx(node), at(second), event));
        self
    }

    pub(crate) fn up(&mut self, observer: usize, of: usize, second: u64) -> &mut Self {
        self.report(observer, second, Event::MemberUp(member(of)))
    }

    /// Makes every node see every other as a member from second 1.
    pub(crate) fn all_meet(&mut self) -> &mut Self {
        let nodes = self.history.lives.len();
        for (observer, of) in (0..nodes).flat_map(|observer| (0..nodes).map(move |of| (observer, of))) {
            if observer != of {
                self.up(observer, of, 1);
            }
        }
        self
    }

    pub(crate) fn down(&mut self, observer: usize, of: usize, second: u64) -> &mut Self {
        self.report(observer, second, Event::MemberDown(member(of)))
    }

    pub(crate) fn fault(&mut self, kind: FaultKind, from: u64, to: u64) -> &mut Self {
        self.history.begin_fault(kind, at(from));
        self.history.end_faults(at(to), |other| other == kind);
        self
    }

    pub(crate) fn cut(&mut self, a: usize, b: usize, from: u64, to: u64) -> &mut Self {
        self.fault(FaultKind::Cut(NodeIdx(a), NodeIdx(b), PacketClass::All), from, to)
    }

    pub(crate) fn crash(&mut self, node: usize, second: u64) -> &mut Self {
        self.history.end_life(instance(node), at(second), LifeEnd::Crashed);
        self
    }

    /// Adds a command that is answered a second later, or never.
    pub(crate) fn call(&mut self, node: usize, called: u64, command: Command, answer: Option<Reply>) -> &mut Self {
        self.history.calls.push(Call {
            request: RequestId(self.history.calls.len() as u64),
            node: NodeIdx(node),
            instance: Some(instance(node)),
            command,
            called: at(called),
            answer: answer.map(|reply| (at(called + 1), reply)),
            cancelled: false,
        });
        self
    }

    /// Adds a start that was acknowledged to have created a version.
    pub(crate) fn start(&mut self, node: usize, id: &str, called: u64) -> &mut Self {
        self.ask_start(node, id, called, Some(Reply::Started(Ok(true))))
    }

    pub(crate) fn ask_start(&mut self, node: usize, id: &str, called: u64, answer: Option<Reply>) -> &mut Self {
        self.call(node, called, Command::Start { scope: scope(), spec: spec(id), replicated: 0 }, answer)
    }

    /// Adds a terminate that was acknowledged to have removed a version.
    pub(crate) fn terminate(&mut self, node: usize, id: &str, called: u64) -> &mut Self {
        self.ask_terminate(node, id, called, Some(Reply::Terminated(Ok(()))))
    }

    pub(crate) fn ask_terminate(&mut self, node: usize, id: &str, called: u64, answer: Option<Reply>) -> &mut Self {
        let id = spec(id).id().clone();
        self.call(node, called, Command::Terminate { scope: scope(), id, replicated: 0 }, answer)
    }
}
