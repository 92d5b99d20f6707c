use std::time::Duration;

use super::TURN;
use crate::proto::crdt::records::LABELS_MAX;
use crate::proto::testing::{Nodes, SCOPE, spec};
use crate::proto::wire::values::EXTENDED;
use crate::proto::{Command, Reply, ScopeId};
use crate::spec::argument_forms::both;
use crate::spec::{ChildSpec, Forms, Restart, Spec};
use crate::status::{Event, Which};

/// Returns a spec with arguments in both forms.
fn named(id: &str, plain: &str) -> ChildSpec {
    let args = both(plain.as_bytes(), b"named").into();
    ChildSpec::of_desired(spec(id).id, &Spec { args, ..spec(id).spec })
}

/// Returns how many of a node's records have named arguments, and the number of records.
fn with_names(nodes: &Nodes, node: usize) -> (usize, usize) {
    let listed = nodes.nodes[node].specs(ScopeId::of(SCOPE), Which::Global, None, usize::MAX).unwrap().children;
    (listed.iter().filter(|spec| spec.forms().named.is_some()).count(), listed.len())
}

/// Goal: after a rollback to 0.1.0, the old nodes can read every child, and users do not notice the rewrite. Method: more children than one
/// turn handles, then an old node joins; check epochs, events and the named form on every node.
#[test]
fn names_are_removed_for_an_old_member_without_restarts() {
    let mut nodes = Nodes::settled(2);
    let ids: Vec<String> = (0..TURN + 20).map(|child| format!("child-{child}")).collect();
    for id in &ids {
        nodes.start(0, named(id, "plain").restart(Restart::Temporary));
    }
    nodes.run_for(Duration::from_secs(1));
    assert_eq!(with_names(&nodes, 1), (ids.len(), ids.len()));
    let before = nodes.running.clone();
    let events = nodes.events.len();

    nodes.nodes.push(Nodes::old_node(2, nodes.now));
    nodes.run_until(|nodes| nodes.nodes[2].is_quiet());
    nodes.run_for(Duration::from_secs(30));
    assert_eq!((0..3).map(|node| with_names(&nodes, node)).collect::<Vec<_>>(), [(0, ids.len()); 3]);
    assert_eq!(nodes.running, before);
    let is_of_member = |event: &Event| matches!(event, Event::MemberUp(_) | Event::Settled | Event::Standing(_));
    let reported = nodes.events[events..].iter().filter(|(_, event)| !is_of_member(event));
    assert_eq!(reported.collect::<Vec<_>>(), [] as [&(usize, Event); 0]);
    let roots = nodes.nodes.iter().map(|node| node.root(ScopeId::of(SCOPE)));
    let roots: Vec<_> = roots.collect();
    nodes.run_for(Duration::from_secs(30));
    assert!(nodes.nodes.iter().map(|node| node.root(ScopeId::of(SCOPE))).eq(roots), "it is written once");
}

/// Goal: a repeated start restores the named form without a restart, but only if all members can read it. Method: start a child while an
/// old node is a member, and again after it has left.
#[test]
fn a_repeated_start_restores_missing_names() {
    let mut nodes = Nodes::settled(2);
    nodes.nodes.push(Nodes::old_node(2, nodes.now));
    nodes.run_until(|nodes| nodes.nodes[2].is_quiet());
    let start = |nodes: &mut Nodes, id: &str| nodes.start(0, named(id, "plain"));
    for id in ["one", "two", "three", "four", "five", "six"] {
        assert!(matches!(start(&mut nodes, id), Some(Reply::Started(Ok(true)))));
        assert!(matches!(start(&mut nodes, id), Some(Reply::Started(Ok(false)))));
    }
    assert_eq!(with_names(&nodes, 0), (0, 6));

    nodes.call(2, Command::Leave { timeout: Duration::from_secs(5) });
    nodes.run_until(|nodes| nodes.nodes[0].active().len() == 1);
    nodes.run_for(Duration::from_secs(1));
    let running = nodes.running.clone();
    assert!(matches!(start(&mut nodes, "one"), Some(Reply::Started(Ok(false)))));
    assert!(matches!(start(&mut nodes, "two"), Some(Reply::Started(Ok(false)))));
    assert_eq!((with_names(&nodes, 0), with_names(&nodes, 1)), ((2, 6), (2, 6)));
    assert_eq!(nodes.running, running);
}

/// Goal: the order of a map's entries does not make a spec different. Method: a start and an update whose plain form differs.
#[test]
fn commands_compare_arguments_in_both_forms() {
    let mut nodes = Nodes::settled(2);
    let update = |spec| Command::Update { scope: ScopeId::of(SCOPE), spec, replicated: 0 };
    assert!(matches!(nodes.start(0, named("one", "ab")), Some(Reply::Started(Ok(true)))));
    let runs = nodes.runs_of("one");
    assert!(matches!(nodes.start(1, named("one", "ba")), Some(Reply::Started(Ok(false)))));
    assert!(matches!(nodes.call(1, update(named("one", "ba"))), Some(Reply::Updated(Ok(false)))));
    assert_eq!(nodes.runs_of("one"), runs);
}

/// Goal: after a rollback to 0.1.1, every record has the form that 0.1.1 writes, and nothing restarts. An equal start later restores the
/// rest. Method: a map order with and without a plain form, and an extended form; a node that announces only the capabilities of 0.1.1.
#[test]
fn a_node_of_0_1_1_gets_the_arguments_that_it_writes_itself() {
    let extended = [&EXTENDED[..], b"named"].concat();
    let forms =
        |plain: &[u8], named: &[u8]| Forms { plain: Some(plain), named: Some(named), order: Some(b"order") }.joined();
    let exact = [forms(b"plain", b"named"), forms(b"", b"named"), forms(b"plain", &extended)];
    let released = [both(b"plain", b"named"), both(b"", b"named"), b"plain".to_vec()];
    let start_all = |nodes: &mut Nodes| {
        for (id, args) in ["0", "1", "2"].into_iter().zip(&exact) {
            let spec = ChildSpec::of_desired(spec(id).id, &Spec { args: args.clone().into(), ..spec(id).spec });
            nodes.start(0, spec.restart(Restart::Temporary));
        }
        nodes.run_for(Duration::from_secs(1));
    };
    let held = |nodes: &Nodes, node: usize| {
        let mut listed = nodes.nodes[node].specs(ScopeId::of(SCOPE), Which::Global, None, usize::MAX).unwrap().children;
        listed.sort_by(|one, other| one.id.cmp(&other.id));
        listed.iter().map(|spec| spec.forms().joined()).collect::<Vec<_>>()
    };
    let mut nodes = Nodes::settled(2);
    start_all(&mut nodes);
    assert_eq!(held(&nodes, 1), exact);
    let running = nodes.running.clone();

    let labels = (2..LABELS_MAX).map(|label| (label.to_string(), String::new()));
    nodes.nodes.push(Nodes::labelled(2, "haulout", nodes.now, labels.collect()));
    nodes.run_until(|nodes| nodes.nodes[2].is_quiet());
    nodes.run_for(Duration::from_secs(1));
    start_all(&mut nodes);
    assert!((0..3).all(|node| held(&nodes, node) == released));

    nodes.call(2, Command::Leave { timeout: Duration::from_secs(5) });
    nodes.run_until(|nodes| nodes.nodes[0].active().len() == 1);
    nodes.run_for(Duration::from_secs(1));
    start_all(&mut nodes);
    assert_eq!(held(&nodes, 1), exact);
    assert_eq!(nodes.running, running);
}
