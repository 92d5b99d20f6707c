//! Rules for suspended and moved children.

use std::assert_matches;

use haulout::proto::wire::ScopeMessage;
use haulout::proto::{Command, Override, Reply, Rule, Rules};
use haulout::{AdminError, ChildId, ChildState};
use haulout_sim::{Cluster, NodeIdx, Request};

use crate::support::*;

const SCENARIO: &str = "operators-suspend-and-move";

pub(super) fn order(cluster: &mut Cluster, node: NodeIdx, id: &str, change: Override) -> Request {
    let scope = cluster.scope();
    cluster.send(node, Command::Override { scope, id: ChildId::new(id).unwrap(), change, by: "ann".into() })
}

fn carry_out(cluster: &mut Cluster, node: NodeIdx, id: &str, change: Override) -> Result<bool, AdminError> {
    let request = order(cluster, node, id, change);
    match cluster.wait(request) {
        Reply::Overridden(result) => result,
        other => panic!("{other:?}"),
    }
}

fn is_suspended(cluster: &mut Cluster, id: &str) -> Guarantee {
    let listing = cluster.try_converge(RECOVERY)?;
    match listing.iter().find(|child| child.id.to_string() == id).map(|child| &child.state) {
        Some(ChildState::Suspended(by)) if &**by == "ann" => Ok(()),
        other => Err(format!("{id} is {other:?}")),
    }
}

#[test]
fn a_suspended_child_does_not_run() {
    scenario_needs(Rule::SuspendedChildrenDoNotRun, SCENARIO);
}

#[test]
fn a_resumed_child_runs() {
    scenario_needs(Rule::ResumesEndSuspensions, SCENARIO);
}

#[test]
fn an_update_keeps_a_suspension() {
    scenario_needs(Rule::UpdatesKeepSuspensions, SCENARIO);
}

#[test]
fn the_state_of_a_suspended_child_outlasts_a_deploy() {
    scenario_needs(Rule::SuspendedStatesAreCopied, SCENARIO);
}

#[test]
fn a_moved_child_runs_on_its_place() {
    scenario_needs(Rule::PreferencesAreFollowed, SCENARIO);
}

#[test]
fn a_move_does_not_apply_to_a_later_child() {
    scenario_needs(Rule::PreferencesEndWithTheirChild, SCENARIO);
}

#[test]
fn a_move_outlasts_a_deploy() {
    scenario_needs(Rule::PreferencesAreCompared, SCENARIO);
}

/// Goal: a suspend and an update at the same moment both take effect, whichever of the two records wins.
#[test]
fn a_suspend_and_a_concurrent_update_are_combined() {
    for (suspender, updater) in [(A, B), (B, A)] {
        needs(Rule::SuspensionsSurviveOtherWrites, |rules| {
            let mut cluster = cluster(rules, &["a", "b", "c"]);
            run_child(&mut cluster, C, spec("x", "old"));
            cluster.converge(RECOVERY);
            let suspend = order(&mut cluster, suspender, "x", Override::Suspend);
            let update = cluster.update(updater, spec("x", "new"));
            assert_matches!(cluster.wait(suspend), Reply::Overridden(Ok(true)));
            assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
            is_suspended(&mut cluster, "x")?;
            assert_eq!(carry_out(&mut cluster, C, "x", Override::Resume), Ok(true));
            runs_once(&mut cluster, "x", "new")
        });
    }
}

/// Goal: an acknowledged update stays in the store. Method: a concurrent suspend that wins against it reaches the store later.
#[test]
fn a_suspend_does_not_undo_a_stored_update() {
    scenario_needs(Rule::StoredChangesAreCombined, "suspend-wins-against-a-stored-update");
}

/// Goal: an acknowledged suspend stays in the store. Method: a third node stores the concurrent update, after both writers have crashed.
#[test]
fn an_update_does_not_undo_a_stored_suspend() {
    scenario_needs(Rule::StoredChangesAreCombined, "update-wins-against-a-stored-suspend");
}

/// Goal: a resumed child gets the state of its last run. Method: its list entry changes during the first of two suspensions.
#[test]
fn a_kept_state_does_not_replace_a_newer_one() {
    scenario_needs(Rule::ResumedRunsFollowTheirState, "suspended-start-up-child-gets-other-arguments");
}

/// Goal: a suspend and a resume count as updates, as the guarantees say, and a second terminate ends the child for good. Method: each of
/// them, or nothing, beyond a partition from the terminate.
#[test]
fn only_a_change_beyond_a_partition_outlasts_a_terminate() {
    for change in [None, Some(Override::Suspend), Some(Override::Resume)] {
        let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("x", ""));
        if !matches!(change, Some(Override::Suspend)) {
            assert_eq!(carry_out(&mut cluster, A, "x", Override::Suspend), Ok(true));
        }
        cluster.split(&[A, B]);
        let terminate = cluster.terminate(A, "x");
        accepted(&mut cluster, terminate);
        let is_changed = change.is_some();
        if let Some(change) = change {
            assert_eq!(carry_out(&mut cluster, C, "x", change), Ok(true));
        }
        cluster.heal();
        assert_eq!(cluster.converge(RECOVERY).len(), usize::from(is_changed));

        let terminate = cluster.terminate(A, "x");
        _ = cluster.wait(terminate);
        assert_eq!(is_gone(&mut cluster, "x"), Ok(()));
    }
}

/// Goal: a preference outlasts its place for 10 minutes and no longer, and a member that has missed it catches up.
#[test]
fn a_preference_waits_ten_minutes_for_its_place() {
    for (absence, expected) in [(secs(560), C), (secs(640), A)] {
        let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
        let id = id_owned(&["a", "b", "c"], &[(2, "a"), (3, "a")]);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.drop_if(|packet| {
            let is_announcement =
                |message: &ScopeMessage| matches!(message, ScopeMessage::Preferences { token: Some(_), .. });
            packet.to == A && has_message(packet, is_announcement)
        });
        assert_eq!(carry_out(&mut cluster, B, &id, Override::Move(Some("c".into()))), Ok(true));
        cluster.expect(secs(30), "it moves", |cluster| runs_on(cluster, &id, C));

        cluster.crash(C);
        cluster.run_for(absence);
        assert!(runs_on(&cluster, &id, A));
        cluster.restart(C);
        cluster.run_for(secs(30));
        assert!(runs_on(&cluster, &id, expected), "after {absence:?}");
    }
}

/// Has a node leave, and come back under its name with another version of the service.
pub(super) fn restart_as(cluster: &mut Cluster, node: NodeIdx, version: &str) {
    let leave = cluster.leave(node);
    _ = cluster.wait(leave);
    cluster.run_for(secs(10));
    cluster.set_version(version);
    cluster.restart(node);
    cluster.run_for(secs(15));
}

/// Goal: such a child runs nowhere else, although the nodes exchange their places. Method: a move and a deploy, twice.
#[test]
fn a_waiting_child_keeps_the_name_to_which_it_was_moved() {
    needs(Rule::WaitingChildrenMoveByName, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let id = &ids_owned(&["a", "b", "c"], "a", 1)[0];
        run_child(&mut cluster, A, spec(id, "").wait_for_node(secs(60)).unwrap());
        for (name, version) in [("b", "2"), ("c", "3")] {
            carry_out(&mut cluster, A, id, Override::Move(Some(name.into()))).unwrap();
            cluster.run_for(secs(5));
            for node in [C, B, A] {
                restart_as(&mut cluster, node, version);
            }
            cluster.run_for(secs(70));
        }
        let hosts = Vec::from_iter(runs(&cluster, id).iter().map(|run| run.node));
        if hosts == [A, B, B, C, C] { Ok(()) } else { Err(format!("it has run on {hosts:?}")) }
    });
}
