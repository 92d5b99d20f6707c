//! Synthetic commands, each answered a second after it was sent: does some order agree with the replies?

use haulout::proto::{Command, Reply};
use haulout::{Event, Outcome, TerminateError};

use super::*;
use crate::invariants::testing::{Fixture, epoch, scope, spec};
use crate::{Cluster, Options};

fn is_broken(fixture: &Fixture, listed: Option<&[&str]>) -> bool {
    let ids: Vec<_> = listed.unwrap_or_default().iter().map(|id| spec(id)).collect();
    let ids: BTreeSet<&ChildId> = ids.iter().map(|spec| spec.id()).collect();
    orders_exist(&fixture.facts(), listed.map(|_| &ids), &[NodeIdx(0)]).is_err()
}

/// Returns a reply with a location, which only a real node can construct.
fn seen_running() -> Reply {
    let mut cluster = Cluster::new(Options::seeded(1));
    let node = cluster.add_node("a");
    let started = cluster.start(node, spec("x"));
    cluster.wait(started);
    let request = cluster.wait_until_running(node, "x");
    cluster.wait(request)
}

/// Adds a start that found the child.
fn find(fixture: &mut Fixture, node: usize, called: u64) {
    fixture.ask_start(node, "x", called, Some(Reply::Started(Ok(false))));
}

/// Goal: a command on any node after a terminate was answered finds nothing. An earlier one may find either. Method: a start on another
/// node after the reply and before it, and the same after a fault.
#[test]
fn after_a_terminate_nobody_finds_the_child() {
    let play = |called: u64, is_cut: bool| {
        let mut fixture = Fixture::new(3);
        fixture.start(0, "x", 500).terminate(1, "x", 510);
        find(&mut fixture, 2, called);
        if is_cut {
            fixture.cut(0, 1, 509, 510);
        }
        is_broken(&fixture, None)
    };
    assert_eq!((play(512, false), play(510, false), play(512, true)), (true, false, false));
}

/// Goal: plain starts may be concurrent with each other, but a terminate sees them all. Method: several nodes start one child, then one
/// terminates it. The child is in the final listing or not.
#[test]
fn starts_may_cross_and_a_terminate_ends_all() {
    let mut fixture = Fixture::new(3);
    fixture.start(0, "x", 500).start(1, "x", 500).start(2, "x", 501);
    assert!(!is_broken(&fixture, Some(&["x"])) && is_broken(&fixture, Some(&[])));
    fixture.terminate(2, "x", 510);
    assert!(is_broken(&fixture, Some(&["x"])) && !is_broken(&fixture, Some(&[])));
}

/// Goal: a fault excuses the final listing only if it can have lost the commands. Method: a started child is missing after a cut, and
/// after the crash of the only node in the core.
#[test]
fn a_later_fault_does_not_excuse_the_final_listing() {
    let is_missed = |fixture: &Fixture| is_broken(fixture, Some(&[]));
    assert!(is_missed(Fixture::new(3).start(0, "x", 500).cut(0, 1, 600, 700)));
    assert!(!is_missed(Fixture::new(3).start(0, "x", 500).cut(0, 1, 502, 700)), "the start was still spreading");
    assert!(!is_missed(Fixture::new(3).start(0, "x", 500).crash(0, 600)), "no member from then is left");
}

/// Goal: every node sees an awaited start, but not necessarily a plain one. Method: a second start on another node succeeds as new,
/// after each of the two.
#[test]
fn an_awaited_start_is_seen_everywhere() {
    let play = |is_awaited: bool| {
        let mut fixture = Fixture::new(3);
        fixture.start(0, "x", 500);
        if is_awaited {
            let id = spec("x").id().clone();
            fixture.call(0, 502, Command::WaitUntilRunning { scope: scope(), id }, Some(seen_running()));
        }
        fixture.start(1, "x", 510);
        is_broken(&fixture, None)
    };
    assert_eq!((play(false), play(true)), (false, true));
}

/// Goal: a child that is reported as completed is gone on every node. Method: a start finds it after the event, and before.
#[test]
fn after_its_end_was_reported_nobody_finds_a_child() {
    let play = |called: u64| {
        let mut fixture = Fixture::new(3);
        let child = spec("x");
        fixture.start(0, "x", 500).run_of(&child, 0, epoch(1, 0), 501, 520, Outcome::Success);
        fixture.report(0, 525, Event::ChildCompleted { id: child.id().clone(), outcome: Outcome::Success });
        find(&mut fixture, 1, called);
        is_broken(&fixture, None)
    };
    assert_eq!((play(524), play(526)), (false, true));
}

/// Goal: a terminate that finds nothing must be right. Method: once after an acknowledged terminate, and once while all nodes know the
/// child.
#[test]
fn not_found_is_an_answer_like_any_other() {
    let play = |is_ended: bool| {
        let mut fixture = Fixture::new(3);
        fixture.start(0, "x", 500);
        if is_ended {
            fixture.terminate(1, "x", 510);
        }
        fixture.ask_terminate(2, "x", 520, Some(Reply::Terminated(Err(TerminateError::NotFound))));
        is_broken(&fixture, None)
    };
    assert_eq!((play(false), play(true)), (true, false));
}

/// Goal: a search that gives up is counted. Method: more commands than it orders, and twenty concurrent starts of which no order
/// explains that the child is gone.
#[test]
fn a_search_that_gives_up_counts_the_case_as_undecided() {
    let cases = |starts: usize| {
        let mut fixture = Fixture::new(starts);
        for node in 0..starts {
            fixture.start(node, "x", 500);
        }
        orders_exist(&fixture.facts(), Some(&BTreeSet::new()), &[]).map(|cases| (cases.judged, cases.undecided))
    };
    assert!(cases(3).is_err());
    assert_eq!([cases(20), cases(CALLS_MAX + 1)], [Ok((0, 1)), Ok((0, 1))]);
}
