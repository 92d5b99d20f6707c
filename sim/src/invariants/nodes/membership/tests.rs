//! Synthetic views of members: which ones came back, and which were wrongly declared down?

use super::*;
use crate::checker::scope_view::View;
use crate::invariants::testing::Fixture;
use crate::{Bounds, Cluster, NodeIdx, NodeOptions, Options};

fn name(result: Checked) -> Option<(&'static str, Option<NodeIdx>)> {
    result.err().map(|violation| (violation.invariant, violation.node))
}

#[test]
fn a_member_that_comes_up_again_has_renewed_its_identity_each_time() {
    let mut fixture = Fixture::new(2);
    fixture.up(0, 1, 10).down(0, 1, 20).up(0, 1, 30);
    assert_eq!(name(returns_are_renewed(&fixture.facts())), Some(("down-is-final", Some(NodeIdx(0)))));
    fixture.renew(1, 25);
    assert_eq!(name(returns_are_renewed(&fixture.facts())), None);
    fixture.down(0, 1, 40).up(0, 1, 50);
    assert!(returns_are_renewed(&fixture.facts()).is_err(), "one identity is good for one return");
}

/// Goal: an event at the instant of a process's death is not attributed to its successor. Method: both see the same member come up.
#[test]
fn an_event_at_the_end_of_an_instance_belongs_to_that_instance() {
    let mut fixture = Fixture::new(2);
    fixture.up(0, 1, 25).up(0, 1, 30);
    let now = crate::invariants::testing::at(25);
    let next = crate::invariants::testing::instance(9);
    fixture.history.end_life(crate::invariants::testing::instance(0), now, crate::checker::history::LifeEnd::Crashed);
    let successor = crate::checker::history::Life { instance: next, from: now, ..fixture.history.lives[0] };
    fixture.history.lives.push(crate::checker::history::Life { told_before: 1, to: None, end: None, ..successor });
    assert_eq!(name(returns_are_renewed(&fixture.facts())), None);
    fixture.history.lives[2].told_before = 0;
    assert!(returns_are_renewed(&fixture.facts()).is_err(), "one observer would have seen both");
}

#[test]
fn a_member_that_was_down_for_a_day_may_return_with_its_old_identity() {
    let mut fixture = Fixture::new(2);
    fixture.up(0, 1, 10).down(0, 1, 20).up(0, 1, 20 + 86_400);
    assert_eq!(name(returns_are_renewed(&fixture.facts())), None);
}

#[test]
fn an_identity_is_changed_only_after_somebody_declared_it_down_and_as_often() {
    let mut fixture = Fixture::new(3);
    fixture.renew(1, 30);
    assert_eq!(name(renewals_were_forced(&fixture.facts())), Some(("renewals-have-a-cause", Some(NodeIdx(1)))));
    fixture.down(2, 1, 29);
    assert_eq!(name(renewals_were_forced(&fixture.facts())), None);
    fixture.renew(1, 31);
    assert!(renewals_were_forced(&fixture.facts()).is_err(), "a storm of renewals");
}

/// Goal: a node may have to supersede the identity of a process that briefly shared its address. Method: there was one, and no death of
/// the node itself was reported.
#[test]
fn a_second_process_at_an_address_leaves_an_identity_there() {
    let mut fixture = Fixture::new(3);
    fixture.renew(1, 30);
    assert!(renewals_were_forced(&fixture.facts()).is_err());
    fixture.history.begin_fault(FaultKind::Twin(NodeIdx(1), NodeIdx(2)), crate::invariants::testing::at(29));
    assert_eq!(name(renewals_were_forced(&fixture.facts())), None);
}

#[test]
fn a_healthy_member_is_not_declared_down_where_nothing_disturbed_anybody() {
    let mut fixture = Fixture::new(3);
    fixture.down(0, 1, 200);
    assert_eq!(name(deaths_are_real(&fixture.facts())), Some(("no-false-alarm", Some(NodeIdx(0)))));
    let mut disturbed = Fixture::new(3);
    disturbed.down(0, 1, 200).cut(1, 2, 190, 199);
    assert_eq!(name(deaths_are_real(&disturbed.facts())), None);
    let mut dead = Fixture::new(3);
    dead.down(0, 1, 200).history.end_life(
        crate::invariants::testing::instance(1),
        crate::invariants::testing::at(199),
        crate::checker::history::LifeEnd::Left,
    );
    assert_eq!(name(deaths_are_real(&dead.facts())), None);
}

#[test]
fn a_newcomer_may_first_be_taken_for_its_predecessor_at_the_address() {
    for (began, excuses) in [(199, true), (20, false)] {
        let mut fixture = Fixture::new(2);
        let predecessor = crate::checker::history::Life {
            instance: crate::invariants::testing::instance(9),
            ..fixture.history.lives[1]
        };
        fixture.history.lives[1].from = crate::invariants::testing::at(began);
        fixture.history.lives.push(predecessor);
        fixture.down(0, 1, 200);
        assert_eq!(deaths_are_real(&fixture.facts()).is_ok(), excuses, "it began at {began}");
    }
}

#[test]
fn another_process_at_an_address_must_exist() {
    let mut fixture = Fixture::new(2);
    fixture.report(0, 50, Event::AddressConflict);
    assert_eq!(name(conflicts_are_real(&fixture.facts())), Some(("no-false-conflict", Some(NodeIdx(0)))));
    let mut twin = fixture.history.lives[1];
    twin.node = NodeIdx(0);
    fixture.history.lives[1] = twin;
    fixture.reports[0].1 = crate::invariants::testing::at(50);
    assert_eq!(name(conflicts_are_real(&fixture.facts())), None);
}

#[test]
fn a_member_reported_as_crashed_has_ended_or_was_unreachable_for_two() {
    let rejects = |from, to| FaultKind::Rejects(NodeIdx(from), NodeIdx(to));
    let said = |fixture: &mut Fixture| {
        fixture.up(0, 1, 1).up(0, 2, 1).report(0, 200, Event::MemberCrashed(crate::invariants::testing::member(1)));
        name(crashed_processes_have_ended(&fixture.facts(), true))
    };
    let broken = Some(("crashes-are-real", Some(NodeIdx(0))));
    assert_eq!(said(Fixture::new(3).crash(1, 199)), None);
    assert_eq!(said(Fixture::new(3).fault(FaultKind::Paused(NodeIdx(1)), 190, 210)), broken);
    assert_eq!(said(Fixture::new(3).fault(rejects(0, 1), 190, 210).fault(rejects(2, 1), 190, 210)), broken);
    let mut unwell = Fixture::new(3);
    unwell.fault(rejects(0, 1), 190, 210).fault(rejects(0, 2), 190, 210).cut(0, 1, 190, 210).cut(0, 2, 190, 210);
    assert_eq!(said(&mut unwell), broken);
    let mut lost = Fixture::new(3);
    lost.fault(rejects(0, 1), 190, 210).fault(rejects(2, 1), 190, 210).cut(0, 1, 190, 210).cut(2, 1, 190, 210);
    assert_eq!(said(&mut lost), None);
    // Three of four members were asked. One of them may have been dead without any node knowing.
    for (there_was_a_fourth, verdict) in [(false, broken), (true, None)] {
        let mut few = Fixture::new(6);
        few.fault(rejects(0, 1), 190, 210).fault(rejects(2, 1), 190, 210).cut(0, 1, 190, 210).cut(2, 1, 190, 210);
        few.up(0, 3, 1).up(0, 4, 1);
        if there_was_a_fourth {
            few.up(0, 5, 1).crash(5, 199);
        }
        assert_eq!(said(&mut few), verdict);
        assert_eq!(
            crashed_processes_have_ended(&few.facts(), false).map(drop),
            Ok(()),
            "the third may not have been heard"
        );
    }
    // A slow node learns late that it was refused.
    for (slow, verdict) in [(false, broken), (true, None)] {
        let mut late = Fixture::new(3);
        late.fault(rejects(0, 1), 100, 110).fault(rejects(2, 1), 100, 110).cut(0, 1, 90, 210).cut(2, 1, 90, 210);
        if slow {
            late.fault(FaultKind::Slow(NodeIdx(0)), 90, 199);
        }
        assert_eq!(said(&mut late), verdict);
    }
    // A second process at an address uses the links of the first.
    for (machine, verdict) in [(3, None), (4, broken)] {
        let mut twin = Fixture::new(3);
        twin.fault(FaultKind::Twin(NodeIdx(3), NodeIdx(1)), 1, 210);
        assert_eq!(said(twin.fault(rejects(0, machine), 190, 210).fault(rejects(2, machine), 190, 210)), verdict);
    }
}

/// Goal: a member that is listed with settings from another scope is detected. Method: a node with different weights in two scopes,
/// unchanged and with the weights swapped in its join commands.
#[test]
fn a_member_is_listed_in_each_scope_with_what_it_joined_it_with() {
    let mut cluster = Cluster::new(Options { scopes: vec!["second".into()], ..Options::seeded(1) });
    let a = cluster.add_node("a");
    let scopes = [("second".to_owned(), 300)].into();
    let options = NodeOptions { weight: 50, scopes, ..cluster.node_options() };
    let b = cluster.add_node_with("b", options);
    cluster.converge(Duration::from_secs(30));
    let bounds = Bounds::new(&cluster.options().config, 2, cluster.options().link);
    let is_right = |view: &View<'_>| {
        members_are_as_they_joined(&Evidence {
            view,
            bounds: &bounds,
            startup: &[],
            core: &[a, b],
            converged: Some(&[]),
        })
    };
    for mut view in View::all(&cluster) {
        assert_eq!(is_right(&view).map(drop), Ok(()));
        let instance = cluster.instance(b);
        for call in view.history.to_mut().calls.iter_mut().filter(|call| call.instance == instance) {
            let Command::JoinScope(setup) = &mut call.command else { continue };
            setup.weight = 350 - setup.weight;
        }
        assert!(is_right(&view).expect_err("the weight of the other scope").detail.contains("b is listed as"));
    }
}
