//! Synthetic runs that fail, are stopped, or start again.

use haulout::proto::ChildSet;
use haulout::{ChildSpec, Outcome, Restart};

use super::*;
use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::invariants::testing::{Fixture, at, epoch, scope, spec};

/// Creates failing runs on node 0, from their start and end in seconds.
fn failing(child: &ChildSpec, runs: &[(u64, u64)]) -> Fixture {
    let mut fixture = Fixture::new(2);
    for &(from, to) in runs {
        fixture.run_of(child, 0, epoch(1, 0), from, to, Outcome::Error("tired".into()));
    }
    for pair in runs.windows(2).filter(|pair| pair[1].0 > pair[0].1) {
        let delay = Duration::from_secs(pair[1].0 - pair[0].1);
        fixture.report(0, pair[0].1, Event::ChildBackoff { id: child.id().clone(), delay });
    }
    fixture
}

#[test]
fn restarts_beyond_the_limit_wait_and_each_time_longer() {
    let check = |runs: &[(u64, u64)]| restarts_are_rare_or_late(&failing(&spec("x"), runs).facts(), |_| 0).is_err();
    assert!(!check(&[(10, 11), (11, 12), (12, 13), (13, 14), (17, 18)]), "three at once, then a pause");
    let fourth = [(10, 11), (11, 12), (12, 13), (13, 14), (14, 15)];
    assert!(check(&fourth), "a fourth at once");
    for (jump, excuses) in [(9, false), (11, true), (14, true)] {
        let mut fixture = failing(&spec("x"), &fourth);
        fixture.fault(FaultKind::ClockJump(NodeIdx(0)), jump, jump);
        let judged = restarts_are_rare_or_late(&fixture.facts(), |_| 0);
        assert_eq!(judged.is_ok(), excuses, "to its clock the window may be over: it jumps at {jump}");
    }
    assert!(!check(&[(10, 13), (13, 16), (16, 19), (19, 22), (22, 25)]), "fewer than three in five seconds");
    assert!(check(&[(10, 11), (11, 12), (12, 13), (13, 14), (17, 18), (21, 22)]), "the second pause is no longer");
    assert!(!check(&[(10, 11), (11, 12), (12, 13), (13, 14), (17, 18), (24, 25)]));
    for (seen, excuses) in [(9, false), (14, true), (16, false)] {
        let mut fixture = failing(&spec("x"), &fourth);
        let judged = restarts_are_rare_or_late(&fixture.down(0, 1, seen).facts(), |_| 0).is_ok();
        assert_eq!(judged, excuses, "it may have been another node's for a moment: at {seen}");
    }
    let mut slow = failing(&spec("x"), &[(10, 11)]);
    for (from, to) in [(15, 16), (16, 17)] {
        slow.run_of(&spec("x"), 0, epoch(1, 0), from, to, Outcome::Error("tired".into()));
    }
    assert!(restarts_are_rare_or_late(&slow.facts(), |_| 0).is_ok(), "a slow restart is not a backoff");
    let mut never = spec("y").max_restarts(0, Duration::from_secs(5));
    assert!(restarts_are_rare_or_late(&failing(&never, &[(10, 11), (11, 12)]).facts(), |_| 0).is_err());
    let hurried = failing(&never, &[(10, 11), (13, 14)]);
    assert!(restarts_are_rare_or_late(&hurried.facts(), |_| 0).is_err(), "two of three seconds");
    assert!(restarts_are_rare_or_late(&hurried.facts(), |_| 500_000).is_ok(), "three by its clock");
    never = never.max_restarts(1, Duration::from_secs(5));
    assert!(restarts_are_rare_or_late(&failing(&never, &[(10, 11), (11, 12)]).facts(), |_| 0).is_ok());
}

#[test]
fn a_stop_takes_no_longer_than_its_budget_and_is_as_the_spec_says() {
    let stopped = |ended: u64, shutdown: Shutdown| {
        let mut fixture = Fixture::new(1);
        fixture.run("x", 0, 1, 0);
        fixture.journal.signalled(0, at(100), shutdown);
        fixture.journal.end(0, at(ended), Ending::Exited(Outcome::Stopped));
        fixture
    };
    let check = |fixture: &Fixture| stops_are_timely(&fixture.facts(), Duration::from_secs(1)).is_err();
    assert!(!check(&stopped(106, Shutdown::default())), "five seconds, and one after the abort");
    assert!(check(&stopped(107, Shutdown::default())));
    assert!(!check(stopped(107, Shutdown::default()).fault(FaultKind::Paused(NodeIdx(0)), 101, 103)));
    assert!(check(&stopped(100, Shutdown::Brutal)), "not what the spec says");
}

#[test]
fn a_run_after_the_child_was_done_or_with_an_old_number_is_found_unless_a_fault_explains_it() {
    let child = spec("x").restart(Restart::Transient);
    let two = |first: Outcome, run: u32| {
        let mut fixture = Fixture::new(2);
        fixture.run_of(&child, 0, epoch(1, 1), 100, 110, first).run_of(
            &child,
            1,
            epoch(1, run),
            120,
            130,
            Outcome::Success,
        );
        fixture
    };
    let moved = two(Outcome::Stopped, 2);
    assert!(no_rerun(&moved.facts(), Wrong::Done).is_ok() && no_rerun(&moved.facts(), Wrong::Epoch).is_ok());
    let mut again = two(Outcome::Success, 2);
    assert!(no_rerun(&again.facts(), Wrong::Done).is_err());
    let mut equal = two(Outcome::Stopped, 1);
    assert!(no_rerun(&equal.facts(), Wrong::Epoch).is_err() && no_rerun(&equal.facts(), Wrong::Done).is_ok());
    assert!(no_rerun(&again.cut(0, 1, 105, 115).facts(), Wrong::Done).is_ok());
    assert!(no_rerun(&equal.cut(0, 1, 105, 115).facts(), Wrong::Epoch).is_ok());
    let mut ended = two(Outcome::Stopped, 1);
    ended.history.lives[0].to = Some(at(115));
    assert!(no_rerun(&ended.facts(), Wrong::Epoch).is_err(), "the other node remembers");
    ended.history.lives[1].to = Some(at(115));
    assert!(no_rerun(&ended.facts(), Wrong::Epoch).is_ok(), "nobody was left to remember");
}

/// A Transient child runs on node 0 from `began`, and with the same epoch on node 1 from second 300. The first run succeeds at `until`,
/// unless that is 0.
fn repeated(began: u64, until: u64) -> Fixture {
    let mut fixture = Fixture::new(3);
    let child = spec("x").restart(Restart::Transient);
    fixture.all_meet();
    fixture.run_of(&child, 0, epoch(1, 1), began, until, Outcome::Success);
    fixture.run_of(&child, 1, epoch(1, 1), 300, 0, Outcome::Success);
    fixture
}

/// Goal: a takeover is checked unless the crash came before the information could spread. Method: node 0 crashes at second 299, either
/// long after its run began or completed, or one second after.
#[test]
fn a_crash_excuses_only_what_the_node_had_no_time_to_send() {
    let after_crash =
        |wrong, began, until| no_rerun(&repeated(began, until).crash(0, 299).down(1, 0, 299).facts(), wrong);
    assert!(after_crash(Wrong::Epoch, 100, 0).is_err() && after_crash(Wrong::Done, 100, 200).is_err());
    for (wrong, began, until) in [(Wrong::Epoch, 298, 0), (Wrong::Done, 100, 298)] {
        assert_eq!(after_crash(wrong, began, until).map(|cases| cases.excused), Ok(1));
    }
}

/// Goal: a cut excuses only what it kept from the later node. Method: cuts to a third node, between the two after the information has
/// spread, and between the two before that, with and without a third node that relays it.
#[test]
fn a_cut_excuses_only_what_the_later_node_could_not_hear() {
    let is_excused = |cuts: &[(usize, usize, u64)]| {
        let mut fixture = repeated(100, 0);
        for &(one, other, from) in cuts {
            fixture.cut(one, other, from, 400).down(one, other, from + 5).down(other, one, from + 5);
        }
        no_rerun(&fixture.facts(), Wrong::Epoch).is_ok()
    };
    assert!(!is_excused(&[(0, 2, 90)]) && !is_excused(&[(1, 2, 90)]), "the two can talk");
    assert!(!is_excused(&[(0, 1, 200), (0, 2, 200)]), "it had heard by then");
    assert!(!is_excused(&[(0, 1, 90)]), "it asks the third node, which has heard");
    assert!(is_excused(&[(0, 1, 90), (0, 2, 90)]));
}

/// Goal: the restart count resets after a child has been on another node, and only then. Method: three restarts, a backoff during which
/// a member goes down, and one more restart. The start reason after the backoff is either a move or a local failure.
#[test]
fn restarts_are_counted_anew_when_a_child_comes_back() {
    let judge = |reason: StartReason| {
        let mut fixture =
            failing(&spec("x"), &[(100, 101), (101, 102), (102, 103), (103, 104), (104, 105), (105, 106)]);
        fixture.journal.explain(4, reason);
        fixture.journal.explain(5, StartReason::Restarted { after: Outcome::Error("tired".into()) });
        restarts_are_rare_or_late(&fixture.down(0, 1, 104).facts(), |_| 0).is_ok()
    };
    assert!(judge(StartReason::Moved { from: "n1".into() }));
    assert!(!judge(StartReason::Restarted { after: Outcome::Error("tired".into()) }));
}

/// Goal: two versions with the same logical clock and spec are not mistaken for one. Method: a child runs again with an old epoch. In
/// between, it was also started on another node, which either knew of the first start or was paused.
#[test]
fn a_start_on_a_node_that_had_not_heard_of_the_first_may_have_made_another_version() {
    let again = |pause: bool| {
        let mut fixture = Fixture::new(3);
        let child = spec("x");
        fixture.start(0, "x", 90).start(2, "x", 200);
        fixture.run_of(&child, 1, epoch(1, 1), 100, 110, Outcome::Stopped);
        fixture.run_of(&child, 1, epoch(1, 1), 320, 0, Outcome::Stopped);
        if pause {
            fixture.fault(FaultKind::Paused(NodeIdx(2)), 50, 300);
        }
        no_rerun(&fixture.facts(), Wrong::Epoch)
    };
    assert!(again(false).is_err() && again(true).is_ok());
}

#[test]
fn what_still_runs_when_its_node_has_left_is_found() {
    let left = |ending: Ending| {
        let mut fixture = Fixture::new(2);
        fixture.run("x", 0, 1, 0);
        fixture.journal.end(0, at(50), ending);
        fixture.history.end_life(crate::invariants::testing::instance(0), at(50), LifeEnd::Left);
        fixture
    };
    assert!(nothing_is_left_behind(&left(Ending::Killed).facts()).is_err());
    assert!(nothing_is_left_behind(&left(Ending::Exited(Outcome::Stopped)).facts()).is_ok());
    let mut crashed = Fixture::new(1);
    crashed.run("x", 0, 1, 0).crash(0, 50);
    crashed.journal.end(0, at(50), Ending::Killed);
    assert!(nothing_is_left_behind(&crashed.facts()).is_ok());
}

#[test]
fn a_temporary_run_that_is_stopped_for_no_reason_is_found() {
    let child = spec("x").restart(Restart::Temporary);
    let stopped = || {
        let mut fixture = Fixture::new(2);
        fixture.start(0, "x", 5).run_of(&child, 0, epoch(1, 1), 10, 20, Outcome::Stopped);
        fixture
    };
    assert!(staying_runs_are_not_moved(&stopped().facts()).is_err());
    assert!(staying_runs_are_not_moved(&stopped().terminate(1, "x", 19).facts()).is_ok());
    let fault = FaultKind::Paused(NodeIdx(1));
    assert!(staying_runs_are_not_moved(&stopped().fault(fault, 12, 14).facts()).is_ok());
    let mut twice = stopped();
    twice.run_of(&child, 1, epoch(1, 1), 15, 0, Outcome::Success);
    assert!(staying_runs_are_not_moved(&twice.facts()).is_ok(), "one of two yields");
}

/// Goal: two applies excuse a repeated epoch only if each run can come from one of them. Method: nodes 0 and 2 apply a list with the
/// child while they are cut off. A list without it ends the first run.
#[test]
fn two_applies_excuse_only_runs_that_can_come_from_both() {
    let is_excused = |second_apply: u64| {
        let mut fixture = Fixture::new(3);
        fixture.all_meet().cut(0, 2, 90, 130);
        for (node, called, revision, children) in [(0, 120, 1, 1), (2, second_apply, 1, 1), (0, 110, 2, 0)] {
            let set = ChildSet::new("set", revision, vec![spec("set/x"); children]).expect("a set");
            fixture.call(node, called, Command::Apply { scope: scope(), set }, None);
        }
        let Command::Apply { set, .. } = &fixture.history.calls[0].command else { unreachable!() };
        let child = set.children()[0].clone();
        fixture.run_of(&child, 0, epoch(1, 1), 100, 111, Outcome::Stopped);
        fixture.run_of(&child, 1, epoch(1, 1), 500, 0, Outcome::Stopped);
        no_rerun(&fixture.facts(), Wrong::Epoch).is_ok()
    };
    assert!(is_excused(99), "the earlier run is from the apply on node 2, and the later one from that on node 0");
    assert!(!is_excused(121), "both applies came after the earlier run");
}
