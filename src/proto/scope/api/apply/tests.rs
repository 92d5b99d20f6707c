//! Tests of `Apply`: which children of a set it changes, and which it leaves alone.

use std::assert_matches;
use std::time::Duration;

use crate::error::ApplyError;
use crate::proto::testing::{Nodes, SCOPE, spec};
use crate::proto::{Command, Reply, ScopeId};
use crate::spec::{Applied, ChildSet, ChildSpec};

const A_WHILE: Duration = Duration::from_secs(10);

fn apply(nodes: &mut Nodes, node: usize, revision: u64, children: Vec<ChildSpec>) -> Result<Applied, ApplyError> {
    let set = ChildSet::new("set", revision, children).unwrap();
    match nodes.call_and_wait(node, Command::Apply { scope: ScopeId::of(SCOPE), set }) {
        Reply::Applied(result) => result,
        other => panic!("{other:?}"),
    }
}

fn other(id: &str) -> ChildSpec {
    ChildSpec::raw(id, "kind", "other").unwrap()
}

fn applied(started: usize, updated: usize, terminated: usize, unchanged: usize) -> Result<Applied, ApplyError> {
    Ok(Applied { started, updated, terminated, unchanged })
}

/// Goal: the set contains exactly the listed children, and no other child is touched. Method: apply two revisions from different nodes, and
/// check each reply.
#[test]
fn exactly_what_is_listed_runs() {
    let mut nodes = Nodes::settled(3);
    nodes.start(0, spec("beside"));
    nodes.start(1, spec("set/by-hand"));
    nodes.run_for(A_WHILE);
    let first = ["set/a", "set/b", "set/c"].map(spec);
    assert_eq!(apply(&mut nodes, 0, 1, first.to_vec()), applied(3, 0, 1, 0));
    assert_eq!(apply(&mut nodes, 1, 1, first.to_vec()), applied(0, 0, 0, 3));
    assert_eq!(apply(&mut nodes, 2, 2, vec![spec("set/a"), other("set/b"), spec("set/d")]), applied(1, 1, 1, 1));
    nodes.run_for(A_WHILE);
    let runs = ["beside", "set/a", "set/b", "set/c", "set/d", "set/by-hand"].map(|id| nodes.runs_of(id).len());
    assert_eq!(runs, [1, 1, 1, 0, 1, 0]);
}

/// Goal: on every node, a lower revision is refused, and so is the same revision with other children.
#[test]
fn only_higher_revisions_are_applied() {
    let mut nodes = Nodes::settled(3);
    assert_eq!(apply(&mut nodes, 0, 5, vec![spec("set/a")]), applied(1, 0, 0, 0));
    assert_eq!(apply(&mut nodes, 1, 4, vec![]), Err(ApplyError::Outdated { revision: 5 }));
    assert_eq!(apply(&mut nodes, 2, 5, vec![other("set/a")]), Err(ApplyError::SameRevision { revision: 5 }));
    nodes.run_for(A_WHILE);
    assert_eq!(nodes.runs_of("set/a").len(), 1);
    // The revision of an empty set is kept too.
    assert_eq!(apply(&mut nodes, 0, 6, vec![]), applied(0, 0, 1, 0));
    assert_eq!(apply(&mut nodes, 1, 5, vec![spec("set/a")]), Err(ApplyError::Outdated { revision: 6 }));
}

/// Goal: sets of any size are applied completely. Method: more children than one turn can change or check.
#[test]
fn large_sets_take_several_turns() {
    let mut nodes = Nodes::settled(2);
    let children = many(9_000);
    assert_eq!(apply(&mut nodes, 0, 1, children.clone()), applied(9_000, 0, 0, 0));
    assert_eq!(apply(&mut nodes, 0, 2, children[..4_500].to_vec()), applied(0, 0, 4_500, 4_500));
    nodes.run_for(A_WHILE);
    assert_eq!(nodes.running.len(), 4_500);
}

/// Goal: a cancelled command is still carried out completely. Method: cancel it immediately.
#[test]
fn a_set_is_applied_although_nobody_waits() {
    let mut nodes = Nodes::settled(2);
    let set = ChildSet::new("set", 1, ["set/a", "set/b"].map(spec)).unwrap();
    let call = nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
    nodes.nodes[0].cancel(call);
    nodes.run_for(A_WHILE);
    assert_eq!(["set/a", "set/b"].map(|id| nodes.runs_of(id).len()), [1, 1]);
}

/// Goal: when a partition heals, the higher revision is kept, whichever side applied it. Method: try both sides.
#[test]
fn the_higher_revision_survives_a_partition() {
    for revisions in [[6, 5], [5, 6]] {
        let mut nodes = Nodes::settled(2);
        nodes.cut_off.insert(1);
        nodes.run_until(|nodes| nodes.nodes.iter().all(|node| node.active().is_empty()));
        for (node, revision) in revisions.into_iter().enumerate() {
            assert_eq!(apply(&mut nodes, node, revision, vec![spec("set/a")]), applied(1, 0, 0, 0));
        }
        nodes.cut_off.clear();
        nodes.run_until(|nodes| nodes.nodes.iter().all(|node| node.active().len() == 1));
        nodes.run_for(A_WHILE);
        for node in [0, 1] {
            let lower = apply(&mut nodes, node, 5, vec![spec("set/a")]);
            assert_eq!(lower, Err(ApplyError::Outdated { revision: 6 }), "node {node}, {revisions:?}");
        }
    }
}

/// Goal: a large set does not block the node. Method: count the children that each timer call starts.
#[test]
fn each_turn_starts_a_limited_number_of_children() {
    let mut nodes = Nodes::settled(1);
    let set = ChildSet::new("set", 1, many(2_000)).unwrap();
    nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
    for _ in 0..3 {
        let before = nodes.running.len();
        let (due, _) = nodes.nodes[0].poll_timeout().expect("more turns are due");
        nodes.nodes[0].handle_timeout(due);
        nodes.carry_all();
        let started = nodes.running.len() - before;
        assert!(started <= 256, "{started} at once");
    }
    nodes.run_for(A_WHILE);
    assert_eq!(nodes.running.len(), 2_000);
}

fn many(count: usize) -> Vec<ChildSpec> {
    (0..count).map(|n| spec(&format!("set/{n}"))).collect()
}

/// Goal: a large set does not delay other input. Method: count the children that a single node has started after the first turn.
#[test]
fn other_input_comes_between_turns() {
    let mut nodes = Nodes::settled(1);
    let set = ChildSet::new("set", 1, many(1_000)).unwrap();
    nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
    nodes.run_until(|nodes| !nodes.running.is_empty());
    assert_eq!(nodes.running.len(), super::CHANGED_MAX);
}

/// Goal: a silent owner barely delays the reply, and its children start elsewhere. Method: cut it off after the first turn.
#[test]
fn a_silent_owner_loses_nothing_of_a_set() {
    let mut nodes = Nodes::settled(2);
    let set = ChildSet::new("set", 1, many(2_000)).unwrap();
    let call = nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
    nodes.run_until(|nodes| !nodes.running.is_empty());
    nodes.cut_off.insert(1);
    nodes.run_for(Duration::from_millis(100));
    assert_matches!(nodes.reply(call), Some(Reply::Applied(result)) if *result == applied(2_000, 0, 0, 0));
    nodes.run_for(A_WHILE);
    assert_eq!(nodes.running.keys().filter(|(node, _)| *node == 0).count(), 2_000);
}

/// Goal: a batch sends each record, claim, removal and release once, and both nodes agree without anti-entropy. Method: count the record
/// messages between two nodes. Half of the children need none, because the Ask carries their record.
#[test]
fn a_batch_sends_no_redundant_messages() {
    let mut nodes = Nodes::settled(2);
    let sent = |nodes: &Nodes| nodes.nodes.iter().map(|node| node.stats().record_messages_sent).sum::<u64>();
    for (revision, count, sent_max) in [(1, 1_000, 1_600), (2, 0, 2_050)] {
        nodes.run_for(A_WHILE);
        let before = sent(&nodes);
        apply(&mut nodes, 0, revision, many(count)).unwrap();
        nodes.run_for(Duration::from_millis(20));
        assert_eq!(nodes.running.len(), count);
        assert!(sent(&nodes) - before <= sent_max, "{} for revision {revision}", sent(&nodes) - before);
        assert_eq!(nodes.nodes[0].root(ScopeId::of(SCOPE)), nodes.nodes[1].root(ScopeId::of(SCOPE)));
    }
}

/// Goal: a delayed release does not remove the claim of the next run. Method: terminate a batch and start it again immediately.
#[test]
fn late_releases_leave_later_claims_alone() {
    let mut nodes = Nodes::settled(2);
    apply(&mut nodes, 0, 1, many(100)).unwrap();
    nodes.run_for(A_WHILE);
    apply(&mut nodes, 0, 2, vec![]).unwrap();
    apply(&mut nodes, 1, 3, many(100)).unwrap();
    nodes.run_for(Duration::from_millis(20));
    assert_eq!(nodes.running.len(), 100);
    assert_eq!(nodes.nodes[0].root(ScopeId::of(SCOPE)), nodes.nodes[1].root(ScopeId::of(SCOPE)));
}

/// More children than a node sends to a member without comparing them first.
const LARGE: usize = 6_000;

fn records_sent(nodes: &Nodes) -> u64 {
    nodes.nodes.iter().map(|node| node.stats().record_messages_sent).sum()
}

/// Goal: a revision right after a large one costs what it changes, on whichever node it is applied. Method: add one child, and count the
/// messages with records.
#[test]
fn the_next_revision_resends_no_child_that_has_arrived() {
    for node in [0, 1] {
        let mut nodes = Nodes::settled(3);
        apply(&mut nodes, 0, 1, many(LARGE)).unwrap();
        nodes.run_until(|nodes| nodes.running.len() == LARGE);
        nodes.run_for(Duration::from_millis(300));

        let sent_before = records_sent(&nodes);
        let began = nodes.now;
        assert_eq!(apply(&mut nodes, node, 2, many(LARGE + 1)), applied(1, 0, 0, LARGE));
        let took = nodes.now.since(began);
        assert!(took < Duration::from_millis(500), "{took:?} on node {node}");
        nodes.run_for(A_WHILE);
        let sent = records_sent(&nodes) - sent_before;
        assert!(sent < 100, "{sent} messages on node {node}");
    }
}

/// Goal: a member that has missed the starts of one revision still terminates them with the next, even if a revision on the first node
/// lies between the two. Method: the member is cut off while a small or a large set starts, and applies the empty set when it is back.
#[test]
fn a_member_that_was_silent_terminates_what_it_has_missed() {
    for (count, has_revision_between) in [(10, false), (10, true), (LARGE, false), (LARGE, true)] {
        let mut nodes = Nodes::settled(3);
        let set = ChildSet::new("set", 1, many(count)).unwrap();
        nodes.cut_off.insert(2);
        let first = nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
        nodes.run_until(|nodes| nodes.reply(first).is_some());
        if has_revision_between {
            assert_eq!(apply(&mut nodes, 0, 2, many(count)), applied(0, 0, 0, count));
        }
        assert_eq!(nodes.nodes[0].active().len(), 2, "the member must not be declared down");
        assert_eq!(nodes.scope(2).table().records_len(), 0);

        nodes.cut_off.clear();
        assert_eq!(apply(&mut nodes, 2, 3, vec![]), applied(0, 0, count, 0));
        nodes.run_for(A_WHILE);
        assert_eq!(nodes.running.len(), 0);
    }
}

/// Goal: a member that has joined while a large set started terminates all of it with the next revision.
#[test]
fn a_member_that_was_joining_terminates_every_child() {
    let mut nodes = Nodes::settled(2);
    let set = ChildSet::new("set", 1, many(LARGE)).unwrap();
    nodes.begin(0, Command::Apply { scope: ScopeId::of(SCOPE), set });
    nodes.run_until(|nodes| !nodes.running.is_empty());
    nodes.nodes.push(Nodes::node(2, "haulout", nodes.now));
    apply(&mut nodes, 2, 2, vec![]).unwrap();
    nodes.run_for(A_WHILE);
    assert_eq!(nodes.running.len(), 0);
}
