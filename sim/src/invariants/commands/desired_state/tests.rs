//! Synthetic commands and runs: which children must exist, which must not, and which replies are impossible?

use haulout::{Event, Outcome};

use super::*;
use crate::checker::history::FaultKind;
use crate::invariants::testing::{Fixture, at, epoch, spec};

/// All nodes that may be in the core.
const ALL: [NodeIdx; 3] = [NodeIdx(0), NodeIdx(1), NodeIdx(2)];

fn is_lost_to(core: &[NodeIdx], fixture: &Fixture) -> bool {
    let end = AtEnd { listed: BTreeSet::new(), startup: &[], core };
    acknowledged_starts_stand(&fixture.facts(), &end).is_err()
}

fn is_back_at(core: &[NodeIdx], fixture: &Fixture) -> bool {
    let child = spec("x");
    let end = AtEnd { listed: BTreeSet::from([child.id()]), startup: &[], core };
    terminated_children_are_gone(&fixture.facts(), &end).is_err()
}

fn lost(fixture: &Fixture) -> bool {
    is_lost_to(&ALL, fixture)
}

fn back(fixture: &Fixture) -> bool {
    is_back_at(&ALL, fixture)
}

/// Goal: the core need not know what only a permanently cut-off node knows. Method: node 2 is isolated before its commands.
#[test]
fn what_only_those_outside_the_core_know_the_core_need_not_know() {
    let mut fixture = Fixture::new(3);
    fixture.cut(0, 2, 250, 1_000).cut(1, 2, 250, 1_000);
    fixture.start(2, "x", 300);
    assert!(lost(&fixture) && !is_lost_to(&ALL[..2], &fixture));
    let mut fixture = Fixture::new(3);
    fixture.start(0, "x", 100);
    fixture.cut(0, 2, 250, 1_000).cut(1, 2, 250, 1_000);
    fixture.terminate(2, "x", 300);
    assert!(back(&fixture) && !is_back_at(&ALL[..2], &fixture));
}

#[test]
fn a_start_stands_and_a_terminate_by_somebody_who_knew_it_ends_it() {
    let mut fixture = Fixture::new(3);
    assert!(!lost(&fixture) && back(&fixture), "never started");
    fixture.start(0, "x", 100);
    assert!(lost(&fixture) && !back(&fixture));
    fixture.terminate(1, "x", 200);
    assert!(!lost(&fixture) && back(&fixture));
    fixture.start(2, "x", 300);
    assert!(lost(&fixture) && !back(&fixture));
}

#[test]
fn calls_that_cross_each_other_leave_it_open() {
    let mut fixture = Fixture::new(3);
    fixture.start(0, "x", 100).ask_terminate(1, "x", 100, Some(Reply::Terminated(Err(TerminateError::NotFound))));
    assert!(!lost(&fixture) && !back(&fixture), "it may have met the start elsewhere");
    fixture.start(0, "x", 300);
    assert!(lost(&fixture));
    fixture.ask_terminate(1, "x", 400, None);
    assert!(!lost(&fixture) && !back(&fixture), "unanswered: done or not");
}

#[test]
fn a_start_may_go_with_its_only_knower_or_be_beaten_or_done() {
    let mut fixture = Fixture::new(3);
    assert!(!lost(fixture.start(0, "x", 100).crash(0, 105)));
    assert!(lost(fixture.start(1, "x", 200).crash(1, 260)), "the third node has heard of it");
    let event = Event::StartLost { id: spec("x").id().clone(), lost: Box::new(spec("x").spec().clone()) };
    assert!(lost(fixture.report(2, 210, event.clone())), "another node's start has lost");
    assert!(!lost(fixture.report(1, 210, event)));
    let mut done = Fixture::new(3);
    done.start(0, "x", 100).run_of(&spec("x"), 1, epoch(1, 1), 101, 110, Outcome::Success);
    assert!(!lost(&done));
}

/// Goal: the end of one version excuses no other version of that id. Method: a start loses, or its child completes. Then the id is
/// started again.
#[test]
fn a_later_start_is_checked_whatever_became_of_earlier_ones() {
    let mut beaten = Fixture::new(3);
    let event = Event::StartLost { id: spec("x").id().clone(), lost: Box::new(spec("x").spec().clone()) };
    beaten.start(0, "x", 100).report(0, 102, event).terminate(0, "x", 200);
    assert!(!lost(&beaten) && lost(beaten.start(0, "x", 300)));
    let mut done = Fixture::new(3);
    done.start(0, "x", 100).run_of(&spec("x"), 1, epoch(1, 1), 101, 110, Outcome::Success);
    assert!(!lost(&done) && lost(done.start(0, "x", 300)));
}

/// Goal: across a split, a start may lose to a version that is terminated before the sides meet. Without a split it can't. Method:
/// nodes 0 and 1 start and terminate, and then node 2 starts, cut off or not.
#[test]
fn a_start_may_lose_unseen_to_one_beyond_a_split_that_was_terminated() {
    for is_split in [true, false] {
        let mut fixture = Fixture::new(3);
        if is_split {
            fixture.cut(0, 2, 90, 210).cut(1, 2, 90, 210);
        }
        fixture.terminate(0, "x", 150).start(2, "x", 200);
        assert!(lost(&fixture), "nobody else started it");
        let mut beaten = Fixture::new(3);
        if is_split {
            beaten.cut(0, 2, 90, 210).cut(1, 2, 90, 210);
        }
        beaten.start(1, "x", 100).terminate(0, "x", 150).start(2, "x", 200);
        assert_eq!(lost(&beaten), !is_split);
    }
}

#[test]
fn no_run_of_a_version_begins_where_its_terminate_must_be_known() {
    let check = |fixture: &Fixture| no_run_of_a_terminated_version(&fixture.facts()).is_err();
    let mut fixture = Fixture::new(3);
    fixture.start(0, "x", 100).run("x", 1, 101, 201).terminate(0, "x", 200);
    assert!(!check(&fixture));
    let mut soon = fixture;
    soon.run_of(&spec("x"), 2, epoch(1, 0), 202, 204, Outcome::Stopped);
    assert!(!check(&soon), "it need not have been notified yet");
    assert!(check(soon.run_of(&spec("x"), 0, epoch(1, 0), 205, 206, Outcome::Stopped)), "the terminator itself");
    let mut late = Fixture::new(3);
    late.start(0, "x", 100).run("x", 1, 101, 201).terminate(0, "x", 200);
    late.run_of(&spec("x"), 2, epoch(2, 0), 500, 501, Outcome::Stopped);
    assert!(!check(&late), "another version");
    assert!(check(late.run_of(&spec("x"), 2, epoch(1, 0), 502, 503, Outcome::Stopped)));
    let mut twins = Fixture::new(3);
    twins.start(0, "x", 100).start(1, "x", 100).run("x", 1, 101, 201).terminate(0, "x", 200);
    twins.run_of(&spec("x"), 2, epoch(1, 0), 500, 501, Outcome::Stopped);
    assert!(!check(&twins), "two starts may share logical clock and spec");
}

#[test]
fn a_call_finds_what_the_call_before_it_has_left() {
    let check = |fixture: &Fixture| answers_follow_from_earlier_ones(&fixture.facts()).is_err();
    let started = |fresh: bool| Some(Reply::Started(Ok(fresh)));
    let mut fine = Fixture::new(2);
    fine.start(0, "x", 100).ask_start(0, "x", 110, started(false)).terminate(0, "x", 120).start(0, "x", 130);
    assert!(!check(&fine));
    let mut forgotten = Fixture::new(2);
    assert!(check(forgotten.start(0, "x", 100).start(0, "x", 110)));
    assert!(!check(forgotten.ask_terminate(1, "x", 105, None)), "a call elsewhere crossed them");
    let mut zombie = Fixture::new(2);
    assert!(check(zombie.start(0, "x", 100).terminate(0, "x", 110).ask_start(0, "x", 120, started(false))));
    let mut missing = Fixture::new(2);
    let not_found = Some(Reply::Terminated(Err(TerminateError::NotFound)));
    assert!(check(missing.start(0, "x", 100).ask_terminate(0, "x", 110, not_found.clone())));
    let mut elsewhere = Fixture::new(2);
    assert!(!check(elsewhere.start(0, "x", 100).ask_terminate(1, "x", 110, not_found)), "another node");
}

/// Goal: commands at the same instant are sent one after another. Method: a second terminate searches other nodes, and is answered when
/// it finds the version from a later start.
#[test]
fn a_call_of_the_same_instant_may_be_overtaken_by_a_later_one() {
    let mut fixture = Fixture::new(2);
    fixture.start(0, "x", 100).terminate(0, "x", 100).terminate(0, "x", 100).start(0, "x", 100);
    for (place, call) in fixture.history.calls.iter_mut().enumerate() {
        for (answered, _) in call.answer.iter_mut().filter(|_| place != 2) {
            *answered = at(100);
        }
    }
    assert!(answers_follow_from_earlier_ones(&fixture.facts()).is_ok());
    fixture.history.calls.pop();
    assert!(
        answers_follow_from_earlier_ones(&fixture.facts()).is_err(),
        "without the later start there was nothing to find"
    );
}

#[test]
fn a_run_has_a_spec_that_somebody_asked_for_before() {
    let check = |fixture: &Fixture| specs_were_asked_for(&fixture.history, fixture.journal.runs()).is_err();
    let mut fixture = Fixture::new(2);
    fixture.run("x", 0, 101, 0);
    assert!(check(&fixture));
    assert!(!check(fixture.start(1, "x", 100)));
    let mut late = Fixture::new(2);
    assert!(check(late.run("x", 0, 101, 0).start(1, "x", 102)));
    let mut refused = Fixture::new(2);
    assert!(check(refused.run("x", 0, 101, 0).ask_start(1, "x", 90, Some(Reply::Started(Ok(false))))));
}

/// Goal: a start-up child exists without a start, and is gone once it is terminated. Method: one child, varying whether it is in the
/// listing, terminated, and a start-up child.
#[test]
fn a_startup_child_stands_until_somebody_terminates_it() {
    let child = spec("x");
    let judge = |fixture: &Fixture, is_listed: bool, is_startup: bool| {
        let listed = if is_listed { BTreeSet::from([child.id()]) } else { BTreeSet::new() };
        let startup = if is_startup { std::slice::from_ref(child.id()) } else { &[] };
        let end = AtEnd { listed, startup, core: &ALL };
        let facts = fixture.facts();
        (acknowledged_starts_stand(&facts, &end).is_err(), terminated_children_are_gone(&facts, &end).is_err())
    };
    let mut fixture = Fixture::new(3);
    assert_eq!(judge(&fixture, true, false), (false, true), "nobody started it");
    assert_eq!(judge(&fixture, true, true), (false, false));
    assert_eq!(judge(&fixture, false, true), (true, false), "nobody ended it");
    fixture.terminate(1, "x", 200);
    assert_eq!(judge(&fixture, true, true), (false, true), "it is back");
    assert_eq!(judge(&fixture, false, true), (false, false));
}

/// Goal: a node that takes over after a crash has learnt of the terminate. Method: node 1 dies with a child that node 0 terminated
/// earlier, and node 2 runs it again. Then the same with each excuse in turn.
#[test]
fn nobody_takes_over_what_a_member_knows_to_be_over() {
    let taken_over = |terminated: u64, counts: bool| {
        let mut fixture = Fixture::new(3);
        fixture.start(0, "x", 100).run("x", 1, 101, 0).terminate(0, "x", terminated);
        fixture.journal.end(0, at(250), Ending::Killed);
        fixture.crash(1, 250);
        if counts {
            fixture.up(2, 0, 1);
        }
        fixture.run("x", 2, 300, 0);
        fixture
    };
    let check = |fixture: &Fixture| takers_ask_anew(&fixture.facts()).is_err();
    assert!(check(&taken_over(200, true)));
    assert!(!check(&taken_over(260, true)), "it ended after the crash");
    assert!(!check(&taken_over(200, false)), "the taker did not count the terminator");
    assert!(!check(taken_over(200, true).down(2, 0, 280)), "nor at the time");
    let mut silent = taken_over(200, true);
    let run = silent.journal.runs()[1].clone();
    silent.report(2, 300, Event::StartedUnconfirmed { id: run.id, epoch: run.epoch, silent: Vec::new() });
    assert!(!check(&silent), "the terminator did not answer");
    silent.run("x", 2, 310, 0);
    assert!(!check(&silent), "and a restart after a failure need not ask again");
}

/// Goal: a joining node learns the existing children before it accepts commands. Method: node 2 joins at 300 and is asked to start a
/// child that node 0 started earlier.
#[test]
fn a_newcomer_accepts_nothing_anew_that_everybody_knows() {
    let joined = |first: u64, fresh: bool| {
        let mut fixture = Fixture::new(3);
        fixture.history.lives[2].from = at(300);
        fixture.start(0, "x", first).ask_start(2, "x", 310, Some(Reply::Started(Ok(fresh))));
        fixture
    };
    let check = |fixture: &Fixture| newcomers_know(&fixture.facts()).is_err();
    assert!(check(&joined(100, true)));
    assert!(!check(&joined(100, false)), "it knew");
    assert!(!check(&joined(299, true)), "acknowledged only when it came");
    assert!(!check(joined(100, true).fault(FaultKind::Paused(NodeIdx(2)), 302, 305)), "a fault touched it");
    assert!(!check(joined(100, true).fault(FaultKind::Slow(NodeIdx(1)), 90, 400)), "or one that it may have asked");
    assert!(check(joined(100, true).fault(FaultKind::Slow(NodeIdx(1)), 110, 120)), "that one has long caught up");
    let mut seedless = joined(100, true);
    seedless.history.lives[1].to = Some(at(250));
    assert!(!check(&seedless), "the only seed may be down");
    let mut ended = Fixture::new(3);
    ended.history.lives[2].from = at(300);
    ended.start(0, "x", 100).terminate(1, "x", 200).start(2, "x", 310);
    assert!(!check(&ended), "it was over");
    let mut waited = joined(100, true);
    waited.history.calls.last_mut().expect("a start").answer = Some((at(330), Reply::Started(Ok(true))));
    assert!(check(&waited));
    assert!(!check(waited.terminate(1, "x", 320)), "it was over before the call was carried out");
}
