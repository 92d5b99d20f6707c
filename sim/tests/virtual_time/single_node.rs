//! A single node that the test drives directly, for input that no other node would send.

use std::net::SocketAddr;
use std::sync::Arc;

use haulout::proto::{
    ChildEvent, Command, ConnId, InstanceId, Node, NodeParams, Output, Reply, RequestId, RunId, ScopeId, ScopeSetup,
    StreamEvent, Time,
};
use haulout::{ChildState, Config, Event, Kind, Outcome, RefusalReason, Security, Which};
use haulout_sim::random::Random;

use crate::support::*;

/// The id of its child.
const CHILD: &str = "child";

/// A directly driven node with one running child. Other children that its input starts never come up.
pub(crate) struct SingleNode {
    pub(crate) node: Node,
    pub(crate) now: Time,
    pub(crate) closed: usize,
    pub(crate) random: Random,
    run: Option<RunId>,
    replies: Vec<Reply>,
    events: Vec<Event>,
    streams: u64,
}

impl SingleNode {
    pub(crate) fn new() -> Self {
        SingleNode::secured_by(Security::Plaintext { allow_beyond_loopback: true })
    }

    pub(crate) fn secured_by(security: Security) -> Self {
        SingleNode::of(Config { security, ..Config::default() })
    }

    pub(crate) fn of(config: Config) -> Self {
        let addr = SocketAddr::from(([10, 9, 9, 9], 7946));
        let config = Config { bind: addr, ..config };
        let birth = NodeParams {
            addr,
            instance: InstanceId::new(99),
            seed: [7; 32],
            wall_ms_at_zero: 0,
            rules: Default::default(),
            fault_sites: Default::default(),
            fanout: Default::default(),
        };
        let node = Node::new(&config, birth, Time::ZERO).expect("a node");
        let random = Random::stream(9, "frames");
        let mut single = SingleNode {
            node,
            now: Time::ZERO,
            closed: 0,
            random,
            run: None,
            replies: Vec::new(),
            events: Vec::new(),
            streams: 0,
        };
        let setup = ScopeSetup {
            name: "scope".into(),
            kinds: vec![Kind::new("kind").expect("a kind")],
            weight: 100,
            labels: Vec::new(),
            version: String::new(),
            children: vec![spec(CHILD)],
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
        single.node.command(single.now, RequestId(1), Command::JoinScope(setup));
        single.run_for(3);
        single.node.handle_child(single.now, single.run.expect("it is started"), ChildEvent::Started);
        single.drain();
        single
    }

    /// Handles the node's outputs, and asserts that its child is neither stopped nor restarted.
    pub(crate) fn drain(&mut self) {
        while self.node.poll_transmit(self.now).is_some() {}
        while let Some(output) = self.node.poll_output() {
            match output {
                Output::StartChild(start) if start.id.as_bytes() == CHILD.as_bytes() => {
                    assert!(self.run.replace(start.run).is_none(), "started again");
                }
                Output::StopChild { run, .. } => assert!(self.run != Some(run), "its child was stopped"),
                Output::Reply { reply, .. } => self.replies.push(reply),
                Output::Event { event, .. } => self.events.push(event),
                Output::Close { .. } => self.closed += 1,
                Output::Connect { conn, .. } => self.node.handle_stream(self.now, conn, StreamEvent::Closed),
                _ => {}
            }
            while self.node.poll_transmit(self.now).is_some() {}
        }
    }

    pub(crate) fn run_for(&mut self, seconds: u64) {
        let until = self.now + secs(seconds);
        while let Some((at, _)) = self.node.poll_timeout().filter(|(at, _)| *at <= until) {
            self.now = self.now.max(at);
            self.node.handle_timeout(self.now);
            self.drain();
        }
        self.now = until;
    }

    /// Accepts a connection that sends these frames and closes.
    pub(crate) fn dialled_with(&mut self, frames: &[&[u8]]) {
        let conn = self.held_with(frames);
        self.node.handle_stream(self.now, conn, StreamEvent::Closed);
        self.drain();
    }

    /// Accepts a connection that sends these frames and stays open.
    pub(crate) fn held_with(&mut self, frames: &[&[u8]]) -> ConnId {
        let conn = self.accepted_from(1);
        for frame in frames {
            self.node.handle_stream(self.now, conn, StreamEvent::Frame(frame));
            self.drain();
        }
        conn
    }

    /// Accepts a connection from a host that has sent nothing yet.
    pub(crate) fn accepted_from(&mut self, host: u8) -> ConnId {
        self.streams += 1;
        let conn = ConnId::accepted(self.streams);
        let from = SocketAddr::from(([10, 0, 0, host], 40_000));
        self.node.handle_stream(self.now, conn, StreamEvent::Accepted { from });
        conn
    }

    pub(crate) fn size(&self, name: &str) -> usize {
        self.node.sizes().into_iter().find(|size| size.name == name).expect("it is counted").len
    }

    pub(crate) fn persistent_connections(&self) -> usize {
        self.size("standing streams")
    }

    /// Returns the reason and count of each report of rejected input.
    pub(crate) fn refusals(&self) -> Vec<(RefusalReason, u64)> {
        let reported = |event: &Event| match event {
            Event::InputRefused { reason, count, .. } => Some((*reason, *count)),
            _ => None,
        };
        self.events.iter().filter_map(reported).collect()
    }

    /// Asserts that its child runs, and that it can still start and stop children.
    pub(crate) fn assert_works(&mut self) {
        self.run_for(1);
        let list = Command::WhichChildren { scope: ScopeId::of("scope"), which: Which::Global };
        self.node.command(self.now, RequestId(2), list);
        self.drain();
        match self.replies.last() {
            Some(Reply::Children(children)) => {
                let child = children.iter().find(|child| child.id.as_bytes() == CHILD.as_bytes());
                assert_eq!(child.map(|child| &child.state), Some(&ChildState::Running));
            }
            other => panic!("{other:?}"),
        }
        let run = self.run.take().expect("its child");
        self.node.handle_child(self.now, run, ChildEvent::Exited(Outcome::Error(Arc::from("crash"))));
        self.drain();
        assert!(self.run.is_some(), "a crash is still repaired");
    }
}
