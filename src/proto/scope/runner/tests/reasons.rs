use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use crate::proto::testing::{Nodes, SCOPE, spec};
use crate::proto::{Command, ScopeId};
use crate::status::reasons::{StartReason, StopReason};
use crate::status::{Event, Outcome};

fn name(node: usize) -> Arc<str> {
    format!("127.0.0.{}:7946", node + 1).into()
}

impl Nodes {
    /// Returns where and why a child was last started.
    fn last_start(&self, id: &str) -> (usize, StartReason) {
        let mut starts = self.started.iter().rev().filter(|(_, child, _)| child.as_bytes() == id.as_bytes());
        starts.next().map(|(node, _, reason)| (*node, reason.clone())).expect("it was started")
    }

    /// Returns where and why a child was last stopped.
    fn last_stop(&self, id: &str) -> (usize, StopReason) {
        let mut stops = self.stopped.iter().rev().filter(|(_, child, _)| child.as_bytes() == id.as_bytes());
        stops.next().map(|(node, _, reason)| (*node, reason.clone())).expect("it was stopped")
    }

    fn update(&mut self, node: usize, id: &str) {
        let spec = spec(id).max_restarts(9, Duration::from_secs(9));
        self.call(node, Command::Update { scope: ScopeId::of(SCOPE), spec, replicated: 0 });
    }

    /// Returns three nodes with children, and the ids of those that run on this node.
    fn with_children(node: usize) -> (Self, Vec<String>) {
        let mut nodes = Nodes::settled(3);
        let ids: Vec<String> = (0..12).map(|n| format!("child-{n}")).collect();
        for id in ids.iter() {
            drop(nodes.start(0, spec(id)));
        }
        nodes.run_until(|nodes| ids.iter().all(|id| nodes.runs_of(id).len() == 1));
        let there: Vec<String> = ids.into_iter().filter(|id| nodes.runs_of(id)[0].0 == node).collect();
        assert!(!there.is_empty());
        (nodes, there)
    }
}

/// Goal: the start reason says how the last run on the same node ended. Method: a child fails, panics, returns `Ok` and backs off; then it
/// is updated, terminated and started again.
#[test]
fn the_start_reason_says_how_the_last_run_ended() {
    let mut nodes = Nodes::settled(1);
    nodes.start(0, spec("one").max_restarts(2, Duration::from_mins(1)));
    assert_eq!(nodes.last_start("one"), (0, StartReason::FirstKnown));
    for after in [Outcome::Error("lost".into()), Outcome::Panic("oh".into()), Outcome::Success] {
        nodes.exit("one", after.clone());
        nodes.run_until(|nodes| nodes.runs_of("one").len() == 1);
        assert_eq!(nodes.last_start("one"), (0, StartReason::Restarted { after }));
    }
    assert!(nodes.events.iter().any(|(_, event)| matches!(event, Event::ChildBackoff { .. })));
    nodes.update(0, "one");
    assert_eq!(
        (nodes.last_stop("one"), nodes.last_start("one")),
        ((0, StopReason::Updated), (0, StartReason::Updated))
    );
    nodes.terminate(0, "one");
    assert_eq!(nodes.last_stop("one"), (0, StopReason::Terminated));
    nodes.start(0, spec("one"));
    assert_eq!(nodes.last_start("one"), (0, StartReason::FirstKnown));
}

/// Goal: the stop and start reasons of a move name the other node. Method: a node joins one that runs children, and leaves again.
#[test]
fn the_reasons_of_a_move_name_the_other_node() {
    let mut nodes = Nodes::unsettled(2);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].is_quiet());
    let ids: Vec<String> = (0..12).map(|n| format!("child-{n}")).collect();
    for id in ids.iter() {
        drop(nodes.start(0, spec(id)));
    }
    nodes.cut_off.clear();
    nodes.run_until(|nodes| nodes.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 1));
    let moved: Vec<&String> = ids.iter().filter(|id| nodes.runs_of(id)[0].0 == 1).collect();
    assert!(!moved.is_empty());
    for id in &moved {
        assert_eq!(nodes.last_stop(id), (0, StopReason::Moved { to: name(1) }));
        assert_eq!(nodes.last_start(id), (1, StartReason::Moved { from: name(0) }));
    }
    nodes.call(1, Command::Leave { timeout: Duration::from_secs(10) });
    nodes.run_until(|nodes| ids.iter().all(|id| nodes.runs_of(id).iter().any(|(node, _)| *node == 0)));
    for id in &moved {
        assert_eq!(nodes.last_stop(id), (1, StopReason::Leaving { to: Some(name(0)) }));
        assert_eq!(nodes.last_start(id), (0, StartReason::Moved { from: name(1) }));
    }
    nodes.call(0, Command::Leave { timeout: Duration::from_secs(10) });
    nodes.run_until(|nodes| nodes.running.is_empty());
    assert!(ids.iter().all(|id| nodes.last_stop(id) == (0, StopReason::Leaving { to: None })));
}

/// Goal: a takeover from a silent node is reported as one, and the duplicate run is stopped as superseded when the partition heals. Method:
/// cut off one of three nodes until the others run its children, then reconnect it.
#[test]
fn a_takeover_from_a_silent_node_is_reported() {
    let (mut nodes, ids) = Nodes::with_children(2);
    nodes.cut_off.insert(2);
    nodes.run_until(|nodes| ids.iter().all(|id| nodes.runs_of(id).len() == 2));
    for id in &ids {
        let (node, reason) = nodes.last_start(id);
        assert_ne!(node, 2);
        assert_eq!(reason, StartReason::TakenOver { from: name(2), crashed: false });
    }
    nodes.stopped.clear();
    nodes.cut_off.clear();
    nodes.run_until(|nodes| {
        ids.iter().all(|id| nodes.runs_of(id).len() == 1) && nodes.nodes.iter().all(|node| node.is_quiet())
    });
    for id in &ids {
        let first = nodes.stopped.iter().find(|(_, child, _)| child.as_bytes() == id.as_bytes());
        assert_matches!(first, Some((_, _, StopReason::Superseded { .. })));
    }
}

/// Goal: a node does not guess a start reason. Method: the only node that can run a child goes down, and another one joins afterwards.
#[test]
fn a_new_node_does_not_know_how_the_last_run_ended() {
    let mut nodes = Nodes::settled(1);
    let with_disk = |number, now| Nodes::labelled(number, "haulout", now, vec![("disk".into(), "yes".into())]);
    nodes.nodes.push(with_disk(1, nodes.now));
    nodes.start(0, spec("one").node_selector([("disk", "yes")]).expect("a short label"));
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 1);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].active().is_empty());
    nodes.nodes.push(with_disk(2, nodes.now));
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 2);
    assert_eq!(nodes.last_start("one"), (2, StartReason::Unknown));
}

/// Goal: remembering how a run ended costs no memory for children that run elsewhere. Method: check the size of `Local`.
#[test]
fn the_last_run_takes_no_extra_memory() {
    use crate::proto::scope::table::{Local, Run};
    assert_eq!(size_of::<Local>(), 2 * size_of::<Box<Run>>());
}
