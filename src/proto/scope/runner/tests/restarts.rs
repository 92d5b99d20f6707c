use std::assert_matches;
use std::time::Duration;

use crate::proto::testing::{Nodes, spec};
use crate::spec::{ChildId, Restart};
use crate::status::{Event, Outcome};

fn crash() -> Outcome {
    Outcome::Error("lost".into())
}

/// Goal: a child that crashes restarts immediately with a higher epoch, and backs off if it crashes too often. Method: three crashes with a
/// limit of two restarts a minute.
#[test]
fn a_child_that_crashes_is_restarted_and_then_backs_off() {
    let mut nodes = Nodes::settled(1);
    nodes.start(0, spec("one").max_restarts(2, Duration::from_mins(1)));
    for _ in 0..2 {
        let before = nodes.runs_of("one")[0].1;
        nodes.exit("one", crash());
        assert!(nodes.runs_of("one")[0].1 > before);
    }
    nodes.exit("one", crash());
    assert!(nodes.runs_of("one").is_empty());
    assert_matches!(nodes.events.last(), Some((0, Event::ChildBackoff { .. })));
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 1);
}

/// Goal: a completed child never starts again. Method: a Transient child fails, and then succeeds.
#[test]
fn a_transient_child_is_done_when_it_succeeds() {
    let mut nodes = Nodes::settled(1);
    nodes.start(0, spec("one").restart(Restart::Transient));
    nodes.exit("one", crash());
    assert_eq!(nodes.runs_of("one").len(), 1);
    nodes.exit("one", Outcome::Success);
    assert_matches!(nodes.events.last(), Some((0, Event::ChildCompleted { .. })));
    nodes.run_for(Duration::from_mins(1));
    assert_eq!(nodes.runs_of("one"), []);
}

/// Goal: a child whose `init` fails is retried indefinitely, and affects no sibling. Method: one of two children fails for a minute.
#[test]
fn a_child_that_cannot_start_is_tried_again() {
    let mut nodes = Nodes::settled(1);
    let failing = ChildId::new("one").expect("a short id");
    nodes.failing.insert(failing.clone());
    nodes.start(0, spec("one"));
    nodes.start(0, spec("two"));
    let sibling = nodes.runs_of("two");
    nodes.run_for(Duration::from_mins(1));
    assert!(nodes.runs_of("one").is_empty());
    nodes.failing.clear();
    nodes.run_until(|nodes| nodes.runs_of("one").len() == 1);
    assert_eq!(nodes.runs_of("two"), sibling);
}
