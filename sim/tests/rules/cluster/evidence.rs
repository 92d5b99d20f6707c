//! Children that end their process, and nodes that keep going down.

use haulout::proto::{Rule, Rules};
use haulout_sim::{Cluster, NodeIdx};

use crate::support::*;

/// Goal: a child that ends its process does not end all. Method: a scenario with three nodes, in which it does so in its `init`.
#[test]
fn a_child_that_ends_its_process_is_quarantined() {
    scenario_needs(Rule::KillersAreQuarantined, "child-ends-its-process");
}

/// Goal: it is found although its claim is never sent. Method: as above.
#[test]
fn a_start_that_was_only_asked_for_counts() {
    scenario_needs(Rule::AsksAreEvidence, "child-ends-its-process");
}

/// Goal: an ask counts although the crash is noticed seconds later. Method: two of three nodes crash before the last has noticed the
/// first crash, so it has no witness for the second.
#[test]
fn an_ask_counts_for_a_crash_that_is_noticed_late() {
    scenario_needs(Rule::AsksCountFromHangUp, "second-crash-is-noticed-late");
}

/// Goal: the bound on crashes holds. Method: other suspects have been in all crashes of the culprit but one, and its node asks for a
/// suspect that then starts elsewhere.
#[test]
fn harmless_suspects_do_not_delay_a_conviction() {
    needs_one_of(Rule::EarlierTrialsHideNoCulprit, Rule::LikeliestSuspectIsTriedAlone, |rules| {
        run_scenario("crashed-node-had-asked-for-another-suspect", rules)
    });
}

/// Goal: the culprit does not end the last process. Method: three nodes, and a child that ends its process in its `init`.
#[test]
fn suspects_wait_for_a_second_node() {
    scenario_needs(Rule::LoneSurvivorsWait, "child-ends-its-process");
}

/// Goal: harmless children do not wait long for hosts that never return. Method: two of three nodes are lost 20 s apart.
#[test]
fn suspects_start_on_a_lone_survivor_after_two_minutes() {
    scenario_needs(Rule::LoneWaitsAreShort, "two-of-three-hosts-are-lost");
}

/// Goal: slow restarts do not let a stored child end the last process. Method: one process joins soon, and the others take 90 s.
#[test]
fn stored_suspects_wait_longer_once_a_process_has_joined() {
    scenario_needs(Rule::JoinsProlongLoneWaits, "killer-ends-a-process-that-has-joined");
}

/// Goal: a deploy that kills its processes holds no child up. Method: five nodes are killed in turn, and each is back before the next.
#[test]
fn suspects_start_at_once_on_a_new_process() {
    assert_holds(|rules| run_scenario("deploy-kills-its-processes", rules));
}

/// Goal: a crash that a child did not cause shortens its quarantine. Method: a node crashes during the child's first long pause.
#[test]
fn a_crash_without_the_child_takes_back_a_conviction() {
    scenario_needs(Rule::OtherCrashesAcquit, "node-crashes-without-the-quarantined-child");
}

/// Goal: a reserve does not idle while the others are overloaded. Method: one of them crashes.
#[test]
fn a_crash_of_another_node_ends_the_time_as_a_reserve() {
    scenario_needs(Rule::CrashesEndReserves, "node-crashes-beside-a-reserve");
}

/// Goal: the processes that replace the crashed ones know of it. Method: as above.
#[test]
fn new_members_learn_the_evidence() {
    scenario_needs(Rule::EvidenceIsPassedOn, "child-ends-its-process");
}

/// Goal: a node that keeps crashing does not take its children back each time. Method: a scenario.
#[test]
fn a_node_that_keeps_crashing_is_a_reserve() {
    scenario_needs(Rule::FlappingNodesAreReserves, "node-keeps-crashing");
}

/// Returns four nodes with 20 children, of which these have crashed together three times and are back.
fn crashed_three_times(rules: Rules, nodes: &[NodeIdx]) -> Cluster {
    let mut cluster = cluster(rules, &["a", "b", "c", "d"]);
    for number in 0..20 {
        run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
    }
    for _ in 0..3 {
        cluster.run_for(secs(15));
        for &node in nodes {
            cluster.crash(node);
        }
        cluster.run_for(secs(5));
        for &node in nodes {
            cluster.restart(node);
        }
    }
    cluster.run_for(secs(5));
    cluster
}

/// Goal: downs that half of the nodes share are not their fault. Method: two of four crash together, three times.
#[test]
fn shared_downs_make_no_reserve() {
    assert_holds(|rules| {
        let cluster = crashed_three_times(rules, &[C, NodeIdx(3)]);
        let has_children = cluster.journal().runs().iter().any(|run| run.node == C && run.is_running());
        if has_children { Ok(()) } else { Err("c has got no children back".into()) }
    });
}

/// Goal: all members agree on the owner of a suspect. Method: one of them notices the second crash after the child has failed over.
#[test]
fn a_member_that_notices_a_crash_late_learns_of_the_suspects() {
    scenario_needs(Rule::TrialsAreAnnounced, "crash-is-noticed-after-the-failover");
}

/// Goal: maintenance does not make a node a reserve. Method: it is drained and restarted three times within three minutes.
#[test]
fn a_drained_node_that_restarts_is_not_flapping() {
    scenario_needs(Rule::DrainedNodesDoNotFlap, "drained-node-keeps-restarting");
}

/// Goal: a join moves no children between other nodes. Method: the newcomer is the first to tell a member of that member's earlier crashes.
#[test]
fn a_node_that_has_taken_its_share_keeps_it() {
    assert_holds(|rules| run_scenario("node-learns-late-of-its-downs", rules));
}

/// Goal: a trial ends at the same time on all members. Method: the child's owner joins while it is being tried on another node.
#[test]
fn a_newcomer_does_not_begin_a_trial_again() {
    scenario_needs(Rule::NewcomersKeepTrials, "node-joins-during-a-trial");
}

/// Goal: a trial ends on all members. Method: another member ends it first and takes the child, and then a newcomer becomes the owner.
#[test]
fn a_move_at_the_end_of_a_trial_begins_no_new_one() {
    scenario_needs(Rule::TrialsEndTogether, "suspects-move-when-their-trials-end");
}

/// Goal: a quarantined child passes a trial only by running. Method: it is terminated during its trial, and started again when that would
/// have ended.
#[test]
fn time_without_a_run_ends_no_quarantine() {
    scenario_needs(Rule::StoppedTrialsBeginAgain, "quarantined-child-is-stopped-on-trial");
}

/// Goal: all members agree on the owner of a suspect that has no run. Method: it is terminated during its trial, a node joins when the
/// trial would have ended, and the child is started again.
#[test]
fn a_newcomer_learns_of_a_suspect_that_has_no_run() {
    scenario_needs(Rule::StoppedSuspectsAreMerged, "suspect-is-started-again-after-a-join");
}

/// Goal: all members agree on the owner of a suspect that is exempt. Method: its usual owner is cut off while that is announced.
#[test]
fn a_member_that_has_missed_an_exemption_is_told() {
    scenario_needs(Rule::SuspicionsAreRepeated, "owner-misses-that-a-suspect-is-exempt");
}

/// Goal: one of two runs of a suspect stops, although neither is up. Method: the crashes happen on one side of a partition.
#[test]
fn members_that_run_a_suspect_twice_agree_on_its_owner() {
    scenario_needs(Rule::SuspicionsAreRepeated, "suspect-starts-on-both-sides-of-a-split");
}

/// Goal: a child that ends its process at once is found within the bound. Method: it is in a group, so each crash moves other children too.
#[test]
fn members_agree_between_quick_crashes() {
    scenario_needs(Rule::OutrankedReportsAreAnswered, "killer-in-a-group-strikes-at-once");
}
