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
    /// Why the last run of a child was started, and where.
    fn last_start(&self, id: &str) -> (usize, StartReason) {
        let mut starts = self.started.iter().rev().filter(|(_, child, _)| child.as_bytes() == id.as_bytes());
        starts.next().map(|(node, _, reason)| (*node, reason.clone())).expect("it was started")
    }

    /// Why a run of a child was last told to stop, and where.
    fn last_stop(&self, id: &str) -> (usize, StopReason) {
        let mut stops = self.stopped.iter().rev().filter(|(_, child, _)| child.as_bytes() == id.as_bytes());
        stops.next().map(|(node, _, reason)| (*node, reason.clone())).expect("it was stopped")
    }

    fn update(&mut self, node: usize, id: &str) {
        let spec = spec(id).max_restarts(9, Duration::from_secs(9));
        self.call(node, Command::Update { scope: ScopeId::of(SCOPE), spec, replicated: 0 });
    }

    /// Children that run on a node, of three nodes.
    fn with_children(node: usize) -> (Self, Vec<String>) {
        let mut nodes = Nodes::settled(3);
        let ids: Vec<String> = (0..12).map(|n| format!("child-{n}")).collect();
        ids.iter().for_each(|id| drop(nodes.start(0, spec(id))));
        nodes.run_until(|nodes| ids.iter().all(|id| nodes.runs_of(id).len() == 1));
        let there: Vec<String> = ids.into_iter().filter(|id| nodes.runs_of(id)[0].0 == node).collect();
        assert!(!there.is_empty());
        (nodes, there)
    }
}

/// Goal: a child is told how its last run on the same node ended. Method: one fails, panics, returns `Ok`, and has to wait before
/// its next start; then it is updated, terminated, and started again.
#[test]
fn a_child_is_told_how_its_last_run_ended() {
    let mut nodes = Nodes::settled(1);
    nodes.start(0, spec("one").max_restarts(2, Duration::from_secs(60)));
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

/// Goal: both ends of a move name the other one. Method: a node joins one that runs children; then it leaves again.
#[test]
fn a_child_that_moves_is_told_whence_and_whither() {
    let mut nodes = Nodes::unsettled(2);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].is_quiet());
    let ids: Vec<String> = (0..12).map(|n| format!("child-{n}")).collect();
    ids.iter().for_each(|id| drop(nodes.start(0, spec(id))));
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

/// Goal: whoever takes a child over from a silent node is told so, and once both hear each other again one run is told that it counts
/// no more. Method: one of three nodes is cut off until the others have its children, and comes back.
#[test]
fn a_child_is_told_that_its_node_fell_silent() {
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
        ids.iter().all(|id| nodes.runs_of(id).len() == 1) && nodes.nodes.iter().all(|it| it.is_quiet())
    });
    for id in &ids {
        let first = nodes.stopped.iter().find(|(_, child, _)| child.as_bytes() == id.as_bytes());
        assert!(matches!(first, Some((_, _, StopReason::Superseded { .. }))), "{first:?}");
    }
}

/// Goal: nothing is made up. Method: the only node that can run a child is gone, and the next one that can joins only then.
#[test]
fn a_newcomer_does_not_know_what_became_of_the_last_run() {
    let mut nodes = Nodes::settled(1);
    let able = |number, now| Nodes::labelled(number, "haulout", now, vec![("disk".into(), "yes".into())]);
    nodes.nodes.push(able(1, nodes.now));
    nodes.start(0, spec("one").node_selector([("disk", "yes")]).expect("a short label"));
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 1);
    nodes.cut_off.insert(1);
    nodes.run_until(|nodes| nodes.nodes[0].active().is_empty());
    nodes.nodes.push(able(2, nodes.now));
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 2);
    assert_eq!(nodes.last_start("one"), (2, StartReason::Unknown));
}

/// Goal: remembering how a run ended costs children that run elsewhere nothing. Method: the size of what a node keeps of each.
#[test]
fn the_last_run_takes_no_room_of_its_own() {
    use crate::proto::scope::table::{Local, Run};
    assert_eq!(size_of::<Local>(), 2 * size_of::<Box<Run>>());
}
