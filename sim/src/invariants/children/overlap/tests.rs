//! Synthetic overlaps: which are excused, and which must have ended?

use haulout::{Event, Outcome};

use super::*;
use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::invariants::testing::{Fixture, at, epoch, instance, spec};

/// Node 0 runs x from second 1, and node 1 also runs it from 100 to 104.
fn twice() -> Fixture {
    let mut fixture = Fixture::new(3);
    fixture.run("x", 0, 1, 104).run("x", 1, 100, 104);
    fixture
}

fn is_excused(fixture: &Fixture) -> bool {
    overlaps_are_excused(&fixture.facts()).is_ok()
}

#[test]
fn an_overlap_between_nodes_that_know_each_other_is_a_violation_even_under_a_fault() {
    let mut fixture = twice();
    fixture.up(0, 1, 1).up(1, 0, 1).cut(0, 1, 90, 110);
    let violation = overlaps_are_excused(&fixture.facts()).expect_err("neither considered the other down");
    assert_eq!((violation.at, violation.node), (at(100), Some(NodeIdx(1))));
    assert!(violation.detail.contains("x ran on n0"), "{}", violation.detail);
}

#[test]
fn a_death_that_one_of_the_two_had_seen_excuses_an_overlap_if_a_fault_can_have_led_to_it() {
    for (by, of) in [(1, 0), (0, 1)] {
        let mut fixture = twice();
        fixture.up(0, 1, 0).down(by, of, if by == 0 { 1 } else { 95 });
        if by == 1 {
            fixture.reports.insert(0, (NodeIdx(1), at(0), Event::MemberUp(crate::invariants::testing::member(0))));
        }
        assert!(!is_excused(&fixture), "no fault touched them");
        assert!(!is_excused(fixture.cut(2, 2, 80, 96)), "a fault elsewhere");
        assert!(!is_excused(fixture.cut(2, 0, 80, 96)), "they must tolerate a fault towards a third node");
        assert!(is_excused(fixture.cut(1, 0, 80, 96)));
        assert_eq!(
            excuse_of(&fixture.facts(), &[None, None], &fixture.journal.overlaps()[0]),
            Some(Cause::DeclaredDown)
        );
    }
    let mut back = twice();
    back.up(0, 1, 0).up(1, 0, 0).down(1, 0, 90).up(1, 0, 99).cut(0, 1, 80, 96);
    assert!(!is_excused(&back), "it had come back before the run began");
    assert!(
        is_excused(back.down(1, 0, 100).up(1, 0, 100)),
        "it went and came back in the moment in which the run began"
    );
}

#[test]
fn a_newcomer_that_never_met_the_runner_is_excused_once_the_runner_has_seen_it_go() {
    let mut fixture = twice();
    fixture.up(0, 1, 0).cut(0, 1, 80, 96);
    assert!(!is_excused(&fixture), "the runner still counted it among the members, and the two could talk");
    assert!(is_excused(twice().up(0, 1, 0).cut(0, 1, 80, 110)), "they were on two sides of a partition");
    assert!(is_excused(fixture.down(0, 1, 95)));
    assert!(!is_excused(fixture.up(0, 1, 99)), "it had come back");
    let mut met = twice();
    met.up(0, 1, 0).up(1, 0, 0).down(0, 1, 95).cut(0, 1, 80, 110);
    assert!(!is_excused(&met), "the newcomer had met the runner and saw no death");
}

/// Goal: a permission from before a death excuses nothing once it has expired. Method: the earlier node declared the later one down,
/// which still counts it as a member. The later run begins before and after the expiry.
#[test]
fn an_old_permission_excuses_an_overlap_only_until_it_expires() {
    let overlaps = |began: u64| {
        let mut fixture = Fixture::new(2);
        fixture.run("x", 0, 99, 120).run("x", 1, began, 120);
        fixture.up(0, 1, 0).up(1, 0, 0).down(0, 1, 98).fault(FaultKind::Paused(NodeIdx(1)), 90, 99);
        fixture
    };
    assert!(is_excused(&overlaps(100)));
    assert!(!is_excused(&overlaps(103)), "a paused node discards its permissions");
    assert!(is_excused(overlaps(103).down(1, 0, 101)), "unless it considers the other one down");
}

#[test]
fn an_unanswered_ask_excuses_only_the_run_that_was_reported_as_unconfirmed() {
    let mut fixture = twice();
    fixture.up(0, 1, 0).up(1, 0, 0).fault(FaultKind::Paused(NodeIdx(0)), 95, 101);
    let unconfirmed = |run: u32, silent: usize| Event::StartedUnconfirmed {
        id: spec("x").id().clone(),
        epoch: haulout::proto::Epoch { birth: 1, run },
        silent: vec![haulout::SilentMember {
            name: "silent".into(),
            addr: ([127, 0, 0, 1], 1).into(),
            instance: instance(silent),
        }],
    };
    fixture.report(1, 100, unconfirmed(1, 0)).report(1, 100, unconfirmed(2, 2));
    assert!(!is_excused(&fixture), "another run, another member");
    assert!(is_excused(fixture.report(1, 100, unconfirmed(2, 0))));
}

#[test]
fn strangers_are_excused_only_while_a_fault_kept_them_apart_or_took_away_who_knew_both() {
    let mut fixture = twice();
    assert!(!is_excused(&fixture));
    assert!(is_excused(fixture.cut(0, 2, 90, 110)), "the third could not introduce them");
    let mut newcomer = twice();
    newcomer.crash(2, 95);
    assert!(!is_excused(&newcomer), "both have been there for long");
    newcomer.history.lives[1].from = at(92);
    assert!(is_excused(&newcomer));
    assert!(!is_excused(newcomer.up(0, 1, 0)), "one knew the other");
}

#[test]
fn a_restart_in_place_by_one_that_was_declared_down_is_excused_like_its_first_run() {
    let mut fixture = Fixture::new(2);
    let failed = Outcome::Error("tired".into());
    fixture.run_of(&spec("x"), 0, epoch(1, 1), 1, 90, failed).run_of(
        &spec("x"),
        1,
        epoch(1, 2),
        95,
        0,
        Outcome::Success,
    );
    fixture.run_of(&spec("x"), 0, epoch(1, 2), 100, 0, Outcome::Success);
    fixture.up(0, 1, 0).up(1, 0, 0).down(1, 0, 94);
    assert!(!is_excused(&fixture));
    assert!(is_excused(fixture.cut(0, 1, 80, 99)));
}

#[test]
fn a_node_never_runs_a_child_twice_whatever_happens() {
    let mut fixture = Fixture::new(1);
    fixture.run("x", 0, 1, 0).run("x", 0, 5, 0).cut(0, 0, 1, 900);
    assert!(!is_excused(&fixture));
}

#[test]
fn an_overlap_ends_within_the_bound_after_the_last_fault_that_disturbed_the_two() {
    let bound = Fixture::new(2).bounds.resolving.as_secs();
    let lasting = |until: u64| {
        let mut fixture = Fixture::new(3);
        fixture.run("x", 0, 1, 0).run("x", 1, 100, until).cut(0, 2, 90, 200);
        overlaps_are_resolved(&fixture.facts()).map(drop).map_err(|violation| violation.at)
    };
    assert_eq!(lasting(199), Ok(()));
    assert_eq!(lasting(200 + bound), Ok(()));
    assert!(lasting(202 + bound).is_err());
    assert!(lasting(0).is_err());
}
