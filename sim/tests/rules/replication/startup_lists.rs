//! Rules by which start-up children follow the lists of the members.

use haulout::ChildSpec;
use haulout::proto::{Command, Rule, Rules};
use haulout_sim::{Cluster, NodeIdx, Options};

use crate::support::*;

/// Two nodes that list this child.
fn two_listing(rules: Rules, id: &str) -> Cluster {
    two_with(rules, &spec(id, ""))
}

fn two_with(rules: Rules, listed: &ChildSpec) -> Cluster {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    for name in ["a", "b"] {
        let mut options = cluster.node_options();
        options.children = vec![listed.clone()];
        options.kinds = vec![listed.spec().kind.to_string()];
        cluster.add_node_with(name, options);
    }
    cluster.converge(RECOVERY);
    cluster
}

/// Restarts both nodes in turn with this list.
fn deploy(cluster: &mut Cluster, ids: &[&str]) {
    for node in [A, B] {
        restart(cluster, node, ids);
    }
    cluster.run_for(secs(5));
}

fn restart(cluster: &mut Cluster, node: NodeIdx, ids: &[&str]) {
    let leave = cluster.leave(node);
    cluster.wait(leave);
    cluster.relist(node, ids.iter().map(|id| spec(id, "")).collect());
    cluster.restart(node);
    cluster.run_for(SOON);
}

/// Goal: a start-up child that no version lists any more ends. Method: a deploy that lists none.
#[test]
fn start_up_children_follow_the_lists() {
    let mut cluster = two_listing(Rules::default(), "boot");
    deploy(&mut cluster, &[]);
    assert_eq!(is_gone(&mut cluster, "boot"), Ok(()));
}

/// Goal: a child that a rollback lists again runs again. Method: a deploy that drops a child, and one that brings it back.
#[test]
fn a_relisted_child_is_a_new_version() {
    needs(Rule::ListedAgainIsNew, |rules| {
        let mut cluster = two_listing(rules, "boot");
        deploy(&mut cluster, &[]);
        deploy(&mut cluster, &["boot"]);
        runs_once(&mut cluster, "boot", "")
    });
}

/// Goal: epochs rise through rollbacks. Method: a child gets high run numbers from a version with other arguments, is dropped from the
/// list, and is listed again.
#[test]
fn a_relisted_child_numbers_its_runs_above_all_earlier_ones() {
    scenario_needs(Rule::StartupRunsUseUpSerials, "start-up-child-outruns-its-range");
}

/// Goal: nodes that list a child do not restart it after an operator has terminated it. Method: a terminate, followed by a wait.
#[test]
fn a_terminated_start_up_child_leaves_a_placeholder() {
    needs(Rule::TerminatedLeavePlaceholder, |rules| {
        let mut cluster = two_listing(rules, "boot");
        let terminate = cluster.terminate(A, "boot");
        accepted(&mut cluster, terminate);
        cluster.run_for(secs(10));
        is_gone(&mut cluster, "boot")
    });
}

/// Goal: a node that has the removal of a start-up child, but not yet its placeholder, does not start it again.
#[test]
#[ignore = "slow"]
fn a_listed_child_is_started_again_only_after_a_sync() {
    scenario_needs(Rule::RelistAfterSync, "removal-is-pulled-without-its-placeholder");
}

/// Goal: a start-up child stays terminated on a node that has left its placeholder to a pull, whether that pull is slow or breaks off.
#[test]
#[ignore = "slow"]
fn a_placeholder_that_is_left_to_a_pull_is_not_lost() {
    scenario_needs(Rule::IgnoredPlaceholdersCount, "placeholder-is-left-to-a-pull-that-breaks");
    needs_one_of(Rule::IgnoredPlaceholdersCount, Rule::RelistAfterSync, |rules| {
        run_scenario("terminate-during-a-stalled-pull", rules)
    });
}

/// Goal: a terminate holds for a start-up child that a user has updated, on nodes that have missed the update or have another list.
#[test]
fn an_updated_start_up_child_stays_terminated() {
    scenario_needs(Rule::LostPlaceholdersReturn, "terminate-on-a-node-with-another-list");
    scenario_needs(Rule::LostPlaceholdersReturn, "placeholder-overtakes-an-update");
}

/// Goal: a terminate of an updated start-up child holds if the only node that lists the child restarts at once.
#[test]
fn a_leaving_node_writes_its_placeholders() {
    scenario_needs(Rule::LeavesWritePlaceholders, "terminate-just-before-a-leave");
}

/// Goal: the children of rows stay while any member has their lister, and no longer. Method: a deploy that drops it, and a row that
/// arrives afterwards, as from the other side of a partition.
#[test]
fn the_children_of_rows_end_with_their_lister() {
    let start_row = |cluster: &mut Cluster, id: &str| {
        let start = cluster.start(A, ChildSpec::raw(id, "haulout:row:feeds", "").unwrap());
        accepted(cluster, start);
        cluster.run_for(secs(10));
    };
    needs(Rule::DroppedSingletonsEnd, |rules| {
        let mut cluster = two_with(rules, &ChildSpec::raw("feeds", "haulout:lister:feeds", "").unwrap());
        restart(&mut cluster, A, &[]);
        start_row(&mut cluster, "feeds/1");
        assert!(lists(&mut cluster, A, "feeds/1"));
        deploy(&mut cluster, &[]);
        is_gone(&mut cluster, "feeds/1")?;
        start_row(&mut cluster, "feeds/2");
        is_gone(&mut cluster, "feeds/2")
    });
}

/// Goal: a terminate lasts until a restart ends it. Method: a deploy drops the child for 15 minutes, and the next one lists it again.
#[test]
fn a_terminated_child_outlasts_the_absence_of_its_list() {
    needs(Rule::PlaceholdersOutlastLists, |rules| {
        let mut cluster = two_listing(rules, "boot");
        let terminate = cluster.terminate(A, "boot");
        accepted(&mut cluster, terminate);
        deploy(&mut cluster, &[]);
        cluster.run_for(secs(900));
        deploy(&mut cluster, &["boot"]);
        is_gone(&mut cluster, "boot")?;

        deploy(&mut cluster, &[]);
        _ = cluster.send(A, Command::Restart { scope: cluster.scope(), id: child("boot") });
        deploy(&mut cluster, &["boot"]);
        runs_once(&mut cluster, "boot", "")
    });
}

/// Goal: a restart starts a terminated singleton, which then follows the lists again. Method: a terminate, a restart and a deploy.
#[test]
fn a_restart_brings_a_terminated_singleton_back() {
    needs(Rule::RestartsRelistSingletons, |rules| {
        let mut cluster = two_with(rules, &ChildSpec::raw("boot", "haulout:singleton:boot", "").unwrap());
        let terminate = cluster.terminate(A, "boot");
        accepted(&mut cluster, terminate);
        _ = cluster.send(B, Command::Restart { scope: cluster.scope(), id: child("boot") });
        cluster.run_for(secs(10));
        runs_once(&mut cluster, "boot", "")?;
        deploy(&mut cluster, &[]);
        is_gone(&mut cluster, "boot")
    });
}

/// Goal: a leave is not taken for a crash if its last record never arrives. Method: the node is killed while its singleton stops.
#[test]
fn a_singleton_ends_after_an_unfinished_leave() {
    needs(Rule::LeavingMembersAreNotLost, |rules| {
        let mut cluster = two_with(rules, &ChildSpec::raw("boot", "haulout:singleton:boot", "").unwrap());
        cluster.children().plan(stopping_in(secs(4)));
        restart(&mut cluster, A, &[]);
        // A still has the kind. The drain puts the singleton on B, and the restart makes sure that its run there stops slowly.
        _ = cluster.send(A, Command::Drain { is_drained: true });
        cluster.run_for(secs(10));
        _ = cluster.send(B, Command::Restart { scope: cluster.scope(), id: child("boot") });
        cluster.run_for(secs(10));
        _ = cluster.leave(B);
        cluster.run_for(secs(2));
        cluster.crash(B);
        _ = cluster.send(A, Command::Drain { is_drained: false });
        cluster.run_for(secs(30));
        is_gone(&mut cluster, "boot")
    });
}

/// Goal: a crash is not taken for a release that has dropped a singleton, until the member has stayed away for long.
#[test]
#[ignore = "slow"]
fn the_singleton_of_a_lost_member_is_kept_for_a_while() {
    needs(Rule::LostMembersKeepSingletons, |rules| {
        let mut cluster = two_with(rules, &ChildSpec::raw("boot", "haulout:singleton:boot", "").unwrap());
        restart(&mut cluster, A, &[]);
        cluster.crash(B);
        cluster.run_for(secs(590));
        if !lists(&mut cluster, A, "boot") {
            return Err("the singleton was removed".into());
        }
        cluster.run_for(secs(20));
        is_gone(&mut cluster, "boot")
    });
}
